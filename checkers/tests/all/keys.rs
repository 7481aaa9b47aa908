//! Tests of keyed histories for every kind of object and checker. The way that keys are written must not change a
//! verdict, and a single-object checker must judge a keyed history as it judges each key separately.

use serde_json::{Value, json};
use squall_checkers::history::read;
use squall_checkers::{History, Valid, check_model};

use squall_testkit::Random;

/// Generates a random function, argument and result for the operation with this number.
type Draw = fn(&mut Random, usize) -> (&'static str, Value, Value);

/// The number of a random earlier operation, or null.
fn earlier(rng: &mut Random, n: usize) -> Value {
    Some(rng.below(n)).filter(|&n| n > 0 && rng.below(3) > 0).into()
}

fn put_or_get(rng: &mut Random, n: usize, [put, get]: [&'static str; 2]) -> (&'static str, Value, Value) {
    if n == 1 || rng.below(2) == 0 { (put, json!(n), json!(n)) } else { (get, Value::Null, earlier(rng, n)) }
}

const REGISTERS: &str =
    "linearizable register regular-register k-atomicity staleness eventual-consistency convergence";

/// A generator for each kind of object, with the models that check its keys separately.
const OBJECTS: [(Draw, &str); 10] = [
    (|rng, n| put_or_get(rng, n, ["write", "read"]), REGISTERS),
    (|rng, n| put_or_get(rng, n, ["put", "get"]), REGISTERS),
    (|rng, n| put_or_get(rng, n, ["enqueue", "dequeue"]), "linearizable unordered-queue total-queue"),
    (|rng, n| put_or_get(rng, n.min(2), ["push", "pop"]), "linearizable"),
    (|rng, n| put_or_get(rng, n, ["insert", "poll"]), "priority-queue max-priority-queue"),
    (
        |rng, n| {
            if n % 2 == 1 {
                ("add", json!(1), json!(1))
            } else {
                ("read", Value::Null, json!(1 + rng.below(2)))
            }
        },
        "linearizable counter pn-counter monotonic",
    ),
    (
        |rng, n| {
            if n < 3 {
                ("add", json!(n), json!(n))
            } else {
                ("read", Value::Null, (1..3).filter(|_| rng.below(6) > 0).collect())
            }
        },
        "linearizable set-full linearizable-set convergence",
    ),
    (|rng, _| (["acquire", "release"][rng.below(3) / 2], Value::Null, Value::Null), "mutex fencing"),
    (|rng, _| ("generate", Value::Null, json!(rng.below(20))), "unique-ids"),
    (|rng, _| ("read", Value::Null, json!({"a": 1, "b": rng.below(8) / 7})), "bank"),
];

/// The fields of an event, from its key, its value, and whether it is a completion.
type Form = fn(&Value, &Value, bool) -> Value;

const FORMS: [Form; 7] = [
    |key, value, ends| json!({"key": key, "value": if ends { json!([key, value]) } else { value.clone() }}),
    |key, value, ends| json!({"key": key, "value": if ends { value.clone() } else { json!([key, value]) }}),
    |key, value, _| json!({"value": [key, value]}),
    |key, value, _| json!({"key": key, "value": value}),
    |key, value, _| json!({"key": key, "value": [key, value]}),
    |key, value, ends| if ends { json!({"value": value}) } else { json!({"value": [key, value]}) },
    |key, value, ends| if ends { json!({"value": value}) } else { json!({"key": key, "value": value}) },
];

/// Events with `key` and `value`: four operations on each of two keys, which overlap now and then.
fn events(rng: &mut Random, draw: Draw) -> Vec<Value> {
    let mut events = Vec::new();
    for process in 0..8 {
        let (key, (f, input, output)) = (["x", "y"][process % 2], draw(rng, 1 + process / 2));
        let (begin, took) = (1000 * (1 + process), 1 + process + 1000 * rng.below(4));
        for (kind, value, time) in [("invoke", input, begin), ("ok", output, begin + took)] {
            events.push(
                json!({"process": process, "type": kind, "f": f, "key": key, "value": value, "time": time}),
            );
        }
    }
    events.sort_by_key(|event| event["time"].as_u64());
    events
}

fn written<'e>(events: impl Iterator<Item = &'e Value>, form: Form) -> (String, History) {
    let line = |event: &Value| {
        let mut line = form(&event["key"], &event["value"], event["type"] == "ok");
        ["process", "type", "f", "time"].into_iter().for_each(|field| line[field] = event[field].clone());
        line.to_string() + "\n"
    };
    let text: String = events.map(line).collect();
    let history = read(text.as_bytes(), "h").unwrap().history;
    (text, history)
}

#[test]
fn keys_are_judged_one_by_one_in_every_form() {
    let mut rng = Random(12);
    for (draw, models) in OBJECTS {
        let (mut valid, mut invalid) = (0, 0);
        for _ in 0..squall_testkit::cases(2_000) {
            let events = events(&mut rng, draw);
            // Skip histories in which every event has a value: `[key, value]` could then be read as one plain value.
            if !events.iter().any(|event| event["value"].is_null()) {
                continue;
            }
            let alone = ["x", "y"].map(|key| {
                written(
                    events.iter().filter(|event| event["key"] == key),
                    |_, value, _| json!({"value": value}),
                )
                .1
            });
            let forms = FORMS.map(|form| written(events.iter(), form));
            for model in models.split(' ') {
                let judge = |history| check_model(history, model).unwrap();
                // A key without reads is unknown when checked alone, but need not make the whole history unknown.
                let worst = judge(&alone[0]).valid.max(judge(&alone[1]).valid);
                let expected =
                    if worst == Valid::Unknown { judge(&forms[0].1).valid.min(worst) } else { worst };
                for (text, history) in &forms {
                    assert_eq!(judge(history).valid, expected, "{model}: {}\n{text}", judge(history));
                }
                valid += usize::from(expected == Valid::True);
                invalid += usize::from(expected == Valid::False);
            }
        }
        assert!(valid > 0 && invalid > 0, "{models}: {valid} valid, {invalid} invalid");
    }
}
