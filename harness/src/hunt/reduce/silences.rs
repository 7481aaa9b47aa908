//! Tries each silent connection of a run alone, while that run still waits for its callers to give them up.
//!
//! Such a run shows no symptom for minutes, and neither does a trial of it. So the trials begin before there is a case,
//! and all at once. A bug may need nothing but those minutes, so one more trial lasts as long without any fault. The
//! cases of the runs with those faults learn from all of them afterwards.

use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use squall_nemeses::{FaultSpec, Mention};
use squall_results::CallFault;
use squall_results::hunt::{Cause, Header, Hunt, HuntRun};

use super::case::Variation;
use super::{Cases, Examined, Question, Trial, work};
use crate::TestSpec;
use crate::hunt::candidate::{Candidate, is_seen_as, is_silence};
use crate::run::plan;
use crate::signals::Stop;

/// Many callers have given up by this time, and need no trial.
const WAITED_MIN: Duration = Duration::from_secs(10);

/// The most connections of one run that are tried.
const TRIALS_MAX: usize = 4;

/// The trial of one silent connection.
pub(super) struct Silence {
    /// The number of the first run that has waited for it, until that run ends.
    number: Option<usize>,
    /// `None` for the control.
    fault: Option<FaultSpec>,
    test: Candidate,
    state: State,
}

enum State {
    Due,
    Running(Rc<Stop>),
    Ended(Box<HuntRun>),
    Dropped,
}

impl Silence {
    fn new(number: usize, fault: Option<FaultSpec>, test: Candidate) -> Silence {
        Silence { number: Some(number), fault, test, state: State::Due }
    }

    /// Notes the run of the trial, or `None` if it was stopped.
    pub(super) fn end(&mut self, run: Option<&HuntRun>) {
        self.state = run.map_or(State::Dropped, |run| State::Ended(Box::new(run.clone())));
    }

    /// Whether its fault came before a violation.
    fn precedes(&self, cause: &Cause) -> bool {
        let mention = self.fault.clone().map(Mention::of);
        mention.is_some_and(|mention| cause.calls.iter().any(|seen| is_seen_as(&mention, seen)))
    }
}

