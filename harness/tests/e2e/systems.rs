//! Real systems as Debian packages them: the built-in targets, and one with a user-supplied client.

use std::fs;
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;
use squall_checkers::{Phase, Type};
use squall_testkit::{has, has_fuse, skip};

use super::squall::{Folder, Said, until};
use super::sshd::{Machines, in_namespaces};

const SYSTEMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/systems");

#[test]
fn etcd_stays_linearizable_with_its_clocks_an_hour_ahead_and_its_leader_cut_off() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    if !has(&["etcd"]) {
        return;
    }
    let folder = Folder::new();
    let said = folder
        .squall_with_faults(
            "test -t etcd -n clock:hour@all,partition:primaries --nodes 3 --time-limit 8s --interval 2s",
            &["clock", "partition"],
        )
        .code(0);
    assert!(said.stdout.starts_with("VALID  register: "), "{said:#?}");
    let run = folder.run();
    assert!(!run.text("nodes/n1/etcd.log").is_empty());
    for fault in ["clock", "partition"] {
        let injected = run.faults().into_iter().find(|e| e.fault == fault && e.phase == Phase::Injected);
        let receipt =
            injected.and_then(|event| event.receipt).unwrap_or_else(|| panic!("no {fault} was injected"));
        assert!(receipt.confirmed, "{receipt:?}");
    }
}

/// The lock without fencing tokens is tested with `squall client`, because one client may hold it for all of a short
/// run.
#[test]
fn etcd_serves_transactions_and_locks() {
    if !has(&["etcd"]) {
        return;
    }
    let folder = Folder::new();
    for workload in ["append -n kill", "lock --model fencing -n pause"] {
        let run = format!("test -t etcd --nodes 3 --time-limit 6s --interval 2s -w {workload}");
        assert!(folder.squall(&run).code(0).stdout.starts_with("VALID  "));
    }
    let said = folder.squall("client etcd -w lock").code(0);
    let answers = said.stdout.lines().take(4).filter_map(|line| line.split_whitespace().nth(1));
    assert_eq!(answers.collect::<Vec<_>>(), ["ok", "fail", "ok", "ok"], "{said:#?}");
}

#[test]
fn nats_keeps_logs_in_order_while_it_is_killed() {
    if !has(&["nats-server"]) {
        return;
    }
    let folder = Folder::new();
    let brought = |polled: Value| polled[0][1].as_object().is_some_and(|logs| !logs.is_empty());
    let has_polled = |_: &Said| {
        folder
            .run()
            .history()
            .iter()
            .any(|op| op.f() == "poll" && op.kind() == Type::Ok && brought(op.value()))
    };
    let said =
        folder.squall_until("test -t nats -w log -n kill --time-limit 6s --interval 2s", has_polled).code(0);
    assert!(said.stdout.starts_with("VALID  log: "), "{said:#?}");
    assert!(has_polled(&said), "no poll brought a message");
}

/// The built-in file with a client in Python instead of the built-in one.
#[test]
fn a_client_in_another_language_serves_a_target_file() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    if !has(&["etcd", "python3"]) {
        return;
    }
    let folder = Folder::new();
    let file = folder.squall("explain etcd").code(0).stdout;
    let client = "op-sets = [\"register\", \"set\"]\nargv = [\"python3\", \"etcd_client.py\"]";
    assert!(file.contains("driver = \"etcd\""));
    folder.write("etcd.toml", file.replace("driver = \"etcd\"", client));
    folder.write("etcd_client.py", fs::read(format!("{SYSTEMS}/etcd_client.py")).unwrap());
    // A user's file takes precedence over the built-in target of that name, and does not support the workload `append`.
    let said = folder.squall("test -t etcd -w append").code(254);
    assert!(said.stderr.contains("it supports register, set"), "{said:#?}");
    let said = folder
        .squall_with_faults(
            "test -t etcd -w set -n kill:all --nodes 3 --time-limit 6s --interval 2s",
            &["kill"],
        )
        .code(0);
    assert!(said.stdout.starts_with("VALID  set: "), "{said:#?}");
}

