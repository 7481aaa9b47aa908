//! Notices crashes on a node: processes that end unasked, and log lines that match a pattern.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use memchr::memmem;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use squall_history::Crash;
use squall_history::text::printable;

use super::logs;

/// How much of a log is searched at a time. Of a log that grows faster, only the newest part is searched.
const SEARCH_MAX: u64 = 4 << 20;

/// How far before the end of a log the cause of an exit is looked for. The stacks of all threads may follow a panic.
const CAUSE_MAX: u64 = 1 << 20;

/// How far before the end of a log the message of an expected exit may be.
const MESSAGE_WITHIN: usize = 16 << 10;

/// The number of lines that are quoted, and their greatest length in characters.
const LINES: usize = 3;
const LINE_MAX: usize = 240;

/// An error line further from the end of the log is probably not the cause of the exit.
const ERROR_WITHIN: usize = 30;

/// Further matching lines within this time belong to the same report, such as a panic and its backtrace.
const SAME_REPORT: Duration = Duration::from_secs(1);

/// The most crashes that wait for the controller to fetch them.
const WAITING_MAX: usize = 32;

/// Signals that the kernel or the process itself sends when the program has failed.
const FATAL: [Signal; 6] =
    [Signal::SIGSEGV, Signal::SIGBUS, Signal::SIGILL, Signal::SIGFPE, Signal::SIGABRT, Signal::SIGTRAP];

/// The reply to `crashes`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Noticed {
    /// The crashes since the last request, each with its age in milliseconds.
    pub(crate) crashes: Vec<(u64, Crash)>,
    /// The processes whose logs have lost their middle.
    pub(crate) trimmed: Vec<String>,
}

/// The logs of a node's processes, and the crashes that the controller has not fetched yet.
#[derive(Default)]
pub(super) struct Crashes {
    /// Texts that make a log line a crash. A leading `^` ties one to the start of the line.
    pub(super) patterns: Vec<String>,
    /// Texts that make a log line harmless.
    pub(super) ignore: Vec<String>,
    /// Texts with which a process announces that it exits on purpose.
    pub(super) exit_messages: Vec<String>,
    logs: BTreeMap<String, Log>,
    waiting: Vec<(Instant, Crash)>,
}

struct Log {
    file: File,
    /// Where the output of the process that was started last begins.
    start: u64,
    searched: u64,
    last_match: Option<Instant>,
    is_trimmed: bool,
}

/// Why processes end at the moment, as far as the agent knows.
#[derive(Clone, Copy)]
pub(super) enum Cause {
    /// The agent is not ending them.
    Itself,
    Terminated,
    Killed,
}

/// Whether a process died of a failure of its program.
pub(super) fn is_fatal(status: ExitStatus) -> bool {
    FATAL.iter().any(|&signal| status.signal() == Some(signal as i32))
}

impl Crashes {
    /// A process that writes to this log is about to start.
    pub(super) fn starts(&mut self, name: &str, file: File) {
        self.tend();
        let start = file.metadata().map_or(0, |metadata| metadata.len());
        let is_trimmed = self.logs.get(name).is_some_and(|log| log.is_trimmed);
        self.logs.insert(name.to_owned(), Log { file, start, searched: start, last_match: None, is_trimmed });
    }

    /// Whether there are logs to [`tend`](Crashes::tend).
    pub(super) fn has_logs(&self) -> bool {
        !self.logs.is_empty()
    }

    /// Searches the new lines of each log, and keeps the logs within their limit.
    pub(super) fn tend(&mut self) {
        for (name, log) in &mut self.logs {
            let Ok(length) = log.file.metadata().map(|metadata| metadata.len()) else { continue };
            // The target may have emptied its log.
            let from = log.searched.min(length).max(length.saturating_sub(SEARCH_MAX));
            let mut text = read(&log.file, from, length);
            text.truncate(memchr::memrchr(b'\n', &text).map_or(0, |end| end + 1));
            log.searched = from + text.len() as u64;
            if log.last_match.is_none_or(|last| last.elapsed() > SAME_REPORT)
                && let Some(at) = first_match(&text, &self.patterns, &self.ignore)
            {
                log.last_match = Some(Instant::now());
                self.waiting.push((Instant::now(), crash(name, quoted(&text[at..]))));
            }
            if let Some(removed) = logs::trim(&log.file) {
                let moved = |offset: u64| offset.saturating_sub(removed);
                (log.start, log.searched, log.is_trimmed) = (moved(log.start), moved(log.searched), true);
            }
        }
        self.waiting.truncate(WAITING_MAX);
    }

