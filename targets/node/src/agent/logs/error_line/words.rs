//! Judges an entry of a log by its words: how severe it is, and whether it says anything about a cause.

use squall_history::log_line::Level;

use super::entries::Entry;

/// Words that programs use for the cause of a failure, in lower case.
const FAILURE: [&str; 21] = [
    "fatal",
    "panic",
    "error",
    "exception",
    "emerg",
    "fail",
    "denied",
    "refused",
    "cannot",
    "can't",
    "could not",
    "unable to",
    "not found",
    "no such",
    "invalid",
    "not permitted",
    "read-only",
    "must ",
    "corrupt",
    "mismatch",
    "no space left",
];

/// Marks of a fatal error besides the word `fatal`, in lower case.
const FATAL: [&str; 14] = [
    "panic",
    "critical",
    "[crit",
    "[ftl]",
    "[emerg]",
    " c | ",
    "\"s\":\"f\"",
    "unrecoverable",
    "terminate called",
    "guru meditation",
    "crashed by signal",
    "kernel pid terminated",
    "terminating during boot",
    "terminating in do_boot",
];

/// Marks of the errors that every node logs while a peer is down or there is no leader, in lower case.
const NOISE: [&str; 24] = [
    "connect",
    "dial ",
    "socket",
    "broken pipe",
    "reset by peer",
    "no route",
    "unreachable",
    "unavailable",
    "timeout",
    "timed out",
    "deadline",
    "cancel",
    "no leader",
    "not leader",
    "not the leader",
    "election",
    "quorum lost",
    "no quorum",
    "heartbeat",
    "health",
    "probe",
    "is starting up",
    "is shutting down",
    "in recovery mode",
];

const FULL_DISK: [&str; 5] = ["no space left", "enospc", "disk quota exceeded", "disk is full", "disk full"];

/// A message that consists of these words says that a process ends, and not why.
const FAREWELL: &str = "\
    a abnormally abort aborted aborting an application bye cannot code complete continue core could critical \
    done down due dumped error errors exception exit exited exiting failed failure fatal giving goodbye has is \
    jvm main node not now occurred process program quitting server service shut shutdown shutting start \
    startup status stopped stopping terminated terminating the to unable unexpected unhandled unrecoverable up \
    will with";

/// The beginnings of the messages of an orderly shutdown.
const CLEANUP: [&str; 5] = ["closing", "closed", "stopping", "stopped", "shut"];

/// Whether a line has the level `fatal`. A function of that name in a stack trace does not count.
pub(in crate::agent) fn is_fatal_error(line: &str) -> bool {
    line.split(|c: char| c.is_whitespace() || "[]:=\"".contains(c))
        .any(|word| word.eq_ignore_ascii_case("fatal"))
}

/// The words of a line that have no digit, which are the same for its repetitions.
pub(in crate::agent) fn kind(line: &str) -> String {
    let words = line.split(|c: char| !c.is_alphanumeric());
    Vec::from_iter(words.filter(|word| !word.is_empty() && !has_digit(word))).join(" ")
}

fn has_digit(word: &str) -> bool {
    word.contains(|c: char| c.is_ascii_digit())
}

fn has_any(line: &str, marks: &[&str]) -> bool {
    let line = line.to_lowercase();
    marks.iter().any(|mark| line.contains(mark))
}

/// The words of a log message in lower case, without the time, the level and the logger before them.
fn message(line: &str) -> Vec<String> {
    let mut depth = 0_usize;
    let outside_brackets = String::from_iter(line.chars().filter(|&c| {
        depth += usize::from(c == '[');
        let is_outside = depth == 0;
        depth = depth.saturating_sub(usize::from(c == ']'));
        is_outside
    }));
    let is_prefix = |token: &&str| {
        has_digit(token)
            || token.ends_with(':')
            || token.trim_end_matches('.').contains('.')
            || !token.contains(char::is_lowercase)
    };
    let mut tokens = outside_brackets.split_whitespace().skip_while(is_prefix);
    let first = tokens.next().and_then(|token| token.rsplit(':').next());
    let words = first.into_iter().chain(tokens).flat_map(|token| token.split(|c: char| !c.is_alphanumeric()));
    words.filter(|word| !word.is_empty() && !has_digit(word)).map(str::to_lowercase).collect()
}

impl Entry<'_> {
    pub(super) fn kind(&self) -> String {
        kind(&self.root_cause())
    }

    /// Whether the level says that all is well.
    pub(super) fn is_routine(&self) -> bool {
        !self.is_trace() && Level::of(&self.head) == Some(Level::Normal)
    }

    pub(super) fn is_fatal(&self) -> bool {
        let is_glog = self.head.starts_with('F') && self.head[1..].starts_with(|c: char| c.is_ascii_digit());
        !self.is_routine() && (is_glog || is_fatal_error(&self.head) || has_any(&self.head, &FATAL))
    }

    /// Whether a handler of a fatal signal wrote the entry, as those of Redis, MySQL and MongoDB do.
    pub(super) fn is_caught_signal(&self) -> bool {
        self.is_marked_error() && has_any(&self.head, &["by signal", "got signal"])
    }

    /// Whether the entry is an error by its form or its level.
    pub(super) fn is_marked_error(&self) -> bool {
        self.is_trace() || self.is_fatal() || Level::of(&self.head) == Some(Level::Error)
    }

    /// Whether the entry is marked as an error, or has no level and reads like one.
    pub(super) fn is_error(&self) -> bool {
        self.is_marked_error() || Level::of(&self.head).is_none() && has_any(&self.head, &FAILURE)
    }

    /// Whether the entry is an error, or a warning that reads like one.
    pub(super) fn is_complaint(&self) -> bool {
        self.is_error() || !self.is_routine() && has_any(&self.head, &FAILURE)
    }

    pub(super) fn is_noise(&self) -> bool {
        // The names of threads and loggers do not count.
        let is_noise = |line: &str| has_any(&message(line).join(" "), &NOISE);
        let cause = self.root_cause();
        let is_exception = self.is_trace() && has_any(cause.split(' ').next().unwrap_or_default(), &NOISE);
        is_exception || is_noise(&cause) || self.intro.as_deref().is_some_and(is_noise)
    }

    /// Whether the entry only says that the process ends.
    pub(super) fn is_farewell(&self) -> bool {
        let words = message(&self.root_cause());
        let Some(first) = words.first().filter(|_| !self.is_trace()) else { return false };
        words.iter().all(|word| FAREWELL.split_whitespace().any(|vague| vague == word))
            || CLEANUP.iter().any(|start| first.starts_with(start)) && !self.is_error() && words.len() <= 4
    }

    /// Whether the entry may name a cause.
    pub(super) fn may_name_cause(&self) -> bool {
        !self.is_farewell() && !self.is_noise()
    }

    /// The entry's line that reports a full disk.
    pub(super) fn full_disk(&self) -> Option<String> {
        let line = [&self.head].into_iter().chain(&self.body).find(|line| has_any(line, &FULL_DISK))?;
        Some(
            Some(self.root_cause())
                .filter(|cause| has_any(cause, &FULL_DISK))
                .unwrap_or_else(|| line.to_string()),
        )
    }
}
