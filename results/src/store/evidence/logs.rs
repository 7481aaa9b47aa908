//! The log lines of the nodes, on the clock of the history.

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) use squall_history::log_line::Level;
use squall_history::log_line::without_colours;
use squall_history::text::printable;

use super::stamped::{Stamped, nearest};
use crate::store::config::RunConfig;
use crate::store::run::Run;

/// The maximum number of lines that a report reads in total, and the minimum share of each log.
pub(crate) const REPORT_LINES: usize = 120_000;
const LINES_PER_LOG: usize = 1_000;

/// The maximum number of bytes that a report reads of each line.
const REPORT_LINE_MAX: usize = 1_000;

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

    /// The lines of each of a node's logs, with their times in nanoseconds on the clock of the history.
    pub fn stamped_logs(&self, config: &RunConfig, node: &str) -> Vec<Vec<(i64, String)>> {
        let paths = target_logs(&self.node_dir(node));
        let files = paths.iter().filter_map(|path| Stamped::read(path, config.zero_or_start_unix_ns()));
        let owned = |(time_ns, line): (i64, &[u8])| (time_ns, String::from_utf8_lossy(line).into_owned());
        files.map(|file| file.lines().map(owned).collect()).collect()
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
                    level: Level::of(&text).unwrap_or(Level::Normal),
                    text: [process, &*printable(&text), cut].concat(),
                }
            }));
        }
        for (node, name) in config.nodes.iter().enumerate() {
            let versions = config.versions_of(name);
            let lines = Vec::from_iter(
                versions.iter().map(|(time_ns, version)| (*time_ns as i64, version.as_bytes())),
            );
            let chosen = if lines.is_empty() { Vec::new() } else { choose(node, &lines, 1) };
            logs.lines.extend(chosen.into_iter().map(|at| LogLine {
                time_ns: lines[at].0,
                node,
                level: Level::Normal,
                text: format!("squall: from now on this node runs version {}", printable(&versions[at].1)),
            }));
        }
        logs.lines.sort_by_key(|line| (line.time_ns, line.node));
        logs
    }
}
