//! The edges that prove a violation.

use super::IsolationLevel;
use super::order::{CO, Forced};
use super::plan::Plan;
use crate::graph::Arc;
use crate::transactions::txn::NONE;

/// The proof that a plan is invalid: a cycle, or an edge to the initial value.
pub(super) struct Proof {
    /// Each edge starts where the previous one ends, and the last ends where the first starts. For an edge forced by
    /// the isolation level's axiom, `via` is its index in `forced`.
    pub(super) cycle: Vec<Arc>,
    /// The edges that the isolation level's axiom forces.
    pub(super) forced: Vec<Forced>,
}

impl Proof {
    /// Builds a proof from a cycle, copying the forced edges that it uses from `all`.
    pub(super) fn of_cycle(mut cycle: Vec<Arc>, all: &[Forced]) -> Proof {
        let mut forced = Vec::new();
        for arc in cycle.iter_mut().filter(|arc| arc.label == CO) {
            forced.push(all[arc.via as usize]);
            arc.via = forced.len() as u32 - 1;
        }
        Proof { cycle, forced }
    }

    /// Builds a proof from a forced edge to the initial value, which nothing can precede.
    pub(super) fn of_initial(edge: &Forced) -> Proof {
        Proof { cycle: Vec::new(), forced: vec![*edge] }
    }

    /// The nodes that the proof involves, in ascending order.
    pub(super) fn nodes(&self, plan: &Plan, level: IsolationLevel) -> Vec<u32> {
        let mut nodes: Vec<u32> = self.cycle.iter().map(|arc| arc.from).collect();
        for edge in &self.forced {
            nodes.push(edge.by);
            match level {
                IsolationLevel::Causal => nodes.extend(path(plan, edge.from, edge.by)),
                _ => nodes.push(edge.from),
            }
        }
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Renumbers the proof for a plan that is restricted to `nodes`.
    pub(super) fn renumber(mut self, nodes: &[u32]) -> Proof {
        let at = |node: u32| nodes.binary_search(&node).map_or(NONE, |at| at as u32);
        for arc in &mut self.cycle {
            (arc.from, arc.to) = (at(arc.from), at(arc.to));
        }
        for edge in &mut self.forced {
            (edge.from, edge.to, edge.by) = (at(edge.from), at(edge.to), at(edge.by));
        }
        self
    }
}

/// The nodes of a shortest path over session and read edges, including both ends. Just the ends if there is no path.
pub(super) fn path(plan: &Plan, from: u32, to: u32) -> Vec<u32> {
    let mut next = vec![NONE; plan.nodes()];
    let mut queue = std::collections::VecDeque::from([to]);
    while let Some(node) = queue.pop_front() {
        if node == from {
            break;
        }
        for pred in plan.preds(node) {
            if pred != to && next[pred as usize] == NONE {
                next[pred as usize] = node;
                queue.push_back(pred);
            }
        }
    }
    let mut path = vec![from];
    while let Some(&node) = path.last().filter(|&&node| node != to) {
        path.push(if next[node as usize] == NONE { to } else { next[node as usize] });
    }
    path
}
