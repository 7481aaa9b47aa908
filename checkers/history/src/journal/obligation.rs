//! The evidence that a run owes for the things that the user has asked for, and the event that records it.

use serde::{Deserialize, Serialize};

use crate::{History, Op, Process, Type};

/// The kind of thing for which a run owes evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Subject {
    /// A step of a procedure, or a maintenance operation, has succeeded.
    Procedure,
    /// A fault was in force.
    Fault,
    /// An action has succeeded.
    Action,
    /// A load has succeeded.
    Load,
    /// A test command has ended by itself.
    Command,
    /// An action or a load still worked at the end.
    Recovery,
    /// An action that reports its failures on purpose has stopped doing so after the faults.
    Acceptance,
    /// A rule was true or false.
    Rule,
}

impl Subject {
    /// The word in sentences.
    pub fn noun(self) -> &'static str {
        ["procedure", "fault", "action", "load", "command", "recovery", "acceptance", "rule"][self as usize]
    }
}

/// One thing that must have happened in a run for its verdict to be valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Obligation {
    /// Its kind.
    pub subject: Subject,
    /// Its name, which is unique among those of its kind.
    pub name: String,
    /// A sentence that says what is missing; `None` once the run has shown it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
    /// Whether the run had no fair chance to show it, so that its lack is only a warning.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waived: bool,
}

impl Obligation {
    /// The `f` of the event that lists the obligations, and the name of the part of a verdict that judges them.
    pub const PART: &str = "obligations";

    /// An obligation about which nothing has been reported.
    pub fn new(subject: Subject, name: &str) -> Obligation {
        let missing = Some(format!("the run has no result for the {} \"{name}\"", subject.noun()));
        Obligation { subject, name: name.to_owned(), missing, waived: false }
    }

    /// The event with which a run that was not cut off records its obligations.
    pub fn event(all: &[Obligation]) -> Op {
        let value = serde_json::json!({ "owed": all });
        Op::new(Obligation::PART).process(Process::Nemesis).kind(Type::Info).value(value)
    }

    /// The obligations that a history records.
    pub fn all(history: &History) -> Vec<Obligation> {
        if !history.labels().any(|label| label.f == Obligation::PART) {
            return Vec::new();
        }
        let mut events = (0..history.len()).rev().map(|index| history.get(index));
        let event = events.find(|event| !event.is_client() && event.f() == Obligation::PART);
        event.and_then(|event| Vec::deserialize(&event.value()["owed"]).ok()).unwrap_or_default()
    }

    /// Splits the unmet obligations into those that make the verdict unknown, and those that are warnings. Any one
    /// fault may be waived, but not all of them.
    pub fn unmet(all: &[Obligation]) -> (Vec<&Obligation>, Vec<&Obligation>) {
        let mut faults = all.iter().filter(|owed| owed.subject == Subject::Fault);
        let has_no_fault = faults.all(|owed| owed.missing.is_some());
        let unmet = all.iter().filter(|owed| owed.missing.is_some());
        unmet.partition(|owed| !owed.waived || owed.subject == Subject::Fault && has_no_fault)
    }
}
