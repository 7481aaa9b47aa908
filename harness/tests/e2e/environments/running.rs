//! `--running`: a cluster that squall did not start, with its own service manager, in network namespaces.

use std::fs;
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_checkers::Phase;

use super::processes::{Seen, processes};
use crate::servers::Server;
use crate::squall::{Folder, RunDir, SQUALL, Said, ended, said, until};
use squall_testkit::{has, has_root};

/// A fake `systemctl` for the nodes. It restarts a service as soon as it exits, as systemd can.
const SYSTEMCTL: &str = r#"#!/bin/sh
for unit; do :; done
cd /run/services
pid=$(cat "$unit.pid" 2> /dev/null)
alive() { kill -0 "$pid" 2> /dev/null; }
case $1 in
show) if alive; then echo "$pid"; else echo 0; fi ;;
reset-failed) ;;
start) : > "$unit.on"; setsid ./supervise "$unit" > "$unit.log" 2>&1 < /dev/null & ;;
stop) rm -f "$unit.on"; kill "$pid" 2> /dev/null; while alive; do sleep 0.01; done ;;
esac
"#;

const SUPERVISE: &str = r#"#!/bin/sh
while [ -e "$1.on" ]; do sh "./$1" & echo $! > "$1.pid"; wait; done
"#;

/// The file that describes the cluster to a run.
pub(super) const FILE: &str = r#"[running]
clients = ["10.94.0.1:8080", "10.94.0.2:8080", "10.94.0.3:8080"]
nodes = ["db1", "db2", "db3"]
via = "nsenter --net=/run/netns/{node}"
service = "{node}.service"
allow = ["partition", "kill", "pause"]
"#;

/// A fake `kubectl` that partitions the nodes as Chaos Mesh would partition pods.
const KUBECTL: &str = r#"#!/usr/bin/env python3
import json, os, subprocess, sys
verb, *words = sys.argv[1:]
def nft(node, command):
    subprocess.run(["nsenter", f"--net=/run/netns/{node}", "nft", command], check=True)
def pods(selector):
    return selector["selector"]["pods"]["prod"]
if verb == "get" and "NO_CHAOS_MESH" in os.environ:
    sys.exit("error: the server doesn't have a resource type networkchaos")
if verb == "get" and "-f" in words:
    resources = json.load(open(words[words.index("-f") + 1]))
    for item in resources["items"]:
        found = [pod for pod in pods(item["spec"]) + pods(item["spec"]["target"]) if pod != os.environ.get("GONE")]
        item["status"] = {"experiment": {"containerRecords": [{"id": "prod/" + pod} for pod in found]}}
    print(json.dumps(resources))
if verb in ("apply", "delete"):
    for spec in (item["spec"] for item in json.load(open(words[words.index("-f") + 1]))["items"]):
        assert (spec["action"], spec["direction"]) == ("partition", "to")
        for node in pods(spec["target"]):
            nft(node, "add table ip mesh")
            if verb == "delete":
                nft(node, "delete table ip mesh")
                continue
            nft(node, "add chain ip mesh in { type filter hook input priority 0; }")
            for sender in pods(spec):
                nft(node, f"add rule ip mesh in ip saddr 10.94.0.{sender[2:]} drop")
"#;

/// A schedule that injects one fault at a time.
const SCHEDULE: &str = r#"
step = [
    { at = "300ms", for = "1300ms", fault = "partition:halves" },
    { at = "1900ms", for = "800ms", fault = "kill:one" },
    { at = "3500ms", for = "700ms", fault = "pause:one" },
]
"#;

/// Three nodes of the reference KV, `db1` to `db3`.
pub(super) struct Nodes(pub(super) Folder);

