//! The evidence that a run owes for the things that the user has asked for, and the event that records it.

use serde::{Deserialize, Serialize};

use crate::{Doubt, DoubtName, History, Op, Process, Subject, Type};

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
    /// Whether the user accepts its lack.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accepted: bool,
    /// In histories up to 0.4.0: whether squall accepted its lack. That held for any one fault, but not for all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    waived: bool,
}

impl Obligation {
    /// The `f` of the event that lists the obligations, and the name of the part of a verdict that judges them.
    pub const PART: &str = "obligations";

    /// An obligation about which nothing has been reported.
    pub fn new(subject: Subject, name: &str) -> Obligation {
        let missing = Some(format!("the run has no result for the {} \"{name}\"", subject.noun()));
        Obligation { subject, name: name.to_owned(), missing, accepted: false, waived: false }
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

    /// The doubts about the unmet obligations, the open ones first.
    pub fn doubts(all: &[Obligation]) -> Vec<Doubt> {
        let has_fault = all.iter().any(|owed| owed.subject == Subject::Fault && owed.missing.is_none());
        let mut doubts = Vec::new();
        for owed in all {
            let Some(sentence) = owed.missing.clone() else { continue };
            let accepted = owed.accepted || owed.waived && (has_fault || owed.subject != Subject::Fault);
            doubts.push(Doubt { name: DoubtName::new(owed.subject, &owed.name), sentence, accepted });
        }
        doubts.sort_by_key(|doubt| doubt.accepted);
        doubts
    }
}
