//! Crash points of real programs: recording them, and injecting faults at them.

mod calls;
mod libraries;
mod loops;
mod peers;

use serde_json::Value;
use squall_checkers::Phase;
use squall_results::{CrashPoint, PointHit, Run};
use squall_testkit::{has, has_fuse};

use crate::squall::{Folder, RunDir, ended};
use crate::sshd::{Machines, in_namespaces};

const STORE_TEST: &str = "test -t store.toml -w set -c 1 --rate 100 --time-limit 1s";

/// A folder with the server `store.c`, compiled with `flags`. If it is built with frame pointers, unwinding its stacks
/// needs a register that the agent cannot read.
fn store(flags: &[&str]) -> Folder {
    let folder = Folder::new();
    folder.write("store.c", include_str!("store.c"));
    folder.write("client.py", include_str!("client.py"));
    ended(folder.command("cc").args(["-O2", "store.c", "-o", "store"]).args(flags)).code(0);
    let target = r#"
        nodes = 1
        process = [{ name = "store", argv = ["{folder}/store", "{ip}"] }]
        ready = { tcp = 7000 }
        client = { op-sets = ["set"], argv = ["python3", "client.py"] }
    "#;
    folder.write("store.toml", target);
    folder
}

/// The lines of JSON that a process has printed so far.
fn json_lines(run: &RunDir, process: &str) -> Vec<Value> {
    let mut nodes = std::fs::read_dir(run.path("nodes")).into_iter().flatten().flatten();
    let log = nodes
        .find_map(|node| std::fs::read_to_string(node.path().join(format!("{process}.log"))).ok())
        .unwrap_or_default();
    log.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Makes `key.pem`, and the self-signed `cert.pem` for a host.
fn make_certificate(folder: &Folder, host: &str) {
    let script = format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 9999 -subj /CN={host} \
         -addext subjectAltName=DNS:{host} -keyout key.pem -out cert.pem && chmod a+r key.pem"
    );
    ended(folder.command("sh").args(["-c", &script])).code(0);
}

fn points(run: &RunDir) -> Vec<CrashPoint> {
    Run::at(run.path("")).points().unwrap()
}

/// The kind and the crash point of each fault that was injected at a crash point.
fn hits(run: &RunDir) -> Vec<(String, PointHit)> {
    run.faults().iter().filter_map(|event| Some((event.fault.clone(), PointHit::of(event)?))).collect()
}

/// The most frequent point with this call and a frame that contains this text.
#[track_caller]
fn point_in(points: &[CrashPoint], call: &str, function: &str) -> CrashPoint {
    let is_in =
        |point: &&CrashPoint| point.call == call && point.stack.iter().any(|it| it.contains(function));
    let found = points.iter().filter(is_in).max_by_key(|point| point.while_running);
    found.unwrap_or_else(|| panic!("no {call} in {function}: {points:#?}")).clone()
}

fn step(point: &str, rest: &str) -> String {
    format!("[[step]]\nwhen = \"point:{point}\"\n{}\n", rest.replace("; ", "\n"))
}

