//! The verdict on the user's own rules: in a whole history, in a long run and during a run.

use serde_json::json;
use squall_checkers::history::RuleKind::{Always, Eventually, Never, Sometimes};
use squall_checkers::history::Truth::{Declared, False, True, Unknown};
use squall_checkers::history::{Evaluation, JsonlWriter, Origin, Rule, RuleKind, RuleTotals, Truth};
use squall_checkers::{
    Budget, History, Judge, LiveJudge, LiveVerdict, Op, Process, RecordedBy, StoredRun, Type, Valid, Verdict,
};

fn origin() -> Origin {
    Origin { workload: "actions".to_owned(), model: None }
}

fn evaluation(kind: RuleKind, result: Truth) -> Evaluation {
    Evaluation::new(Rule::new("paid once", kind), result)
}

fn events(kind: RuleKind, results: &[Truth]) -> Vec<Op> {
    results.iter().map(|&result| evaluation(kind, result).event()).collect()
}

/// The last evaluation of a rule of the kind `eventually`.
fn at_deadline(result: Truth) -> Op {
    let mut last = evaluation(Eventually, result);
    last.deadline_s = Some(5.0);
    last.event()
}

/// A run with this many orders, followed by these events.
fn run(orders: u32, events: impl IntoIterator<Item = Op>) -> History {
    let order = |n: u32| {
        let op = Op::new("order").process(Process::Client(n % 3)).value(json!({ "id": 1000 + n, "shop": 7 }));
        [op.clone(), op.kind(Type::Ok)]
    };
    let mut history = History::from_iter((0..orders).flat_map(order).chain(events));
    history.set_origin(origin());
    history
}

fn judged(history: &History) -> Verdict {
    Judge::of(history).unwrap().judge(history, &Budget::default())
}

#[test]
fn each_kind_of_rule_is_judged_by_its_results() {
    let cases: [(RuleKind, &[Truth], Valid); 11] = [
        (Always, &[Declared, True, True], Valid::True),
        (Always, &[True, False, True], Valid::False),
        (Always, &[Unknown, True, Unknown], Valid::True),
        (Always, &[Declared, Unknown, Unknown], Valid::Unknown),
        (Always, &[Declared], Valid::True),
        (Never, &[Declared], Valid::True),
        (Never, &[Declared, False], Valid::False),
        (Sometimes, &[False, True], Valid::True),
        (Sometimes, &[False, False], Valid::True),
        (Sometimes, &[Unknown], Valid::Unknown),
        (Eventually, &[False, Unknown, True], Valid::True),
    ];
    for (kind, results, valid) in cases {
        assert_eq!(judged(&run(20, events(kind, results))).valid, valid, "{kind:?} {results:?}");
    }
}

#[test]
fn a_rule_that_must_hold_eventually_is_decided_at_its_deadline() {
    let at_last =
        |result| judged(&run(20, events(Eventually, &[False]).into_iter().chain([at_deadline(result)])));
    assert_eq!(
        [True, Unknown, False].map(|it| at_last(it).valid),
        [Valid::True, Valid::Unknown, Valid::False]
    );
    assert!(at_last(False).summary.contains("5 s after healing"));
}

#[test]
fn a_run_that_is_cut_off_leaves_an_awaited_rule_open() {
    let cut_off = |kind, results: &[Truth]| {
        let mut history = run(20, events(kind, results));
        history.mark_cut_off();
        judged(&history).valid
    };
    assert_eq!(cut_off(Eventually, &[Declared]), Valid::Unknown);
    assert_eq!(cut_off(Eventually, &[Declared, False]), Valid::Unknown);
    assert_eq!(cut_off(Eventually, &[False, True]), Valid::True);
    assert_eq!(cut_off(Always, &[Declared]), Valid::Unknown);
    assert_eq!(cut_off(Always, &[Declared, True]), Valid::True);
    assert_eq!(cut_off(Always, &[True, False]), Valid::False);
}

