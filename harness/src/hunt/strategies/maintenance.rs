//! Runs in which maintenance operations race with the operations of a workload. Each op set gets an equal share of
//! these runs, however small its share of the other runs.

use squall_nemeses::Load;

use super::{Strategy, Turn};
use crate::hunt::space::outline::{Additions, Outline, RUN_MIN};
use crate::hunt::space::{Shape, Space};

/// The dealer's group for the workloads of these runs.
const WORKLOADS: &str = "workloads under maintenance";

pub(super) struct Maintenance;

impl Strategy for Maintenance {
    fn name(&self) -> &'static str {
        "maintenance"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        space.has_maintenance.then_some(2.0)
    }

    /// A cluster has so many strategies that the share alone would leave some op sets untried for minutes.
    fn is_urgent(&self, turn: &Turn<'_>) -> bool {
        let space = turn.space;
        space.shape == Shape::Store
            && space.is_replicated()
            && !turn.is_active(self.name())
            && turn.is_first_pass(
                self.name(),
                WORKLOADS,
                &space.workloads.with_own_operations(&space.coverage),
            )
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let nodes = turn.small_size("sizes under maintenance")?;
        let workloads = turn.space.workloads.with_own_operations(&turn.space.coverage);
        let workload = turn.dealer.deal_evenly(WORKLOADS, workloads, turn.rng);
        let additions = Additions { maintenance: 1.0, maintains_continuously: true, ..Additions::USUAL };
        Some(Outline {
            workload,
            load: Some(Load::Busy),
            time_limit: RUN_MIN,
            additions,
            ..turn.outline(nodes)
        })
    }
}
