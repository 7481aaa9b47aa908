//! Detects crashes on a node: processes that exit unexpectedly, and log lines that match a pattern.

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

/// The most bytes of a log that are searched at a time. If a log grows faster, only the newest part is searched.
const SEARCH_MAX: u64 = 4 << 20;

/// The number of bytes at the end of a log that are searched for the cause of an exit. It is large because a panic
/// message may be followed by the stacks of all threads.
const CAUSE_MAX: u64 = 1 << 20;

/// An exit counts as intentional if the process logged one of the `exit_messages` at most this long before.
const MESSAGE_WITHIN: Duration = Duration::from_secs(30);

/// The number of lines that are quoted, and their greatest length in characters.
const LINES: usize = 3;
const LINE_MAX: usize = 240;

/// An error more than this many lines before the end of the log is probably not the cause of the exit.
const ERROR_WITHIN: usize = 30;

/// Further matching lines within this time belong to the same report, such as a panic and its backtrace.
const SAME_REPORT: Duration = Duration::from_secs(1);

/// How long the agent waits for the lines that follow a matching line. A runtime writes its report in several calls.
const NEXT_LINES_WITHIN: Duration = Duration::from_millis(250);

/// The maximum number of crashes that are kept until the controller fetches them.
const WAITING_MAX: usize = 32;

/// Signals that the kernel or the process itself sends when the program has failed.
const FATAL: [Signal; 6] =
    [Signal::SIGSEGV, Signal::SIGBUS, Signal::SIGILL, Signal::SIGFPE, Signal::SIGABRT, Signal::SIGTRAP];

/// The reply to `crashes`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct CrashReport {
    /// The crashes since the last request, each with its age in milliseconds.
    pub(crate) crashes: Vec<(u64, Crash)>,
    /// Named processes that exited with an exit code, each with the exit's age in milliseconds. They are listed
    /// separately, because only the controller knows which of them are set-up jobs that are expected to exit.
    pub(crate) exits: Vec<(u64, Crash)>,
    /// The processes whose logs were trimmed in the middle.
    pub(crate) trimmed: Vec<String>,
}

/// The logs of a node's processes, and the crashes that the controller has not fetched yet.
#[derive(Default)]
pub(super) struct Crashes {
    /// Substrings that mark a log line as a crash. A leading `^` anchors the pattern to the start of the line.
    pub(super) patterns: Vec<String>,
    /// Substrings that mark a log line as harmless, even if it matches a pattern.
    pub(super) ignore: Vec<String>,
    /// Substrings of the log lines with which a process announces an intentional exit.
    pub(super) exit_messages: Vec<String>,
    logs: BTreeMap<String, Log>,
    /// Crashes not fetched yet. The flag says whether the entry belongs in [`CrashReport::exits`].
    waiting: Vec<(Instant, Crash, bool)>,
    /// Whether the end of a process was recorded since the last start.
    has_ended: bool,
}

struct Log {
    file: File,
    /// The offset in the log at which the output of the most recently started process begins.
    start: u64,
    /// The id of the session that the most recently started process leads.
    session: i32,
    searched: u64,
    /// The length of the log at the last check.
    length: u64,
    /// The last line that announced an exit, and when it was seen.
    exit_message: Option<(Instant, String)>,
    last_match: Option<Instant>,
    /// The text from the line of the last match on, until it is reported.
    unreported: Vec<u8>,
    is_trimmed: bool,
}

/// The reason why processes are currently exiting, as far as the agent knows.
#[derive(Clone, Copy)]
pub(super) enum Cause {
    /// The agent is not stopping the processes, so they exit by themselves.
    Itself,
    Terminated,
    Killed,
}

/// A process exit that the agent did not request.
pub(super) struct Exit {
    /// The process's name. `None` for an orphan, such as a server that has daemonized.
    pub(super) name: Option<String>,
    pub(super) session: i32,
    pub(super) status: ExitStatus,
    /// Whether no process of the target is left.
    pub(super) is_last: bool,
}

