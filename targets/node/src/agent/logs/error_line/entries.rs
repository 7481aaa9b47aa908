//! Splits a log into entries, each a line with the stack trace below it, and finds the root cause in each.

use std::borrow::Cow;

use serde_json::Value;
use squall_history::log_line::{Level, without_colours};

/// The beginnings of the lines that belong to the line above, although they are not indented.
const CONTINUED: [&str; 16] = [
    "Caused by",
    "Stack backtrace:",
    "stack backtrace:",
    "note: ",
    "goroutine ",
    "[signal ",
    "exit status ",
    "SUMMARY: ",
    "}",
    "Node.js v",
    "(Use `node ",
    "Crash dump is being written",
    "During handling of the above",
    "Require stack:",
    "...",
    DIRECT_CAUSE,
];

const TRACEBACK: &str = "Traceback (most recent call last):";
const EXCEPTION_GROUP: &str = "+ Exception Group Traceback";
const DIRECT_CAUSE: &str = "The above exception was the direct cause";

/// Headings that all reports of a runtime share, each with a mark of the later line that tells the reports apart.
const DETAILS: [(&str, &str); 4] = [
    ("Sanitizer: ", "SUMMARY: "),
    ("ASSERTION FAILED", " ==> "),
    ("Assertion failure", "Failing assertion"),
    ("detected by the Java Runtime", "  ["),
];

/// The number of lines after a heading in which its detail is searched.
const DETAIL_WITHIN: usize = 200;

/// Messages that unrelated bugs share, so that only the function tells them apart.
const GENERIC: [&str; 6] = [
    "runtime error: ",
    "assignment to entry in nil map",
    "concurrent map ",
    "NullPointerException",
    "IndexOutOfBounds",
    "index out of range",
];

/// The beginnings of the functions of runtimes and standard libraries.
const LIBRARIES: [&str; 8] = ["runtime.", "internal/", "panic(", "sync.", "java.", "jdk.", "sun.", "node:"];

/// A line of a log, with the lines that continue it.
#[derive(Default)]
pub(super) struct Entry<'a> {
    /// The offset of the entry's first line.
    pub(super) start: usize,
    /// The first line or, of a Python traceback, the last.
    pub(super) head: Cow<'a, str>,
    pub(super) body: Vec<Cow<'a, str>>,
    /// The log message that introduces an exception.
    pub(super) intro: Option<Cow<'a, str>>,
    /// A later line that stands for the entry: see [`DETAILS`].
    detail: Option<String>,
    is_traceback: bool,
    /// The exception from which a Python exception was raised.
    raised_from: Option<String>,
}

/// The entries of a log. Frames whose first line is cut off are dropped.
pub(super) fn entries(text: &[u8]) -> Vec<Entry<'_>> {
    let lines = lines(text);
    let mut entries: Vec<Entry<'_>> = Vec::new();
    for (at, (start, line)) in lines.iter().enumerate() {
        let is_go_function = lines.get(at + 1).is_some_and(|(_, next)| is_go_location(next))
            && !line.contains(['\t', '"'])
            && !line.starts_with("panic: ")
            && !line.starts_with(|c: char| c.is_ascii_digit() || c == '[');
        let is_continued =
            (is_indented(line) && !is_dated(line)) || is_go_function || starts_with_any(line, &CONTINUED);
        match entries.last_mut() {
            Some(last) if is_continued || last.awaits_message() => last.body.push(line.clone()),
            Some(last) if last.is_traceback && last.head.ends_with(TRACEBACK) => last.head = line.clone(),
            None if is_continued => {}
            last => {
                let mut entry = Entry { start: *start, head: line.clone(), ..Entry::default() };
                entry.is_traceback = line.ends_with(TRACEBACK) && !line.contains(EXCEPTION_GROUP);
                if let Some(last) = last {
                    entry.follow(last);
                }
                let marks = DETAILS.iter().find(|(heading, _)| line.contains(heading));
                entry.detail = marks.and_then(|(_, mark)| {
                    let mut later = lines[at + 1..].iter().take(DETAIL_WITHIN);
                    later.find(|(_, line)| line.contains(mark)).map(|(_, line)| line.to_string())
                });
                entries.push(entry);
            }
        }
    }
    entries
}

