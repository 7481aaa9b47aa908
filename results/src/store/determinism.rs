//! The facts about a deterministic run: the table `deterministic` of `run.toml`.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::config::RunConfig;
use super::run::Run;

const KEY: &str = "deterministic";

/// A summary of how a `--deterministic` run was scheduled, and whether a second run was scheduled identically.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Determinism {
    /// The number of steps. A step is one turn of a thread of the target, or the arrival of one TCP segment.
    pub steps: u64,
    /// A hash of all steps and of the history, in hexadecimal.
    pub hash: String,
    /// Whether a second run had the same hash. `None` if there was none; only invalid runs are repeated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats: Option<bool>,
    /// A sentence about the first step at which the second run differed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub difference: Option<String>,
}

impl RunConfig {
    /// The summary of a deterministic run. `None` unless the run was deterministic and recorded its history to the end.
    pub fn determinism(&self) -> Option<Determinism> {
        self.extra.get(KEY)?.clone().try_into().ok()
    }

    /// Records the schedule of a deterministic run.
    #[doc(hidden)]
    pub fn set_determinism(&mut self, determinism: &Determinism) {
        self.extra.extend(toml::Value::try_from(determinism).map(|table| (KEY.to_owned(), table)));
    }
}

impl Run {
    /// `steps.log.zst`: the steps of a deterministic run, one on each line.
    pub fn steps_path(&self) -> PathBuf {
        self.dir().join("steps.log.zst")
    }
}
