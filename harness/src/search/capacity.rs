//! Decides how many concurrent runs this machine can support.
//!
//! A cluster under faults mostly waits, and one that does not recover waits for half a minute. So a search adds runs
//! while processors are idle and memory is free.

use std::fs::read_to_string;
use std::ops::RangeInclusive;

/// The minimum share of processor time that must be idle for a run to be added.
const IDLE_MIN: f64 = 0.2;

/// Decides whether another run may start.
pub(crate) struct Capacity {
    jobs: RangeInclusive<usize>,
    /// Idle and total processor ticks at the last sample.
    ticks: Option<(u64, u64)>,
    /// Whether the last sample showed spare capacity that no run has taken yet.
    has_room: bool,
}

impl Capacity {
    /// `jobs` is the minimum and maximum number of concurrent runs.
    pub(crate) fn new(jobs: RangeInclusive<usize>) -> Capacity {
        Capacity { jobs, ticks: None, has_room: false }
    }

    /// Samples the machine's load since the previous sample. Without `/proc`, assumes no spare capacity.
    pub(super) fn look(&mut self) {
        let [stat, memory] =
            ["/proc/stat", "/proc/meminfo"].map(|path| read_to_string(path).unwrap_or_default());
        self.note(&stat, &memory);
        self.has_room &= !is_confined(&stat);
    }

    /// Whether another run may start while `running` are active. Each sample admits at most one run above the minimum.
    pub(super) fn admits(&mut self, running: usize) -> bool {
        let has_room = std::mem::take(&mut self.has_room);
        running < *self.jobs.start() || (has_room && running < *self.jobs.end())
    }

    fn note(&mut self, stat: &str, memory: &str) {
        let cpu = numbers(stat, "cpu ");
        let now = cpu.get(3).map(|&idle| (idle, cpu.iter().take(8).sum::<u64>()));
        let is_idle = std::mem::replace(&mut self.ticks, now).zip(now).is_some_and(|(before, now)| {
            now.0.saturating_sub(before.0) as f64 > IDLE_MIN * now.1.saturating_sub(before.1) as f64
        });
        let [free, all] =
            ["MemAvailable:", "MemTotal:"].map(|name| numbers(memory, name).iter().sum::<u64>());
        self.has_room = is_idle && free > all / 2;
    }
}

/// Whether this process may use only a part of the machine that `/proc` describes, as in a container with limits.
fn is_confined(stat: &str) -> bool {
    let processors = stat.lines().skip(1).filter(|line| line.starts_with("cpu")).count();
    std::thread::available_parallelism().is_ok_and(|usable| usable.get() < processors)
        || read_to_string("/sys/fs/cgroup/memory.max").is_ok_and(|limit| limit.trim() != "max")
}

/// The numbers in the line that begins with this name.
fn numbers(text: &str, name: &str) -> Vec<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
    line.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_added_one_by_one_while_processors_and_memory_are_free() {
        let mut capacity = Capacity::new(2..=4);
        let mut admitted = |busy: u64, idle: u64, free: u64, running: usize| {
            let memory = format!("MemTotal: 100 kB\nMemAvailable: {free} kB\n");
            capacity.note(&format!("cpu  {busy} 0 0 {idle} 0 0 0 0 0 0\n"), &memory);
            (running..).take_while(|&running| capacity.admits(running)).count()
        };
        assert_eq!(admitted(0, 0, 90, 0), 2, "the least");
        assert_eq!(admitted(50, 50, 90, 2), 1);
        assert_eq!(admitted(145, 55, 90, 3), 0, "processors are busy");
        assert_eq!(admitted(145, 155, 30, 3), 0, "memory is short");
        assert_eq!(admitted(145, 255, 90, 4), 0, "the most");
    }
}
