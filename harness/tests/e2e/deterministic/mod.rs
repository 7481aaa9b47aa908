//! `--deterministic`: the same seed gives the same history.

mod findings;
mod futures;
mod limits;
mod races;
mod runtimes;
mod servers;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use squall_testkit::has_fuse;

use crate::squall::{Folder, RunDir, SQUALL, Said, ended};

/// A small cluster under a light load: waiting costs no real time in a deterministic run, but operations do.
const SMALL: &str = "--nodes 3 --rate 20 --time-limit 4s --interval 700ms";

/// Everything that two equal runs have in common: the hash of the steps, the history and the fault journal.
fn essence(run: &RunDir) -> (String, Vec<squall_checkers::Op>, String) {
    let hash = run.config()["deterministic"]["hash"].to_string();
    (hash, run.history().iter().map(|event| event.to_op()).collect(), run.text("faults.jsonl"))
}

/// Runs a test twice with seed 1, or with as many seeds as `SQUALL_PAIRS` says, and asserts that the two runs of each
/// seed are equal. The second has another environment and another folder for results. Returns the first run's output.
#[track_caller]
fn same_twice(folder: &Folder, args: &str) -> Said {
    let pairs =
        std::env::var("SQUALL_PAIRS").map_or(1, |pairs| pairs.parse().expect("SQUALL_PAIRS is a number"));
    let pair = |seed: u64| {
        let _ = fs::remove_dir_all(folder.results());
        let args = format!("test --deterministic --seed {seed:x} {args}");
        let mut other = folder.command(SQUALL);
        other
            .args(args.split_whitespace())
            .args(["--results", "elsewhere"])
            .env("TERMINAL", "x".repeat(5_000));
        let (second, first) = (ended(&mut other), folder.squall_once(&args));
        assert!(first.code <= 2 && first.code == second.code, "{first:#?}\n{second:#?}");
        let expected = essence(&folder.run());
        assert!(expected.1.len() > 20, "{first:#?}");
        fs::rename(folder.results(), folder.path().join("first")).unwrap();
        fs::rename(folder.path().join("elsewhere"), folder.results()).unwrap();
        assert!(essence(&folder.run()) == expected, "seed {seed:x}:\n{}\n{}", first.stdout, second.stdout);
        fs::remove_dir_all(folder.path().join("first")).unwrap();
        first
    };
    (2..=pairs).for_each(|seed| drop(pair(seed)));
    pair(1)
}

