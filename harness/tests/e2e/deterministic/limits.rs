//! The system calls that are simulated, and the messages for everything that is not.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_testkit::has;

use super::{same_twice, with_program};
use crate::squall::{Folder, SQUALL, ended, said, until};

const ECHO: &str = "--bin ./calls.py -w echo --nodes 1 --rate 20 --time-limit 1s -o arg=";

fn node_or_skip() -> Option<Folder> {
    has(&["python3"]).then(|| with_program("calls.py", include_str!("calls.py")))
}

/// Runs the node's checks without the supervisor, to show that they describe the kernel.
fn assert_passes_on_linux(folder: &Folder, argument: &str) {
    let said = folder.squall(&format!("test {ECHO}{argument}"));
    assert!(folder.latest().holds("nodes/n1/maelstrom.log", "all checks passed"), "{said:#?}");
}

#[test]
fn files_and_sockets_behave_as_in_the_kernel_in_rare_cases_too() {
    let Some(folder) = node_or_skip() else { return };
    let program = with_program("linux.py", concat!("#!/usr/bin/env python3\n", include_str!("linux.py")));
    std::fs::copy(program.path().join("linux.py"), folder.path().join("linux.py")).unwrap();
    let argument = format!("{}/linux.py", folder.path().display());
    same_twice(&folder, &format!("{ECHO}{argument}")).code(0);
    assert!(folder.run().holds("nodes/n1/maelstrom.log", "all checks passed"));
    assert_passes_on_linux(&folder, &argument);
}

/// The node's program performs the checks, and exits if one fails.
#[test]
fn waits_timers_signals_and_sockets_behave_as_in_the_kernel() {
    let Some(folder) = node_or_skip() else { return };
    same_twice(&folder, &format!("{ECHO}checks")).code(0);
    assert!(folder.run().holds("nodes/n1/maelstrom.log", "all checks passed"));
    assert_passes_on_linux(&folder, "ordinary-checks");
}

/// These checks are in C, because Python restarts interrupted calls itself and cannot read the time stamp counter.
#[test]
fn signals_interrupt_calls_and_the_time_stamp_counter_runs_as_on_a_real_machine() {
    let Some(folder) = node_or_skip() else { return };
    folder.write("calls.c", include_str!("calls.c"));
    ended(folder.command("cc").args(["-Wall", "-Werror", "-pthread", "calls.c", "-o", "calls"])).code(0);
    folder.squall_once(&format!("test --deterministic {ECHO}{}/calls", folder.path().display())).code(0);
    assert!(folder.run().holds("nodes/n1/maelstrom.log", "all checks passed"));
    assert_passes_on_linux(&folder, &format!("{}/calls", folder.path().display()));
}

#[test]
fn a_finding_that_does_not_repeat_is_not_called_deterministic() {
    let Some(folder) = node_or_skip() else { return };
    let said = folder.squall_once(&format!("test --deterministic {ECHO}true-randomness")).code(1);
    assert!(
        said.line("warning  This run is not deterministic.").starts_with("In a second run, step "),
        "{said:#?}"
    );
    assert!(said.stdout.contains("`n1 python3 thread 1: ") && !said.stdout.contains("\nexact"), "{said:#?}");
    assert!(said.line("often?").starts_with("squall rerun "));
}

#[test]
fn calls_that_do_not_reach_the_kernel_get_warnings_and_udp_under_network_faults_is_a_doubt() {
    let Some(folder) = node_or_skip() else { return };
    let said = folder.squall_once(&format!("test --deterministic {ECHO}unsupported")).code(0);
    for warning in ["python3 asked for io_uring, ", "control of the clock", "system call 103"] {
        assert!(said.stdout.contains(warning), "{said:#?}");
    }
    let cut = format!("test --deterministic {ECHO}unsupported -n partition:clients --interval 200ms");
    folder.squall_once(&cut).code(2).says("python3 uses UDP port 5353");
}

#[test]
fn a_thread_that_computes_for_long_is_preempted_and_the_run_prints_its_progress() {
    let Some(folder) = node_or_skip() else { return };
    let said = folder.squall_once(&format!("test --deterministic {ECHO}compute")).code(0);
    assert!(said.stdout.contains("n1 python3 thread 1 computed for 5 s without waiting"), "{said:#?}");
    assert!(said.stderr.contains(" s of virtual time after "), "{said:#?}");
}

#[test]
fn a_wait_that_is_not_simulated_is_an_error() {
    let Some(folder) = node_or_skip() else { return };
    let said = folder.squall_once(&format!("test --deterministic {ECHO}block")).code(3);
    assert!(said.stderr.contains("n1 python3 thread 1 has waited for 5 s in system call 257"), "{said:#?}");
}

#[test]
fn an_interrupted_run_is_stored_and_summarized() {
    let folder = Folder::new();
    let args = "test --deterministic --nodes 3 --rate 50 --time-limit 1h -n partition --interval 1s";
    let child = folder.command(SQUALL).args(args.split_whitespace()).spawn().unwrap();
    until("a fault", || folder.runs().iter().any(|run| run.holds("faults.jsonl", "healed")).then_some(()));
    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    let said = said(child).code(130);
    assert!(
        said.stdout.contains("The run was interrupted") && folder.run().open_faults().is_empty(),
        "{said:#?}"
    );
}
