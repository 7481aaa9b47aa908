//! Network faults between the clients and the nodes, and on one port, in the kernel and in a deterministic run.

use std::collections::BTreeMap;

use squall_checkers::history::{Fault, faults};
use squall_checkers::{Phase, Process, Type};
use squall_testkit::has;

use crate::squall::{Folder, RunDir};

/// Each of the three clients stays at its node.
const RUN: &str = "test --nodes 3 -c 3 --sticky --rate 60 --op-timeout 400ms --seed 1";

const DELAY_NS: u64 = 100_000_000;

/// Each step lasts for a second. The reference KV serves clients on port 8080, and its peers on port 7080.
const STEPS: [&str; 7] = [
    "partition:clients@n1",
    "partition:to-clients@n1",
    "partition:clients+reset+port=8080@n1",
    "packets:delay=50ms+clients+port=8080@n1",
    "packets:loss=100%+from-clients@n1",
    "packets:loss=100%+clients+port=7080@n1",
    "packets:delay=5ms+port=7080@n1",
];

fn folder_with_steps() -> Folder {
    let folder = Folder::new();
    let step = |(at, fault): (usize, &&str)| {
        format!("[[step]]\nat = '{}ms'\nfor = '1s'\nfault = '{fault}'\n", 300 + 1500 * at)
    };
    folder.write("steps.toml", String::from_iter(STEPS.iter().enumerate().map(step)));
    folder
}

/// The durations of the successful operations that the client of a node, counted from 0, made during a fault.
fn served_ns(run: &RunDir, fault: &Fault, node: u32) -> Vec<u64> {
    let events = run.faults();
    let of = |phase| events.iter().find(|event| event.id == fault.id && event.phase == phase).unwrap();
    let (from_ns, to_ns) = (of(Phase::Injected).time_ns, of(Phase::Healed).began_ns.unwrap());
    let (mut invoked, mut durations) = (BTreeMap::new(), Vec::new());
    for op in run.history().iter() {
        let Process::Client(id) = op.process() else { continue };
        if op.kind() == Type::Invoke {
            invoked.insert(id, op.time_ns());
        } else if op.kind() == Type::Ok && id % 3 == node && invoked[&id] > from_ns && op.time_ns() < to_ns {
            durations.push(op.time_ns() - invoked[&id]);
        }
    }
    durations
}

/// Whether all steps were healed, and only the one on a port that clients do not use had no effect.
fn has_all_effects(run: &RunDir) -> bool {
    let confirmed = faults(&run.faults(), 0).into_iter().map(|fault| fault.healed && fault.confirmed);
    confirmed.eq([true, true, true, true, true, false, true])
}

/// Accepts the step that is aimed at a port which the clients do not use.
const UNMET: &str = "--accept fault:packets:loss=100%+clients+port=7080@n1";

/// Asserts what holds however busy the machine is, and returns the faults.
fn assert_steps(run: &RunDir) -> Vec<Fault> {
    let all = faults(&run.faults(), 0);
    assert!(has_all_effects(run), "{all:#?}");
    for cut in [&all[0], &all[1], &all[2], &all[4]] {
        assert_eq!(served_ns(run, cut, 0), [0; 0], "{cut:?}");
    }
    assert!(served_ns(run, &all[3], 0).iter().all(|&took_ns| took_ns >= DELAY_NS));
    all
}

#[test]
fn clients_are_cut_off_and_delayed_by_the_kernel() {
    if !has(&["nft", "iptables", "ss"]) {
        return;
    }
    let folder = folder_with_steps();
    let args = format!("{RUN} --schedule steps.toml --time-limit 12s {UNMET}");
    folder.squall_until(&args, |_| has_all_effects(&folder.latest())).code(0);
    let all = assert_steps(&folder.latest());
    assert!(all[0].receipts.contains(&"2 directions cut on 1 node and the clients".to_owned()), "{all:#?}");
}

#[test]
fn a_deterministic_run_cuts_off_only_the_clients_of_one_node_and_is_replayed() {
    let folder = folder_with_steps();
    folder
        .squall_once(&format!("{RUN} --deterministic --schedule steps.toml --time-limit 11s {UNMET}"))
        .code(0);
    let run = folder.latest();
    let all = assert_steps(&run);
    for fault in &all {
        assert!(!served_ns(&run, fault, 1).is_empty(), "n2 serves its client during {fault:?}");
    }
    assert!(!served_ns(&run, &all[3], 0).is_empty() && !served_ns(&run, &all[5], 0).is_empty());
    assert!(served_ns(&run, &all[3], 1).iter().any(|&took_ns| took_ns < DELAY_NS));

    folder.squall_once("test --replay latest").code(0);
    let descriptions = |all: Vec<Fault>| Vec::from_iter(all.into_iter().map(|fault| fault.what));
    assert_eq!(descriptions(assert_steps(&folder.latest())), descriptions(all));
}

/// The probes of squall come from the clients' address, so they fail too.
#[test]
fn a_single_node_that_restarts_while_it_is_cut_off_is_no_finding() {
    let folder = Folder::new();
    let cut = "[[step]]\nat = '500ms'\nfor = '2s'\nfault = 'partition:clients'\n";
    folder.write("steps.toml", format!("{cut}[[step]]\nat = '1s'\nfor = '1s'\nfault = 'restart@n1'\n"));
    let first = "test --deterministic --nodes 1 --rate 60 --schedule steps.toml --time-limit 9s";
    for args in [first, "test --replay latest"] {
        let said = folder.squall_once(args).code(0);
        let run = folder.latest();
        assert!(said.stdout.starts_with("VALID") && run.confirms(&["partition", "restart"]), "{said:#?}");
        assert!(run.holds("faults.jsonl", "does not answer"), "{:#?}", run.faults());
    }
}
