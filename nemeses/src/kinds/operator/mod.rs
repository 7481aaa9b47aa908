//! The faults that follow an operator's procedures: upgrades, changes of members, restores, and custom faults.

pub(crate) mod custom;
pub(crate) mod members;
pub(crate) mod restore;
pub(crate) mod upgrade;

use std::time::Duration;

use anyhow::{Result, anyhow};
use futures_util::future::try_join_all;
use tokio::time::timeout;

use crate::nemesis::Scene;

/// How long a member may take to show that it is ready, and how long while a fault waits to be healed.
const ANSWER_MAX: Duration = Duration::from_secs(5);
const HURRIED_MAX: Duration = Duration::from_millis(300);

/// Checks what an operator would before the next step: that all members answer, and that the cluster has settled.
async fn all_is_well(on: &Scene<'_>) -> Result<()> {
    let members = on.cluster.members();
    let limit = if on.is_calm() { ANSWER_MAX } else { HURRIED_MAX };
    let ready = members.nodes.iter().map(async |node| {
        timeout(limit, on.target.ready(node)).await.map_err(|_| anyhow!("{} does not answer", node.name()))?
    });
    try_join_all(ready).await?;
    match on.target.settling() {
        Some(settling) => settling.settled(&members).await,
        None => Ok(()),
    }
}
