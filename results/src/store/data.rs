//! The contents of a run, in memory.

use squall_history::{FaultEvent, History, Verdict};

use crate::{ClockSample, RunConfig};

/// The contents of a run's directory, as far as they can be read.
#[derive(Clone, Debug, Default)]
pub struct RunData {
    /// The run's id.
    pub id: String,
    /// The run's configuration.
    pub config: RunConfig,
    /// The history of operations.
    pub history: History,
    /// The fault journal, in order.
    pub faults: Vec<FaultEvent>,
    /// The samples of the nodes' clocks, in order. Empty unless the run was set up to skew clocks.
    pub clocks: Vec<ClockSample>,
    /// The verdict; `None` if there is none yet or it cannot be read.
    pub verdict: Option<Verdict>,
    /// The files of the run: squall's own files, then the nodes' logs.
    pub files: Vec<RunFile>,
    /// Warnings, such as about missing or truncated files, one sentence each.
    pub notes: Vec<String>,
}

/// A file in a run's directory.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct RunFile {
    /// The path relative to the run's directory, with `/` as separator: `nodes/n1/server.log`.
    pub path: String,
    /// The size in bytes.
    pub bytes: u64,
}
