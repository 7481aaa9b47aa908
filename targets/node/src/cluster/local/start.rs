//! Creates the nodes of a local cluster.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use anyhow::{Context, Result, bail, ensure};
use squall_base::Node;
use squall_history::parallel::Locked;
use tokio::process::Command;
use tokio::task::JoinSet;

use super::{DISK, LocalNode, SharedDisk};
use crate::agent::calls::Calls;
use crate::agent::points::Recording;
use crate::agent::{self, Reply, Request, Setup};
use crate::cluster::{AgentLink, Cluster, NodeHandle, PipeLink, TestCalls};
use crate::containers;
use crate::isolation::node::no_virtual_network;
use crate::isolation::rtnl::Rtnl;
use crate::isolation::{cell, disk, ids, mounts, neighbours, routes};
use crate::outside;
use crate::resolver::{self, Names};
use crate::supervision;
use crate::wiring::{CONTROLLER_IP, CONTROLLER_IP6, NODES_MAX, NodeLayout, Wiring, ip, ip6, numbered};

/// The bridge that connects the nodes, in the cell.
pub(crate) const BRIDGE: &str = "squall";
/// The data directory, which is a separate mount in each node.
pub(super) const NODE_DATA: &str = "/run/data";
/// Names the node in the environment of its agent, so that `squall shell` can find the node.
pub(super) const NODE_VARIABLE: &str = "SQUALL_NODE";
const SWITCH_DATA: &str = "/run/squall/switch";

/// The parts of a [`Cluster`] that exist only in the controller's cell.
pub struct LocalCluster {
    pub(in crate::cluster) wiring: Wiring,
    log_dir: PathBuf,
    /// `None` unless the run watches calls.
    pub(in crate::cluster) test_calls: Option<TestCalls>,
    /// The watcher for suites in a run that does not.
    suite_calls: OnceLock<Option<TestCalls>>,
    /// Whether the run has power failures or disk faults.
    pub(super) simulates_disks: bool,
    pub(in crate::cluster) shared_disks: Mutex<Vec<SharedDisk>>,
}

impl LocalCluster {
    /// A watcher for the calls of an existing test suite, unless this machine or a deterministic run allows none.
    pub fn suite_calls(&self) -> Option<&TestCalls> {
        let start = || Calls::probe().and_then(|()| TestCalls::start(&self.wiring)).ok();
        self.test_calls.as_ref().or_else(|| self.suite_calls.get_or_init(start).as_ref())
    }

    /// Starts nodes `n1`, `n2` …, each a set of namespaces with an agent as its init, connected by a bridge, and an
    /// agent for the switch between them. Logs go to `<log_dir>/<node>/`. One cluster at a time in a cell.
    ///
    /// A node resolves the names of all nodes (`n1`, and `n1-v6` for the IPv6 address) and `controller`. Each node has
    /// a private data directory, and a `/tmp`, `/run` and `/dev/shm` in memory. None of them outlasts the cell.
    ///
    /// The faults of the kinds in `prepare` are prepared on every node: see [`Setup`].
    ///
    /// # Errors
    /// [`Unavailable`](crate::cluster::Unavailable) if the machine does not support it. A partial cluster is torn down.
    pub async fn start(nodes: usize, log_dir: &Path, prepare: &[String]) -> Result<Cluster> {
        ensure!((1..=NODES_MAX).contains(&nodes), "a local cluster has 1 to {NODES_MAX} nodes, not {nodes}");
        let layout = (1..=nodes as u8).map(|number| NodeLayout::new(numbered(number), number));
        LocalCluster::start_as(&Vec::from_iter(layout), log_dir, prepare).await
    }