impl Nodes {
    pub(super) fn start(bug: &str) -> Nodes {
        let folder = Folder::new();
        folder.write("running.toml", FILE);
        folder.write("systemctl", SYSTEMCTL);
        folder.write("supervise", SUPERVISE);
        folder.write("kubectl", KUBECTL);
        folder.write("schedule.toml", SCHEDULE);
        folder.write("outside.toml", FILE.replace("nsenter --net=/run/netns/{node}", "env NODE={node}"));
        folder.write("mesh.toml", FILE.replace("via =", "chaos-mesh = \"prod\" #"));
        let mut script = "set -e; chmod 755 systemctl supervise kubectl
            mount -t tmpfs none /run; mkdir /run/netns /run/services /run/bin; mount -t tmpfs none /var/tmp
            cp supervise /run/services; cp systemctl kubectl /run/bin
            ip link set lo up; ip link add br0 type bridge; ip link set br0 up; ip addr add 10.94.0.254/24 dev br0\n"
            .to_owned();
        for i in 1..=3 {
            script += &format!(
                "ip netns add db{i}; ip link add v{i} type veth peer name eth0 netns db{i}
                 ip link set v{i} master br0 up; ip -n db{i} link set lo up; ip -n db{i} link set eth0 up
                 ip -n db{i} addr add 10.94.0.{i}/24 dev eth0
                 echo 'exec nsenter --net=/run/netns/db{i} {SQUALL} refkv --id db{i} \
                 --data /run/services/data{i} {bug} \
                 --cluster db1=10.94.0.1,db2=10.94.0.2,db3=10.94.0.3' > /run/services/db{i}.service
                 /run/bin/systemctl start db{i}.service\n"
            );
        }
        let nodes = Nodes(folder);
        assert!(nodes.0.command("sh").args(["-c", &script]).status().unwrap().success());
        nodes
    }

    pub(super) fn squall(&self, args: &str) -> Command {
        self.squall_by("running.toml", args)
    }

    /// The `squall test` command for these nodes, with `file` as the description of the cluster.
    fn squall_by(&self, file: &str, args: &str) -> Command {
        let mut command = self.0.command(SQUALL);
        let path = format!("/run/bin:{}", std::env::var("PATH").unwrap());
        command
            .args(["test", "--running", file])
            .args(if args.starts_with("-t ") { &[][..] } else { &["-t", "refkv"] })
            .args(args.split_whitespace())
            .env("PATH", path);
        command
    }

    /// Describes all changes to the cluster: nodes that are down or paused, and anything that squall has left behind.
    fn changes(&self) -> Vec<String> {
        let mut all = String::new();
        let mut nodes = 0;
        for entry in fs::read_dir("/proc").unwrap().flatten() {
            let read = |name: &str| fs::read_to_string(entry.path().join(name)).unwrap_or_default();
            let (command, stat) = (read("cmdline").replace('\0', " "), read("stat"));
            let is_node = command.contains(" refkv --id");
            nodes += usize::from(is_node && !stat.contains(") T "));
            if command.contains("/var/tmp/squall-") || command.starts_with("nft ") {
                all += &format!("process {command}\n");
            }
        }
        for i in 1..=3 {
            let rules = Command::new("nsenter")
                .args([&format!("--net=/run/netns/db{i}"), "nft", "list", "ruleset"])
                .output();
            all += &String::from_utf8_lossy(&rules.unwrap().stdout);
        }
        all.extend(
            fs::read_dir("/var/tmp").unwrap().flatten().map(|left| format!("{}\n", left.path().display())),
        );
        let mut all: Vec<String> = all.lines().map(str::to_owned).collect();
        all.extend((nodes != 3).then(|| format!("{nodes} nodes run")));
        all
    }

    pub(super) fn until_as_before(&self) {
        until("the cluster as it was", || self.changes().is_empty().then_some(()));
    }
}

/// Runs a test in its own namespaces. Skips it without root or without the required programs.
pub(super) fn in_namespaces(test: &str, body: impl FnOnce()) {
    if has_root() && has(&["ip", "nsenter", "nft"]) {
        crate::sshd::as_root_in_namespaces(test, body);
    }
}

