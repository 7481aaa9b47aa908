//! Availability as the share of the clients' time in which they were served.
//!
//! The share of operations that were answered flatters a system: a client that is blocked asks once, while one that is
//! served asks a thousand times. So each operation stands for its client's time until the next one begins.

use std::collections::HashMap;

use squall_history::Process;

use super::super::ops::Ops;
use crate::RunData;

/// An operation stands for at most this much time after its end. A client that is idle for longer asks for nothing.
const IDLE_MAX_NS: u64 = 1_000_000_000;

/// An answer is late if it takes longer than this, and longer than [`LATE_FACTOR`] times the median latency.
const LATE_MIN_NS: u64 = 250_000_000;
const LATE_FACTOR: u64 = 4;

/// The time for which one operation stands.
pub(super) struct Stretch {
    pub(super) latency_ns: u64,
    /// The parts of the wait for the answer and of the idle time after it that lie in one state of the cluster.
    pub(super) waiting_ns: u64,
    pub(super) idle_ns: u64,
    pub(super) is_answered: bool,
}

/// For each operation of a client, in order, the end of the time for which it stands.
pub(super) fn ends(data: &RunData, ops: &Ops) -> Vec<u64> {
    let mut ends: Vec<u64> = Vec::new();
    // By thread, the place and the end of its last operation.
    let mut last: HashMap<u32, (usize, u64)> = HashMap::new();
    for row in ops.clients() {
        let Process::Client(process) = data.history.get(row.first as usize).process() else { continue };
        let thread = process.checked_rem(data.config.concurrency).unwrap_or(process);
        if let Some((place, end_ns)) = last.insert(thread, (ends.len(), row.end_ns)) {
            ends[place] = row.start_ns.clamp(end_ns, end_ns.saturating_add(IDLE_MAX_NS));
        }
        ends.push(row.end_ns);
    }
    ends
}

/// The time in which clients were served, and all their time. The wait for a late answer is not served.
pub(super) fn share(stretches: &[Stretch], median_ns: Option<u64>) -> (u64, u64) {
    let late_ns = median_ns.unwrap_or(0).saturating_mul(LATE_FACTOR).max(LATE_MIN_NS);
    stretches.iter().fold((0, 0), |(served, all): (u64, u64), stretch| {
        let waited = if stretch.latency_ns > late_ns { 0 } else { stretch.waiting_ns };
        let more = if stretch.is_answered { waited + stretch.idle_ns } else { 0 };
        (served.saturating_add(more), all.saturating_add(stretch.waiting_ns + stretch.idle_ns))
    })
}
