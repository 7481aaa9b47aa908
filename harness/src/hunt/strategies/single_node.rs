//! Runs with any fault and a crash on a cluster of one node, where no replica hides a loss.

use super::{Strategy, Turn, pairs};
use crate::hunt::space::outline::Outline;
use crate::hunt::space::{Space, Support};

pub(super) struct OnSingleNode;

impl Strategy for OnSingleNode {
    fn name(&self) -> &'static str {
        "single node"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        // Such a run costs about a third of one on a cluster, and has the highest yield on known bugs.
        let share = if space.is_replicated() { 12.0 } else { 2.5 };
        (space.single_node != Support::Never && space.has_faults_for(1)).then_some(share)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        pairs::run(turn, 1)
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.single_node == Support::Works
    }
}
