//! The names that `--model` takes: those of the models, and the others that users try.

use super::{CheckerEntry, Facts, ModelEntry, all, find_model, fitting};
use crate::{Consistency, Unknown, elle};

/// A name that leads to a checker once the operations are known: that of a model, of a checker, of an isolation level
/// or of a workload of Maelstrom, or `linearizable`.
#[derive(Clone, Debug)]
pub struct ModelName(Meaning);

#[derive(Clone, Debug)]
enum Meaning {
    Model(&'static ModelEntry),
    /// Of whatever object the operations are on.
    Linearizable,
    Checker(&'static CheckerEntry),
    /// An isolation level: its checkers of lists and of registers.
    Level([&'static CheckerEntry; 2]),
}

fn checker(name: &str) -> Option<&'static CheckerEntry> {
    all().find(|entry| entry.name == name)
}

impl ModelName {
    /// Looks up a name. A model goes before a checker of the same name.
    ///
    /// # Errors
    /// As [`find_model`].
    pub fn find(name: &str) -> Result<ModelName, Unknown> {
        let name = match name.to_ascii_lowercase().as_str() {
            "linearizable" | "linearizability" => return Ok(ModelName(Meaning::Linearizable)),
            "eventual" => "eventual-consistency",
            "broadcast" | "g-set" => "set-full",
            "g-counter" => "pn-counter",
            "lin-kv" => "register",
            "txn-list-append" => "list-append",
            "txn-rw-register" => "rw-register",
            _ => name,
        };
        let lower = name.to_ascii_lowercase();
        let of = |object: &str| checker(&elle::checker_name(object, Consistency::from_name(name)?));
        let level = || Some(Meaning::Level([of("append")?, of("rw-register")?]));
        let other = |unknown| checker(&lower).map(Meaning::Checker).or_else(level).ok_or(unknown);
        find_model(name).map(Meaning::Model).or_else(other).map(ModelName)
    }

    /// The checker that decides it for a history of these operations.
    ///
    /// # Errors
    /// If none does.
    pub fn checker(&self, facts: &Facts) -> Result<&'static CheckerEntry, String> {
        let (entry, what) = match self.0 {
            Meaning::Model(model) => return model.checker(facts),
            Meaning::Checker(entry) => return Ok(entry),
            Meaning::Linearizable => (linearizable(facts), "linearizability"),
            Meaning::Level(entries) => {
                (entries.into_iter().find(|entry| facts.are_of(entry.on)), "an isolation level")
            }
        };
        entry.ok_or_else(|| {
            let fs: Vec<&str> = facts.fs.iter().map(String::as_str).collect();
            format!("no checker decides {what} for the operations {} (see squall list models)", fs.join(", "))
        })
    }
}

/// Linearizability of transactions is strict serializability.
fn linearizable(facts: &Facts) -> Option<&'static CheckerEntry> {
    if facts.transactions() {
        return find_model("strict-serializable").ok()?.checker(facts).ok();
    }
    match fitting(facts).ok()? {
        entry if entry.name == "set-full" => checker("set"),
        entry => entry.name.starts_with("linearizable-").then_some(entry),
    }
}
