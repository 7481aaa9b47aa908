//! The obligations, the rules and the indices of events in the verdict of a run.

use super::{Valid, Verdict};
use crate::{History, Obligation, RuleTotals, Subject};

impl Obligation {
    /// Whether a run would have been valid if all its faults had been in force.
    pub fn lacks_only_faults(verdict: &Verdict) -> bool {
        let mut open = verdict.parts.iter().filter(|part| part.valid != Valid::True).peekable();
        open.peek().is_some() && open.all(|part| part.lacks.iter().eq(&[Subject::Fault]))
    }

    /// Whether a verdict names an open obligation of this kind.
    pub fn is_lacking(verdict: &Verdict, subject: Subject) -> bool {
        verdict.parts.iter().any(|part| part.lacks.contains(&subject))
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