/// By default Redis syncs its log once a second, so a power failure loses the writes since the last sync.
#[test]
fn redis_loses_a_second_in_a_power_failure_unless_each_write_is_synced() {
    if !has(&["redis-server"]) || !has_fuse() {
        return;
    }
    let folder = Folder::new();
    let run = "test -t redis -w set -n power --time-limit 6s --interval 2s";
    let said = folder.squall_finds_race(run);
    assert!(said.stdout.starts_with("INVALID  set: ") && said.stdout.contains("is lost"), "{said:#?}");
    let said = folder.squall_with_faults(&format!("{run} -o fsync=always"), &["power"]).code(0);
    assert!(said.stdout.contains("-o fsync=always --seed"), "{said:#?}");
}

#[test]
fn redis_keeps_registers_and_lists_while_it_is_killed() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    for workload in ["register", "append"] {
        let said =
            folder.squall(&format!("test -t redis -w {workload} -n kill --time-limit 5s --interval 2s"));
        assert!(said.code(0).stdout.starts_with(&format!("VALID  {workload}: ")));
    }
}

/// Regression: final reads went to the old primary through connections that were still open, so a run that had lost
/// 3,619 writes was valid.
#[test]
fn redis_with_sentinel_loses_writes_that_its_old_primary_acknowledged() {
    if !has(&["redis-server", "redis-cli"]) {
        return;
    }
    let folder = Folder::new();
    folder.write("cut.toml", "[[step]]\nat = \"2s\"\nfor = \"7s\"\nfault = \"partition:primaries\"\n");
    let said = folder
        .squall_finds_race("test -t redis-sentinel -w set --rate 100 --time-limit 10s --schedule cut.toml");
    assert!(said.stdout.starts_with("INVALID  set: ") && said.stdout.contains("is lost"), "{said:#?}");
}

/// The server is already running, and the target starts only a placeholder process. Regression: the second run read the
/// first run's data, and kills of the placeholder were confirmed.
#[test]
fn a_server_that_squall_did_not_start_serves_run_after_run_and_is_not_killed_by_name() {
    const NAME: &str =
        "systems::a_server_that_squall_did_not_start_serves_run_after_run_and_is_not_killed_by_name";
    if !has(&["redis-server", "redis-cli", "pidof"]) {
        return;
    }
    in_namespaces(NAME, || {
        let machines = Machines::start(1);
        let serve = "redis-server --bind 10.93.0.1 --protected-mode no --save '' >/dev/null 2>&1 &";
        machines.on(1, serve);
        let address = "10.93.0.1:6379".parse().unwrap();
        until("a server", || TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok());
        let target =
            "[[process]]\nname = \"none\"\nargv = [\"sleep\", \"1000\"]\n[client]\ndriver = \"redis\"\n";
        machines.folder.write("running.toml", target);
        for _ in 0..2 {
            let said = machines.squall("test -t running.toml -w set --time-limit 2s").code(0);
            assert!(said.stdout.starts_with("VALID  set: "), "{said:#?}");
        }
        let said = machines.squall("test -t running.toml -w set -n kill --time-limit 2s").code(4);
        assert!(
            said.stderr.contains("no process that squall started on n1 (sleep) listens for connections"),
            "{said:#?}"
        );
        // With `--running` the server can be killed, and then loses its data. Each run removes its keys.
        machines.folder.write("prod.toml", PROD);
        let run = "test --running prod.toml -w set -n kill --interval 1s --time-limit 5s --ssh-config";
        let said = machines.folder.squall_finds(&format!("{run} {}", machines.config().display()));
        assert!(said.stdout.contains("is lost"), "{said:#?}");
        let keys = machines.on(1, "redis-cli -h 10.93.0.1 keys '*'; redis-cli -h 10.93.0.1 shutdown nosave");
        assert!(!keys.contains(&machines.folder.runs().pop().unwrap().id()), "{keys}");
        machines.until_clean();
    });
}

