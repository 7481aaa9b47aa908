//! Finds the longest legal order of a witness's operations, and the operations that cannot extend it.

use std::cmp::Reverse;
use std::collections::HashSet;

use super::problem::{Entry, NEVER, Problem};
use super::transitions::Space;

/// The maximum number of operations. A longer proof would be unreadable.
pub(crate) const OPS_MAX: usize = 24;
/// The maximum number of configurations to explore.
const STEPS_MAX: usize = 50_000;

/// A legal order that no other completed operation can extend.
pub(crate) struct Longest {
    /// The entries, in linearization order.
    pub(crate) order: Vec<usize>,
    /// The completed entries that real time allows next. The specification forbids each of them.
    pub(crate) next: Vec<usize>,
}

/// Finds the legal order of these entries with the most completed operations, and with as few crashed ones as it needs.
/// Returns `None` if there are too many entries, or if they all fit into one order.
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
    /// The configurations visited: a bitset of operations and the resulting state.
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

    /// The operations that real time allows after those in `taken`: no remaining operation returned before they were
    /// invoked.
    fn next(&self, taken: u32) -> Vec<usize> {
        let left = || (0..self.ops.len()).filter(|at| taken >> at & 1 == 0);
        let first = left().map(|at| self.ops[at].complete).min().unwrap_or(0);
        left().filter(|&at| self.ops[at].invoke < first).collect()
    }
}
