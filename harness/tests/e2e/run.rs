//! `squall test` on the reference KV: verdicts, exit codes, and a self-contained run directory.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::Value;
use squall_checkers::history::validate;
use squall_checkers::{Phase, Process, Type};
use squall_workloads::workload::Entry;

use super::squall::{Folder, RunDir, SQUALL, Said, ended};
use crate::commands::cli::refused;

/// The arguments common to all runs here. Tests add more.
const SHORT: &str = "test --nodes 3 --time-limit 1s";

/// Asserts that a finished run has all its files, and that they are readable and consistent with each other.
fn stands_alone(run: &RunDir, workload: &str) {
    let config = run.config();
    assert_eq!(config["workload"].as_str(), Some(workload));
    assert_eq!(config["target"].as_str(), Some("refkv"));
    let history = run.history();
    assert_eq!(validate(&history, 1), []);
    assert!(history.iter().filter(|op| op.is_client() && op.kind() == Type::Ok).count() >= 10);
    for node in config["nodes"].as_array().unwrap() {
        let log = run.text(&format!("nodes/{}/refkv.log", node.as_str().unwrap()));
        assert!(!log.is_empty(), "{node} logged nothing");
    }
    let report = run.text("report.html");
    assert!(report.contains("<html") && report.contains(&run.id()), "no report of this run");
    for elsewhere in ["src=\"http", "href=\"http://", "@import"] {
        assert!(!report.contains(elsewhere), "the report needs a network: {elsewhere}");
    }
    let log = run.text("squall.log");
    assert!(log.contains("running") && log.contains("final reads") || log.contains("healing"), "{log}");
    let verdict = run.verdict();
    assert!(verdict["totals"]["ops"].as_u64().unwrap() > 0);
    assert!(run.path("faults.jsonl").is_file());
}

#[test]
fn every_workload_passes_on_a_correct_store() {
    let workloads = squall_workloads::workload::ALL;
    std::thread::scope(|scope| {
        for some in workloads.chunks(workloads.len().div_ceil(4)) {
            scope.spawn(|| some.iter().for_each(passes));
        }
    });
}

/// Asserts that a workload is valid on the first design of the reference KV that supports it.
fn passes(entry: &Entry) {
    let workload = entry.name;
    let serves =
        |design: &&squall_refkv::catalog::Design| design.promises.iter().any(|(set, _)| *set == entry.op_set);
    let design = squall_refkv::catalog::DESIGNS.iter().find(serves);
    let design = design.unwrap_or_else(|| panic!("{workload}: no design serves {}", entry.op_set)).name;
    let folder = Folder::new();
    let said = folder.squall(&format!("{SHORT} --rate 100 -w {workload} -o design={design}")).code(0);
    assert!(said.stdout.starts_with(&format!("VALID  {}: ", workload)), "{said:#?}");
    let run = folder.run();
    stands_alone(&run, workload);
    assert_eq!(run.verdict()["valid"], true);
    assert_eq!(run.faults(), []);
    assert!(folder.path().join(said.line("report")).is_file());

    // A moved run gets the same verdict: its folder does not depend on the machine that made it.
    let moved = folder.path().join("moved");
    fs::rename(run.path(""), &moved).unwrap();
    fs::remove_dir_all(folder.results()).unwrap();
    folder.squall("check moved/").code(0);
}

#[test]
fn json_is_one_document_and_the_seed_comes_first() {
    let folder = Folder::new();
    let said = folder.squall(&format!("{SHORT} --json --seed 7f3a91c2")).code(0);
    let answer = said.json();
    assert_eq!(answer["word"], "VALID");
    assert_eq!(answer["seed"], "7f3a91c2");
    assert_eq!(answer["verdict"]["valid"], true);
    assert_eq!(answer["id"], folder.run().id());
    assert!(answer["coverage"].as_str().unwrap().contains(" ok, "), "{answer:#}");
    assert_eq!(said.stderr, "seed     7f3a91c2\n", "progress is silent where there is no terminal");

    let said = folder.squall("check latest --json").code(0);
    assert_eq!(said.json()["verdict"], answer["verdict"]);
    assert_eq!(folder.squall("runs list --json").code(0).json().as_array().unwrap().len(), 1);
}

#[test]
fn the_printed_again_command_repeats_the_run() {
    let folder = Folder::new();
    let first = folder
        .squall_with_faults(
            &format!("{SHORT} -q -n partition:halves --interval 200ms --concurrency 2"),
            &["partition"],
        )
        .code(0);
    let seed = first.stderr.strip_prefix("seed     ").expect("the seed comes first").lines().next().unwrap();
    let again = first.line("again").strip_prefix("squall ").unwrap();
    assert!(again.ends_with(&format!("--seed {seed}")), "{again}");
    // Retry with the same arguments, because a longer time limit would make it a different test.
    folder.repeated(again, |_| !folder.latest().faults().is_empty(), |_| folder.squall_once(again)).code(0);

    let runs = folder.runs();
    let [one, two] = runs.as_slice() else { panic!("{runs:?}") };
    let but_for = |run: &RunDir| {
        let mut config = run.config();
        config.retain(|key, _| !["started", "argv", "zero_unix_ns"].contains(&key));
        config
    };
    assert_eq!(but_for(one), but_for(two));
    let cuts = |run: &RunDir| -> Vec<String> {
        let begun = run.faults().into_iter().filter(|event| event.phase == Phase::Intent);
        begun.map(|event| event.what).collect()
    };
    let (one, two) = (cuts(one), cuts(two));
    let both = one.len().min(two.len());
    assert!(both > 0, "no fault was begun");
    assert_eq!(one[..both], two[..both], "the same seed, another schedule");
}

