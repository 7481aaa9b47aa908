//! Detects crashes on a node: processes that exit unexpectedly, and log lines that match a pattern.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant};

use memchr::memmem;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use squall_history::text::printable;
use squall_history::{Crash, Restarted};

use super::logs;
use super::logs::error_line::{self, End, is_fatal_error};
use super::logs::output::Output;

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
    pipe: Option<Arc<Output>>,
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
    /// Whether it was process 1 of a service.
    pub(super) is_init: bool,
    pub(super) restart: Option<Restarted>,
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
            pipe: None,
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

    /// Records the session and the output of the process that has just started.
    pub(super) fn leads(&mut self, session: i32, name: &str, pipe: Arc<Output>) {
        if let Some(log) = self.logs.get_mut(name) {
            (log.session, log.pipe) = (session, Some(pipe));
        }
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
            log.pipe.as_deref().map(Output::flush);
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
        let Exit { mut status, is_last, restart, .. } = *exit;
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
        let message = log.exit_message.as_ref().filter(|(at, _)| at.elapsed() < MESSAGE_WITHIN);
        // Process 1 ignores its own SIGABRT, so `abort` goes on to an invalid instruction.
        let aborted = ExitStatus::from_raw(Signal::SIGABRT as i32);
        if exit.is_init
            && status.signal() == Some(Signal::SIGSEGV as i32)
            && (message.is_some() || last.is_some_and(|at| !log.has_outlived(&text[at..], aborted)))
            && !may_end_with(&String::from_utf8_lossy(&text[last.unwrap_or(0)..]), Signal::SIGSEGV)
        {
            status = aborted;
        }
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
        crash.excused = message.filter(|_| may_be_meant).map(|(_, line)| format!("after: {line}"));
        if status.success() && !is_last {
            crash.excused = Some("while other processes kept running".to_owned());
        }
        crash.restart = restart;
        if restart.is_some() && crash.is_ordinary_exit() {
            // The exit stands for the error with which the runtime has ended the program.
            self.waiting.retain(|(_, logged, _)| logged.process != *name || !is_uncaught_error(logged));
        }
        self.exits.extend(exit.name.clone().map(|name| (name, crash.clone())));
        self.has_ended |= !status.success() || is_last || restart.is_some();
        self.waiting.push((Instant::now(), crash, exit.name.is_some() && status.code().is_some()));
    }

    /// Records the end of a process that is no child of the agent.
    pub(super) fn vanished(&mut self, name: &str, at: Instant, is_restarted: bool) {
        let mut crash = crash(name, Vec::new());
        crash.has_vanished = true;
        crash.restart = is_restarted.then(Restarted::default);
        self.waiting.push((at, crash, false));
    }

    /// How the process of this name has ended by itself since its last start.
    pub(super) fn exit_of(&self, name: &str) -> Option<&Crash> {
        self.exits.get(name)
    }

    pub(super) fn forget_exit(&mut self, name: &str) {
        self.exits.remove(name);
    }

    /// Returns the crashes detected since the last call. After the last call, none is held back.
    pub(super) fn take(&mut self, is_last: bool, has_policy: impl Fn(&str) -> bool) -> CrashReport {
        self.scan(is_last);
        let trimmed = self.logs.iter().filter(|(_, log)| log.is_trimmed).map(|(name, _)| name.clone());
        let mut noticed = CrashReport { trimmed: trimmed.collect(), ..CrashReport::default() };
        let may_exit = |(at, crash, _): &mut (Instant, Crash, bool)| {
            has_policy(&crash.process) && is_uncaught_error(crash) && at.elapsed() < RECENT
        };
        for (at, crash, is_exit) in self.waiting.extract_if(.., |waiting| is_last || !may_exit(waiting)) {
            let list = if is_exit { &mut noticed.exits } else { &mut noticed.crashes };
            list.push((at.elapsed().as_millis() as u64, crash));
        }
        noticed
    }
}

/// Whether a logged report is that of an error which the program did not handle, such as a refused connection. Programs
/// in Go, Rust and Java often exit so on purpose. A failed assertion or a defect that the runtime has found is none.
fn is_uncaught_error(crash: &Crash) -> bool {
    const UNCAUGHT: [&str; 3] = ["panic: ", " panicked at ", "exception in thread "];
    const DEFECTS: [&str; 6] =
        ["assert", "runtime error", "nullpointer", "bounds", "overflow", "outofmemory"];
    let text = headings(&crash.log).join(" ").to_lowercase();
    let has = |word: &&str| text.contains(word);
    !crash.is_exit() && UNCAUGHT.iter().any(has) && !DEFECTS.iter().any(has)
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
