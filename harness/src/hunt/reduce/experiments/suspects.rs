//! The trials of the faults that the traces or the history point to.
//!
//! Each suspect is tried alone in a short run. If the first is innocent, the faults are halved as well. It may also
//! need an outage of its service, which is in no trace, so all faults of that service are then tried together.
//!
//! - A fault that is again in the trace of the failing action is established by one clean run without it. This requires
//!   that at most one action in five had it, or that the rule has held for 100 actions in other runs, and that the rule
//!   names no more undisturbed actions than there were faults. Earlier runs in which the rule held can serve as the
//!   clean run.
//! - The fault at which a loop has stopped counts as in its trace, also if it is not at a call.
//! - If no fault at a call is suspect, an outage of a node that was at work on the failing action counts as near.
//! - A connection that stays silent for ever is established by one hit and one clean run of the same length, if other
//!   runs had five times as many actions without the violation. Each of its trials takes minutes.
//! - Any other suspect must show the violation in two of two trials, or in three, and needs the usual number of clean
//!   runs.
//! - Several bugs can break one rule in one run. With `--keep-going`, or if the finding is known, up to six more faults
//!   therefore get one trial each: those of the other actions that the rule names and, for a rule of the kind
//!   `eventually`, those of unfinished actions.

use std::ops::ControlFlow;

use squall_results::Suspicion;

use super::{Answer, Budget, Experiments, Part, Parts};

/// The most suspects that are tried alone.
const SUSPECTS_MAX: usize = 4;

/// If there are suspects, the most trials at a time. Each hit may bring a better suspect.
const PENDING_MAX: usize = 3;

impl Experiments {
    /// Adds a suspect behind those that are as likely, unless it already is one of them. Returns whether it did.
    pub(in crate::hunt::reduce) fn suspect(&mut self, fault: usize, suspicion: Suspicion) -> bool {
        self.suspects.retain(|&(other, earlier)| other != fault || earlier >= suspicion);
        let is_new = self.suspects.iter().all(|(other, _)| *other != fault);
        if is_new {
            self.suspects.insert(self.suspects.partition_point(|it| it.1 >= suspicion), (fault, suspicion));
        }
        is_new
    }

    pub(in crate::hunt::reduce) fn has_suspect_in_trace(&self) -> bool {
        self.suspects.first().is_some_and(|(_, suspicion)| *suspicion == Suspicion::InTrace)
    }

    /// Whether a test has a fault from the trace of a failed action, and no trial of that fault alone has ended.
    pub(super) fn has_lead(&self, test: &Parts) -> bool {
        let is_tried = |at: usize| {
            let mut ended = self.valid_trials().filter(|(_, answer)| *answer != Answer::Pending);
            ended.any(|(test, _)| self.faults(test).map(|it| it.0).eq([at]))
        };
        self.faults(test).any(|(at, _)| self.suspects.contains(&(at, Suspicion::InTrace)) && !is_tried(at))
    }

    /// Whether a test lacks the [leads](Self::has_lead) that the smallest test has.
    pub(in crate::hunt::reduce) fn passes_over_lead(&self, test: &Parts) -> bool {
        self.has_lead(&self.best) && !self.has_lead(test)
    }

    /// Whether the traces have named suspects, and the smallest test still has several faults.
    pub(super) fn seeks_suspect(&self) -> bool {
        !self.suspects.is_empty() && self.fault_count() > 1
    }

    /// The faults of the smallest test on the service of a suspect, if one of them waits for no call.
    fn with_outage(&self, suspect: usize) -> Option<Vec<usize>> {
        let service_of = |at: usize| match &self.parts[at] {
            Part::Fault { service, .. } => service.as_ref(),
            _ => None,
        };
        let service = service_of(suspect)?;
        let faults = Vec::from_iter(self.best.iter().copied().filter(|&at| service_of(at) == Some(service)));
        let has_outage = faults.iter().any(|&at| matches!(self.parts[at], Part::Fault { waits: false, .. }));
        has_outage.then_some(faults)
    }

    /// Whether trials have come down to a suspect and an outage of its service. The traces can tell no more.
    pub(super) fn is_on_one_service(&self) -> bool {
        let first = self.suspects.iter().find(|(at, _)| self.best.contains(at));
        let faults = first.and_then(|&(at, _)| self.with_outage(at));
        self.rate().0 > 0 && faults.is_some_and(|faults| self.with_faults(&faults) == self.best)
    }

