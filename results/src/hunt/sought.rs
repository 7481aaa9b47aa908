//! Chooses the violation of a stored run that `rerun` and `shrink` look for.

use std::collections::BTreeSet;

use anyhow::Result;
use squall_history::{Crash, FaultEvent, JournalEffects, RemoteCall, RuleKind, RuleTotals, Valid, faults};

use super::{Cause, Hunt, Inquiry, Need, Status, Symptom};
use crate::anomalies::CRASH;
use crate::{PointHit, Run, Store};

/// The violation of a run, and what the hunt that made the run has learned about it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Sought {
    pub symptom: Symptom,
    /// The trials that began or ended with this violation, and the run of their smallest test.
    pub trials: Option<(Inquiry, Run)>,
    pub needed: NeededFaults,
}

/// The faults without which a clean run says nothing about a violation, in words.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NeededFaults {
    /// The faults that trials have established, or else those that are blamed.
    pub in_each_run: BTreeSet<String>,
    /// The faults at calls, if any one of several may be the cause.
    pub in_some_run: BTreeSet<String>,
    /// The broken rule, if it is one that also reports when it holds.
    pub rule: Option<String>,
}

impl NeededFaults {
    /// `journal` is that of the run with the violation. A fault that had no measured effect there is not demanded.
    fn of(cause: &Cause, trials: Option<&Inquiry>, journal: &[FaultEvent]) -> NeededFaults {
        let needs = match trials.filter(|trials| trials.is_established) {
            Some(trials) => Need::essential(&trials.needs),
            None => cause
                .earlier
                .iter()
                .filter(|need| cause.guess().iter().any(|class| class == need.class()))
                .cloned()
                .collect(),
        };
        let mut needed = NeededFaults::default();
        if !needs.is_empty() {
            needed.in_each_run.extend(needs.iter().map(Need::words).chain(cause.point.iter().map(place)));
            needed.in_some_run.extend(cause.calls.iter().map(|fault| at_place(&fault.call)));
        }
        if needed.in_some_run.len() == 1 {
            needed.in_each_run.append(&mut needed.in_some_run);
        }
        let shown = NeededFaults::shown_by(journal);
        NeededFaults {
            in_each_run: &needed.in_each_run & &shown,
            in_some_run: &needed.in_some_run & &shown,
            rule: None,
        }
    }

    /// The faults of a journal that took effect, in the same words.
    pub fn shown_by(journal: &[FaultEvent]) -> BTreeSet<String> {
        let (effects, mut shown) = (JournalEffects::new(journal), BTreeSet::new());
        for fault in faults(journal, 0).iter().filter(|fault| fault.confirmed) {
            let need = Need::of_fault(fault, &effects);
            shown.extend(need.is_more_than_a_kill().then(|| Need::named("kill").words()));
            shown.insert(need.words());
            let hit = journal.iter().filter(|event| event.id == fault.id).find_map(PointHit::of);
            shown.extend(hit.as_ref().map(place));
            shown.extend(hit.as_ref().and_then(selected_as));
        }
        shown
    }
}

/// The stack of a crash point is left out, because a fix changes it.
fn place(hit: &PointHit) -> String {
    if hit.remote.is_some() { at_place(&hit.file) } else { at_place(&format!("{}:{}", hit.call, hit.file)) }
}

/// The place by the name in its pattern. A run of an earlier release may know a call only by that coarser name.
fn selected_as(PointHit { remote, pattern, .. }: &PointHit) -> Option<String> {
    let RemoteCall { from, to, .. } = remote.as_ref()?;
    Some(at_place(&format!("{from}>{to} {}", pattern.split('#').next()?.split_once(' ')?.1)))
}

fn at_place(place: &str) -> String {
    format!("a fault at `{place}`")
}

impl Sought {
    /// The violation for which a hunt reported the run, or else its worst. `None` unless the run is invalid.
    ///
    /// # Errors
    /// The run cannot be read.
    pub fn of(run: &Run) -> Result<Option<Sought>> {
        let data = run.load_without_history()?;
        if data.verdict.as_ref().is_none_or(|verdict| verdict.valid != Valid::False) {
            return Ok(None);
        }
        let data = run.load().unwrap_or(data);
        let hunt = run.dir().parent().and_then(|store| {
            let has_run = |hunt: &Hunt| hunt.runs.iter().any(|other| other.id == run.id());
            Store::open(store).hunts(|header| header.target == data.config.target).find(has_run)
        });
        let causes = Cause::of_run(&data);
        let reported = hunt.as_ref().and_then(|hunt| hunt.reported(run));
        let at = reported.and_then(|cause| Symptom::of(cause).position_in(&causes));
        let Some(cause) = causes.get(at.unwrap_or_default()) else { return Ok(None) };
        // Earlier versions chose another line of a crash's log, which known findings still recognize.
        let is_old =
            cause.kind == CRASH && Crash::all(&data.history).iter().all(|(_, crash)| crash.cause.is_none());
        let symptom = if is_old { Symptom::of_known(&cause.signature) } else { Symptom::of(cause) };
        let trials = hunt.as_ref().and_then(|hunt| hunt.trials_on(run, &symptom));
        let inquiry = trials.as_ref().map(|(inquiry, _)| inquiry);
        let smallest = hunt.as_ref().zip(inquiry).and_then(|(hunt, inquiry)| hunt.sighted(&inquiry.smallest));
        let mut needed = NeededFaults::of(smallest.map_or(cause, |(_, cause)| cause), inquiry, &data.faults);
        let reports = |it: &RuleTotals| {
            !it.rule.optional && (it.true_count > 0 || it.rule.kind == RuleKind::Eventually)
        };
        let mut broken =
            data.verdict.iter().flat_map(RuleTotals::in_verdict).filter(|it| it.broken && reports(it));
        needed.rule = broken.find(|it| cause.signature.rule() == Some(&it.rule.name)).map(|it| it.rule.name);
        Ok(Some(Sought { symptom, trials, needed }))
    }
}

impl Hunt {
    /// The violation of a run that belongs to a new finding, preferably to one whose example the run is.
    fn reported(&self, run: &Run) -> Option<&Cause> {
        let findings = self.findings();
        let new = findings.iter().filter(|finding| finding.status == Status::New);
        let examples = new.clone().filter_map(|finding| finding.example(self));
        let mut all = examples.chain(new.flat_map(|finding| finding.runs(self)));
        all.find(|(other, _)| other.id == run.id()).map(|(_, cause)| cause)
    }

    fn trials_on(&self, run: &Run, symptom: &Symptom) -> Option<(Inquiry, Run)> {
        self.evidence().into_iter().map(|evidence| evidence.inquiry).find_map(|trials| {
            let (smallest, cause) = self.sighted(&trials.smallest)?;
            let has_run = trials.origin.run == run.id() || smallest.id == run.id();
            let smallest = self.kept(smallest).filter(|_| has_run && symptom.is_shown_by(cause))?;
            Some((trials.clone(), smallest))
        })
    }
}
