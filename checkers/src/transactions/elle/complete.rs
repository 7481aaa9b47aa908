//! The fallback for when the known part of the version order shows no anomaly. The rest of the order is unknown, so the
//! history goes to an engine that considers all orders ([`polygraph`](crate::transactions::polygraph),
//! [`isolation`](crate::transactions::isolation)).

use super::consistency::{Consistency, weakest};
use crate::transactions::txn::Txns;
use crate::{Budget, Isolation, IsolationLevel, Polygraph, PolygraphModel, Valid, Verdict, sentence};

/// Checks a model, or a weaker one, over all possible version orders. `None` if no engine applies.
fn search(model: Consistency, txns: &Txns, budget: &Budget) -> Option<Verdict> {
    use {Consistency as C, IsolationLevel as L, PolygraphModel as P};
    let in_sessions = |model| Polygraph::new(model).judge(txns, budget);
    let free = |model| Polygraph::new(model).without_sessions().judge(txns, budget);
    let weak = |level| Isolation::new(level).judge_without_sessions(txns, budget);
    Some(match model {
        C::StrictSerializable => in_sessions(P::StrictSerializable),
        C::StrongSessionSerializable => in_sessions(P::Serializable),
        // Registers have no predicate reads, so the two models coincide.
        C::Serializable | C::RepeatableRead => free(P::Serializable),
        C::StrongSnapshotIsolation => Polygraph::new(P::SnapshotIsolation).in_real_time().judge(txns, budget),
        C::StrongSessionSnapshotIsolation => in_sessions(P::SnapshotIsolation),
        C::SnapshotIsolation => free(P::SnapshotIsolation),
        C::ParallelSnapshotIsolation => free(P::ParallelSnapshotIsolation),
        C::Prefix => free(P::PrefixConsistency),
        C::CausalCerone => weak(L::Causal),
        // A read that is not causal closes a cycle with one anti-dependency, whatever the order of versions.
        C::ConsistentView | C::ForwardConsistentView | C::UpdateSerializable => weak(L::Causal),
        C::ReadAtomic | C::Rola => weak(L::ReadAtomic),
        C::MonotonicAtomicView | C::MonotonicView => weak(L::ReadCommitted),
        _ => return None,
    })
}

/// Refines a verdict that found no violation by running the search. The first verdict's stats are kept.
pub(super) fn decide(verdict: Verdict, model: Consistency, txns: &Txns, budget: &Budget) -> Verdict {
    let searched = (verdict.valid != Valid::False).then(|| search(model, txns, budget));
    let Some(decided) = searched.flatten() else { return verdict };
    // These models forbid more than the search checks, so a valid result must not replace the first verdict.
    let is_partial = model == Consistency::Rola
        || model.implies(Consistency::ConsistentView) && !model.implies(Consistency::Prefix);
    if decided.valid == Valid::True && (verdict.valid == Valid::True || is_partial) {
        return verdict;
    }
    let Verdict { valid, mut summary, reason, anomalies, .. } = decided;
    let decided = Verdict { valid, reason, anomalies, ..verdict };
    let Some(first) = decided.anomalies.first() else { return Verdict { summary, ..decided } };
    summary = sentence!("not {}: {}", model.name().replace('-', " "), first.sentence);
    let (not, also_not) = weakest(|other| other.implies(model) || is_named(&decided, other));
    let names = |models: Vec<Consistency>| models.iter().map(|model| model.name()).collect::<Vec<_>>();
    Verdict { summary, ..decided }.stat("not", names(not)).stat("also_not", names(also_not))
}

/// Whether a verdict lists the model as violated.
fn is_named(verdict: &Verdict, model: Consistency) -> bool {
    let named = |list: &str| {
        let names = verdict.stats.get(list).and_then(|names| names.as_array());
        names.is_some_and(|names| names.iter().any(|name| name == model.name()))
    };
    named("not") || named("also_not")
}
