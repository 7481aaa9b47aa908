//! Groups the violations of a hunt into findings, and compares them with what was known before.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use squall_history::fault_names::class;

use super::signature::LOST_WRITE;
use super::{Cause, Hunt, HuntRun, Signature};
use crate::calls::only;
use crate::{CallFault, CallStory};

/// How a finding relates to the known findings and to the previous hunt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Seen, and not marked as known.
    New,
    /// Seen, and marked as known.
    Known,
    /// Marked as known or seen in the previous hunt, and not seen now.
    Gone,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(["new", "known", "gone"][*self as usize])
    }
}

/// The violations that one signature explains.
#[derive(Clone, Debug)]
pub struct Finding {
    pub signature: Signature,
    pub status: Status,
    /// The reason in the file of known findings, if the finding is listed there.
    pub reason: Option<String>,
    /// Pairs of (index of a run in the hunt, index of a cause in that run), simplest run first.
    pub(super) hits: Vec<(usize, usize)>,
}

impl Finding {
    /// The runs that show the finding, each with its violation. The simplest comes first: the shortest, or the one with
    /// the fewest faults if any run had faults at calls.
    pub fn runs<'a>(&self, hunt: &'a Hunt) -> Vec<(&'a HuntRun, &'a Cause)> {
        self.hits.iter().map(|&(run, cause)| (&hunt.runs[run], &hunt.runs[run].causes[cause])).collect()
    }

    /// The simplest run whose folder exists, or else the simplest. `None` for a finding that is gone.
    pub fn example<'a>(&self, hunt: &'a Hunt) -> Option<(&'a HuntRun, &'a Cause)> {
        let runs = self.runs(hunt);
        runs.iter().find(|(run, _)| hunt.kept(run).is_some()).or(runs.first()).copied()
    }

    /// The faults at calls in the [`example`](Self::example), and the cause among them that all runs together show.
    pub fn story(&self, hunt: &Hunt) -> CallStory {
        let Some((_, example)) = self.example(hunt) else { return CallStory::default() };
        let runs = Vec::from_iter(self.runs(hunt).into_iter().map(|(_, cause)| cause.calls.as_slice()));
        CallStory::of(example.calls.clone(), &runs)
    }

    /// The title of the signature, with the faults at calls in words unless the signature blames other faults.
    pub fn title(&self, hunt: &Hunt) -> String {
        let (story, signature) = (self.story(hunt), &self.signature);
        let named = story.cause.as_ref().map_or(story.faults.as_slice(), std::slice::from_ref);
        let is_named = |blamed: &String| named.iter().any(|fault| class(&fault.kind) == blamed);
        let fits = signature.point.is_empty() && signature.faults.iter().all(is_named);
        signature.title_with(story.clause_with(CallFault::between_services).filter(|_| fits))
    }

    /// The faults besides the cause that were the only fault at a call in one of the runs, in words. They may be
    /// other ways to trigger the same bug, or show other bugs that break the same rule.
    pub fn other_causes(&self, hunt: &Hunt) -> BTreeSet<String> {
        let named = self.story(hunt).cause;
        let alone = self.runs(hunt).into_iter().filter_map(|(_, cause)| only(&cause.calls));
        let is_other = |fault: &&CallFault| named.as_ref().is_none_or(|named| !named.is_like(fault));
        alone.filter(is_other).map(CallFault::between_services).collect()
    }

    /// The anomalies as the checkers named them, each with its number of runs.
    pub fn kinds<'a>(&self, hunt: &'a Hunt) -> BTreeMap<&'a str, usize> {
        let mut kinds = BTreeMap::new();
        self.runs(hunt).iter().for_each(|(_, cause)| *kinds.entry(cause.kind.as_str()).or_default() += 1);
        kinds
    }

    /// The workloads of the runs.
    pub fn workloads<'a>(&self, hunt: &'a Hunt) -> BTreeSet<&'a str> {
        self.runs(hunt).iter().map(|(run, _)| run.workload.as_str()).collect()
    }

    /// When the first run that shows the finding ended, in seconds from the start of the hunt.
    pub fn after_s(&self, hunt: &Hunt) -> f64 {
        self.runs(hunt).iter().map(|(run, _)| run.after_s).reduce(f64::min).unwrap_or_default()
    }
}

