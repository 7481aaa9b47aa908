//! The obligations and the rules in the verdict of a run.

use super::{Valid, Verdict};
use crate::{Obligation, RuleTotals, Subject};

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
