//! The number and the length of the trials that seek a race between actions: without faults, under full load.

use std::time::Duration;

use crate::hunt::space::pace::BURST;

/// A race is sought in this many trials if no fault came before the violation.
const TRIALS_MAX: usize = 4;

/// A trial lasts at most this many times as long as the first.
const STRETCH_MAX: u64 = 4;

/// Such trials of one violation.
#[derive(Default)]
pub(super) struct Bursts {
    /// Their numbers among all of its trials.
    pub(super) trials: Vec<usize>,
    /// The operations of the run that showed the violation.
    pub(super) ops_wanted: u64,
    /// The length of further trials, if the first was too short.
    longer: Option<Duration>,
}

impl Bursts {
    pub(super) fn length(&self) -> Duration {
        self.longer.unwrap_or(BURST)
    }

    /// Records a trial that did not show the violation in `ops` operations, and returns whether another is due. On a
    /// busy machine, full load may be no more than the usual one.
    pub(super) fn miss(&mut self, ops: u64, test_has_faults: bool) -> bool {
        let was_short = self.longer.is_none() && 2 * ops < self.ops_wanted;
        if was_short {
            self.longer = Some(BURST * self.ops_wanted.div_ceil(ops.max(1)).min(STRETCH_MAX) as u32);
        }
        was_short || !test_has_faults && self.trials.len() < TRIALS_MAX
    }
}
