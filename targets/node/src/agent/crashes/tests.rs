//! Tests of the detection of crashes, on real log files.

use std::io::Write as _;

use super::*;

#[test]
fn the_first_line_with_a_pattern_is_found_unless_it_is_ignored() {
    let texts = |texts: &[&str]| Vec::from_iter(texts.iter().map(|text| (*text).to_owned()));
    let log = b"no panic: fine\nok: BUG 1 (known)\npanic: nil map\n\ngoroutine 1\nBUG 2\nmore\n";
    let found = |ignore| quoted(&log[reports(log, &texts(&["BUG", "^panic: "]), &texts(ignore))[0]..]);
    assert_eq!(found(&[])[0], "ok: BUG 1 (known)");
    assert_eq!(found(&["known"]), ["panic: nil map", "goroutine 1", "BUG 2"]);
}

/// Regression: only the first line was quoted if the log was searched between two writes.
#[test]
fn a_report_that_is_written_in_parts_is_quoted_whole_and_never_lost() {
    for (rest, is_last, expected) in [
        ("map\nat a.go:7\nmore\n", false, &["panic: x", "nil map", "at a.go:7"][..]),
        ("map\n", true, &["panic: x", "nil map"]),
        ("", true, &["panic: x", "nil"]),
    ] {
        let mut file = tempfile::tempfile().unwrap();
        let mut crashes = Crashes { patterns: vec!["panic: ".to_owned()], ..Crashes::default() };
        crashes.starts("db", file.try_clone().unwrap());
        file.write_all(b"panic: x\nnil ").unwrap();
        let begun = Instant::now();
        // The second search takes the unfinished line, because it has not grown.
        crashes.scan_logs();
        let early = crashes.take(false, |_| false).crashes;
        assert!(early.is_empty() || begun.elapsed() > NEXT_LINES_WITHIN);
        file.write_all(rest.as_bytes()).unwrap();
        if early.is_empty() {
            assert_eq!(crashes.take(is_last, |_| false).crashes[0].1.log, expected);
        }
        assert!(crashes.take(true, |_| false).crashes.is_empty());
    }
}

#[test]
fn the_cause_of_an_exit_is_the_last_error_and_not_the_last_line() {
    assert_eq!(last_error("ERROR old\nERROR bad page\nclosing\nbye\n"), ["ERROR bad page"]);
    assert_eq!(last_error("FATAL bad page\nerror: aborting\n"), ["FATAL bad page"]);
    assert_eq!(last_error("a\nb\n\nc\n\u{1b}d\n"), ["b", "c", "\\u001bd"]);
}

const HARMLESS: &str = "AssertionError: a negative gauge\n";
const EXIT_1: i32 = 1 << 8;

/// The first quoted line of each crash of a process that logs `earlier`, runs on, logs `last`, and ends with the
/// wait status `status`. The exit comes last.
fn first_lines(earlier: &str, last: &str, status: i32) -> Vec<String> {
    let mut file = tempfile::tempfile().unwrap();
    let patterns = ["^AssertionError", "panic", "Sanitizer: "].map(String::from).into();
    let mut crashes = Crashes { patterns, ..Crashes::default() };
    crashes.starts("db", file.try_clone().unwrap());
    let mut log = |crashes: &mut Crashes, text: &str, time: Instant| {
        let known = crashes.logs["db"].seen.clone();
        file.write_all(text.as_bytes()).unwrap();
        crashes.scan(true);
        let seen = crashes.logs.get_mut("db").unwrap().seen.iter_mut();
        seen.filter(|(name, _)| !known.contains_key(*name)).for_each(|(_, times)| times.0 = time);
    };
    log(&mut crashes, earlier, Instant::now().checked_sub(2 * DIES_WITHIN).unwrap());
    // A time in the future keeps these reports recent on a slow machine.
    log(&mut crashes, last, Instant::now() + Duration::from_secs(3600));
    let status = ExitStatus::from_raw(status);
    crashes.ended(&Exit {
        name: Some("db".to_owned()),
        session: 0,
        status,
        is_last: true,
        is_init: false,
        restart: None,
    });
    let CrashReport { crashes, exits, .. } = crashes.take(true, |_| false);
    assert!(crashes.iter().chain(&exits).last().unwrap().1.is_exit());
    crashes.into_iter().chain(exits).map(|(_, it)| it.log.first().cloned().unwrap_or_default()).collect()
}

/// Regression: an exit quoted the first matching line since the start, so a known finding hid a new crash.
#[test]
fn an_exit_quotes_a_report_only_if_the_process_died_of_it() {
    let (segv, abort) = (Signal::SIGSEGV as i32, Signal::SIGABRT as i32);
    let after = |rest: &str| format!("{HARMLESS}{rest}\n");
    for (earlier, last, status, expected) in [
        (HARMLESS, "fatal: index 7\n".to_owned(), segv, "fatal: index 7"),
        (HARMLESS, "ERROR no space\nbye\n".to_owned(), EXIT_1, "ERROR no space"),
        (HARMLESS, String::new(), abort, ""),
        (HARMLESS, HARMLESS.to_owned(), EXIT_1, ""),
        ("", HARMLESS.to_owned(), segv, ""),
        ("", after("INFO installed signal handlers\nERROR bad index"), segv, "ERROR bad index"),
        ("", after("[FATAL] bad page"), EXIT_1, "[FATAL] bad page"),
        ("", after("panic: nil map"), EXIT_1, "panic: nil map"),
        ("", HARMLESS.to_owned(), EXIT_1, HARMLESS.trim()),
        ("", HARMLESS.to_owned(), abort, HARMLESS.trim()),
        ("", after("got signal 11"), segv, HARMLESS.trim()),
        ("", after("runtime.fatal(0x1)\n\tpanic.go:7"), EXIT_1, HARMLESS.trim()),
    ] {
        assert_eq!(first_lines(earlier, &last, status).last().unwrap(), expected, "{earlier}{last}{status}");
    }
}

/// Regression: a report within a second after another was dropped, and many reports displaced an exit.
#[test]
fn each_distinct_report_is_recorded_and_its_further_lines_are_not() {
    let log =
        format!("{}ERROR: Sanitizer: overflow\n #0 panic\nSUMMARY: Sanitizer: x\n", HARMLESS.repeat(99));
    let overflow = "ERROR: Sanitizer: overflow";
    assert_eq!(first_lines("", &log, EXIT_1), [HARMLESS.trim(), overflow, overflow]);
    assert_eq!(first_lines("", "panicked at a.rs:\nexplicit panic\n", EXIT_1), ["panicked at a.rs:"; 2]);
    let flood = String::from_iter((0..99).map(|length| format!("panic {}\n", "x".repeat(length))));
    assert_eq!(first_lines("", &flood, EXIT_1).len(), WAITING_MAX + 1);
}
