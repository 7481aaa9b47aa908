//! Tests of the error line, on the output of real programs and on logs that mislead.

use super::*;
use crate::agent::crashes::reports;
use crate::cluster::crashes::PATTERNS;

/// The cause of each report of a process that logs this and exits, and then that of its exit.
fn causes(log: &str) -> Vec<String> {
    let (log, reports) = (log.as_bytes(), reports(log.as_bytes(), &PATTERNS.map(String::from), &[]));
    let end = End { recent: 0, report: reports.last().map(|&at| (at, true)), by_signal: false };
    reports.iter().map(|&at| of_report(log, at)).chain(of_end(log, &end)).collect()
}

#[test]
fn a_report_keeps_its_own_line_unless_it_follows_from_an_earlier_one() {
    let (full, nil) = ("WARN a: no space left on device", "panic: nil map");
    for (log, expected) in [
        (format!("{full}\npanic: b: no space left on device"), full),
        (format!("{full}\n{nil}"), nil),
        (format!("{nil}\nFATAL exiting"), nil),
        ("INFO status:\n  Assertion failed: a".to_owned(), "Assertion failed: a"),
    ] {
        assert_eq!(causes(&log), [expected; 2]);
    }
}

#[test]
fn every_record_of_a_real_death_has_its_root_cause() {
    for sample in include_str!("deaths.txt").split("\n@@ ").skip(1) {
        let (heading, log) = sample.split_once('\n').unwrap();
        let (name, expected) = heading.split_once(": ").unwrap();
        let causes = causes(log);
        assert!(causes[0].contains(expected), "{name}: {causes:#?}");
        assert!(causes.iter().all(|cause| *cause == causes[0]), "{name}: {causes:#?}");
    }
}

#[test]
fn the_output_of_a_program_gives_its_error_wherever_the_runtime_prints_it() {
    let go =
        "\n[signal SIGSEGV]\n\ngoroutine 6 [running]:\nmain.f()\n\t/a.go:9\ncreated by main.main\n\t/a.go:4";
    let frames = "\n    at a\n    at b\n    at c";
    for (before, cause, after) in [
        ("", "panic: runtime error: invalid memory address", go),
        ("", "fatal error: concurrent map writes", go),
        ("/a.js:3\n  x.y\n    ^\n\n", "TypeError: x is undefined", &format!("{frames}\n\nNode.js v20.1.0")),
        ("Exception in thread \"main\" Wrapped\n\tat a\nCaused by: ", "java.io.IOException: full", frames),
        ("", "a.rb:3:in `f': undefined method `y' for nil (NoMethodError)", "\n\tfrom a.rb:5"),
        ("Traceback (most recent call last):\n  File \"a.py\"\n    f()\n", "KeyError: 'n3'", "\ngiving up"),
        ("thread 'main' panicked at a.rs:2:5:\n", "no topology", "\nstack backtrace:\n   0: a\nnote: more"),
        ("", "no topology", "\n"),
    ] {
        let found = of_output(format!("received init\n{before}{cause}{after}").as_bytes()).unwrap();
        assert!(found.contains(cause), "{cause}: {found}");
    }
    assert_eq!(of_output(b"  usage: node ID\n").unwrap(), "usage: node ID");
    assert_eq!(of_output(b"\n \n"), None);
}

#[test]
fn the_errors_of_a_start_are_quoted_once_without_stack_frames_and_advice() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let attempt =
        "chown: not permitted\nError: no password\n    at failHard (a.js:1)\nSee the manual.\nBye\n";
    std::fs::write(&log, attempt.repeat(3)).unwrap();
    assert_eq!(of_start(log.path()), ["Error: no password", "chown: not permitted"]);
}

/// The cause of the end of a process that logs `earlier`, runs on, and logs `recent`.
fn end(earlier: &str, recent: &str, by_signal: bool) -> String {
    let end = End { recent: earlier.len() + 1, report: None, by_signal };
    of_end(format!("{earlier}\n{recent}").as_bytes(), &end).unwrap_or_default()
}