#[test]
fn a_kill_between_two_calls_finds_a_planted_bug_and_a_replay_finds_it_again() {
    if !has(&["cc", "python3"]) {
        return;
    }
    let folder = store(&["-fno-omit-frame-pointer"]);
    folder.squall(&format!("{STORE_TEST} --points")).code(0);
    let [truncate, write] =
        ["truncate", "write"].map(|call| point_in(&points(&folder.run()), call, "save_numbers"));
    let functions: Vec<&str> = write.stack.iter().filter_map(|frame| frame.split('+').next()).collect();
    assert_eq!(functions, ["save_numbers", "serve_client", "main", "_start"]);
    assert_eq!((write.file.as_str(), write.at_startup), ("numbers-N.txt", 0));
    assert!(folder.squall("points latest").code(0).line(&write.key).contains("save_numbers"));
    let listed = folder.squall("points --json").code(0).json();
    assert_eq!(
        listed.to_string(),
        folder.run().text("points.json").parse::<serde_json::Value>().unwrap().to_string()
    );

    // One call earlier, the kill is harmless.
    let kill = r#"fault = "kill@event"; for = "50ms""#;
    folder.write("early.toml", step(&format!("{}#3", truncate.key), kill));
    folder.squall_with_faults(&format!("{STORE_TEST} --schedule early.toml"), &["kill"]).code(0);

    folder.write("between.toml", step(&format!("{}#3", write.key), kill));
    let found = folder.squall_finds(&format!("{STORE_TEST} --schedule between.toml"));
    let named = format!("crash point {}: n1 was about to write numbers-N.txt\n    save_numbers+", write.key);
    assert!(found.stdout.contains("0 is lost") && found.stdout.contains(&named), "{found:#?}");
    let run = folder.latest();
    assert!(run.holds("report.html", &format!("<li><code>{}</code></li>", write.stack[1])));
    assert_eq!(point_in(&points(&run), "write", "save_numbers").hits, 1);

    folder.squall_finds("test --replay latest --time-limit 1s");
    assert_eq!(hits(&folder.latest()), hits(&run));
}

