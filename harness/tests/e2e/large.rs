//! Clusters of 25 and 100 nodes. A few tests always run; `SQUALL_LONG` adds every fault and design at both sizes.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use squall_checkers::history::{Fault, faults};
use squall_nemeses::registry;
use squall_refkv::catalog::DESIGNS;
use squall_testkit::{has, runs_long_tests, tries};

use super::squall::{Folder, SQUALL, Said, ended};

const SIZES: [usize; 2] = [25, 100];

/// The number of attempts to confirm a fault, since a random fault may have no effect.
const TRIES: u64 = 3;

/// The maximum length of a fault's description or receipt, so that it stays easy to read.
const READABLE: usize = 400;

/// Runs a test under the usual soft limit of 1,024 open files. Only one runs at a time, because it occupies two cores.
fn run(folder: &Folder, args: &str) -> Said {
    let turn = fs::File::create(concat!(env!("CARGO_TARGET_TMPDIR"), "/large-cluster.lock")).unwrap();
    turn.lock().unwrap();
    let script = format!("ulimit -Sn 1024; exec \"$0\" test -q {args}");
    ended(folder.command("sh").args(["-c", &script, SQUALL]))
}

/// A schedule of these faults, all at the start and until the end.
fn write_schedule(folder: &Folder, faults: &[&str]) {
    let step = |fault| format!("[[step]]\nat = \"0s\"\nfor = \"1h\"\nfault = \"{fault}\"\n");
    folder.write("faults.toml", faults.iter().map(step).collect::<String>());
}

/// Asserts that the newest run was valid, recovered, and described each fault briefly. Returns its faults.
#[track_caller]
fn faults_of_valid(folder: &Folder, said: Said) -> Vec<Fault> {
    let said = said.code(0);
    assert!(said.stdout.starts_with("VALID  "), "{said:#?}");
    let run = folder.runs().pop().unwrap();
    assert_eq!(run.open_faults(), [0; 0], "{said:#?}");
    let faults = faults(&run.faults(), 0);
    for text in faults.iter().flat_map(|fault| fault.receipts.iter().chain([&fault.what])) {
        assert!(text.len() <= READABLE, "{text}");
    }
    faults
}

/// Runs with a fault until one run confirms it.
fn confirm(nodes: usize, fault: &str, args: &str, prepare: impl Fn() -> Folder) {
    let is_confirmed = tries(0..TRIES, format!("{fault} had no effect")).any(|seed| {
        let folder = prepare();
        write_schedule(&folder, &[fault]);
        // An unoptimized build takes seconds to cut 10,000 links.
        let seconds = 4 + nodes / 10;
        let args =
            format!("--nodes {nodes} --schedule faults.toml --time-limit {seconds}s --seed {seed} {args}");
        println!("{fault}: {args}");
        faults_of_valid(&folder, run(&folder, &args)).iter().any(|fault| fault.confirmed)
    });
    assert!(is_confirmed, "{fault} was not confirmed on {nodes} nodes in {TRIES} runs");
}

fn maelstrom_node() -> Folder {
    let folder = Folder::new();
    folder.write("gossip.py", include_str!("maelstrom/gossip.py"));
    fs::set_permissions(folder.path().join("gossip.py"), fs::Permissions::from_mode(0o755)).unwrap();
    folder
}

fn maelstrom(workload: &str) -> String {
    format!("-t maelstrom -o bin=./gossip.py -o arg={workload} -w {workload} --rate 100")
}

#[test]
fn twenty_five_nodes_recover_from_several_faults_and_the_run_can_be_replayed() {
    let folder = Folder::new();
    let steps = "[[step]]\nat = \"0s\"\nfor = \"1h\"\n\
                 faults = [\"kill@n2+n10..n19\", \"partition:n1+n21\", \"packets:delay=5ms@n3..n5\"]\n";
    folder.write("faults.toml", steps);
    let args = "--nodes 25 --time-limit 3s --rate 100 --op-timeout 1s -o design=quorum --seed 1";
    for faults in ["--schedule faults.toml", "--replay latest"] {
        let faults = faults_of_valid(&folder, run(&folder, &format!("{args} {faults}")));
        let of = |kind: &str| faults.iter().find(|fault| fault.fault == kind).expect(kind);
        assert_eq!((of("kill").what.as_str(), of("kill").nodes.len()), ("n2,n10..n19", 11));
        assert_eq!(of("partition").what, "{n1,n21} | {n2..n20,n22..n25}");
        assert!(of("kill").confirmed && faults.iter().all(|fault| !fault.failed), "{faults:#?}");
    }
    let names: Vec<String> = (1..=25).map(|number| format!("n{number}")).collect();
    assert_eq!(folder.runs()[0].config()["nodes"], names.into());
}

