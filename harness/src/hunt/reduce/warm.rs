//! Repeats the load that a warm stack had before a violation, if trials on fresh stacks do not show it.

use std::time::Duration;

use anyhow::Result;
use squall_checkers::history::exchanges::FIRST_NUMBER;
use squall_results::Run;
use tracing::debug;

use super::{Cases, Examined};
use crate::TestSpec;

/// The trials without the earlier load. They are much shorter, and most bugs do not need it.
const FRESH_TRIALS: usize = 4;

/// A stack serves only a few short runs. A longer estimate comes from a run whose faults have held up its clients.
const LENGTH_MAX: Duration = Duration::from_secs(120);

/// The actions that a stack had served when a run took it over.
pub(crate) struct EarlierLoad {
    pub(crate) actions: u64,
    /// The time that the clients of that run need for as many.
    pub(crate) length: Duration,
}

impl EarlierLoad {
    /// # Errors
    /// The run cannot be read.
    pub(crate) fn of(run: &Run, test: &TestSpec) -> Result<EarlierLoad> {
        let history = run.load()?.history;
        let first = history.iter().filter(|op| op.is_client()).find_map(|op| op.value().as_u64());
        let actions = first.unwrap_or_default().saturating_sub(FIRST_NUMBER);
        let totals = run.totals().unwrap_or_default();
        let acted = test.time_limit.min(Duration::from_nanos(totals.duration_ns));
        let measured = acted.as_secs_f64() / totals.ops.max(1) as f64;
        // A run that ended at its first actions may seem faster than its rate allows.
        let least = test.rate.filter(|&rate| rate > 0.0).map_or(0.0, f64::recip);
        let seconds = measured.max(least) * actions as f64;
        Ok(EarlierLoad { actions, length: Duration::from_secs(seconds as u64 + 1).min(LENGTH_MAX) })
    }
}

impl Cases<'_> {
    /// The longest time for which a trial repeats an earlier load.
    pub(in crate::hunt) fn lead_in(&self) -> Duration {
        self.cases.iter().map(|examined| examined.case.lead_in).max().unwrap_or_default()
    }
}

impl Examined {
    /// Whether the next trial must have the earlier load. It begins when those without it have ended.
    pub(super) fn lacks_load(&self) -> bool {
        let experiments = &self.case.experiments;
        self.warm_run.is_some() && experiments.begun() >= FRESH_TRIALS && !experiments.has_hit()
    }

    /// Gives the further trials the earlier load, if that is due. The run that had it must have ended.
    pub(super) fn add_load(&mut self) {
        if self.lacks_load()
            && !self.case.experiments.is_pending()
            && let Some(run) = self.warm_run.take()
        {
            match EarlierLoad::of(&run, self.case.spec()) {
                Ok(earlier) => self.case.add_lead_in(earlier.length),
                Err(error) => debug!(%error, "the trials go on without the earlier load"),
            }
        }
    }
}
