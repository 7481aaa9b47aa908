//! Tests of the rules that the judge adds to its checkers.

use serde_json::json;

use super::*;
use crate::history::{self, CLIENT_MISTAKE, Crash, Origin};
use crate::model::Counter;
use crate::{Anomaly, Linearizable, Op, Process, Properties, Type, check, check_model};

/// A checker from a user's crate, which finds a violation in every history.
struct Strict(&'static str, Properties);

impl Checker for Strict {
    fn name(&self) -> &str {
        self.0
    }

    fn properties(&self) -> Properties {
        self.1.clone()
    }

    fn check_within(&self, _: &History, _: &Budget) -> Verdict {
        Verdict::of(self.0, vec![Anomaly::new("kind", "wrong", [0])])
    }
}

/// Builds the history of a run in which these operations happen one after the other.
fn run_of(workload: &str, model: Option<&str>, ops: &[(u32, &'static str, serde_json::Value)]) -> History {
    let events = ops.iter().flat_map(|(process, f, value)| {
        let op = Op::new(*f).process(Process::Client(*process));
        let asked = if *f == "read" && workload != "register" { json!(null) } else { value.clone() };
        [op.clone().value(asked), op.kind(Type::Ok).value(value.clone())]
    });
    let mut history: History = events.collect();
    history.set_origin(Origin { workload: workload.to_owned(), model: model.map(str::to_owned) });
    history
}

fn writes(count: u64) -> History {
    run_of("register", None, &Vec::from_iter((0..count).map(|n| (0, "write", json!([0, n])))))
}

/// The verdict on a history after writing it and reading it back. Asserts that all library entry points agree.
fn valid(history: &History) -> Valid {
    let mut file = Vec::new();
    history::write_jsonl(history, &mut file).unwrap();
    let history = history::read(&file[..], "history").unwrap().history;
    let verdict = Judge::of(&history).unwrap().judge(&history, &Budget::default());
    assert_eq!(check(&history).valid, verdict.valid, "{verdict:#?}");
    verdict.valid
}

fn names(judge: &Judge) -> Vec<&str> {
    judge.checkers().iter().map(|checker| checker.name()).collect()
}

#[test]
fn a_run_with_too_few_operations_is_unknown_and_its_witness_is_not() {
    assert_eq!(valid(&writes(9)), Valid::Unknown);
    assert_eq!(valid(&writes(10)), Valid::True);
    assert_eq!(valid(&writes(10).witness(&[0])), Valid::True);
    let (profile, verdict) = Judge::profile(&writes(9), &Budget::default()).unwrap();
    assert_eq!((profile.strongest.len(), verdict.valid), (0, Valid::Unknown));
}

/// A run whose cluster did not recover must also be invalid when its history file is checked later.
#[test]
fn a_cluster_that_did_not_recover_is_invalid_on_every_path() {
    let mut history = writes(10);
    let silent =
        json!({"took_s": 30.0, "nodes": {}, "silent": {"n1": "503"}, "expected": {"within_s": 30.0}});
    history.push(&Op::new("recover").process(Process::Nemesis).kind(Type::Info).value(silent));
    assert_eq!(valid(&history), Valid::False);
    assert_eq!(check(&history).anomalies[0].kind, "not-recovered");
    assert_eq!(check_model(&history, "sequential").unwrap().valid, Valid::False);
    assert_eq!(Judge::profile(&history, &Budget::default()).unwrap().1.valid, Valid::False);
}

fn append(history: &mut History, f: &'static str, kind: Type, error: &str, time_ns: u64) {
    let op = Op::new(f).process(Process::Client(history.len() as u32)).value(json!([0, 99])).at(time_ns);
    history.push(&op);
    history.push(&Op { error: Some(error.to_owned()), ..op.kind(kind) });
}

#[test]
fn a_run_must_reach_the_availability_that_its_history_requires() {
    let with = |share: f64, missed: Type| {
        let mut history = writes(12);
        history.push(&Judge::availability_event(share));
        (0..4).for_each(|_| append(&mut history, "write", missed, "busy", 0));
        history
    };
    for missed in [Type::Fail, Type::Info] {
        let verdicts = [0.75, 0.76, 1.0].map(|share| valid(&with(share, missed)));
        assert_eq!(verdicts, [Valid::True, Valid::False, Valid::False]);
    }
    assert_eq!(
        check(&with(1.0, Type::Fail)).anomalies[0].sentence,
        "12 of 16 operations succeeded, but all must: the first write that did not succeed got: busy"
    );
    // Had the run not been cut off, later successes could have reached 90 %, but never 100 %.
    for (share, expected) in [(0.9, Valid::Unknown), (1.0, Valid::False)] {
        let mut history = with(share, Type::Fail);
        history.mark_cut_off();
        assert_eq!(valid(&history), expected);
    }
}

#[test]
fn an_open_operation_is_unavailable_unless_the_run_was_cut_off() {
    let mut history = writes(12);
    history.push(&Judge::availability_event(1.0));
    assert_eq!(valid(&history), Valid::True);
    history.push(&Op::new("write").value(json!([0, 99])));
    assert_eq!(valid(&history), Valid::False);
    history.mark_cut_off();
    assert_eq!(valid(&history), Valid::True);
}

#[test]
fn messages_are_divided_by_all_invoked_operations() {
    let mut history = writes(11);
    append(&mut history, "write", Type::Fail, "busy", 0);
    history.push(&Judge::messages_event(30));
    let verdict = Judge::of(&history).unwrap().judge(&history, &Budget::default());
    let part = verdict.parts.iter().find(|part| part.checker == "messages").unwrap();
    assert_eq!(part.summary, "2.50 per operation: 30 between servers, 12 operations");
}

/// Malformed answers are recorded as `info`, so too many of them could make a broken system pass.
#[test]
fn a_run_whose_client_gives_many_malformed_answers_is_unknown() {
    let mut history = writes(20);
    for expected in [Valid::True, Valid::True, Valid::Unknown] {
        append(&mut history, "write", Type::Info, &format!("{CLIENT_MISTAKE}no key"), 0);
        assert_eq!(valid(&history), expected);
    }
    assert!(check(&history).summary.ends_with("answers to 3 of 23 operations; the first: no key"));
}

#[test]
fn a_run_in_which_only_read_only_transactions_commit_is_unknown() {
    let reads = Vec::from_iter((0..12).map(|_| (0, "txn", json!([["r", 0, []]]))));
    let mut history = run_of("append", None, &reads);
    for (element, kind, expected) in [(1, Type::Fail, Valid::Unknown), (2, Type::Ok, Valid::True)] {
        let op = Op::new("txn").process(Process::Client(1)).value(json!([["append", 0, element]]));
        history.push(&op);
        history.push(&op.kind(kind));
        assert_eq!(valid(&history), expected);
    }
}

/// A run in which nothing succeeds after 8 of 60 s, for example because a lock was lost, must not be valid.
#[test]
fn a_run_without_a_success_in_its_second_half_is_unknown() {
    for (last_ok_s, expected) in [(8, Valid::Unknown), (31, Valid::True)] {
        let mut history = writes(10);
        append(&mut history, "write", Type::Ok, "", last_ok_s * 1_000_000_000);
        (last_ok_s..=60).for_each(|s| append(&mut history, "write", Type::Fail, "held", s * 1_000_000_000));
        assert_eq!(valid(&history), expected, "{last_ok_s}");
    }
}

/// Regression: the retries of the final reads on a dead node made a short run unknown, though the others had answered.
#[test]
fn final_reads_that_fail_after_one_has_succeeded_are_no_silence() {
    for (first, expected) in [(Type::Ok, Valid::True), (Type::Fail, Valid::Unknown)] {
        let mut history = writes(10);
        append(&mut history, "write", Type::Ok, "", 3_000_000_000);
        history.push(&final_round_event().at(4_000_000_000));
        append(&mut history, "read", first, "", 5_000_000_000);
        (5..20).for_each(|s| append(&mut history, "read", Type::Fail, "refused", s * 1_000_000_000));
        assert_eq!(valid(&history), expected, "{first:?}");
    }
}

#[test]
fn a_history_without_a_success_is_unknown() {
    for kind in [Type::Fail, Type::Info] {
        let mut history = History::new();
        append(&mut history, "write", kind, "timeout", 0);
        assert_eq!(valid(&history), Valid::Unknown);
    }
}

#[test]
fn a_crash_is_invalid_on_every_path_unless_it_is_excused() {
    let mut logged = Crash::default();
    (logged.node, logged.process, logged.time_ns) = ("n2".into(), "db".into(), 1_500_000_000);
    logged.log = vec!["panic: nil map".into(), "goroutine 1".into()];
    let (mut exit, mut excused) = (logged.clone(), logged.clone());
    (exit.exit_code, excused.excused) = (Some(2), Some("during a disk fault".into()));
    let mut history = writes(10);
    history.push(&excused.event());
    assert_eq!(valid(&history), Valid::True);
    history.push(&logged.event());
    assert_eq!(valid(&history), Valid::False);
    history.push(&exit.event());
    let sentences = Vec::from_iter(check(&history).anomalies.into_iter().map(|anomaly| anomaly.sentence));
    assert_eq!(
        sentences,
        ["db on n2 exited with code 2 at 1.500 s: db.log says: panic: nil map | goroutine 1"]
    );
    assert_eq!(check_model(&history, "sequential").unwrap().valid, Valid::False);
    assert_eq!(Judge::profile(&history, &Budget::default()).unwrap().1.valid, Valid::False);
}

/// A lost write must be reported before the `answered` checker's finding about failures in the last seconds.
#[test]
fn overload_reports_a_safety_violation_first_and_ignores_the_tail_of_a_run_that_was_cut_off() {
    let mut ops = Vec::from_iter((0..10).map(|n| (0, "write", json!([0, n]))));
    ops.push((0, "read", json!([0, 3])));
    let mut history = run_of("register", None, &ops);
    history.set_origin(Origin { workload: "overload".to_owned(), model: None });
    (0..5).for_each(|_| append(&mut history, "write", Type::Fail, "overloaded", 0));
    let refused = |history: &History| {
        let verdict = Judge::of(history).unwrap().judge(history, &Budget::default());
        verdict.all_anomalies().iter().position(|anomaly| anomaly.kind == "still-refused")
    };
    assert!(refused(&history).is_some_and(|place| place > 0));
    history.mark_cut_off();
    assert_eq!((valid(&history), refused(&history)), (Valid::False, None));
}

#[test]
fn the_header_names_the_promise() {
    let mut ops = Vec::from_iter((0..10).map(|n| (0, "write", json!([0, n]))));
    ops.push((1, "read", json!([0, 3])));
    assert_eq!(valid(&run_of("register", None, &ops)), Valid::False);
    assert_eq!(valid(&run_of("register", Some("sequential"), &ops)), Valid::True);
}

/// A run that is stopped early, as by Ctrl-C, must not be invalid merely because its replicas have not converged yet.
#[test]
fn a_run_that_was_cut_off_is_not_judged_by_its_end() {
    let mut ops = Vec::from_iter((0..10).map(|n| (0, "add", json!(n))));
    ops.extend([(0, "read", json!([0, 1, 2, 3, 4, 5, 6, 7, 8, 9])), (1, "read", json!([0]))]);
    for (workload, cut_off) in
        [("convergence", Valid::Unknown), ("g-set", Valid::Unknown), ("set", Valid::False)]
    {
        let mut history = run_of(workload, None, &ops);
        assert_eq!(valid(&history), Valid::False, "{workload}");
        assert!(history.mark_cut_off().is_some() && history.mark_cut_off().is_none());
        assert_eq!(valid(&history), cut_off, "{workload}");
    }
}

#[test]
fn a_checker_of_a_user_is_treated_as_its_properties_say() {
    let judge = |properties| Judge::new(vec![Box::new(Strict("queue", properties))]);
    let valid = |properties, history: &History| judge(properties).judge(history, &Budget::default()).valid;
    let (mut cut_off, mut untimed) = (writes(10), writes(10));
    cut_off.mark_cut_off();
    untimed.set_real_time(false);
    let plain = Properties::default;
    assert_eq!([&cut_off, &untimed].map(|history| valid(plain(), history)), [Valid::False; 2]);
    assert_eq!(valid(plain().needs_final_reads(), &writes(10)), Valid::False);
    assert_eq!(valid(plain().needs_final_reads(), &cut_off), Valid::Unknown);
    assert_eq!(valid(Properties::of_model("convergence"), &cut_off), Valid::Unknown);
    assert_eq!(valid(plain().needs_real_time(), &untimed), Valid::Unknown);
    let promised = |properties, model| judge(properties).promised(Some(model)).unwrap();
    assert_eq!(names(&promised(plain(), "causal")), ["causal", "queue"], "a name claims no model");
    assert_eq!(names(&promised(Properties::of_model("sequential"), "causal")), ["causal"]);
    assert_eq!(names(&promised(Properties::of_model("causal"), "sequential")), ["sequential", "queue"]);
    let linearizable = Judge::new(vec![Box::new(Linearizable::new("mine", Counter))]);
    assert_eq!(names(&linearizable.promised(Some("convergence")).unwrap()), ["convergence"]);
}

#[test]
fn a_weaker_promise_replaces_the_checkers_that_it_does_not_imply() {
    let of = |workload, promise| Judge::new(registry::of_workload(workload).unwrap()).promised(Some(promise));
    for (workload, promise, expected) in [
        ("register", "linearizable", "linearizable causal causal-convergence causal-memory session stats"),
        ("register", "sequential", "sequential causal causal-convergence causal-memory session stats"),
        ("register", "causal", "causal session stats"),
        ("register", "regular", "regular-register stats"),
        ("register", "eventual-consistency", "eventual-consistency stats"),
        ("append", "si", "snapshot-isolation stats"),
        ("write-skew", "si", "snapshot-isolation stats"),
        ("bank", "si", "snapshot-isolation bank stats"),
        ("bank", "read-committed", "read-committed stats"),
        ("set", "snapshot-isolation", "snapshot-isolation set-full stats"),
        ("set", "set-full", "set-full stats"),
        ("counter", "convergence", "convergence stats"),
        ("counter", "sequential", "sequential counter stats"),
        ("convergence-counter", "convergence", "pn-counter convergence stats"),
        ("convergence-counter", "sequential", "sequential counter convergence stats"),
        ("counter", "pn-counter", "pn-counter stats"),
        ("set", "set-dirty-reads", "set-dirty-reads stats"),
        ("g-set", "set-dirty-reads", "set-dirty-reads convergence stats"),
        ("exactly-once", "exactly-once-dirty-reads", "exactly-once-dirty-reads stats"),
        ("queue-fifo", "total-queue", "total-queue stats"),
        ("overload", "causal", "causal answered stats"),
    ] {
        assert_eq!(names(&of(workload, promise).unwrap()).join(" "), expected, "{workload} under {promise}");
    }
    assert_eq!(of("set", "serialisable").unwrap_err().nearest(), Some("serializable"));
}

/// Two transactions that read each other's key and append to their own: write skew.
#[test]
fn write_skew_is_allowed_where_snapshot_isolation_is_promised() {
    let txn = |process, mops, kind| Op::new("txn").process(Process::Client(process)).kind(kind).value(mops);
    let skew = |process, read, write, kind| {
        let seen = if kind == Type::Ok { json!([]) } else { json!(null) };
        txn(process, json!([["r", read, seen], ["append", write, 1]]), kind)
    };
    let [invoke, ok] = [Type::Invoke, Type::Ok];
    let mut history = History::from_iter([
        skew(0, 1, 2, invoke),
        skew(1, 2, 1, invoke),
        skew(0, 1, 2, ok),
        skew(1, 2, 1, ok),
    ]);
    for _ in 0..10 {
        let last = |seen: bool| json!([["r", 1, seen.then_some([1])], ["r", 2, seen.then_some([1])]]);
        history.push(&txn(0, last(false), invoke));
        history.push(&txn(0, last(true), ok));
    }
    let verdicts = ["strict-serializable", "serializable", "snapshot-isolation"].map(|model| {
        history.set_origin(Origin { workload: "append".to_owned(), model: Some(model.to_owned()) });
        valid(&history)
    });
    assert_eq!(verdicts, [Valid::False, Valid::False, Valid::True]);
}

/// The verdict on a table, and the reader's warnings.
fn of_table(text: &str) -> (Verdict, String) {
    let parsed = crate::history::read(text.as_bytes(), "table.csv").unwrap();
    (
        Judge::of(&parsed.history).unwrap().judge(&parsed.history, &Budget::default()),
        parsed.warnings.join("\n"),
    )
}

#[test]
fn a_status_is_read_despite_spaces_and_an_unknown_one_gets_a_warning() {
    let with = |status: &str| {
        of_table(&format!(
            "client,op,value,start,end,status\n1,write,1,1,2,{status}\n2,write,2,3,4,ok\n3,read,1,5,6,ok\n"
        ))
    };
    for status in ["ok ", " OK", "success"] {
        assert_eq!(with(status).0.valid, Valid::False, "{status:?}");
    }
    assert!(with("fine").1.contains("the status of 1 operation is unknown (\"fine\")"));
}

#[test]
fn a_history_that_has_lost_its_values_is_not_valid() {
    for text in [
        "process,type,f,key\n0,invoke,write,a\n0,ok,write,a\n1,invoke,read,a\n1,ok,read,a\n",
        "client,op,start,end\n0,put,1,2\n1,get,3,4\n",
    ] {
        assert_eq!(of_table(text).0.valid, Valid::Unknown, "{text}");
    }
}

#[test]
fn lock_and_unlock_are_a_mutex() {
    let with =
        |between: &str| of_table(&format!("client,op,start,end\n0,lock,1,2\n{between}1,Lock,5,6\n")).0.valid;
    assert_eq!([with("0,unlock,3,4\n"), with("")], [Valid::True, Valid::False]);
}

#[test]
fn many_anomalies_of_one_kind_do_not_hide_another() {
    let key = |key| {
        format!(
            "0,write,{key},1,{key}1,{key}2\n0,write,{key},2,{key}3,{key}4\n1,read,{key},1,{key}5,{key}6\n"
        )
    };
    let stale: String = (1..30).map(key).collect();
    let (verdict, _) = of_table(&format!("client,op,key,value,start,end\n{stale}1,read,99,7,991,992\n"));
    let kinds: Vec<&str> = verdict.all_anomalies().iter().map(|anomaly| anomaly.kind.as_str()).collect();
    assert!(kinds.len() < 20 && kinds.contains(&"phantom-read"), "{kinds:?}");
}
