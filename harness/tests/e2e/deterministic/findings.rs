//! Work on a deterministic finding: repeating it, adding a log line, holding it, shrinking it and hunting for it.

use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_testkit::{has, runs_long_tests};

use super::with_program;
use crate::leftovers::{MARKER, end_marked};
use crate::squall::{Folder, SQUALL, said, until};

/// A stale read on one of three nodes, within about a second.
const BUG: &str = "--deterministic --bug stale-read --nodes 3 --rate 100 --time-limit 10s --interval 500ms";

fn finding() -> (Folder, crate::squall::Said) {
    let folder = Folder::new();
    let said = folder.squall_once(&format!("test {BUG} -n partition:primaries,clock --seed 1")).code(1);
    (folder, said)
}

#[test]
fn a_finding_is_run_twice_and_repeats_from_its_again_line_and_by_rerun() {
    let (folder, found) = finding();
    assert!(found.line("exact").starts_with("a second run was the same: "), "{found:#?}");
    assert_eq!(folder.run().config()["deterministic"]["repeats"].as_bool(), Some(true));

    let again = folder.squall_once(found.line("again").strip_prefix("squall ").unwrap()).code(1);
    assert_eq!(again.line("exact"), found.line("exact"));
    assert_eq!(again.stdout.lines().nth(1), found.stdout.lines().nth(1));

    let rerun = folder.squall_once("rerun --json").code(1).json();
    assert_eq!(rerun["runs"], 1);
    assert_eq!(
        rerun["exact_steps"].as_i64(),
        folder.latest().config()["deterministic"]["steps"].as_integer()
    );
}

#[test]
fn a_finding_says_whether_ordinary_runs_show_it_and_how_to_try_that() {
    if !has(&["python3"]) {
        return;
    }
    let folder = with_program("node.py", include_str!("../maelstrom/node.py"));
    let test = "test --deterministic --bin ./node.py -o arg=same-ids -w unique-ids --nodes 2 --rate 20 --time-limit 1s";
    let found = folder.squall_once(test).code(1);
    let args = found.line("real?").strip_prefix("not yet seen in an ordinary run; to try: squall ").unwrap();
    let tried = folder.squall_finds(&format!("{args} --hits 1 --jobs 1"));
    assert!(tried.line("real?").starts_with("seen in 1 of "), "{tried:#?}");
    assert!(!folder.latest().config().contains_key("deterministic"));
}

/// Ends the processes with this marker, also if the test fails.
struct Marked(String);

impl Drop for Marked {
    fn drop(&mut self) {
        end_marked(&self.0);
    }
}

#[test]
fn hold_at_stops_the_same_history_before_the_bad_read() {
    let (folder, found) = finding();
    let (original, args) = (folder.run(), found.line("debug").strip_prefix("squall ").unwrap());
    let at_s: f64 = args.rsplit(' ').next().unwrap().trim_end_matches('s').parse().unwrap();
    let mut command = folder.command(SQUALL);
    let cleanup = Marked(folder.path().display().to_string());
    command.args(args.split_whitespace()).env(MARKER, &cleanup.0);
    let child = command.stderr(Stdio::null()).spawn().unwrap();
    let held =
        until("a held run", || folder.runs().into_iter().find(|run| run.path("control.sock").exists()));

    let mut states = folder.command(SQUALL);
    states.args(["exec", "n1", "--", "sh", "-c", "grep -h -A8 '^State:.T' /proc/[0-9]*/task/*/status"]);
    let states = until("stopped processes", || {
        Some(crate::squall::ended(&mut states).stdout).filter(|states| states.contains("T (stopped)"))
    });
    assert!(states.contains("TracerPid:\t0") && !states.contains("tracing stop"), "{states}");

    let ops = |run: &crate::squall::RunDir| Vec::from_iter(run.history().iter().map(|event| event.to_op()));
    let before = Vec::from_iter(ops(&original).into_iter().take_while(|op| (op.time_ns as f64) < at_s * 1e9));
    until("the same history", || ops(&held).starts_with(&before).then_some(()));
    assert!(ops(&held).len() < ops(&original).len());

    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    said(child).code(0);
    assert_eq!(folder.run().id(), original.id(), "the held run is removed");
    let late = folder.squall_once("rerun --hold-at 1h").code(254);
    assert!(late.stderr.contains("--hold-at: the run ended at "), "{late:#?}");
}

#[test]
fn shrinking_ends_at_one_run_that_repeats() {
    if !runs_long_tests() {
        return;
    }
    let (folder, _) = finding();
    let shrunk = folder.squall_once("shrink --seed 1 --jobs 2 --for 2m").code(1);
    assert_eq!(shrunk.line("INVALID"), "in a deterministic run");
    let again = folder.squall_once(shrunk.line("again").strip_prefix("squall ").unwrap()).code(1);
    assert!(again.line("exact").starts_with("the same "), "{again:#?}");
}

#[test]
fn the_finding_of_a_hunt_repeats() {
    if !runs_long_tests() {
        return;
    }
    let folder = Folder::new();
    let found = folder
        .squall_once(&format!(
            "hunt {BUG} -w register -n partition:primaries --seed 1 --jobs 1 --trials 0 --for 10m"
        ))
        .code(1);
    let again = folder.squall_once(found.line("again").strip_prefix("squall ").unwrap()).code(1);
    let hashes = Vec::from_iter(folder.runs().iter().map(|run| run.config()["deterministic"].clone()));
    assert!(hashes.len() == 2 && hashes[0] == hashes[1], "{hashes:?}\n{again:#?}");
}

#[test]
fn a_log_line_keeps_the_history_and_a_fix_is_reported_as_a_difference() {
    if !has(&["python3"]) {
        return;
    }
    let source = include_str!("../maelstrom/node.py");
    let folder = with_program("node.py", source);
    let test = "test --deterministic --bin ./node.py -o arg=same-ids -w unique-ids --nodes 2 --rate 20 --time-limit 1s";
    folder.squall_once(test).code(1);

    let change = |old: &str, new: &str| {
        assert!(source.contains(old));
        folder.write("node.py", source.replace(old, new));
    };
    change("ids += 1", "ids += 1; print(time.time(), 'id', ids, file=sys.stderr, flush=True)");
    let logged = folder.squall_once("rerun").code(1);
    assert!(logged.line("exact").starts_with("the same "), "{logged:#?}");
    assert!(folder.latest().holds("nodes/n1/maelstrom.log", " id 1"));

    change("ids if mistake == \"same-ids\" else ", "");
    let fixed = folder.squall_once("rerun --runs 1").code(0);
    assert!(fixed.stderr.contains("differs  with the same seed, step "), "{fixed:#?}");
}
