//! The table of models, and its views.
//!
//! A row describes everything about a model except its algorithm: its names, the models that it implies, its checkers,
//! and what it requires of a history. `squall list models`, profiles, promised models and the [`Judge`](crate::Judge)
//! all read these rows. No other code makes decisions based on a checker's name.

mod levels;
mod table;
mod views;

pub(crate) use levels::{checker_name, levels};
use table::LINEARIZABLE;
pub use views::{MODELS, REGISTERS, Rung, TRANSACTIONS, find_model};

use crate::entry::Facts;
use crate::{Checker, Properties};

/// A sequential specification, whose linearizability is checked, or a consistency model.
#[derive(Clone, Copy, Debug)]
pub struct ModelEntry {
    /// Its name, as `squall check --model` takes it.
    pub name: &'static str,
    /// Alternative names.
    pub aliases: &'static [&'static str],
    /// Its meaning, in one line.
    pub about: &'static str,
    /// The checkers that can decide the model. The first one that fits the history is used.
    pub checkers: &'static [&'static str],
}

/// One model.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    /// Its names, description and checkers.
    pub(crate) entry: ModelEntry,
    pub(crate) source: Source,
    /// Names that `--model` accepts and `list models` does not show, such as those of Maelstrom's workloads.
    pub(crate) unlisted_aliases: &'static [&'static str],
    /// Its place in each hierarchy that it belongs to.
    pub(crate) places: &'static [Place],
    /// The weakest model that implies this one, if this one has no place in a hierarchy.
    pub(crate) implied_by: Option<&'static str>,
    pub(crate) applies: Applies,
    /// The checker that takes over when a system promises less than this model.
    pub(crate) fallback: Option<&'static str>,
    /// The checker that this model replaces when a system promises it, even though that checker always applies.
    pub(crate) relaxes: Option<&'static str>,
    /// Whether the model can be checked only on histories that record real-time order.
    pub(crate) needs_real_time: bool,
    /// Whether a violation counts only after the final reads of a healed and quiet system.
    pub(crate) needs_final_reads: bool,
    /// The kinds of anomaly that further final reads can refute, because the data may only be late.
    pub(crate) may_pass: &'static [&'static str],
    /// Whether it is the linearizability of a single object.
    pub(crate) is_linearizability: bool,
    /// Whether its object holds elements, so that its initial value is a list.
    pub(crate) holds_elements: bool,
    /// Whether the model's operations only resemble those of an object in a hierarchy. If so, a consistency profile
    /// shows just this model instead of that hierarchy.
    pub(crate) stands_alone: bool,
    /// Whether it only counts operations, and so says nothing about the values that they returned.
    only_counts: bool,
}

/// The list that a row's name comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// [`MODELS`].
    Model,
    /// The checker of the same name. A model may have that name too: the model `set` has two checkers, and neither is
    /// the checker `set`.
    Checker,
    /// Elle's isolation levels.
    Level,
    /// No list: the row stands for linearizability of whichever object the operations act on.
    Generic,
}

/// The objects whose models form a hierarchy from strong to weak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hierarchy {
    Registers,
    Transactions,
    Queues,
    Sets,
    Counters,
    Locks,
}

/// The place of a model in a hierarchy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    pub(crate) hierarchy: Hierarchy,
    /// The model's name in this hierarchy, if it differs from the name of its row.
    name: Option<&'static str>,
    /// The next weaker models.
    implies: &'static [&'static str],
    /// Whether the model makes sense for these operations.
    fits: fn(&Facts) -> bool,
}

/// Whether a workload keeps its checker for this model when the system promises less than linearizability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Applies {
    /// Always: the model holds regardless of the order of operations. For example, a queue never invents elements.
    Always,
    /// Only if the model that the system promises implies this one.
    IfImplied,
    /// Unless the system promises only convergence, or the fallback. If the workload waits for convergence, the
    /// fallback takes over.
    IfReadsAreFresh,
}

/// All rows. Within a hierarchy, a model comes before those that it implies.
pub(crate) fn rows() -> impl Iterator<Item = &'static Row> {
    table::TABLE.iter().chain(table::LEVELS)
}

/// Looks up a row by any of its names, ignoring case. Listed models take precedence over other rows.
pub(crate) fn named(name: &str) -> Option<&'static Row> {
    rows()
        .find(|row| row.source == Source::Model && row.is_called(name))
        .or_else(|| rows().find(|row| row.is_called(name)))
}

/// The row of the model that the built-in checker with this name decides.
pub(crate) fn decided_by(checker: &str) -> Option<&'static Row> {
    let deciding = || rows().filter(|row| row.entry.checkers.contains(&checker));
    deciding().find(|row| row.entry.name == checker).or_else(|| deciding().next())
}

/// The row of the model that a checker declares, or else the row of the built-in checker with its name.
pub(crate) fn of(checker: &dyn Checker) -> Option<&'static Row> {
    checker.properties().model.map_or_else(|| decided_by(checker.name()), |model| named(&model))
}

/// The properties that a checker declares, combined with those of its model.
pub(crate) fn properties(checker: &dyn Checker) -> Properties {
    let mut properties = checker.properties();
    if let Some(row) = of(checker) {
        properties.real_time |= row.needs_real_time;
        properties.final_reads |= row.needs_final_reads;
    }
    properties
}

/// Whether a checker only counts operations, and decides no model.
pub(crate) fn only_counts(checker: &dyn Checker) -> bool {
    of(checker).is_some_and(|row| row.only_counts)
}

/// The properties of a linearizability checker with this name. A custom checker declares the generic model; a built-in
/// one is found in the table by its name.
pub(crate) fn linearizability(checker: &str) -> Properties {
    let is_ready_made = decided_by(checker).is_some_and(|row| row.is_linearizability);
    if is_ready_made { Properties::default() } else { Properties::of_model(LINEARIZABLE) }
}

impl Row {
    fn is_called(&self, name: &str) -> bool {
        let mut names = [&self.entry.name].into_iter().chain(self.entry.aliases).chain(self.unlisted_aliases);
        names.any(|known| known.eq_ignore_ascii_case(name))
    }

    /// Whether this is the strongest model of registers or of transactions. Workloads are written for those two models.
    pub(crate) fn is_strongest(&self) -> bool {
        self.source == Source::Generic || self.entry.name == TRANSACTIONS[0].name
    }

    /// Whether every history that satisfies this model also satisfies `weaker`.
    pub(crate) fn implies(&self, weaker: &Row) -> bool {
        let in_hierarchy = |place: &Place| {
            let name = |row: &Row| row.rung(place.hierarchy).map(|rung| rung.name);
            name(self).zip(name(weaker)).is_some_and(|(own, other)| place.hierarchy.implies(own, other))
        };
        (self.source, self.entry.name) == (weaker.source, weaker.entry.name)
            || self.places.iter().any(in_hierarchy)
            || weaker.implied_by.and_then(named).is_some_and(|between| self.implies(between))
    }
}

impl Hierarchy {
    /// Its models, from strong to weak.
    pub(crate) fn ranked_models(self) -> impl Iterator<Item = Rung> {
        table::TABLE.iter().filter_map(move |row| row.rung(self))
    }

    /// Whether `stronger` implies `weaker`. A model does not count as implying itself.
    pub(crate) fn implies(self, stronger: &str, weaker: &str) -> bool {
        let mut next =
            self.ranked_models().filter(|rung| rung.name == stronger).flat_map(|rung| rung.implies);
        next.any(|&next| next == weaker || self.implies(next, weaker))
    }
}

#[cfg(test)]
mod tests;
