//! The trait that the switch, netem and the netfilter queue implement.

use anyhow::{Result, ensure};

use super::counts::BySender;
use super::{Flow, Scope};

/// Shapes the packets that one node receives, per sender. Dropping the mechanism removes everything that it set up.
pub(crate) trait Mechanism: Send {
    /// The name shown in receipts.
    fn name(&self) -> &'static str;

    /// Whether the mechanism can flip bits such that the kernel's checksum test detects them. Such a mechanism sees
    /// each packet, and also supports ports.
    fn can_corrupt(&self) -> bool;

    /// Replaces the set of shaped flows. Flows that remain keep their counters. Returns the counters of each flow
    /// before the change.
    fn set(&mut self, flows: &[Flow], seed: u64) -> Result<BySender>;

    /// Selects the packets to which the flows apply from now on.
    fn set_scope(&mut self, scope: &Scope) -> Result<()> {
        ensure!(scope.ports.is_empty(), "{} cannot select packets by port", self.name());
        Ok(())
    }

    /// The counters of each flow that is active in the kernel.
    fn read(&mut self) -> Result<BySender>;

    /// Stops shaping and returns the final counters.
    fn close(self: Box<Self>) -> Result<BySender>;
}
