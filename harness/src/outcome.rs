//! The document that `--json` prints for a judged history, as a typed value.

use std::path::Path;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use squall_checkers::history::FinalRecovery;
use squall_checkers::{Anomaly, History, Remark, Type, Verdict};
use squall_nemeses::CannotRun;
use squall_results::{
    CallStory, Determinism, PointHit, Report, Run, RunData, Tested, broken_evaluation, seed_hex,
};

/// The result of a test. Its JSON form is the document that `squall test`, `demo` and `check` print with `--json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TestOutcome {
    /// The verdict in one word: `VALID`, `INVALID` or `UNKNOWN`.
    pub word: String,
    /// The id of the run, or the name of the history file.
    pub id: String,
    /// The seed, in hexadecimal. `None` for a history that squall did not record.
    pub seed: Option<String>,
    /// The shell command that repeats the run. `None` for a history that squall did not record.
    pub again: Option<String>,
    /// The version of the system under test, if the target reports one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_version: Option<String>,
    /// The compose project, the images and the variables.
    #[serde(default, skip_serializing_if = "Tested::is_empty")]
    pub tested: Tested,
    /// The path of the HTML report, if one was written.
    pub report: Option<String>,
    /// The numbers of operations and faults, in one line.
    pub coverage: String,
    /// The length of the history in seconds.
    pub seconds: f64,
    /// The faults that were active during the worst anomaly.
    pub during: Vec<String>,
    /// A fault that can destroy data and occurred between a write and its loss. Otherwise, if no fault was active
    /// during the worst anomaly, the fault nearest to it in time.
    pub near: Option<String>,
    /// A sentence on the age of the unsynced data that a power failure discarded before the worst anomaly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_data: Option<String>,
    /// The crash points at which faults were injected before the worst anomaly, the latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub points: Vec<PointHit>,
    /// The faults at calls between services before the worst anomaly.
    #[serde(default, skip_serializing_if = "CallStory::is_empty")]
    pub calls: CallStory,
    /// The result of reading the worst anomaly's keys from every node after all faults were healed, such as `lost for
    /// good: no node has element 7`. Only a live run can provide this; a stored history cannot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_healing: Option<String>,
    /// If the worst anomaly is a broken rule: the log lines that mention the values in its details.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log_mentions: Vec<String>,
    /// The schedule of a run with `--deterministic`, and whether a second run had the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub determinism: Option<Determinism>,
    /// For an invalid deterministic run, the time in seconds at which the last operation of the worst anomaly began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_at_s: Option<f64>,
    /// How the cluster recovered after the last fault.
    pub recovery: Option<FinalRecovery>,
    /// The verdict, with the anomalies and the verdict of each checker. Its remarks are the document's `warnings`.
    #[serde(flatten, with = "printed")]
    pub verdict: Verdict,
    /// The keys that only `squall check` prints.
    #[serde(flatten)]
    pub check: Option<CheckDetails>,
}

/// The keys of the document that hold a verdict.
mod printed {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use squall_checkers::{Doubt, Remark, Verdict};

    #[derive(Serialize, Deserialize)]
    struct Keys {
        warnings: Vec<Remark>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        doubts: Vec<Doubt>,
        verdict: Verdict,
    }

    pub(super) fn serialize<S: Serializer>(verdict: &Verdict, serializer: S) -> Result<S::Ok, S::Error> {
        let doubts = verdict.all_doubts().cloned().collect();
        Keys { warnings: verdict.remarks.clone(), doubts, verdict: verdict.clone().without_meanings() }
            .serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Verdict, D::Error> {
        let Keys { warnings, verdict, .. } = Keys::deserialize(deserializer)?;
        Ok(Verdict { remarks: warnings, ..verdict })
    }
}

/// How `squall check` read and judged a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CheckDetails {
    /// The format of the history file. `None` for a stored run.
    pub format: Option<String>,
    /// The names of the checkers.
    pub checkers: Vec<String>,
    /// The fields of the history file that were not read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
}

