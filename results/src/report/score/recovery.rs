//! How long nodes took to answer again after a fault was healed.

use squall_history::{Fault, History};

use super::super::ops::{Ops, Outcome};
use crate::RunConfig;

/// The time from a healing until every node that the fault had affected answered ok again.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Recovery {
    pub(crate) healed_ns: u64,
    /// `None` if the run ended first.
    pub(crate) took_ns: Option<u64>,
}

/// For each node, its ok operations sorted by start, as (start, earliest end of this or any later operation). An extra
/// last entry covers all nodes together.
pub(super) struct Answers<'a> {
    nodes: &'a [String],
    by_node: Vec<Vec<(u64, u64)>>,
}

impl<'a> Answers<'a> {
    pub(super) fn of(config: &'a RunConfig, history: &History, ops: &Ops) -> Answers<'a> {
        let nodes = config.nodes.as_slice();
        let mut by_node = vec![Vec::new(); nodes.len() + 1];
        for row in ops.clients().filter(|row| row.outcome == Outcome::Ok) {
            by_node[nodes.len()].push((row.start_ns, row.end_ns));
            if let Some(node) = config.node_index_of(history.get(row.first as usize).process()) {
                by_node[node].push((row.start_ns, row.end_ns));
            }
        }
        for answers in &mut by_node {
            let mut earliest = u64::MAX;
            for answer in answers.iter_mut().rev() {
                earliest = earliest.min(answer.1);
                answer.1 = earliest;
            }
        }
        Answers { nodes, by_node }
    }

    pub(super) fn recovery(&self, band: &Fault) -> Option<u64> {
        let touched = |at: &usize| band.nodes.contains(&self.nodes[*at]) && !self.by_node[*at].is_empty();
        let mut nodes: Vec<usize> = (0..self.nodes.len()).filter(touched).collect();
        if nodes.is_empty() {
            nodes.push(self.nodes.len());
        }
        let healed = band.end_ns;
        let first_ok = |at: &usize| {
            let answers = &self.by_node[*at];
            answers.get(answers.partition_point(|answer| answer.0 < healed)).map(|answer| answer.1 - healed)
        };
        nodes.iter().map(first_ok).collect::<Option<Vec<u64>>>()?.into_iter().max()
    }
}
