//! Availability as the share of the clients' time in which they were served.
//!
//! The fraction of answered operations overstates availability: a blocked client sends one request, while a client that
//! is being served sends a thousand. So each operation is weighted by its client's time until the next operation
//! begins.

use std::collections::HashMap;

use squall_history::Process;

use super::super::ops::Ops;
use crate::RunData;

/// An operation's weight includes at most this much idle time after its end. A client that idles longer is inactive.
const IDLE_MAX_NS: u64 = 1_000_000_000;

/// An answer is late if it takes longer than this, and longer than [`LATE_FACTOR`] times the median latency.
const LATE_MIN_NS: u64 = 250_000_000;
const LATE_FACTOR: u64 = 4;

/// The client time that is attributed to one operation.
pub(super) struct Stretch {
    pub(super) latency_ns: u64,
    /// The time spent waiting for the answer, and the idle time after it, as far as they fall in one cluster state.
    pub(super) waiting_ns: u64,
    pub(super) idle_ns: u64,
    pub(super) is_answered: bool,
}

/// For each client operation, in order, the end of the time that is attributed to it.
pub(super) fn ends(data: &RunData, ops: &Ops) -> Vec<u64> {
    let mut ends: Vec<u64> = Vec::new();
    // For each thread, the position in `ends` and the end time of its last operation.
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

/// Returns (time served, total client time). Waiting for a late answer does not count as being served.
pub(super) fn share(stretches: &[Stretch], median_ns: Option<u64>) -> (u64, u64) {
    let late_ns = median_ns.unwrap_or(0).saturating_mul(LATE_FACTOR).max(LATE_MIN_NS);
    stretches.iter().fold((0, 0), |(served, all): (u64, u64), stretch| {
        let waited = if stretch.latency_ns > late_ns { 0 } else { stretch.waiting_ns };
        let more = if stretch.is_answered { waited + stretch.idle_ns } else { 0 };
        (served.saturating_add(more), all.saturating_add(stretch.waiting_ns + stretch.idle_ns))
    })
}
