//! Sets, element by element, in linear time where each element was added and removed at most once.
//!
//! Operations on different elements are independent, so a set is linearizable if and only if each element is (Herlihy &
//! Wing 1990, locality). An element is absent, then present from its addition to its removal, then absent again. The
//! operations that found it present force the addition to precede their earliest end, and the removal to follow their
//! latest start. Within these limits, a late addition and an early removal are best for the operations that found it
//! absent. If the limits let the two meet, the element is present for a single gap, in which all operations that found
//! it take effect.
//!
//! Three cases are tried: the removal follows the addition; the removal had no effect, because it preceded the addition
//! or never happened; or the addition never happened. Elements that were added or removed more than once are left to a
//! search.

use super::object::{Effect, NEVER, Object, Op};

/// A summary of the operations on one element.
#[derive(Clone, Copy, Debug)]
struct Element {
    adding: u32,
    added: u32,
    removing: u32,
    removed: u32,
    /// Whether the removal reported that the element was present.
    was_there: bool,
    /// Added or removed more than once.
    repeated: bool,
    /// The earliest end and the latest start of the operations that found the element present.
    found_end: u32,
    found_start: u32,
    /// For each of the first two cases, an operation that rules it out by finding the element absent, or [`NEVER`].
    against: [u32; 2],
}

const UNKNOWN: Element = Element {
    adding: NEVER,
    added: NEVER,
    removing: NEVER,
    removed: NEVER,
    was_there: false,
    repeated: false,
    found_end: NEVER,
    found_start: 0,
    against: [NEVER; 2],
};

/// The result of checking a set element by element.
#[derive(Debug, Default)]
pub(crate) struct Judged {
    /// For each element that is not linearizable, the operations that prove it. Apart from additions and removals, none
    /// can be left out.
    pub(crate) illegal: Vec<Vec<u32>>,
    /// Elements that were added or removed more than once, and so need a search.
    pub(crate) repeated: Vec<u32>,
    /// Whether the set was read as a whole, which also needs a search.
    pub(crate) read: bool,
}

pub(crate) fn judge(object: &Object) -> Judged {
    let elements = elements(&object.ops, object.values as usize);
    let mut judged = Judged { read: object.ops.iter().any(|op| op.act == Effect::Read), ..Judged::default() };
    let mut bad = vec![];
    for (value, element) in (0..).zip(&elements) {
        if element.repeated {
            judged.repeated.push(value);
        } else if !element.legal() {
            bad.push(value);
        }
    }
    let mut of: Vec<Vec<u32>> = vec![Vec::new(); bad.len()];
    if !bad.is_empty() {
        for (at, op) in (0..).zip(&object.ops) {
            if let (true, Ok(which)) = (op.act != Effect::Read, bad.binary_search(&op.value)) {
                of[which].push(at);
            }
        }
    }
    judged.illegal =
        of.into_iter().zip(&bad).map(|(ops, &value)| core(object, ops, &elements[value as usize])).collect();
    judged
}

fn elements(ops: &[Op], values: usize) -> Vec<Element> {
    let mut elements = vec![UNKNOWN; values];
    for op in ops {
        let Some(element) = elements.get_mut(op.value as usize).filter(|_| op.act != Effect::Read) else {
            continue;
        };
        match op.act {
            Effect::Insert => {
                element.repeated |= element.adding != NEVER;
                (element.adding, element.added) = (op.start, op.end);
            }
            Effect::Remove | Effect::RemovePresent => {
                element.repeated |= element.removing != NEVER;
                (element.removing, element.removed) = (op.start, op.end);
                element.was_there = op.act == Effect::RemovePresent;
            }
            Effect::Present => {
                element.found_end = element.found_end.min(op.end);
                element.found_start = element.found_start.max(op.start);
            }
            _ => {}
        }
    }
    for (at, op) in (0..).zip(ops).filter(|(_, op)| op.act == Effect::Absent) {
        let element = &mut elements[op.value as usize];
        let (add, remove) = (element.last_add(), element.first_remove());
        if op.start > add {
            element.against[1] = at;
            if op.end <= remove {
                element.against[0] = at;
            }
        }
    }
    elements
}

impl Element {
    /// The last gap in which the addition, if any, can take effect.
    fn last_add(&self) -> u32 {
        (self.added - 1).min(self.found_end.saturating_sub(1))
    }

    /// The first gap in which the removal, if any, can take effect.
    fn first_remove(&self) -> u32 {
        self.removing.max(self.found_start)
    }

    fn legal(&self) -> bool {
        let added = self.adding != NEVER && self.adding <= self.last_add();
        let removed =
            self.removing != NEVER && self.first_remove() < self.removed && self.adding < self.removed;
        let in_vain = !self.was_there
            && (self.removing == NEVER || self.removed == NEVER || self.removing <= self.last_add());
        let never_added = self.added == NEVER && self.found_end == NEVER && !self.was_there;
        added && removed && self.against[0] == NEVER
            || added && in_vain && self.against[1] == NEVER
            || never_added
    }
}

/// Selects, from all operations on an element, those that prove that it is not linearizable.
fn core(object: &Object, ops: Vec<u32>, element: &Element) -> Vec<u32> {
    let op = |at: u32| object.ops[at as usize];
    let mut kept: Vec<u32> = ops
        .into_iter()
        .filter(|&at| match op(at).act {
            Effect::Present => op(at).end == element.found_end || op(at).start == element.found_start,
            Effect::Absent => element.against.contains(&at),
            _ => true,
        })
        .collect();
    for at in kept.clone() {
        if matches!(op(at).act, Effect::Present | Effect::Absent) {
            let rest: Vec<u32> = kept.iter().copied().filter(|&other| other != at).collect();
            let ops: Vec<Op> = rest.iter().map(|&at| Op { value: 0, ..op(at) }).collect();
            if elements(&ops, 1).iter().any(|element| !element.legal()) {
                kept = rest;
            }
        }
    }
    kept
}
