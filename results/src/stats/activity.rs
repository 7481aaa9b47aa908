//! The operations of a run aggregated into time buckets ("steps") of equal length, for overview charts.

use serde::Serialize;
use squall_history::{Fault, FaultEvent, History, Type, faults, quantile};

use super::operations::operations;

/// The maximum number of steps in a chart.
const STEPS_MAX: u64 = 150;

/// The shortest step.
const STEP_MIN_NS: u64 = 100_000_000;

/// Counts and latencies of a run over time.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Activity {
    /// Length of a step.
    pub step_ns: u64,
    /// Time of the last event.
    pub end_ns: u64,
    /// Operations that completed in each step with ok.
    pub ok: Vec<u32>,
    /// Operations that completed in each step with fail.
    pub fail: Vec<u32>,
    /// Operations whose outcome is unknown.
    pub info: Vec<u32>,
    /// The 99th percentile latency of the ok operations in each step; `None` if the step has none.
    pub p99_ns: Vec<Option<u64>>,
    /// The faults.
    pub faults: Vec<Fault>,
}

/// The step for a run of this length: 1, 2 or 5 times a power of ten.
pub(crate) fn step_for(end_ns: u64) -> u64 {
    let mut step = STEP_MIN_NS;
    let mut factors = [2, 5, 10].into_iter().cycle();
    let mut unit = STEP_MIN_NS;
    while end_ns / step >= STEPS_MAX {
        let factor = factors.next().unwrap_or(10);
        step = unit * factor;
        if factor == 10 {
            unit = step;
        }
    }
    step
}

impl Activity {
    /// Counts the operations of clients by the time of their completion.
    pub fn of(history: &History, journal: &[FaultEvent], step_ns: u64) -> Activity {
        let end_ns = history.end_ns();
        let steps = if history.is_empty() { 0 } else { (end_ns / step_ns) as usize + 1 };
        let [mut ok, mut fail, mut info] = [(); 3].map(|()| vec![0; steps]);
        let mut latencies: Vec<Vec<u64>> = vec![Vec::new(); steps];
        for op in operations(history).filter(|op| op.begun.is_client()) {
            let Some(ended) = op.ended else { continue };
            let step = (ended.time_ns() / step_ns) as usize;
            latencies[step].extend(op.latency_ns());
            match ended.kind() {
                Type::Ok => ok[step] += 1,
                Type::Fail => fail[step] += 1,
                _ => info[step] += 1,
            }
        }
        let p99_ns = latencies.into_iter().map(|mut step| quantile(&mut step, 99)).collect();
        Activity { step_ns, end_ns, ok, fail, info, p99_ns, faults: faults(journal, end_ns) }
    }
}

#[cfg(test)]
mod tests {
    use squall_history::{Op, Process};

    use super::*;

    #[test]
    fn steps_are_round_and_few() {
        const SECOND: u64 = 1_000_000_000;
        let steps = [0, 14, 20, 60, 100, 3600].map(|seconds| step_for(seconds * SECOND) / STEP_MIN_NS);
        assert_eq!(steps, [1, 1, 2, 5, 10, 500]);
    }

    #[test]
    fn operations_count_where_they_complete() {
        let at = |process, kind, seconds: f64| {
            Op::new("read").process(Process::Client(process)).kind(kind).at((seconds * 1e9) as u64)
        };
        let history: History = [
            at(0, Type::Invoke, 0.1),
            at(1, Type::Invoke, 0.2),
            at(0, Type::Ok, 0.4),
            at(2, Type::Invoke, 1.5),
            at(1, Type::Fail, 2.1),
            at(2, Type::Ok, 2.2),
            at(3, Type::Invoke, 2.3),
            at(3, Type::Info, 2.4),
        ]
        .into_iter()
        .collect();
        let activity = Activity::of(&history, &[], 1_000_000_000);
        assert_eq!(
            (activity.ok, activity.fail, activity.info),
            (vec![1, 0, 1], vec![0, 0, 1], vec![0, 0, 1])
        );
        assert_eq!(activity.p99_ns, [Some(300_000_000), None, Some(700_000_000)]);
        assert!(Activity::of(&History::new(), &[], 1).ok.is_empty());
    }
}
