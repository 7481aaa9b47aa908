//! Detects crashes on a node: processes that exit unexpectedly, and log lines that match a pattern.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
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
use super::logs::error_line::{self, End, is_fatal_error};

/// The most bytes of a log that are searched at a time. If a log grows faster, only the newest part is searched.
const SEARCH_MAX: u64 = 4 << 20;

/// The number of bytes at the end of a log that are searched for the cause of an exit. It is large because a panic
/// message may be followed by the stacks of all threads.
const CAUSE_MAX: u64 = 1 << 20;

/// The number of bytes before and after a logged report that are searched for its cause.
const CONTEXT: u64 = 64 << 10;

/// The lines that a process wrote at most this long before its end are the likeliest to name the cause.
const RECENT: Duration = Duration::from_secs(3);

/// An exit counts as intentional if the process logged one of the `exit_messages` at most this long before.
const MESSAGE_WITHIN: Duration = Duration::from_secs(30);

/// The number of lines that are quoted, and their greatest length in characters.
const LINES: usize = 3;
const LINE_MAX: usize = 240;

/// An error more than this many lines before the end of the log is probably not the cause of the exit.
const ERROR_WITHIN: usize = 30;

/// A report that a process repeats is recorded at most once in this time.
const REPEAT_EVERY: Duration = Duration::from_secs(1);

/// A process that outlives a report by this time has not died of it.
const DIES_WITHIN: Duration = Duration::from_secs(1);

/// The beginnings of the lines that continue a report: stack frames, and the summaries of sanitizers and of Java.
const CONTINUATIONS: [&str; 5] = [" ", "\t", "# ", "SUMMARY: ", "Caused by: "];

/// The maximum number of distinct reports that are remembered for a process.
const SEEN_MAX: usize = 1024;

/// How long the agent waits for the lines that follow a matching line. A runtime writes its report in several calls.
const NEXT_LINES_WITHIN: Duration = Duration::from_millis(250);

/// The maximum number of exits, and of logged crashes, that are kept until the controller fetches them.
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
    /// The end of each named process that has ended by itself since its last start.
    exits: BTreeMap<String, Crash>,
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
    /// For each recent check at which the log had grown, its time and the length before.
    growth: VecDeque<(Instant, u64)>,
    /// The last line that announced an exit, and when it was seen.
    exit_message: Option<(Instant, String)>,
    /// The text from the first report on that is not recorded yet, and when that report was seen.
    unreported: Option<(Instant, Vec<u8>)>,
    /// For the [`identity`] of each report, when it was first seen and when it was last recorded.
    seen: BTreeMap<String, (Instant, Instant)>,
    is_trimmed: bool,
}

impl Log {
    /// Whether a report may still be going on. A repetition within [`REPEAT_EVERY`] is not recorded.
    fn has_recent_report(&self) -> bool {
        self.seen.values().any(|(_, recorded)| recorded.elapsed() < REPEAT_EVERY + DIES_WITHIN)
    }

    /// Takes the reports out of the unreported text, except for one that may still be incomplete. Each comes with
    /// its offset in the log.
    fn take_reports(
        &mut self,
        patterns: &[String],
        ignore: &[String],
        is_final: bool,
    ) -> Vec<(Instant, u64, Vec<String>)> {
        let Some((since, text)) = self.unreported.take() else { return Vec::new() };
        let (mut taken, now) = (Vec::new(), Instant::now());
        for at in reports(&text, patterns, ignore) {
            let time = if at == 0 { since } else { now };
            // The root cause may follow the stack frames.
            let is_open = || {
                let last = text.trim_ascii_end().rsplit(|&byte| byte == b'\n').next();
                last.is_some_and(continues) || quoted(whole_lines(&text[at..])).len() < LINES
            };
            if !is_final && now - time <= NEXT_LINES_WITHIN && is_open() {
                self.unreported = Some((time, text[at..].to_vec()));
                break;
            }
            let lines = quoted(&text[at..]);
            let name = identity(&lines);
            let seen = self.seen.get(&name).copied();
            if seen.is_none_or(|(_, recorded)| now - recorded > REPEAT_EVERY) {
                if seen.is_some() || self.seen.len() < SEEN_MAX {
                    self.seen.insert(name, (seen.map_or(time, |(first, _)| first), now));
                }
                taken.push((time, self.searched.saturating_sub((text.len() - at) as u64), lines));
            }
        }
        taken
    }