#[test]
fn a_hundred_nodes_are_all_killed_and_come_back() {
    if !runs_long_tests() {
        return;
    }
    let folder = Folder::new();
    folder.write("faults.toml", "[[step]]\nat = \"1s\"\nfor = \"1h\"\nfault = \"kill@all\"\n");
    // On a busy machine the second before the kill may pass without an ok of each kind of operation.
    let args = "--nodes 100 -o design=quorum --time-limit 2s --rate 200 --schedule faults.toml";
    let said = folder.repeated(args, |_| true, |args| run(&folder, args));
    let [kill] = &faults_of_valid(&folder, said)[..] else { panic!("one fault") };
    assert_eq!((kill.what.as_str(), kill.confirmed), ("n1..n100", true), "{kill:#?}");
    assert!(folder.run().holds("faults.jsonl", "\"n100\":\"pid "), "the evidence of each node is kept");
}

#[test]
fn a_hard_limit_on_open_files_that_is_too_low_is_explained() {
    let folder = Folder::new();
    let said =
        ended(folder.command("sh").args(["-c", "ulimit -n 256; exec \"$0\" test --nodes 100", SQUALL]));
    assert!(said.code(4).stderr.contains("raise the hard limit (ulimit -Hn)"));
}

#[test]
fn twenty_five_maelstrom_nodes_serve_through_a_partition() {
    if !runs_long_tests() {
        return;
    }
    if has(&["python3"]) {
        let folder = maelstrom_node();
        let args = format!("{} --nodes 25 --time-limit 2s --schedule faults.toml", maelstrom("lin-kv"));
        write_schedule(&folder, &["partition:n1..n12"]);
        assert_eq!(faults_of_valid(&folder, run(&folder, &args))[0].what, "{n1..n12} | {n13..n25}");
    }
}

/// The nemeses that need a stack, a second version, or a target file that describes them.
const NEED_MORE: [&str; 6] = ["maintenance", "custom", "dns", "call", "upgrade", "restore"];

/// Every other nemesis and every shape of partition, in the syntax of `-n`.
fn every_fault() -> Vec<String> {
    let partition = registry::BUILT_IN.iter().find(|entry| entry.name == "partition").unwrap();
    let shapes = partition.parameters.iter().map(|(shape, _)| format!("partition:{shape}"));
    let names = registry::BUILT_IN
        .iter()
        .map(|entry| entry.name)
        .filter(|name| !["none", "partition"].contains(name) && !NEED_MORE.contains(name));
    names.map(str::to_owned).chain(shapes).collect()
}

#[test]
fn every_fault_is_confirmed_on_large_clusters_of_the_reference_kv() {
    if runs_long_tests() {
        for (nodes, fault) in
            SIZES.into_iter().flat_map(|nodes| every_fault().into_iter().map(move |f| (nodes, f)))
        {
            confirm(nodes, &fault, "", Folder::new);
        }
    }
}

#[test]
fn every_design_keeps_its_promise_on_large_clusters() {
    if runs_long_tests() {
        for (nodes, design) in
            SIZES.into_iter().flat_map(|nodes| DESIGNS.iter().map(move |d| (nodes, d.name)))
        {
            let folder = Folder::new();
            let args =
                format!("--nodes {nodes} -o design={design} -n partition,kill --interval 2s --time-limit 8s");
            println!("{args}");
            // A lock has one holder however many clients there are, so few of its operations are ok.
            faults_of_valid(&folder, folder.repeated(&args, |_| true, |args| run(&folder, args)));
        }
    }
}

#[test]
fn a_bug_is_found_on_large_clusters_and_reported_briefly() {
    if runs_long_tests() {
        for nodes in SIZES {
            let folder = Folder::new();
            let args = format!(
                "--nodes {nodes} --bug stale-read -n partition:halves --interval 2s --time-limit 30s"
            );
            let said = run(&folder, &args).code(1);
            assert!(said.stdout.lines().all(|line| line.len() <= READABLE), "{said:#?}");
        }
    }
}

#[test]
fn large_clusters_of_maelstrom_nodes_are_judged_rightly() {
    if !runs_long_tests() || !has(&["python3"]) {
        return;
    }
    let faults = [
        ("broadcast", "partition:halves"),
        ("broadcast", "kill"),
        ("broadcast", "packets:loss@all"),
        ("broadcast", "regions"),
        ("g-counter", "pause"),
        ("lin-kv", "clock"),
    ];
    for nodes in SIZES {
        for (workload, fault) in faults {
            confirm(nodes, fault, &maelstrom(workload), maelstrom_node);
        }
        let args = format!("{} -o arg=mute --nodes {nodes} --time-limit 2s", maelstrom("broadcast"));
        let said = run(&maelstrom_node(), &args).code(1);
        assert!(
            said.stdout.contains("is lost") && said.stdout.lines().all(|line| line.len() <= READABLE),
            "{said:#?}"
        );
    }
}