#[test]
fn a_cluster_that_runs_already_is_broken_as_far_as_allowed_and_left_as_it_was() {
    const NAME: &str =
        "environments::running::a_cluster_that_runs_already_is_broken_as_far_as_allowed_and_left_as_it_was";
    in_namespaces(NAME, || {
        let nodes = Nodes::start("");
        nodes.until_as_before();
        let run = "-w register --time-limit 5s --interval 700ms";
        let said = ended(nodes.squall(run).args(["-n", "clock"]));
        assert!(said.code == 254 && said.stderr.contains("allows partition, kill, pause only"), "{said:#?}");
        assert!(
            fs::read_dir("/var/tmp").unwrap().next().is_none(),
            "it was refused before anything was touched"
        );

        // Inject faults both by agents inside each node's network namespace, and from outside, as for containers.
        for file in ["running.toml", "outside.toml"] {
            let args = format!("{run} --schedule schedule.toml");
            let is_whole = |_: &Said| nodes.0.latest().confirms(&["partition", "kill", "pause"]);
            let said =
                nodes.0.repeated(&args, is_whole, |args| ended(&mut nodes.squall_by(file, args))).code(0);
            assert!(said.stdout.starts_with("VALID  register: "), "{said:#?}");
            let says = "cluster  squall will cut nodes off from each other, kill the system";
            assert!(said.stderr.contains(says), "{said:#?}");
            assert!(said.stderr.contains("on n1 (db1), n2 (db2), n3 (db3)"), "{said:#?}");
            let faults = nodes.0.runs().pop().unwrap().faults();
            for fault in ["partition", "kill", "pause"] {
                let bit = |phase: Phase| {
                    let mut events =
                        faults.iter().filter(|event| event.fault == fault && event.phase == phase);
                    events.any(|event| event.receipt.as_ref().is_some_and(|receipt| receipt.confirmed))
                };
                assert!(bit(Phase::Injected) && bit(Phase::Healed), "{file}, {fault}: {faults:#?}");
            }
            nodes.until_as_before();
        }

        if has(&["python3"]) {
            let said = ended(nodes.squall_by("mesh.toml", run).args(["-n", "partition"])).code(0);
            let run = nodes.0.runs().pop().unwrap();
            let cuts = run.faults().into_iter().filter(|event| event.phase == Phase::Injected);
            let cuts: Vec<String> = cuts.filter_map(|event| Some(event.receipt?.evidence)).collect();
            assert!(
                !cuts.is_empty() && cuts.iter().all(|cut| cut.contains("AllInjected")),
                "{cuts:?} {said:#?}"
            );
            assert!(run.path("chaos-mesh/1-cut-n1.json").exists());

            nodes.0.write("at-once.toml", "step = [{ at = '0s', for = '1h', fault = 'partition:halves' }]");
            let said = ended(
                nodes.squall_by("mesh.toml", "--time-limit 1s --schedule at-once.toml").env("GONE", "db2"),
            );
            assert!(!nodes.0.latest().confirms(&["partition"]), "{said:#?}");
            assert!(nodes.0.latest().holds("faults.jsonl", "injected nothing into prod/db2"), "{said:#?}");
            // An administrator is allowed to create the resources even where their type is not installed.
            let mut bare = nodes.squall_by("mesh.toml", "--time-limit 5s");
            let said = ended(bare.args(["-n", "partition"]).env("NO_CHAOS_MESH", "1")).code(3);
            assert!(said.stderr.contains("install Chaos Mesh"), "{said:#?}");
            nodes.until_as_before();
        }

        // While all faults are active, kill the controller; then repeat, killing the agents.
        let args = "-w register --time-limit 10m --interval 2s -n partition:halves,kill:one,pause:one";
        for victim in ["controller", "agents"] {
            let runs = nodes.0.runs().len();
            let mut child = nodes.squall(args).spawn().unwrap();
            until("faults in force", || {
                let run = nodes.0.runs().into_iter().nth(runs)?;
                assert!(child.try_wait().unwrap().is_none(), "it ended");
                let down = nodes.changes().iter().any(|change| change.ends_with("nodes run"));
                (run.open_faults().len() >= 2 && down).then_some(())
            });
            if victim == "agents" {
                let agents = processes(Seen::is_agent);
                assert_eq!(agents.len(), 3);
                agents.into_iter().for_each(|pid| kill(pid, Signal::SIGKILL).unwrap());
                nodes.until_as_before();
            }
            kill(Pid::from_raw(child.id() as i32), Signal::SIGKILL).unwrap();
            child.wait().unwrap();
            nodes.until_as_before();
        }
    });
}

#[test]
fn a_bug_of_a_cluster_that_runs_already_is_found() {
    in_namespaces("environments::running::a_bug_of_a_cluster_that_runs_already_is_found", || {
        let nodes = Nodes::start("--bug ack-before-commit");
        nodes.until_as_before();
        let args = "-w set -n partition:primaries --rate 1000 --time-limit 2m --interval 1s";
        let said = ended(&mut nodes.squall(args)).code(1);
        assert!(said.stdout.starts_with("INVALID  set: "), "{said:#?}");
        nodes.until_as_before();
        // A new run uses its own keys, so it reads nothing that the previous run wrote.
        let said = nodes
            .0
            .repeated("-w set --time-limit 1s", |_| true, |args| ended(&mut nodes.squall(args)))
            .code(0);
        assert!(said.stderr.contains("squall does nothing else there"), "{said:#?}");
    });
}

