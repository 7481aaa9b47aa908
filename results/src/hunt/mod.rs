//! Stored hunts: the record of a hunt, its findings grouped by cause, known findings, and the hunt's page.
//!
//! A hunt is a folder `hunts/ID/` of a store. `hunt.json` holds a [`Header`], and `runs.jsonl` one [`HuntRun`] per
//! line. Findings are not stored: [`Hunt::findings`] computes them from the causes of the runs and from the
//! [trials](Inquiry) on them, so that a resumed or a merged hunt groups its runs as a single hunt would.

mod assessment;
mod cause;
mod culprit;
mod findings;
mod inquiry;
mod kept;
mod known;
mod merge;
mod naming;
mod need;
mod ordinary;
mod page;
mod rules;
mod signature;
mod sought;
mod store;
mod symptom;
#[cfg(test)]
mod tests;
mod unseen;
mod variants;
mod view;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use squall_base::shell::shell_words;
use squall_history::text::{count, list};
use squall_history::{Doubt, DoubtName, Subject};

pub use self::assessment::{Assessment, Conclusion};
pub use self::cause::Cause;
pub use self::culprit::Culprit;
pub use self::findings::{Finding, Status};
pub use self::inquiry::{Inquiry, Sighting};
pub use self::known::{Known, KnownFile};
pub use self::merge::{files_below, newest_job};
pub use self::need::Need;
pub use self::ordinary::Ordinary;
pub use self::page::suite_page;
pub(crate) use self::page::{Links, list_page};
pub use self::rules::{HuntRule, reports_successes};
pub use self::signature::{Signature, fault_classes};
pub use self::sought::{NeededFaults, Sought};
pub use self::store::HuntWriter;
pub use self::symptom::Symptom;
pub use self::unseen::{Injected, Trigger};
pub use self::view::{FindingView, Occurrence, Seen, Variant};
pub use crate::setup::Setup;
use crate::{Coverage, Timestamp};

/// The format of `hunt.json` and `runs.jsonl` that this version writes.
pub const FORMAT: u32 = 1;

/// A hunt, either loaded from its folder or in progress.
#[derive(Clone, Debug)]
pub struct Hunt {
    /// The folder, whose name is the hunt's id.
    pub dir: PathBuf,
    pub header: Header,
    /// The runs in the order in which they ended.
    pub runs: Vec<HuntRun>,
}

/// The contents of `hunt.json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Header {
    pub format: u32,
    /// The version of squall.
    pub version: String,
    /// The name of the target.
    pub target: String,
    /// The name of the compose project.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The command line, without the flags that only set how long and where the hunt runs. Secrets are redacted.
    pub command: String,
    /// The seed, in hexadecimal.
    pub seed: String,
    pub started: Timestamp,
    /// The time spent hunting, including resumed sessions. For a merged hunt, the time of the longest part.
    pub elapsed_s: f64,
    /// How often the hunt was resumed.
    pub resumed: u32,
    /// The number of runs that were recorded when this header was written; 0 in older hunts.
    pub recorded: usize,
    pub state: State,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<Shard>,
    /// The scheduler's id of the job that began the hunt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// The ids of the hunts that were merged into this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub merged: Vec<String>,
    /// The reasons why the result is incomplete, such as a missing shard.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The doubts that the search has raised, besides those of its runs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub doubts: Vec<Doubt>,
    /// The doubts that the user accepts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<DoubtName>,
    /// The number of runs that were stopped before their verdict, and so are not recorded.
    pub stopped: usize,
    /// In older hunts: the warning of a run about outside names for which nothing answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unanswered: Option<String>,
    /// The maximum number of runs to keep per finding; `None` keeps all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_per_finding: Option<usize>,
    /// The measurements of the calibration, in a sentence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calibration: Option<String>,
    pub coverage: Coverage,
    /// The known findings that applied to the target.
    pub known: Vec<Known>,
    /// The findings of the previous hunt of the target.
    pub previous: Vec<Signature>,
    /// The triggers of those findings, by their ids. Older hunts lack them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub triggers: BTreeMap<String, Trigger>,
    /// The experiments on the causes of findings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub inquiries: Vec<Inquiry>,
    /// The things that frequent findings need, in words, each with the number of runs that avoided it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub avoided: BTreeMap<String, u64>,
    /// The user's rules, with their evaluations in all runs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<HuntRule>,
    /// Whether a rule that no run has reached makes the hunt fail.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub fail_on_gaps: bool,
}

