//! A shortcut for long histories that uses their times, even if the model does not.
//!
//! Most stores commit a transaction between its invocation and its completion. With that assumption the known graph
//! orders almost all writes, and the work is linear. An order that also respects real time proves the history valid.
//!
//! If there is no such order, the conflict shows where the store went wrong. The transactions around it are then judged
//! without real time: if a part of the history has no order, the whole has none.

use super::PolygraphModel;
use super::engine::{Answer, Decision, FIRST_TRY, decide};
use super::problem::{INIT, Problem};
use crate::{Budget, Spent};

/// The minimum number of transactions for the shortcut. A shorter history is decided quickly without it.
pub(super) const TRANSACTIONS_MIN: usize = 1000;

/// How many neighbours to include on each side of each conflicting transaction, in successive attempts.
const RADII: [u32; 5] = [0, 16, 64, 256, 1024];

/// Tries to decide a problem that does not require real-time order by assuming that order. `None` if that is
/// inconclusive.
pub(super) fn decide_by_times(
    problem: &mut Problem,
    model: PolygraphModel,
    cap: u64,
    budget: &Budget,
) -> Result<Option<Decision>, Spent> {
    problem.real_time = true;
    // Scale the step limit with the number of transactions.
    let timed = decide(problem, model, cap.min(FIRST_TRY.max(200 * problem.len() as u64)), budget);
    problem.real_time = false;
    let timed = match timed {
        // Real-time edges need extra nodes, so the ordinary search may still fit into memory.
        Err(Spent::Memory { .. }) => return Ok(None),
        timed => timed?,
    };
    let conflict = match &timed.answer {
        Answer::Holds => return Ok(Some(timed)),
        Answer::Capped => return Ok(None),
        Answer::Fails(conflict) => conflict,
    };
    let mut steps = timed.steps;
    for radius in RADII {
        let part = around(conflict, radius, problem.len() as u32);
        if radius > 0 && 2 * part.len() > problem.len() {
            break;
        }
        let decision = decide(&problem.only(&part, budget)?, model, cap.min(FIRST_TRY), budget)?;
        steps += decision.steps;
        if let Answer::Fails(core) = decision.answer {
            let core = core.into_iter().map(|txn| part[txn as usize]).collect();
            return Ok(Some(Decision { answer: Answer::Fails(core), steps, ..timed }));
        }
    }
    Ok(None)
}

/// [`INIT`] and the transactions within `radius` of one of `centres`. Both lists are in ascending order.
fn around(centres: &[u32], radius: u32, count: u32) -> Vec<u32> {
    let mut part = vec![INIT];
    for &centre in centres {
        let first = centre.saturating_sub(radius).max(part[part.len() - 1] + 1);
        part.extend(first..count.min(centre + radius + 1));
    }
    part
}
