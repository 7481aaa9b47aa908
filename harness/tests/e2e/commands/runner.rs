//! Commands that run tests in child processes: time limits, signals, errors, and the defaults that a child gets.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::squall::{Folder, SQUALL, Said, ended, said};

/// A system that never becomes ready, so that its run waits for a day.
const HANGS: &str = r#"
nodes = 1
[[process]]
name = "db"
argv = ["sleep", "86400"]
[ready]
tcp = 7000
within = "24h"
[client]
op-sets = ["register", "set"]
argv = ["cat"]
"#;

fn with_timeout(folder: &Folder, timeout: &str, args: &str) -> Said {
    ended(folder.command(SQUALL).env("SQUALL_RUN_TIMEOUT", timeout).args(args.split(' ')))
}

#[test]
fn a_hung_run_does_not_hang_a_suite() {
    let folder = Folder::new();
    folder.write("hangs.toml", HANGS);
    folder.write("own.toml", "target = \"hangs.toml\"\nworkload = [\"register\", \"set\"]");
    let tests = with_timeout(&folder, "2s", "suite own.toml --jobs 1 --json").code(1).json();
    for test in [&tests[0], &tests[1]] {
        assert_eq!(test["verdicts"][0], "it was still running after 2 s", "{tests:#}");
    }
    let refused = with_timeout(&folder, "soon", "suite own.toml").code(254);
    assert!(refused.stderr.contains("SQUALL_RUN_TIMEOUT=soon"), "{refused:#?}");
}

#[test]
fn a_hung_run_does_not_hang_a_comparison() {
    let folder = Folder::new();
    folder.write("hangs.toml", HANGS);
    let said = with_timeout(&folder, "2s", "compare hangs.toml -n none").code(4);
    assert!(said.stderr.contains("hangs.toml, staleness: it was still running after 2 s"), "{said:#?}");
}

#[test]
fn the_error_of_a_child_is_the_error_of_a_comparison() {
    let said = Folder::new().squall("compare raft -n kil").code(4);
    assert!(said.stderr.contains("error: raft, staleness: ") && said.stderr.contains("`kill`"), "{said:#?}");
}

#[test]
fn a_system_without_sets_is_compared_by_its_registers() {
    let has =
        |design: &squall_refkv::catalog::Design, op_set| design.promises.iter().any(|own| own.0 == op_set);
    let design =
        squall_refkv::catalog::DESIGNS.iter().find(|design| has(design, "register") && !has(design, "set"));
    let folder = Folder::new();
    let compare = format!("compare {} --nodes 3 -n none --time-limit 1s --json", design.unwrap().name);
    let measured = folder.squall(&compare).code(0).json();
    assert!(measured[0]["elements"].is_null(), "{measured:#}");
    assert_eq!(measured[0]["runs"][0], folder.run().id());
}

#[test]
fn an_interrupted_comparison_keeps_its_run_and_nohup_protects_it() {
    let folder = Folder::new();
    let compare = "compare raft --nodes 1 -n none --time-limit 10m";
    let child = folder.command("nohup").arg(SQUALL).args(compare.split(' ')).spawn().unwrap();
    let run = folder.run_with("squall.log", "running");
    let pid = Pid::from_raw(child.id() as i32);
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
    assert_eq!(u64::from_str_radix(ignored.trim(), 16).unwrap() & 1, 1, "SIGHUP is still ignored");
    kill(pid, Signal::SIGINT).unwrap();
    said(child).code(130);
    assert!(run.path("verdict.json").is_file());
    assert_eq!(run.config()["cut_off"].as_bool(), Some(true));
}

/// Regression: a flag that equalled the built-in default was replaced in a rerun by the value from `squall.toml`.
#[test]
fn a_rerun_repeats_the_run_whatever_the_defaults_are_now() {
    let folder = Folder::new();
    folder.squall("test --nodes 1 --time-limit 1s").code(0);
    folder.write("squall.toml", "[test]\nconcurrency = \"none\"\n");
    assert_eq!(folder.squall("rerun --runs 1 --json").code(0).json()["runs"], 1);
}

/// On a busy machine, a 1 s run in a suite or a rerun may have too few operations. The test helpers must then repeat
/// it, so the summary always lists this test.
#[test]
fn the_tests_repeat_a_suite_or_a_rerun_that_is_too_short_for_a_verdict() {
    let folder = Folder::new();
    folder.write("own.toml", "workload = 'unique-ids'\nnodes = 1\nrate = 5\ntime-limit = \"1s\"\nseed = 1");
    folder.squall("suite own.toml").code(0);
    folder.squall_once("test -w unique-ids --nodes 1 --rate 5 --time-limit 1s --seed 7f3a0000").code(2);
    folder.squall("rerun 7f3a --runs 1 --seed 1").code(0);
}