impl Hunt {
    /// The findings: new ones first, then known ones, then those that are gone.
    ///
    /// A violation belongs to a known finding if one matches. The others are taken in the order of their number of
    /// suspect faults, since a run with few faults says most about the cause. Each joins a finding that explains it,
    /// and otherwise becomes a new finding with its own signature.
    pub fn findings(&self) -> Vec<Finding> {
        let cause = |&(run, cause): &(usize, usize)| &self.runs[run].causes[cause];
        let runs = self.runs.iter().enumerate();
        let mut hits =
            Vec::from_iter(runs.flat_map(|(at, run)| (0..run.causes.len()).map(move |nth| (at, nth))));
        // With equally many suspect faults, lost writes come first, because they may explain other anomalies.
        hits.sort_by_key(|hit| {
            let Cause { signature, suspects, points, .. } = cause(hit);
            (suspects.len(), signature.anomaly != LOST_WRITE, points.len())
        });
        let unseen = |signature, status, reason| Finding { signature, status, reason, hits: Vec::new() };
        let mut findings: Vec<Finding> = Vec::new();
        for known in &self.header.known {
            if !findings.iter().any(|finding| finding.signature == known.signature()) {
                findings.push(unseen(known.signature(), Status::Known, Some(known.reason.clone())));
            }
        }
        for hit in &hits {
            let own = &cause(hit).signature;
            let matching = findings.iter_mut().filter(|finding| match finding.status {
                Status::Known => finding.signature.matches(cause(hit)),
                Status::New | Status::Gone => cause(hit).joins(&finding.signature),
            });
            match matching.min_by_key(|finding| (finding.status != Status::Known, finding.signature != *own))
            {
                Some(finding) => finding.hits.push(*hit),
                None => findings.push(Finding { hits: vec![*hit], ..unseen(own.clone(), Status::New, None) }),
            }
        }
        // If a fault at a random time triggers the same bug, the bug does not depend on a crash point: merge the two.
        for at in (0..findings.len()).rev() {
            let general = findings[at].signature.without_point();
            let is_general = |it: &Finding| it.status == Status::New && it.signature == general;
            if findings[at].status == Status::New
                && let Some(into) = findings.iter().position(is_general).filter(|&into| into != at)
            {
                let hits = std::mem::take(&mut findings[at].hits);
                findings[into].hits.extend(hits);
                findings.remove(at);
            }
        }
        let is_seen = |signature: &Signature| {
            let general = signature.without_point();
            hits.iter().map(cause).any(|cause| signature.matches(cause) || cause.signature == general)
        };
        // Drop an entry whose violations all went to another finding: it has no hits, but it is not gone either.
        findings.retain(|finding| !finding.hits.is_empty() || !is_seen(&finding.signature));
        for signature in self.header.previous.iter().filter(|signature| !is_seen(signature)) {
            if !findings.iter().any(|finding| finding.signature == *signature) {
                findings.push(unseen(signature.clone(), Status::Gone, None));
            }
        }
        for finding in &mut findings {
            let has_calls = finding.hits.iter().any(|hit| !cause(hit).calls.is_empty());
            let faults = |hit: &(usize, usize)| {
                let calls = cause(hit).calls.len() as u64;
                has_calls.then_some((self.runs[hit.0].faults.max(calls), calls))
            };
            finding.hits.sort_by(|a, b| {
                let by_length = self.runs[a.0].duration_s.total_cmp(&self.runs[b.0].duration_s);
                faults(a).cmp(&faults(b)).then(by_length).then(a.cmp(b))
            });
            let mut seen = BTreeSet::new();
            finding.hits.retain(|hit| seen.insert(hit.0));
            if finding.hits.is_empty() {
                finding.status = Status::Gone;
            }
        }
        findings.sort_by_key(|finding| (finding.status, finding.hits.iter().min().copied()));
        findings
    }
}