/// A Redis without persistence, reached by ssh.
const PROD: &str = r#"
[running]
clients = ["10.93.0.1:6379"]
nodes = ["10.93.0.1"]
pids = "pidof redis-server"
start = "redis-server --bind 10.93.0.1 --protected-mode no --save ''"
allow = ["kill"]
[client]
driver = "redis"
"#;

/// Transactions are judged by the guarantees of their isolation level, and by a stronger model only on request.
#[test]
fn postgres_keeps_what_each_isolation_level_promises_and_no_more() {
    let mut versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    if !versions.any(|version| version.path().join("bin/initdb").exists()) {
        return skip("not installed: postgresql");
    }
    let folder = Folder::new();
    let run = "test -t postgres -w append -c 10 --rate 0 --time-limit 3s";
    for (args, code) in [
        ("", 0),
        ("-o isolation=repeatable-read", 0),
        ("-o isolation=repeatable-read --model serializable", 1),
        ("-o isolation=read-committed --model snapshot-isolation", 1),
    ] {
        let args = format!("{run} {args}");
        // A G2-item at serializable is probably PostgreSQL's own rare bug (SYSTEMS.md). Its history is valuable, so it
        // fails the test, which keeps the folder.
        let said = if code == 0 { folder.squall(&args).code(0) } else { folder.squall_finds_race(&args) };
        let again = folder.squall("check latest").code(code);
        assert_eq!(
            said.stdout.lines().next(),
            again.stdout.lines().next(),
            "run.toml says by what it is judged"
        );
    }
}

/// A system's track record is compared with its actual behaviour. A missing system is skipped, with the command that
/// installs it.
#[test]
fn the_track_record_of_a_system_is_run_again() {
    let folder = Folder::new();
    let said = folder.squall("suite track-record --only memcached --runs 3 --json");
    let rows = said.json();
    assert_eq!(rows.as_array().map(Vec::len), Some(2), "{said:#?}");
    for row in rows.as_array().unwrap() {
        if has(&["memcached"]) {
            assert_eq!((said.code, &row["right"]), (0, &true.into()), "{said:#?}");
        } else {
            assert_eq!((said.code, row["runs"].as_u64()), (4, Some(0)), "{said:#?}");
            assert!(row["skipped"].as_str().unwrap().contains("apt-get install memcached"));
        }
    }
}

/// Regression: with Java installed but ZooKeeper's jar missing, the only error was a `ClassNotFoundException`.
#[test]
fn a_system_that_lacks_a_file_says_how_to_get_it() {
    if !has(&["java"]) {
        return;
    }
    let said = Folder::new().squall("test -t zookeeper --nodes 1 -o jar=/no/such.jar").code(3);
    for text in ["/no/such.jar does not exist", "apt-get install zookeeper"] {
        assert!(said.stderr.contains(text), "{said:#?}");
    }
}

#[test]
fn a_target_file_is_found_or_its_mistake_is_reported() {
    let folder = Folder::new();
    let refused = |args: &str, why: &str| {
        let said = folder.squall(args).code(254);
        assert!(said.stderr.contains(why), "{said:#?}");
    };
    refused("test -t no-such.toml", "No such file");
    refused(
        &format!("test -t {SYSTEMS}/etcd.toml -w bank"),
        "it supports register, register-delete, set, txn",
    );
    refused(&format!("test -t {SYSTEMS}/etcd.toml -o a=b"), "no target option `a`");
    folder.write("plain.toml", "process = [{ name = 'a', argv = ['a'] }]\nclient.driver = 'memcached'");
    refused("test -t plain.toml -o a=b", "takes no -o");
    refused("test -t redis -o fsync=never", "option fsync is everysec or always or no");
    refused("test -t redis --nodes 3", "this target takes --nodes 1, not 3");
}