    /// The root cause of the report at this offset.
    fn cause_of_report(&self, at: u64) -> String {
        let from = at.saturating_sub(CONTEXT).max(self.start).min(at);
        error_line::of_report(&read(&self.file, from, self.searched.min(at + CONTEXT)), (at - from) as usize)
    }

    /// Whether the process cannot have died of the report with which `text` begins: it survived the report, or died of
    /// a signal that the report does not mention.
    fn has_outlived(&self, text: &[u8], status: ExitStatus) -> bool {
        let signal = status.signal().and_then(|number| Signal::try_from(number).ok());
        self.seen.get(&identity(&quoted(text))).is_some_and(|(first, _)| first.elapsed() > DIES_WITHIN)
            || signal.is_some_and(|signal| !may_end_with(&String::from_utf8_lossy(text), signal))
    }

    /// The lines to quote for an exit, which known findings may name. `text` is the end of the log, and `last` the
    /// offset of its last report. That report is not the cause if the process survived it, logged a fatal error after
    /// it, or died of a signal that it does not mention: quoting it would file a new crash under a known, harmless
    /// line.
    fn cause(&self, text: &[u8], last: Option<usize>, status: ExitStatus) -> Vec<String> {
        let Some(at) = last else { return last_error(&String::from_utf8_lossy(text)) };
        let (lines, report) = (quoted(&text[at..]), String::from_utf8_lossy(&text[at..]));
        let later = report.lines().skip(headings(&lines).len()).filter(|line| !continues(line.as_bytes()));
        let later = Vec::from_iter(later);
        if let Some(line) = later.iter().rfind(|line| is_fatal_error(line)) {
            return vec![shortened(line)];
        }
        if self.has_outlived(&text[at..], status) {
            return last_error(&later.join("\n"));
        }
        lines
    }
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
        let (session, seen, unreported, exit_message) = Default::default();
        let log = Log {
            file,
            start,
            session,
            searched: start,
            length: start,
            growth: VecDeque::new(),
            exit_message,
            unreported,
            seen,
            is_trimmed,
        };
        self.logs.insert(name.to_owned(), log);
        self.has_ended = false;
        self.exits.remove(name);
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
            log.growth.retain(|(seen, _)| seen.elapsed() < RECENT);
            let before = std::mem::replace(&mut log.length, length);
            if before != length {
                log.growth.push_back((Instant::now(), before));
                text.truncate(whole_lines(&text).len());
            }
            if let Some(&at) = matches(&text, &self.exit_messages, &[]).first() {
                log.exit_message = quoted(&text[at..]).into_iter().next().map(|line| (Instant::now(), line));
            }
            log.searched = from + text.len() as u64;
            if let Some((_, unreported)) = &mut log.unreported {
                unreported.extend(&text);
            } else if let Some(at) = reports(&text, &self.patterns, &self.ignore)
                .into_iter()
                // The rest of a report may be written after its first lines were recorded.
                .find(|&at| !(continues(&text[at..]) && log.has_recent_report()))
            {
                log.unreported = Some((Instant::now(), text[at..].to_vec()));
            }
            let taken = log.take_reports(&self.patterns, &self.ignore, is_final);
            for (time, at, lines) in taken.into_iter().take(WAITING_MAX) {
                let mut crash = crash(name, lines);
                crash.cause = Some(log.cause_of_report(at)).filter(|cause| !cause.is_empty());
                self.waiting.push((time, crash, false));
            }
            if let Some(removed) = logs::trim(&log.file) {
                let moved = |offset: u64| offset.saturating_sub(removed);
                (log.start, log.searched, log.is_trimmed) = (moved(log.start), moved(log.searched), true);
                log.growth.iter_mut().for_each(|(_, length)| *length = moved(*length));
            }
        }
        // Count exits separately, so that a flood of log lines cannot displace one.
        let mut counts = [0, 0];
        self.waiting.retain(|(_, crash, _)| {
            let count = &mut counts[usize::from(crash.is_exit())];
            *count += 1;
            *count <= WAITING_MAX
        });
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
        let from = log.start.max(length.saturating_sub(CAUSE_MAX));
        let text = read(&log.file, from, length);
        let last = reports(&text, &self.patterns, &self.ignore).pop();
        let mut crash = crash(name, log.cause(&text, last, status));
        let end = End {
            recent: log.growth.front().map_or(length, |(_, before)| *before).saturating_sub(from) as usize,
            report: last.map(|at| (at, !log.has_outlived(&text[at..], status))),
            by_signal: status.signal().is_some(),
        };
        crash.cause = Some(error_line::of_end(&text, &end).unwrap_or_default());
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
        self.exits.extend(exit.name.clone().map(|name| (name, crash.clone())));
        self.has_ended |= !status.success() || is_last;
        self.waiting.push((Instant::now(), crash, exit.name.is_some() && status.code().is_some()));
    }

    /// How the process of this name has ended by itself since its last start.
    pub(super) fn exit_of(&self, name: &str) -> Option<&Crash> {
        self.exits.get(name)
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

/// The offsets of the lines that contain one of `patterns` and none of `ignore`.
fn matches(text: &[u8], patterns: &[String], ignore: &[String]) -> BTreeSet<usize> {
    let mut starts = BTreeSet::new();
    for pattern in patterns.iter().filter(|_| !text.is_empty()) {
        let (anchored, mut from) = (pattern.strip_prefix('^'), 0);
        let finder = memmem::Finder::new(anchored.unwrap_or(pattern));
        while let Some(at) = text.get(from..).and_then(|rest| finder.find(rest)).map(|at| from + at) {
            let start = memchr::memrchr(b'\n', &text[..at]).map_or(0, |end| end + 1);
            let line = first_line(&text[start..]);
            let is_ignored = ignore.iter().any(|harmless| memmem::find(line, harmless.as_bytes()).is_some());
            starts.extend((!is_ignored && (anchored.is_none() || at == start)).then_some(start));
            from = start + line.len() + 1;
        }
    }
    starts
}

fn first_line(text: &[u8]) -> &[u8] {
    &text[..memchr::memchr(b'\n', text).unwrap_or(text.len())]
}

/// The offsets at which reports begin: the matching lines, except for those that continue an earlier report.
pub(super) fn reports(text: &[u8], patterns: &[String], ignore: &[String]) -> Vec<usize> {
    let mut starts: Vec<usize> = Vec::new();
    for at in matches(text, patterns, ignore) {
        let is_continued = starts.last().is_some_and(|&last| {
            let heading = first_line(&text[last..]);
            continues(&text[at..]) || (heading.ends_with(b":") && at == last + heading.len() + 1)
        });
        starts.extend((!is_continued).then_some(at));
    }
    starts
}

fn continues(line: &[u8]) -> bool {
    CONTINUATIONS.iter().any(|start| line.starts_with(start.as_bytes()))
}

/// The lines that distinguish a report. A Rust panic has its location on the first line and its message on the second.
fn headings(lines: &[String]) -> &[String] {
    let count = if lines.first().is_some_and(|line| line.ends_with(':')) { 2 } else { 1 };
    &lines[..count.min(lines.len())]
}

/// The headings of a report without their numbers, which is the same for its repetitions.
fn identity(lines: &[String]) -> String {
    error_line::kind(&headings(lines).join(" "))
}

/// Whether a report can explain a death by this signal. Runtimes abort or trap after a report without saying so.
fn may_end_with(report: &str, signal: Signal) -> bool {
    let (report, name) = (report.to_lowercase(), signal.as_str().to_lowercase());
    matches!(signal, Signal::SIGABRT | Signal::SIGILL | Signal::SIGTRAP)
        || [&name, &format!("signal {}", signal as i32), "segmentation fault", "bus error", "floating point"]
            .iter()
            .any(|it| report.contains(it))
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
        crashes.ended(&Exit { name: Some("db".to_owned()), session: 0, status, is_last: true });
        let CrashReport { crashes, exits, .. } = crashes.take(true);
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
            assert_eq!(
                first_lines(earlier, &last, status).last().unwrap(),
                expected,
                "{earlier}{last}{status}"
            );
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
}
