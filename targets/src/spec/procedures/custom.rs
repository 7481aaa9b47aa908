//! The `[custom.NAME]` tables of a target file.

use anyhow::{Result, ensure};
use serde::Deserialize;

use super::Operation;

/// A fault of the user's, such as a failpoint or a paused replication link.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CustomFault {
    /// The step that begins the fault on a node.
    pub(crate) inject: Operation,
    /// The step that ends it there. It must also succeed if the fault is not in force.
    pub(crate) undo: Operation,
    /// The choice of nodes if a schedule names none, and in hunts. The default is `one`.
    pub(crate) nodes: Option<String>,
}

impl CustomFault {
    /// Checks the steps, for a target with these processes.
    pub(crate) fn check(&self, processes: &[&str]) -> Result<()> {
        for Operation { nodes, step } in [&self.inject, &self.undo] {
            ensure!(nodes.is_none(), "`nodes` applies to both steps: put it beside `inject` and `undo`");
            step.check(processes)?;
        }
        Ok(())
    }
}
