//! Implements `Checker` for [`Linearizable`], using a specialized engine if the specification has one.

use std::sync::LazyLock;

use super::collection::Collection;
use super::linear::{Keys, Linearizable};
use crate::models::{self, linearizability};
use crate::{Budget, Checker, Division, History, Model, Properties, Verdict};

/// The name of the consistency model for a linearizable register.
const REGISTER: &str = models::REGISTERS[0].model.name;

impl<M: Model> Checker for Linearizable<M> {
    fn name(&self) -> &str {
        &self.name
    }

    /// Linearizability is prefix-closed: a violation in a prefix is a violation of the whole history.
    fn judges_prefixes(&self) -> bool {
        true
    }

    fn implies(&self) -> &[&str] {
        static WEAKER: LazyLock<Vec<&str>> = LazyLock::new(|| {
            let register = models::named(REGISTER).expect("the table has registers");
            let weaker = models::rows().filter(|row| row.entry.name != REGISTER && register.implies(row));
            weaker.map(|row| row.entry.checkers[0]).collect()
        });
        if self.model.register_names().is_some() { &WEAKER } else { &[] }
    }

    /// Linearizability is local: it holds if it holds for each object (Herlihy and Wing, TOPLAS 1990).
    fn properties(&self) -> Properties {
        let is_register = self.model.register_names().is_some_and(|names| names.cas.is_some());
        let properties =
            if is_register { Properties::of_model(REGISTER) } else { linearizability(&self.name) };
        properties.divided(if self.keys == Keys::Independent { Division::Keys } else { Division::Whole })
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
