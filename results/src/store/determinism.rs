//! The facts about a deterministic run: the table `deterministic` of `run.toml`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use squall_history::pauses::PauseLog;
use squall_history::text::{count, thousands};

use super::config::RunConfig;
use super::files;
use super::futures::Curve;
use super::run::Run;

const KEY: &str = "deterministic";
const PAUSES: &str = "pauses.json";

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
    /// With `--pauses`, a sentence on how many there were. If they were at few points, a line for each follows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pauses: Vec<String>,
    /// The share of futures that fail, if `squall shrink` has measured it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub futures: Option<Curve>,
}

/// The key of [`RunConfig::real_ms`].
const REAL_MS: &str = "real_ms";

/// The points with pauses are listed if there are at most this many.
const POINTS_LISTED: usize = 4;

/// The lines of [`Determinism::pauses`].
fn described(log: &PauseLog) -> Vec<String> {
    let (points, reached) =
        (log.points_before(u64::MAX), log.reached.values().map(BTreeSet::len).sum::<usize>());
    let (pauses, reached) = (count(log.pauses.len(), "pause"), count(reached, "point"));
    let first =
        format!("{pauses} at {} of the {reached} that threads reached", thousands(points.len() as u64));
    let listed = points.iter().filter(|_| points.len() <= POINTS_LISTED).map(|point| log.described(point));
    std::iter::once(first).chain(listed).collect()
}

impl RunConfig {
    /// The summary of a deterministic run. `None` unless the run was deterministic and recorded its history to the end.
    pub fn determinism(&self) -> Option<Determinism> {
        self.extra.get(KEY)?.clone().try_into().ok()
    }

    /// The real time that the history of a deterministic run took. Unlike its summary, this differs between equal runs.
    pub fn real_ms(&self) -> Option<u64> {
        self.extra.get(REAL_MS)?.as_integer()?.try_into().ok()
    }

    /// Records [`real_ms`](Self::real_ms).
    pub fn set_real_ms(&mut self, real_ms: Option<u64>) {
        self.extra.extend(real_ms.map(|ms| (REAL_MS.to_owned(), ms.cast_signed().into())));
    }

    /// Records the schedule of a deterministic run.
    pub fn set_determinism(&mut self, determinism: &Determinism) {
        self.extra.extend(toml::Value::try_from(determinism).map(|table| (KEY.to_owned(), table)));
    }
}

impl Run {
    /// `steps.log.zst`: the steps of a deterministic run, one on each line.
    pub fn steps_path(&self) -> PathBuf {
        self.dir().join("steps.log.zst")
    }

    /// Changes the stored summary of a deterministic run, and returns it. `None` if the run has none.
    pub fn update_determinism(&self, change: impl FnOnce(&mut Determinism)) -> Result<Option<Determinism>> {
        let mut config = self.config()?;
        let Some(mut determinism) = config.determinism() else { return Ok(None) };
        change(&mut determinism);
        config.set_determinism(&determinism);
        self.write_config(&config).map(|()| Some(determinism))
    }

    /// The contents of `pauses.json`. Empty if the run has none, or it cannot be read.
    pub fn pauses(&self) -> PauseLog {
        serde_json::from_slice(&std::fs::read(self.dir().join(PAUSES)).unwrap_or_default())
            .unwrap_or_default()
    }

    /// Writes `pauses.json`, and its summary.
    pub fn write_pauses(&self, log: &PauseLog) -> Result<()> {
        files::replace_json(&self.dir().join(PAUSES), log)?;
        self.update_determinism(|determinism| determinism.pauses = described(log)).map(drop)
    }
}
