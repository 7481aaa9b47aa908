//! Tests that run workloads against an in-process store and check the resulting histories.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::Rng as _;
use squall_checkers::checker::check_all;
use squall_checkers::{Budget, History, Valid, Verdict};

use super::{ALL, Entry, Options, VARIANTS, Workload};
use crate::client::{AtomClient, Fault};
use crate::generator::{GeneratorExt as _, Reply, Schedule, Simulation, clients};

pub(super) fn test_options(concurrency: usize, nodes: usize, ops_per_key: usize) -> Options {
    let nodes = (1..=nodes).map(|i| format!("n{i}")).collect();
    Options { concurrency, nodes, ops_per_key }
}

/// Runs a workload's main phase (`ops` operations at `ops_per_s`) and its final phase against the store. Returns the
/// events and the verdict.
///
/// The store applies an operation when it is invoked. The operation completes up to 2 ms later, one in fifty as `info`.
pub(super) fn simulate(
    options: &Options,
    workload: Workload,
    client: &AtomClient,
    ops_per_s: f64,
    ops: usize,
) -> (Schedule, Verdict) {
    let main = workload.generator.rate(ops_per_s).limit(ops);
    let all = match workload.final_generator {
        Some(last) => clients(main.then(last).boxed()),
        None => clients(main.boxed()),
    };
    let schedule = Simulation::new(options.concurrency)
        .run_with(all, |op, rng| {
            let after = Duration::from_micros(rng.random_range(1..2000));
            let unknown = rng.random_ratio(1, 50);
            if unknown && workload.op_set == "queue" && op.f == "dequeue" {
                // The client received nothing and so acknowledged nothing: the element will be redelivered.
                return Reply { after, ..Reply::fail() };
            }
            let reply = Reply { after, ..Reply::from(client.apply(op)) };
            if unknown { Reply { after, ..Reply::info() } } else { reply }
        })
        .unwrap();
    let history: History = schedule.events.iter().cloned().collect();
    (schedule, check_all(&workload.name, &workload.checkers, &history, &Budget::default()))
}

/// The kind of anomaly that each workload must find in a faulty store, possibly among others. Variants that find a
/// different kind are listed by their op set.
const FOUND: &[(&str, Fault, &str)] = &[
    ("append", Fault::StaleRead(50), "G-single-realtime"),
    ("append-short", Fault::StaleRead(50), "G-single-realtime"),
    ("bank", Fault::LostWrite(50), "wrong-total"),
    ("causal", Fault::StaleRead(20), "write-co-read"),
    ("convergence", Fault::StaleRead(3), "divergence"),
    ("convergence", Fault::LostWrite(100), "lost-update"),
    ("convergence-counter", Fault::LostWrite(10), "too-low"),
    ("convergence-register", Fault::StaleRead(7), "diverged"),
    ("counter", Fault::LostWrite(10), "too-low"),
    ("election", Fault::LostWrite(5), "two-leaders"),
    ("exactly-once", Fault::LostWrite(100), "lost"),
    ("herd", Fault::LostWrite(2), "herd"),
    ("idempotent-retry", Fault::LostWrite(100), "lost"),
    ("lock", Fault::LostWrite(10), "duplicate-token"),
    ("log", Fault::LostWrite(100), "lost-write"),
    ("long-fork", Fault::StaleRead(5), "long-fork"),
    ("monotonic", Fault::StaleRead(50), "regression"),
    ("mutex", Fault::LostWrite(2), "overlapping-holders"),
    ("multi-register", Fault::StaleRead(50), "G-single-realtime"),
    ("overload", Fault::StaleRead(20), "stale-read"),
    ("queue", Fault::LostWrite(50), "lost-element"),
    ("queue-fifo", Fault::LostWrite(50), "false-empty"),
    ("register", Fault::StaleRead(50), "stale-read"),
    ("rw-register", Fault::StaleRead(50), "G-single-realtime"),
    ("sequential", Fault::StaleRead(20), "not-sequential"),
    ("session", Fault::StaleRead(20), "monotonic-writes"),
    ("set", Fault::LostWrite(100), "lost-write"),
    ("set-reads", Fault::StaleRead(50), "stale-read"),
    ("staleness", Fault::StaleRead(20), "stale-read"),
    ("unique-ids", Fault::LostWrite(100), "duplicate-id"),
    ("watch", Fault::LostWrite(100), "lost-event"),
    ("write-skew", Fault::StaleRead(20), "G2-item"),
];