/// Whether a process died of a signal that indicates a program failure, such as SIGSEGV.
pub(super) fn is_fatal(status: ExitStatus) -> bool {
    FATAL.iter().any(|&signal| status.signal() == Some(signal as i32))
}

impl Crashes {
    /// Registers the log of a process that is about to start.
    pub(super) fn starts(&mut self, name: &str, file: File) {
        self.scan(true);
        let start = file.metadata().map_or(0, |metadata| metadata.len());
        let is_trimmed = self.logs.get(name).is_some_and(|log| log.is_trimmed);
        let (session, last_match, unreported, exit_message) = Default::default();
        let log = Log {
            file,
            start,
            session,
            searched: start,
            length: start,
            exit_message,
            last_match,
            unreported,
            is_trimmed,
        };
        self.logs.insert(name.to_owned(), log);
        self.has_ended = false;
    }

    /// Records the session of the process that has just started.
    pub(super) fn leads(&mut self, session: i32, name: &str) {
        self.logs.get_mut(name).into_iter().for_each(|log| log.session = session);
    }

    /// The crashes that the controller has not fetched yet.
    pub(super) fn waiting(&mut self) -> impl Iterator<Item = &mut Crash> {
        self.waiting.iter_mut().map(|(_, crash, _)| crash)
    }

    /// Whether there are logs for [`scan_logs`](Crashes::scan_logs).
    pub(super) fn has_logs(&self) -> bool {
        !self.logs.is_empty()
    }

    /// Searches the new lines of each log, and keeps the logs within their limit.
    pub(super) fn scan_logs(&mut self) {
        self.scan(false);
    }

    /// With `is_final`, a match is reported without waiting for the lines after it.
    fn scan(&mut self, is_final: bool) {
        for (name, log) in &mut self.logs {
            let Ok(length) = log.file.metadata().map(|metadata| metadata.len()) else { continue };
            // The target may have emptied its log.
            let from = log.searched.min(length).max(length.saturating_sub(SEARCH_MAX));
            let mut text = read(&log.file, from, length);
            // An unfinished line is searched once it has stopped growing.
            if std::mem::replace(&mut log.length, length) != length {
                text.truncate(whole_lines(&text).len());
            }
            if let Some(at) = first_match(&text, &self.exit_messages, &[]) {
                log.exit_message = quoted(&text[at..]).into_iter().next().map(|line| (Instant::now(), line));
            }
            log.searched = from + text.len() as u64;
            if !log.unreported.is_empty() {
                log.unreported.extend(&text);
            } else if log.last_match.is_none_or(|last| last.elapsed() > SAME_REPORT)
                && let Some(at) = first_match(&text, &self.patterns, &self.ignore)
            {
                (log.last_match, log.unreported) = (Some(Instant::now()), text[at..].to_vec());
            }
            if let Some(at) = log.last_match.filter(|_| !log.unreported.is_empty())
                && (is_final
                    || quoted(whole_lines(&log.unreported)).len() == LINES
                    || at.elapsed() > NEXT_LINES_WITHIN)
            {
                self.waiting.push((at, crash(name, quoted(&std::mem::take(&mut log.unreported))), false));
            }
            if let Some(removed) = logs::trim(&log.file) {
                let moved = |offset: u64| offset.saturating_sub(removed);
                (log.start, log.searched, log.is_trimmed) = (moved(log.start), moved(log.searched), true);
            }
        }
        self.waiting.truncate(WAITING_MAX);
    }

