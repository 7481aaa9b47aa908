//! Starts the target on a node where it should be running but is not.

use anyhow::{Context as _, Result};

use super::Target;
use crate::cluster::{Cluster, NodeHandle};

/// The outcome of [`bring_up`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BroughtUp {
    /// The target was already running.
    Runs,
    /// The target was started.
    Started,
    /// The target was not started, because these active faults require it to stay down.
    HeldDown(Vec<String>),
}

/// Starts the target on a node, with the node's extra flags, if it should be running but is not. Faults start the
/// target only through this function, so that no fault undoes another.
///
/// If only some of the target's processes have exited, the others are killed first: a target is started as a whole.
pub async fn bring_up(target: &dyn Target, cluster: &Cluster, node: &NodeHandle) -> Result<BroughtUp> {
    let holders = node.held_down_by();
    if !holders.is_empty() {
        return Ok(BroughtUp::HeldDown(holders));
    }
    let pids = node.pids().await?;
    if node.is_whole(&pids) || node.has_finished().await? {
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
