//! The steps shared by all checkers of register transactions: parse, check, and fall back to a search if reads are
//! ambiguous.

use super::txn::{Shape, Txns};
use crate::implied::linearizability;
use crate::{Budget, History, Valid, Verdict, sentence};

/// Runs `engine`, which needs to know which write each read saw. If deletes or repeated values make that ambiguous and
/// the verdict is unknown, falls back to linearizability: a linearizable history satisfies every model, and a
/// non-linearizable one violates a strict model (`is_strict`).
pub(super) fn registers(
    name: &str,
    is_strict: bool,
    history: &History,
    budget: &Budget,
    engine: impl FnOnce(&Txns) -> Verdict,
) -> Verdict {
    let (verdict, is_ambiguous) = match Txns::parse(history, Shape::Registers, budget) {
        Ok(txns) => (txns.of_all(engine(&txns)), !txns.twice.is_empty()),
        Err(reason) => (Verdict::unknown(name, reason), true),
    };
    if verdict.valid != Valid::Unknown || !is_ambiguous {
        return verdict;
    }
    let searched = linearizability(history, is_strict, budget);
    let checker = name.to_owned();
    match searched.valid {
        Valid::True => {
            Verdict { checker, summary: sentence!("follows from {}", searched.summary), ..searched }
        }
        Valid::False => Verdict { checker, ..searched },
        Valid::Unknown => verdict,
    }
}