#[test]
fn held_calls_wait_for_their_time_and_do_not_block_a_pause_or_the_end_of_the_run() {
    if !has(&["cc", "python3"]) {
        return;
    }
    let folder = store(&[]);
    let steps = [
        step("mkdir:never", r#"fault = "kill@event""#),
        step("fsync:numbers-1.txt", r#"hold = "200ms"; every = "250ms"; times = 2"#),
        step("truncate:*.txt#5", r#"fault = "pause@event"; for = "50ms""#),
        step("write#9", r#"hold = "1h""#),
    ];
    folder.write("holds.toml", steps.concat());
    let args = "test -t store.toml -w set -c 1 --rate 100 --time-limit 2s --schedule holds.toml";
    let said = folder.squall_until(args, |_| hits(&folder.latest()).len() == 4).code(2);
    assert!(said.stdout.contains("the event `point:mkdir:never` never occurred"), "{said:#?}");
    let run = folder.run();
    let mut injected: Vec<String> =
        hits(&run).iter().map(|(kind, hit)| format!("{kind} {}", hit.call)).collect();
    injected.sort();
    assert_eq!(injected, ["hold fsync", "hold fsync", "hold write", "pause truncate"]);
    assert!(run.confirms(&["hold", "pause"]) && run.open_faults().is_empty());
    let history = run.history();
    let adds: Vec<u64> =
        history.iter().filter(|event| event.f() == "add").map(|event| event.time_ns()).collect();
    let delayed = adds.chunks_exact(2).filter(|pair| pair[1] - pair[0] >= 200_000_000);
    assert!(delayed.count() >= 2, "{adds:?}");
}

#[test]
fn a_point_of_a_go_server_is_the_same_on_all_nodes_and_in_the_next_run() {
    if !has(&["etcd"]) {
        return;
    }
    let folder = Folder::new();
    let test = "test -t etcd --nodes 3 --rate 50 --time-limit 1s";
    folder.squall(&format!("{test} --points")).code(0);
    let point = point_in(&points(&folder.run()), "fsync", "wal.(*WAL).Save (wal.go:");
    assert!(point.key.starts_with("fsync:wal/N-N.wal:") && point.calls.len() == 3, "{point:#?}");
    folder.write("cut.toml", step(&point.key, r#"fault = "partition@event"; for = "300ms"; hold = "50ms""#));
    folder
        .squall_until(&format!("{test} --schedule cut.toml"), |_| !hits(&folder.latest()).is_empty())
        .code(0);
    let [(kind, hit)] = &hits(&folder.latest())[..] else { panic!("{:?}", folder.latest().faults()) };
    assert_eq!((kind.as_str(), &hit.stack), ("partition", &point.stack));
}

#[test]
fn a_stripped_c_server_has_stacks_also_for_an_ordinary_user() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    let args = "test -t redis -o fsync=always --time-limit 1s --points";
    let squall = folder.own_squall();
    folder.repeated(args, |_| true, |args| ended(folder.unprivileged(&squall).args(args.split(' ')))).code(0);
    let points = points(&folder.run());
    let fsync = point_in(&points, "fsync", "flushAppendOnlyFile");
    assert!(fsync.stack.iter().any(|frame| frame.starts_with("aeMain+")), "{fsync:#?}");
    assert!(point_in(&points, "send", "aeMain").key.starts_with("send:port-6379:"));
    assert_eq!(
        point_in(&points, "rename", "writeAofManifestFile").file,
        "appendonlydir/appendonly.aof.manifest"
    );
}

#[test]
fn the_power_fails_at_a_point_of_a_rust_server_while_it_restarts() {
    if !has_fuse() {
        return;
    }
    let folder = Folder::new();
    let steps = [
        step("fsync:wal#5", r#"fault = "kill@event"; for = "50ms""#),
        step("rename:boot", r#"fault = "power:all"; for = "50ms""#),
    ];
    folder.write("twice.toml", steps.concat());
    let args = "test --nodes 3 --time-limit 2s --schedule twice.toml";
    folder.squall_with_faults(args, &["kill", "power"]).code(0);
    let run = folder.run();
    let [(_, killed), (_, restarting)] = &hits(&run)[..] else { panic!("{:?}", run.faults()) };
    assert_eq!((&killed.node, restarting.file.as_str()), (&restarting.node, "boot"));
    let kill = run.faults().into_iter().find(|event| event.phase == Phase::Injected).unwrap();
    assert_eq!(kill.nodes, std::slice::from_ref(&killed.node));
    let rename = points(&run).into_iter().find(|point| point.key == restarting.key).unwrap();
    assert_eq!((rename.at_startup, rename.hits), (3, 1), "{rename:#?}");
    assert!(rename.at_restart > 0 && rename.stack.len() > 3, "{rename:#?}");
}

/// `restart` waits for the node to answer, and the node's start-up is held for a step that comes after `restart`.
#[test]
fn a_call_that_another_fault_waits_for_continues_and_its_step_is_armed_again() {
    let folder = Folder::new();
    let restart = "[[step]]\nfault = \"restart\"\n";
    let kill = "[[step]]\nat = \"100ms\"\nfault = \"kill\"\nfor = \"300ms\"\n";
    folder.write("busy.toml", step("rename:boot", r#"hold = "10ms""#) + restart + kill);
    folder
        .squall_with_faults("test --nodes 1 --time-limit 4s --schedule busy.toml", &["restart", "hold"])
        .code(0);
    let run = folder.run();
    let injected = run.faults().into_iter().filter(|event| event.phase == Phase::Injected);
    assert_eq!(injected.map(|event| event.fault).collect::<Vec<_>>(), ["restart", "kill", "hold"]);
}

#[test]
fn the_points_of_an_interpreter_differ_by_call_and_file_and_by_the_first_write() {
    if !has(&["python3"]) {
        return;
    }
    let folder = Folder::new();
    folder.write("client.py", include_str!("client.py"));
    folder.write("store.py", include_str!("store.py"));
    let target = r#"
        nodes = 1
        process = [{ name = "store", argv = ["python3", "{folder}/store.py", "{ip}"] }]
        ready = { tcp = 7000 }
        client = { op-sets = ["set"], argv = ["python3", "client.py"] }
    "#;
    folder.write("store.toml", target);
    folder.write("kill.toml", step("rename:numbers#3", r#"fault = "kill@event"; for = "50ms""#));
    let found = folder.squall_finds(&format!("{STORE_TEST} --schedule kill.toml"));
    assert!(found.stdout.contains("crash point rename:numbers: n1 was about to rename"), "{found:#?}");
    let keys: Vec<String> = points(&folder.run()).into_iter().map(|point| point.key).collect();
    assert_eq!(
        keys.join(" "),
        "create:tmpN rename:numbers send:port-7000 unlink:numbers write:tmpN write:tmpN:000000"
    );

    // Regression: hunts missed the write of a log's header among its appends. Each file here gets two writes.
    folder.write("first.toml", step("write:tmpN:000000#2", r#"fault = "kill@event"; for = "50ms""#));
    folder.squall_with_faults(&format!("{STORE_TEST} --schedule first.toml"), &["kill"]).code(0);
    let points = points(&folder.latest());
    let first = point_in(&points, "write", "first write");
    assert_eq!((first.hits, &first.calls), (1, &points[0].calls), "one for each create: {points:#?}");
}

#[test]
fn mistakes_are_explained_before_anything_runs() {
    let folder = Folder::new();
    for (schedule, expected) in [
        (step("sync:wal", r#"hold = "1s""#), "bad.toml:2:8: there is no call `sync`"),
        ("[[step]]\nhold = \"1s\"".to_owned(), "hold delays the call of a crash point"),
        (step("fsync", r#"hold = "1s"; for = "2s""#), "for applies to faults"),
        ("points = \"yes\"".to_owned(), "points must be true or false"),
    ] {
        folder.write("bad.toml", schedule);
        let said = folder.squall("test --schedule bad.toml").code(254);
        assert!(said.stderr.contains(expected), "{said:#?}");
    }
    let said = folder.squall("test -t redis --running 127.0.0.1:1 --points --dry-run").code(254);
    assert!(said.stderr.contains("does not support crash points"), "{said:#?}");
}

#[test]
fn a_fault_is_injected_at_a_point_on_machines_reached_by_ssh() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    in_namespaces("points::a_fault_is_injected_at_a_point_on_machines_reached_by_ssh", || {
        let machines = Machines::start(3);
        machines.folder.write("kill.toml", step("fsync:wal#3", r#"fault = "kill@event"; for = "100ms""#));
        machines
            .squall_with_faults("test --rate 100 --time-limit 1s --schedule kill.toml", &["kill"])
            .code(0);
        let run = machines.folder.latest();
        let [(_, hit)] = &hits(&run)[..] else { panic!("{:?}", run.faults()) };
        assert!(!hit.stack.is_empty() && points(&run).iter().any(|it| it.key == hit.key && it.hits == 1));
    });
}

#[test]
fn a_secret_in_a_file_name_is_hidden_and_its_point_can_still_be_awaited() {
    if !has(&["cc", "python3"]) {
        return;
    }
    let folder = store(&[]);
    let target = std::fs::read_to_string(folder.path().join("store.toml")).unwrap();
    let target = target.replace(r#""{folder}/"#, r#""env", "PASSWORD={password}", "{folder}/"#);
    folder.write("store.toml", target + "options = { password = '' }");
    // The server writes `numbers-1.txt`, so this password appears in a file name and must be redacted there.
    let test = format!("{STORE_TEST} -o password=numbers-");
    folder.squall(&format!("{test} --points")).code(0);
    let point = point_in(&points(&folder.run()), "write", "save_");
    assert!(point.file == "***N.txt" && point.key.starts_with("write:***N.txt:"), "{point:?}");
    std::fs::remove_dir_all(folder.path().join("results")).unwrap();
    folder.write("steps.toml", step(&point.key, "fault = \"kill\"; for = \"100ms\""));
    folder.squall_until(&format!("{test} --schedule steps.toml"), |_| !hits(&folder.run()).is_empty());
    assert_eq!(hits(&folder.run())[0].1.key, point.key);
    assert!(!folder.run().holds("faults.jsonl", ":numbers"));
}
