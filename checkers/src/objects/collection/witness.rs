//! Shrinks a violation of a collection to a minimal witness.

use super::Kind;
use super::decision::{Decision, Found};
use super::judge_container;
use super::object::{Effect, Object};
use crate::shrink::without_pieces;

/// The work limit for shrinking, in operations checked over all attempts: `WORK_PER_OP` per initial operation, plus
/// `WORK`.
const WORK_PER_OP: usize = 64;
const WORK: usize = 1 << 18;

/// A subset of a collection's operations that is illegal by itself.
pub(crate) struct Core {
    pub(crate) object: Object,
    /// Whether no value, peek or "empty" result can be left out. False if the budget ran out.
    pub(crate) minimal: bool,
}

/// A group of operations that is kept or dropped as a whole.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Unit {
    /// All operations on this value that insert or remove it.
    Value(u32),
    /// A peek or an "empty" result.
    Observation(u32),
}

/// Shrinks `found` by dropping everything that the violation does not need.
///
/// A legal order stays legal without all operations on a value, or without an operation that only observes. So if a
/// subset is illegal, the whole is too. An insertion or a removal is never dropped alone: without its removal, any
/// value would seem lost. For the same reason, removals with unknown results are kept wherever they can matter.
pub(crate) fn core(kind: Kind, object: &Object, found: &Found) -> Core {
    let mut values = found.values.clone();
    values.sort_unstable();
    let wanted = |at: u32, op: &super::object::Op| match op.act {
        Effect::RemoveAny => true,
        Effect::Empty => found.observations.contains(&at),
        _ => values.binary_search(&op.value).is_ok(),
    };
    let start = object.only(|at, op| wanted(at as u32, op));
    let mut units: Vec<Unit> = (0..start.values).map(Unit::Value).collect();
    let observations = (0..).zip(&start.ops).filter(|(_, op)| matches!(op.act, Effect::Empty | Effect::Peek));
    units.extend(observations.map(|(at, _)| Unit::Observation(at)));
    let mut work = start.ops.len() * WORK_PER_OP + WORK;
    let mut minimal = true;
    let units = without_pieces(units, |units| {
        let part = part(&start, units);
        minimal &= work > 0;
        work = work.saturating_sub(part.ops.len());
        (work > 0).then(|| matches!(judge_container(kind, &part).1, Decision::Illegal(_)))
    });
    Core { object: part(&start, &units), minimal }
}

/// The operations of these units in ascending order, plus the removals with unknown results if a value is left over.
fn part(object: &Object, units: &[Unit]) -> Object {
    let mut has_value = vec![false; object.values as usize];
    let mut observed = vec![false; object.ops.len()];
    for unit in units {
        match *unit {
            Unit::Value(value) => has_value[value as usize] = true,
            Unit::Observation(at) => observed[at as usize] = true,
        }
    }
    let (mut inserted, mut removed, mut last) = (0, 0, 0);
    let mut kept: Vec<bool> = Vec::with_capacity(object.ops.len());
    for (op, observed) in object.ops.iter().zip(observed) {
        let keep = match op.act {
            Effect::RemoveAny => false,
            Effect::Empty => observed,
            Effect::Peek => observed && has_value[op.value as usize],
            _ => has_value[op.value as usize],
        };
        if keep {
            inserted += usize::from(op.act == Effect::Insert);
            removed += usize::from(op.act == Effect::Remove);
            if op.act != Effect::Insert {
                last = last.max(op.end);
            }
        }
        kept.push(keep);
    }
    let lost = inserted > removed;
    object.only(|at, op| kept[at] || (lost && op.act == Effect::RemoveAny && op.start < last))
}
