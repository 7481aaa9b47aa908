//! Lets a case learn from a trial that was made for another violation of its run, or for one of its faults.

use squall_nemeses::FaultSpec;
use squall_results::hunt::HuntRun;

use super::Case;
use crate::hunt::candidate::Candidate;
use crate::hunt::reduce::experiments::{Part, Parts};

/// The test of a trial, in terms that all cases of one run have in common.
#[derive(Clone)]
pub(in crate::hunt::reduce) struct Variation {
    /// The indices of the run's faults that it has.
    faults: Parts,
    /// The other parts that it lacks.
    lacks: Vec<Part>,
    test: Candidate,
    /// Whether it was made to be the control of any case.
    is_control: bool,
}

impl Case {
    /// Describes a test that has only one fault, or a control that has none, if this case can learn from it.
    pub(in crate::hunt::reduce) fn with_only(
        &self,
        fault: Option<&FaultSpec>,
        test: &Candidate,
    ) -> Option<Variation> {
        let mut faults = Parts::new();
        if let Some(fault) = fault {
            let mut own = self.experiments.best.range(..self.faults.len());
            faults.insert(*own.find(|&&at| self.faults[at].0.fault == *fault)?);
        }
        let variation =
            Variation { faults, lacks: Vec::new(), test: test.clone(), is_control: fault.is_none() };
        self.parts_of(&variation).map(|_| variation)
    }

    /// The parts of another's test, if it says anything about this violation.
    fn parts_of(&self, variation: &Variation) -> Option<Parts> {
        let experiments = &self.experiments;
        let kept = experiments.select(|at, part| match part {
            Part::Fault { .. } => variation.faults.contains(&at),
            _ => !variation.lacks.contains(part),
        });
        // Several bugs may break one rule, and the trace points to the bug of this case. A loop has only one finding.
        let is_other_bug = !self.tests_recovery && experiments.passes_over_lead(&kept);
        (kept.is_subset(&experiments.best) && !is_other_bug && !self.is_burst(&kept)).then_some(kept)
    }

    /// The test of a trial that has just begun, unless it suits no other case. A deterministic trial has its own pauses
    /// and seed, and full load may break any rule.
    pub(in crate::hunt::reduce) fn variation(&self, trial: usize) -> Option<Variation> {
        if self.test.spec.deterministic || self.bursts.trials.contains(&trial) {
            return None;
        }
        let kept = self.experiments.test(trial);
        let others = self.experiments.parts.iter().enumerate().skip(self.faults.len());
        Some(Variation {
            faults: kept.range(..self.faults.len()).copied().collect(),
            lacks: others.filter(|(at, _)| !kept.contains(at)).map(|(_, part)| part.clone()).collect(),
            test: self.candidate(kept),
            is_control: false,
        })
    }

    /// Takes another's trial that has ended for one of its own, if it says anything about this violation. Returns the
    /// number under which it is to be [learnt](Self::learn).
    ///
    /// A miss counts only if this case would have made the same trial, or if it is a control that has lasted as
    /// long as its run. A hit of another form of the test counts too, and further trials get that form.
    pub(in crate::hunt::reduce) fn adopt(&mut self, variation: &Variation, run: &HuntRun) -> Option<usize> {
        let kept = self.parts_of(variation)?;
        if self.candidate(&kept) != variation.test {
            let is_news = kept != self.experiments.best || self.experiments.rate().0 == 0;
            match self.hit_in(run) {
                Some(_) if is_news => _ = self.forms.insert(kept.clone(), variation.test.clone()),
                None if variation.is_control && run.duration_s >= self.active.as_secs_f64() => {}
                _ => return None,
            }
        }
        Some(self.experiments.adopt(kept))
    }
}
