//! The hints that a target gives to `squall hunt`, which tries many faults in search of a bug.

use std::time::Duration;

/// Facts about a system that guide `squall hunt`. A target file states them in its `[hunt]` table. All are optional.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct HuntHints {
    /// How long a new cluster takes to start answering clients. `None`: the hunt measures it.
    pub start_up: Option<Duration>,
    /// The usual latency of an operation. `None`: the hunt measures it.
    pub latency: Option<Duration>,
    /// How long the cluster takes to replace a leader that it has lost. `None`: the hunt measures it.
    pub failover: Option<Duration>,
    /// The operations per second that the cluster sustains. `None`: the hunt measures it.
    pub rate: Option<f64>,
    /// The nemeses that the system promises to survive with its current options. `None` means all.
    pub survives: Option<Vec<String>>,
    /// The faults that the system does not promise to survive with its current options, such as `power`, `kill:all` or
    /// `disk:eio-fsync`.
    pub without: Vec<String>,
    /// Options that do not change what the system promises, each with its values from usual to extreme.
    pub vary: Vec<(String, Vec<String>)>,
    /// Harmless options as `KEY=VALUE` that shorten the system's time-outs. A hunt that picks its own faults on a few
    /// local nodes sets them, so that more failovers fit into a run.
    pub quick: Vec<String>,
    /// Substrings of the lines that nodes log at rare events, such as a snapshot.
    pub log_events: Vec<String>,
    /// The names of the target's maintenance operations, which the nemesis `maintenance` runs.
    pub maintenance: Vec<String>,
    /// Whether each client is a separate process. The hunt then uses few clients.
    pub clients_are_processes: bool,
}

impl HuntHints {
    /// Whether an option, given as `KEY=VALUE`, is one of the harmless settings in [`vary`](Self::vary).
    pub fn varies(&self, option: &str) -> bool {
        let Some((key, value)) = option.split_once('=') else { return false };
        self.vary.iter().any(|(name, values)| name == key && values.iter().any(|known| known == value))
    }
}
