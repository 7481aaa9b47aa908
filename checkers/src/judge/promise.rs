//! Selects the checkers for a system that promises a weaker model than linearizability.

use super::Judge;
use crate::models::{self, Applies, Hierarchy, Row};
use crate::registry::{self, Facts, ModelName};
use crate::{Budget, Checker, History, Properties, Unknown, Verdict};

impl Judge {
    /// Adapts the checkers of a workload to a system that claims only this consistency model. Drops the checkers of
    /// models that it does not imply, and adds a checker for the claimed model. Any [`ModelName`] can be claimed.
    ///
    /// # Errors
    /// If there is no such model.
    pub fn promised(self, model: Option<&str>) -> Result<Judge, Unknown> {
        let Some(model) = model.filter(|model| Judge::is_weaker(model)) else { return Ok(self) };
        let model = ModelName::find(model)?;
        let (promise, candidates) = (model.row(), model.candidates());
        let decides_promise =
            |checker: &dyn Checker| candidates.iter().any(|entry| entry.name == checker.name());
        let waits = self.checkers.iter().any(|checker| models::of(checker.as_ref()).is_some_and(is_eventual));
        let mut checkers = Vec::new();
        for checker in self.checkers {
            let applies = |row: &&Row| match row.applies {
                Applies::Always => true,
                Applies::IfImplied => promise.is_some_and(|promise| promise.implies(row)),
                Applies::IfReadsAreFresh => {
                    !promise.is_some_and(|it| is_eventual(it) || row.fallback == Some(it.entry.name))
                }
            };
            match models::of(checker.as_ref())
                .filter(|row| !applies(row) && !decides_promise(checker.as_ref()))
            {
                Some(dropped) => {
                    let fallback =
                        dropped.fallback.filter(|_| waits || dropped.applies != Applies::IfReadsAreFresh);
                    let fallback = fallback.and_then(registry::named);
                    checkers.extend(fallback.map(|entry| (entry.build)(&Facts::default())));
                }
                None => checkers.push(checker),
            }
        }
        let relaxed = promise.and_then(|promise| promise.relaxes);
        checkers.retain(|checker| Some(checker.name()) != relaxed);
        let promise = (!checkers.iter().any(|checker| decides_promise(checker.as_ref()))).then_some(model);
        if let Some(model) = promise.clone() {
            let alone = checkers.iter().all(|checker| models::only_counts(checker.as_ref()));
            checkers.insert(0, Box::new(Promised { model, alone }));
        }
        Ok(Judge { checkers, promise })
    }

    /// Whether the claimed consistency model is weaker than the models that workloads check by default.
    pub fn is_weaker(promise: &str) -> bool {
        !models::named(promise).is_some_and(Row::is_strongest)
    }
}

/// Whether a model only requires that replicas eventually converge.
fn is_eventual(row: &Row) -> bool {
    let is_replicated = |hierarchy| matches!(hierarchy, Hierarchy::Registers | Hierarchy::Counters);
    row.needs_final_reads && row.places.iter().any(|place| is_replicated(place.hierarchy))
}

/// Checks a promised model. The checker is chosen when the history is checked, because the operations are not known
/// before the run.
struct Promised {
    model: ModelName,
    /// Whether no other checker of the judge decides a model. If so, a model that does not apply gives `unknown`.
    alone: bool,
}

impl Checker for Promised {
    fn name(&self) -> &str {
        self.model.name()
    }

    fn properties(&self) -> Properties {
        let mut properties = Properties::default();
        let needs = |entry: &&registry::CheckerEntry| {
            models::decided_by(entry.name).is_some_and(|row| row.needs_final_reads)
        };
        properties.final_reads = self.model.candidates().iter().any(needs);
        properties
    }

    fn judges_live_prefixes(&self) -> bool {
        self.model.candidates().iter().all(|entry| (entry.build)(&Facts::default()).judges_live_prefixes())
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        let facts = Facts::of(history);
        match self.model.checker(&facts) {
            Ok(entry) => (entry.build)(&facts).check_within(history, budget),
            Err(why) if self.alone => Verdict::unknown(self.name(), why),
            Err(_) => Verdict::valid(self.name(), "does not apply to these operations"),
        }
    }
}