#[test]
fn every_fault_has_an_intent_first_and_a_receipt_for_what_it_did_and_for_its_healing() {
    let folder = Folder::new();
    let said = folder
        .squall_with_faults(
            "test --nodes 3 --time-limit 3s -n partition,kill,pause --interval 1s --op-timeout 1s",
            &["partition", "kill"],
        )
        .code(0);
    assert!(said.stdout.starts_with("VALID  register: "), "{said:#?}");
    let run = folder.run();
    stands_alone(&run, "register");

    let mut faults: BTreeMap<u64, Vec<_>> = BTreeMap::new();
    for event in run.faults() {
        faults.entry(event.id).or_default().push(event);
    }
    assert!(faults.len() >= 2, "{faults:?}");
    assert!(faults.keys().copied().eq(1..=faults.len() as u64), "{faults:?}");
    for events in faults.values() {
        let phases: Vec<Phase> = events.iter().map(|event| event.phase).collect();
        assert_eq!(phases, [Phase::Intent, Phase::Injected, Phase::Healed], "{events:?}");
        assert_eq!(events[0].receipt, None);
        for event in &events[1..] {
            let receipt = event.receipt.as_ref().expect("a receipt");
            assert!(!receipt.evidence.is_empty(), "{event:?}");
        }
        // A killed node cannot be paused, and the receipt of the pause says so.
        let confirmed = events[1].receipt.as_ref().unwrap().confirmed;
        assert!(confirmed || events[1].fault == "pause", "{events:?}");
        assert!(events.is_sorted_by_key(|event| event.time_ns));
        assert!(events.iter().all(|event| event.what == events[0].what && !event.nodes.is_empty()));
    }
    // The nemesis's operations are in the history too, for the checkers and the report.
    let history = run.history();
    let acts = history.iter().filter(|op| op.process() == Process::Nemesis && op.kind() == Type::Invoke);
    assert!(acts.count() >= faults.len());
}

/// Repeats the run until the bug is found through its most typical anomaly, as the nightly suite does. Whether a
/// schedule triggers the bug, and which anomaly appears first, depends on the machine.
fn find_bug(folder: &Folder, args: &str, anomaly: &str) -> Said {
    let next = format!("squall explain {anomaly}");
    [3, 3, 3, 6, 12, 24, 48]
        .into_iter()
        .zip(1..)
        .map(|(seconds, seed)| folder.squall(&format!("{args} --time-limit {seconds}s --seed {seed}")))
        .find(|said| said.code == 1 && said.line("next") == next)
        .unwrap_or_else(|| panic!("no {anomaly} in seven runs: {args}"))
}

fn anomalies(verdict: &Value) -> Vec<Value> {
    let own = verdict["anomalies"].as_array().into_iter().flatten().cloned();
    let of_parts = verdict["parts"].as_array().into_iter().flatten().flat_map(anomalies);
    own.chain(of_parts).collect()
}

#[test]
fn bugs_are_found_and_their_witnesses_are_in_the_history() {
    for (bug, said_of_it, explained) in [
        ("--bug stale-read -w register -n partition --interval 500ms", "is not linearizable", "stale-read"),
        ("--bug ack-before-fsync -w set -n kill:all --interval 500ms", " is lost", "lost-write"),
    ] {
        let folder = Folder::new();
        let said = find_bug(&folder, &format!("test --nodes 3 {bug}"), explained);
        let mut lines = said.stdout.lines();
        let first = lines.next().unwrap();
        assert!(first.starts_with("INVALID  ") && first.contains(said_of_it), "{said:#?}");
        let next = said.line("next").strip_prefix("squall ").unwrap();
        assert!(folder.squall(next).code(0).stdout.starts_with(explained));
        let (report, anchor) = said.line("report").split_once('#').unwrap();
        assert_eq!(anchor, "anomaly-1");
        assert!(fs::read_to_string(folder.path().join(report)).unwrap().contains("anomaly-1"));

        let run = folder.runs().pop().unwrap();
        stands_alone(&run, if explained == "lost-write" { "set" } else { "register" });
        let verdict = run.verdict();
        assert_eq!(verdict["valid"], false);
        let (found, history) = (anomalies(&verdict), run.history());
        assert!(!found.is_empty());
        for anomaly in &found {
            let witness = anomaly["witness"].as_array().unwrap();
            assert!(!witness.is_empty(), "{anomaly:#}");
            let events = witness.iter().map(|index| history.get(index.as_u64().unwrap() as usize));
            assert!(events.clone().all(|op| op.is_client()), "{anomaly:#}");
            assert!(events.clone().any(|op| op.kind() == Type::Ok), "{anomaly:#}");
        }

        let before = (run.text("verdict.json"), run.text("report.html"));
        let checked = folder.squall("check latest").code(1);
        assert_eq!(checked.stdout.lines().next(), Some(first));
        assert_eq!(run.text("verdict.json"), before.0, "a verdict depends on the history alone");
        fs::remove_file(run.path("report.html")).unwrap();
        let report = folder.squall("report latest").code(0);
        assert!(report.stdout.trim().ends_with("report.html"), "{report:#?}");
        assert_eq!(run.text("report.html"), before.1, "the report depends on the run directory alone");
    }
}

