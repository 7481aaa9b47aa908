//! The trait of faults that an agent injects on its node.

use std::path::Path;
use std::sync::Arc;

use anyhow::bail;
use serde_json::Value;
use squall_history::Receipt;

use super::calls::Answers;
use crate::wiring::Wiring;

/// The node side of a fault. It runs in the agent of one node, or of the switch between the nodes.
///
/// An instance lives as long as its agent, so it may hold resources (a resident `nft`, a mount). It may acquire them
/// only from its first injection on, because it is created before the agent enters its node. Dropping it must leave
/// nothing behind.
///
/// Processes that a fault starts stay in the agent's session, which is how the agent distinguishes them from the
/// target's. They are not killed with the target and are not listed in `pids`, and the fault must reap them itself.
///
/// An [`Unavailable`](crate::cluster::Unavailable) error means that this machine does not support the fault. The error
/// keeps that type when it reaches the controller.
pub trait NodeFault: Send {
    /// The name of the fault in requests: `signal`, `cut` …
    fn kind(&self) -> &'static str;

    /// Receives the addresses of the cluster's nodes. Called once, before `settle`.
    fn wire(&mut self, _wiring: &Wiring) {}

    /// Called once, inside the node, before any process of the target starts. `data` is the node's data directory. If
    /// the run needs this fault ([`Setup::prepare`](super::Setup)), sets up everything that must exist before the
    /// target starts, such as a file system under its data.
    fn settle(&mut self, _data: &Path, _needed: bool) -> anyhow::Result<()> {
        Ok(())
    }

    /// The handler that answers the target's system calls for this fault. Called once, after `settle`.
    fn calls(&self) -> Option<Arc<dyn Answers>> {
        None
    }

    /// The main function of this fault's helper process. It runs until stdin closes: see [`helper`](super::helper).
    fn help(&mut self) -> anyhow::Result<()> {
        bail!("the fault {} has no helper", self.kind())
    }

    /// Checks that `inject` with these arguments can work on this machine, without injecting anything.
    fn probe(&mut self, _args: &Value) -> anyhow::Result<()> {
        Ok(())
    }

    /// Applies the fault, replacing any earlier injection, and verifies that it took effect. `pids` are the live
    /// processes of the node, without the agent.
    fn inject(&mut self, args: &Value, pids: &[i32]) -> anyhow::Result<Receipt>;

    /// Whether [`starting`](NodeFault::starting) shall be called for each process of the target that is started.
    fn watches_starts(&self) -> bool {
        false
    }

    /// Called for a new process of the target. The process is stopped before its first instruction, and this thread
    /// ptraces it.
    fn starting(&mut self, _pid: i32) -> anyhow::Result<()> {
        Ok(())
    }

    /// Reports the state that the fault acts on, whether or not the fault is active; `null` if there is nothing to
    /// report. `pids` is as for `inject`.
    fn observe(&mut self, _pids: &[i32]) -> anyhow::Result<Value> {
        Ok(Value::Null)
    }

    /// The number of I/O errors that this fault has returned to the target since the agent started.
    fn io_errors(&mut self) -> u64 {
        0
    }

    /// Undoes the fault and reports what was measured while it was active. Idempotent: the fault need not be active.
    fn heal(&mut self, pids: &[i32]) -> anyhow::Result<Receipt>;

    /// Removes the leftovers of this fault after an agent was killed on a persistent machine, and returns a description
    /// of each. Called only while no agent is active on the machine.
    fn sweep(&mut self) -> anyhow::Result<Vec<String>> {
        Ok(Vec::new())
    }
}
