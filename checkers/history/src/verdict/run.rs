//! The doubts, the rules and the indices of events in the verdict of a run.

use super::{Valid, Verdict};
use crate::{Doubt, History, RuleTotals, Subject};

impl Verdict {
    /// The doubts of a run, the accepted ones too.
    pub fn all_doubts(&self) -> impl Iterator<Item = &Doubt> {
        self.parts.iter().flat_map(|part| &part.doubts)
    }

    /// The doubts of a run that the user has not accepted.
    pub fn open_doubts(&self) -> impl Iterator<Item = &Doubt> {
        self.all_doubts().filter(|doubt| !doubt.accepted)
    }

    /// Whether a run has an open doubt of this kind.
    pub fn lacks(&self, subject: Subject) -> bool {
        self.open_doubts().any(|doubt| doubt.name.subject == subject)
    }

    /// Whether a run is unknown, and would be valid without its doubts of these kinds.
    pub fn lacks_only(&self, subjects: &[Subject]) -> bool {
        let mut not_valid = self.parts.iter().filter(|part| part.valid != Valid::True);
        self.valid == Valid::Unknown
            && self.open_doubts().next().is_some()
            && not_valid.all(|part| !part.doubts.is_empty())
            && self.open_doubts().all(|doubt| subjects.contains(&doubt.name.subject))
    }
}

impl RuleTotals {
    /// The totals that a run's verdict lists.
    pub fn in_verdict(verdict: &Verdict) -> Vec<RuleTotals> {
        verdict.parts.iter().flat_map(|part| part.rules.clone()).collect()
    }
}

impl History {
    /// Turns the positions in a verdict on this history into indices in its run.
    pub fn with_indices_in_run(&self, verdict: Verdict) -> Verdict {
        verdict.renumbered(|at| Some(self.index_in_run(at)))
    }

    /// The inverse of [`History::with_indices_in_run`]. Events that this history lacks are dropped.
    pub fn with_positions(&self, verdict: Verdict) -> Verdict {
        verdict.renumbered(|index| self.position_of(index))
    }
}