#[test]
fn a_nemesis_that_cannot_act_here_is_exit_code_3_and_says_what_is_missing() {
    let folder = Folder::new();
    for program in ["nft", "iptables", "iptables-restore", "ip6tables", "ip6tables-restore"] {
        folder.write(program, "#!/bin/sh\necho it is broken >&2\nexit 1\n");
        fs::set_permissions(folder.path().join(program), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let path = format!("{}:{}", folder.path().display(), std::env::var("PATH").unwrap());
    let mut squall = folder.command(SQUALL);
    let said = ended(
        squall.args(SHORT.split(' ')).args(["-n", "partition", "--network", "kernel"]).env("PATH", path),
    )
    .code(3);
    for part in ["the nemesis partition cannot run here", "nft: ", "it is broken", "install nftables"] {
        assert!(said.stderr.contains(part), "{part}: {said:#?}");
    }
}

#[test]
fn a_run_with_too_few_operations_is_unknown() {
    let folder = Folder::new();
    let said = folder.squall_once("test --nodes 3 --time-limit 300ms --rate 0.5").code(2);
    assert!(said.stdout.starts_with("UNKNOWN  register: "), "{said:#?}");
    assert!(said.stdout.contains("too few to say anything"), "{said:#?}");
    assert_eq!(folder.run().verdict()["valid"], "unknown");
    folder.squall("check latest").code(2);
}

#[test]
fn a_run_needs_no_root() {
    let folder = Folder::new();
    let squall = folder.own_squall();
    fs::set_permissions(&squall, fs::Permissions::from_mode(0o755)).unwrap();
    let args = format!("{SHORT} -n partition,kill --interval 300ms");
    let is_enough = |_: &Said| folder.run().confirms(&["partition", "kill"]);
    let said =
        folder.repeated(&args, is_enough, |args| ended(folder.unprivileged(&squall).args(args.split(' '))));
    assert!(said.code(0).stdout.starts_with("VALID  register: "));
    let run = folder.run();
    stands_alone(&run, "register");
    let confirmed = |event: &squall_checkers::FaultEvent| event.receipt.as_ref().is_some_and(|r| r.confirmed);
    assert!(run.faults().iter().any(confirmed));
}

#[test]
fn systems_are_measured_under_the_same_faults() {
    let folder = Folder::new();
    let compare = "compare raft raft-lease --nodes 3 -n pause --interval 300ms --time-limit 2s --json";
    let many = |of: &Value| [&of["losses"]["reads"], &of["elements"]["writes"]].map(Value::as_u64);
    let has_many = |of: &Value| many(of).iter().all(|count| *count > Some(10));
    let said = folder.squall_until(compare, |said| said.json().as_array().unwrap().iter().all(has_many));
    let measured = said.code(0).json();
    for (at, system) in ["raft", "raft-lease"].into_iter().enumerate() {
        let of = &measured[at];
        assert_eq!((&of["system"], &of["elements"]["lost"]), (&system.into(), &0.into()), "{of:#}");
        assert!(has_many(of), "{of:#}");
        let states = of["availability"].as_array().unwrap();
        assert!(["normal", "pause"].iter().all(|name| states.iter().any(|state| state["state"] == *name)));
    }
    refused(&folder, "compare rafd", &["did you mean `raft`"]);
}

#[test]
fn the_debug_log_has_the_decisions_of_a_hunt_and_its_runs_but_no_secret() {
    let folder = Folder::new();
    let target = r#"options.password = ""
        process = [{ name = "db", argv = ["sh", "-c", "exec sleep 600", "{password}"] }]
        client = { op-sets = ["register"], argv = ["sed", "-u", 's/.*/{"type":"ok","value":99}/'] }"#;
    folder.write("db.toml", target);
    let hunt = "hunt -t db.toml -o password=hunter2 -n none --nodes 1 --time-limit 1s -j 1 --trials 0";
    let mut squall = folder.command(crate::squall::SQUALL);
    crate::squall::ended(
        squall.env("SQUALL_DEBUG_LOG", "debug.log").args(hunt.split(' ')).args(["--for", "6s"]),
    );
    let log = std::fs::read_to_string(folder.path().join("debug.log")).unwrap();
    for event in ["starting a run", "planned", "request Spawn", "\"***\"", "reply Ok(Pid"] {
        assert!(log.contains(event), "no {event} in {log}");
    }
    assert!(!log.contains("hunter2"), "{log}");
}
