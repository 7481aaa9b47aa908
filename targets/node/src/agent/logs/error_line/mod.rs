//! Chooses the error line of a log: the line that names the cause of a failure. Findings are grouped by it, so it
//! should be the same in all runs that show one bug, and differ between bugs.

mod entries;
#[cfg(test)]
mod tests;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

use squall_history::text::{printable, shortened};

use self::entries::{Entry, entries};
pub(in crate::agent) use self::words::{is_fatal_error, kind};

/// The greatest length of a chosen line, in characters.
const LINE_MAX: usize = 500;

/// The number of bytes at the end of a program's output that [`of_output`] needs.
pub const OUTPUT_MAX: usize = 256 << 10;

/// The most lines that are quoted for a process that did not start.
const START_LINES: usize = 5;

/// An error more than this many entries before the end of a log is probably not the cause of the failure.
const ERROR_WITHIN: usize = 30;

/// The number of entries before its last seconds in which a process may have logged a line and gone on.
const EARLIER_MAX: usize = 2000;

/// A process that has logged this many entries about other things has got over an error.
const MOVED_ON: usize = 5;

/// How often a node that stays up must log an error for that to be the reason why it does not serve.
const REPEATS: usize = 3;

/// Messages of Rust panics that merely follow from an earlier panic.
const AFTER_PANIC: [&str; 6] = [
    "PoisonError",
    "JoinError::Panic",
    "Any { .. }",
    "a scoped thread panicked",
    "panic in a function that cannot unwind",
    "panic in a destructor",
];

/// The end of a process, with offsets into its log.
pub(in crate::agent) struct End {
    /// The start of the lines that it wrote in its last seconds.
    pub(in crate::agent) recent: usize,
    /// The start of its last report, such as a panic, and whether it may have died of that.
    pub(in crate::agent) report: Option<(usize, bool)>,
    pub(in crate::agent) by_signal: bool,
}

/// The cause of the report, such as a panic, that has a line at the offset `at`.
pub(in crate::agent) fn of_report(log: &[u8], at: usize) -> String {
    let entries = entries(log);
    let nth = entries.iter().rposition(|entry| entry.start <= at);
    match nth.filter(|&nth| entries[nth].start == at || entries[nth].is_trace()) {
        Some(nth) => quoted(&reported(&entries, nth)),
        // The line is merely indented, or the start of its report is cut off.
        None => quoted(String::from_utf8_lossy(&log[at.min(log.len())..]).lines().next().unwrap_or_default()),
    }
}

/// The reason why a process has ended. `None` if its log gives none.
pub(in crate::agent) fn of_end(log: &[u8], end: &End) -> Option<String> {
    let all = entries(log);
    let after = end.report.map_or(0, |(at, _)| all.partition_point(|entry| entry.start <= at));
    let later = &all[after..];
    if let Some((at, true)) = end.report
        && !later.iter().any(|entry| entry.is_fatal() && entry.may_name_cause())
    {
        return Some(of_report(log, at));
    }
    // A handler of the signal may have written a long report after this line.
    if let Some(caught) = later.iter().rfind(|entry| end.by_signal && entry.is_caught_signal()) {
        return Some(quoted(&caught.head));
    }
    let (earlier, recent) = later.split_at(later.partition_point(|entry| entry.start < end.recent));
    let earlier = &earlier[earlier.len().saturating_sub(EARLIER_MAX)..];
    // The last thing that a process wrote before a signal hit it is a matter of chance, unless it is an error.
    let last_words = || last_words(earlier, recent).filter(|_| !end.by_signal);
    let error = last_error(earlier, recent).filter(|entry| !end.by_signal || entry.is_error());
    let cause = full_disk(&all).or_else(|| error.or_else(last_words).map(Entry::root_cause));
    cause.as_deref().map(quoted)
}

/// The error line of a program that has failed, if the times of its lines are unknown. `None` if it wrote nothing.
pub fn of_output(output: &[u8]) -> Option<String> {
    let last_line = || String::from_utf8_lossy(output).trim_end().lines().next_back().map(quoted);
    of_end(output, &End { recent: 0, report: None, by_signal: false }).or_else(last_line)
}

/// The error line of a process that did not start, followed by its first other errors, which may have led to it.
pub fn of_start(log: &Path) -> Vec<String> {
    let mut output = Vec::new();
    // A log that cannot be read has no lines to quote.
    let _ = File::open(log).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(OUTPUT_MAX as u64)))?;
        file.read_to_end(&mut output)
    });
    let entries = entries(&output);
    let others = entries.iter().filter(|entry| entry.is_complaint()).map(|entry| quoted(&entry.root_cause()));
    let mut seen = BTreeSet::new();
    of_output(&output)
        .into_iter()
        .chain(others)
        .filter(|line| seen.insert(kind(line)))
        .take(START_LINES)
        .collect()
}

