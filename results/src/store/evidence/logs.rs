//! The log lines of the nodes, on the clock of the history.

use std::fs;
use std::path::{Path, PathBuf};

use serde::Serialize;
use squall_history::text::printable;

use super::stamped::{Stamped, nearest};
use crate::store::config::RunConfig;
use crate::store::run::Run;

/// The maximum number of lines that a report reads in total, and the minimum share of each log.
pub(crate) const REPORT_LINES: usize = 120_000;
const LINES_PER_LOG: usize = 1_000;

/// The maximum number of bytes that a report reads of each line.
const REPORT_LINE_MAX: usize = 1_000;

/// The number of leading bytes of a line that are searched for its log level.
const LEVEL_WITHIN: usize = 120;

/// A line of a node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogLine {
    /// Nanoseconds since time zero of the run; negative for lines written during start-up.
    pub(crate) time_ns: i64,
    /// The index of its node.
    pub(crate) node: usize,
    pub(crate) level: Level,
    /// The line, prefixed with the name of its process if the node has several logs.
    pub(crate) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Level {
    Normal,
    Warning,
    Error,
}

/// The log lines of a run in order of time.
#[derive(Debug, Default)]
pub(crate) struct Logs {
    pub(crate) lines: Vec<LogLine>,
    /// The number of lines that were left out because there are too many.
    pub(crate) omitted: usize,
}

/// The target's log files in a node's folder, sorted by name. Excludes the logs of the agent and the clients.
pub fn target_logs(node: &Path) -> Vec<PathBuf> {
    let is_of_target = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.ends_with(".log") && name != "agent.log" && !name.starts_with("client-")
    };
    let entries = fs::read_dir(node).into_iter().flatten().flatten();
    let mut logs: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(is_of_target).collect();
    logs.sort_unstable();
    logs
}

impl Run {
    /// Reads the log lines for a report. From a long log, it takes the lines written nearest to `moments`.
    pub(crate) fn logs_for_report(&self, config: &RunConfig, moments: &[i64]) -> Logs {
        let mut room = REPORT_LINES;
        self.read_logs(config, REPORT_LINE_MAX, |_, lines, logs_left| {
            let share = (room / logs_left).max(LINES_PER_LOG).min(lines.len());
            room = room.saturating_sub(share);
            nearest(lines.iter().map(|line| line.0), moments, share)
        })
    }

    /// The whole lines that these nodes wrote between two times.
    pub(crate) fn logs_between(&self, config: &RunConfig, nodes: &[usize], [from, to]: [i64; 2]) -> Logs {
        self.read_logs(config, usize::MAX, |node, lines, _| {
            (0..lines.len())
                .filter(|&at| nodes.contains(&node) && (from..=to).contains(&lines[at].0))
                .collect()
        })
    }

    /// Reads the lines of each log that `choose` selects, each truncated to `line_max` bytes. `choose` is called once
    /// per log, smallest first, with the node, the lines, and the number of remaining logs including this one.
    fn read_logs(
        &self,
        config: &RunConfig,
        line_max: usize,
        mut choose: impl FnMut(usize, &[(i64, &[u8])], usize) -> Vec<usize>,
    ) -> Logs {
        let mut files = Vec::new();
        for (node, name) in config.nodes.iter().enumerate() {
            let paths = target_logs(&self.node_dir(name));
            for path in &paths {
                let process =
                    path.file_stem().filter(|_| paths.len() > 1).map(|name| format!("[{}] ", name.display()));
                let size = fs::metadata(path).map_or(0, |metadata| metadata.len());
                files.push((size, node, path.clone(), process.unwrap_or_default()));
            }
        }
        files.sort();
        let mut logs = Logs::default();
        for (done, (_, node, path, process)) in files.iter().enumerate() {
            let Some(file) = Stamped::read(path, config.zero_or_start_unix_ns()) else { continue };
            let lines: Vec<_> = file.lines().collect();
            let chosen = choose(*node, &lines, files.len() - done);
            logs.omitted += lines.len() - chosen.len();
            logs.lines.extend(chosen.into_iter().map(|at| lines[at]).map(|(time_ns, line)| {
                let text = without_colours(&String::from_utf8_lossy(&line[..line.len().min(line_max)]));
                let cut = if line.len() > line_max { "…" } else { "" };
                LogLine {
                    time_ns,
                    node: *node,
                    level: level(&text),
                    text: [process, &*printable(&text), cut].concat(),
                }
            }));
        }
        logs.lines.sort_by_key(|line| (line.time_ns, line.node));
        logs
    }
}

