//! Groups the violations of a hunt into findings, and compares them with what was known before.
//!
//! - A run joins an established finding if it has the same anomaly, and the needed faults came at any time before it. A
//!   power failure also counts as a kill.
//! - A run joins a guessed finding with the same anomaly if all of the finding's faults were active at the anomaly or
//!   up to 2 s before. Only writes lost after a power failure or file damage stay separate.
//! - A run that is cut off before its final reads cannot tell a lost write from a stale read. Unless a fault may have
//!   lost data, it joins a new finding of stale reads.
//! - A finding of writes lost in a kill, a power failure or file damage includes the other anomalies that the loss
//!   explains.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::OnceLock;

use serde::Serialize;
use squall_history::DeadLoop;
use squall_history::fault_names::class;

use super::inquiry::Evidence;
use super::signature::GUESS;
use super::{Cause, Hunt, HuntRun, Inquiry, Need, Sighting, Signature, Symptom};
use crate::anomalies::LOST_WRITE;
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
    /// Marked as known or seen in the previous hunt, and not seen now, in too few runs with its faults and its rule.
    Untested,
    /// The same after enough such runs.
    Gone,
}

impl Status {
    /// Whether a run of the hunt has shown the finding.
    pub fn is_seen(self) -> bool {
        matches!(self, Status::New | Status::Known)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(["new", "known", "untested", "gone"][*self as usize])
    }
}

/// The violations that one signature explains.
#[derive(Clone, Debug)]
pub struct Finding {
    pub signature: Signature,
    pub status: Status,
    /// The reason in the file of known findings, if the finding is listed there.
    pub reason: Option<String>,
    /// Whether experiments have shown which faults the finding needs.
    pub is_established: bool,
    /// The simplest run comes first.
    pub(super) hits: Vec<Hit>,
    /// The indices of its trials in the hunt's header, the most conclusive first.
    pub(super) inquiries: Vec<usize>,
    /// Other triggers and symptoms of the same defect. Their runs and trials count as this finding's too.
    pub variants: Vec<Finding>,
    story: OnceLock<CallStory>,
}

impl Finding {
    fn unseen(signature: Signature, status: Status) -> Finding {
        let (reason, is_established, hits, inquiries, variants, story) = Default::default();
        Finding { signature, status, reason, is_established, hits, inquiries, variants, story }
    }

    /// The name by which users refer to it.
    pub fn id(&self, hunt: &Hunt) -> String {
        self.signature.id(hunt.header.name())
    }

