//! Whether faults would strike what answers the clients: a system that squall did not start is none of its processes.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use serde_json::Value;
use squall_targets::{Cluster, NodeHandle, Target};
use tokio::time::sleep;

use super::environment::Environment;
use crate::exit::NothingRan;

/// Nemeses that act on nodes, whoever started what runs there.
const ON_NODES: [&str; 4] = ["none", "partition", "regions", "packets"];

/// How long a target may take to wait for connections, once its clients are ready.
const LISTENS_WITHIN: Duration = Duration::from_secs(5);

/// Refuses faults on processes of which none waits for connections, on nodes where others do: a receipt for the death
/// of such a process says nothing of the system under test. On a running cluster, also if another process owns the
/// clients' address.
///
/// # Errors
/// [`NothingRan`], with what to do.
pub(crate) async fn refuse(
    cluster: &Cluster,
    nemeses: &[String],
    environment: &Environment,
    target: &dyn Target,
) -> Result<()> {
    let Some(nemesis) = nemeses.iter().find(|name| !ON_NODES.contains(&name.as_str())) else { return Ok(()) };
    let began = Instant::now();
    let serving = || cluster.nodes.iter().enumerate().filter(|(at, _)| target.serves_clients(*at));
    for (_, node) in serving() {
        while is_foreign(node).await? {
            if began.elapsed() > LISTENS_WITHIN {
                let name = node.name();
                let commands = node.commands().await?;
                let started: Vec<&str> =
                    commands.iter().filter_map(|(_, argv)| Some(argv.first()?.as_str())).collect();
                if matches!(environment, Environment::Running(_)) {
                    bail!(NothingRan(format!(
                        "none of the processes that [running] names on {name} ({}) waits for connections, but \
                         others there do: {nemesis} would not act on what answers the clients. Correct service, \
                         container or pids",
                        started.join(", ")
                    )));
                }
                bail!(NothingRan(format!(
                    "no process that squall started on {name} ({}) waits for connections, but others there do: \
                     {nemesis} would not act on what answers the clients. Let squall start that system, or leave \
                     {nemesis} out",
                    started.join(", ")
                )));
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
    let Environment::Running(running) = environment else { return Ok(()) };
    if running.is_behind_proxy() || target.redirects_clients() {
        return Ok(());
    }
    for (at, node) in serving() {
        let address = running.addresses()[at];
        if belongs_to_others(&node.observe("signal").await?, address) {
            bail!(NothingRan(format!(
                "clients connect to {address}, which belongs to none of the processes that [running] names on \
                 {}: {nemesis} would act on another server. Correct service, container or pids; if a proxy listens \
                 there, add proxy = true",
                node.name()
            )));
        }
    }
    Ok(())
}

/// Whether only other processes listen at an address. If none does on the node, the port is mapped, and its owner is
/// unknown.
fn belongs_to_others(seen: &Value, address: SocketAddr) -> bool {
    let serves = |list: &str| {
        let bound: Vec<SocketAddr> = serde_json::from_value(seen[list].clone()).unwrap_or_default();
        bound
            .iter()
            .any(|at| at.port() == address.port() && (at.ip().is_unspecified() || at.ip() == address.ip()))
    };
    !serves("at") && serves("others_at")
}

async fn is_foreign(node: &NodeHandle) -> Result<bool> {
    // Agents of others need not know.
    let seen = node.observe("signal").await?;
    Ok(seen["listens"] == false && seen["others_listen"] == true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_foreign_only_if_its_owner_is_known() {
        let seen =
            serde_json::json!({ "at": ["127.0.0.1:1", "[::]:2"], "others_at": ["127.0.0.2:1", "0.0.0.0:3"] });
        let is_foreign = |address: &str| belongs_to_others(&seen, address.parse().unwrap());
        assert!(is_foreign("127.0.0.2:1") && is_foreign("127.0.0.1:3"));
        assert!(!is_foreign("127.0.0.1:1") && !is_foreign("127.0.0.1:2"));
        assert!(!is_foreign("127.0.0.1:4"), "a mapped port");
    }
}