impl Header {
    /// The name under which pages show the system.
    pub fn name(&self) -> &str {
        self.project.as_ref().unwrap_or(&self.target)
    }
}

// Format 1 stores the flags of a hunt only as its command line.
impl Header {
    fn is_deterministic(&self) -> bool {
        shell_words(&self.command).iter().any(|word| word == "--deterministic")
    }

    /// Whether the hunt was asked for any faults.
    fn wants_faults(&self) -> bool {
        let words = shell_words(&self.command);
        let words: Vec<&str> = words.iter().flat_map(|word| word.splitn(2, '=')).collect();
        !words.windows(2).any(|pair| matches!(pair, ["-n" | "--nemesis", "none"]))
    }
}

/// How a hunt ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The hunt is under way, or was killed.
    #[default]
    Running,
    /// A signal or an error ended the hunt.
    Interrupted,
    /// The time was up, the hunt could conclude, or it stopped at a new finding.
    Finished,
}

/// One of several parts into which a hunt or a suite is divided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// From 1 to `count`.
    pub index: usize,
    pub count: usize,
    /// The scheduler's id of the job that all shards belong to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
}

impl Shard {
    /// A message that names the shards of the job that are missing from `shards`; `None` if none is missing.
    pub fn missing(shards: &[&Shard]) -> Option<String> {
        let count = shards.first()?.count;
        let missing =
            Vec::from_iter((1..=count).filter(|&index| shards.iter().all(|shard| shard.index != index)));
        let noun = if missing.len() == 1 { "shard" } else { "shards" };
        (!missing.is_empty()).then(|| format!("there are no results of {noun} {} of {count}", list(&missing)))
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.count)
    }
}

/// A line of `runs.jsonl`: a run that has ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HuntRun {
    /// The run's id in the store. The run's folder is deleted unless the run is kept.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
    pub outcome: Outcome,
    /// Whether the run is a [trial](Inquiry), and not part of the search.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub trial: bool,
    /// The strategy that drew the run, or `calibration` or `trials`. Older hunts lack it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub strategy: String,
    /// The CPU time of the run's processes on the hunt's machine. `None` if the run or its hunt was killed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_s: Option<f64>,
    pub workload: String,
    /// When the run ended, from the start of the hunt.
    pub after_s: f64,
    /// The duration of the history.
    pub duration_s: f64,
    pub ops: u64,
    /// The number of faults that took effect.
    pub faults: u64,
    /// Their classes and their places. Older hunts lack them.
    #[serde(skip_serializing_if = "Injected::is_empty")]
    pub injected: Injected,
    /// The hashes of the kinds of log line, and of pairs of them, that this run was the first of its hunt or shard to
    /// show. `None` if they were not recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behaviour: Option<Vec<u32>>,
    /// The command that repeats an invalid run or a run without a verdict.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub again: String,
    /// The set-up of an invalid run. Older hunts lack it, so ask [`setup`](Self::setup()).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setup: Option<Setup>,
    /// Why the run is unknown or has no verdict.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Whether the run is unknown only because of [tolerated](Self::TOLERATED) doubts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_worked: bool,
    /// The open doubts that no other run can remove, such as a process that ended by itself.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub doubts: Vec<Doubt>,
    /// The open doubts about evidence that another run may supply, such as a fault that met nothing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missed: Vec<Doubt>,
    /// The violations of an invalid run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Cause>,
    /// The maintenance operations that were started, each with its last error, or an empty string if it ever succeeded.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub maintenance: BTreeMap<String, String>,
}

