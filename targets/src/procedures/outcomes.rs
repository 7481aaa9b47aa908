//! Counts the attempts of operations, to report those that never succeed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use squall_history::parallel::Locked as _;
use squall_history::text::count;

use crate::interface::FailedStep;

/// The owner of an operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Maintenance,
    Step,
}

/// The outcomes of each operation so far in this run. Clones share the counts.
#[derive(Clone, Default)]
pub(crate) struct Outcomes(Arc<Mutex<BTreeMap<(Role, String), Tally>>>);

#[derive(Default)]
struct Tally {
    started: u64,
    has_succeeded: bool,
    last_error: Option<String>,
}

impl Outcomes {
    fn update(&self, key: &(Role, String), change: impl FnOnce(&mut Tally)) {
        change(self.0.locked().entry(key.clone()).or_default());
    }

    /// Runs an attempt of an operation, and notes its outcome.
    pub(crate) async fn attempt<T>(
        &self,
        key: (Role, String),
        job: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.update(&key, |tally| tally.started += 1);
        let outcome = job.await;
        match &outcome {
            Ok(_) => self.succeeded(&key),
            Err(error) => self.update(&key, |tally| tally.last_error = Some(format!("{error:#}"))),
        }
        outcome
    }

    pub(crate) fn succeeded(&self, key: &(Role, String)) {
        self.update(key, |tally| tally.has_succeeded = true);
    }

    /// The operations that were started and never succeeded.
    pub(crate) fn failed_steps(&self) -> Vec<FailedStep> {
        let failure = |((role, name), tally): (&(Role, String), &Tally)| {
            let noun = if *role == Role::Step { "step" } else { "maintenance operation" };
            let reason = tally.last_error.as_deref().unwrap_or("it was still running at the end");
            let sentence =
                format!("{noun} {name} never succeeded in {}: {reason}", count(tally.started, "attempt"));
            let (is_maintenance, has_error) = (*role == Role::Maintenance, tally.last_error.is_some());
            FailedStep { name: name.clone(), is_maintenance, has_error, attempts: tally.started, sentence }
        };
        self.0.locked().iter().filter(|(_, tally)| !tally.has_succeeded).map(failure).collect()
    }
}
