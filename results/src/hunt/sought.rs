//! Chooses the violation of a stored run that `rerun` and `shrink` look for.

use anyhow::Result;
use squall_history::{Crash, Valid};

use super::{Cause, Hunt, Inquiry, Status, Symptom};
use crate::anomalies::CRASH;
use crate::{Run, Store};

/// The violation of a run, and what the hunt that made the run has learned about it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Sought {
    pub symptom: Symptom,
    /// The trials that began or ended with this violation, and the run of their smallest test.
    pub trials: Option<(Inquiry, Run)>,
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
        let trials = hunt.and_then(|hunt| hunt.trials_on(run, &symptom));
        Ok(Some(Sought { symptom, trials }))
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
