//! Models that promise a state only eventually are judged by the final reads, and by the last round of them.

use serde_json::{Value, json};
use squall_checkers::Valid::{False, True, Unknown};
use squall_checkers::history::{Origin, read, write_jsonl};
use squall_checkers::{Budget, History, Judge, Op, Process, Type, Valid, Verdict, final_round_event};

/// A workload with the model that its target promises, and the results that a read may have.
struct Case {
    workload: &'static str,
    model: Option<&'static str>,
    update: &'static str,
    stale: Value,
    fresh: Value,
}

fn eventual_cases() -> Vec<Case> {
    let all = |end: u64| Value::from_iter(0..end);
    let case = |workload, model, update, stale, fresh| Case { workload, model, update, stale, fresh };
    vec![
        case("set", Some("set-full"), "add", all(11), all(12)),
        case("set", Some("set-dirty-reads"), "add", all(11), all(12)),
        case("g-set", None, "add", all(11), all(12)),
        case("convergence", None, "add", all(11), all(12)),
        case("exactly-once", None, "submit", all(11), all(12)),
        case("g-counter", None, "add", json!(55), json!(66)),
        case("convergence-counter", Some("convergence"), "add", json!(55), json!(66)),
        case("convergence-register", None, "write", json!(10), json!(11)),
    ]
}

fn push(history: &mut History, process: u32, f: &'static str, kind: Type, [asked, told]: [Value; 2]) {
    let op = Op::new(f).process(Process::Client(process)).at(history.len() as u64 * 1_000_000);
    history.push(&op.clone().value(asked));
    history.push(&op.kind(kind).value(told));
}

impl Case {
    /// Twelve updates, followed by `steps`: `recover`, `round`, or a read that is `stale`, `fresh` or `failed`. Each
    /// read has a new process, as after a reconnect, unless it names one: `stale@1`.
    fn history(&self, steps: &str) -> History {
        let mut history = History::new();
        (0..12).for_each(|n| push(&mut history, 0, self.update, Type::Ok, [json!(n), json!(n)]));
        for (process, step) in (10..).zip(steps.split(' ')) {
            let (step, process) =
                step.split_once('@').map_or((step, process), |(step, id)| (step, id.parse().unwrap()));
            let now = history.len() as u64 * 1_000_000;
            let mut read =
                |kind, told: &Value| push(&mut history, process, "read", kind, [Value::Null, told.clone()]);
            match step {
                "stale" => read(Type::Ok, &self.stale),
                "fresh" => read(Type::Ok, &self.fresh),
                "failed" => read(Type::Fail, &Value::Null),
                "round" => history.push(&final_round_event().at(now)),
                "recover" => history.push(&recovery().at(now)),
                _ => panic!("{step}"),
            }
        }
        history
    }

    fn verdict(&self, history: History) -> Verdict {
        judged(history, self.workload, self.model)
    }
}

fn recovery() -> Op {
    Op::new("recover").process(Process::Nemesis).kind(Type::Info).value(json!({"took_s": 1.0, "nodes": {}}))
}

/// The verdict on the history of a run, after writing it and reading it back.
fn judged(mut history: History, workload: &str, model: Option<&str>) -> Verdict {
    history.set_origin(Origin { workload: workload.to_owned(), model: model.map(str::to_owned) });
    let mut file = Vec::new();
    write_jsonl(&history, &mut file).unwrap();
    let history = read(&file, "history").unwrap().history;
    let judge = Judge::of(&history).unwrap();
    let verdict = judge.judge(&history, &Budget::default());
    for anomaly in verdict.all_anomalies() {
        let alone = judge.judge(&history.witness(&anomaly.witness), &Budget::default());
        assert_eq!(alone.valid, False, "{anomaly:?}");
    }
    verdict
}

#[track_caller]
fn all_are(expected: Valid, steps: &str) {
    for case in eventual_cases() {
        let verdict = case.verdict(case.history(steps));
        assert_eq!(verdict.valid, expected, "{} after {steps}: {verdict:#?}", case.workload);
    }
}

#[test]
fn a_later_round_supersedes_an_earlier_one() {
    all_are(False, "recover round fresh stale");
    all_are(True, "recover round fresh stale round fresh fresh");
    all_are(True, "round fresh stale round stale fresh round fresh fresh");
    all_are(False, "recover round fresh fresh round fresh stale");
}

#[test]
fn a_later_read_of_the_same_process_supersedes_an_earlier_one_without_rounds() {
    all_are(False, "recover fresh@1 stale@2");
    all_are(True, "recover fresh@1 stale@2 fresh@1 fresh@2");
}

