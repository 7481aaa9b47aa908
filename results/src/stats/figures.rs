//! The totals and latencies that `verdict.json` stores.

use serde::{Deserialize, Serialize};
use squall_history::{FaultEvent, History, quantile};

use super::operations::client_operations;
use super::totals::Totals;

/// The counts of a run and its latencies: `totals` in `verdict.json`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Figures {
    /// The counts.
    #[serde(flatten)]
    pub totals: Totals,
    /// Median latency of operations that were ok, in nanoseconds; absent in runs of earlier versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p50_ns: Option<u64>,
    /// The 99th percentile latency of operations that were ok, in nanoseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_ns: Option<u64>,
}

impl Figures {
    /// Measures a history and a fault journal.
    pub fn of(history: &History, faults: &[FaultEvent]) -> Figures {
        let mut latencies: Vec<u64> = client_operations(history).filter_map(|op| op.latency_ns()).collect();
        let [p50_ns, p99_ns] = [50, 99].map(|share| quantile(&mut latencies, share));
        Figures { totals: Totals::of(history, faults), p50_ns, p99_ns }
    }
}
