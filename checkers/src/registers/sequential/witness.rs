//! Reduces a violation to a small witness, with about as much work as the verdict took.

use super::order::Order;
use super::search::Found;
use super::{Outcome, Sequential};
use crate::registers::{Describer, Kv};
use crate::shrink::minimal;
use crate::{Anomaly, Budget, Sentence, sentence};

/// The steps that minimizing may take beyond those of the verdict, so that short histories get a minimal witness.
pub(super) const EXTRA_STEPS: u64 = 300_000;

/// The length of the first stretch around a cycle that is tried.
const STRETCH_MIN: usize = 32;

/// If constraints alone refute the history, only trials of at most this many operations also search for an order.
const SEARCHED_MAX: usize = 32;

/// The number of operations that the sentence names.
const NAMED_MAX: usize = 20;

/// Tests sets of operations until its steps are used up, and remembers the smallest set without a sequential order.
struct Trials<'a> {
    kv: &'a Kv<'a>,
    budget: &'a Budget,
    needs_search: bool,
    steps: u64,
    steps_max: u64,
    smallest: Vec<u32>,
}

impl Trials<'_> {
    fn is_spent(&self) -> bool {
        self.steps >= self.steps_max || self.budget.ask().is_err()
    }

    fn fails(&mut self, ops: &[u32]) -> bool {
        let ops = self.kv.with_sources(ops);
        let cut = self.kv.cut(&ops);
        let (fails, steps) = if self.needs_search || ops.len() <= SEARCHED_MAX {
            let checker = Sequential { steps_max: self.steps_max.saturating_sub(self.steps) };
            checker.decide(&cut, self.budget).map_or((false, 0), |it| (it.found == Found::None, it.steps))
        } else {
            Order::new(&cut, self.budget).map_or((false, 0), |order| (order.cycle.is_some(), order.steps))
        };
        self.steps += steps + ops.len() as u64;
        if fails && ops.len() < self.smallest.len() {
            self.smallest = ops;
        }
        fails
    }

    /// The shortest of some ever longer stretches around `op` that fails, or else all of `ops`.
    fn stretch_around<'o>(&mut self, ops: &'o [u32], op: u32) -> &'o [u32] {
        let middle = ops.iter().position(|&other| other == op).unwrap_or(0);
        let mut length = STRETCH_MIN;
        while 2 * length <= ops.len() && !self.is_spent() {
            let stretch = &ops[middle.saturating_sub(length / 2)..ops.len().min(middle + length / 2)];
            if self.fails(stretch) {
                return stretch;
            }
            length *= 2;
        }
        ops
    }
}

/// Builds the anomaly, with a witness drawn from `ops`. These must be in event order, and `refuted` must be the outcome
/// that shows that they have no sequential order. Also returns the number of steps that minimizing took.
pub(super) fn explain(kv: &Kv, ops: &[u32], refuted: &Outcome, budget: &Budget) -> (Anomaly, u64) {
    let describer = Describer { kv, within: None };
    if let Some(anomaly) = describer.unwritten_read() {
        return (anomaly, 0);
    }
    let mut trials = Trials {
        kv,
        budget,
        needs_search: refuted.cycle.is_none(),
        steps: 0,
        steps_max: refuted.steps + kv.ops.len() as u64 + EXTRA_STEPS,
        smallest: kv.with_sources(ops),
    };
    let ops = refuted.cycle.map_or(ops, |op| trials.stretch_around(ops, op));
    // Once the steps are used up, `true` ends the shrinking at once, and its result is discarded.
    let needed = minimal(ops, |ops| trials.is_spent() || trials.fails(ops));
    let is_minimal = !trials.is_spent();
    let ops = if is_minimal { kv.with_sources(&needed) } else { trials.smallest };
    let is_named = is_minimal && ops.len() <= NAMED_MAX;
    let fitted = match is_named {
        true => Sentence::join(ops.iter().map(|&op| describer.name(op)), "; "),
        false => sentence!("the {} operations", ops.len()),
    };
    let sentence = sentence!("no single order that respects each process fits {fitted}");
    let mut anomaly = describer.anomaly("not-sequential", ops[0], sentence, &ops);
    if is_minimal {
        for &op in &ops {
            if let Some(write) = kv.source(op) {
                describer.reads_from(&mut anomaly, write, op);
            }
        }
    } else {
        anomaly
            .steps
            .push(sentence!("the witness is not minimal: a smaller one would take too long to find"));
    }
    (anomaly, trials.steps)
}
