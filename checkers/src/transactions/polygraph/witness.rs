//! A minimal set of transactions that have no order.

use super::PolygraphModel;
use super::engine::{Answer, decide};
use super::problem::{INIT, Problem};
use crate::Budget;

/// The limits on steps for minimizing a witness: in total, and per attempt.
const STEPS: u64 = 50_000_000;
const STEPS_EACH: u64 = 1_000_000;

/// A reduced set of transactions that has no valid order.
pub(super) struct Witness {
    /// In ascending order, without the initial transaction.
    pub(super) txns: Vec<u32>,
    /// Whether no transaction can be removed.
    pub(super) minimal: bool,
}

/// Removes as many transactions as possible: first halves, then single ones (Zeller and Hildebrandt, *Simplifying and
/// isolating failure-inducing input*, TSE 2002). Every superset of a failing set fails, so one round of single removals
/// is enough. Each failing attempt also returns its own core, which shrinks the set further.
pub(super) fn reduce(problem: &Problem, model: PolygraphModel, core: Vec<u32>, budget: &Budget) -> Witness {
    let mut txns: Vec<u32> = core.into_iter().filter(|&txn| txn != INIT).collect();
    let (mut size, mut from, mut steps) = (txns.len().div_ceil(2).max(1), 0, 0);
    let mut minimal = true;
    while from < txns.len() {
        if steps > STEPS {
            return Witness { txns, minimal: false };
        }
        let kept = [&txns[..from], &txns[(from + size).min(txns.len())..]].concat();
        let part = problem.only(&kept, budget);
        let Ok(decision) = part.and_then(|part| decide(&part, model, STEPS_EACH, budget)) else {
            return Witness { txns, minimal: false };
        };
        steps += decision.steps + 10 * kept.len() as u64;
        match decision.answer {
            Answer::Fails(core) => {
                let needed = core.into_iter().filter(|&txn| txn != INIT).map(|txn| kept[txn as usize - 1]);
                // The remaining transactions before `from` are already known to be needed.
                let before = txns[..from].to_vec();
                txns = needed.collect();
                from = if size == 1 { before.iter().filter(|txn| txns.contains(txn)).count() } else { 0 };
            }
            answer => {
                // If the attempt hit its step limit, the transaction may be unnecessary, so the witness may not be
                // minimal.
                minimal &= size > 1 || answer == Answer::Holds;
                from += size;
            }
        }
        if from >= txns.len() && size > 1 {
            (size, from) = (size.min(txns.len()).div_ceil(2).max(1), 0);
        }
        size = size.min(txns.len().max(1));
    }
    Witness { txns, minimal }
}
