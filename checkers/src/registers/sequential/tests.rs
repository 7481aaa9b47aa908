//! Tests of sequential consistency against brute force.

use serde_json::json;

use super::*;
use crate::registers::causal::oracle;
use crate::registers::tiny::{self, Tiny};
use crate::testing::{Random, cases, chosen};
use crate::{Causal, CausalModel, Op, Process, Type, Valid};

/// Compares the checker with a search over all orders. Returns whether the history is valid.
fn agrees(ops: &[Tiny]) -> bool {
    let expected = oracle::sequential(ops);
    let history = tiny::record(ops);
    let verdict = Sequential::default().check(&history);
    assert_eq!(verdict.valid == Valid::True, expected, "{ops:?} {verdict:?}");
    for anomaly in &verdict.anomalies {
        let cut = Sequential::default().check(&tiny::cut(&history, &anomaly.witness));
        assert_eq!(cut.valid, Valid::False, "{ops:?} {anomaly:?}");
    }
    expected
}

#[test]
fn every_history_of_up_to_six_operations_agrees_with_every_order() {
    let (mut count, mut valid, mut chosen) = (0, 0, chosen());
    for shape in tiny::SHAPES {
        let mut visit = |ops: &[Tiny]| {
            count += 1;
            valid += usize::from(agrees(ops));
        };
        tiny::every(shape, 2, false, &mut visit);
        tiny::every(shape, 1, true, &mut visit);
    }
    for (n, cas) in [(5, true), (6, false)] {
        for shape in tiny::partitions(n) {
            tiny::every(&shape, 1, cas, &mut |ops| {
                if chosen() {
                    count += 1;
                    valid += usize::from(agrees(ops));
                }
            });
        }
    }
    println!("{count} histories of up to 6 operations, {valid} valid");
    assert!(count > 10_000 && valid > 1_000 && valid < count);
}

#[test]
fn random_histories_agree_with_every_order_and_imply_the_causal_models() {
    let mut rng = Random::of(61);
    let mut valid = 0;
    for round in 0..cases(100_000) {
        let ops = tiny::random(&mut rng, 4 + round % 5);
        let sequential = agrees(&ops);
        valid += usize::from(sequential);
        if sequential && round % 10 == 0 {
            for model in [CausalModel::Cm, CausalModel::Ccv] {
                assert_eq!(Causal::new(model).check(&tiny::record(&ops)).valid, Valid::True, "{ops:?}");
            }
        }
    }
    println!("random histories: {valid} valid");
    assert!(valid > cases(10_000) && valid < cases(90_000));
}

#[test]
fn reaching_a_cap_gives_unknown_with_the_progress_so_far() {
    let write = |session, value| Tiny { session, key: 0, read: None, write: Some(value) };
    let read = |session, value| Tiny { session, key: 0, read: Some(value), write: None };
    // The history is not linearizable, so the checker has to search.
    let history = tiny::record(&[write(0, 1), read(1, 0)]);
    let verdict = Sequential::default().steps_max(0).check(&history);
    assert!(verdict.reason.unwrap().contains("1 of 2 operations placed"));
    let verdict = Sequential::default().check_within(&history, &Budget::default().memory_bytes(150));
    assert!(verdict.reason.unwrap().contains("memory cap"));
}

#[test]
fn a_history_that_is_linearizable_per_key_needs_no_search() {
    // 10^4 operations by 20 processes on a single copy of the data. The search alone does not finish in 5 * 10^7 steps,
    // so the checker must notice that each key is linearizable.
    let mut rng = Random::of(62);
    let (mut store, mut history) = ([json!(null), json!(null), json!(null)], crate::History::new());
    for n in 0..2_000 {
        let (process, key) = (Process::Client(rng.below(20) as u32), rng.below(3));
        let event =
            |f: &'static str, kind, value| Op::new(f).process(process).kind(kind).value(json!([key, value]));
        if rng.below(2) == 0 {
            store[key] = json!(n);
            let by = |kind| event("write", kind, json!(n));
            history.push(&by(Type::Invoke));
            history.push(&by(Type::Ok));
        } else {
            history.push(&event("read", Type::Invoke, json!(null)));
            history.push(&event("read", Type::Ok, store[key].clone()));
        }
    }
    let verdict = Sequential::default().steps_max(0).check(&history);
    assert_eq!((verdict.valid, verdict.stats["steps"].as_u64()), (Valid::True, Some(0)));
}

/// Shrinking a witness must stop when the time budget is spent. Otherwise it goes on one operation at a time, which
/// takes minutes for 12,000 operations.
#[test]
fn a_witness_is_not_shrunk_once_the_budget_is_spent() {
    let text = "[0 :ok :write 1] [0 :ok :write 2] [1 :ok :read 2] [1 :ok :read 1] [2 :ok :write 3]";
    let history = crate::history::read(text.as_bytes(), "history").unwrap().history;
    let (plenty, spent) =
        (crate::Budget::default(), crate::Budget::default().time(std::time::Duration::ZERO));
    let kv = crate::registers::resolve(&history, true, &plenty).ok().unwrap();
    let refuted = Sequential::default().decide(&kv, &plenty).unwrap();
    let explained = |budget| witness::explain(&kv, &kv.by_event(), &refuted, budget).0;
    let (small, whole) = (explained(&plenty), explained(&spent));
    assert!(whole.sentence.ends_with("fits the 5 operations"), "{}", whole.sentence.as_str());
    assert!(small.witness.len() < whole.witness.len(), "{small:?}");
}

