//! Histories in which a read does not identify its write, or that mix transactions with single operations.

use serde_json::{Value, json};
use squall_checkers::Valid::{False, True, Unknown};
use squall_checkers::{History, Op, Process, Type, check_model};

use crate::small::{is, ops};
use squall_testkit::Random;

#[test]
fn single_operations_beside_transactions_name_their_keys() {
    for model in ["", "serializable", "causal", "read-committed", "multi-register"] {
        is(True, model, &ops("txn|[[:w :x 1]];get|:x|1"));
        is(True, model, &ops("txn|[[:w 0 1]];write|[0 2];read|nil|[0 2]"));
        is(True, model, &ops("txn|[[:w :x 1]];delete|:x;txn|[[:r :x nil]]"));
        is(True, model, &ops("txn|[[:w :x 1]];txn|[[:w :x nil]];txn|[[:r :x nil]]"));
    }
    is(False, "", &ops("txn|[[:w :x 1]];delete|:x;txn|[[:r :x 1]]"));
    is(False, "", &ops("write|[:x 1];txn|[[:r :x nil]]"));
    is(True, "", &ops("read|[:x nil];txn|[[:r :x nil]]"));
}

#[test]
fn the_empty_string_of_a_map_is_a_missing_key_in_transactions_too() {
    for model in ["", "serializable", "read-atomic"] {
        is(True, model, &ops(r#"txn|[[:get :x ""] [:put :x "a"]];txn|[[:get :x "a"]]"#));
        is(True, model, &ops(r#"get|:x|"";put|[:x "a"];get|:x|"a""#));
        is(True, model, &ops(r#"get|:x|"";txn|[[:w :x "a"]]"#));
        is(False, model, &ops(r#"txn|[[:w :x "a"]];txn|[[:r :x ""]]"#));
    }
}

#[test]
fn an_operation_that_is_left_out_may_have_written_what_was_read() {
    is(Unknown, "", &ops("txn|[[:append :x 1]];append|[:x 2];txn|[[:r :x [1 2]]]"));
    is(False, "", &ops("txn|[[:append :x 1]];ping|1;txn|[[:r :x [1 2]]]"));
    is(False, "", &ops("txn|[[:append :x 1]];read|[:x nil]|[:x [1]];txn|[[:r :x [1 2]]]"));
}

#[test]
fn repeated_values_are_valid_for_every_model_where_they_are_linearizable() {
    for model in ["sequential", "causal", "causal-memory", "session", "serializable", "read-atomic"] {
        is(True, model, &ops("write|1;write|2;write|1;read|nil|1"));
    }
}

/// An operation with the moments of its events, and its reads and writes as `(writes, key, value)`.
struct Drawn {
    f: &'static str,
    kind: Type,
    times: [usize; 2],
    accesses: Vec<(bool, usize, Value)>,
}

impl Drawn {
    fn of(rng: &mut Random, at: usize) -> Drawn {
        let f = ["txn", "txn", "read", "write", "cas", "delete"][if at == 0 { 0 } else { rng.below(6) }];
        let (kind, start) =
            ([Type::Ok, Type::Ok, Type::Ok, Type::Info, Type::Fail][rng.below(5)], rng.below(8));
        let (times, key) = ([start * 10 + at, (start + 1 + rng.below(3)) * 10 + at], rng.below(2));
        let [written, read] =
            [json!(1 + rng.below(2)), [json!(null), json!(1), json!(2)][rng.below(3)].clone()];
        let accesses = match f {
            "txn" => vec![(false, rng.below(2), read), (true, key, written)],
            "read" => vec![(false, key, read)],
            "write" => vec![(true, key, written)],
            "cas" => vec![(false, key, read), (true, key, written)],
            _ => vec![(true, key, Value::Null)],
        };
        Drawn { f, kind, times, accesses }
    }

    fn value(&self, is_ok: bool) -> Value {
        let known = |(writes, _, value): &(bool, usize, Value)| {
            if *writes || is_ok { value.clone() } else { Value::Null }
        };
        let mop = |access: &(bool, usize, Value)| {
            json!([if access.0 { "w" } else { "r" }, access.1, known(access)])
        };
        match (self.f, &self.accesses[..]) {
            ("txn", all) => all.iter().map(mop).collect(),
            ("cas", [old, new]) => json!([old.1, [old.2, new.2]]),
            (_, all) => json!([all[0].1, known(&all[0])]),
        }
    }
}

/// Whether the remaining operations have a legal order from `state` that respects real time.
fn has_order(left: &[&Drawn], state: &[Value; 2]) -> bool {
    left.iter().all(|op| op.kind != Type::Ok)
        || left.iter().enumerate().any(|(at, op)| {
            let mut state = state.clone();
            let is_next = left.iter().all(|other| other.kind != Type::Ok || other.times[1] > op.times[0]);
            let is_legal = op.accesses.iter().all(|(writes, key, value)| {
                if *writes {
                    state[*key] = value.clone();
                }
                state[*key] == *value || op.kind != Type::Ok && op.f != "cas"
            });
            is_next && is_legal && has_order(&[&left[..at], &left[at + 1..]].concat(), &state)
        })
}

#[test]
fn mixed_histories_agree_with_brute_force() {
    let mut rng = Random(12);
    let mut counts = [0, 0];
    for _ in 0..3_000 {
        let drawn: Vec<Drawn> = (0..5).map(|at| Drawn::of(&mut rng, at)).collect();
        let events = drawn.iter().zip(0..).flat_map(|(op, process)| {
            [(Type::Invoke, op.times[0]), (op.kind, op.times[1])].map(|(kind, time)| {
                Op::new(op.f)
                    .process(Process::Client(process))
                    .kind(kind)
                    .at(time as u64)
                    .value(op.value(kind == Type::Ok))
            })
        });
        let mut events: Vec<Op> = events.collect();
        events.sort_by_key(|event| event.time_ns);
        if events.iter().all(|event| event.kind != Type::Ok) {
            continue;
        }
        let history: History = events.iter().cloned().collect();
        let happened: Vec<&Drawn> = drawn.iter().filter(|op| op.kind != Type::Fail).collect();
        let holds = has_order(&happened, &[Value::Null, Value::Null]);
        let strict = check_model(&history, "strict-serializable").unwrap();
        assert_eq!(strict.valid, if holds { True } else { False }, "{strict} {events:#?}");
        for model in
            ["serializable", "snapshot-isolation", "causal", "read-committed"].into_iter().filter(|_| holds)
        {
            let verdict = check_model(&history, model).unwrap();
            assert_eq!(verdict.valid, True, "{model}: {verdict} {events:#?}");
        }
        counts[usize::from(holds)] += 1;
    }
    assert!(counts.iter().all(|&count| count > 500), "{counts:?}");
}
