//! The longest order of a witness's operations that the model allows, and the operations that stop it there.

use std::cmp::Reverse;
use std::collections::HashSet;

use super::problem::{Entry, NEVER, Problem};
use super::transitions::Space;

/// A proof of more operations is not read.
pub(crate) const OPS_MAX: usize = 24;
/// Configurations that the search may cost.
const STEPS_MAX: usize = 50_000;

/// An order that no other operation that returned can follow.
pub(crate) struct Longest {
    /// Entries, in the order.
    pub(crate) order: Vec<usize>,
    /// Entries that returned and that real time allows next; the model forbids each of them.
    pub(crate) next: Vec<usize>,
}

/// The order of these entries that has the most of those that returned, and of the others only what it needs. `None`
/// where the entries are too many, or fit all together.
pub(crate) fn find(problem: &Problem<'_>, entries: &[usize]) -> Option<Longest> {
    if entries.len() > OPS_MAX {
        return None;
    }
    let ops = entries.iter().map(|&at| problem.entries[at]).collect();
    let space = Space::new(problem.states());
    let mut search = Search { ops, space, seen: HashSet::new(), order: Vec::new(), longest: Vec::new() };
    search.extend(0, 0);
    let taken = search.longest.iter().fold(0, |taken, at| taken | 1 << at);
    let returns = |at: &usize| search.ops[*at].complete != NEVER;
    let next: Vec<usize> = search.next(taken).into_iter().filter(returns).collect();
    let named = |places: Vec<usize>| places.into_iter().map(|at| entries[at]).collect();
    let found = search.seen.len() < STEPS_MAX && !next.is_empty();
    found.then(|| Longest { next: named(next), order: named(search.longest) })
}

struct Search<'p> {
    ops: Vec<Entry>,
    space: Space<'p>,
    /// Sets of operations, as bits, with the states that they led to.
    seen: HashSet<(u32, u32)>,
    order: Vec<usize>,
    longest: Vec<usize>,
}

impl Search<'_> {
    fn extend(&mut self, taken: u32, state: u32) {
        if self.seen.len() >= STEPS_MAX || !self.seen.insert((taken, state)) {
            return;
        }
        if self.length(&self.order) > self.length(&self.longest) {
            self.longest.clone_from(&self.order);
        }
        for at in self.next(taken) {
            if let Some(state) = self.space.step(state, self.ops[at].kind) {
                self.order.push(at);
                self.extend(taken | 1 << at, state);
                self.order.pop();
            }
        }
    }

    fn length(&self, order: &[usize]) -> (usize, Reverse<usize>) {
        let returned = order.iter().filter(|&&at| self.ops[at].complete != NEVER).count();
        (returned, Reverse(order.len()))
    }

    /// The operations that may come after those taken: none of the others had returned before they were called.
    fn next(&self, taken: u32) -> Vec<usize> {
        let left = || (0..self.ops.len()).filter(|at| taken >> at & 1 == 0);
        let first = left().map(|at| self.ops[at].complete).min().unwrap_or(0);
        left().filter(|&at| self.ops[at].invoke < first).collect()
    }
}