    /// The experiments on the finding, the most conclusive first.
    pub fn inquiries<'a>(&self, hunt: &'a Hunt) -> impl Iterator<Item = &'a Inquiry> {
        self.inquiries.iter().map(|&at| &hunt.header.inquiries[at])
    }

    /// The violations in the order of [`runs`](Self::runs).
    pub fn sightings(&self, hunt: &Hunt) -> impl Iterator<Item = Sighting> {
        self.hits.iter().map(|&(run, cause)| Sighting { run: hunt.runs[run].id.clone(), cause })
    }

    /// The faults that the finding needs or, until that is established, a guess: the few to which its trials have come
    /// down, or else those that are blamed for it.
    pub fn needs(&self, hunt: &Hunt) -> Vec<Need> {
        let example = self.example(hunt).map(|(_, cause)| cause);
        let guess = match example {
            Some(cause) if self.signature.faults.is_empty() => &cause.blamed,
            _ => &self.signature.faults,
        };
        match self.inquiries(hunt).next().filter(|it| self.is_established || it.is_narrowed()) {
            Some(inquiry) => inquiry.needs.clone(),
            None => guess
                .iter()
                .map(|class| example.map_or_else(|| Need::named(class), |cause| cause.need(class)))
                .collect(),
        }
    }

    /// The runs that show the finding, each with its violation. The simplest comes first: the smallest trial,
    /// else the shortest, or the one with the fewest faults if any run had faults at calls.
    pub fn runs<'a>(&self, hunt: &'a Hunt) -> Vec<(&'a HuntRun, &'a Cause)> {
        self.hits.iter().map(|&(run, cause)| (&hunt.runs[run], &hunt.runs[run].causes[cause])).collect()
    }

    /// The simplest run whose folder exists, or else the simplest. `None` for a finding that was not seen.
    pub fn example<'a>(&self, hunt: &'a Hunt) -> Option<(&'a HuntRun, &'a Cause)> {
        let runs = self.runs(hunt);
        runs.iter().find(|(run, _)| hunt.kept(run).is_some()).or(runs.first()).copied()
    }

    /// The faults at calls in the [`example`](Self::example), and the cause among them that all runs together show.
    pub(crate) fn story(&self, hunt: &Hunt) -> &CallStory {
        self.story.get_or_init(|| {
            let Some((_, example)) = self.example(hunt) else { return CallStory::default() };
            let runs: Vec<_> = self.runs(hunt).into_iter().map(|(_, cause)| cause.calls.as_slice()).collect();
            CallStory::of(example.calls.clone(), &runs)
        })
    }

    /// The symptom and the faults that it needs, with faults at calls in words. A new finding's title says if the
    /// faults are only a guess.
    pub fn title(&self, hunt: &Hunt) -> String {
        let (story, signature, needs) = (self.story(hunt), &self.titled_signature(hunt), self.needs(hunt));
        let named = story.cause.as_ref().map_or(story.faults.as_slice(), std::slice::from_ref);
        let is_named = |need: &Need| named.iter().any(|fault| class(&fault.kind) == need.class());
        let is_open = !self.is_established && signature.faults.is_empty();
        let is_at_file = !signature.point.is_empty() && signature.rule().is_none();
        let fits = !is_at_file && (is_open || !needs.is_empty() && needs.iter().all(is_named));
        let is_new = self.status == Status::New;
        // The runs of a known finding may blame another call than its entry names.
        let is_entry = || {
            let key =
                self.example(hunt).zip(story.cause.as_ref()).and_then(|((_, it), call)| it.key_of(call));
            signature.point.is_empty() || key == Some(&signature.point)
        };
        let at_calls =
            story.clause_with(CallFault::between_services).filter(|_| fits && (is_new || is_entry()));
        // A rule may look at damage of any age, so its run alone suggests a class of fault only if it had no other.
        let is_narrowed = self.inquiries(hunt).next().is_some_and(Inquiry::is_narrowed)
            || self.example(hunt).is_some_and(|(_, cause)| cause.earlier.len() == 1);
        let has_faults = is_new && (self.is_established || is_narrowed || signature.rule().is_none());
        let is_race = self.inquiries(hunt).next().is_some_and(|inquiry| inquiry.needs_pauses);
        // Until a run without pauses has shown the violation, they may be the cause.
        let may_be_race =
            !is_race && needs.is_empty() && self.hits.iter().all(|&(run, _)| hunt.runs[run].setup().paused);
        let without = if is_race || may_be_race { "after a thread was paused" } else { "without faults" };
        let without = (self.is_established || may_be_race).then(|| without.to_owned());
        let shown = if at_calls.is_some() { &signature.without_point() } else { signature };
        let clause = at_calls.or_else(|| Need::clause(&needs).or(without).filter(|_| has_faults));
        let is_guess = is_new && (may_be_race || !self.is_established);
        // The line of a dead loop is its symptom, and not a quotation that may be cut off.
        let is_loop = self.example(hunt).is_some_and(|(_, cause)| cause.kind == DeadLoop::ANOMALY);
        match clause {
            Some(clause) if is_loop => {
                format!("{}, {clause}{}", self.symptom(hunt), if is_guess { GUESS } else { "" })
            }
            _ => shown.title_with(clause, is_guess),
        }
    }

    /// The faults besides its cause and those of its variants that were the only fault at a call in one of the runs, in
    /// words. They may be other ways to trigger the same bug, or show other bugs that break the same rule.
    pub(crate) fn other_causes(&self, hunt: &Hunt) -> BTreeSet<String> {
        if self.is_established && self.needs(hunt).is_empty() {
            return BTreeSet::new();
        }
        let named = Vec::from_iter(self.with_variants().filter_map(|it| it.story(hunt).cause.as_ref()));
        let alone = self.runs(hunt).into_iter().filter_map(|(_, cause)| only(&cause.calls));
        let is_other = |fault: &&CallFault| !named.iter().any(|named| named.is_like(fault));
        alone.filter(is_other).map(CallFault::between_services).collect()
    }

    /// The number of its runs in words, with trials apart.
    pub fn counted(&self, hunt: &Hunt) -> String {
        HuntRun::counted(self.hits.iter().map(|&(run, _)| &hunt.runs[run]))
    }

    /// When the first run that shows the finding ended, in seconds from the start of the hunt.
    pub fn after_s(&self, hunt: &Hunt) -> f64 {
        self.runs(hunt).iter().map(|(run, _)| run.after_s).reduce(f64::min).unwrap_or_default()
    }
}

