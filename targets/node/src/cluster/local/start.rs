//! Creates the nodes of a local cluster.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use squall_workloads::Node;
use tokio::process::Command;
use tokio::task::JoinSet;

use super::LocalNode;
use crate::agent::{self, Reply, Request, Setup};
use crate::cluster::{AgentLink, Cluster, NodeHandle, PipeLink};
use crate::isolation::node::no_virtual_network;
use crate::isolation::rtnl::Rtnl;
use crate::isolation::{cell, neighbours};
use crate::supervision;

/// The bridge that connects the nodes, in the cell.
pub const BRIDGE: &str = "squall";
/// The controller's own address on the bridge.
pub const CONTROLLER_IP: Ipv4Addr = Ipv4Addr::new(10, 92, 0, 254);
/// The controller's IPv6 address on the bridge.
pub const CONTROLLER_IP6: Ipv6Addr = Ipv6Addr::new(0xfd92, 0, 0, 0, 0, 0, 0, 0xfe);

/// The largest number of nodes in a local cluster.
pub const NODES_MAX: usize = 100;
/// The data directory, which is a separate file system in each node.
pub(super) const NODE_DATA: &str = "/run/data";
/// Names the node in the environment of its agent, so that `squall shell` can find the node.
pub(super) const NODE_VARIABLE: &str = "SQUALL_NODE";
const SWITCH_DATA: &str = "/run/squall/switch";

/// The IPv4 address of the `number`-th node, counting from 1.
pub fn ip(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 92, 0, number)
}

/// The IPv6 address of the `number`-th node, counting from 1.
pub fn ip6(number: u8) -> Ipv6Addr {
    Ipv6Addr::new(0xfd92, 0, 0, 0, 0, 0, 0, u16::from(number))
}

/// The local environment.
pub struct LocalCluster;

impl LocalCluster {
    /// Starts nodes `n1`, `n2` …, each a set of namespaces with an agent as its init, connected by a bridge, and an
    /// agent for the switch between them. Logs go to `<log_dir>/<node>/`. One cluster at a time in a cell.
    ///
    /// A node resolves the names of all nodes (`n1`, and `n1-v6` for the IPv6 address) and `controller`. Each node has
    /// a private, in-memory `/tmp`, `/run`, `/dev/shm` and data directory, which disappear with the node.
    ///
    /// The faults of the kinds in `prepare` are prepared on every node: see [`Setup`].
    ///
    /// # Errors
    /// [`Unavailable`](crate::cluster::Unavailable) if the machine does not support it. A partial cluster is torn down.
    pub async fn start(nodes: usize, log_dir: &Path, prepare: &[String]) -> Result<Cluster> {
        if !cell::inside() {
            bail!("a local cluster needs the cell: call local::enter first thing in main");
        }
        if !(1..=NODES_MAX).contains(&nodes) {
            bail!("a local cluster has 1 to {NODES_MAX} nodes, not {nodes}");
        }
        fs::create_dir_all(log_dir).with_context(|| format!("making {}", log_dir.display()))?;
        let log_dir = log_dir.canonicalize().with_context(|| format!("finding {}", log_dir.display()))?;
        let numbers = 1..=nodes as u8;
        let hosts = hosts(numbers.clone());
        build_bridge(&hosts)?;

        let mut starting = JoinSet::new();
        starting.spawn(start_agent(CONTROLLER_IP.into(), switch(&log_dir)));
        for number in numbers {
            starting.spawn(start_agent(ip(number).into(), node(number, &hosts, &log_dir, prepare)));
        }
        let mut handles = Vec::new();
        while let Some(started) = starting.join_next().await {
            // An early return drops the links, which makes the agents that have already started exit.
            handles.push(started.context("starting an agent")??);
        }
        // The switch has the highest address.
        handles.sort_by_key(|handle| handle.node.ip);
        let switch = handles.pop();
        Ok(Cluster { nodes: handles, switch })
    }
}

fn build_bridge(hosts: &str) -> Result<()> {
    let mut links = Rtnl::open().context("opening a netlink socket")?;
    // The kernel may not have removed the interfaces of an earlier cluster yet.
    for name in (1..=NODES_MAX as u8).map(name).chain([BRIDGE.to_owned()]) {
        links.remove(&name).with_context(|| format!("removing the old interface {name}"))?;
    }
    let mac = neighbours::mac(CONTROLLER_IP.into());
    neighbours::set_ipv6_default("disable_ipv6", "0");
    links.add_bridge(BRIDGE, mac).map_err(no_virtual_network)?;
    // Disable IPv6 on the bridge's ports: they need no addresses, and their multicast groups would use up
    // neighbour table entries.
    neighbours::set_ipv6_default("disable_ipv6", "1");
    let mut address = || {
        links.add_address(BRIDGE, CONTROLLER_IP.into(), 24)?;
        crate::isolation::tolerate_no_ipv6(links.add_address(BRIDGE, CONTROLLER_IP6.into(), 64))?;
        neighbours::add_all(&mut links, BRIDGE, mac, hosts)
    };
    address().context("giving the controller its address")?;
    crate::isolation::recover_fast()
}

async fn start_agent(ip: IpAddr, setup: Setup) -> Result<NodeHandle> {
    let other_ips = setup.enter.iter().map(|node| node.ip6.into()).collect();
    let node = Node { name: setup.node.clone(), ip, other_ips };
    let mut command = Command::new("/proc/self/exe");
    if supervision::is_active() {
        command.env_clear().envs(supervision::inherited_variables());
    }
    command.arg0("squall").arg(agent::COMMAND).env("PATH", super::path_with_sbin());
    command.env(NODE_VARIABLE, &node.name);
    let link = PipeLink::start(&node.name, &mut command)?;
    match link.call(Request::Setup(setup)).await? {
        Reply::Done => Ok(NodeHandle::new(node, Arc::new(link))),
        Reply::Unavailable(what) => {
            Err(anyhow::Error::from(what).context(format!("{} cannot start", node.name)))
        }
        Reply::Error { message } => bail!("{}: {message}", node.name),
        other => bail!("{}: the agent answered setup with {other:?}", node.name),
    }
}

fn switch(log_dir: &Path) -> Setup {
    Setup { data: SWITCH_DATA.into(), logs: log_dir.join("switch"), ..Setup::of("switch") }
}

fn node(number: u8, hosts: &str, log_dir: &Path, prepare: &[String]) -> Setup {
    let name = name(number);
    Setup {
        data: PathBuf::from(NODE_DATA),
        logs: log_dir.join(&name),
        prepare: prepare.to_vec(),
        enter: Some(LocalNode {
            name,
            ip: ip(number),
            ip6: ip6(number),
            bridge: BRIDGE.into(),
            hosts: hosts.to_owned(),
        }),
        ..Setup::of(self::name(number))
    }
}

pub(super) fn name(number: u8) -> String {
    format!("n{number}")
}

fn hosts(numbers: impl Iterator<Item = u8>) -> String {
    let mut text = format!(
        "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n\
         {CONTROLLER_IP} controller\n{CONTROLLER_IP6} controller-v6\n"
    );
    for number in numbers {
        let name = name(number);
        text.push_str(&format!("{} {name}\n{} {name}-v6\n", ip(number), ip6(number)));
    }
    text
}
