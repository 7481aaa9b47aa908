//! Starts the target on a node where it should be running but is not.

use std::time::Duration;

use anyhow::{Context as _, Result};

use super::Target;
use crate::cluster::{Cluster, NodeHandle};

/// The default time limit for nodes to become ready and to form a cluster.
pub(crate) const READY_MAX: Duration = Duration::from_secs(60);

/// The interval between attempts of a probe, or of the command that forms the cluster.
pub(crate) const TRY_EVERY: Duration = Duration::from_millis(300);

/// An error, or its context: a step of the target's start has failed, or did not succeed in time.
#[derive(Debug)]
pub struct StartTimeout(pub(crate) String);

impl std::fmt::Display for StartTimeout {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for StartTimeout {}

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
    let start = async {
        let flags = node.flags();
        match target.flags() {
            _ if flags.is_empty() => target.start(cluster, node).await,
            Some(able) => able.start_with(cluster, node, &flags).await,
            None => Err(anyhow::anyhow!("this target cannot be started with other flags")),
        }
    };
    bring_up_with(node, start).await
}

/// Like [`bring_up`], with this way to start the target.
pub(crate) async fn bring_up_with(
    node: &NodeHandle,
    start: impl Future<Output = Result<()>>,
) -> Result<BroughtUp> {
    let holders = node.held_down_by();
    if !holders.is_empty() {
        return Ok(BroughtUp::HeldDown(holders));
    }
    if node.restart_now().await? || node.has_finished().await? {
        return Ok(BroughtUp::Runs);
    }
    if !node.pids().await?.is_empty() {
        node.kill_processes().await?;
    }
    start.await.with_context(|| format!("starting {} again", node.name()))?;
    Ok(BroughtUp::Started)
}
