//! Checks that process faults would hit the server that answers the clients. A server that squall did not start is not
//! among the processes that it faults.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use serde_json::Value;
use squall_nemeses::Effects;
use squall_targets::{Cluster, NodeHandle, Target};
use tokio::time::sleep;

use crate::environment::Environment;
use crate::exit::NothingRan;

/// How long the target may take to start listening once its clients are ready.
const LISTENS_WITHIN: Duration = Duration::from_secs(5);

/// Rejects process faults if, on some node, none of the target's processes listens for connections but other processes
/// do. Killing such a process would yield a receipt that says nothing about the system under test. On a running
/// cluster, also rejects them if another process owns the address that clients connect to.
///
/// # Errors
/// [`NothingRan`], with a message that says how to fix the setup.
pub(crate) async fn refuse(
    cluster: &Cluster,
    faults: &[(String, Effects)],
    environment: &Environment,
    target: &dyn Target,
) -> Result<()> {
    // A fault on the network, or a step of the user's, affects a node regardless of who started the processes on it.
    let is_on_processes = |effects: Effects| !effects.is_on_network() && effects != Effects::CUSTOM;
    let Some((nemesis, _)) = faults.iter().find(|(_, effects)| is_on_processes(*effects)) else {
        return Ok(());
    };
    let began = Instant::now();
    let serving =
        || cluster.nodes.iter().enumerate().filter(|(at, it)| it.is_member() && target.serves_clients(*at));
    for (_, node) in serving() {
        while is_foreign(node).await? {
            if began.elapsed() > LISTENS_WITHIN {
                let name = node.name();
                let commands = node.commands().await?;
                let started: Vec<&str> =
                    commands.iter().filter_map(|(_, argv)| Some(argv.first()?.as_str())).collect();
                if environment.running().is_some() {
                    bail!(NothingRan(format!(
                        "none of the processes that [running] names on {name} ({}) listens for connections, \
                         but others there do: {nemesis} would miss the server that clients use. Correct service, \
                         container or pids",
                        started.join(", ")
                    )));
                }
                bail!(NothingRan(format!(
                    "no process that squall started on {name} ({}) listens for connections, but others there \
                     do: {nemesis} would miss the server that clients use. Let squall start that system, or leave \
                     {nemesis} out",
                    started.join(", ")
                )));
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
    let Some(running) = environment.running() else { return Ok(()) };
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

/// Whether only processes other than the target's listen at an address. If no process on the node listens there, the
/// port is forwarded and its owner is unknown.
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
    // Other agent implementations may omit these fields.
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