/// Shrinking must start from a short stretch around the violation. Starting from all 10^5 operations does not finish.
#[test]
fn a_local_violation_in_a_long_history_is_found_without_ordering_the_whole() {
    let mut clients = squall_testkit::histories::endless::Endless::new("register", 1);
    let mut events: Vec<Op> = (0..600).flat_map(|_| clients.round()).collect();
    for (f, value) in [("write", 1), ("write", 2), ("read", 1)] {
        let op = Op::new(f).value(json!([-1, value]));
        events.extend([op.clone().value(json!([-1, (f == "write").then_some(value)])), op.kind(Type::Ok)]);
    }
    events.extend((0..600).flat_map(|_| clients.round()));
    let verdict = Sequential::default().check(&events.into_iter().collect());
    assert_eq!(verdict.valid, Valid::False);
    assert!(verdict.stats["steps"].as_u64() < verdict.stats["operations"].as_u64(), "{:?}", verdict.stats);
    assert_eq!(verdict.anomalies[0].witness.len(), 3);
}

/// 10,000 operations of 10 clients on four keys. Each client reads from a growing prefix of all writes that includes
/// its own writes and lags by up to 5. The read at `stale` or next after it returns a value that is `age` writes old.
fn lagging(seed: u64, stale: usize, age: usize) -> History {
    let (mut rng, mut history) = (Random::of(seed), History::new());
    let (mut writes, mut seen, mut stale) = (Vec::new(), [0; 10], Some(stale));
    for n in 0..10_000 {
        let (client, key) = (rng.below(10), rng.below(4));
        let (f, asked, value) = if rng.below(2) == 0 {
            writes.push((key, n));
            seen[client] = writes.len();
            ("write", Some(n), Some(n))
        } else {
            seen[client] = seen[client].max(writes.len().saturating_sub(rng.below(6)));
            let end = stale.take_if(|stale| *stale <= n).map_or(seen[client], |_| writes.len() - age);
            ("read", None, writes[..end].iter().rfind(|write| write.0 == key).map(|write| write.1))
        };
        let op = Op::new(f).process(Process::Client(client as u32));
        history.push(&op.clone().value(json!([key, asked])));
        history.push(&op.kind(Type::Ok).value(json!([key, value])));
    }
    history
}

/// Minimizing began with all operations and searched for an order in each trial, so one stale read among many that
/// only lag made the check tens of times slower.
#[test]
fn the_witness_of_a_stale_read_among_lagging_ones_takes_less_work_than_the_verdict_on_a_valid_history() {
    let steps = |verdict: &Verdict, name: &str| verdict.stats[name].as_u64().unwrap();
    let valid = Sequential::default().check(&lagging(1, usize::MAX, 0));
    assert_eq!(valid.valid, Valid::True);
    for (stale, age) in [(1_000, 50), (5_000, 50), (9_900, 50), (9_000, 3_000)] {
        let history = lagging(1, stale, age);
        let verdict = Sequential::default().check(&history);
        assert_eq!(verdict.valid, Valid::False, "{stale}");
        let witness = &verdict.anomalies[0].witness;
        assert!(steps(&verdict, "witness_steps") < steps(&valid, "steps"), "{verdict:?} {valid:?}");
        assert!(witness.len() <= 20, "{stale}: {}", verdict.summary.as_str());
        assert_eq!(Sequential::default().check(&history.witness(witness)).valid, Valid::False);
    }
}

/// Each client reads the write of the previous one and then writes, and the first reads the last write before its own.
/// No operation can be left out, so minimizing to the end would take thousands of trials of the whole.
#[test]
fn a_witness_that_cannot_shrink_ends_the_minimizing_within_its_steps() {
    const CLIENTS: u32 = 300;
    let ops = (0..CLIENTS).flat_map(|client| {
        let by = |f| Op::new(f).process(Process::Client(client));
        let (read, write) = (by("read"), by("write").value(json!([client, 1])));
        let previous = (client + CLIENTS - 1) % CLIENTS;
        let asked = read.clone().value(json!([previous, null]));
        [asked, read.kind(Type::Ok).value(json!([previous, 1])), write.clone(), write.kind(Type::Ok)]
    });
    let history: History = ops.collect();
    let verdict = Sequential::default().check(&history);
    let anomaly = &verdict.anomalies[0];
    assert!(
        verdict.stats["witness_steps"].as_u64().unwrap() < 2 * witness::EXTRA_STEPS,
        "{:?}",
        verdict.stats
    );
    assert!(anomaly.steps.iter().any(|step| step.contains("not minimal")), "{anomaly:?}");
    assert_eq!(Sequential::default().check(&history.witness(&anomaly.witness)).valid, Valid::False);
}
