//! Selects the mechanism for network faults between local nodes: the user-space switch or the kernel. Shared with
//! `squall`; not a stable interface.

pub(crate) mod clients;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};
use squall_history::Remark;
use squall_targets::{Cluster, NodeHandle};

use crate::faults::{KERNEL, SWITCH, TRAFFIC};

/// How often a run checks that the switch still forwards.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Makes a local cluster use nftables, iptables and tc instead of the switch. Call it before probing any network fault.
pub async fn use_kernel(cluster: &Cluster) -> Result<()> {
    let Some(agent) = &cluster.switch else { return Ok(()) };
    agent.inject(SWITCH, KERNEL.into()).await.map(drop)
}

/// Starts the switch of a local cluster now, whether or not a fault needs it.
///
/// # Errors
/// [`Unavailable`](squall_targets::Unavailable) where it cannot run.
pub async fn use_switch(cluster: &Cluster) -> Result<()> {
    let Some(agent) = &cluster.switch else { return Ok(()) };
    agent.probe(SWITCH, Value::Null).await
}

/// The agent of the switch in user space, if the cluster has one and it can run. This starts the switch.
pub(crate) async fn switch(cluster: &Cluster) -> Option<&NodeHandle> {
    use_switch(cluster).await.ok()?;
    // Check the counters too: non-local environments also set `cluster.switch`, to an agent that may accept any probe.
    counters(cluster).await.and(cluster.switch.as_ref())
}

/// Waits until the running user-space switch fails, which cuts the nodes off from each other, and returns the error.
/// Never returns if the kernel does the forwarding.
pub async fn switch_failure(cluster: Cluster) -> anyhow::Error {
    let Some(agent) = counters(&cluster).await.and(cluster.switch) else {
        return std::future::pending().await;
    };
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let Err(error) = agent.observe(SWITCH).await {
            return error.context("the network between the nodes has failed");
        }
    }
}

/// A remark if the switch lost packets that no fault was meant to drop.
pub async fn lost_packets(cluster: &Cluster) -> Option<Remark> {
    let packets = counters(cluster).await?["overflowed"].as_u64()?;
    (packets > 0).then_some(Remark::PacketsLost { packets })
}

/// Begins to count the packets between local nodes, and to write them to a capture file if one is named. Call it after
/// the faults were probed, which decides whether the switch forwards.
pub async fn count_traffic(cluster: &Cluster, pcap: Option<&Path>) -> Result<()> {
    let Some(agent) = &cluster.switch else { return Ok(()) };
    agent.inject(TRAFFIC, json!({ "pcap": pcap })).await.map(drop)
}

/// Ends the counting, and returns the contents of `traffic.json`; null if nothing was counted.
pub async fn traffic(cluster: &Cluster) -> Result<Value> {
    let Some(agent) = &cluster.switch else { return Ok(Value::Null) };
    agent.heal(TRAFFIC).await?;
    agent.observe(TRAFFIC).await
}

pub(crate) async fn counters(cluster: &Cluster) -> Option<Value> {
    cluster.switch.as_ref()?.observe(SWITCH).await.ok().filter(Value::is_object)
}