/// Removes the escape sequences that set colours.
fn without_colours(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').strip_prefix('m') {
            Some(rest) => text += rest,
            None => text.extend(["\x1b[", part]),
        }
    }
    text
}

/// Guesses a line's level from a known marker, or from the first word that names a level.
fn level(line: &str) -> Level {
    const WORDS: [(Level, &[&str]); 3] = [
        (Level::Normal, &["info", "inf", "debug", "dbg", "trace", "notice", "note", "log"]),
        (Level::Warning, &["warn", "warning", "wrn"]),
        (Level::Error, &["error", "err", "fatal", "ftl", "critical", "panic", "panicked", "traceback"]),
    ];
    // etcd 3.4 marks the level with a letter and a bar; Redis with a symbol after the timestamp.
    const SIGNS: [(Level, &str); 7] = [
        (Level::Normal, " I | "),
        (Level::Normal, " N | "),
        (Level::Warning, " W | "),
        (Level::Error, " E | "),
        (Level::Error, " C | "),
        (Level::Normal, " * "),
        (Level::Warning, " # "),
    ];
    let head = |bytes: usize| (0..=bytes.min(line.len())).rev().find_map(|end| line.get(..end)).unwrap_or("");
    let named = |word: &str| {
        let names = |words: &[&str]| words.iter().any(|known| known.eq_ignore_ascii_case(word));
        let level = WORDS.iter().find(|(_, words)| names(words)).map(|(level, _)| *level);
        // An exception's name counts as an error, unless it is in an indented stack frame.
        let is_exception = ["Exception", "Error"].iter().any(|end| word.ends_with(end));
        level.or((is_exception && !line.starts_with(char::is_whitespace)).then_some(Level::Error))
    };
    let words = head(LEVEL_WITHIN).split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let signed = SIGNS.iter().find(|(_, sign)| head(40).contains(sign)).map(|(level, _)| *level);
    signed.or_else(|| words.filter(|word| word.len() >= 3).find_map(named)).unwrap_or(Level::Normal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_of_a_line_is_read_as_servers_write_it() {
        for (line, expected) in [
            (r#"{"level":"warn","msg":"slow fdatasync"}"#, Level::Warning),
            (r#"{"level":"info","msg":"lost peer","error":"EOF"}"#, Level::Normal),
            ("2026-12-27 04:00:01.123456 E | rafthttp: failed to read", Level::Error),
            ("[7] 2026/12/27 04:00:01.1 [WRN] Catchup stalled", Level::Warning),
            ("7:M 27 Dec 2026 04:00:01.123 # Connection with replica lost.", Level::Warning),
            ("2026-12-27 04:00:01.123 UTC [9] FATAL:  the system is starting up", Level::Error),
            ("2026-12-27 04:00:01.123 UTC [9] LOG:  error reading", Level::Normal),
            ("thread 'main' panicked at src/main.rs:2:5:", Level::Error),
            ("java.io.EOFException", Level::Error),
            ("n1 leads term 4 without_error", Level::Normal),
        ] {
            assert_eq!(level(line), expected, "{line}");
        }
    }

    #[test]
    fn colours_are_removed_and_other_escape_sequences_are_left_to_be_escaped() {
        assert_eq!(without_colours("\x1b[1;31mERROR\x1b[0m a \x1b[2J"), "ERROR a \x1b[2J");
    }
}
