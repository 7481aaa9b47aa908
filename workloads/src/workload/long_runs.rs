//! Tests that a long run of each workload gets the same verdict in parts as it does as a whole.

use std::collections::BTreeSet;
use std::fs::File;

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use squall_checkers::history::{self, JsonlWriter, Origin};
use squall_checkers::{
    Budget, History, Judge, Op, Process, RecordedBy, StoredRun, Type, Valid, Verdict, final_round_event,
};

use super::ALL;
use super::testing::{simulate, test_options};
use crate::client::{AtomClient, Fault};

/// The events of a simulated run, with its final reads.
fn events(workload: &str, fault: Fault, ops: usize) -> Vec<Op> {
    let (entry, options) =
        (ALL.iter().find(|entry| entry.name == workload).unwrap(), test_options(10, 5, 20));
    let store = AtomClient::with_fault(fault).serving(entry.op_set);
    simulate(&options, (entry.build)(&options), &store, 5000.0, ops).0.events
}

/// The verdict on the whole history, and the result of judging it as a long run.
fn judged(origin: Origin, events: &[Op], is_cut_off: bool) -> (Verdict, Option<(Verdict, History)>) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history");
    let mut writer = JsonlWriter::of_run(File::create(&path).unwrap(), origin.clone()).unwrap();
    events.iter().for_each(|event| writer.push(event).unwrap());
    writer.flush().unwrap();
    let mut whole: History = events.iter().cloned().collect();
    whole.set_origin(origin.clone());
    if is_cut_off {
        whole.mark_cut_off();
    }
    let (judge, budget) = (Judge::of(&whole).unwrap(), Budget::default());
    let stored = StoredRun {
        path: &path,
        recorded_by: RecordedBy::Squall(origin),
        is_cut_off,
        bytes_max: whole.iter().map(|event| event.memory_bytes()).sum::<usize>() / 4,
    };
    (judge.judge(&whole, &budget), judge.judge_long_run(&stored, &budget).unwrap())
}

/// Compares both ways of judging, and returns the verdict on the parts.
fn compare(workload: &str, events: &[Op], is_cut_off: bool) -> Verdict {
    let (whole, long) = judged(Origin { workload: workload.to_owned(), model: None }, events, is_cut_off);
    let (verdict, excerpt) = long.expect("a long run");
    assert_eq!(
        verdict.valid,
        whole.valid,
        "{workload}: {} | {}",
        verdict.summary.as_str(),
        whole.summary.as_str()
    );
    let part = |verdict: &Verdict, name| verdict.parts.iter().find(|part| part.checker == name).cloned();
    for counts in ["stats", "errors", "messages"] {
        assert_eq!(part(&verdict, counts), part(&whole, counts), "{workload}");
    }
    assert!(excerpt.len() < events.len() / 4 + 50, "{workload}: {} of {}", excerpt.len(), events.len());
    for event in excerpt.iter().filter(|event| event.is_client()) {
        let index = excerpt.index_in_run(event.index());
        assert_eq!(event.to_op(), Op { index: event.index(), ..events[index].clone() });
    }
    for anomaly in verdict.all_anomalies().into_iter().take(20) {
        let witness = excerpt.witness(&anomaly.witness);
        let alone = Judge::of(&witness).unwrap().judge(&witness, &Budget::default());
        assert_eq!(alone.valid, Valid::False, "{workload}: {anomaly:?}");
    }
    verdict
}

/// The events of a run with this many operations in its main phase, and the mark that begins its final reads.
fn marked(mut events: Vec<Op>, ops: usize) -> Vec<Op> {
    events.insert(2 * ops, final_round_event().at(events[2 * ops - 1].time_ns));
    events
}

