//! The hunts for one known bug, and whether they found it.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use serde::Deserialize;
use squall_results::TestRecord;
use squall_results::hunt::{HuntRun, Outcome, Signature};

use crate::exit::Exit;
use crate::runner::{ChildHunt, HuntCommand, Runner};

/// A row of `known-bugs/bugs.toml`, whose comments describe the keys.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Bug {
    pub(super) name: String,
    pub(super) about: String,
    pub(super) source: String,
    pub(super) target: String,
    pub(super) version: String,
    pub(super) fixed: Option<String>,
    pub(super) upgraded_from: Option<String>,
    pub(super) finds: Vec<String>,
    #[serde(default)]
    workloads: Vec<String>,
    faults: Option<Vec<String>>,
    nodes: Option<usize>,
    #[serde(default)]
    point: String,
    #[serde(default)]
    call: String,
    #[serde(default)]
    log: String,
    #[serde(default)]
    sentence: String,
    pub(super) tuned: String,
}

impl Bug {
    /// Whether a run of a hunt shows this bug rather than another one.
    pub(super) fn is_shown_by(&self, run: &HuntRun) -> bool {
        let fits_workload = self.workloads.is_empty() || self.workloads.contains(&run.workload);
        let mut causes = run.causes.iter();
        fits_workload
            && self.nodes.is_none_or(|nodes| run.setup().nodes == nodes)
            && causes.any(|cause| {
                let has_fault = match self.faults.as_deref() {
                    None => true,
                    Some([]) => cause.suspects.is_empty(),
                    Some(classes) => classes.iter().any(|class| cause.suspects.contains(class)),
                };
                let is_kind = |kind: &String| {
                    Signature { anomaly: kind.clone(), log: self.log.clone(), ..Signature::default() }
                        .matches(cause)
                };
                let is_at_point = self.point.is_empty()
                    || cause.point.as_ref().is_some_and(|hit| hit.key.contains(&self.point));
                let mut calls = cause.chief_suspects().map(|fault| format!("{}@{}", fault.act, fault.call));
                // A missing time-out is another bug than a mishandled error.
                let is_alike = |call: &str| call.contains("+forever") == self.call.contains("+forever");
                let is_at_call =
                    self.call.is_empty() || calls.any(|it| it.contains(&self.call) && is_alike(&it));
                let has_sentence = cause.sentence.contains(&self.sentence);
                has_fault && is_at_point && is_at_call && has_sentence && self.finds.iter().any(is_kind)
            })
    }
}

/// The hunts for one bug in one version.
#[derive(Clone, Debug)]
pub(super) struct Hunts {
    pub(super) bug: Bug,
    /// Whether the version has the fix, so that no hunt may find the bug.
    pub(super) is_control: bool,
    pub(super) limit: Duration,
    pub(super) folder: PathBuf,
    pub(super) path: OsString,
    /// The flags that each hunt gets besides its target.
    pub(super) flags: Vec<String>,
    /// The shell command for such a hunt.
    pub(super) command: String,
}

impl Hunts {
    /// Runs one hunt and adds its result to the record.
    pub(super) async fn run(&self, runner: &Runner<'_>, seed: u64, done: &mut TestRecord) -> Result<()> {
        let Hunts { bug, limit, folder, path, flags, .. } = self;
        let command = HuntCommand { target: &bug.target, limit: *limit, seed, folder, path, flags };
        let child = runner.hunt(&command, |hunt| hunt.runs.iter().any(|run| bug.is_shown_by(run))).await?;
        self.add(&child, done);
        Ok(())
    }

    pub(super) fn add(&self, child: &ChildHunt, done: &mut TestRecord) {
        let runs = child.hunt.as_ref().map_or(&[][..], |hunt| &hunt.runs);
        // A hunt ends slightly after its time limit; findings made after the limit do not count.
        let in_time = |run: &&HuntRun| self.is_control || run.after_s <= self.limit.as_secs_f64();
        let found = runs.iter().filter(in_time).find(|run| self.bug.is_shown_by(run));
        let judged = runs.iter().filter(|run| run.is_clean() || run.outcome == Outcome::Invalid).count();
        let mut said = match (found, &child.error) {
            (Some(run), _) => format!("found after {:.0} s", run.after_s),
            (None, Some(error)) => error.clone(),
            (None, None) if judged == 0 => "no run had a verdict".to_owned(),
            (None, None) => format!("not found in {judged} runs"),
        };
        let others = runs.iter().filter(|run| !self.bug.is_shown_by(run)).flat_map(|run| &run.causes);
        let others = BTreeSet::from_iter(others.map(|cause| cause.signature.anomaly.as_str()));
        if !others.is_empty() {
            said += &format!(" (other findings: {})", Vec::from_iter(others).join(", "));
        }
        done.seconds = child.hunt.as_ref().map_or(0.0, |hunt| hunt.header.elapsed_s);
        if let Some(run) = found {
            let (first, last) = done.found_after_s.unwrap_or((run.after_s, run.after_s));
            done.found_after_s = Some((first.min(run.after_s), last.max(run.after_s)));
            (done.seconds, done.run) = (run.after_s, run.id.clone());
        }
        let is_clean = found.is_none() && child.error.is_none() && judged > 0;
        let is_right = if self.is_control { is_clean } else { found.is_some() };
        done.runs += 1;
        done.as_expected += usize::from(is_right);
        // At least two thirds of the hunts must find the bug. In a fixed version, none may.
        done.right = if self.is_control {
            done.as_expected == done.runs
        } else {
            3 * done.as_expected >= 2 * done.runs
        };
        done.unable = child.exit == Some(Exit::Environment);
        done.again.clone_from(&self.command);
        done.verdicts.push(said);
    }
}
