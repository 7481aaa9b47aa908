//! Runs with the faults of `-n` or `--schedule`. Only their clients, options and seeds are drawn.

use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::outline::{Additions, Faults, Outline};

pub(super) struct GivenFaults;

impl Strategy for GivenFaults {
    fn name(&self) -> &'static str {
        "given faults"
    }

    fn share(&self, _: &Space<'_>) -> Option<f64> {
        Some(1.0)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let mut additions = Additions { upgrade: None, ..Additions::USUAL };
        if turn.space.base.faults.list() == Some("none") {
            additions.pauses = 1.0;
        }
        Some(Outline { faults: Faults::Given, additions, ..turn.outline(turn.nodes) })
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.can_time_faults()
    }
}
