//! The facts about a run that its target needs.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::clients::endpoints::Endpoint;
use crate::clients::timeouts;

/// The run in which a target takes part. The default suits a target that is only tried out.
#[derive(Clone, Debug)]
pub struct RunContext {
    /// On a cluster that outlives runs, clients include this name in their keys, so that a run does not read the data
    /// of an earlier one.
    pub name: String,
    /// The op set of the workload.
    pub op_set: String,
    /// Whether the workload uses the target's clients. If not, the start need not wait until they can connect.
    pub needs_clients: bool,
    /// The seed for the target's own random choices.
    pub seed: u64,
    /// The operation time-out. Clients with time-outs of their own must not give up earlier.
    pub op_timeout: Duration,
    /// A client may write its own log, as `<logs>/<node>/client-<number>.log`.
    pub logs: Option<PathBuf>,
    /// Where clients reach the nodes of a cluster that is already running. Empty if squall starts the target.
    pub endpoints: Vec<Endpoint>,
}

impl Default for RunContext {
    fn default() -> RunContext {
        RunContext {
            name: String::new(),
            op_set: String::new(),
            needs_clients: true,
            seed: 0,
            op_timeout: timeouts::USUAL,
            logs: None,
            endpoints: Vec::new(),
        }
    }
}

impl RunContext {
    /// Refuses a cluster that is already running, for a target whose clients cannot be pointed at one.
    pub(crate) fn refuse_endpoints(&self) -> Result<()> {
        ensure!(
            self.endpoints.is_empty(),
            "this target can only be tested where squall starts it: its `configure` takes no endpoints"
        );
        Ok(())
    }
}
