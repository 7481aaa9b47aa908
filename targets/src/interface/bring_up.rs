//! Starts the target on a node where it should run and does not.

use anyhow::{Context as _, Result};

use super::Target;
use crate::cluster::{Cluster, NodeHandle};

/// What [`bring_up`] found on a node, or did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BroughtUp {
    /// The target ran already.
    Runs,
    /// It was started.
    Started,
    /// It stays down: these faults hold it there.
    HeldDown(Vec<String>),
}

/// Starts the target on a node if it should run there and does not, with the flags that it should have there. The only
/// way in which faults start anything, so that none of them undoes what another one does.
///
/// Where only some of its processes have ended, the others end too: a target is started as a whole.
pub async fn bring_up(target: &dyn Target, cluster: &Cluster, node: &NodeHandle) -> Result<BroughtUp> {
    let holders = node.held_down_by();
    if !holders.is_empty() {
        return Ok(BroughtUp::HeldDown(holders));
    }
    let pids = node.pids().await?;
    if node.is_whole(&pids) {
        return Ok(BroughtUp::Runs);
    }
    if !pids.is_empty() {
        node.kill_processes().await?;
    }
    let flags = node.flags();
    let started = match target.flags() {
        _ if flags.is_empty() => target.start(cluster, node).await,
        Some(able) => able.start_with(cluster, node, &flags).await,
        None => Err(anyhow::anyhow!("this target cannot be started with other flags")),
    };
    started.with_context(|| format!("starting {} again", node.name()))?;
    Ok(BroughtUp::Started)
}
