//! The totals and latencies that `verdict.json` stores.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use squall_history::{FaultEvent, History, Type};

use super::activity::quantile;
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
    /// Latency that 99 % of them did not exceed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_ns: Option<u64>,
}

impl Figures {
    /// Measures a history and a fault journal.
    pub fn of(history: &History, faults: &[FaultEvent]) -> Figures {
        let (mut begun, mut latencies) = (HashMap::new(), Vec::new());
        for op in history.iter().filter(|op| op.is_client()) {
            match op.kind() {
                Type::Invoke => drop(begun.insert(op.process(), op.time_ns())),
                Type::Ok => {
                    latencies.extend(begun.get(&op.process()).map(|&at| op.time_ns().saturating_sub(at)))
                }
                Type::Fail | Type::Info => {}
            }
        }
        let [p50_ns, p99_ns] = [50, 99].map(|share| quantile(&mut latencies, share));
        Figures { totals: Totals::of(history, faults), p50_ns, p99_ns }
    }
}
