//! Tests that each claim in an anomaly's description is true of the history.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use squall_checkers::history::sentence::Meaning;
use squall_checkers::registry::{self, Facts};
use squall_checkers::{Anomaly, History, Op, Process, Type};
use squall_testkit::Random;

use crate::prefixes::{Menu, history, menus, text};

/// Operations that tend to provoke false claims: a wrong read after a correct one, and repeated duplicates.
fn tricky_menus() -> [Menu; 2] {
    let write = |key, value| ("txn", json!([["w", key, value]]), json!([["w", key, value]]));
    let read = |a, b| ("txn", json!([["r", 1, null], ["r", 2, null]]), json!([["r", 1, a], ["r", 2, b]]));
    let set = |elements| ("read", Value::Null, elements);
    [
        vec![write(1, 30), write(2, 40), read(30, 77), read(30, 40), read(66, 40)],
        vec![
            ("add", json!(8), json!(8)),
            set(json!([8, 8])),
            set(json!([8, 8, 8])),
            set(json!([8])),
            set(json!([])),
        ],
    ]
}

/// The part of `text` between `before` and `after`.
fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    let head = text.split_once(after)?.0;
    Some(head.rsplit_once(before).map_or(head, |(_, found)| found))
}

/// The pairs of key and value that an operation writes. The key of a single object is null.
fn writes(op: &Op, is_keyed: bool) -> Vec<(Value, Value)> {
    let (key, value) = if is_keyed { (&op.value[0], &op.value[1]) } else { (&Value::Null, &op.value) };
    match &*op.f {
        "txn" => {
            let steps = op.value.as_array().unwrap().iter().filter(|step| step[0] != "r");
            steps.map(|step| (step[1].clone(), step[2].clone())).collect()
        }
        "write" | "put" | "add" | "enqueue" => vec![(key.clone(), value.clone())],
        "cas" => vec![(key.clone(), value[1].clone())],
        _ => Vec::new(),
    }
}

/// Checks the claims of a sentence that this test understands, and returns each with whether it is true.
fn claims(anomaly: &Anomaly, history: &History) -> Vec<(&'static str, bool)> {
    let ops: Vec<Op> = history.iter().map(|op| op.to_op()).collect();
    let is_written = |value: &Value, outcomes: &[Type]| {
        let written =
            ops.iter().filter(|op| outcomes.contains(&op.kind)).flat_map(|op| writes(op, history.is_keyed()));
        written
            .into_iter()
            .any(|(key, it)| it == *value && anomaly.key.as_ref().is_none_or(|own| *own == key))
    };
    let value =
        |before, after| serde_json::from_str::<Value>(between(&anomaly.sentence, before, after)?).ok();
    let mut claims = Vec::new();
    for meaning in anomaly.steps.iter().chain([&anomaly.sentence]).flat_map(|text| text.meanings()) {
        claims.extend(match *meaning {
            Meaning::Process(id) => Some(("process", ops.iter().any(|op| op.process == Process::Client(id)))),
            Meaning::TimeNs(ns) => Some(("time", ops.iter().any(|op| op.time_ns == ns))),
            _ => None,
        });
    }
    if anomaly.sentence.contains(" was never written") || anomaly.sentence.contains(" was never appended") {
        let read = value(" read ", " of key").or_else(|| value(" read ", " at "));
        claims.extend(read.map(|read| ("never written", !is_written(&read, &[Type::Ok, Type::Info]))));
    }
    if let Some(lost) = value(": ", " is lost") {
        claims.push(("lost", is_written(&lost, &[Type::Ok, Type::Info])));
    }
    if let Some((element, times)) = value(": ", " is there ").zip(value(" is there ", " times")) {
        let copies =
            |read: &Value| read.as_array().into_iter().flatten().filter(|it| **it == element).count();
        claims.push(("duplicate", anomaly.witness.iter().any(|&at| times == copies(&ops[at].value))));
    }
    claims
}

#[test]
fn the_claims_of_every_checker_hold_on_random_histories() {
    let mut checked: BTreeMap<&str, usize> = BTreeMap::new();
    for (seed, menu) in (0..).zip(menus().into_iter().chain(tricky_menus())) {
        let mut random = Random::of(seed);
        for _ in 0..squall_testkit::cases(2000) {
            let history = history(&mut random, &menu);
            let facts = Facts::of(&history);
            for entry in registry::all() {
                let verdict = (entry.build)(&facts).check(&history);

                for anomaly in verdict.all_anomalies() {
                    for (claim, is_true) in claims(anomaly, &history) {
                        assert!(
                            is_true,
                            "{}, {claim}: {}\n{}",
                            entry.name,
                            anomaly.sentence.as_str(),
                            text(&history)
                        );
                        *checked.entry(claim).or_default() += 1;
                    }
                }
            }
        }
    }
    assert!(checked.len() == 5 && checked.values().all(|&count| count >= 10), "{checked:?}");
}
