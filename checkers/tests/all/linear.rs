//! Large histories of simulated registers: valid ones, and ones with a violation at a known place.

use serde_json::{Value, json};
use squall_checkers::model::{Counter, Kv, Register};
use squall_checkers::{Budget, Checker, History, Linearizable, Op, Process, Type, Valid, Verdict};
use squall_testkit::Random;
use squall_testkit::histories::simulated::{Shape, simulate};

fn check(ops: &[Op]) -> Verdict {
    let history: History = ops.iter().cloned().collect();
    Linearizable::new("register", Register).independent().check(&history)
}

const UNIQUE: Shape = Shape { ops: 10_000, clients: 10, keys: 4, values: 0, crash_every: 0, cas: false };
const SMALL: Shape = Shape { ops: 10_000, clients: 5, keys: 4, values: 5, crash_every: 0, cas: true };
const SHAPES: [Shape; 4] =
    [UNIQUE, SMALL, Shape { crash_every: 500, ..SMALL }, Shape { crash_every: 100, ..UNIQUE }];

#[test]
fn simulated_histories_are_linearizable() {
    for (seed, shape) in SHAPES.into_iter().enumerate() {
        let verdict = check(&simulate(shape, seed as u64));
        assert_eq!(verdict.valid, Valid::True, "{verdict:?}");
    }
}

/// The search must not try each of hundreds of timed-out writes at every dead end.
#[test]
fn time_outs_on_a_hot_key_with_many_values_do_not_multiply_the_search() {
    for cas in [false, true] {
        let shape = Shape { keys: 1, values: 5_000, crash_every: 10, cas, ..UNIQUE };
        let verdict = check(&simulate(shape, 3));
        assert_eq!(verdict.valid, Valid::True, "{verdict:?}");
        assert!(verdict.stats["configurations"].as_u64().unwrap() < 100 * shape.ops as u64, "{verdict:?}");
    }
}

#[test]
fn a_hundred_thousand_operations_with_unique_writes_take_little_memory() {
    let verdict = check(&simulate(Shape { ops: 100_000, keys: 1, ..UNIQUE }, 7));
    assert_eq!(verdict.valid, Valid::True, "{verdict:?}");
    assert!(verdict.stats["search_bytes_max"].as_u64().unwrap() < 40 * 100_000, "{:?}", verdict.stats);
}

#[test]
fn the_search_is_linear_in_a_history_of_few_clients() {
    for (ops, seed) in [(5_000, 1), (20_000, 2)] {
        let verdict = check(&simulate(Shape { ops, keys: 1, ..SMALL }, seed));
        assert_eq!(verdict.valid, Valid::True, "{verdict:?}");
        let (steps, bytes) = (&verdict.stats["configurations"], &verdict.stats["search_bytes_max"]);
        assert!(steps.as_u64().unwrap() < 4 * ops as u64, "{steps} configurations for {ops}");
        assert!(bytes.as_u64().unwrap() < 400 * ops as u64, "{bytes} bytes for {ops}");
    }
}

/// The invocation and completion indices of the first successful read of `key`, from event `from` on, that `wanted`
/// accepts.
fn a_read(ops: &[Op], from: usize, key: u64, wanted: impl Fn(&Op) -> bool) -> (usize, usize) {
    let completion = |at: usize| (at + 1..ops.len()).find(|&c| ops[c].process == ops[at].process);
    (from..ops.len())
        .filter(|&at| ops[at].kind == Type::Invoke && ops[at].f == "read" && ops[at].value[0] == key)
        .filter_map(|at| Some((at, completion(at)?)))
        .find(|&(_, c)| ops[c].kind == Type::Ok && wanted(&ops[c]))
        .expect("there is such a read")
}

/// The sub-history of some events.
fn only(ops: &[Op], events: &[usize]) -> Vec<Op> {
    events.iter().map(|&at| ops[at].clone()).collect()
}

