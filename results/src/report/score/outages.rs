//! Intervals in which no operation succeeded.

use squall_history::Fault;

use super::super::ops::{Ops, Outcome};

/// An interval in which no client operation succeeded.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Outage {
    pub(crate) start_ns: u64,
    pub(crate) end_ns: u64,
    /// Operations that were invoked meanwhile.
    pub(crate) invoked: u64,
    /// The kinds of the faults in force meanwhile.
    pub(crate) faults: Vec<String>,
}

const OUTAGES: usize = 3;

/// The few longest outages, longest first.
pub(super) fn longest(ops: &Ops, bands: &[Fault]) -> Vec<Outage> {
    let mut answered: Vec<u64> =
        ops.clients().filter(|row| row.outcome == Outcome::Ok).map(|row| row.end_ns).collect();
    answered.extend(ops.clients().map(|row| row.start_ns).min());
    answered.extend(ops.clients().map(|row| row.end_ns).max());
    answered.sort_unstable();
    let starts: Vec<u64> = ops.clients().map(|row| row.start_ns).collect();
    let mut gaps: Vec<(u64, u64)> =
        answered.windows(2).map(|pair| (pair[0], pair[1])).filter(|(start, end)| start < end).collect();
    gaps.sort_by_key(|(start, end)| std::cmp::Reverse(end - start));
    let outage = |(start_ns, end_ns): (u64, u64)| {
        let mut faults: Vec<String> =
            bands.iter().filter(|b| b.overlaps(start_ns, end_ns)).map(|b| b.fault.clone()).collect();
        faults.sort();
        faults.dedup();
        let invoked =
            starts.partition_point(|at| *at <= end_ns) - starts.partition_point(|at| *at < start_ns);
        Outage { start_ns, end_ns, invoked: invoked as u64, faults }
    };
    gaps.into_iter().take(OUTAGES).map(outage).collect()
}
