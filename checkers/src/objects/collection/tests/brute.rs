//! The oracle: tries every order, on independent implementations of the sequential collections.

use crate::objects::collection::Kind;
use crate::objects::collection::object::{Effect, NEVER, Object, Op};

/// Whether some order of the operations is legal, by trying all of them.
pub(super) fn linearizable(kind: Kind, ops: &[Op]) -> bool {
    assert!(ops.len() <= 16);
    extend(kind, ops, &mut Vec::new(), 0)
}

fn extend(kind: Kind, ops: &[Op], held: &mut Vec<u32>, done: u32) -> bool {
    let left = |at: &usize| done & (1 << at) == 0;
    if (0..ops.len()).filter(left).all(|at| ops[at].end == NEVER) {
        return true;
    }
    let first_end = (0..ops.len()).filter(left).map(|at| ops[at].end).min().unwrap_or(NEVER);
    for at in (0..ops.len()).filter(left).filter(|&at| ops[at].start < first_end) {
        let before = held.clone();
        if apply(kind, &ops[at], held) && extend(kind, ops, held, done | 1 << at) {
            return true;
        }
        *held = before;
    }
    false
}

/// Applies an operation and returns whether it was legal. `held` lists the values in insertion order.
fn apply(kind: Kind, op: &Op, held: &mut Vec<u32>) -> bool {
    let next = match kind {
        Kind::Queue => held.first().map(|_| 0),
        Kind::Stack => held.len().checked_sub(1),
        Kind::PriorityQueue { greatest_first: false } => (0..held.len()).min_by_key(|&at| held[at]),
        Kind::PriorityQueue { greatest_first: true } => (0..held.len()).max_by_key(|&at| held[at]),
        Kind::Set => held.iter().position(|&value| value == op.value),
    };
    match (op.act, next) {
        (Effect::Insert, Some(_)) if kind == Kind::Set => {}
        (Effect::Insert, _) => held.push(op.value),
        (Effect::Remove, Some(at)) if held[at] == op.value => drop(held.remove(at)),
        (Effect::Remove, None) if kind == Kind::Set => {}
        (Effect::RemovePresent, Some(at)) => drop(held.remove(at)),
        (Effect::Peek, Some(at)) if held[at] == op.value => {}
        (Effect::RemoveAny, Some(at)) => drop(held.remove(at)),
        (Effect::Present, Some(_)) | (Effect::Empty | Effect::Absent | Effect::RemoveAny, None) => {}
        _ => return false,
    }
    true
}

/// The operations that `wanted` accepts.
pub(super) fn only(object: &Object, wanted: impl Fn(&Op) -> bool) -> Vec<Op> {
    object.ops.iter().filter(|op| wanted(op)).copied().collect()
}

pub(super) fn show(ops: &[Op]) -> String {
    let show = |op: &Op| match op.end {
        NEVER => format!("{:?} {} [{}, ", op.act, op.value, op.start),
        end => format!("{:?} {} [{}, {end}] ", op.act, op.value, op.start),
    };
    ops.iter().map(show).collect()
}
