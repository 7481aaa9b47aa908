//! The names that `--model` takes.

use super::{CheckerEntry, Facts, MODELS, fitting, named};
use crate::Unknown;
use crate::models::{self, Row, Source};

/// A name that resolves to a checker once the operations are known. It can name a model, a checker, an isolation level
/// or a Maelstrom workload, or be `linearizable`.
#[derive(Clone, Debug)]
pub struct ModelName(Meaning);

#[derive(Clone, Debug)]
enum Meaning {
    Model(&'static Row),
    Checker(&'static CheckerEntry),
}

impl ModelName {
    /// Looks up a name. A model takes precedence over a checker of the same name.
    ///
    /// # Errors
    /// As [`find_model`](super::find_model).
    pub fn find(name: &str) -> Result<ModelName, Unknown> {
        let meaning = match models::named(name) {
            Some(row) if row.source == Source::Checker => named(row.entry.name).map(Meaning::Checker),
            Some(row) => Some(Meaning::Model(row)),
            None => named(name).or_else(|| named(&name.to_ascii_lowercase())).map(Meaning::Checker),
        };
        meaning
            .map(ModelName)
            .ok_or_else(|| Unknown::new("model", name, MODELS.iter().map(|model| model.name)))
    }

    /// The checker that decides this model for a history with these facts.
    ///
    /// # Errors
    /// If no checker applies to the operations.
    pub fn checker(&self, facts: &Facts) -> Result<&'static CheckerEntry, String> {
        let (entry, what) = match self.0 {
            Meaning::Checker(entry) => return Ok(entry),
            Meaning::Model(row) => match row.source {
                Source::Generic => (linearizable(facts), "linearizability"),
                Source::Level => (row.entry.checker(facts).ok(), "an isolation level"),
                Source::Model | Source::Checker => return row.entry.checker(facts),
            },
        };
        entry.ok_or_else(|| {
            let fs: Vec<&str> = facts.fs.iter().map(String::as_str).collect();
            format!("no checker decides {what} for the operations {} (see squall list models)", fs.join(", "))
        })
    }

    /// The canonical name of the model or checker, even if an alias was given.
    pub(crate) fn name(&self) -> &'static str {
        match self.0 {
            Meaning::Model(row) => row.entry.name,
            Meaning::Checker(entry) => entry.name,
        }
    }

    /// This model's row in the table of models.
    pub(crate) fn row(&self) -> Option<&'static Row> {
        match self.0 {
            Meaning::Model(row) => Some(row),
            Meaning::Checker(entry) => models::decided_by(entry.name),
        }
    }

    /// The checkers that may decide this model.
    pub(crate) fn candidates(&self) -> Vec<&'static CheckerEntry> {
        match self.0 {
            Meaning::Model(row) => row.entry.checkers.iter().filter_map(|name| named(name)).collect(),
            Meaning::Checker(entry) => vec![entry],
        }
    }
}

/// The linearizability checker for these operations. For transactions, that means strict serializability.
fn linearizable(facts: &Facts) -> Option<&'static CheckerEntry> {
    if facts.transactions() {
        return models::TRANSACTIONS[0].model.checker(facts).ok();
    }
    let entry = fitting(facts).ok()?;
    match models::rows().find(|row| row.fallback == Some(entry.name)) {
        Some(stronger) => named(stronger.entry.name),
        None => models::decided_by(entry.name)?.is_linearizability.then_some(entry),
    }
}
