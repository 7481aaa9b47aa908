//! Keeps track of the starts of client programs, so that neither their time nor their failure is blamed on the server.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use squall_checkers::parallel::Locked;
use tokio::time::Instant;

/// Says whether a client's program has yet to read its first request.
pub type Loading = Box<dyn Fn() -> bool + Send + Sync>;

/// The starts of a run's clients. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ClientStarts(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The number of operations that wait for their clients, and the time since which any has.
    waiting: usize,
    since: Option<Instant>,
    /// The length of all earlier such periods.
    waited: Duration,
    failure: Option<String>,
}

/// An operation waits for its client until this is dropped.
pub(super) struct Waiting(ClientStarts);

impl ClientStarts {
    /// How long a client may take to start.
    pub const MAX: Duration = Duration::from_secs(60);

    /// The total time during which some operation has waited for an unusually slow start of its client.
    pub fn waited(&self) -> Duration {
        let state = self.0.locked();
        state.waited + state.since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// The reason why the latest start has failed, if it has.
    pub fn failure(&self) -> Option<String> {
        self.0.locked().failure.clone()
    }

    pub(super) fn set_failure(&self, failure: Option<String>) {
        self.0.locked().failure = failure;
    }

    pub(super) fn wait(&self) -> Waiting {
        let mut state = self.0.locked();
        state.waiting += 1;
        state.since.get_or_insert_with(Instant::now);
        Waiting(self.clone())
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let Waiting(ClientStarts(state)) = self;
        let mut state = state.locked();
        state.waiting -= 1;
        if state.waiting == 0
            && let Some(since) = state.since.take()
        {
            state.waited += since.elapsed();
        }
    }
}
