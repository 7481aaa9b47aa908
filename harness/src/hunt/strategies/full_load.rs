//! Runs without faults, and with as many operations as the system can handle.

use std::time::Duration;

use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::outline::{Additions, Measurement, Outline};

/// The length of a run on a single node, and on several.
const SINGLE_TIME: Duration = Duration::from_secs(10);
const REPLICATED_TIME: Duration = Duration::from_secs(4);

pub(super) struct FullLoad;

impl Strategy for FullLoad {
    fn name(&self) -> &'static str {
        "full load"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        // Transactions go wrong without any fault.
        let has_transactions = space.workloads.names().any(|name| name == "append");
        (!space.has_races()).then_some(if has_transactions && !space.is_replicated() { 5.0 } else { 1.0 })
    }

    fn share_in_application(&self, _: &Space<'_>) -> Option<f64> {
        Some(1.0)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let nodes = turn.space.usual_size();
        Some(Outline {
            load: None,
            time_limit: if nodes == 1 { SINGLE_TIME } else { REPLICATED_TIME },
            measures: Some(Measurement::Speed),
            additions: Additions { maintenance: 0.25, ..Additions::USUAL },
            ..turn.outline(nodes)
        })
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.has_room_for_full_load()
    }
}
