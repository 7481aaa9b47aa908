//! The rule that a call which squall itself has broken never makes a run invalid.

use crate::history::Doubt;
use crate::history::text::printable;
use crate::{History, Valid, Verdict, sentence};

/// The `f` of the event that lists such calls, and the name of the verdict on them.
pub(super) const NAME: &str = "interference";

/// Makes the invalid parts of a verdict unknown, if the history records such a call. Without a violation nothing
/// changes: the system has then survived one more fault than it was given.
pub(super) fn excuse(parts: &mut Vec<Verdict>, history: &History) {
    let Some(violation) = parts.iter().find(|part| part.valid == Valid::False) else { return };
    let recorded = super::recorded(history, NAME, "doubts");
    let mut doubts: Vec<Doubt> = recorded.and_then(|it| serde_json::from_value(it).ok()).unwrap_or_default();
    let Some(first) = doubts.first() else { return };
    let (cause, violation) = (printable(&first.sentence), violation.summary.clone());
    let verdict = Verdict::unknown(NAME, sentence!("{cause}. That may explain this: {violation}"));
    doubts.retain(|doubt| parts.iter().flat_map(|part| &part.doubts).all(|other| other.name != doubt.name));
    for part in parts.iter_mut().filter(|part| part.valid == Valid::False) {
        let rules = std::mem::take(&mut part.rules);
        *part = Verdict { rules, ..Verdict::unknown(part.checker.clone(), part.summary.clone()) };
    }
    parts.insert(0, Verdict { doubts, ..verdict });
}