/// Compares the verdicts on a valid run of a workload, and on one with a rare fault. Each is also judged without its
/// final reads.
fn is_judged_in_parts(workload: &str, ops: usize, fault: Fault, parts_min: u64) {
    let valid = marked(events(workload, Fault::None, ops), ops);
    let complete = compare(workload, &valid, false);
    assert_eq!(complete.valid, Valid::True);
    let cut_off = compare(workload, &valid[..2 * ops - 100], true);
    if parts_min > 1 {
        assert!(cut_off.parts[0].stats["parts"].as_u64() >= Some(parts_min), "{cut_off:#?}");
        assert!(complete.parts[0].stats["parts"].as_u64() >= Some(parts_min.min(5)), "{complete:#?}");
    }
    let invalid = marked(events(workload, fault, ops), ops);
    assert_eq!(compare(workload, &invalid, false).valid, Valid::False);
    compare(workload, &invalid[..2 * ops - 100], workload == "log");
}

#[test]
fn registers_and_transactions_are_judged_in_parts() {
    is_judged_in_parts("register", 8_000, Fault::StaleRead(300), 10);
    is_judged_in_parts("append", 21_000, Fault::StaleRead(1_000), 2);
    is_judged_in_parts("rw-register", 3_000, Fault::StaleRead(100), 1);
    is_judged_in_parts("bank", 3_000, Fault::LostWrite(500), 10);
}

#[test]
fn logs_are_judged_in_parts() {
    let invalid = events("log", Fault::LostWrite(2_000), 24_000);
    assert_eq!(compare("log", &invalid, false).valid, Valid::False);
}

#[test]
fn valid_logs_and_logs_that_are_cut_off_are_judged_in_parts() {
    if squall_testkit::runs_long_tests() {
        is_judged_in_parts("log", 24_000, Fault::LostWrite(2_000), 2);
    }
}

#[test]
fn queues_and_sets_are_judged_in_parts() {
    is_judged_in_parts("queue", 3_000, Fault::LostWrite(500), 1);
    is_judged_in_parts("set", 3_000, Fault::LostWrite(1_000), 1);
    is_judged_in_parts("set-reads", 1_500, Fault::StaleRead(50), 1);
}

#[test]
fn a_final_read_is_judged_with_the_old_writes_of_its_key() {
    let mut events = marked(events("register", Fault::None, 10_000), 10_000);
    let is_old_read = |event: &&mut Op| {
        event.kind == Type::Ok
            && event.f == "read"
            && event.value[0].as_u64() < Some(9)
            && !event.value[1].is_null()
    };
    let read = events.iter_mut().rev().find(is_old_read).unwrap();
    read.value[1] = Value::Null;
    assert!(read.index > 20_000);
    assert_eq!(compare("register", &events, false).all_anomalies()[0].kind, "stale-read");
}

#[test]
fn a_dequeue_is_judged_with_an_enqueue_that_failed_long_before() {
    let mut events = events("queue", Fault::None, 6_000);
    let enqueue = events.iter_mut().find(|event| event.kind == Type::Ok && event.f == "enqueue").unwrap();
    enqueue.kind = Type::Fail;
    assert_eq!(compare("queue", &events, false).all_anomalies()[0].kind, "aborted-dequeue");
}