/// The lines that are not blank, without colours, each with its offset.
fn lines(text: &[u8]) -> Vec<(usize, Cow<'_, str>)> {
    let (mut lines, mut start) = (Vec::new(), 0);
    for bytes in text.split(|&byte| byte == b'\n') {
        let line = String::from_utf8_lossy(bytes.trim_ascii_end());
        let line = if line.contains('\x1b') { without_colours(&line).into() } else { line };
        lines.extend((!line.trim().is_empty()).then_some((start, line)));
        start += bytes.len() + 1;
    }
    lines
}

/// Whether a line begins with a date. Some programs indent all of their log lines below a banner.
fn is_dated(line: &str) -> bool {
    matches!(
        line.trim_start().as_bytes(),
        [b'2', b'0', b'0'..=b'9', b'0'..=b'9', b'-' | b'/', b'0' | b'1', ..]
    )
}

fn starts_with_any(line: &str, starts: &[&str]) -> bool {
    starts.iter().any(|start| line.starts_with(start))
}

/// Whether a line is indented, and is neither a log message with an aligned level nor the start of a report.
fn is_indented(line: &str) -> bool {
    let starts = ["INFO", "WARN", "ERROR", "FATAL", EXCEPTION_GROUP];
    line.starts_with([' ', '\t']) && !starts_with_any(line.trim_start(), &starts)
}

fn is_go_location(line: &str) -> bool {
    line.starts_with('\t') && (line.contains(".go:") || line.contains(".s:"))
}

/// Whether a line begins with the name of an exception, such as `java.io.EOFException` or `Error:`.
fn names_exception(line: &str) -> bool {
    let name = line.split([':', ' ']).next().unwrap_or_default();
    name.chars().all(|c| c.is_alphanumeric() || "._$".contains(c))
        && (name.ends_with("Error") || name.ends_with("Exception"))
}

impl<'a> Entry<'a> {
    /// Whether the next line is the message of this entry, as after the location of a Rust panic.
    fn awaits_message(&self) -> bool {
        self.body.is_empty() && self.head.ends_with(':') && self.is_rust_panic()
    }

    /// Links this entry to the one before it.
    fn follow(&mut self, last: &Entry<'a>) {
        if self.is_traceback && last.body.last().is_some_and(|line| line.starts_with(DIRECT_CAUSE)) {
            self.raised_from = Some(last.raised_from.clone().unwrap_or_else(|| last.head.to_string()));
        }
        let is_exception = self.is_traceback || names_exception(&self.head);
        if is_exception && last.body.is_empty() && Level::of(&last.head) >= Some(Level::Warning) {
            self.intro = Some(last.head.clone());
        }
    }

    pub(super) fn is_rust_panic(&self) -> bool {
        self.head.contains("panicked at ")
    }

    /// Whether the entry is an exception or a crash report, rather than a log message.
    pub(super) fn is_trace(&self) -> bool {
        self.is_traceback
            || self.head.contains(EXCEPTION_GROUP)
            || self.is_rust_panic()
            || names_exception(&self.head)
            || self.head.starts_with("** (")
            || self.erlang_exception().is_some()
            || self.body.first().is_some_and(|line| line.trim_start().starts_with("at "))
    }