#[test]
fn gaps_are_named_and_only_an_evaluated_rule_makes_up_for_few_operations() {
    let gaps = events(Always, &[True]).into_iter().chain(events(Sometimes, &[False]));
    let verdict = judged(&run(1, gaps));
    assert_eq!(verdict.valid, Valid::True);
    assert_eq!(verdict.summary, "1 rule held in 2 evaluations, 1 never true");
    assert_eq!(judged(&run(1, events(Always, &[Declared]))).valid, Valid::Unknown);
}

#[test]
fn a_failure_of_the_test_is_unknown_and_hides_no_broken_rule() {
    let with_error =
        |result| judged(&run(20, [evaluation(Always, result).event(), Judge::test_error_event("boom")]));
    assert_eq!((with_error(True).valid, with_error(True).reason.unwrap()), (Valid::Unknown, "boom".into()));
    assert_eq!(with_error(False).valid, Valid::False);
}

#[test]
fn a_broken_rule_has_one_witness_with_the_earlier_operations_that_mention_its_rare_values() {
    let mut broken = evaluation(Always, False);
    (broken.details, broken.node) =
        (json!("order 1013 of shop 7 was charged twice"), Some("n\u{1b}1".to_owned()));
    let later = Op::new("order").value(1013);
    let verdict = judged(&run(20, [broken.event(), broken.event(), later.clone(), later.kind(Type::Ok)]));
    let [anomaly] = verdict.all_anomalies()[..] else { panic!("{verdict:?}") };
    assert_eq!((anomaly.kind.as_str(), &anomaly.witness), (RuleTotals::ANOMALY, &vec![40, 26, 27]));
    assert!(anomaly.sentence.contains("\"paid once\"") && anomaly.sentence.contains("charged twice"));
    assert!(!anomaly.sentence.contains('\u{1b}'));
}

#[test]
fn a_long_run_gets_the_verdict_and_the_totals_of_the_whole_history() {
    for (last, valid) in [(True, Valid::True), (False, Valid::False)] {
        let before = run(2000, events(Always, &[True, True, last]));
        let after = run(2000, []);
        let mut history = History::from_iter(before.iter().chain(after.iter()).map(|event| event.to_op()));
        history.set_origin(origin());
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut writer = JsonlWriter::of_run(file.as_file(), origin()).unwrap();
        history.iter().for_each(|event| writer.push_event(event).unwrap());
        writer.flush().unwrap();
        let recorded_by = RecordedBy::Squall(origin());
        let stored = StoredRun { path: file.path(), recorded_by, is_cut_off: false, bytes_max: 16 << 10 };
        let long = Judge::of(&history).unwrap().judge_long_run(&stored, &Budget::default());
        let ((verdict, excerpt), whole) = (long.unwrap().unwrap(), judged(&history));
        assert!(excerpt.len() < history.len() / 4);
        assert_eq!(
            (verdict.valid, RuleTotals::in_verdict(&verdict)),
            (valid, RuleTotals::in_verdict(&whole))
        );
        assert_eq!(verdict.parts[0].summary, whole.parts[0].summary);
        for anomaly in verdict.all_anomalies() {
            assert!(Evaluation::of(excerpt.get(anomaly.witness[0])).unwrap().breaks_rule());
        }
    }
}

#[test]
fn the_live_judge_stops_only_at_a_broken_rule() {
    let judge = Judge::of(&run(1, [])).unwrap();
    let live = |event: Op| {
        let mut live = LiveJudge::new(&judge);
        live.push(event);
        live.check(&Budget::default())
    };
    for (kind, result) in [(Always, True), (Always, Unknown), (Sometimes, False), (Eventually, False)] {
        assert_eq!(live(evaluation(kind, result).event()), LiveVerdict::NothingFound);
    }
    for broken in [evaluation(Always, False).event(), evaluation(Never, False).event(), at_deadline(False)] {
        assert_eq!(live(broken), LiveVerdict::Violation);
    }
}
