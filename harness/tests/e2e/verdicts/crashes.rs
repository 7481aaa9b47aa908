//! A crash is a finding, unless a fault explains it or the target file allows it.

use squall_checkers::history::Crash;
use squall_testkit::{has, has_fuse};

use super::{RUN, misbehaving, until_misbehaved};
use crate::squall::{Folder, Said};

fn run(folder: &Folder, args: &str) -> Said {
    until_misbehaved(folder, &format!("{RUN} {args}"))
}

/// Regression: the crashed node was restarted by the next kill fault, and the run was valid.
#[test]
fn a_node_that_dies_of_a_signal_is_a_finding_with_its_cause() {
    if !has(&["python3"]) {
        return;
    }
    let folder = misbehaving("");
    folder.write("late.toml", "step = [{ at = '1500ms', for = '200ms', fault = 'kill:all' }]");
    let said = run(&folder, "-o mode=segfault --schedule late.toml").code(1);
    assert!(said.stdout.contains(": db on n1 died of SIGSEGV at "), "{said:#?}");
    assert!(said.stdout.contains("\n  db.log says: ERROR index out of range in apply()\n"), "{said:#?}");
    assert!(folder.run().holds("report.html", "<code>ERROR index out of range in apply()</code>"));
    let report = folder.run().text("report.html");
    assert!(report.contains(">db on n1 died of") && !report.contains("Db on") && !report.contains("Db.log"));
    assert!(!report.contains("1 operation of the witness"));
    assert_eq!(said.line("next"), "squall explain crash");
    crate::agreement::assert_all_agree(&folder.run().path(""));
}

#[test]
fn log_lines_and_exits_are_findings_as_the_target_file_says() {
    if !has(&["python3"]) {
        return;
    }
    for (mode, table, finding) in [
        ("panic", "", Some("thread 'gc' panicked at src/gc.rs:7:1: | no such page \\u001b[2J")),
        ("custom", "patterns = ['^checksum mismatch']", Some("db on n1 logged a crash at ")),
        ("exit", "", Some("db on n1 exited with code 75 at ")),
        ("segfault", "exit-messages = ['index out of range']", Some("died of SIGSEGV")),
        ("exit", "exit-codes = [75]", None),
        ("exit", "exit-messages = ['lost the lease']", None),
    ] {
        let said = run(&misbehaving(&format!("[crashes]\n{table}")), &format!("-o mode={mode}"));
        assert_eq!(said.code == 1, finding.is_some(), "{table}: {said:#?}");
        assert!(
            said.stdout.contains(finding.unwrap_or_default()) && !said.stdout.contains('\u{1b}'),
            "{said:#?}"
        );
    }
    let folder = misbehaving("[crashes]\nignore = [\"thread 'gc'\"]");
    let has_logged = |_: &Said| folder.latest().holds("nodes/n1/db.log", "panicked");
    assert!(has_logged(&folder.squall_until(&format!("{RUN} -o mode=panic"), has_logged).code(0)));
}

#[test]
fn a_server_in_the_background_or_behind_a_wrapper_is_watched_too() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    if !has(&["python3"]) {
        return;
    }
    let idle = "{ name = 'a', argv = ['sleep', '1000'] }, ";
    for (others, script, mode, finding) in [
        ("", "python3 \"$@\" &", "exit", "db on n1 exited with code 75"),
        (idle, "python3 \"$@\" &", "segfault", "db on n1 died of SIGSEGV"),
        (idle, "python3 \"$@\"; echo stopped", "segfault", "Segmentation fault"),
    ] {
        let folder = misbehaving("");
        let target = std::fs::read_to_string(folder.path().join("db.toml")).unwrap();
        let wrapped = format!("{others}{{ name = 'db', argv = ['sh', '-c', '{script}', 'sh',");
        folder.write("db.toml", target.replace(r#"{ name = "db", argv = ["python3","#, &wrapped));
        let said = run(&folder, &format!("-o mode={mode}")).code(1);
        assert!(said.stdout.contains(finding), "{said:#?}");
    }
}

#[test]
fn a_node_that_stops_at_a_disk_error_is_right() {
    if !has_fuse() {
        return;
    }
    let folder = Folder::new();
    folder.write("disk.toml", "step = [{ at = '200ms', for = '1h', fault = 'disk:eio-fsync=100%@n1' }]");
    let crashes = || Crash::all(&folder.latest().history());
    let args = "test -q --nodes 3 --rate 100 --time-limit 2s --schedule disk.toml";
    folder.squall_until(args, |_| !crashes().is_empty()).code(0);
    assert_eq!(crashes()[0].1.excused.as_deref(), Some("under the fault disk"));
}

/// Regression: healing set the monotonic clock back by an hour, so etcd's timers stalled and no leader was elected.
#[test]
fn etcd_elects_a_leader_after_its_monotonic_clock_was_ahead() {
    if has(&["etcd"]) {
        let folder = Folder::new();
        let steps = "step = [{ at = '500ms', for = '1s', fault = 'clock:offset=1h+clock=both@all' },
                             { at = '2s', for = '1s', fault = 'kill:primaries' }]";
        folder.write("steps.toml", steps);
        let args = "test -q -t etcd --nodes 3 --rate 50 --time-limit 4s --schedule steps.toml";
        folder.squall_with_faults(args, &["clock", "kill"]).code(0);
    }
}
