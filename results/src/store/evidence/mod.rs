//! The evidence that a run stores besides its history: timestamped logs, messages, packet counts, and `evidence.json`.
//!
//! All of it is optional. Runs of earlier versions have none.

pub(crate) mod inputs;
pub(crate) mod line_kinds;
pub(crate) mod logs;
pub(crate) mod messages;
mod programs;
mod stamped;
pub(crate) mod traffic;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_history::{Anomaly, FaultEvent};

use super::files;
use super::run::Run;

/// `evidence.json`: what was collected after a violation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Evidence {
    /// The kernel and the architecture of the controller's machine.
    pub machine: String,
    /// The reads from every node after the faults were healed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_healing: Option<AfterHealing>,
    /// The copy of each node's data.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub data: BTreeMap<String, KeptData>,
    /// The kinds of log lines that no earlier valid run of the target had. `None` if there was no such run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unusual_lines: Option<Vec<u32>>,
    /// How often `squall rerun` found a violation again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reruns: Option<Reruns>,
    /// For a deterministic run, how often ordinary runs showed the same violation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ordinary_reruns: Option<Reruns>,
}

/// The state of an anomaly's keys on every node, after all faults were healed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AfterHealing {
    /// The witness of the anomaly that these reads were made for. A later `squall check` may find other anomalies.
    pub witness: Vec<usize>,
    /// The conclusion, such as `lost for good: no node has element 7`.
    pub sentence: String,
    /// The result of the read on each node that answered.
    pub results: BTreeMap<String, Value>,
    /// The error from each node that did not answer.
    pub errors: BTreeMap<String, String>,
}

/// The copy of a node's data in `nodes/<node>/data`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptData {
    /// The number of files.
    pub files: u64,
    /// Their size, without blocks of zeros.
    pub bytes: u64,
    /// The files that exceeded the cap or could not be read.
    pub left_out: Vec<String>,
    /// The number of files that were left out because they came unchanged from a mount or an image. `None` in a run of
    /// 0.4.0 or earlier, which kept them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unchanged: Option<u64>,
}

/// The totals over all invocations of `squall rerun` on a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reruns {
    /// The runs that came to a verdict.
    pub runs: usize,
    /// The runs that were invalid.
    pub invalid: usize,
}

impl Reruns {
    pub(crate) fn plus(self, more: Reruns) -> Reruns {
        Reruns { runs: self.runs + more.runs, invalid: self.invalid + more.invalid }
    }
}

impl Evidence {
    /// The conclusion of the reads after healing, if they were made for this anomaly.
    pub(crate) fn after_healing_of(&self, anomaly: &Anomaly) -> Option<&AfterHealing> {
        self.after_healing.as_ref().filter(|after| after.witness == anomaly.witness)
    }
}

impl Run {
    /// `packets.pcapng`: the packets between nodes, of a run with `--pcap`.
    pub fn pcap_path(&self) -> PathBuf {
        self.dir().join("packets.pcapng")
    }

    /// `manual-faults/`: a journal for each kind of fault that `squall fault` has injected.
    pub fn manual_faults_dir(&self) -> PathBuf {
        self.dir().join("manual-faults")
    }

    pub(crate) fn manual_faults(&self) -> Vec<FaultEvent> {
        let journals = fs::read_dir(self.manual_faults_dir()).into_iter().flatten().flatten();
        journals.flat_map(|journal| Run::load_lines(&journal.path(), &mut Vec::new())).collect()
    }

    /// Reads `evidence.json`. Returns empty evidence if the file is missing or damaged.
    pub fn evidence(&self) -> Evidence {
        self.optional_json("evidence.json").unwrap_or_default()
    }

    /// Replaces `evidence.json`.
    pub fn write_evidence(&self, evidence: &Evidence) -> Result<()> {
        files::replace_json(&self.dir().join("evidence.json"), evidence)
    }

    /// Adds the result of `squall rerun` to the evidence.
    pub fn add_reruns(&self, more: Reruns) -> Result<()> {
        self.change_evidence(|evidence| {
            evidence.reruns = Some(evidence.reruns.unwrap_or_default().plus(more))
        })
    }

    pub(crate) fn change_evidence(&self, change: impl FnOnce(&mut Evidence)) -> Result<()> {
        let _lock = self.lock_remarks();
        let mut evidence = self.evidence();
        change(&mut evidence);
        self.write_evidence(&evidence)
    }

    fn optional_json<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_slice(&fs::read(self.dir().join(name)).ok()?).ok()
    }
}