/// The events of these operations, one after the other, and the number of messages.
fn in_turn(operations: impl IntoIterator<Item = (&'static str, Value, Value)>) -> Vec<Op> {
    let op = |f, value| Op::new(f).process(Process::Client(0)).value(value);
    let events =
        operations.into_iter().flat_map(|(f, asked, told)| [op(f, asked), op(f, told).kind(Type::Ok)]);
    events.chain([Judge::messages_event(900)]).zip(0..).map(|(event, at)| event.at(at * 1000)).collect()
}

#[test]
fn the_witnesses_of_a_checker_with_parts_name_the_right_events() {
    let write = |key: u64, value: u64| ("write", json!([key, value]), json!([key, value]));
    let read = |key: u64, value: u64| ("read", json!([key, null]), json!([key, value]));
    let key = |key| [write(key, 1), write(key, 2), read(key, if key == 200 { 1 } else { 2 })];
    let verdict = compare("register", &in_turn((0..300).flat_map(key)), false);
    let session = verdict.parts.iter().find(|part| part.checker == "session").unwrap();
    assert!(session.valid == Valid::False && session.anomalies.is_empty(), "{session:#?}");
}

#[test]
fn a_bank_whose_first_read_lacks_an_account_is_judged_as_a_whole() {
    let transfer = json!({"from": 0, "to": 1, "amount": 5});
    let first = [("read", Value::Null, json!({"0": 80})), ("transfer", transfer.clone(), transfer)];
    let events = in_turn(first.into_iter().chain(vec![("read", Value::Null, json!({"0": 75, "1": 5})); 500]));
    let (whole, long) = judged(Origin { workload: "bank".to_owned(), model: None }, &events, false);
    assert!(whole.valid == Valid::True && long.is_none());
}

/// A short history of `set` or `queue` in which three clients get arbitrary, often plausible answers.
fn arbitrary(workload: &str, rng: &mut SmallRng) -> Vec<Op> {
    let [insert, observe] = if workload == "set" { ["add", "read"] } else { ["enqueue", "dequeue"] };
    let (mut open, mut events, mut next) = ([None::<Op>, None, None], Vec::new(), 0_u64);
    for time_ns in 0..rng.random_range(6..16) {
        let client = rng.random_range(0..3);
        let event = match open[client].take() {
            None => {
                let op = if rng.random_bool(0.5) { Op::new(insert).value(next) } else { Op::new(observe) };
                next += u64::from(op.f == insert);
                open[client].insert(op.process(Process::Client(client as u32))).clone()
            }
            Some(op) if rng.random_bool(0.15) => op.kind(if rng.random() { Type::Fail } else { Type::Info }),
            Some(op) if op.f == insert => op.kind(Type::Ok),
            Some(op) => {
                let mut elements = Vec::from_iter((0..next).filter(|_| rng.random_bool(0.8)));
                elements.extend(rng.random_bool(0.05).then(|| rng.random_range(0..=next)));
                let value = if workload == "set" { json!(elements) } else { json!(elements.last()) };
                op.kind(Type::Ok).value(value)
            }
        };
        events.push(event.at(time_ns * 1000));
    }
    events
}

#[test]
fn leaving_out_elements_of_a_set_or_a_queue_hides_no_kind_of_violation() {
    let (mut rng, mut kinds) = (SmallRng::seed_from_u64(1), BTreeSet::new());
    for workload in ["set", "queue"].repeat(squall_testkit::cases(50_000)) {
        let events = arbitrary(workload, &mut rng);
        let (whole, long) = judged(Origin { workload: workload.to_owned(), model: None }, &events, false);
        let worst = |verdict: &Verdict| verdict.all_anomalies().first().map(|anomaly| anomaly.kind.clone());
        assert_eq!(worst(&long.unwrap().0), worst(&whole), "{events:#?}");
        kinds.extend(worst(&whole));
    }
    assert_eq!(kinds.len(), 11, "{kinds:?}");
}

#[test]
fn models_with_sessions_and_other_workloads_are_judged_as_a_whole() {
    let cases = [
        ("append", Some("serializable"), true),
        ("append", Some("strong-session-serializable"), false),
        ("append", Some("causal"), false),
        ("rw-register", Some("read-atomic"), false),
        ("bank", Some("snapshot-isolation"), true),
        ("register", Some("causal"), false),
        ("overload", None, false),
        ("counter", None, false),
    ];
    for (workload, model, is_in_parts) in cases {
        let origin = Origin { workload: workload.to_owned(), model: model.map(str::to_owned) };
        let (whole, long) = judged(origin, &events(workload, Fault::None, 1_000), false);
        assert_eq!(long.map(|(verdict, _)| verdict.valid), is_in_parts.then_some(whole.valid), "{model:?}");
    }
}

/// The events as another tool would write them, one JSON object for each line.
fn foreign(events: &[Op]) -> Vec<Value> {
    let line = |op: &Op| match op.process {
        Process::Client(id) => {
            let (kind, time, error) = (op.kind.name(), op.time_ns, &op.error);
            json!({"process": id, "type": kind, "f": op.f, "value": op.value, "time": time, "error": error})
        }
        Process::Nemesis => unreachable!("a simulation has no faults"),
    };
    events.iter().map(line).collect()
}

/// The verdict on an imported history in parts, if it can be judged so. It must agree with the one on the whole.
fn imported_in_parts(lines: &[Value]) -> Option<Verdict> {
    let text = |lines: &[Value]| String::from_iter(lines.iter().map(|line| format!("{line}\n")));
    let read = |lines| history::read(text(lines).as_bytes(), "h.jsonl").map(|parsed| parsed.history);
    let (file, beginning) = (tempfile::NamedTempFile::new().unwrap(), read(&lines[..400]).unwrap());
    std::fs::write(&file, text(lines)).unwrap();
    let (recorded_by, budget) = (RecordedBy::Other(&beginning), Budget::default());
    let stored = StoredRun { path: file.path(), recorded_by, is_cut_off: false, bytes_max: 1 << 14 };
    let (verdict, excerpt) = Judge::of(&beginning).unwrap().judge_long_run(&stored, &budget).unwrap()?;
    let whole = read(lines).unwrap();
    assert_eq!(verdict.valid, Judge::of(&whole).unwrap().judge(&whole, &budget).valid, "{verdict}");
    assert!(excerpt.len_of_run() == lines.len() && excerpt.len() < lines.len() / 2);
    Some(verdict)
}

#[test]
fn imported_registers_and_transactions_are_judged_in_parts() {
    for workload in ["register", "append", "rw-register"] {
        for (fault, valid) in [(Fault::None, Valid::True), (Fault::StaleRead(100), Valid::False)] {
            let verdict = imported_in_parts(&foreign(&events(workload, fault, 1_500)));
            assert_eq!(verdict.map(|verdict| verdict.valid), Some(valid), "{workload}");
        }
    }
}

#[test]
fn an_import_with_an_unusual_event_is_left_to_the_general_reader() {
    // The workload, and the function, the type and the new fields of the event that changes.
    let cases = [
        ("register", "write", "invoke", json!({"time": 0})),
        ("register", "write", "invoke", json!({"process": "alice"})),
        ("register", "write", "invoke", json!({"value": [0, null]})),
        ("register", "write", "invoke", json!({"value": ["x", 1]})),
        ("register", "write", "invoke", json!({"f": "enqueue"})),
        ("register", "write", "invoke", json!({"node": "n1", "payload": 1})),
        ("register", "read", "invoke", json!({"value": null})),
        ("register", "read", "ok", json!({"key": 0, "value": 1})),
        ("register", "read", "ok", json!({"value": [-1, 1]})),
        ("register", "write", "ok", json!({"f": "read"})),
        ("append", "txn", "ok", json!({"value": []})),
    ];
    let histories = ["register", "append"].map(|workload| foreign(&events(workload, Fault::None, 1_000)));
    for (workload, f, kind, change) in cases {
        let mut lines = histories[usize::from(workload == "append")].clone();
        let line = lines[1_500..].iter_mut().find(|line| line["f"] == f && line["type"] == kind).unwrap();
        line.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
        assert!(imported_in_parts(&lines).is_none(), "{change}");
    }
    // The server may choose the value of the first step. The checker of lists cannot judge the second.
    for step in [json!(["append", 0, null]), json!(["w", 0, 1])] {
        let mut lines = histories[1].clone();
        let time = lines.last().unwrap()["time"].clone();
        lines.push(json!({"process": 9_999, "type": "invoke", "f": "txn", "value": [step], "time": time}));
        assert!(imported_in_parts(&lines).is_none(), "{step}");
    }
    let mut since_1970 = histories[0].clone();
    since_1970.iter_mut().for_each(|line| line["time"] = json!(line["time"].as_u64().unwrap() + (1 << 60)));
    assert!(imported_in_parts(&histories[0]).is_some() && imported_in_parts(&since_1970).is_none());
}
