//! Tests that a long run of each workload gets the same verdict in parts as it does as a whole.

use std::fs::File;

use squall_checkers::history::{JsonlWriter, Origin};
use squall_checkers::{Budget, History, Judge, Op, StoredRun, Type, Valid, Verdict};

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
    let stored = StoredRun { path: &path, origin, is_cut_off, bytes_max: whole.memory_bytes() / 4 };
    (judge.judge(&whole, &budget), judge.judge_long_run(&stored, &budget).unwrap())
}

/// Compares both ways of judging, and returns the verdict on the parts.
fn compare(workload: &str, events: &[Op], is_cut_off: bool) -> Verdict {
    let (whole, long) = judged(Origin { workload: workload.to_owned(), model: None }, events, is_cut_off);
    let (verdict, excerpt) = long.expect("a long run");
    assert_eq!(verdict.valid, whole.valid, "{workload}: {} | {}", verdict.summary, whole.summary);
    let part = |verdict: &Verdict, name| verdict.parts.iter().find(|part| part.checker == name).cloned();
    for counts in ["stats", "errors"] {
        assert_eq!(part(&verdict, counts), part(&whole, counts), "{workload}");
    }
    assert!(excerpt.len() < events.len() / 4, "{workload}: {} of {}", excerpt.len(), events.len());
    for event in excerpt.iter().filter(|event| event.is_client()) {
        let index = excerpt.index_in_run(event.index());
        assert_eq!(event.to_op(), Op { index: event.index(), ..events[index].clone() });
    }
    if let Some(worst) = verdict.all_anomalies().first() {
        let witness = excerpt.witness(&worst.witness);
        let alone = Judge::of(&witness).unwrap().judge(&witness, &Budget::default());
        assert_eq!(alone.valid, Valid::False, "{workload}: {worst:?}");
    }
    verdict
}

/// Each workload that can be judged in parts, a number of operations, and a fault that it finds.
const WORKLOADS: [(&str, usize, fn(u64) -> Fault); 6] = [
    ("register", 30_000, Fault::StaleRead),
    ("append", 32_000, Fault::StaleRead),
    ("rw-register", 22_000, Fault::StaleRead),
    ("bank", 6_000, Fault::LostWrite),
    ("queue", 6_000, Fault::LostWrite),
    ("log", 56_000, Fault::LostWrite),
];

#[test]
fn a_valid_run_is_valid_in_parts_also_if_it_was_cut_off() {
    for (workload, ops, _) in WORKLOADS {
        let events = events(workload, Fault::None, ops);
        let verdict = compare(workload, &events, false);
        let parts = verdict.parts[0].stats["parts"].as_u64().unwrap();
        assert!(verdict.valid == Valid::True && (parts > 1 || workload == "queue"), "{workload}: {parts}");
        assert_ne!(compare(workload, &events[..events.len() * 3 / 4], true).valid, Valid::False);
    }
}

#[test]
fn rare_violations_are_found_in_parts() {
    for (workload, ops, fault) in WORKLOADS {
        let is_found = |one_in: &u64| {
            let events = events(workload, fault(ops as u64 / one_in), ops);
            compare(workload, &events, false).valid == Valid::False
        };
        assert!([3, 5, 40].into_iter().filter(is_found).count() > 0, "{workload}");
    }
}

#[test]
fn a_final_read_is_judged_with_the_old_writes_of_its_key() {
    let mut events = events("register", Fault::None, 10_000);
    let is_old_read = |event: &&mut Op| {
        event.kind == Type::Ok
            && event.f == "read"
            && event.value[0].as_u64() < Some(9)
            && !event.value[1].is_null()
    };
    let read = events.iter_mut().rev().find(is_old_read).unwrap();
    read.value[1] = serde_json::Value::Null;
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

#[test]
fn models_with_sessions_and_other_workloads_are_judged_as_a_whole() {
    let cases = [
        ("append", Some("serializable"), true),
        ("append", Some("strong-session-serializable"), false),
        ("register", Some("causal"), false),
        ("set", None, false),
    ];
    for (workload, model, is_in_parts) in cases {
        let origin = Origin { workload: workload.to_owned(), model: model.map(str::to_owned) };
        let (whole, long) = judged(origin, &events(workload, Fault::None, 1_000), false);
        assert_eq!(long.map(|(verdict, _)| verdict.valid), is_in_parts.then_some(whole.valid), "{model:?}");
    }
}
