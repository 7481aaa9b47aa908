//! Types of the first release that could not grow, because they are exhaustive. They forward to today's.
#![expect(deprecated, missing_docs)]

use std::fmt;

use serde::{Deserialize, Serialize};
use squall_history::Valid;

use crate::{ListedRun, Run, RunStatus, Store, Totals};

#[deprecated(note = "use `RunStatus`")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Valid,
    Invalid,
    Unknown,
    Incomplete,
}

fn status(status: RunStatus) -> Status {
    match status {
        RunStatus::Valid => Status::Valid,
        RunStatus::Invalid => Status::Invalid,
        RunStatus::Unknown => Status::Unknown,
        _ => Status::Incomplete,
    }
}

impl From<Valid> for Status {
    fn from(valid: Valid) -> Status {
        status(valid.into())
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

#[deprecated(note = "use `ListedRun`")]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunSummary {
    pub id: String,
    pub status: Status,
    pub summary: String,
    pub started: String,
    pub target: String,
    pub workload: String,
    pub nemeses: Vec<String>,
    pub seed: String,
    pub totals: Option<Totals>,
    pub anomalies: Vec<String>,
}

fn summary(run: ListedRun) -> RunSummary {
    let ListedRun { id, summary, started, target, workload, nemeses, seed, totals, anomalies, .. } = run;
    RunSummary {
        status: status(run.status),
        id,
        summary,
        started,
        target,
        workload,
        nemeses,
        seed,
        totals,
        anomalies,
    }
}

impl RunSummary {
    pub fn read(run: &Run) -> RunSummary {
        summary(ListedRun::read(run))
    }
}

impl Store {
    #[doc(hidden)]
    #[deprecated(note = "use `listed`")]
    pub fn list(&self) -> anyhow::Result<Vec<RunSummary>> {
        Ok(self.listed()?.into_iter().map(summary).collect())
    }
}