    /// Like `start`, for nodes with these names and networks. `<log_dir>/n1` links to the logs of the first node.
    /// Temporary nodes are left to [`start_temporary`](LocalCluster::start_temporary).
    pub async fn start_as(layout: &[NodeLayout], log_dir: &Path, prepare: &[String]) -> Result<Cluster> {
        if !cell::inside() {
            bail!("a local cluster needs the cell: call local::enter first thing in main");
        }
        fs::create_dir_all(log_dir).with_context(|| format!("making {}", log_dir.display()))?;
        let log_dir = log_dir.canonicalize().with_context(|| format!("finding {}", log_dir.display()))?;
        let wiring = Wiring(layout.to_vec());
        disk::claim().context("making room for the nodes' data")?;
        build_bridge(&wiring)?;
        supervision::tell(&supervision::Request::Wire(wiring.clone()))?;
        let test_calls = if watches_calls(prepare) { Some(TestCalls::start(&wiring)?) } else { None };
        let local = LocalCluster {
            wiring,
            log_dir,
            test_calls,
            suite_calls: OnceLock::new(),
            simulates_disks: prepare.iter().any(|kind| kind == DISK),
            shared_disks: Mutex::default(),
        };

        let mut starting = JoinSet::new();
        let switch = Setup {
            data: SWITCH_DATA.into(),
            logs: local.switch_logs(),
            wiring: local.wiring.clone(),
            ..Setup::of("switch")
        };
        let switch = start_agent(Node::new("switch", CONTROLLER_IP), switch);
        starting.spawn(async { (u8::MAX, switch.await) });
        for node in layout.iter().filter(|node| !node.is_temporary()) {
            let link = numbered(node.number);
            if layout.iter().all(|other| other.name != link) {
                // The link is a convenience, and some file systems have none.
                let _ = symlink(&node.name, local.log_dir.join(link));
            }
            let number = node.number;
            let started = local.start_node(node, prepare);
            starting.spawn(async move { (number, started.await) });
        }
        let mut handles = BTreeMap::new();
        while let Some(started) = starting.join_next().await {
            // An early return drops the links, which makes the agents that have already started exit.
            let (number, handle) = started.context("starting an agent")?;
            handles.insert(number, handle?);
        }
        let switch = handles.remove(&u8::MAX);
        Ok(Cluster { nodes: handles.into_values().collect(), switch, local: Some(Arc::new(local)) })
    }

    /// The folder that holds a folder of logs for each node.
    pub fn log_dir(&self) -> &Path {
        &self.log_dir
    }

    /// The folder for the logs of the agents that belong to no node.
    pub(super) fn switch_logs(&self) -> PathBuf {
        let is_taken = self.wiring.0.iter().any(|node| node.name == "switch");
        self.log_dir.join(if is_taken { "_switch" } else { "switch" })
    }

    /// Copies a file or folder of the user to `place`. A project's folder often holds squall's results, which grow with
    /// every run, so they are left out.
    pub fn copy_in(&self, source: &Path, place: &Path) -> Result<()> {
        // As under Docker, the user's files have the user's own ids.
        let owners = containers::Ownership::RootAs(ids::outer());
        containers::fill(place, source, owners, self.log_dir.ancestors().nth(2))
    }

    /// Makes the controller, and the client programs that it starts, resolve these names.
    pub fn resolve(&self, names: Names) -> Result<()> {
        names.serve()?;
        mounts::resolver_configuration(&resolver::configuration())
    }

    /// Starts the temporary node with this number. No fault acts on it, and it ends when its handle is dropped.
    pub async fn start_temporary(&self, number: u8) -> Result<NodeHandle> {
        let layout = self.wiring.node(number).context("the cluster was started without its layout")?;
        self.start_node(layout, &[]).await
    }

    fn start_node(
        &self,
        layout: &NodeLayout,
        prepare: &[String],
    ) -> impl Future<Output = Result<NodeHandle>> + use<> {
        let number = layout.number;
        let namespaces = LocalNode {
            name: numbered(number),
            ip: ip(number),
            ip6: ip6(number),
            bridge: BRIDGE.into(),
            hosts: hosts(&self.wiring),
        };
        let setup = Setup {
            data: PathBuf::from(NODE_DATA),
            logs: self.log_dir.join(&layout.name),
            prepare: prepare.to_vec(),
            enter: Some(namespaces),
            wiring: self.wiring.clone(),
            ..Setup::of(numbered(number))
        };
        let mut other_ips = Vec::from_iter(layout.ips());
        let ip = other_ips.remove(0);
        start_agent(Node { name: layout.name.clone(), ip, other_ips }, setup)
    }
}