/// A pair of (index of a run in the hunt, index of a cause in that run).
type Hit = (usize, usize);

impl Hunt {
    /// The findings: new ones first, then known ones, then those that were not seen.
    ///
    /// A violation belongs to a known finding if one matches, and else to the finding whose trials explain it.
    /// The others are taken in the order of their number of suspect faults, since a run with few faults says most about
    /// the cause. Each joins a guessed finding that explains it, and otherwise becomes one with its own signature.
    pub fn findings(&self) -> Vec<Finding> {
        let runs = self.runs.iter().enumerate();
        let mut hits =
            Vec::from_iter(runs.flat_map(|(at, run)| (0..run.causes.len()).map(move |nth| (at, nth))));
        // With equally many suspect faults, lost writes come first, because they may explain other anomalies.
        hits.sort_by_key(|&hit| {
            let cause @ Cause { signature, suspects, points, .. } = self.cause(hit);
            (cause.is_likely_stale(), suspects.len(), signature.anomaly != LOST_WRITE, points.len())
        });
        let mut findings: Vec<Finding> = Vec::new();
        for known in &self.header.known {
            if !findings.iter().any(|finding| finding.signature == known.signature()) {
                let reason = Some(known.reason.clone());
                findings.push(Finding { reason, ..Finding::unseen(known.signature(), Status::Known) });
            }
        }
        let evidence = self.evidence();
        let examined = examined(&evidence, &mut findings);
        for &hit in &hits {
            let at = self.finding_for(hit, &examined, &mut findings);
            findings[at].hits.push(hit);
        }
        self.drop_needless_points(&mut findings);
        let is_seen = |signature: &Signature| {
            let general = signature.without_point();
            hits.iter().map(|&hit| self.cause(hit)).any(|it| signature.matches(it) || it.signature == general)
        };
        // Drop an entry whose violations all went to another finding: it has no hits, but it is not gone either.
        findings.retain(|it| !it.hits.is_empty() || it.status == Status::Known && !is_seen(&it.signature));
        // The previous hunt may have established faults that this one has not.
        let may_be_seen = |signature: &Signature| {
            let symptom = Symptom::of_known(signature);
            let is_met = |cause: &Cause, class: &String| cause.need(class).is_met_by(&cause.earlier);
            let mut causes = hits.iter().map(|&hit| self.cause(hit));
            is_seen(signature)
                || causes.any(|cause| {
                    symptom.is_shown_by(cause) && signature.faults.iter().all(|class| is_met(cause, class))
                })
        };
        for signature in self.header.previous.iter().filter(|signature| !may_be_seen(signature)) {
            if !findings.iter().any(|finding| finding.signature == *signature) {
                findings.push(Finding::unseen(signature.clone(), Status::Untested));
            }
        }
        findings.iter_mut().for_each(|finding| self.put_in_order(finding, &evidence));
        findings.sort_by_key(|finding| (finding.status, finding.hits.iter().min().copied()));
        self.gather_variants(&mut findings);
        findings
    }

    pub(super) fn cause(&self, (run, cause): Hit) -> &Cause {
        &self.runs[run].causes[cause]
    }

