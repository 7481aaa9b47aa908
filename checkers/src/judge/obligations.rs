//! The rule that a run is valid only if it has shown everything that the user asked for.

use std::collections::BTreeMap;

use crate::history::Obligation;
use crate::history::text::{count, list, printable};
use crate::{History, Verdict};

/// The most unmet obligations that a verdict names. The history has all.
const NAMED_MAX: usize = 3;

/// The verdict on the obligations; `None` if the history records none.
pub(super) fn judge(history: &History) -> Option<Verdict> {
    let all = Obligation::all(history);
    all.first()?;
    let (mut unmet, waived) = Obligation::unmet(&all);
    if unmet.is_empty() {
        let mut shown = BTreeMap::<_, usize>::new();
        for owed in all.iter().filter(|owed| owed.missing.is_none()) {
            *shown.entry(owed.subject).or_default() += 1;
        }
        let counts = shown.iter().map(|(subject, number)| count(number, subject.noun()));
        let shown = (!shown.is_empty()).then(|| format!("evidence of {}", list(counts)));
        let waived = (!waived.is_empty()).then(|| format!("{} waived", waived.len()));
        return Some(Verdict::valid(
            Obligation::PART,
            shown.into_iter().chain(waived).collect::<Vec<_>>().join("; "),
        ));
    }
    unmet.sort_by_key(|owed| owed.waived);
    let mut named: Vec<String> =
        unmet.iter().take(NAMED_MAX).filter_map(|owed| owed.missing.clone()).collect();
    if unmet.len() > NAMED_MAX {
        named.push(format!("and {} more", unmet.len() - NAMED_MAX));
    }
    let lacks = unmet.iter().map(|owed| owed.subject).collect();
    Some(Verdict { lacks, ..Verdict::unknown(Obligation::PART, printable(&named.join("; "))) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Valid;
    use crate::history::Subject;

    fn verdict(all: &[Obligation]) -> Verdict {
        judge(&[Obligation::event(all)].into_iter().collect()).unwrap()
    }

    #[test]
    fn an_obligation_about_which_nothing_was_reported_is_named() {
        let verdict = verdict(&[Obligation::new(Subject::Load, "orders")]);
        assert_eq!(verdict.valid, Valid::Unknown);
        assert_eq!(verdict.summary, "the run has no result for the load \"orders\"");
        assert!(!Obligation::lacks_only_faults(&Verdict::compose("run", vec![verdict])));
    }

    #[test]
    fn any_fault_may_be_waived_but_not_all() {
        let mut faults = ["kill", "pause"].map(|name| Obligation::new(Subject::Fault, name));
        (faults[0].waived, faults[1].waived) = (true, true);
        assert!(Obligation::lacks_only_faults(&Verdict::compose("run", vec![verdict(&faults)])));
        faults[0].missing = None;
        assert_eq!(verdict(&faults).valid, Valid::True);
        faults[1].waived = false;
        assert_eq!(verdict(&faults).valid, Valid::Unknown);
    }
}
