//! A run that a hunt has begun, and the reason for it.

use std::collections::BTreeMap;
use std::time::Duration;

use squall_results::seed_hex;

use super::avoidance::Traits;
use super::reduce::Trial;
use crate::TestSpec;
use crate::run::Wait;

/// The reason for a run.
pub(super) enum Purpose {
    /// The search, with the name of a strategy.
    Search(&'static str, Traits),
    Trial(Trial),
}

impl Purpose {
    /// The name under which the run is noted as under way.
    pub(super) fn name(&self, spec: &TestSpec) -> String {
        match self {
            Purpose::Search(..) => seed_hex(spec.seed.unwrap_or_default()),
            Purpose::Trial(trial) => trial.name.clone(),
        }
    }

    pub(super) fn strategy(&self) -> &'static str {
        match self {
            Purpose::Search(strategy, _) => strategy,
            Purpose::Trial(_) => "trials",
        }
    }

    /// Whether it is a trial that has begun after the time limit. The hunt does not wait for it.
    pub(super) fn fills_wait(&self) -> bool {
        matches!(self, Purpose::Trial(trial) if trial.terms.fills_wait)
    }

    pub(super) fn index(&self) -> usize {
        usize::from(matches!(self, Purpose::Trial(_)))
    }
}

/// A run under way.
pub(super) struct Active {
    pub(super) purpose: Purpose,
    pub(super) spec: TestSpec,
    pub(super) began: Duration,
    /// Whether it counts among the jobs. It does unless it only waits.
    pub(super) holds_place: bool,
    /// The longest of its waits of each kind that have ended.
    pub(super) waited: BTreeMap<Wait, Duration>,
}