    /// The index of the finding to which a violation belongs. Adds a finding if none explains it.
    fn finding_for(
        &self,
        hit: Hit,
        examined: &[(Evidence<'_>, usize)],
        findings: &mut Vec<Finding>,
    ) -> usize {
        let cause = self.cause(hit);
        let by_signature = |is_meant: &dyn Fn(&Finding) -> bool| {
            (0..findings.len())
                .filter(|&at| is_meant(&findings[at]))
                .min_by_key(|&at| findings[at].signature != cause.signature)
        };
        let known = by_signature(&|it| it.status == Status::Known && it.signature.matches(cause));
        let own = examined.iter().find(|(it, _)| [it.origin, it.smallest].contains(&hit));
        // A known finding does not fail the hunt, so it takes only violations that are very like an examined one.
        let explaining = examined.iter().filter(|(it, at)| {
            let Finding { status, signature, .. } = &findings[*at];
            it.explains(cause)
                && (*status == Status::New || it.began_like(cause) && signature.has_point_in(cause))
        });
        let explaining = explaining.min_by_key(|(it, _)| {
            (
                !it.inquiry.is_established,
                !it.has_place_in(cause),
                !it.began_like(cause),
                Reverse(it.inquiry.needs.len()),
            )
        });
        let guessed = || {
            by_signature(&|it| {
                it.status == Status::New
                    && (it.signature == cause.signature || !it.is_established && it.signature.groups(cause))
            })
        };
        known.or(own.or(explaining).map(|(_, at)| *at)).or_else(guessed).unwrap_or_else(|| {
            findings.push(Finding::unseen(cause.signature.clone(), Status::New));
            findings.len() - 1
        })
    }

    /// If a fault at a random time triggers the same bug, the bug does not depend on a crash point. Merges such
    /// findings, unless experiments have separated them.
    fn drop_needless_points(&self, findings: &mut Vec<Finding>) {
        for at in (0..findings.len()).rev() {
            let finding = &findings[at];
            if finding.status != Status::New || finding.signature.rule().is_some() {
                continue;
            }
            let general = finding.signature.without_point();
            let is_general = |it: &Finding| it.status == Status::New && it.signature == general;
            let is_elsewhere = |&hit: &Hit| self.cause(hit).signature.point != finding.signature.point;
            match findings.iter().position(is_general) {
                Some(into) if into != at && (findings[into].is_established || !finding.is_established) => {
                    let hits = std::mem::take(&mut findings[at].hits);
                    findings[into].hits.extend(hits);
                    findings.remove(at);
                }
                None if !finding.inquiries.is_empty() && finding.hits.iter().any(is_elsewhere) => {
                    findings[at].signature = general;
                }
                _ => {}
            }
        }
    }

    /// Gives a finding its most conclusive trials, and sorts its runs.
    fn put_in_order(&self, finding: &mut Finding, evidence: &[Evidence<'_>]) {
        let own = evidence.iter().filter(|it| finding.hits.contains(&it.smallest));
        let best = own.clone().next();
        (finding.inquiries, finding.is_established) =
            (own.map(|it| it.at).collect(), best.is_some_and(|it| it.inquiry.is_established));
        let smallest = best.filter(|it| it.is_informative()).map(|it| it.smallest);
        let has_calls = finding.hits.iter().any(|&hit| !self.cause(hit).calls.is_empty());
        let size = |&hit: &Hit| {
            let calls = self.cause(hit).calls.len() as u64;
            (Some(hit) != smallest, has_calls.then_some((self.runs[hit.0].faults.max(calls), calls)))
        };
        finding.hits.sort_by(|a, b| {
            let by_length = self.runs[a.0].duration_s.total_cmp(&self.runs[b.0].duration_s);
            size(a).cmp(&size(b)).then(by_length).then(a.cmp(b))
        });
        let mut seen = BTreeSet::new();
        finding.hits.retain(|hit| seen.insert(hit.0));
        if finding.hits.is_empty() {
            finding.status = self.status_of_unseen(&finding.signature);
        }
    }
}

/// Adds a finding for each defect that trials have told apart. Returns the informative trials, each with the
/// index of its finding.
fn examined<'a>(evidence: &[Evidence<'a>], findings: &mut Vec<Finding>) -> Vec<(Evidence<'a>, usize)> {
    let mut examined: Vec<(Evidence<'a>, usize)> = Vec::new();
    for it in evidence.iter().filter(|it| it.is_informative()) {
        let (mut signature, is_established) = (it.signature(), it.inquiry.is_established);
        let known = findings
            .iter()
            .position(|known| known.status == Status::Known && it.is_known_as(&known.signature));
        let agreeing = examined.iter().filter(|(other, _)| it.agrees_with(other));
        let agreeing = agreeing.min_by_key(|(other, _)| Reverse(other.inquiry.needs.len()));
        let agreeing = agreeing.map(|(_, at)| *at).filter(|&at| findings[at].status == Status::New);
        let same = |signature: &Signature| {
            findings.iter().position(|other| other.status == Status::New && other.signature == *signature)
        };
        // The call is part of the id only where it has to tell two findings apart.
        if is_established && same(&signature).is_some() {
            signature.point = it.call_point().cloned().unwrap_or(signature.point);
        }
        let at = known.or(agreeing).or(same(&signature)).unwrap_or_else(|| {
            findings.push(Finding {
                is_established,
                inquiries: vec![it.at],
                ..Finding::unseen(signature, Status::New)
            });
            findings.len() - 1
        });
        examined.push((*it, at));
    }
    examined
}
