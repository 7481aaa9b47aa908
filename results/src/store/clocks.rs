//! Samples of the nodes' clocks: `clocks.jsonl`.

use serde::{Deserialize, Serialize};

/// A line of `clocks.jsonl`: the offsets of a node's clocks from the true clocks, measured with the same clock-reading
/// code that a process of the target uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockSample {
    /// Nanoseconds since the start of the run, by the true clock.
    pub time_ns: u64,
    /// The node.
    pub node: String,
    /// How far the node's wall clock is ahead, in nanoseconds.
    pub offset_ns: i64,
    /// How far the node's monotonic clock is ahead, in nanoseconds.
    pub monotonic_ns: i64,
}
