//! The built-in checkers by name, and the choice of checkers for a history that names no workload.

mod fitting;
mod initial;
mod model_name;
mod models;
mod workloads;

pub use crate::entry::{CheckerEntry, Facts, Object, Order};
pub use crate::models::{MODELS, ModelEntry, find_model};
pub use fitting::chosen;
pub use fitting::fitting;
pub use initial::begin_with;
pub use model_name::ModelName;
pub use workloads::of_workload;

use crate::checker::unsupported;
use crate::objects::{collection, linear};
use crate::registers::{atomicity, causal, eventual, regular, sequential, session};
use crate::transactions::{elle, isolation, polygraph};
use crate::{Stats, UnhandledErrors, Valid, Verdict, domain};

/// Every built-in checker. Each family keeps its own list.
pub fn all() -> impl Iterator<Item = &'static CheckerEntry> {
    let families = [
        linear::CHECKERS,
        collection::CHECKERS,
        causal::CHECKERS,
        sequential::CHECKERS,
        regular::CHECKERS,
        atomicity::CHECKERS,
        eventual::CHECKERS,
        session::CHECKERS,
        elle::CHECKERS,
        isolation::CHECKERS,
        polygraph::CHECKERS,
        domain::CHECKERS,
        domain::maelstrom::CHECKERS,
        OTHERS,
    ];
    families.into_iter().flatten()
}

/// The built-in checker with this name.
pub(crate) fn named(name: &str) -> Option<&'static CheckerEntry> {
    all().find(|entry| entry.name == name)
}

const OTHERS: &[CheckerEntry] = &[
    CheckerEntry {
        name: "stats",
        about: "every kind of operation succeeds at least once",
        order: Order::Any,
        on: Object::Single,
        build: |_| Box::new(Stats),
    },
    CheckerEntry {
        name: "errors",
        about: "lists the errors, with a count and an example of each",
        order: Order::Any,
        on: Object::Single,
        build: |_| Box::new(UnhandledErrors),
    },
];

/// Turns a valid verdict that checked no operations into an unknown one, with the reason. Other verdicts are unchanged.
/// If every operation failed there is nothing to check, so the verdict stays valid.
pub fn unless_empty(verdict: Verdict, facts: &Facts) -> Verdict {
    if verdict.valid != Valid::True || !verdict.judged_nothing() {
        return verdict;
    }
    if facts.all_failed {
        return Verdict { summary: "every operation failed, so nothing happened".into(), ..verdict };
    }
    if facts.fs.is_empty() {
        return Verdict::unknown(verdict.checker, "the history holds no operation of a client");
    }
    unsupported(verdict.checker, &Vec::from_iter(facts.fs.iter().map(String::as_str)))
}

#[cfg(test)]
mod transactions;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique_and_those_of_the_checkers() {
        let names: BTreeSet<&str> = all().map(|entry| entry.name).collect();
        assert_eq!(names.len(), all().count());
        for entry in all() {
            assert_eq!((entry.build)(&Facts::default()).name(), entry.name);
        }
    }

    #[test]
    fn only_checkers_that_need_real_time_ask_for_it() {
        // A checker must report a missing real-time order exactly if its entry declares `Order::RealTime`. A checker
        // that took line order for time would report false anomalies in files without timestamps.
        let write =
            || [crate::Op::new("write").value(1), crate::Op::new("write").value(1).kind(crate::Type::Ok)];
        let mut history: crate::History = write().into_iter().collect();
        history.set_real_time(false);
        let asks = |entry: &&CheckerEntry| {
            let reason = (entry.build)(&Facts::default()).check(&history).reason;
            reason.is_some_and(|reason| reason.contains("no real-time order"))
        };
        let names = |wanted: &dyn Fn(&&CheckerEntry) -> bool| {
            all().filter(wanted).map(|entry| entry.name).collect::<Vec<_>>()
        };
        assert_eq!(names(&asks), names(&|entry| entry.order == Order::RealTime));
        assert!(names(&asks).len() > 15);
    }

    #[test]
    fn models_have_one_name_each_and_the_nearest_is_offered() {
        let mut names: Vec<&str> =
            MODELS.iter().flat_map(|model| model.aliases.iter().copied().chain([model.name])).collect();
        let all = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), all);
        assert_eq!(find_model("SI").unwrap().name, "snapshot-isolation");
        assert_eq!(find_model("serialisable").unwrap_err().nearest(), Some("serializable"));
        assert_eq!(find_model("registr").unwrap_err().nearest(), Some("register"));
    }

    #[test]
    fn a_history_without_completed_operations_is_unknown() {
        // A history with only one unfinished read must not be valid for any checker that depends on an order, whichever
        // statistic the checker uses to count its operations.
        let crashed: crate::History = [crate::Op::new("read")].into_iter().collect();
        let judges = |entry: &&CheckerEntry| {
            unless_empty((entry.build)(&Facts::default()).check(&crashed), &Facts::of(&crashed)).valid
                == Valid::True
        };
        let judges: Vec<&str> = all().filter(judges).map(|entry| entry.name).collect();
        assert_eq!(
            judges,
            all()
                .filter(|e| e.order == Order::Any && judges.contains(&e.name))
                .map(|e| e.name)
                .collect::<Vec<_>>()
        );
        let history: crate::History = [crate::Op::new("read")].into_iter().collect();
        let facts = Facts::of(&history);
        let valid = |count: usize| Verdict::valid("append", "fine").count(crate::Count::Transactions, count);
        // If every operation failed, the verdict stays valid: no other checker would have anything to check either.
        let failed =
            history.iter().map(|op| op.to_op()).chain([crate::Op::new("read").kind(crate::Type::Fail)]);
        let told = unless_empty(valid(0), &Facts::of(&failed.collect()));
        assert_eq!(
            (told.valid, &*told.summary),
            (Valid::True, "every operation failed, so nothing happened")
        );
        assert_eq!(unless_empty(valid(1), &facts).valid, Valid::True);
        let empty = unless_empty(valid(0), &facts);
        assert_eq!(empty.valid, Valid::Unknown);
        assert!(empty.summary.contains("in the history (read)"), "{}", empty.summary.as_str());
    }
}
