//! The edges that prove a violation.

use super::IsolationLevel;
use super::order::{CO, Forced};
use super::plan::Plan;
use crate::graph::Arc;
use crate::transactions::txn::NONE;

/// The proof that a plan is invalid: a cycle, or an edge to the initial value.
pub(super) struct Proof {
    /// Each edge starts where the one before ends, and the first where the last ends. `via` of an edge of the axiom is
    /// its place in `forced`.
    pub(super) cycle: Vec<Arc>,
    /// The edges of the axiom.
    pub(super) forced: Vec<Forced>,
}

impl Proof {
    /// A cycle whose edges of the axiom are among `all`.
    pub(super) fn of_cycle(mut cycle: Vec<Arc>, all: &[Forced]) -> Proof {
        let mut forced = Vec::new();
        for arc in cycle.iter_mut().filter(|arc| arc.label == CO) {
            forced.push(all[arc.via as usize]);
            arc.via = forced.len() as u32 - 1;
        }
        Proof { cycle, forced }
    }

    /// An edge to the initial value.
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

/// The nodes of a shortest path by sessions and reads, both ends included; only the ends if there is none.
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
