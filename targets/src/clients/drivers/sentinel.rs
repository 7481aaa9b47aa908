//! Redis Sentinel: where the primary and its replicas are, and whether a failover is over.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::future::join_all;
use squall_workloads::Node;
use tokio::time::timeout;

use super::Purpose;
use super::resp::{Reply, Server, host_of, words};
use crate::cluster::Cluster;

pub(super) const PORT: u16 = 26379;

/// The time-out of the probes for the primary and for a settled cluster. Operations have their own.
const PROBE_MAX: Duration = Duration::from_secs(4);

/// The default of the option `master`. With this default, if a Sentinel monitors only one primary, that primary is
/// used whatever its name.
const MASTER: &str = "squall";

/// A connection to the Sentinel of a node.
pub(super) struct Sentinel {
    server: Server,
    master: String,
    /// The address of the primary.
    pub(super) primary: String,
}

impl Sentinel {
    pub(super) async fn of(purpose: &Purpose, node: &Node) -> Result<Sentinel> {
        let (address, host) = (purpose.address(node, PORT).to_string(), purpose.endpoints.host(node));
        let mut server = Server::connect(&address, &host, &purpose.login).await.context("sentinel")?;
        let masters = list(&mut server, &["SENTINEL", "masters"]).await?;
        let names: Vec<&str> = masters.iter().map(|master| field(master, "name")).collect();
        let master = choose(purpose.option("master"), &names)?.to_owned();
        match &list(&mut server, &["SENTINEL", "get-master-addr-by-name", &master]).await?[..] {
            [Reply::Text(ip), Reply::Text(port)] => {
                Ok(Sentinel { server, master, primary: format!("{ip}:{port}") })
            }
            other => bail!("sentinel names no primary: {other:?}"),
        }
    }
}

fn choose<'a>(option: &'a str, names: &[&'a str]) -> Result<&'a str> {
    let wanted = if option.is_empty() { MASTER } else { option };
    match names {
        _ if names.contains(&wanted) => Ok(wanted),
        [only] if wanted == MASTER => Ok(only),
        _ => bail!("sentinel monitors {names:?}, not {wanted:?}: choose one with -o master=NAME"),
    }
}

async fn list(server: &mut Server, command: &[&str]) -> Result<Vec<Reply>> {
    match server.ask(&[words(command)]).await? {
        Reply::List(items) => Ok(items),
        other => bail!("{} returned {other:?}", command.join(" ")),
    }
}

/// Looks up a field in a flat list of names and values; empty if it is missing.
fn field<'a>(reply: &'a Reply, name: &str) -> &'a str {
    let Reply::List(items) = reply else { return "" };
    let value = items.chunks(2).find_map(|pair| match pair {
        [Reply::Text(key), Reply::Text(value)] if key == name => Some(value.as_str()),
        _ => None,
    });
    value.unwrap_or_default()
}

/// The nodes whose Sentinel names a primary on their own host. Nodes that share a host cannot be told apart, and are
/// left out.
pub(crate) async fn primaries(purpose: &Purpose, cluster: &Cluster) -> Vec<String> {
    let ip = |node: &Node| purpose.address(node, PORT).ip().to_string();
    let asked = cluster.nodes.iter().map(|handle| async {
        let node = &handle.node;
        let primary = timeout(PROBE_MAX, Sentinel::of(purpose, node)).await.ok()?.ok()?.primary;
        let is_alone = cluster.nodes.iter().filter(|other| ip(&other.node) == ip(node)).count() == 1;
        let is_own = [ip(node), purpose.endpoints.host(node)].iter().any(|host| host == host_of(&primary));
        (is_alone && is_own).then(|| node.name.clone())
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Succeeds if all Sentinels name the same primary, that server has the master role, and every replica that responds
/// has its replication link up.
pub(crate) async fn settled(purpose: &Purpose, cluster: &Cluster) -> Result<()> {
    let asked = cluster.nodes.iter().map(|handle| settled_primary(purpose, &handle.node));
    let mut named = join_all(asked).await.into_iter().collect::<Result<Vec<_>>>()?;
    named.dedup();
    ensure!(named.len() == 1, "the sentinels name different primaries: {}", named.join(", "));
    Ok(())
}

async fn settled_primary(purpose: &Purpose, node: &Node) -> Result<String> {
    let ask = async {
        let Sentinel { mut server, master, primary } = Sentinel::of(purpose, node).await?;
        anyhow::Ok((primary, list(&mut server, &["SENTINEL", "replicas", &master]).await?))
    };
    let (primary, replicas) = timeout(PROBE_MAX, ask).await.context("sentinel timed out")??;
    ensure!(reports(purpose, &primary, "role:master").await?, "{primary} does not report itself as primary");
    for replica in &replicas {
        let address = format!("{}:{}", field(replica, "ip"), field(replica, "port"));
        // Sentinel never forgets a replica, so one that does not respond may be gone for good.
        let follows = reports(purpose, &address, "master_link_status:up").await.unwrap_or(true);
        ensure!(follows, "{address} does not follow the primary yet");
    }
    Ok(primary)
}

/// Whether a server's `INFO replication` contains this line.
async fn reports(purpose: &Purpose, address: &str, line: &str) -> Result<bool> {
    let ask = async {
        let mut server = Server::connect(address, host_of(address), &purpose.login).await?;
        server.ask(&[words(&["INFO", "replication"])]).await
    };
    let reply = timeout(PROBE_MAX, ask).await.with_context(|| format!("{address} timed out"))??;
    Ok(matches!(reply, Reply::Text(text) if text.contains(line)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_master_is_the_named_one_or_the_only_one() {
        assert_eq!(choose(MASTER, &["a"]).unwrap(), "a");
        assert_eq!(choose("b", &["a", "b"]).unwrap(), "b");
        assert!(choose("", &["a", "b"]).is_err() && choose("b", &["a"]).is_err());
    }
}