    /// Records the end of a process.
    pub(super) fn ended(&mut self, exit: &Exit) {
        let Exit { status, is_last, .. } = *exit;
        // Ignore most exits of orphans: servers leave helper processes behind, and these may exit at any time.
        if exit.name.is_none() && !is_fatal(status) && (!is_last || self.has_ended) {
            return;
        }
        self.scan(true);
        // Find the process's log. For an orphan, that is its session's log or, if it has left the session, probably the
        // most recently modified log.
        let likelihood = |(name, log): &(&String, &Log)| {
            let modified = log.file.metadata().and_then(|metadata| metadata.modified()).ok();
            (exit.name.as_ref() == Some(*name), log.session == exit.session, modified)
        };
        let Some((name, log)) = self.logs.iter().max_by_key(likelihood) else { return };
        let length = log.file.metadata().map_or(0, |metadata| metadata.len());
        let text = read(&log.file, log.start.max(length.saturating_sub(CAUSE_MAX)), length);
        let lines = match first_match(&text, &self.patterns, &self.ignore) {
            Some(at) => quoted(&text[at..]),
            None => last_error(&String::from_utf8_lossy(&text)),
        };
        let mut crash = crash(name, lines);
        let signal =
            |number| Signal::try_from(number).map_or(format!("signal {number}"), |it| it.to_string());
        (crash.signal, crash.exit_code) = (status.signal().map(signal), status.code());
        // Only a normal exit or SIGABRT can be intentional.
        let may_be_meant = status.signal().is_none_or(|signal| signal == Signal::SIGABRT as i32);
        let message =
            log.exit_message.as_ref().filter(|(at, _)| may_be_meant && at.elapsed() < MESSAGE_WITHIN);
        crash.excused = message.map(|(_, line)| format!("after: {line}"));
        if status.success() && !is_last {
            crash.excused = Some("while other processes kept running".to_owned());
        }
        self.has_ended |= !status.success() || is_last;
        self.waiting.push((Instant::now(), crash, exit.name.is_some() && status.code().is_some()));
    }

    /// Returns the crashes detected since the last call. After the last call, none is held back.
    pub(super) fn take(&mut self, is_last: bool) -> CrashReport {
        self.scan(is_last);
        let trimmed = self.logs.iter().filter(|(_, log)| log.is_trimmed).map(|(name, _)| name.clone());
        let mut noticed = CrashReport { trimmed: trimmed.collect(), ..CrashReport::default() };
        for (at, crash, is_exit) in self.waiting.drain(..) {
            let list = if is_exit { &mut noticed.exits } else { &mut noticed.crashes };
            list.push((at.elapsed().as_millis() as u64, crash));
        }
        noticed
    }
}

fn crash(process: &str, log: Vec<String>) -> Crash {
    let mut crash = Crash::default();
    (crash.process, crash.log) = (process.to_owned(), log);
    crash
}

/// Reads a byte range of a file. The result is empty if the read fails.
fn read(file: &File, from: u64, to: u64) -> Vec<u8> {
    let mut bytes = vec![0; to.saturating_sub(from) as usize];
    if bytes.is_empty() || file.read_exact_at(&mut bytes, from).is_ok() { bytes } else { Vec::new() }
}

/// The text without an unfinished last line.
fn whole_lines(text: &[u8]) -> &[u8] {
    &text[..memchr::memrchr(b'\n', text).map_or(0, |end| end + 1)]
}

/// The offset of the first line that contains one of `patterns` and none of `ignore`.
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

/// The first non-blank lines of a text, for quoting in a crash report.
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
    printable(&squall_history::text::shortened(line.trim(), LINE_MAX)).into_owned()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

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
            let early = crashes.take(false).crashes;
            assert!(early.is_empty() || begun.elapsed() > NEXT_LINES_WITHIN);
            file.write_all(rest.as_bytes()).unwrap();
            if early.is_empty() {
                assert_eq!(crashes.take(is_last).crashes[0].1.log, expected);
            }
            assert!(crashes.take(true).crashes.is_empty());
        }
    }

    #[test]
    fn the_cause_of_an_exit_is_the_last_error_and_not_the_last_line() {
        assert_eq!(last_error("ERROR old\nERROR bad page\nclosing\nbye\n"), ["ERROR bad page"]);
        assert_eq!(last_error("FATAL bad page\nerror: aborting\n"), ["FATAL bad page"]);
        assert_eq!(last_error("a\nb\n\nc\n\u{1b}d\n"), ["b", "c", "\\u001bd"]);
    }
}
