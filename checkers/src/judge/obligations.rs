//! The rule that a run is valid only if it has shown everything that the user asked for.

use std::collections::BTreeMap;

use crate::history::text::{count, list, printable};
use crate::history::{Obligation, Subject};
use crate::{History, Verdict};

/// The most doubts that the reason of a verdict quotes.
const NAMED_MAX: usize = 3;

/// The verdict on the obligations; `None` if the history records none.
pub(super) fn judge(history: &History) -> Option<Verdict> {
    let all = Obligation::all(history);
    all.first()?;
    let doubts = Obligation::doubts(&all);
    let open = Vec::from_iter(doubts.iter().filter(|doubt| !doubt.accepted));
    let verdict = if open.is_empty() {
        Verdict::valid(Obligation::PART, evidence(&all, doubts.len()))
    } else {
        let mut named = Vec::from_iter(open.iter().take(NAMED_MAX).map(|doubt| doubt.sentence.clone()));
        if open.len() > NAMED_MAX {
            named.push(format!("and {} more", open.len() - NAMED_MAX));
        }
        Verdict::unknown(Obligation::PART, printable(&named.join("; ")))
    };
    Some(Verdict { doubts, ..verdict })
}

/// The counts of what a run has shown, and of its accepted doubts.
fn evidence(all: &[Obligation], accepted: usize) -> String {
    let mut shown = BTreeMap::<_, usize>::new();
    for owed in all.iter().filter(|owed| owed.missing.is_none()) {
        *shown.entry(owed.subject).or_default() += 1;
    }
    let mut clauses = Vec::new();
    if !shown.is_empty() {
        let counts = shown.iter().map(|(subject, number)| match subject {
            Subject::Outside => count(number, "handler"),
            _ => count(number, subject.noun()),
        });
        clauses.push(format!("evidence of {}", list(counts)));
    }
    if accepted > 0 {
        clauses.push(format!("{} accepted", count(accepted, "doubt")));
    }
    clauses.join("; ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Valid;

    fn verdict(all: &[Obligation]) -> Verdict {
        judge(&[Obligation::event(all)].into_iter().collect()).unwrap()
    }

    #[test]
    fn an_obligation_about_which_nothing_was_reported_is_named() {
        let verdict = verdict(&[Obligation::new(Subject::Load, "orders")]);
        assert_eq!(verdict.valid, Valid::Unknown);
        assert_eq!(verdict.summary, "the run has no result for the load \"orders\"");
        assert!(!Verdict::compose("run", vec![verdict]).lacks_only(&[Subject::Fault]));
    }

    #[test]
    fn only_the_user_can_accept_a_run_without_any_fault() {
        let valid = |owed: serde_json::Value| verdict(&serde_json::from_value::<Vec<_>>(owed).unwrap()).valid;
        let missed =
            |key: &str| json!({ "subject": "fault", "name": "kill", "missing": "no kill", key: true });
        let shown = json!({ "subject": "fault", "name": "pause" });
        assert_eq!(valid(json!([missed("accepted")])), Valid::True);
        assert_eq!(valid(json!([missed("other"), shown])), Valid::Unknown);
        // As 0.4.0 stored it.
        assert_eq!(valid(json!([missed("waived")])), Valid::Unknown);
        assert_eq!(valid(json!([missed("waived"), shown])), Valid::True);
    }
}
