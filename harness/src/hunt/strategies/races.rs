//! Deterministic runs without faults, in which threads are paused between instructions.

use squall_nemeses::Load;

use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::outline::{Additions, Outline, RUN_MIN};

pub(super) struct PausedThreads;

impl Strategy for PausedThreads {
    fn name(&self) -> &'static str {
        "paused threads"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        space.has_races().then_some(if space.is_replicated() { 7.0 } else { 12.0 })
    }

    fn share_in_application(&self, space: &Space<'_>) -> Option<f64> {
        space.has_races().then_some(3.0)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let nodes = turn.small_size("sizes with pauses").unwrap_or(turn.nodes);
        let additions = Additions { pauses: 1.0, ..Additions::USUAL };
        Some(Outline { load: Some(Load::Busy), time_limit: RUN_MIN, additions, ..turn.outline(nodes) })
    }
}