/// A folder with this executable file.
fn with_program(name: &str, text: &str) -> Folder {
    let folder = Folder::new();
    folder.write(name, text);
    fs::set_permissions(folder.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    folder
}

/// A folder in which this command has compiled this source file.
fn compiled(name: &str, source: &str, command: &str) -> Folder {
    let (folder, mut words) = (Folder::new(), command.split(' '));
    folder.write(name, source);
    ended(folder.command(words.next().unwrap()).args(words)).code(0);
    folder
}

#[test]
fn the_reference_kv_repeats_under_network_and_process_faults() {
    let folder = Folder::new();
    same_twice(&folder, &format!("{SMALL} -n partition,packets,kill,pause")).code(0);
    assert!(
        folder.run().confirms(&["partition", "packets", "kill", "pause"]),
        "{:#?}",
        folder.run().faults()
    );
}

#[test]
fn the_reference_kv_repeats_under_clock_and_disk_faults() {
    if has_fuse() {
        let folder = Folder::new();
        same_twice(&folder, &format!("{SMALL} -n clock:fast+clock=both,power,disk:slow-fsync=20ms,term"))
            .code(0);
        assert!(folder.run().confirms(&["clock", "power", "disk", "term"]), "{:#?}", folder.run().faults());
    }
}

#[test]
fn another_seed_gives_another_history_and_no_root_is_needed() {
    let folder = Folder::new();
    let program = folder.own_squall();
    let run = |seed: &str| {
        let args = format!("test --deterministic --nodes 3 --rate 50 --time-limit 1s --json --seed {seed}");
        let said = ended(folder.unprivileged(&program).args(args.split_whitespace())).code(0);
        said.json()["determinism"]["hash"].as_str().unwrap().to_owned()
    };
    assert_ne!(run("1"), run("2"));
}

/// Regression: runs of ZooKeeper differed when other runs had made the ids of its mounts longer.
#[test]
fn the_table_of_mounts_has_the_true_ids_with_a_constant_width() {
    let folder = Folder::new();
    let script = "stat -c %d /tmp; dd if=/proc/self/mountinfo bs=100 status=none; sleep 99";
    let process = format!("{{ name = 'p', argv = ['sh', '-c', '{script}'] }}");
    folder.write(
        "own.toml",
        format!("nodes = 1\nload = [{{ name = 'wait', run = 'sleep 0.1' }}]\nprocess = [{process}]"),
    );
    folder.squall_once("test --deterministic -t own.toml --time-limit 2s --seed 1").code(0);
    let log = folder.run().text("nodes/n1/p.log");
    let (device, table) = log.split_once('\n').unwrap();
    let mounts = Vec::from_iter(table.lines().map(|line| Vec::from_iter(line.split(' '))));
    assert!(mounts.iter().all(|it| it[0].len() == 7 && it[1].len() == 7 && it.contains(&"-")), "{table}");
    let tmp = mounts.iter().rfind(|mount| mount[4] == "/tmp").expect("a private /tmp");
    assert_eq!(tmp[2], format!("0:{:07}", nix::sys::stat::minor(device.parse().unwrap())));
}

/// Regression: runs of MinIO differed, because it reads these files at its start.
#[test]
fn the_statistics_of_the_machine_are_constant_and_have_the_fields_of_the_real_ones() {
    let files = ["meminfo", "vmstat", "stat", "loadavg", "diskstats"];
    let log = |bytes: usize| {
        let folder = Folder::new();
        let reads = files.map(|file| format!("dd if=/proc/{file} bs={bytes} status=none; ")).concat();
        let process = format!("{{ name = 'p', argv = ['sh', '-c', '{reads}sleep 99'] }}");
        folder.write(
            "own.toml",
            format!("nodes = 1\nload = [{{ name = 'wait', run = 'sleep 0.1' }}]\nprocess = [{process}]"),
        );
        folder.squall_once("test --deterministic -t own.toml --time-limit 2s --seed 1").code(0);
        folder.run().text("nodes/n1/p.log")
    };
    let seen = log(100);
    assert_eq!(seen, log(9000));
    let real =
        String::from_iter(files[..3].iter().map(|file| fs::read_to_string(format!("/proc/{file}")).unwrap()));
    for name in real.lines().filter_map(|line| line.split([' ', ':']).next()) {
        assert!(name.starts_with("cpu") || seen.lines().any(|line| line.starts_with(name)), "{name}: {seen}");
    }
}

/// A cut drops segments until it ends, a delay holds each of them, and a reset ends connections.
#[test]
fn network_faults_act_on_the_simulated_connections() {
    let step =
        |at: u32, fault: &str| format!("[[step]]\nat = \"{at}s\"\nfor = \"1s\"\nfault = \"{fault}\"\n");
    let folder = Folder::new();
    let steps =
        [step(1, "packets:delay=40ms@all"), step(3, "partition:{n1|n2|n3}"), step(6, "partition:one+reset")];
    folder.write("faults.toml", steps.concat());
    folder
        .squall_once(
            "test --deterministic --seed 1 --nodes 3 --rate 30 --time-limit 8s --schedule faults.toml",
        )
        .code(0);
    let (history, mut began, mut writes) =
        (folder.run().history(), std::collections::BTreeMap::new(), Vec::new());
    for op in
        history.iter().filter(|event| event.is_client() && event.f() == "write").map(|event| event.to_op())
    {
        let (process, time_ms) = (op.process.to_string(), op.time_ns / 1_000_000);
        match op.kind {
            squall_checkers::Type::Invoke => drop(began.insert(process, time_ms)),
            squall_checkers::Type::Ok => writes.push((began[&process], time_ms)),
            _ => {}
        }
    }
    let begun_in = |from, to| Vec::from_iter(writes.iter().filter(|(began, _)| (from..to).contains(began)));
    let (delayed, later) = (begun_in(1_010, 1_800), begun_in(2_200, 2_900));
    assert!(!delayed.is_empty() && delayed.iter().all(|(began, ended)| ended - began >= 80), "{delayed:?}");
    assert!(!later.is_empty() && later.iter().all(|(began, ended)| ended - began < 40), "{later:?}");
    assert!(writes.iter().all(|(_, ended)| !(3_050..4_000).contains(ended)), "{writes:?}");
    assert!(!begun_in(5_000, 6_000).is_empty(), "the cluster works again after the cut: {writes:?}");
    let resets = folder
        .run()
        .faults()
        .into_iter()
        .filter_map(|event| event.receipt?.measured.remove("connections_reset"));
    assert!(resets.filter_map(|count| count.as_u64()).sum::<u64>() > 0);
}

#[test]
fn a_kill_at_a_crash_point_repeats() {
    let folder = Folder::new();
    let step = "[[step]]\nwhen = \"point:fsync:wal#5\"\nfor = \"300ms\"\nfault = \"kill@event\"\n";
    folder.write("point.toml", step);
    same_twice(&folder, "--nodes 3 --rate 30 --time-limit 1s --schedule point.toml").code(0);
    let hits = Vec::from_iter(folder.run().faults().iter().filter_map(squall_results::PointHit::of));
    assert!(hits.len() == 1 && hits[0].key.starts_with("fsync:wal") && !hits[0].stack.is_empty(), "{hits:?}");
    let points = squall_results::Run::at(folder.run().path("")).points().unwrap();
    assert!(points.iter().any(|point| point.key.starts_with("send:port-7080")), "{points:#?}");
}