    /// The entry's root cause on one line.
    pub(super) fn root_cause(&self) -> String {
        let head = self.head.trim();
        if let Some(line) = self.detail.clone().or_else(|| self.erlang_exception()).or_else(|| json(head)) {
            return line;
        }
        let body = Vec::from_iter(self.body.iter().map(|line| line.trim()));
        let mut members = body.iter().filter_map(|line| line.strip_prefix("| "));
        if let Some(member) = members.rfind(|line| names_exception(line)) {
            return member.to_owned();
        }
        let has_message = |line: &&&str| head.ends_with(':') || line.starts_with("what():");
        if let Some(message) = body.first().filter(has_message) {
            return format!("{head} {message}");
        }
        if let Some(root) = &self.raised_from {
            return format!("{head} (from {root})");
        }
        // Rust's anyhow and eyre list the causes below the error, the root last.
        if let Some(at) = body.iter().position(|line| *line == "Caused by:") {
            let listed = self.body[at + 1..].iter().take_while(|line| line.starts_with(' '));
            if let Some(root) = listed.last().map(|line| line.trim()) {
                let numbered = root.split_once(": ").filter(|(number, _)| number.parse::<u32>().is_ok());
                return format!("{head}: {}", numbered.map_or(root, |(_, root)| root));
            }
        }
        // Java and Node.js print the root last, with its own frames.
        let caused = self.body.iter().enumerate().rev().find_map(|(at, line)| {
            let root =
                line.strip_prefix("Caused by: ").or_else(|| line.trim_start().strip_prefix("[cause]: "));
            root.map(|root| (root, &body[at + 1..]))
        });
        let (root, frames) = caused.unwrap_or((head, &body));
        // The thread that meets a bug differs from run to run.
        let uncaught = root.strip_prefix("Exception in thread \"").and_then(|rest| rest.split_once("\" "));
        let root = uncaught.map_or(root, |(_, exception)| exception);
        let is_bare = !root.contains(' ');
        match self.function(frames).filter(|_| is_bare || GENERIC.iter().any(|it| root.contains(it))) {
            Some(function) => format!("{root} in {function}"),
            None => root.to_owned(),
        }
    }

    /// The innermost function of the program among these frames of Python, Go, Java or Node.js.
    fn function(&self, frames: &[&str]) -> Option<String> {
        if self.is_traceback {
            let frame = frames.iter().rfind(|frame| frame.starts_with("File \""))?;
            return frame.rsplit_once(", in ").map(|(_, function)| function.to_owned());
        }
        let is_go = |at: usize| frames.get(at + 1).is_some_and(|next| next.contains(".go:"));
        let mut functions =
            frames.iter().enumerate().filter_map(|(at, frame)| match frame.strip_prefix("at ") {
                Some(frame) => Some(frame),
                None => is_go(at).then_some(*frame),
            });
        let function = functions.find(|function| !starts_with_any(function, &LIBRARIES))?;
        Some(function.rsplit_once('(').map_or(function, |(name, _)| name).trim().to_owned())
    }

    /// The exception in a crash report of Erlang, with the function that raised it.
    fn erlang_exception(&self) -> Option<String> {
        let starts = ["exception error: ", "exception exit: ", "exception throw: "];
        let mut lines = self.body.iter().map(|line| line.trim());
        let exception = lines.find(|line| starts_with_any(line, &starts))?;
        Some(lines.next().map_or_else(|| exception.to_owned(), |next| format!("{exception} {next}")))
    }
}

/// The message and the error of a line in JSON. Its other fields and its stack trace differ from run to run.
fn json(line: &str) -> Option<String> {
    let fields: Value = serde_json::from_str(line.starts_with('{').then_some(line)?).ok()?;
    let text = |paths: &[&str]| paths.iter().find_map(|path| fields.pointer(path)?.as_str());
    let message = text(&["/msg", "/message", "/fields/message"]);
    let error =
        text(&["/error", "/err", "/err/message", "/fields/error", "/attr/error", "/attr/error/errmsg"]);
    let parts = Vec::from_iter(message.into_iter().chain(error).filter_map(|text| text.lines().next()));
    (!parts.is_empty()).then(|| parts.join(": "))
}
