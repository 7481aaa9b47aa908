//! Turns the run of a trial into an answer for the experiments.

use squall_checkers::history::Subject;
use squall_results::Suspicion;
use squall_results::hunt::{Cause, HuntRun, Outcome};

use super::{Case, culprit_of, reached};
use crate::hunt::candidate::{is_seen_as, is_silence};
use crate::hunt::reduce::experiments::{Answer, Parts};

/// A fault in the trace of the action that failed is evidence only if there were this many actions for each fault.
const ACTIONS_PER_FAULT: u64 = 5;

/// A trial may end at its first actions. Then this many times as many actions of runs in which the rule held will do.
const ELSEWHERE: u64 = 20;

/// Valid runs are then its control, if they had this share of the trial's operations. For a fault that was only near
/// the trace they replace up to two of its controls, with twice the share for each.
const CONTROL_SHARE: f64 = 0.5;

impl Case {
    /// The index of the violation for which a trial counts as a hit. A loss that may be a stale read is confirmed only
    /// by a trial that has got to its final reads.
    pub(in crate::hunt::reduce) fn hit_in(&self, run: &HuntRun) -> Option<usize> {
        self.symptom.position_in(&run.causes).filter(|&at| !run.causes[at].may_be_stale)
    }

    /// Counts an overdue trial as a hit, if it would have the violation. [`learn`](Self::learn) has the last word.
    pub(in crate::hunt::reduce) fn learn_early(&mut self, trial: usize, run: &HuntRun, valid_ops: u64) {
        if !self.early.contains_key(&trial)
            && let Some(at) = self.hit_in(run)
        {
            let mut checkpoint = self.experiments.checkpoint(trial);
            self.learn(trial, run, valid_ops);
            checkpoint.close(&self.experiments);
            let suspicion = self.suspicion(self.experiments.test(trial), &run.causes[at]);
            self.early.insert(trial, (suspicion, checkpoint));
        }
    }

    /// Forgets a trial that was stopped, so that it can be made again.
    pub(in crate::hunt::reduce) fn withdraw(&mut self, trial: usize) {
        if let Some((_, checkpoint)) = self.early.remove(&trial) {
            self.experiments.retract(checkpoint);
        }
        self.experiments.miss(trial, Answer::Withdrawn);
    }

    /// Whether each of the hits has a verdict.
    pub(in crate::hunt::reduce) fn is_confirmed(&self) -> bool {
        self.early.is_empty()
    }

    /// The weakest suspicion that a violation casts on the faults of a test.
    fn suspicion(&self, test: &Parts, cause: &Cause) -> Option<Suspicion> {
        if let Some((_, suspicion)) = culprit_of(cause)
            && test.range(..self.faults.len()).count() == 1
        {
            return suspicion;
        }
        let of_fault = |&at: &usize| {
            let seen = cause.calls.iter().filter(|seen| is_seen_as(&self.faults[at].0, seen));
            seen.filter_map(|seen| seen.suspicion).max()
        };
        test.range(..self.faults.len()).map(of_fault).min().flatten()
    }

    /// Whether the one fault of a test is a connection that stays silent for ever.
    pub(super) fn has_only_silence(&self, test: &Parts) -> bool {
        let faults = Vec::from_iter(test.range(..self.faults.len()));
        matches!(faults[..], [&at] if is_silence(&self.faults[at].0.fault))
    }

    /// Learns from a trial that has ended. If its test is now the smallest, returns the index of its violation.
    /// `valid_ops` is the number of operations in runs without its symptom that had the same workload and options.
    pub(in crate::hunt::reduce) fn learn(
        &mut self,
        trial: usize,
        run: &HuntRun,
        valid_ops: u64,
    ) -> Option<usize> {
        if let Some((early, checkpoint)) = self.early.remove(&trial) {
            let test = self.experiments.test(trial);
            match self.hit_in(run) {
                Some(at) if self.suspicion(test, &run.causes[at]) >= early => {
                    return (*test == self.experiments.best).then_some(at);
                }
                _ => self.experiments.retract(checkpoint),
            }
        }
        let is_burst = self.bursts.trials.contains(&trial);
        let control = self.experiments.with_faults(&[]);
        if !is_burst
            && *self.experiments.test(trial) == control
            && self.forms.contains_key(&self.experiments.best)
        {
            // It keeps its short form if it becomes the smallest test.
            self.forms.insert(control.clone(), self.candidate(&control));
        }
        let hit = self.hit_in(run);
        let experiments = &mut self.experiments;
        if let Some(at) = hit {
            let mut test = experiments.test(trial).clone();
            if self.names_all_faults {
                test = reached(&self.faults, &test, &run.causes[at], |need| experiments.need_in(&test, need));
            }
            let calls = &run.causes[at].calls;
            let is_lasting = self.has_only_silence(&test) && valid_ops >= ACTIONS_PER_FAULT * run.ops;
            let traced = self.suspicion(&test, &run.causes[at]);
            let suspicion = traced.max(is_lasting.then_some(Suspicion::InTrace));
            // The other runs are no controls for a run that has waited much longer, unless its trace tells the cause.
            let has_waited = self.has_only_silence(&test) && self.active > 2 * self.test.spec.time_limit;
            let has_controls = !has_waited || traced == Some(Suspicion::InTrace);
            let experiments = &mut self.experiments;
            if run.ops.max(valid_ops / ELSEWHERE) >= ACTIONS_PER_FAULT * calls.len() as u64
                && let Some(suspicion) = suspicion
            {
                let replaceable = if suspicion == Suspicion::InTrace { 1 } else { 2 };
                experiments.traced = Some((test.clone(), suspicion));
                if suspicion == Suspicion::InTrace {
                    experiments.suspects_race &= experiments.is_established();
                }
                let controls = valid_ops as f64 / (CONTROL_SHARE * (replaceable as u64 * run.ops) as f64);
                if has_controls {
                    experiments.assume_controls(replaceable.min(controls as usize));
                }
            }
            experiments.suspects_race |= is_burst;
            // A rule names one failure, which may be clearer in this run than in the first.
            let has_several = test.range(..self.faults.len()).count() > 1;
            let suspects = if has_several { self.suspect(&run.causes[at], &test) } else { Vec::new() };
            let is_smallest = self.experiments.hit(trial, &test);
            self.hasten(suspects);
            return is_smallest.then_some(at);
        }
        if is_burst && !experiments.is_established() {
            experiments.suspects_race = self.bursts.miss(run.ops, experiments.best != control);
        }
        let is_whole = match run.outcome {
            // It was too short for a control.
            _ if is_burst && !experiments.suspects_race => false,
            Outcome::Invalid if is_burst => false,
            Outcome::Valid => true,
            // Another violation may have ended the trial early. The next ones go on after it.
            Outcome::Invalid => {
                let has_kept_going = trial >= *self.keeps_going_from.get_or_insert(experiments.begun());
                has_kept_going && !run.causes.iter().any(|cause| cause.may_be_stale)
            }
            // Without one fault, the event for which another waits may never come.
            Outcome::Unknown => {
                let doubts_recovery = run.doubts.iter().any(|doubt| doubt.name.subject == Subject::Recovery);
                run.has_worked && !(self.tests_recovery && doubts_recovery)
            }
            Outcome::Error => false,
        };
        if experiments.rate().0 == 0 || *experiments.test(trial) != experiments.best {
            self.forms.remove(experiments.test(trial));
        }
        experiments.miss(trial, if is_whole { Answer::Clean } else { Answer::Void });
        None
    }
}