/// Three nodes that are processes of one machine.
const HERE: &str = r#"[running]
clients = ["127.0.0.1:8081", "127.0.0.1:8082", "127.0.0.1:8083"]
pids = "cat /run/db{id}.pid"
start = "/run/start {id}"
allow = ["kill", "pause"]
"#;

/// A script that starts one node of [`HERE`].
const START: &str = r#"#!/bin/sh
setsid SQUALL refkv --id db$1 --data /run/data$1 --client-port 808$1 \
    --cluster db1=127.0.0.1:7081,db2=127.0.0.1:7082,db3=127.0.0.1:7083 > /run/db$1.log 2>&1 < /dev/null &
echo $! > /run/db$1.pid
"#;

/// Regression: faults could not be aimed at individual servers that share one machine.
#[test]
fn servers_on_one_machine_are_killed_and_paused_one_by_one() {
    in_namespaces("environments::running::servers_on_one_machine_are_killed_and_paused_one_by_one", || {
        let folder = servers_here();
        folder.write("here.toml", HERE);
        folder.write("schedule.toml", SCHEDULE.replace("partition:halves", "pause:one"));
        let pids = || [1, 2, 3].map(|id| fs::read_to_string(format!("/run/db{id}.pid")).unwrap_or_default());
        let before = pids();
        let run = "test --running here.toml -t refkv --time-limit 5s";
        // A partition is impossible here, so it is rejected, even with `--dry-run`.
        for dry in ["", " --dry-run"] {
            let said = folder.squall(&format!("{run} -n partition{dry}")).code(254);
            assert!(said.stderr.contains("they support clock, pause"), "{said:#?}");
        }
        let said = folder.squall(&format!("{run} --schedule schedule.toml")).code(0);
        assert!(
            said.stderr.contains("kill the system and start it again, on n1 (127.0.0.1:8081)"),
            "{said:#?}"
        );
        let faults = folder.run().faults();
        for fault in ["kill", "pause"] {
            let bit = faults.iter().filter(|event| event.fault == fault && event.phase == Phase::Injected);
            let bit: Vec<_> = bit.map(|event| event.receipt.as_ref().is_some_and(|r| r.confirmed)).collect();
            assert!(!bit.is_empty() && bit.iter().all(|&confirmed| confirmed), "{fault}: {faults:#?}");
        }
        let started = pids().iter().zip(&before).filter(|(after, before)| after != before).count();
        assert_eq!(started, 1, "the kill ended more than its node");
        assert!(fs::read_dir("/var/tmp").unwrap().next().is_none(), "nothing of squall stays");
    });
}

#[test]
fn a_hunt_injects_only_the_allowed_faults_into_a_running_cluster() {
    in_namespaces(
        "environments::running::a_hunt_injects_only_the_allowed_faults_into_a_running_cluster",
        || {
            let folder = servers_here();
            folder.write("here.toml", HERE.replace("\"kill\", ", ""));
            let hunt =
                "hunt --running here.toml -t refkv -w set --interval 500ms --time-limit 2s --keep-runs";
            assert!(
                folder.squall_once(&format!("{hunt} -j 2")).code(254).stderr.contains("one run at a time")
            );
            let mut hunt = folder.command(SQUALL).args(hunt.split(' ')).spawn().unwrap();
            let has_paused =
                |run: &RunDir| run.path("verdict.json").exists() && run.holds("faults.jsonl", "pause");
            until("a run with a pause", || {
                assert!(hunt.try_wait().unwrap().is_none(), "the hunt has ended");
                folder.runs().iter().any(has_paused).then_some(())
            });
            kill(Pid::from_raw(hunt.id().cast_signed()), Signal::SIGTERM).unwrap();
            said(hunt).code(143);
            for run in folder.runs() {
                assert!(
                    run.faults().iter().all(|event| event.fault == "pause") && run.open_faults().is_empty()
                );
            }
        },
    );
}

