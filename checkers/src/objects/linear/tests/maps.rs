//! Compares the fast path for maps with brute force.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::generate::{Shape, random};
use super::kinds::kv_ops;
use super::{NEVER, Timed, brute};
use crate::model::{Kv, KvOp, KvValue};
use crate::objects::linear::{Objects, completion_order};
use crate::testing::Random;
use crate::{Budget, Checker, History, Linearizable, Op, Process, Type, Valid};

/// The events of one key's operations. The choice among the equivalent ways to record an operation is random.
fn events(key: u32, ops: &[Timed<KvOp>], rng: &mut Random) -> Vec<Op> {
    // The verdict on a history without a successful operation would be unknown.
    let first = Op::new("get").process(Process::Client(100 * key)).value(json!([key.to_string(), null]));
    let mut events = vec![first.clone(), first.kind(Type::Ok)];
    for (timed, number) in ops.iter().zip(0..) {
        let as_null = rng.below(2) == 0;
        let value = |value: &KvValue| match value {
            KvValue::Text(text) if text.is_empty() && as_null => Value::Null,
            KvValue::Text(text) => text.replace('y', "\"").into(),
            KvValue::Json(_) => json!(9),
        };
        let (f, input, output) = match &timed.op {
            KvOp::Get(seen, _) => ("get", Value::Null, value(seen)),
            KvOp::Put(put, _) if value(put).is_null() => ("delete", Value::Null, Value::Null),
            KvOp::Put(put, _) => ("put", value(put), value(put)),
            KvOp::Append(end) => ("append", value(&KvValue::Text(end.clone())), Value::Null),
        };
        let event = |kind, value, time: u32| {
            let process = Process::Client(100 * key + number);
            Op::new(f).kind(kind).process(process).value(json!([key.to_string(), value])).at(time.into())
        };
        events.push(event(Type::Invoke, input, timed.invoke));
        match timed.complete {
            NEVER if as_null => {}
            NEVER => events.push(event(Type::Info, Value::Null, timed.invoke)),
            time => events.push(event(Type::Ok, output, time)),
        }
    }
    let failed =
        Op::new("append").process(Process::Client(100 * key + 99)).value(json!([key.to_string(), "x"]));
    events.extend([failed.clone(), failed.kind(Type::Fail)]);
    events
}

#[test]
fn keys_that_the_order_of_completions_decides_are_linearizable() {
    let (mut rng, rounds) = (Random::of(1), squall_testkit::cases(200_000));
    let mut counts = BTreeMap::new();
    for _ in 0..rounds {
        let shape = Shape { ops: 2 + rng.below(8), processes: 1 + rng.below(3), crash_every: 10 };
        let keys = [(); 2].map(|()| random(&Kv, &kv_ops(), shape, &mut rng));
        let mut all = Vec::from_iter((0..).zip(&keys).flat_map(|(key, ops)| events(key, ops, &mut rng)));
        all.sort_by_key(|event| event.time_ns);
        let history: History = all.iter().cloned().collect();
        let is_legal = keys.iter().all(|ops| brute::linearizable(&Kv, ops));

        let [one, more] = [1, 2 + rng.below(3)].map(|shards| {
            let mut objects = Objects::default();
            let direct = completion_order::judge(shards, &history, &mut objects, &Budget::default());
            (direct.unwrap().unwrap(), [1, 2].map(|number| objects.key(number)))
        });
        assert_eq!(one, more, "{all:#?}");
        let is_decided = one.0.decided.iter().all(|&decided| decided);
        assert!(is_legal || !is_decided, "{all:#?}");
        let verdict = Linearizable::new("kv", Kv).independent().check(&history);
        assert_eq!(verdict.valid, if is_legal { Valid::True } else { Valid::False }, "{all:#?}");
        assert_eq!(verdict.counts[&crate::Count::Keys], 2);
        *counts.entry((is_legal, is_decided)).or_insert(0) += 1;
    }
    assert!(counts.len() == 3 && counts.values().all(|&count| count > rounds / 20), "{counts:?}");
}

/// Regression: the fast paths decided a history in which only some events had a key field.
#[test]
fn events_that_disagree_about_keys_are_refused() {
    let text = r#"{"process":0,"type":"invoke","f":"append","key":"a","value":"x"}
        {"process":0,"type":"ok","f":"append","key":"a","value":"x"}
        {"process":0,"type":"invoke","f":"get","value":"a"}
        {"process":0,"type":"ok","f":"get","value":"x"}"#;
    for text in [text.to_owned(), text.replace("append", "put")] {
        let history = crate::history::read(text.as_bytes(), "h.jsonl").unwrap().history;
        let verdict = Linearizable::new("kv", Kv).independent().check(&history);
        assert!(verdict.reason.is_some_and(|reason| reason.contains("event 2 does not")), "{text}");
    }
}
