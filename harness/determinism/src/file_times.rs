//! Translates the real times with which the kernel stamps files into virtual times.
//!
//! The virtual time is divided into periods. Before a program runs in a new period, the supervisor waits for the next
//! tick of the kernel's clock. A stamp thus tells in which period it was made, however fast the machine is.

use std::time::Duration;

use nix::libc;
use squall_node::supervision::EPOCH_UNIX_S;

use crate::sys;

/// The resolution of the times of files. Each period costs a wait of up to one tick, which is 1 to 10 ms.
const PERIOD_NS: u64 = 100_000_000;

const POLL: Duration = Duration::from_micros(500);

/// Limits the wait for a tick, in case the machine's clock is set back.
const POLLS_MAX: usize = 200;

pub(crate) struct FileTimes {
    /// The real time at which each period began, and its number.
    periods: Vec<(Duration, u64)>,
}

impl FileTimes {
    pub(crate) fn new() -> FileTimes {
        FileTimes { periods: vec![(next_tick(), 0)] }
    }

    /// Call this before a program runs.
    pub(crate) fn advance(&mut self, now_ns: u64) {
        let period = now_ns / PERIOD_NS;
        if self.periods.last().is_some_and(|&(_, last)| last < period) {
            self.periods.push((next_tick(), period));
        }
    }

    /// The virtual time of a stamp, since 1970. `None` unless the kernel made the stamp during the run.
    pub(crate) fn translate(&self, stamp: Duration) -> Option<Duration> {
        let at = self.periods.partition_point(|&(began, _)| began <= stamp).checked_sub(1)?;
        (stamp <= sys::real_clock(libc::CLOCK_REALTIME))
            .then(|| Duration::from_secs(EPOCH_UNIX_S) + Duration::from_nanos(self.periods[at].1 * PERIOD_NS))
    }
}

/// Waits until the kernel's stamps are later than all that it has made so far, and returns the least of them.
fn next_tick() -> Duration {
    let now = sys::real_clock(libc::CLOCK_REALTIME);
    let coarse = || sys::real_clock(libc::CLOCK_REALTIME_COARSE);
    (0..POLLS_MAX).take_while(|_| coarse() <= now).for_each(|_| std::thread::sleep(POLL));
    coarse()
}