fn watches_calls(prepare: &[String]) -> bool {
    Recording::among(prepare).is_some()
}

fn build_bridge(wiring: &Wiring) -> Result<()> {
    let mut links = Rtnl::open().context("opening a netlink socket")?;
    // The kernel may not have removed the interfaces of an earlier cluster yet.
    let temporary = wiring.0.iter().filter(|node| node.is_temporary()).map(|node| node.number);
    for name in (1..=NODES_MAX as u8).chain(temporary).map(numbered).chain([BRIDGE.to_owned()]) {
        links.remove(&name).with_context(|| format!("removing the old interface {name}"))?;
    }
    let mac = neighbours::mac(CONTROLLER_IP.into());
    neighbours::set_ipv6_default("disable_ipv6", "0");
    links.add_bridge(BRIDGE, mac).map_err(no_virtual_network)?;
    // Disable IPv6 on the bridge's ports: they need no addresses, and their multicast groups would use up
    // neighbour table entries.
    neighbours::set_ipv6_default("disable_ipv6", "1");
    address_bridge(&mut links, wiring).context("giving the controller its address")?;
    crate::isolation::recover_fast()
}

fn address_bridge(links: &mut Rtnl, wiring: &Wiring) -> std::io::Result<()> {
    links.add_address(BRIDGE, CONTROLLER_IP.into(), 24)?;
    for (_, address) in outside::addresses() {
        links.add_address(BRIDGE, address.into(), 24)?;
    }
    crate::isolation::tolerate_no_ipv6(links.add_address(BRIDGE, CONTROLLER_IP6.into(), 64))?;
    neighbours::add_all(links, BRIDGE, neighbours::mac(CONTROLLER_IP.into()), &hosts(wiring))?;
    routes::of_controller(wiring, BRIDGE)
}

/// Starts the agent of a node, of the switch or of a shared disk.
pub(super) async fn start_agent(node: Node, setup: Setup) -> Result<NodeHandle> {
    let mut command = Command::new("/proc/self/exe");
    command.env_clear().envs(crate::inherited::variables());
    command.arg0("squall").arg(agent::COMMAND).env("PATH", super::path_with_sbin());
    command.env(NODE_VARIABLE, &setup.node);
    let link = PipeLink::start(&node.name, &mut command)?;
    // A process that exits because the relay has spoilt its connection is restarted.
    let may_restart = watches_calls(&setup.prepare);
    match link.call(Request::Setup(setup)).await? {
        Reply::Done => {}
        Reply::Unavailable(what) => {
            return Err(anyhow::Error::from(what).context(format!("{} cannot start", node.name)));
        }
        Reply::Error { message } => bail!("{}: {message}", node.name),
        other => bail!("{}: the agent answered setup with {other:?}", node.name),
    }
    let handle = NodeHandle::new(node, Arc::new(link));
    handle.wanted.locked().may_restart = may_restart;
    Ok(handle)
}

/// The hosts file of a node. Each node is listed under its number first, which is its host name.
fn hosts(wiring: &Wiring) -> String {
    let mut text = format!(
        "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n\
         {CONTROLLER_IP} controller\n{CONTROLLER_IP6} controller-v6\n"
    );
    for NodeLayout { name, number, .. } in &wiring.0 {
        let host = numbered(*number);
        let alias = if *name == host { String::new() } else { format!(" {name}") };
        text.push_str(&format!("{} {host}{alias}\n{} {host}-v6\n", ip(*number), ip6(*number)));
    }
    text.extend(outside::addresses().map(|(name, address)| format!("{address} {name}\n")));
    text
}
