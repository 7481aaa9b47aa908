//! Tests the designs under random faults: the correct version satisfies its model, and each bug causes one of its
//! anomalies. The designs based on Raft's log have separate, deeper tests.

mod family;

use family::{Plan, judge, run, run_slowly, run_with_echoes};
use squall_checkers::Valid;
use squall_refkv::catalog::{BUGS, Bug, BugKind, Bugs, DESIGNS, Design};
use std::collections::BTreeSet;

/// The number of random runs of each correct design at night. The environment variable `SEEDS` overrides it, and `ONLY`
/// selects designs or bugs by name.
const SEEDS: u64 = 200;
/// Each bug must be found within this many seeds.
const BUG_SEEDS: u64 = 400;

fn is_on_raft(design: &str) -> bool {
    design.starts_with("raft") || ["queue", "lock"].contains(&design)
}

fn designs() -> impl Iterator<Item = &'static Design> {
    DESIGNS.iter().filter(|design| !is_on_raft(design.name))
}

/// The op sets to test, each with its guarantee. For a design that supports all op sets, only the four that reveal the
/// most in the least time.
fn op_sets(design: &'static Design) -> impl Iterator<Item = (&'static str, &'static str)> {
    const STRONG: [&str; 4] = ["register-delete", "set", "txn", "bank"];
    const WEAK: [&str; 8] = [
        "register",
        "register-session",
        "register-delete",
        "set-remove",
        "counter",
        "jobs",
        "cached",
        "bank",
    ];
    let serves_all = design.promises.iter().any(|(name, _)| *name == "set");
    let wanted: &[&str] = if serves_all { &STRONG } else { &WEAK };
    design.promises.iter().copied().filter(|(name, _)| wanted.contains(name))
}

fn is_wanted(name: &str) -> bool {
    std::env::var("ONLY").map_or(true, |only| only.split(',').any(|only| name.contains(only)))
}

#[test]
fn correct_designs_keep_their_promises() {
    let seeds = std::env::var("SEEDS").map_or(squall_testkit::cases(SEEDS), |seeds| seeds.parse().unwrap());
    for (design, (op_set, promise)) in
        designs().flat_map(|design| op_sets(design).map(move |promise| (design, promise)))
    {
        if !is_wanted(design.name) {
            continue;
        }
        // A sloppy quorum needs spare nodes in addition to the replicas.
        let nodes = if design.name == "quorum-sloppy" { 5 } else { 3 };
        let plan = Plan { design: design.name, op_set, nodes, replicas: 3, bugs: Bugs::default() };
        let (mut done, mut unknown) = (0, 0);
        for seed in 0..seeds {
            let history = run(seed, plan);
            let verdict = judge(&history, promise);
            done += history.iter().filter(|op| op.kind() == squall_checkers::Type::Ok).count();
            assert_ne!(verdict.valid, Valid::False, "{}, {op_set}, seed {seed}: {verdict}", design.name);
            unknown += u64::from(verdict.valid == Valid::Unknown);
        }
        // Rarely, faults leave too few final reads for a verdict.
        assert!(unknown <= seeds / 50, "{}, {op_set}: {unknown} verdicts are unknown", design.name);
        println!("{}, {op_set}: {promise} in {seeds} seeds, {done} operations", design.name);
        assert!(done > 30 * seeds as usize, "{}, {op_set}: only {done} operations", design.name);
    }
}

/// Regression test: on a busy machine every Paxos round timed out and was restarted, so none finished.
#[test]
fn paxos_answers_when_a_round_takes_longer_than_its_first_time_out() {
    let is_served = |bugs| {
        let history = run_slowly(
            1,
            Plan { design: "paxos", op_set: "register-delete", nodes: 3, replicas: 3, bugs },
            50,
        );
        let count = |kind| history.iter().filter(|op| op.kind() == kind).count();
        3 * count(squall_checkers::Type::Ok) > count(squall_checkers::Type::Invoke)
    };
    assert!(is_served(Bugs::default()));
    assert!(!is_served(Bugs::only(BugKind::RoundsNeverBackOff)));
}

/// Regression test: a late acknowledgement of an invalidation ended a newer lease, and a late retry of a write was
/// applied again once the home had forgotten its result.
#[test]
fn a_cache_ignores_late_copies_of_messages() {
    let plan = Plan { design: "cache", op_set: "register", nodes: 3, replicas: 3, bugs: Bugs::default() };
    for history in [run(40, plan), run_with_echoes(1, plan)] {
        let verdict = judge(&history, "linearizable");
        assert_eq!(verdict.valid, Valid::True, "{verdict}");
    }
}

/// The op set of the workload that finds a bug, with its guarantee. If two fit, the one with more kinds of operation.
fn op_set_of(bug: &Bug) -> (&'static str, &'static str) {
    let design = DESIGNS.iter().find(|design| design.name == bug.design).unwrap();
    let wanted: &[&str] = match bug.workload {
        "append" | "write-skew" => &["txn"],
        "register" | "causal" | "convergence-register" => &["register-delete", "register"],
        "convergence" => &["set-remove"],
        "convergence-counter" => &["counter"],
        "exactly-once" | "idempotent-retry" => &["jobs"],
        "herd" => &["cached"],
        "session" => &["register-session"],
        // Check only that the cluster answers requests at the end, not what it answers.
        "overload" if bug.anomalies.contains(&"still-refused") => return ("register", "answered"),
        "overload" => &["register-delete"],
        other => &[other],
    };
    *wanted
        .iter()
        .find_map(|wanted| design.promises.iter().find(|(op_set, _)| op_set == wanted))
        .unwrap_or_else(|| panic!("{}: {} serves no {wanted:?}", bug.name, design.name))
}

#[test]
fn each_bug_breaks_the_promise() {
    for bug in BUGS.iter().filter(|bug| !is_on_raft(bug.design) && is_wanted(bug.name)) {
        let (op_set, promise) = op_set_of(bug);
        let replicas = if bug.args.contains(&"--replicas") { bug.nodes } else { 3 };
        let plan =
            Plan { design: bug.design, op_set, nodes: bug.nodes, replicas, bugs: Bugs::only(bug.kind) };
        let mut others = BTreeSet::new();
        let found = (0..BUG_SEEDS).find_map(|seed| {
            let is_slow = bug.ends_with_its_fault();
            let verdict = judge(&if is_slow { run_slowly(seed, plan, 50) } else { run(seed, plan) }, promise);
            let kinds: Vec<String> = verdict.all_anomalies().iter().map(|one| one.kind.clone()).collect();
            let hit = kinds.iter().find(|kind| bug.anomalies.contains(&kind.as_str())).cloned();
            others.extend(kinds);
            Some((seed, hit?))
        });
        assert!(found.is_some(), "{}: not in {BUG_SEEDS} seeds; found instead: {others:?}", bug.name);
        println!("{}: {found:?}", bug.name);
    }
}
