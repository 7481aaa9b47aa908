//! The trait that the switch, netem and the netfilter queue implement.

use anyhow::Result;

use super::Flow;
use super::counts::BySender;

/// Shapes the packets that one node receives, per sender. Dropping the mechanism removes everything that it set up.
pub(crate) trait Mechanism: Send {
    /// The name shown in receipts.
    fn name(&self) -> &'static str;

    /// Whether the mechanism can flip bits such that the kernel's checksum test detects them.
    fn can_corrupt(&self) -> bool;

    /// Replaces the set of shaped flows. Flows that remain keep their counters. Returns the counters of each flow
    /// before the change.
    fn set(&mut self, flows: &[Flow], seed: u64) -> Result<BySender>;

    /// The counters of each flow that is active in the kernel.
    fn read(&mut self) -> Result<BySender>;

    /// Stops shaping and returns the final counters.
    fn close(self: Box<Self>) -> Result<BySender>;
}
