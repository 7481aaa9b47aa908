//! Reduces a cycle to a small witness.

use super::axioms::Saturated;
use super::explain::Explainer;
use super::order::{CO, Forced, cycles};
use super::plan::Plan;
use super::proof::Proof;
use super::{Finding, IsolationLevel, SHOWN};
use crate::shrink::without_pieces;
use crate::transactions::txn::NONE;
use crate::{Anomaly, Budget, Spent, sentence};

/// The maximum number of transactions in a witness that is minimized. Larger ones are shown as found.
const MINIMISED_MAX: usize = 64;

/// The first few anomalies of a plan that has no commit order, and the number found. `left` holds the nodes on or after
/// a cycle.
pub(super) fn anomalies(
    explainer: &Explainer,
    level: IsolationLevel,
    plan: &Plan,
    saturated: &Saturated,
    left: &[u32],
    budget: &Budget,
) -> Result<(Vec<Anomaly>, usize), Spent> {
    let forced = &saturated.forced;
    let (found, mut count) = cycles(plan, forced, left, SHOWN, budget)?;
    let mut readers: Vec<&Forced> = forced.iter().filter(|edge| edge.to == NONE).collect();
    readers.dedup_by_key(|edge| (edge.by, edge.key));
    count += readers.len();
    let cyclic = found.into_iter().map(|cycle| Proof::of_cycle(cycle, forced));
    let proofs = cyclic.chain(readers.into_iter().take(SHOWN).map(Proof::of_initial));
    let mut anomalies: Vec<Anomaly> = Vec::new();
    for proof in proofs {
        let anomaly = anomaly(explainer, level, plan, proof, budget)?;
        if anomalies.iter().all(|known| known.witness != anomaly.witness) {
            anomalies.push(anomaly);
        }
    }
    Ok((anomalies, count))
}

fn anomaly(
    explainer: &Explainer,
    level: IsolationLevel,
    plan: &Plan,
    proof: Proof,
    budget: &Budget,
) -> Result<Anomaly, Spent> {
    let mut nodes = proof.nodes(plan, level);
    let mut proof = proof.renumber(&nodes);
    let minimised = nodes.len() <= MINIMISED_MAX;
    let mut small = plan.restrict(&nodes);
    if minimised {
        nodes = without_pieces(nodes, |fewer| {
            Some(matches!(level.judge(&plan.restrict(fewer), budget).ok()?.1, Finding::Broken(_)))
        });
        small = plan.restrict(&nodes);
        proof = prove(&small, level, budget)?.unwrap_or(proof);
    }
    let mut anomaly = explainer.proof(&small, kind(&small, level, &proof, budget)?, &proof);
    if !minimised {
        anomaly.steps.push(sentence!("the witness is too large to minimize"));
    }
    Ok(anomaly)
}

/// Finds the proof that a small plan is invalid, if it is.
fn prove(plan: &Plan, level: IsolationLevel, budget: &Budget) -> Result<Option<Proof>, Spent> {
    let (saturated, finding) = level.judge(plan, budget)?;
    let Finding::Broken(left) = finding else { return Ok(None) };
    let forced = &saturated.forced;
    let initial = || forced.iter().find(|edge| edge.to == NONE).map(Proof::of_initial);
    let cycle = cycles(plan, forced, &left, 1, budget)?.0.pop();
    Ok(cycle.map(|cycle| Proof::of_cycle(cycle, forced)).or_else(initial))
}

/// Names the anomaly after the weakest level that forbids it.
fn kind(plan: &Plan, level: IsolationLevel, proof: &Proof, budget: &Budget) -> Result<&'static str, Spent> {
    let has = |label| proof.cycle.iter().any(|arc| arc.label == label);
    if !proof.cycle.is_empty() && !has(CO) {
        return Ok(if has(super::order::SO) { "G1c-process" } else { "G1c" });
    }
    let names = [
        (IsolationLevel::ReadCommitted, "non-monotonic-read"),
        (IsolationLevel::ReadAtomic, "fractured-read"),
    ];
    for (weaker, name) in names {
        if weaker == level || matches!(weaker.judge(plan, budget)?.1, Finding::Broken(_)) {
            return Ok(name);
        }
    }
    Ok("causality-violation")
}
