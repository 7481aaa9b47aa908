//! Deterministic runs of short transactions, in which one commit at a time is paused while others pass.
//!
//! An ordinary hunt makes them too, once a first run has shown that the server works under the supervisor.

use std::time::Duration;

use squall_checkers::history::pauses::Choice;
use squall_nemeses::Load;
use squall_results::Coverage;

use super::{Strategy, Turn};
use crate::TestSpec;
use crate::environment::Environment;
use crate::hunt::space::Space;
use crate::hunt::space::clients::APPEND_SHORT;
use crate::hunt::space::outline::Outline;
use crate::runner::ChildRun;

/// Fewer clients close few cycles, and more abort each other.
const CLIENTS: usize = 4;

/// The transactions per virtual second and the seconds of the first run, and of the others, whose clients never rest.
const FIRST_LOAD: (f64, u64) = (200.0, 1);
const LOAD: (f64, u64) = (4000.0, 2);

/// These runs take many times as long as others, and would soon hold all places.
const ACTIVE_MAX: usize = 2;

/// The ids of the flags that these runs must choose.
const FLAGS: [&str; 4] = ["pauses", "rate", "concurrency", "time_limit"];

#[derive(Default)]
pub(super) struct PausedCommits {
    /// Whether the server works under the supervisor, and syncs its commits. `None` before the first run has ended.
    works: Option<bool>,
}

impl Strategy for PausedCommits {
    fn name(&self) -> &'static str {
        "paused commits"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        let has_workload = match space.is_given("workload") {
            true => space.base.workload.as_deref() == Some(APPEND_SHORT),
            false => space.workloads.names().any(|name| name == APPEND_SHORT),
        };
        let suits = has_workload
            && space.sizes.is_empty()
            && self.works != Some(false)
            && !FLAGS.iter().any(|flag| space.is_given(flag))
            && Environment::of(&TestSpec { deterministic: true, ..space.base.clone() }).is_ok();
        suits.then_some(5.0)
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        let most = if self.works.is_none() { 1 } else { ACTIVE_MAX };
        turn.active.values().filter(|run| run.strategy == self.name()).count() < most
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        Some(Outline {
            load: Some(Load::Light),
            is_plain: true,
            workload: Some(APPEND_SHORT.to_owned()),
            ..turn.outline(1)
        })
    }

    fn adjust(&self, spec: &mut TestSpec) {
        let (rate, seconds) = if self.works.is_none() { FIRST_LOAD } else { LOAD };
        (spec.rate, spec.time_limit) = (Some(rate), Duration::from_secs(seconds));
        (spec.deterministic, spec.pauses) = (true, vec![[Choice::AFTER_SYNC, Choice::ALL].concat()]);
        spec.concurrency = CLIENTS.to_string();
    }

    fn rejects(&mut self, child: &ChildRun, _: &Outline, coverage: &mut Coverage) -> bool {
        let has_paused = || child.run.as_ref().is_some_and(|run| !run.pauses().pauses.is_empty());
        let works = *self.works.get_or_insert_with(|| child.has_worked() && has_paused());
        if !works {
            coverage
                .expect(Coverage::LEFT_OUT, "paused commits (a deterministic run failed, or synced nothing)");
        }
        !works
    }
}