/// Asserts that the verdict reports an anomaly of this kind on `key`, and that the witness is small, contains `reader`
/// and is invalid by itself.
fn convicts(
    ops: &[Op],
    verdict: &Verdict,
    key: u64,
    kinds: &[&str],
    reader: (usize, usize),
    witness_max: usize,
) {
    assert_eq!(verdict.valid, Valid::False, "{verdict:?}");
    assert_eq!(verdict.anomalies.len(), 1, "{verdict:?}");
    let anomaly = &verdict.anomalies[0];
    assert_eq!(anomaly.key, Some(json!(key)));
    assert!(kinds.contains(&anomaly.kind.as_str()), "{anomaly:?}");
    assert!(
        anomaly.witness.contains(&reader.0) && anomaly.witness.contains(&reader.1),
        "{anomaly:?}, {reader:?}"
    );
    assert!(anomaly.witness.len() <= witness_max, "{anomaly:?}");
    assert_eq!(check(&only(ops, &anomaly.witness)).valid, Valid::False, "{anomaly:?}");
}

#[test]
fn a_planted_stale_read_is_found() {
    for seed in 0..8 {
        let mut ops = simulate(UNIQUE, seed);
        let reader = a_read(&ops, 8_000, 2, |_| true);
        let old = a_read(&ops, 5_000, 2, |op| !op.value[1].is_null());
        ops[reader.1].value = ops[old.1].value.clone();
        convicts(&ops, &check(&ops), 2, &["stale-read", "lost-write"], reader, 6);
    }
}

#[test]
fn a_planted_read_of_an_unwritten_value_is_found() {
    for (seed, shape) in SHAPES.into_iter().enumerate() {
        let mut ops = simulate(shape, seed as u64);
        let reader = a_read(&ops, 9_000, 1, |_| true);
        ops[reader.1].value = json!([1, "ghost"]);
        convicts(&ops, &check(&ops), 1, &["phantom-read"], reader, 2);
    }
}

#[test]
fn a_planted_read_of_the_future_is_found() {
    let mut ops = simulate(UNIQUE, 5);
    let reader = a_read(&ops, 4_000, 3, |_| true);
    let later = a_read(&ops, 9_000, 3, |_| true);
    ops[reader.1].value = ops[later.1].value.clone();
    convicts(&ops, &check(&ops), 3, &["future-read"], reader, 4);
}

#[test]
fn a_planted_stale_read_among_few_values_is_found() {
    let mut found = 0;
    for seed in 0..8 {
        let mut ops = simulate(SMALL, 20 + seed);
        let reader = a_read(&ops, 8_000, 0, |_| true);
        let value = ops[reader.1].value[1].as_u64().unwrap_or(0);
        ops[reader.1].value = json!([0, (value + 2) % 5]);
        let verdict = check(&ops);
        // The history may still be valid, because a concurrent operation may have set that value.
        if verdict.valid == Valid::False {
            found += 1;
            let anomaly = &verdict.anomalies[0];
            assert_eq!(anomaly.key, Some(json!(0)));
            assert!(anomaly.witness.len() <= 24, "{anomaly:?}");
            assert_eq!(check(&only(&ops, &anomaly.witness)).valid, Valid::False, "{anomaly:?}");
        }
    }
    assert!(found >= 4, "{found}");
}

/// These changes never make a valid history invalid.
#[test]
fn harmless_changes_keep_a_history_valid() {
    for (seed, shape) in SHAPES.into_iter().enumerate() {
        let shape = Shape { ops: 2_000, ..shape };
        let ops = simulate(shape, 40 + seed as u64);
        let mut crashed = ops.clone();
        for at in [10, 500, 1_000] {
            let ghost = Op::new("write").process(Process::Client(1_000_000 + at)).value(json!([0, "unseen"]));
            crashed.insert(at as usize, ghost);
        }
        assert_eq!(check(&crashed).valid, Valid::True);

        let renamed: Vec<Op> = ops.iter().cloned().map(rename).collect();
        assert_eq!(check(&renamed).valid, Valid::True);

        assert_eq!(check(&widen(&ops, seed as u64)).valid, Valid::True);
    }
}

fn rename(mut op: Op) -> Op {
    let name = |v: &mut Value| {
        if !v.is_null() {
            *v = json!({"name": format!("value {v}")});
        }
    };
    match &mut op.value[1] {
        Value::Array(pair) => pair.iter_mut().for_each(name),
        value => name(value),
    }
    op
}

/// Moves completions later and invocations earlier, past events of other processes.
fn widen(ops: &[Op], seed: u64) -> Vec<Op> {
    let mut random = Random(seed);
    let mut ops = ops.to_vec();
    for _ in 0..ops.len() {
        let at = random.below(ops.len() - 1);
        let (a, b) = (&ops[at], &ops[at + 1]);
        if a.process != b.process && a.kind != Type::Invoke && b.kind == Type::Invoke {
            ops.swap(at, at + 1);
        }
    }
    ops
}

