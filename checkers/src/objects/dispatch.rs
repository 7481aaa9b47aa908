//! [`Linearizable`] as a checker: a model that has a fast engine gets it.

use super::collection::Collection;
use super::linear::{Keys, Linearizable};
use crate::{Budget, Checker, History, Model, Verdict};

impl<M: Model> Checker for Linearizable<M> {
    fn name(&self) -> &str {
        &self.name
    }

    /// An order of all operations begins with one of those in any prefix.
    fn judges_prefixes(&self) -> bool {
        true
    }

    /// That order of registers explains the reads of all sessions.
    fn implies(&self) -> &[&str] {
        const WEAKER: &[&str] =
            &["sequential", "causal", "causal-convergence", "causal-memory", "pram", "session"];
        if self.model.register_names().is_some() { WEAKER } else { &[] }
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        let Some(kind) = self.model.collection().filter(|_| self.initial.is_none()) else {
            return self.search(history, budget);
        };
        let collection =
            Collection::new("", kind).keyed(self.keys == Keys::Independent).steps_max(self.steps_max);
        Verdict { checker: self.name.clone(), ..collection.check_within(history, budget) }
    }
}