/// Starts the servers of [`HERE`], and returns their folder, which has a schedule `kill.toml`.
fn servers_here() -> Folder {
    let folder = Folder::new();
    folder.write("start", START.replace("SQUALL", SQUALL));
    folder.write("kill.toml", r#"step = [{ at = "300ms", for = "500ms", fault = "kill:one" }]"#);
    let script = "set -e; ip link set lo up; mount -t tmpfs none /run; mount -t tmpfs none /var/tmp
        cp start /run; chmod 755 /run/start; for i in 1 2 3; do /run/start $i; done";
    assert!(folder.command("sh").args(["-c", script]).status().unwrap().success());
    folder
}

const KILL: &str = "test -t refkv --time-limit 3s --schedule kill.toml --running";

/// Regression: kills of a server that the clients did not use were confirmed, and the run was valid.
#[test]
fn kills_of_another_server_are_refused_or_doubted() {
    in_namespaces("environments::running::kills_of_another_server_are_refused_or_doubted", || {
        let folder = servers_here();
        let wrong = HERE.replace(r#", "127.0.0.1:8082", "127.0.0.1:8083""#, "").replace("{id}", "2");
        folder.write("wrong.toml", &wrong);
        let said = folder.squall(&format!("{KILL} wrong.toml")).code(4);
        assert!(said.stderr.contains("127.0.0.1:8081, which belongs to none"), "{said:#?}");
        folder.write("proxy.toml", format!("{wrong}proxy = true"));
        let said = folder.squall(&format!("{KILL} proxy.toml")).code(2);
        assert!(format!("{said:?}").contains("127.0.0.1:8081 still accepted"), "{said:#?}");
    });
}

/// Regression: the start command `./up` was run in `/`, and only after the kill, so the server stayed down.
#[test]
fn start_runs_beside_the_file_and_is_checked_before_a_kill() {
    in_namespaces("environments::running::start_runs_beside_the_file_and_is_checked_before_a_kill", || {
        let folder = servers_here();
        let pids = || [1, 2, 3].map(|id| fs::read_to_string(format!("/run/db{id}.pid")).unwrap());
        let before = pids();
        fs::write("/run/here.toml", HERE.replace("/run/start", "./missing")).unwrap();
        let said = folder.squall(&format!("{KILL} /run/here.toml")).code(3);
        assert!(said.stderr.contains("./missing is missing"), "{said:#?}");
        fs::write("/run/here.toml", HERE.replace("/run/", "./")).unwrap();
        let said = folder.squall(&format!("{KILL} /run/here.toml")).code(0);
        assert!(pids() != before && !format!("{said:?}").contains("still accepted"), "{said:#?}");
    });
}

/// Regression: squall probed the default port 6379, and asked Sentinel for a primary called `squall`.
#[test]
fn a_running_sentinel_says_where_its_servers_are() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    let redis = Server::start(&folder, "redis-server --port PORT --bind 127.0.0.1");
    folder.write("s.conf", format!("sentinel monitor mine 127.0.0.1 {} 1\n", redis.port));
    let sentinel = Server::start(&folder, "redis-server s.conf --sentinel --port PORT --bind 127.0.0.1");
    let run = format!("test -t redis-sentinel -w set --time-limit 3s --running 127.0.0.1:{}", sentinel.port);
    let said = folder.squall(&run).code(0);
    assert!(!format!("{said:?}").contains("settle"), "{said:#?}");
    assert!(!said.stderr.contains("ing the cluster"), "it is neither started nor stopped: {said:#?}");
}

/// Regression: `squall heal` kept asking the user to check local nodes that their agents had already healed.
#[test]
fn heal_closes_the_journal_of_a_killed_run_on_this_machine() {
    in_namespaces("environments::running::heal_closes_the_journal_of_a_killed_run_on_this_machine", || {
        let folder = servers_here();
        folder.write("here.toml", HERE);
        folder.write("pause.toml", r#"step = [{ at = "100ms", for = "5m", fault = "pause:one" }]"#);
        let run = "test -t refkv --time-limit 10m --schedule pause.toml --running here.toml";
        let mut child = folder.command(SQUALL).args(run.split(' ')).spawn().unwrap();
        until("a fault", || folder.runs().pop()?.open_faults().pop());
        child.kill().unwrap();
        child.wait().unwrap();
        until("nothing to heal", || (folder.squall("heal").stdout == "nothing to heal\n").then_some(()));
    });
}