    /// Records the end of a process. One without a name is the child of another process, whose log it shares.
    pub(super) fn ended(&mut self, name: Option<&str>, status: ExitStatus) {
        self.tend();
        let log = self.logs.iter().find(|(own, _)| name.is_none_or(|name| name == *own));
        let Some((name, log)) = log else { return };
        let length = log.file.metadata().map_or(0, |metadata| metadata.len());
        let text = read(&log.file, log.start.max(length.saturating_sub(CAUSE_MAX)), length);
        let end = &text[text.len().saturating_sub(MESSAGE_WITHIN)..];
        let message = first_match(end, &self.exit_messages, &[]);
        let lines = match first_match(&text, &self.patterns, &self.ignore) {
            Some(at) => quoted(&text[at..]),
            None => last_error(&String::from_utf8_lossy(&text)),
        };
        let mut crash = crash(name, lines);
        let signal =
            |number| Signal::try_from(number).map_or(format!("signal {number}"), |it| it.to_string());
        crash.excused =
            message.and_then(|at| quoted(&end[at..]).into_iter().next()).map(|line| format!("after: {line}"));
        (crash.signal, crash.exit_code) = (status.signal().map(signal), status.code());
        self.waiting.push((Instant::now(), crash));
    }

    /// Hands over what was noticed since the last call.
    pub(super) fn take(&mut self) -> Noticed {
        self.tend();
        let crashes =
            self.waiting.drain(..).map(|(at, crash)| (at.elapsed().as_millis() as u64, crash)).collect();
        let trimmed = self.logs.iter().filter(|(_, log)| log.is_trimmed).map(|(name, _)| name.clone());
        Noticed { crashes, trimmed: trimmed.collect() }
    }
}

fn crash(process: &str, log: Vec<String>) -> Crash {
    let mut crash = Crash::default();
    (crash.process, crash.log) = (process.to_owned(), log);
    crash
}

/// A part of a file; nothing if it cannot be read.
fn read(file: &File, from: u64, to: u64) -> Vec<u8> {
    let mut bytes = vec![0; to.saturating_sub(from) as usize];
    if bytes.is_empty() || file.read_exact_at(&mut bytes, from).is_ok() { bytes } else { Vec::new() }
}

/// The start of the first line that holds a pattern and nothing to ignore.
fn first_match(text: &[u8], patterns: &[String], ignore: &[String]) -> Option<usize> {
    let first = |pattern: &String| {
        let anchored = pattern.strip_prefix('^');
        memmem::find_iter(text, anchored.unwrap_or(pattern)).find_map(|at| {
            let start = memchr::memrchr(b'\n', &text[..at]).map_or(0, |end| end + 1);
            let line = &text[start..memchr::memchr(b'\n', &text[at..]).map_or(text.len(), |end| at + end)];
            let is_ignored = ignore.iter().any(|harmless| memmem::find(line, harmless.as_bytes()).is_some());
            (!is_ignored && (anchored.is_none() || at == start)).then_some(start)
        })
    };
    if text.is_empty() { None } else { patterns.iter().filter_map(first).min() }
}

/// The first lines of a text that are not blank.
fn quoted(text: &[u8]) -> Vec<String> {
    let lines = text.split(|&byte| byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    lines.take(LINES).map(|line| shortened(&String::from_utf8_lossy(line))).collect()
}

/// The last line near the end that reports an error, or else the last lines.
fn last_error(text: &str) -> Vec<String> {
    let last: Vec<&str> =
        text.lines().rev().filter(|line| !line.trim().is_empty()).take(ERROR_WITHIN).collect();
    let with =
        |words: &[&str]| last.iter().find(|line| words.iter().any(|word| line.to_lowercase().contains(word)));
    match with(&["fatal", "panic"]).or_else(|| with(&["error", "exception", "failed"])) {
        Some(line) => vec![shortened(line)],
        None => last.iter().take(LINES).rev().map(|line| shortened(line)).collect(),
    }
}

fn shortened(line: &str) -> String {
    let mut chars = line.trim().chars();
    let head: String = chars.by_ref().take(LINE_MAX).collect();
    format!("{}{}", printable(&head), if chars.next().is_some() { "…" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_with_a_pattern_is_found_unless_it_is_ignored() {
        let texts = |texts: &[&str]| Vec::from_iter(texts.iter().map(|text| (*text).to_owned()));
        let log = b"no panic: fine\nok: BUG 1 (known)\npanic: nil map\n\ngoroutine 1\nBUG 2\nmore\n";
        let found =
            |ignore| quoted(&log[first_match(log, &texts(&["BUG", "^panic: "]), &texts(ignore)).unwrap()..]);
        assert_eq!(found(&[])[0], "ok: BUG 1 (known)");
        assert_eq!(found(&["known"]), ["panic: nil map", "goroutine 1", "BUG 2"]);
    }

    #[test]
    fn the_cause_of_an_exit_is_the_last_error_and_not_the_last_line() {
        assert_eq!(last_error("ERROR old\nERROR bad page\nclosing\nbye\n"), ["ERROR bad page"]);
        assert_eq!(last_error("FATAL bad page\nerror: aborting\n"), ["FATAL bad page"]);
        assert_eq!(last_error("a\nb\n\nc\n\u{1b}d\n"), ["b", "c", "\\u001bd"]);
    }
}
