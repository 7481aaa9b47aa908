//! Decides how many concurrent runs this machine can support.
//!
//! A cluster under faults mostly waits, and one that does not recover waits for half a minute. So a search adds runs
//! while processors are idle and memory is free.

use std::fs::read_to_string;
use std::ops::RangeInclusive;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use squall_node::procfs;

/// The minimum share of processor time that must be idle for a run to be added.
const IDLE_MIN: f64 = 0.1;

/// With more than this share, two are added.
const IDLE_FOR_TWO: f64 = 0.5;

/// The number of heavy runs that are active whatever the load, and the length of a sample of the load for more.
const HEAVY_MIN: usize = 2;
const HEAVY_SAMPLE: Duration = Duration::from_secs(3);

/// The most runs that wait without a place. Each needs file descriptors, however little memory it has.
const WAITING_MAX: usize = 64;

/// Decides whether another run may start.
pub(crate) struct Capacity {
    jobs: RangeInclusive<usize>,
    /// Idle and total processor ticks at the last sample.
    ticks: Option<(u64, u64)>,
    /// The number of runs for which the last sample showed room.
    room: usize,
    /// The time of the last sample, if runs are heavy.
    heavy_at: Option<Instant>,
    /// Tells whether memory is free for another run.
    pub(super) has_memory: fn() -> bool,
}

impl Capacity {
    /// `jobs` is the minimum and maximum number of concurrent runs.
    pub(crate) fn new(jobs: RangeInclusive<usize>) -> Capacity {
        Capacity { jobs, ticks: None, room: 0, heavy_at: None, has_memory }
    }

    /// Notes that each run starts many services. Such runs are added slowly as the load allows, unless their number
    /// is fixed: a start is idle for a while before it takes the processors. A run that waits may wake at any time, so
    /// there are never so many that one would get fewer `processors` than this.
    pub(super) fn expect_heavy_runs(&mut self, processors: f64) {
        if self.heavy_at.is_none() && self.jobs.start() < self.jobs.end() {
            (self.jobs, self.heavy_at) = (HEAVY_MIN..=*self.jobs.end(), Some(Instant::now()));
        }
        if self.heavy_at.is_some() && processors > 0.0 {
            let most = (usable() as f64 / processors) as usize;
            self.jobs = HEAVY_MIN..=most.min(*self.jobs.end()).max(HEAVY_MIN);
        }
    }

    /// Samples the machine's load while `running` are active. Without `/proc`, assumes no spare capacity.
    pub(super) fn look(&mut self, running: usize) {
        if self.jobs.start() == self.jobs.end() || self.heavy_at.is_some_and(|at| at.elapsed() < HEAVY_SAMPLE)
        {
            return;
        }
        self.heavy_at = self.heavy_at.map(|_| Instant::now());
        let processors = procfs::processors();
        let ticks =
            processors.iter().fold((0, 0), |sum, (_, ticks)| (sum.0 + ticks.idle, sum.1 + ticks.total));
        self.note(ticks, (self.has_memory)() && !is_confined(processors.len()), running);
    }

    /// Whether another run may start while `running` are active. A sample with spare capacity admits more runs, and
    /// lets others replace those that end before the next.
    pub(super) fn admits(&self, running: usize) -> bool {
        running < self.room.clamp(*self.jobs.start(), *self.jobs.end())
    }

    /// Whether a run that only waits may leave its place to another, if this many are `waiting` without one. A single
    /// job may be all that the system allows.
    pub(super) fn frees_place(&self, waiting: usize) -> bool {
        *self.jobs.end() > 1 && waiting < WAITING_MAX && (self.has_memory)()
    }

    /// Whether a hunt that stops at its first finding may add a run to those that are `searching`. The first runs have
    /// the likeliest faults, and a finding wastes the starts of all others. So each heavy run that has `ended` makes
    /// room for one on every two processors.
    pub(super) fn admits_search(&self, searching: u32, ended: u32) -> bool {
        let pairs = usable().div_ceil(2);
        self.heavy_at.is_none() || searching < ended.max(1) * pairs as u32
    }

    /// Whether a trial may be added to heavy runs although the processors are busy.
    pub(super) fn admits_trial(&self, searching: u32, trying: u32) -> bool {
        self.heavy_at.is_some()
            && (trying as usize) < HEAVY_MIN
            && ((searching + trying) as usize) < *self.jobs.end()
    }

    fn note(&mut self, now: (u64, u64), may_grow: bool, running: usize) {
        let before = self.ticks.replace(now).unwrap_or(now);
        let idle = now.0.saturating_sub(before.0) as f64 / now.1.saturating_sub(before.1).max(1) as f64;
        let more = if idle > IDLE_FOR_TWO { 2 } else { 1 };
        self.room = if idle > IDLE_MIN && may_grow { running + more } else { 0 };
    }
}

/// The number of processors that this process may use.
fn usable() -> usize {
    static USABLE: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *USABLE
}

/// Whether half of the memory is free, both on the machine and within a container's limit.
fn has_memory() -> bool {
    let memory = procfs::memory();
    let [free, all] = ["MemAvailable", "MemTotal"].map(|name| memory.bytes(name).unwrap_or(0));
    let is_near_limit =
        group_memory("current").zip(group_memory("max")).is_some_and(|(used, max)| used > max / 2);
    free > all / 2 && !is_near_limit
}

/// A figure of this process's control group, in bytes. A limit that is not set has none.
fn group_memory(name: &str) -> Option<u64> {
    read_to_string(format!("/sys/fs/cgroup/memory.{name}")).ok()?.trim().parse().ok()
}

/// Whether this process may use only a part of the machine that `/proc` describes, as in a container with limits.
fn is_confined(processors: usize) -> bool {
    usable() < processors || group_memory("max").is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn not_even_a_trial_takes_the_processors_that_slow_actions_need() {
        let admits_fourth = |share: f64| {
            let mut capacity = Capacity::new(2..=8);
            capacity.expect_heavy_runs(share * usable() as f64);
            capacity.admits_trial(3, 0)
        };
        assert_eq!([0.0, 0.2, 0.3, 2.0].map(admits_fourth), [true, true, false, false]);
    }

    #[test]
    fn runs_are_added_while_processors_and_memory_are_free() {
        let mut capacity = Capacity::new(2..=4);
        let mut admitted = |busy: u64, idle: u64, free: u64, running: usize| {
            capacity.note((idle, busy + idle), free > 50, running);
            (running..).take_while(|&running| capacity.admits(running)).count()
        };
        assert_eq!(admitted(0, 0, 90, 0), 2, "the least");
        assert_eq!(admitted(50, 50, 90, 2), 1);
        assert_eq!(admitted(145, 55, 90, 3), 0, "processors are busy");
        assert_eq!(admitted(145, 155, 30, 3), 0, "memory is short");
        assert_eq!(admitted(145, 255, 90, 4), 0, "the most");
        assert!(capacity.admits(2) && capacity.admits(3), "runs that end are replaced at once");
        capacity.note((345, 500), true, 2);
        assert!(capacity.admits(3), "a machine that is mostly idle gets two more");
    }
}
