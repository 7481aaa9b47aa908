//! Nodes that are named after their roles: in faults, schedules, replays, logs, held clusters and errors.

use std::collections::BTreeSet;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_nemeses::Phase;
use squall_testkit::has;

use crate::squall::{Folder, RunDir, SQUALL, ended, said, until};

/// One Redis that clients use, two replicas of it, and a node that faults spare.
const ROLES: &str = r#"
nodes = 4
spared-nodes = [4]

[[process]]
name = "db"
on = [1]
argv = ["redis-server", "--protected-mode", "no", "--appendonly", "yes", "--appendfsync", "always"]

[[process]]
name = "copy"
on = [2, 3]
argv = ["redis-server", "--protected-mode", "no", "--replicaof", "db", "6379", "--repl-ping-replica-period", "1"]

[[process]]
name = "watch"
on = [4]
argv = ["sh", "-c", "echo I am {node}; exec sleep 1000"]

[ready]
tcp = 6379

[primaries]
tcp = 6379
say = "ROLE"
contains = "master"

[client]
driver = "redis"
on = [1]
"#;

fn folder() -> Folder {
    let folder = Folder::new();
    folder.write("roles.toml", ROLES);
    folder
}

/// Each fault that was injected, as `kill copy-1`.
fn injected(run: &RunDir) -> BTreeSet<String> {
    let faults = run.faults().into_iter().filter(|event| event.phase == Phase::Injected);
    faults.map(|event| format!("{} {}", event.fault, event.what)).collect()
}

#[test]
fn a_dry_run_takes_names_and_numbers_and_explains_a_wrong_name() {
    let folder = folder();
    let dry_run =
        |list: &str| folder.squall_once(&format!("test -t roles.toml --dry-run --time-limit 5m -n {list}"));
    assert!(dry_run("kill@copy").code(0).stdout.contains("copy-1+copy-2"));
    assert!(dry_run("kill@n3").code(0).stdout.contains("copy-2"));
    assert!(dry_run("kill@cpy").code(254).stderr.contains("did you mean `copy`?"));
    assert!(dry_run("kill@watch").code(254).stderr.contains("watch is spared from faults"));
}

#[test]
fn a_run_has_the_names_in_its_faults_its_logs_and_its_replay() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = folder();
    let schedule = r#"
        [[phase]]
        for = "3s"
        leader = "copy-2"
        step = [
            { at = "0s", for = "300ms", fault = "partition:db>copy-1" },
            { at = "500ms", for = "300ms", fault = "packets:loss@copy-2>db+n2" },
            { at = "1s", for = "300ms", faults = ["pause", "slow:50%"], nodes = "n2" },
            { at = "1500ms", for = "300ms", fault = "kill", nodes = "db" },
        ]
    "#;
    folder.write("faults.toml", schedule);
    // On a busy machine the phase may end before its last step.
    let test = "test -t roles.toml --schedule faults.toml --time-limit 4s --accept fault";
    folder.squall_with_faults(test, &["kill"]).code(0);
    let run = folder.latest();
    // The leader, db, has changed places with copy-2.
    let expected = [
        "kill copy-2",
        "packets loss=20%, {db}>{copy-1,copy-2}",
        "partition {copy-1} cannot hear {copy-2}",
        "pause copy-1",
        "slow 50% on copy-1",
    ];
    assert_eq!(Vec::from_iter(injected(&run)), expected);
    assert_eq!(run.config()["nodes"], toml::Value::from(vec!["db", "copy-1", "copy-2", "watch"]));
    assert!(run.holds("nodes/watch/watch.log", "I am n4") && run.holds("nodes/n4/watch.log", "I am n4"));
    assert!(run.holds("report.html", "nodes/db/db.log") && !run.holds("report.html", "nodes/n1/"));

    let traffic: serde_json::Value = serde_json::from_str(&run.text("traffic.json")).unwrap();
    let senders = traffic["links"].as_array().unwrap().iter().map(|row| row[1].as_u64().unwrap());
    assert_eq!(BTreeSet::from_iter(senders), [0, 1, 2].into(), "watch sends nothing");

    let logged_by = |node: &str| {
        let entries = folder.squall_once(&format!("logs {} --json --node {node}", run.id())).code(0).json();
        let lines = entries.as_array().unwrap().iter().filter(|entry| entry["kind"] == "log");
        Vec::from_iter(BTreeSet::from_iter(lines.map(|line| line["node"].as_str().unwrap().to_owned())))
    };
    assert_eq!(logged_by("copy"), ["copy-1", "copy-2"]);
    assert_eq!(logged_by("n1,watch"), ["db", "watch"]);

    // A journal that has only numbers injects the same faults.
    let numbers = [("copy-1", "n2"), ("copy-2", "n3"), ("\"db\"", "\"n1\""), ("{db}", "{n1}")];
    let journal =
        numbers.iter().fold(run.text("faults.jsonl"), |text, (name, number)| text.replace(name, number));
    std::fs::write(run.path("faults.jsonl"), journal).unwrap();
    let replay = format!("test -t roles.toml --replay {} --time-limit 4s", run.id());
    folder.squall_with_faults(&replay, &["kill"]).code(0);
    assert_eq!(Vec::from_iter(injected(&folder.latest())), expected);
}

#[test]
fn a_held_cluster_takes_names_for_commands_and_faults() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = folder();
    let mut up = folder.command(SQUALL).args(["up", "-t", "roles.toml"]).spawn().unwrap();
    until("a held cluster", || {
        (up.try_wait().unwrap().is_some() || folder.squall_once("fault").code == 0).then_some(())
    });
    let host_of = |node: &str| {
        ended(folder.command(SQUALL).args(["exec", node, "--", "cat", "/proc/sys/kernel/hostname"]))
    };
    let hosts = ["db", "copy-2", "n2", "copy", "dv"].map(host_of);
    let fault = folder.squall_once("fault partition:copy>db");
    kill(Pid::from_raw(up.id() as i32), Signal::SIGINT).unwrap();
    assert!(said(up).stdout.contains("copy-2"));

    let [db, replica, numbered, group, wrong] = hosts;
    assert_eq!([db, replica, numbered].map(|said| said.code(0).stdout), ["n1\n", "n3\n", "n2\n"]);
    assert!(group.code(254).stderr.contains("choose one of copy-1, copy-2"));
    assert!(wrong.code(254).stderr.contains("did you mean `db`?"));
    assert!(fault.code(0).stdout.starts_with("injected partition {db} cannot hear {copy-1,copy-2}"));
}
