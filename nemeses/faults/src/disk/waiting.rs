//! Tracks how long calls to the disk are delayed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The delayed calls, by id, with the time at which each began to wait.
#[derive(Default)]
pub(super) struct Waiting {
    since: BTreeMap<u64, Instant>,
    last: u64,
}

impl Waiting {
    /// Registers a delayed call and returns its id.
    pub(super) fn begin(&mut self) -> u64 {
        self.last += 1;
        self.since.insert(self.last, Instant::now());
        self.last
    }

    /// Whether the call is still waiting.
    pub(super) fn has(&self, number: u64) -> bool {
        self.since.contains_key(&number)
    }

    /// Releases a call and returns how long it waited. `None` if it was already released.
    pub(super) fn end(&mut self, number: u64) -> Option<Duration> {
        self.since.remove(&number).map(|since| since.elapsed())
    }

    /// Releases all calls and returns their total waiting time.
    pub(super) fn end_all(&mut self) -> Duration {
        std::mem::take(&mut self.since).into_values().map(|since| since.elapsed()).sum()
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.since.is_empty()
    }
}