    /// The tests that come before the halving, each with its number of trials: the first suspect alone and with its
    /// service, the chief suspects alone and together, then the others alone, the first once more, and all together.
    fn of_suspects(&self) -> Vec<(Parts, usize)> {
        let (left, suspicions): (Vec<_>, Vec<_>) =
            self.suspects.iter().copied().filter(|(at, _)| self.best.contains(at)).unzip();
        let Some(first) = left.get(..1) else { return Vec::new() };
        let chief = suspicions.partition_point(|it| *it == suspicions[0]);
        let mut tests = Vec::from_iter(left.chunks(1).take(SUSPECTS_MAX).map(|one| (one, 1)));
        tests.insert(chief.min(SUSPECTS_MAX), (&left[..chief], 1));
        let with_outage = self.with_outage(first[0]);
        tests.splice(1..1, with_outage.as_deref().map(|faults| (faults, 1)));
        tests.extend([(first, 2), (&left[..], 1)]);
        let tests = tests.into_iter().map(|(faults, trials)| (self.with_faults(faults), trials));
        tests.filter(|(test, _)| *test != self.best && !self.impossible.contains(test)).collect()
    }

    /// The test with the fault that the history blames most, and the test with its whole phase. The first keeps the
    /// delays that widen the fault's window, and the faults whose restarts lead to its crash point.
    pub(super) fn of_culprits(&self) -> Vec<Parts> {
        let first = self.culprits.iter().find(|at| self.best.contains(at)).map(|&at| &self.parts[at]);
        let Some(&Part::Fault { phase: own, waits: is_at_point, .. }) = first else { return Vec::new() };
        let whole =
            self.only(&self.best, |_, part| !matches!(part, Part::Fault { phase, .. } if *phase != own));
        let alone = self.only(&whole, |at, part| match part {
            Part::Fault { need, waits, .. } => {
                self.culprits.contains(&at) || need.only_delays() || is_at_point && !waits
            }
            _ => true,
        });
        vec![alone, whole]
    }

    /// Breaks with the next trial, or with `None` if one must end first. Otherwise any other trial may begin.
    pub(super) fn next_of_suspects(&self) -> ControlFlow<Option<Parts>> {
        let is_alone = self.fault_count() == 1 && !self.impossible.contains(&self.best);
        if self.budget == Budget::Hunt && is_alone && self.has_lead(&self.best) {
            // This one trial mostly settles the case.
            return ControlFlow::Break(Some(self.best.clone()).filter(|best| !self.has_tried(best)));
        }
        if self.is_on_one_service() {
            return ControlFlow::Continue(());
        }
        let is_in_trace =
            |test: &Parts| self.faults(test).all(|(at, _)| self.suspects.contains(&(at, Suspicion::InTrace)));
        let (tests, has_hit) = (self.of_suspects(), self.rate().0 > 0);
        let is_open = |test: &Parts| self.count(test, &[Answer::Clean, Answer::Void]) == 0;
        if self.suspects_race && !has_hit && !tests.iter().any(|(test, _)| is_in_trace(test) && is_open(test))
        {
            let control = self.with_faults(&[]);
            let is_settled = self.is_established() && self.has_tried(&control);
            if self.count(&control, &[Answer::Pending]) > 0 {
                return ControlFlow::Break(None);
            } else if !is_settled && !self.impossible.contains(&control) {
                return ControlFlow::Break(Some(control));
            }
        }
        if !self.suspects.is_empty() && self.pending().count() >= PENDING_MAX && !self.has_lead(&self.best) {
            return ControlFlow::Break(None);
        }
        for (nth, (test, trials)) in tests.into_iter().enumerate() {
            let answers = Vec::from_iter(self.answers(&test));
            if answers.contains(&Answer::Pending) {
                // Once the likeliest suspect has failed, the halving goes on beside the trials of the others.
                if nth == 0 || self.has_lead(&test) {
                    return ControlFlow::Break(None);
                }
                break;
            } else if answers.len() < trials {
                return ControlFlow::Break(Some(test));
            }
        }
        ControlFlow::Continue(())
    }
}