impl TestOutcome {
    /// The outcome of a judged run whose report is at this path.
    pub(crate) fn of(data: &RunData, report: Option<String>) -> Result<TestOutcome> {
        let verdict = data.verdict_with_nodes().context("the run was not judged")?;
        let (outline, near) = Report::new(data).outline_and_nearest_fault();
        let is_ours = !data.config.argv.is_empty();
        let worst = verdict.all_anomalies().first().copied();
        let points = worst.map(|worst| PointHit::before(worst, data));
        let determinism = data.config.determinism();
        let folder =
            if is_ours { report.as_deref().and_then(|report| Path::new(report).parent()) } else { None };
        Ok(TestOutcome {
            log_mentions: folder.map(|folder| Run::at(folder).log_mentions(data)).unwrap_or_default(),
            hold_at_s: match worst {
                Some(worst) if determinism.is_some() => last_invocation_s(worst, &data.history),
                _ => None,
            },
            determinism,
            word: verdict.valid.word().to_owned(),
            id: data.id.clone(),
            seed: is_ours.then(|| seed_hex(data.config.seed)),
            again: is_ours.then(|| data.config.again()),
            server_version: data.config.server_version().map(str::to_owned),
            tested: data.config.tested(),
            report,
            coverage: outline.coverage,
            seconds: data.history.end_ns() as f64 / 1e9,
            during: outline.during,
            near,
            lost_data: Report::new(data).lost_data(),
            points: points.unwrap_or_default(),
            calls: worst.map(|worst| CallStory::before(worst, data)).unwrap_or_default(),
            after_healing: None,
            recovery: FinalRecovery::last(&data.history),

            verdict: Verdict {
                remarks: outline.warnings.into_iter().map(Remark::Stored).collect(),
                ..data.history.with_indices_in_run(verdict)
            },
            check: None,
        })
    }
}

/// The time at which the last operation of an anomaly began, or its rule was broken, rounded down to a millisecond.
fn last_invocation_s(anomaly: &Anomaly, history: &History) -> Option<f64> {
    if let Some(evaluation) = broken_evaluation(history, anomaly) {
        return Some((evaluation.time_ns / 1_000_000).max(1) as f64 / 1e3);
    }
    let last = anomaly.witness.iter().copied().filter(|&at| at < history.len()).max()?;
    let earlier = (0..=last).rev().map(|at| history.get(at));
    let mut own = earlier.filter(|event| event.is_client() && event.process() == history.get(last).process());
    Some((own.find(|event| event.kind() == Type::Invoke)?.time_ns() / 1_000_000).max(1) as f64 / 1e3)
}

/// Every document that a run can print to standard output.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Document {
    Judged(Box<TestOutcome>),
    /// A signal came before the clients started.
    Stopped {
        id: String,
        stopped: String,
    },
    /// The run ended with an error. Only a child of the runner prints this.
    Failed {
        error: String,
        /// The kind of fault that the run refused to start with, if that is the error.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        refused_fault: Option<String>,
    },
}

impl Document {
    pub(crate) fn failed(error: &anyhow::Error) -> Document {
        let refused_fault = error.downcast_ref::<CannotRun>().map(|refused| refused.kind.clone());
        Document::Failed { error: format!("{error:#}"), refused_fault }
    }

    /// The document as it is printed. Keys are sorted, as in all other documents.
    pub(crate) fn text(&self) -> Result<String> {
        Ok(format!("{:#}\n", serde_json::to_value(self)?))
    }

    pub(crate) fn print(&self) -> Result<()> {
        self.text().map(|text| print!("{text}"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_documents_of_test_and_check_are_read_and_written_unchanged() {
        let test = json!({
            "word": "VALID", "id": "run", "seed": "7f3a91c2", "again": "squall test", "report": null,
            "coverage": "9 ops", "seconds": 1.5, "during": ["kill n1"], "near": null, "warnings": ["Torn."],
            "recovery": {"took_s": 0.5, "nodes": {"n1": 0.5}},
            "verdict": {"checker": "set", "valid": Verdict::valid("", "").valid, "summary": "fine"},
        });
        let mut check = test.clone();
        (check["format"], check["checkers"]) = (json!(null), json!(["set"]));
        for (document, is_of_check) in [(test, false), (check, true)] {
            let Document::Judged(outcome) = serde_json::from_value(document.clone()).unwrap() else {
                panic!("{document}")
            };
            assert_eq!(outcome.check.is_some(), is_of_check);
            assert_eq!(serde_json::to_value(&outcome).unwrap(), document);
        }
    }
}
