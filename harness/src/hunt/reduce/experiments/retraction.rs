//! Takes back answers: the hit of an overdue trial that has ended well, or all of them when the test changes.

use std::ops::Range;

use super::{Answer, Experiments, Parts};

/// The state before a hit that may be taken back.
pub(in crate::hunt::reduce) struct Checkpoint {
    trial: usize,
    test: Parts,
    suspects_race: bool,
    /// The controls that were assumed because of the hit.
    assumed: Range<usize>,
}

impl Checkpoint {
    /// Notes that all conclusions from the hit have been drawn.
    pub(in crate::hunt::reduce) fn close(&mut self, experiments: &Experiments) {
        self.assumed.end = experiments.begun();
    }
}

impl Experiments {
    /// Prepares for a hit of a pending trial that may be taken back.
    pub(in crate::hunt::reduce) fn checkpoint(&self, trial: usize) -> Checkpoint {
        let assumed = self.begun()..self.begun();
        Checkpoint { trial, test: self.test(trial).clone(), suspects_race: self.suspects_race, assumed }
    }

    /// Takes back the hit of a trial, which then awaits its answer again.
    pub(in crate::hunt::reduce) fn retract(
        &mut self,
        Checkpoint { trial, test, suspects_race, assumed }: Checkpoint,
    ) {
        self.traced.take_if(|(test, _)| *test == self.trials[trial].0);
        self.trials[trial] = (test, Answer::Pending);
        self.suspects_race |= suspects_race && self.replacements.last() == Some(&trial);
        for (_, answer) in &mut self.trials[assumed] {
            *answer = Answer::Withdrawn;
        }
        self.replacements.retain(|&other| other != trial);
        self.best = self.replacements.last().map_or(&self.first, |&other| self.test(other)).clone();
        self.established = None;
    }

    /// Forgets the answers of all trials, none of which is pending or a hit.
    pub(in crate::hunt::reduce) fn withdraw_all(&mut self) {
        for (_, answer) in &mut self.trials {
            *answer = Answer::Withdrawn;
        }
    }
}