/// `k` crashed writes of one value and a read that no order explains: the search must refute each way to use them.
fn crashed_writes(k: u32, distinct: bool) -> Vec<Op> {
    let by = |p, f: &'static str, kind, value: Value| {
        Op::new(f).process(Process::Client(p)).kind(kind).value(json!([0, value]))
    };
    let mut ops = Vec::new();
    for p in 0..k {
        ops.push(by(p, "write", Type::Invoke, json!(if distinct { p } else { 0 })));
        ops.push(by(p, "write", Type::Info, json!(if distinct { p } else { 0 })));
    }
    for round in 0..10 {
        // Write one value twice, so that the fast path for unique writes does not apply.
        for value in ["x", "x", "y"] {
            ops.push(by(k, "write", Type::Invoke, json!(value)));
            ops.push(by(k + 1, "read", Type::Invoke, Value::Null));
            ops.push(by(k, "write", Type::Ok, json!(value)));
            ops.push(by(k + 1, "read", Type::Ok, json!(if round == 9 { "z" } else { value })));
        }
    }
    ops
}

#[test]
fn crashed_writes_take_polynomial_work() {
    for (k, distinct) in [(20, false), (200, false), (20, true), (100, true)] {
        let verdict = check(&crashed_writes(k, distinct));
        assert_eq!((verdict.valid, verdict.anomalies[0].kind.as_str()), (Valid::False, "phantom-read"));
        let steps = verdict.stats["configurations"].as_u64().unwrap();
        let classes = if distinct { u64::from(k) } else { 1 };
        assert!(steps < 400 * (classes + 1) * (classes + 1), "{steps} configurations for {k} crashed writes");
    }
}

#[test]
fn a_limit_gives_unknown_with_its_reason_and_the_prefix_that_was_decided() {
    let ops = simulate(Shape { keys: 1, clients: 8, ..SMALL }, 3);
    let history: History = ops.into_iter().collect();
    let limited = Linearizable::new("register", Register).independent().steps_max(500).check(&history);
    assert_eq!(limited.valid, Valid::Unknown);
    let reason = limited.reason.unwrap();
    assert!(reason.starts_with("key 0: no answer after 500 configurations; raise the limit"), "{reason:?}");
    assert!(reason.contains("it is linearizable before event "), "{reason:?}");
    let small = Budget::default().memory_bytes(1 << 10);
    let small = Linearizable::new("register", Register).independent().check_within(&history, &small);
    assert!(small.reason.unwrap().contains("the memory cap is"));
}

#[test]
fn a_sentence_says_what_was_read_and_what_had_been_acknowledged() {
    let at = |seconds: f64| (seconds * 1e9) as u64;
    let op = |p, f: &'static str, kind, value: Value, time| {
        Op::new(f).process(Process::Client(p)).kind(kind).value(json!([4, value])).at(time)
    };
    let ops = [
        op(1, "write", Type::Invoke, json!(12), at(13.0)),
        op(1, "write", Type::Ok, json!(12), at(13.1)),
        op(2, "write", Type::Invoke, json!(15), at(13.8)),
        op(2, "write", Type::Ok, json!(15), at(13.88)),
        op(7, "read", Type::Invoke, Value::Null, at(14.0)),
        op(7, "read", Type::Ok, json!(12), at(14.203)),
    ];
    let anomaly = check(&ops).anomalies.remove(0);
    let sentence = "key 4 is not linearizable: process 7 read the old value 12 at 14.203 s, after process 2 had \
        written 15 and got ok at 13.880 s";
    assert_eq!((anomaly.kind.as_str(), anomaly.sentence.as_str()), ("stale-read", sentence));
    assert_eq!(anomaly.witness, [0, 1, 2, 3, 4, 5]);
    assert_eq!(
        anomaly.steps[0],
        "Up to event 5 at 14.203 s the history is linearizable; this read fits into no order."
    );
    assert_eq!(
        anomaly.steps[2..6],
        [
            "write 15 by process 2 from 13.800 s to 13.880 s.",
            "read 12 by process 7 from 14.000 s to 14.203 s.",
            "The longest order that fits: write 12 by process 1, then write 15 by process 2.",
            "In real time read 12 by process 7 could come next, but the value is 15 then.",
        ]
    );

    // If two readers miss the write and no reader ever saw it, it is reported as lost.
    let mut lost = ops.to_vec();
    lost.insert(4, op(8, "read", Type::Invoke, Value::Null, at(14.0)));
    lost.push(op(8, "read", Type::Ok, json!(12), at(14.3)));
    let anomaly = check(&lost).anomalies.remove(0);
    let sentence = "key 4 is not linearizable: 15 is lost: process 2 wrote it and got ok at 13.880 s, and no later \
        read returned it; process 7 read 12 at 14.203 s";
    assert_eq!((anomaly.kind.as_str(), anomaly.sentence.as_str()), ("lost-write", sentence));

    // A write that failed, but whose value was read.
    let mut failed = ops.to_vec();
    failed[1].kind = Type::Fail;
    let sentence = "key 4 is not linearizable: process 7 read 12 at 14.203 s, but process 1 failed to write it at \
        13.100 s; if that may have taken effect, record it as info";
    assert_eq!(check(&failed).anomalies[0].sentence, sentence);
}