/// The error that keeps a running process from serving. `healthy` is the output of processes that did serve, `log` the
/// process's own since the first fault, and `healed` the offset in it at which all faults were over. The error must
/// repeat after that, or be the last thing that a process has logged that `is_silent` to clients.
pub fn persistent_error(healthy: &str, log: &str, healed: usize, is_silent: bool) -> Option<String> {
    let usual = kinds(&entries(healthy.as_bytes()));
    let all = entries(log.as_bytes());
    let unusual = all.iter().filter(|entry| entry.may_name_cause() && !usual.contains(&entry.kind()));
    let unusual = Vec::from_iter(unusual);
    let complaints = unusual.iter().filter(|entry| entry.start >= healed && entry.is_complaint());
    let mut counts = BTreeMap::<String, usize>::new();
    complaints.clone().for_each(|entry| *counts.entry(entry.kind()).or_default() += 1);
    let repeated = complaints.filter(|entry| counts[&entry.kind()] >= REPEATS);
    let last = unusual.last().filter(|entry| is_silent && entry.is_marked_error());
    let error = repeated.min_by_key(|entry| (!entry.is_trace(), !entry.is_error())).or(last)?;
    let first = error.full_disk().and_then(|_| full_disk(&all));
    Some(quoted(&first.unwrap_or_else(|| error.root_cause())))
}

/// The cause of the `nth` entry, which is a report. It may lie in an earlier entry.
fn reported(entries: &[Entry<'_>], nth: usize) -> String {
    let (earlier, report) = (&entries[..nth], &entries[nth]);
    if let Some(first) = report.full_disk().and_then(|_| full_disk(entries)) {
        return first;
    }
    let follows_panic = |entry: &Entry<'_>| AFTER_PANIC.iter().any(|it| entry.root_cause().contains(it));
    if follows_panic(report)
        && let Some(first) = earlier.iter().rposition(|entry| entry.is_rust_panic() && !follows_panic(entry))
    {
        return reported(entries, first);
    }
    // A location in the standard library says nothing about the program.
    let is_in_library =
        report.is_rust_panic() && ["/rustc/", " library/"].iter().any(|it| report.head.contains(it));
    let error = earlier.last().filter(|entry| is_in_library && entry.is_error() && entry.may_name_cause());
    error.filter(|entry| !entry.is_rust_panic()).unwrap_or(report).root_cause()
}

/// The first sign of a full disk. All later errors may follow from it.
fn full_disk(entries: &[Entry<'_>]) -> Option<String> {
    entries.iter().find_map(Entry::full_disk)
}

/// The error with which a process has given up: its last fatal error or exception, or else the first of the errors that
/// it logged in a row.
fn last_error<'a, 'b>(earlier: &[Entry<'b>], recent: &'a [Entry<'b>]) -> Option<&'a Entry<'b>> {
    let survived = kinds(earlier);
    let told = Vec::from_iter(recent.iter().filter(|entry| !entry.is_farewell()));
    let told = &told[told.len().saturating_sub(ERROR_WITHIN)..];
    // An error that is usually harmless counts only if nothing follows it.
    let counts = |at: usize| {
        let entry = told[at];
        let is_last = at + 1 == told.len() && (entry.is_fatal() || entry.is_trace());
        entry.is_error() && (is_last || !entry.is_noise() && !survived.contains(&entry.kind()))
    };
    let errors = Vec::from_iter((0..told.len()).filter(|&at| counts(at)));
    let row = errors.chunk_by(|one, next| next - one <= 2).next_back()?;
    let is_strong = |&&at: &&usize| told[at].is_fatal() || told[at].is_trace() && at >= row[0];
    if let Some(&at) = errors.iter().rfind(is_strong) {
        return Some(told[at]);
    }
    let later = &told[row[row.len() - 1] + 1..];
    let has_moved_on = later.len() >= MOVED_ON && later.last().is_some_and(|entry| !entry.is_routine());
    Some(if has_moved_on { later[later.len() - 1] } else { told[row[0]] })
}

/// For a process that logged no error at its end: an error shortly before it began to shut down, or else its last line,
/// unless it had logged that before and gone on.
fn last_words<'a, 'b>(earlier: &'a [Entry<'b>], recent: &'a [Entry<'b>]) -> Option<&'a Entry<'b>> {
    let survived = kinds(earlier);
    match recent.iter().rfind(|entry| !entry.is_farewell()) {
        Some(last) if !survived.contains(&last.kind()) => Some(last),
        _ => {
            let told = earlier.iter().rev().filter(|entry| entry.may_name_cause());
            told.take(MOVED_ON).find(|entry| entry.is_error())
        }
    }
}

fn kinds(entries: &[Entry<'_>]) -> BTreeSet<String> {
    entries.iter().map(Entry::kind).collect()
}

fn quoted(line: &str) -> String {
    printable(&shortened(line.trim(), LINE_MAX)).into_owned()
}