/// If only the very last read counted, the rounds would go on until a replica that has the element answers last.
#[test]
fn every_read_of_the_last_round_counts() {
    all_are(False, "recover round fresh stale round stale fresh");
}

#[test]
fn a_round_in_which_fewer_reads_succeed_does_not_clear_the_system() {
    all_are(Unknown, "recover round fresh fresh stale round fresh fresh failed");
    all_are(Unknown, "recover round fresh stale round failed failed");
    all_are(True, "recover round fresh stale failed round fresh fresh failed");
    all_are(False, "recover round fresh fresh stale round fresh stale failed");
}

/// A stale read during a fault was reported as a loss if the final reads all failed.
#[test]
fn a_stale_read_is_no_loss_if_no_later_read_succeeds() {
    all_are(Unknown, "fresh stale recover failed failed");
    all_are(Unknown, "fresh@1 stale@2 failed@1 failed@2");
    // A node that does not answer at the end does not excuse those that do.
    all_are(False, "recover fresh stale failed failed");
    all_are(False, "failed@2 fresh@1 stale@2");
}

#[test]
fn a_process_that_lagged_and_then_failed_to_read_is_not_outvoted() {
    for case in eventual_cases().into_iter().filter(|case| case.workload.starts_with("convergence")) {
        let valid = |steps| case.verdict(case.history(steps)).valid;
        assert_eq!(valid("fresh@1 fresh@2 stale@3 failed@3"), Unknown, "{}", case.workload);
        assert_eq!(valid("fresh@1 fresh@2 fresh@3 failed@3"), True, "{}", case.workload);
    }
}

#[test]
fn a_strong_model_reports_the_stale_read_whatever_follows() {
    let cases = eventual_cases();
    let like = |workload| cases.iter().find(|case| case.workload == workload).unwrap();
    for (workload, kind) in [("set", "stale-read"), ("convergence-counter", "too-low")] {
        let history = |steps| like(workload).history(steps);
        let verdict = judged(history("recover round fresh stale round fresh fresh"), workload, None);
        assert_eq!(verdict.all_anomalies()[0].kind, kind);
        assert_eq!(judged(history("stale recover failed failed"), workload, None).valid, False);
    }
}

#[test]
fn a_queue_has_lost_an_element_only_if_the_last_round_finds_it_empty() {
    let verdict = |workload, steps: &str| {
        let mut history = History::new();
        (0..12).for_each(|n| push(&mut history, 0, "enqueue", Type::Ok, [json!(n), json!(n)]));
        (0..11).for_each(|n| push(&mut history, 1, "dequeue", Type::Ok, [Value::Null, json!(n)]));
        for step in steps.split(' ') {
            let now = history.len() as u64 * 1_000_000;
            match step {
                "round" => history.push(&final_round_event().at(now)),
                "recover" => history.push(&recovery().at(now)),
                "failed" => push(&mut history, 2, "dequeue", Type::Fail, [Value::Null, Value::Null]),
                _ => push(&mut history, 3, "dequeue", Type::Ok, [Value::Null, step.parse().unwrap()]),
            }
        }
        judged(history, workload, None).valid
    };
    for (steps, expected) in [
        ("recover round null", False),
        ("recover round null round 11 null", True),
        ("recover round null round null failed", False),
        ("recover round null round failed", Unknown),
        ("null recover failed", Unknown),
        ("null failed", Unknown),
        ("failed null", False),
    ] {
        assert_eq!(verdict("queue", steps), expected, "{steps}");
    }
    assert_eq!(verdict("queue-fifo", "recover round null round 11 null"), False);
}

#[test]
fn a_promise_of_dirty_reads_accepts_them_and_no_lost_write() {
    for (workload, f, model, lost) in [
        ("set", "add", "set-dirty-reads", "lost-write"),
        ("exactly-once", "submit", "exactly-once-dirty-reads", "lost"),
    ] {
        let kinds = |outcome, model| {
            let mut history = History::new();
            (0..11).for_each(|n| push(&mut history, 0, f, Type::Ok, [json!(n), json!(n)]));
            push(&mut history, 1, f, outcome, [json!(11), json!(11)]);
            for end in [12, 11] {
                push(&mut history, 2, "read", Type::Ok, [Value::Null, Value::from_iter(0..end)]);
            }
            let verdict = judged(history, workload, model);
            (
                verdict.valid,
                Vec::from_iter(verdict.all_anomalies().iter().map(|it| it.kind.clone())).join(" "),
            )
        };
        assert_eq!(kinds(Type::Info, None), (False, "dirty-read".to_owned()));
        assert_eq!(kinds(Type::Info, Some(model)), (True, String::new()));
        assert_eq!(kinds(Type::Ok, Some(model)), (False, lost.to_owned()));
    }
}