/// The checker's message for key 4. The operations are sequential, except those marked as concurrent with the next.
fn said(ops: &[(u32, &'static str, Value, Value, Type, bool)]) -> String {
    let mut events = Vec::new();
    let mut late: Option<Op> = None;
    for (at, (process, f, input, output, kind, with_next)) in ops.iter().cloned().enumerate() {
        let op =
            |value: Value, ns| Op::new(f).process(Process::Client(process)).value(json!([4, value])).at(ns);
        let start = (at as u64 + 1) * 1_000_000_000;
        events.push(op(input, start));
        events.extend(late.take());
        let mut end = op(output, start + 500_000_000).kind(kind);
        if kind == Type::Fail {
            end.error = Some("cas-mismatch".into());
        }
        if with_next {
            end.time_ns += 500_000_000;
            late = Some(end);
        } else {
            events.push(end);
        }
    }
    let sentence = check(&events).anomalies.remove(0).sentence;
    sentence.strip_prefix("key 4 is not linearizable: ").unwrap().to_owned()
}

#[test]
fn a_known_kind_of_contradiction_is_reported_by_its_name() {
    let write = |process, value: i32| (process, "write", json!(value), json!(value), Type::Ok, false);
    let read = |process, value: i32| (process, "read", Value::Null, json!(value), Type::Ok, false);
    let cas = |process, old: i32, new: i32, kind, with_next| {
        (process, "cas", json!([old, new]), json!([old, new]), kind, with_next)
    };
    assert_eq!(
        said(&[write(0, 42), cas(1, 42, 5, Type::Ok, true), cas(2, 42, 6, Type::Ok, false)]),
        "two cas from 42 both succeeded: one to 5 by process 1 at 3.000 s, and one to 6 by process 2 at \
         3.500 s; nothing wrote 42 again"
    );
    // Two writes at once, and then two readers at once that disagree on which was the last.
    let with_next = |op: (u32, &'static str, Value, Value, Type, bool)| (op.0, op.1, op.2, op.3, op.4, true);
    assert_eq!(
        said(&[with_next(write(0, 1)), write(1, 2), with_next(read(2, 1)), read(3, 2)]),
        "process 2 read 1 at 4.000 s and process 3 read 2 at 4.500 s, but both values had been written by \
         2.500 s: one had replaced the other"
    );
    // A write of unknown outcome may take effect late, but not twice.
    let unknown = (0, "write", json!(1), json!(1), Type::Info, false);
    assert_eq!(
        said(&[unknown, read(1, 1), write(2, 2), read(1, 1)]),
        "1 came back: process 1 read 1 at 2.500 s, then process 2 wrote 2 at 3.500 s, then process 1 read 1 at \
         4.500 s; nothing wrote 1 again"
    );
    // The value was read although the cas that would set it failed on its comparison. The message must not blame the
    // client.
    assert_eq!(
        said(&[cas(1, 42, 5, Type::Fail, true), write(0, 42), read(2, 5)]),
        "process 2 read 5 at 3.500 s, though the cas to that value by process 1 was refused with \
         cas-mismatch at 2.000 s; it was compared twice, with different results: on two replicas, or \
         because it was sent again"
    );
}

/// A value that is read before any write may be the initial value. The message must suggest that, and not blame a write
/// that failed long after the read.
#[test]
fn a_read_before_any_write_suggests_setting_the_initial_value() {
    let read = (1, "read", Value::Null, json!(0), Type::Ok, false);
    let write = |value: i32, kind| (2, "write", json!(value), json!(value), kind, false);
    let at_first =
        "process 1 read 0 at 1.500 s, a value that was never written (if it was there at first: --initial 0)";
    assert_eq!(said(&[read.clone(), write(0, Type::Fail)]), at_first);
    assert_eq!(
        said(&[read.clone(), write(0, Type::Ok)]),
        "process 1 read 0 at 1.500 s, but process 2 began to write it only at 2.000 s (if it was there at \
         first: --initial 0)"
    );
    assert_eq!(
        said(&[write(5, Type::Ok), read]),
        "process 1 read 0 at 2.500 s, a value that was never written"
    );
}

#[test]
fn an_unsupported_register_operation_is_unknown_and_names_its_event() {
    let ops = [Op::new("pop"), Op::new("pop").kind(Type::Ok)];
    let verdict = check(&ops);
    assert_eq!(verdict.valid, Valid::Unknown);
    let reason = "event 0: a register has no `pop`: it has read, write and cas";
    assert_eq!(verdict.reason.as_deref(), Some(reason));
    let orphan = check(&[Op::new("read").kind(Type::Ok)]);
    assert_eq!(orphan.reason.as_deref(), Some("event 0 completes an operation that was never invoked"));
    assert_eq!(check(&[]).valid, Valid::True);
}

fn done(process: u32, f: &'static str, asked: Value, returned: Value) -> [Op; 2] {
    let by = |kind, value| Op::new(f).process(Process::Client(process)).kind(kind).value(value);
    [by(Type::Invoke, asked), by(Type::Ok, returned)]
}

#[test]
fn an_object_holds_its_initial_value_at_first() {
    let null = Value::Null;
    let read = |f, value: Value| -> History { done(0, f, Value::Null, value).into_iter().collect() };
    let valid = |checker: &dyn Checker, history: &History| checker.check(history).valid;
    let register = Linearizable::new("register", Register);
    assert_eq!(valid(&register, &read("read", null.clone())), Valid::True);
    assert_eq!(valid(&register, &read("read", json!(0))), Valid::False);
    let register = register.starting_at(0);
    assert_eq!(valid(&register, &read("read", json!(0))), Valid::True);
    assert_eq!(valid(&register, &read("read", null)), Valid::False);
    // The same must hold if writes are not unique, so that the general search decides.
    let twice = [done(0, "write", json!(1), json!(1)), done(0, "write", json!(1), json!(1))].concat();
    let first = |value: Value| -> History {
        done(0, "read", Value::Null, value).into_iter().chain(twice.clone()).collect()
    };
    assert_eq!(valid(&register, &first(json!(0))), Valid::True);
    assert_eq!(valid(&register, &first(json!(null))), Valid::False);
    for initial in [json!("a"), json!(7)] {
        let kv = Linearizable::new("kv", Kv).starting_at(initial.clone());
        assert_eq!(valid(&kv, &read("get", initial)), Valid::True);
        assert_eq!(valid(&kv, &read("get", json!(null))), Valid::False);
    }
    let counter = Linearizable::new("counter", Counter).starting_at(3);
    assert_eq!(valid(&counter, &read("read", json!(3))), Valid::True);
    let lock = Linearizable::new("mutex", squall_checkers::model::Mutex).starting_at(3);
    assert_eq!(valid(&lock, &History::new()), Valid::Unknown);
}

#[test]
fn keys_that_events_decide_and_keys_that_are_searched_are_counted_together() {
    let mut ops = simulate(Shape { ops: 2_000, ..UNIQUE }, 8);
    ops.extend(simulate(Shape { ops: 2_000, ..SMALL }, 9).into_iter().map(|mut op| {
        let process = if let Process::Client(id) = op.process { id + 100 } else { 0 };
        op.process = Process::Client(process);
        op.value[0] = json!(format!("small {}", op.value[0]));
        op
    }));
    let verdict = check(&ops);
    assert_eq!(verdict.valid, Valid::True, "{verdict:?}");
    assert_eq!(verdict.figures()["keys"], 8);
    let mut wrong = ops.clone();
    let reader = a_read(&ops, 1_000, 2, |_| true);
    wrong[reader.1].value = json!([2, "ghost"]);
    let verdict = check(&wrong);
    assert_eq!((verdict.valid, &verdict.figures()["keys_invalid"]), (Valid::False, &json!(1)));
    assert_eq!(verdict.stats["valid_prefix_events"], reader.1);
}

#[test]
fn thousands_of_operations_pending_at_once_are_decided() {
    let by =
        |p: u32, f: &'static str, kind, value| Op::new(f).process(Process::Client(p)).kind(kind).value(value);
    let all = |kind| (0..5_000).map(move |p| by(p, "write", kind, json!([0, p % 7])));
    let mut ops: Vec<Op> = all(Type::Invoke).chain(all(Type::Ok)).collect();
    assert_eq!(check(&ops).valid, Valid::True);
    ops.extend(done(0, "read", json!([0, null]), json!([0, 3])));
    assert_eq!(check(&ops).valid, Valid::True);
    // Refuting every order would exceed the budget, but three operations suffice to prove the violation.
    ops.extend(done(0, "read", json!([0, null]), json!([0, 4])));
    let (history, budget) = (ops.into_iter().collect(), Budget::default().memory_bytes(64 << 20));
    let verdict = Linearizable::new("register", Register).independent().check_within(&history, &budget);
    assert_eq!((verdict.valid, verdict.anomalies[0].kind.as_str()), (Valid::False, "stale-read"));
}

/// The check for stale reads that runs before the search must not be misled by a later write of the same value.
#[test]
fn a_stale_read_needs_no_search_where_its_value_is_written_again() {
    let open: String = (1..=40)
        .map(|n| format!("[{n} :invoke :cas [{} {}]] [{} :invoke :write {}]\n", n % 7, n % 5, 50 + n, n % 7))
        .collect();
    let text = open + &crate::small::ops("read|nil|3;write|901;write|902;read|nil|901;write|901");
    let checker = Linearizable::new("register", Register).steps_max(1);
    let verdict = checker.check(&crate::small::parsed(&text).history);
    assert_eq!(verdict.anomalies.first().map(|anomaly| &*anomaly.kind), Some("stale-read"), "{verdict}");
}

/// A write that was read once and then disappeared in a power failure is a lost write, not a stale read.
#[test]
fn a_missed_write_is_called_lost_only_as_far_as_the_history_shows() {
    let finding = |steps: &str| {
        let mut ops =
            [done(0, "write", json!([0, 1]), json!([0, 1])), done(0, "write", json!([0, 2]), json!([0, 2]))]
                .concat();
        for step in steps.split(' ') {
            match step {
                "1" | "2" => {
                    ops.extend(done(1, "read", json!([0, null]), json!([0, step.parse::<u8>().unwrap()])))
                }
                "cas" => ops.extend(done(1, "cas", json!([0, [1, 3]]), json!([0, [1, 3]]))),
                "unanswered" => ops.push(
                    Op::new("write").process(Process::Client(2)).kind(Type::Invoke).value(json!([0, 9])),
                ),
                fault => ops.push(Op::new(fault.to_owned()).process(Process::Nemesis).kind(Type::Info)),
            }
        }
        let anomaly = check(&ops).anomalies.remove(0);
        format!("{}: {}", anomaly.kind, anomaly.sentence.as_str())
    };
    for (steps, kind, words) in [
        ("2 power-off 1 1", "lost-write", ": 2 is lost: process 0 wrote it"),
        ("2 unanswered kill 1 1", "lost-write", ", and no read after "),
        ("2 kill cas", "lost-write", "process 1 replaced 1 with 3"),
        ("2 kill 1 1 cut-off", "lost-write", ": 2 seems lost: "),
        ("2 kill 1", "stale-read", "too few reads follow to tell whether 2 is lost"),
        ("1 cut-off", "stale-read", "too few reads follow to tell whether 2 is lost"),
    ] {
        let finding = finding(steps);
        assert!(finding.starts_with(kind) && finding.contains(words), "{steps}: {finding}");
    }
    for steps in ["2 partition 1 1", "kill 1 1 2", "1 2 cut-off"] {
        let finding = finding(steps);
        assert!(finding.starts_with("stale-read") && !finding.contains("lost"), "{steps}: {finding}");
    }
}
