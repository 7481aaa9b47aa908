//! The status and summary of a run, as lists show them.

use std::fmt;

use serde::{Deserialize, Serialize};
use squall_history::{Valid, Verdict};

use super::run::JudgedRun;
use crate::{Remarks, Run, RunConfig, Totals, seed_hex};

/// How a run ended, as a list shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum RunStatus {
    /// The verdict is `true`.
    Valid,
    /// The verdict is `false`.
    Invalid,
    /// The verdict is `unknown`.
    Unknown,
    /// There is no readable verdict: the run was cut short. See also [`ListedRun::shown_status`].
    Incomplete,
    /// The run never began: the machine, the target or the client could not do what was requested.
    Refused,
    /// The run is in progress.
    Running,
}

impl RunStatus {
    /// The status to show to people: a run that was cut off has not passed, whatever its recorded part says.
    pub(crate) fn shown(self, is_cut_off: bool) -> RunStatus {
        if is_cut_off && self == RunStatus::Valid { RunStatus::Incomplete } else { self }
    }
}

impl fmt::Display for RunStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            RunStatus::Valid => "valid",
            RunStatus::Invalid => "invalid",
            RunStatus::Unknown => "unknown",
            RunStatus::Incomplete => "incomplete",
            RunStatus::Refused => "refused",
            RunStatus::Running => "running",
        })
    }
}

impl From<Valid> for RunStatus {
    fn from(valid: Valid) -> RunStatus {
        match valid {
            Valid::True => RunStatus::Valid,
            Valid::Unknown => RunStatus::Unknown,
            Valid::False => RunStatus::Invalid,
        }
    }
}

/// One entry in a list of runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ListedRun {
    /// The run's id, which is the name of its directory.
    pub id: String,
    /// How the run ended.
    pub status: RunStatus,
    /// A one-line summary of the verdict, or why the run was refused. Empty while incomplete.
    pub summary: String,
    /// The start time: `2026-11-21T08:30:12.000Z`. Empty if `run.toml` cannot be read.
    pub started: String,
    /// The name of the target.
    pub target: String,
    /// The name of the workload.
    pub workload: String,
    /// The names of the requested nemeses.
    pub nemeses: Vec<String>,
    /// The seed, in hexadecimal.
    pub seed: String,
    /// Counts; absent while incomplete and in verdicts that carry none.
    pub totals: Option<Totals>,
    /// The distinct kinds of anomaly, worst first.
    pub anomalies: Vec<String>,
    /// See [`Figures::p99_ns`](crate::Figures::p99_ns).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_ns: Option<u64>,
    /// The worst anomaly in a sentence; empty without one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sentence: String,
    /// The command without its seed. Runs with the same command count as the same test.
    #[serde(default)]
    pub test: String,
    /// The labels that users gave the run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// The note that users attached to the run.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
    /// See [`ListedRun::is_cut_off`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    cut_off: bool,
    /// The name of the compose project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    project: Option<String>,
    /// For a trial of a hunt, the run whose violation it examines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    trial_of: Option<String>,
}

impl ListedRun {
    /// Reads the list entry of a run. Never fails: a missing or damaged file shows in the status and as empty fields.
    pub fn read(run: &Run) -> ListedRun {
        let mut summary = ListedRun::new(run.id(), run.config().ok(), run.judged());
        summary.refresh(run);
        summary
    }

    /// Whether the run was interrupted or killed, so that its verdict covers only a part.
    pub fn is_cut_off(&self) -> bool {
        self.cut_off
    }

    /// The status that lists and pages show. A valid run that was [cut off](ListedRun::is_cut_off) is incomplete.
    pub fn shown_status(&self) -> RunStatus {
        self.status.shown(self.cut_off)
    }

    /// Re-reads the fields that the index cannot cache: whether the run is in progress, and its remarks.
    pub(crate) fn refresh(&mut self, run: &Run) {
        if matches!(self.status, RunStatus::Incomplete | RunStatus::Running) {
            self.status = if run.is_running() { RunStatus::Running } else { RunStatus::Incomplete };
        }
        let Remarks { labels, note } = run.remarks();
        (self.labels, self.note) = (labels, note);
    }

    fn new(id: &str, config: Option<RunConfig>, judged: Option<JudgedRun>) -> ListedRun {
        let known = config.is_some();
        let config = config.unwrap_or_default();
        let verdict = judged.as_ref().map(|judged| &judged.verdict);
        let refused = config.refused().filter(|_| verdict.is_none()).map(str::to_owned);
        let without = if refused.is_some() { RunStatus::Refused } else { RunStatus::Incomplete };
        let cut_off = verdict.is_some() && config.is_cut_off();
        let prefix = if cut_off { "cut off: " } else { "" };
        let figures = judged.as_ref().and_then(|judged| judged.totals);
        let test = if known { config.test() } else { String::new() };
        ListedRun {
            id: id.to_owned(),
            status: verdict.map_or(without, |verdict| verdict.valid.into()),
            summary: verdict.map_or(refused.unwrap_or_default(), |verdict| {
                format!("{prefix}{}", verdict.summary.as_str())
            }),
            started: if known { config.started.to_string() } else { String::new() },
            project: config.tested().project,
            trial_of: config.trial_of().map(str::to_owned),
            target: config.target,
            workload: config.workload,
            nemeses: config.nemeses,
            seed: if known { seed_hex(config.seed) } else { String::new() },
            totals: figures.map(|figures| figures.totals),
            anomalies: verdict.map_or_else(Vec::new, anomaly_kinds),
            test,
            p99_ns: figures.and_then(|figures| figures.p99_ns),
            labels: Vec::new(),
            note: String::new(),
            cut_off,
            sentence: verdict
                .and_then(|verdict| Some(verdict.all_anomalies().first()?.sentence.to_string()))
                .unwrap_or_default(),
        }
    }
}

fn anomaly_kinds(verdict: &Verdict) -> Vec<String> {
    let mut kinds: Vec<String> = Vec::new();
    for anomaly in verdict.all_anomalies() {
        if !kinds.contains(&anomaly.kind) {
            kinds.push(anomaly.kind.clone());
        }
    }
    kinds
}