#[test]
fn each_workload_passes_a_right_store_and_finds_what_breaks_its_promise() {
    let options = test_options(10, 5, 100);
    let judge = |entry: &Entry, fault| {
        let store = AtomClient::with_fault(fault).serving(entry.op_set);
        // `staleness` needs a low rate: if values change often, even a stale one is never seconds old.
        let rate = if entry.name == "staleness" { 2.0 } else { 100.0 };
        simulate(&options, (entry.build)(&options), &store, rate, 1500).1
    };
    for entry in ALL.iter().chain(VARIANTS) {
        let verdict = judge(entry, Fault::None);
        assert_eq!(verdict.valid, Valid::True, "{} on {}: {verdict:#?}", entry.name, entry.op_set);
        let has_own = entry.name == "lock" && entry.op_set == "mutex";
        let known = if has_own { entry.op_set } else { entry.name };
        let faults: Vec<_> = FOUND.iter().filter(|(name, ..)| *name == known).collect();
        assert!(!faults.is_empty(), "no fault is known that {} finds", entry.name);
        for (_, fault, kind) in faults {
            let verdict = judge(entry, *fault);
            let kinds: BTreeSet<&str> =
                verdict.all_anomalies().iter().map(|found| found.kind.as_str()).collect();
            assert_eq!(verdict.valid, Valid::False, "{} on {} {fault:?}", entry.name, entry.op_set);
            assert!(kinds.contains(kind), "{} on {} {fault:?}: {kinds:?}", entry.name, entry.op_set);
        }
    }
}

/// A run may stop at its first violation. So if a checker that claims to judge prefixes finds a prefix invalid, the
/// whole history must be invalid too.
#[test]
fn no_prefix_of_a_valid_history_is_invalid() {
    let options = test_options(10, 5, 50);
    for entry in ALL {
        let early = |workload: Workload| {
            workload.checkers.into_iter().filter(|checker| checker.judges_live_prefixes())
        };
        let (mut valid, mut found) = (0, 0);
        let known = FOUND.iter().filter(|(name, ..)| *name == entry.name).map(|(_, fault, _)| *fault);
        for fault in known.chain([Fault::None, Fault::StaleRead(1000)]) {
            let store = AtomClient::with_fault(fault).serving(entry.op_set);
            let (schedule, _) = simulate(&options, (entry.build)(&options), &store, 50.0, 400);
            for checker in early((entry.build)(&options)) {
                let whole = checker.check(&schedule.events.iter().cloned().collect()).valid;
                let beginnings = (10..schedule.events.len()).step_by(10).map(|end| &schedule.events[..end]);
                let first = beginnings
                    .map(|events| checker.check(&events.iter().cloned().collect()))
                    .find(|verdict| verdict.valid == Valid::False);
                valid += usize::from(whole == Valid::True);
                found += usize::from(first.is_some());
                assert!(first.is_none() || whole == Valid::False, "{} {fault:?}: {first:#?}", entry.name);
            }
        }
        let judged = early((entry.build)(&options)).next().is_some();
        // `convergence-counter` reads only at the end, so no prefix can show a violation.
        let is_found = found > 0 || entry.name == "convergence-counter";
        assert!(!judged || valid > 0 && is_found, "{}: {valid} valid, {found} found early", entry.name);
    }
}