impl Cases<'_> {
    /// Plans a trial for each silent connection among the `faults` of the run with this number, which has `waited` for
    /// their callers. A hunt tries each such fault once.
    pub(in crate::hunt) fn suspect_silences(
        &mut self,
        number: usize,
        spec: &TestSpec,
        faults: &[CallFault],
        waited: Duration,
    ) {
        let is_planned = self.silences.iter().any(|it| it.number == Some(number));
        if self.trials_max == 0 || waited < WAITED_MIN || is_planned {
            return;
        }
        let (Ok(whole), Ok(plan)) = (Candidate::new(spec.clone()), plan(self.squall, spec, self.store, 0))
        else {
            return;
        };
        let mut entries = Vec::from_iter(whole.entries().into_iter().enumerate());
        entries.retain(|(_, entry)| {
            is_silence(&entry.fault)
                && faults.iter().any(|seen| is_seen_as(entry, seen))
                && self.silences.iter().all(|it| it.fault.as_ref() != Some(&entry.fault))
        });
        let is_control = |it: &Silence| it.fault.is_none() && !matches!(it.state, State::Dropped);
        if !entries.is_empty() && !self.silences.iter().any(is_control) {
            let waits = plan.system.give_up_within() + plan.system.recover_within();
            let control = whole.with_entries(|_, _| None).stretched(waits);
            self.silences.push(Silence::new(number, None, control));
        }
        for (at, entry) in entries.into_iter().take(TRIALS_MAX) {
            let test = whole.with_entries(|other, entry| (other == at).then(|| entry.fault.clone()));
            self.silences.push(Silence::new(number, Some(entry.fault), test));
        }
    }

    pub(super) fn due_silence(&self) -> Option<usize> {
        self.silences.iter().position(|it| matches!(it.state, State::Due))
    }

    /// Whether a fault that came before a violation has one of these trials.
    pub(super) fn tries_silence_of(&self, cause: &Cause) -> bool {
        self.silences.iter().any(|it| !matches!(it.state, State::Dropped) && it.precedes(cause))
    }

    /// The test of one of these trials as a case sees it, if that case is open and can learn from it.
    fn variation_of(&self, silence: &Silence, examined: &Examined) -> Option<Variation> {
        // A lead is dropped after a trial without its violation, so it takes the control only after a hit.
        let suits_lead = match silence.fault {
            Some(_) => silence.precedes(&examined.cause),
            None => examined.case.experiments.has_hit(),
        };
        let is_concerned = (examined.takes_trials() || examined.is_lead && !examined.is_done && suits_lead)
            && !examined.case.experiments.is_established()
            && work(examined.case.spec()) == work(&silence.test.spec)
            && self.tries_silence_of(&examined.cause);
        is_concerned.then(|| examined.case.with_only(silence.fault.as_ref(), &silence.test)).flatten()
    }

    /// Whether a case waits for one of these trials, instead of making its own.
    pub(super) fn awaits_silences(&self, examined: &Examined) -> bool {
        let mut pending =
            self.silences.iter().filter(|it| matches!(it.state, State::Due | State::Running(_)));
        pending.any(|it| self.variation_of(it, examined).is_some())
    }

    /// Whether such a trial is under way for any case.
    pub(super) fn has_awaited_silence(&self) -> bool {
        self.silences.iter().any(|it| matches!(it.state, State::Running(_)) && self.is_awaited(it))
    }

    fn is_awaited(&self, silence: &Silence) -> bool {
        self.cases.iter().any(|examined| self.variation_of(silence, examined).is_some())
    }

    /// Begins one of these trials, or drops it if it is no longer wanted or cannot be run.
    pub(super) fn begin_silence(&mut self, at: usize, hunt: &Hunt) -> Result<Option<(Trial, TestSpec)>> {
        let silence = &self.silences[at];
        let is_wanted = silence.number.is_some() || self.is_awaited(silence);
        let suffix = format!("silent.{}.{at}", hunt.header.resumed);
        let trial = match is_wanted {
            true => self.trial_of(&silence.test, Question::Silence(at), &suffix, hunt)?,
            false => None,
        };
        let Some((mut trial, spec)) = trial else {
            self.silences[at].end(None);
            return Ok(None);
        };
        trial.terms.only_passes_time = silence.fault.is_none();
        self.silences[at].state = State::Running(trial.terms.stop.clone());
        Ok(Some((trial, spec)))
    }

    /// Lets each case learn from those of these trials that have ended. Returns whether any did.
    pub(super) fn learn_from_silences(&mut self, header: &mut Header) -> bool {
        let mut has_learnt = false;
        for at in 0..self.silences.len() {
            let State::Ended(run) = &self.silences[at].state else { continue };
            let run = run.clone();
            let mut takers = Vec::new();
            for case in 0..self.cases.len() {
                let examined = &self.cases[case];
                let variation = self.variation_of(&self.silences[at], examined);
                let variation = variation.filter(|_| !examined.ended.contains(&run.id));
                takers.extend(
                    variation.and_then(|it| self.cases[case].case.adopt(&it, &run)).map(|nth| (case, nth)),
                );
            }
            self.answer(&takers, &run, header);
            has_learnt |= !takers.is_empty();
        }
        has_learnt
    }

    /// Notes that the run with this number has ended, and stops its trials unless it `is_invalid`.
    pub(super) fn settle_silences(&mut self, number: usize, is_invalid: bool) {
        for silence in self.silences.iter_mut().filter(|it| it.number == Some(number)) {
            silence.number = None;
            if let State::Running(stop) = &silence.state
                && !is_invalid
            {
                stop.request();
            }
        }
    }
}