impl HuntRun {
    /// Stands in place of a strategy's name for the runs that measure the system.
    pub const CALIBRATION: &str = "calibration";

    /// The doubts despite which a run would have shown a violation. A search learns from such a run as from a valid
    /// one.
    pub const TOLERATED: &[Subject] = &[
        Subject::Client,
        Subject::Fault,
        Subject::Load,
        Subject::Recovery,
        Subject::Errors,
        Subject::Exit,
        Subject::Health,
        Subject::Tests,
        Subject::Outside,
        Subject::Setup,
    ];

    /// Whether the run was judged to its end, and showed no violation.
    pub fn is_clean(&self) -> bool {
        self.outcome == Outcome::Valid || self.has_worked
    }

    /// Whether the run counts towards a pass. It may have missed some of its faults and handlers, but nothing else.
    fn counts_as_valid(&self) -> bool {
        let is_partial = |doubt: &Doubt| match doubt.name.subject {
            Subject::Fault => self.faults > 0,
            subject => subject == Subject::Outside,
        };
        self.is_clean() && self.missed.iter().all(is_partial)
    }

    /// Whether the run is invalid, or counts as valid.
    pub fn is_decided(&self) -> bool {
        self.outcome == Outcome::Invalid || self.counts_as_valid()
    }

    /// The set-up of an invalid run.
    pub fn setup(&self) -> Setup {
        let old = || Setup::of_old_command(&self.again);
        let Some(stored) = self.setup.clone() else { return old() };
        // The first hunts that stored a set-up had its pauses only in the command.
        Setup { paused: stored.paused || stored.deterministic && old().paused, ..stored }
    }

    /// For example `36 runs and 41 trials`.
    pub fn counted<'a>(runs: impl IntoIterator<Item = &'a HuntRun>) -> String {
        let (trials, runs): (Vec<_>, Vec<_>) = runs.into_iter().partition(|run| run.trial);
        match (runs.len(), trials.len()) {
            (runs, 0) => count(runs, "run"),
            (0, trials) => count(trials, "trial"),
            (runs, trials) => format!("{} and {}", count(runs, "run"), count(trials, "trial")),
        }
    }
}

/// The verdict of a run, or `Error` if it has none or the user's test has failed in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Valid,
    Invalid,
    Unknown,
    #[default]
    Error,
}

impl Hunt {
    /// The name of the hunt's folder.
    pub fn id(&self) -> String {
        self.dir.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// The runs with this outcome.
    pub fn runs_with(&self, outcome: Outcome) -> impl Iterator<Item = &HuntRun> {
        self.runs.iter().filter(move |run| run.outcome == outcome)
    }

    /// The runs of the search, without the trials.
    pub fn searched(&self) -> impl Iterator<Item = &HuntRun> {
        self.runs.iter().filter(|run| !run.trial)
    }

    /// The total number of operations in all runs.
    pub fn ops(&self) -> u64 {
        self.runs.iter().map(|run| run.ops).sum()
    }

    /// The total number of faults that took effect in all runs.
    pub fn faults(&self) -> u64 {
        self.runs.iter().map(|run| run.faults).sum()
    }

    /// A sentence on the runs that were stopped, if there are any.
    pub fn stopped(&self) -> Option<String> {
        let runs = count(self.header.stopped, "run");
        (self.header.stopped > 0).then(|| format!("the end of the hunt cut off {runs} before a verdict"))
    }

    /// A sentence for each thing that the hunt has avoided.
    pub fn avoided(&self) -> Vec<String> {
        let sentence = |(what, &runs): (&String, &u64)| {
            format!("{what} in {}, because a frequent finding needs it", count(runs, "run"))
        };
        self.header.avoided.iter().map(sentence).collect()
    }
}