#[test]
fn the_cause_of_an_exit_is_neither_its_consequence_nor_noise() {
    let full = format!("WARN a.log: No space left on device\n{}", "ERROR b: no space left\n".repeat(99));
    let start = format!("ERROR no plugin x\n{}", "loading a table\n".repeat(9));
    for (earlier, recent, expected) in [
        (full.as_str(), "FATAL the log is closed", "WARN a.log: No space left on device"),
        (
            "",
            "[ERROR] page 7 is torn\n[Note] x\n[ERROR] no engine\n[ERROR] Aborting",
            "[ERROR] page 7 is torn",
        ),
        ("", "ERROR bad page\nFATAL cannot start the server, exiting", "ERROR bad page"),
        ("", "ERROR bad page\nERROR dial n2: connection refused\nbye", "ERROR bad page"),
        ("", "\x1b[31mERROR\x1b[0m bad page", "ERROR bad page"),
        ("", "ERROR no plugin x\nINFO one\nINFO two\nERROR bad page\nINFO 0 errors", "ERROR bad page"),
        ("ERROR slow client 1", "ERROR slow client 2\nERROR bad page", "ERROR bad page"),
        ("ERROR slow client", "FATAL cannot connect to n2", "FATAL cannot connect to n2"),
        ("ERROR bad page\nclosing the log", "stopped", "ERROR bad page"),
        ("", "version 3\nepoch 7 is older than 9\nclosing files\nbye", "epoch 7 is older than 9"),
        ("", &format!("{start}epoch 7 is older than 9"), "epoch 7 is older than 9"),
        ("applied 7", "applied 8", ""),
        ("listening", "", ""),
    ] {
        assert_eq!(end(earlier, recent, false), expected, "{earlier}\n{recent}");
    }
    assert_eq!(end("ERROR slow client", "became the leader", true), "");
    assert_eq!(end("", "ERROR bad index", true), "ERROR bad index");
    let report = format!("{}Suspect RAM error?", "used_memory:7\n".repeat(99));
    for caught in ["# Redis 7.2.0 crashed by signal: 11", "[ERROR] mysqld got signal 11 ;"] {
        assert_eq!(end(caught, &report, true), caught);
    }
}

#[test]
fn a_running_node_is_quoted_only_if_it_keeps_logging_an_unusual_error() {
    let refused = "ERROR dial n2: connection refused\n";
    let exception =
        "WARN sync failed\njava.io.IOException: a\n\tat A.b(A.java:1)\nCaused by: X: bad epoch 7\n";
    let broken = "WARN Connection broken\njava.io.EOFException\n\tat A.b(A.java:1)\n";
    for (log, is_silent, expected) in [
        (format!("{refused}ERROR bad index 7\n").repeat(3), false, "ERROR bad index 7"),
        (exception.repeat(3), false, "X: bad epoch 7"),
        ("WARN cannot apply entry 7\nINFO retrying\n".repeat(3), false, "WARN cannot apply entry 7"),
        (format!("ERROR bad index 7\n{}", refused.repeat(9)), true, "ERROR bad index 7"),
        ("ERROR bad index 7\n".to_owned(), false, ""),
        ("ERROR bad index 7\nINFO repaired it\n".to_owned(), true, ""),
        (refused.repeat(9), true, ""),
        (broken.repeat(9), true, ""),
        ("ERROR no metrics for 9\n".repeat(9), true, ""),
        ("INFO 0 errors\n".repeat(9), true, ""),
    ] {
        let line = persistent_error("ERROR no metrics for 1", &log, 0, is_silent);
        assert_eq!(line.unwrap_or_default(), expected, "{log}");
    }
    let during_faults = "ERROR bad index 7\n".repeat(9);
    assert_eq!(persistent_error("", &during_faults, during_faults.len(), false), None);
}

/// Regression: one SIGSEGV of OpenLDAP gave a finding for each line that it happened to log last.
#[test]
fn an_ordinary_line_after_an_error_is_no_cause_of_a_signal() {
    let recent = "ERROR the peer is gone\nentry a\nentry b\nentry c\nentry d\nentry e";
    assert_eq!([end("", recent, false), end("", recent, true)], ["entry e", ""]);
}
