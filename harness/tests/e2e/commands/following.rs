//! `squall check -` watches a history that is still being written.

use std::io::Write as _;
use std::process::Stdio;
use std::time::Duration;

use super::cli::{READ, WRITTEN};
use crate::squall::{Folder, SQUALL, Said, said};

/// Checks these pieces of input, with a pause after each that is long enough for a check.
fn check(pieces: &[String], stays_open: bool) -> Said {
    check_with_limit(pieces, stays_open, "1GiB")
}

/// Like [`check`], where a history that takes more memory than `limit` is long.
fn check_with_limit(pieces: &[String], stays_open: bool, limit: &str) -> Said {
    let folder = Folder::new();
    let mut squall = folder.command(SQUALL);
    squall.args(["check", "-"]).env("SQUALL_LONG_HISTORY", limit);
    let mut child = squall.stdin(Stdio::piped()).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    for piece in pieces {
        input.write_all(piece.as_bytes()).unwrap();
        std::thread::sleep(Duration::from_millis(800));
    }
    let _open = stays_open.then_some(input);
    said(child)
}

fn event(process: u32, kind: &str, f: &str, value: &str, time: u64) -> String {
    format!("{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value},\"time\":{time}}}\n")
}

/// A write of each key and a read that overlaps it.
fn rounds(keys: std::ops::Range<u64>, read: u32) -> String {
    let round = |key| {
        let (written, seen) = (format!("[{key},1]"), format!("[{key},{read}]"));
        event(0, "invoke", "write", &written, 4 * key)
            + &event(1, "invoke", "read", &format!("[{key},null]"), 4 * key + 1)
            + &event(1, "ok", "read", &seen, 4 * key + 2)
            + &event(0, "ok", "write", &written, 4 * key + 3)
    };
    keys.map(round).collect()
}

#[test]
fn a_violation_is_reported_while_the_input_is_open() {
    let said = check(&[format!("{WRITTEN}{READ}"), READ.replace('3', "4") + "{\"proc"], true).code(1);
    assert!(said.stdout.contains("the verdict covers its first 6 events"), "{said:#?}");
}

#[test]
fn a_violation_late_in_a_long_input_is_reported() {
    let pieces = [rounds(0..6000, 1), rounds(6000..20_000, 1), rounds(20_000..20_001, 2)];
    let said = check(&pieces, true).code(1);
    assert!(said.stdout.contains("the verdict covers its first 80,004 events"), "{said:#?}");
}

/// Together, the pauses are longer than the watch ever waits for its next check, so it begins before the input ends.
#[test]
fn a_long_input_is_judged_in_parts() {
    let valid = [rounds(0..6000, 1), rounds(6000..20_000, 1), rounds(20_000..40_000, 1)];
    let said = check_with_limit(&valid, false, "256KiB").code(0);
    assert!(said.stdout.contains("80,000 operations, checked in parts"), "{said:#?}");

    let invalid = [&valid[..], &[rounds(40_000..40_001, 2)]].concat();
    let said = check_with_limit(&invalid, true, "256KiB").code(1);
    assert!(said.stdout.contains("80,002 operations, checked in parts"), "{said:#?}");
    assert!(said.stdout.contains("the verdict covers its first 160,004 events"), "{said:#?}");
}

#[test]
fn a_malformed_line_is_named_while_the_input_is_open() {
    for keys in [2, 9000] {
        let said =
            check(&[rounds(0..keys, 1), "{\"process\":}\n".to_owned() + &rounds(keys..keys + 1, 1)], true);
        assert!(said.stderr.contains(&format!("standard input:{}:", 4 * keys + 1)), "{said:#?}");
        said.code(254);
    }
}

#[test]
fn a_valid_input_is_judged_to_its_end() {
    let whole = rounds(0..9000, 1);
    let (first, second) = whole.split_at(1_500_001);
    let said = check(&[first.to_owned(), second.to_owned()], false).code(0);
    assert!(said.stdout.contains("18,000 operations") && !said.stdout.contains("still open"), "{said:#?}");
}

#[test]
fn the_files_of_clients_that_arrive_one_by_one_are_judged_together() {
    let reader = event(1, "invoke", "read", "null", 30) + &event(1, "ok", "read", "3", 40);
    let writer = event(0, "invoke", "write", "3", 10) + &event(0, "ok", "write", "3", 20);
    check(&[reader, writer], false).code(0);
}

#[test]
fn an_open_write_may_still_explain_a_read() {
    let first = event(0, "invoke", "write", "1", 1)
        + &event(0, "ok", "write", "1", 2)
        + &event(0, "invoke", "write", "null", 3)
        + &event(1, "invoke", "read", "null", 4)
        + &event(1, "ok", "read", "7", 5);
    let said = check(&[first, event(0, "ok", "write", "7", 6)], false);
    assert!(!said.stdout.contains("still open"), "{said:#?}");
    said.code(0);
}

#[test]
fn a_counter_is_not_judged_before_its_final_reads_could_choose_the_model() {
    let stale = event(0, "invoke", "add", "1", 1)
        + &event(0, "ok", "add", "1", 2)
        + &event(1, "invoke", "read", "null", 3)
        + &event(1, "ok", "read", "0", 4);
    let last = event(1, "invoke", "read", "null", 5) + &event(1, "ok", "read", "1", 6);
    check(&[stale, last.replace('}', ",\"final?\":true}")], false).code(0);
}
