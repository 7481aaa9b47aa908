//! A system that is already running. squall starts it only on nodes where a fault has stopped it.

mod containers;
mod following;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use futures_util::future::join_all;
use squall_history::parallel::Locked;
use squall_history::{Doubt, Remark, Subject};
use squall_workloads::{Client, Node, Op};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

pub use self::containers::Containers;
use self::following::Following;
use crate::agent::Spawn;
use crate::cluster::{Cluster, CrashRules, NodeHandle};
use crate::interface::{
    Backups, CustomFaults, Endpoint, Facts, Flags, HuntHints, Maintenance, Membership, Primaries, Roster,
    RunContext, Settling, Target, Transfer, Versions,
};
pub use crate::spec::running::Spec;
use crate::user_test::Declared;

/// How long a node may take to accept a connection.
const ACCEPTS: Duration = Duration::from_secs(1);
/// How long all nodes may refuse connections. If none accepts within this time, the addresses are probably wrong.
const REFUSE_MAX: Duration = Duration::from_secs(2);
/// The interval between connection attempts.
const TRY_EVERY: Duration = Duration::from_millis(200);

/// How often squall checks whether an engine has restarted a container.
const WATCH_EVERY: Duration = Duration::from_millis(500);

/// The hint in error messages about a compose service that cannot be used as a node.
pub(super) const LEAVE_OUT: &str =
    "to leave a service out, list it in x-squall.spared, and the servers in x-squall.clients";

/// A target whose nodes are already running and serve clients at the given addresses, in node order.
pub struct Running {
    target: Arc<dyn Target>,
    addresses: Vec<SocketAddr>,
    /// The host of each address, as the user gave it.
    hosts: Vec<String>,
    run: Mutex<RunContext>,
    /// The nodes for which `start` has been called at least once.
    found: Mutex<BTreeSet<String>>,
    /// The addresses that accepted connections while their node was down.
    survivors: Mutex<BTreeSet<SocketAddr>>,
    roles: Roles,
    containers: Containers,
    /// All nodes of the cluster. Set by the first call of `start`.
    nodes: OnceLock<Vec<Node>>,
}

/// The roles of the nodes in a compose stack.
#[derive(Clone, Debug, Default)]
pub struct Roles {
    /// The positions of the nodes to which no client connects.
    pub(crate) without_clients: Vec<usize>,
    /// The number of nodes at the end of the list on which no fault acts.
    pub spared: usize,
    /// The name of each node's container.
    pub containers: Vec<String>,
}

/// Waits until one of these addresses accepts connections.
///
/// # Errors
/// If none does. The error says how to fix that.
pub async fn somebody_accepts(addresses: &[SocketAddr]) -> Result<()> {
    let began = Instant::now();
    loop {
        let tried = join_all(addresses.iter().map(|address| accepts(*address))).await;
        let Some(Err(error)) = tried.into_iter().min_by_key(Result::is_err) else { return Ok(()) };
        if began.elapsed() > REFUSE_MAX {
            let all: Vec<String> = addresses.iter().map(ToString::to_string).collect();
            bail!(
                "nothing accepts connections at {} ({error:#}): start the system, or correct the addresses, \
                 which are those for clients",
                all.join(", ")
            );
        }
        sleep(TRY_EVERY).await;
    }
}

async fn accepts(address: SocketAddr) -> Result<()> {
    timeout(ACCEPTS, TcpStream::connect(address)).await.context("no answer")??;
    Ok(())
}

impl Running {
    /// Wraps a target that is already running at these client addresses, possibly in containers.
    pub fn new(
        target: Box<dyn Target>,
        addresses: Vec<SocketAddr>,
        hosts: Vec<String>,
        containers: Containers,
        roles: Roles,
    ) -> Running {
        Running {
            target: target.into(),
            addresses,
            hosts,
            run: Mutex::default(),
            found: Mutex::default(),
            survivors: Mutex::default(),
            roles,
            containers,
            nodes: OnceLock::new(),
        }
    }

    fn address_of(&self, node: &Node) -> Option<SocketAddr> {
        present_address(node, &self.addresses, &self.containers)
    }

    /// A function that passes the run to the target, with the nodes' current addresses.
    fn publisher(&self) -> impl Fn() -> Result<()> + use<> {
        let target = self.target.clone();
        let run = self.run.locked().clone();
        let nodes = self.nodes.get().cloned().unwrap_or_default();
        let addresses = self.addresses.clone();
        let hosts = self.hosts.clone();
        let containers = self.containers.clone();
        move || {
            let mut endpoints = Vec::new();
            for (node, host) in nodes.iter().zip(&hosts) {
                if let Some(address) = present_address(node, &addresses, &containers) {
                    endpoints.push(Endpoint { node: node.clone(), address, host: host.clone() });
                }
            }
            target.configure(&RunContext { endpoints, ..run.clone() })
        }
    }

    /// Watches a node's container for restarts that squall did not cause, until the node's agent has exited.
    fn watch(&self, at: usize) {
        let containers = self.containers.clone();
        let publish = self.publisher();
        tokio::spawn(async move {
            while let Ok(was_restarted) = containers.look(at).await {
                if was_restarted {
                    let _ = containers.follow_restart(at).await;
                    let _ = publish();
                }
                sleep(WATCH_EVERY).await;
            }
        });
    }
}

/// The position of a node, from 0.
fn position(node: &Node) -> Option<usize> {
    node.name.trim_start_matches('n').parse::<usize>().ok()?.checked_sub(1)
}

/// The client address of a node by now, given the `first` addresses of all nodes.
pub fn present_address(node: &Node, first: &[SocketAddr], containers: &Containers) -> Option<SocketAddr> {
    let at = position(node)?;
    let mut address = *first.get(at)?;
    address.set_ip(containers.address(at, address.ip()));
    Some(address)
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Target for Running {
    fn op_sets(&self) -> &[&str] {
        self.target.op_sets()
    }

    fn lacks(&self, op_set: &str, op: &Op) -> bool {
        self.target.lacks(op_set, op)
    }

    fn promises(&self, op_set: &str) -> Option<&str> {
        self.target.promises(op_set)
    }

    fn is_choice(&self, option: &str) -> bool {
        self.target.is_choice(option)
    }

    fn secrets(&self) -> &[String] {
        self.target.secrets()
    }

    fn configure(&self, run: &RunContext) -> Result<()> {
        *self.run.locked() = run.clone();
        self.publisher()()
    }

    /// The first call for a node only registers it, because the system is already running. Later calls restart it.
    async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> Result<()> {
        let at = position(&node.node).context("nodes are called n1, n2 and so on")?;
        if self.found.locked().insert(node.name().to_owned()) {
            ensure!(
                cluster.nodes.len() == self.addresses.len(),
                "the number of client addresses must equal the number of nodes"
            );
            self.nodes.get_or_init(|| cluster.nodes.iter().map(|handle| handle.node.clone()).collect());
            self.watch(at);
            return self.publisher()();
        }
        ensure!(at + self.roles.spared < self.addresses.len(), "it is spared, so squall does not start it");
        if let Some(address) = self.address_of(&node.node)
            && !self.redirects_clients()
            && let Ok(Ok(())) = timeout(TRY_EVERY, accepts(address)).await
        {
            self.survivors.locked().insert(address);
        }
        let publish = self.publisher();
        self.containers.will_start(at);
        publish()?;
        // The agent ignores these arguments and runs the service's start command.
        node.spawn(Spawn::new("service", ["start"])).await?;
        self.containers.has_started(at).await?;
        publish()
    }

    fn serves_clients(&self, position: usize) -> bool {
        !self.roles.without_clients.contains(&position) && self.target.serves_clients(position)
    }

    fn spared_nodes(&self) -> usize {
        self.roles.spared.max(self.target.spared_nodes())
    }

    fn redirects_clients(&self) -> bool {
        self.target.redirects_clients()
    }

    fn doubts(&self) -> Vec<Doubt> {
        let mut doubts = self.target.doubts();
        for address in self.survivors.locked().iter() {
            let sentence = format!(
                "{address} still accepted connections after its node was killed: unless a proxy listens there, \
                 [running] names another server, and the faults tested nothing"
            );
            doubts.push(Doubt::new(Subject::Setup, &address.to_string(), sentence));
        }
        doubts.extend(self.containers.doubts());
        doubts
    }

    fn remarks(&self) -> Vec<Remark> {
        self.target.remarks()
    }

    fn eventually_within(&self) -> Duration {
        self.target.eventually_within()
    }

    fn ready_within(&self) -> Duration {
        self.target.ready_within()
    }

    async fn ready(&self, node: &NodeHandle) -> Result<()> {
        if position(&node.node).is_some_and(|at| !self.serves_clients(at)) {
            ensure!(!node.pids().await?.is_empty(), "{}: no process is running", node.name());
            return Ok(());
        }
        if let Some(address) = self.address_of(&node.node) {
            let container = position(&node.node).and_then(|at| self.roles.containers.get(at));
            let hint = container.map(|name| format!(" of {name} ({LEAVE_OUT})")).unwrap_or_default();
            accepts(address)
                .await
                .with_context(|| format!("nothing accepts connections at {address}{hint}"))?;
        }
        self.target.ready(node).await
    }

    fn client(&self, op_set: &str) -> Result<Box<dyn Client>> {
        let addresses = self.addresses.clone();
        let containers = self.containers.clone();
        Ok(Following::wrap(
            self.target.client(op_set)?,
            Arc::new(move |node| Some(present_address(node, &addresses, &containers)?.ip())),
        ))
    }

    /// Options are not varied, because they configure servers that squall does not start here. Maintenance operations
    /// are not run, because they would affect data that is not the run's.
    fn hunt_hints(&self) -> HuntHints {
        HuntHints { vary: Vec::new(), maintenance: Vec::new(), ..self.target.hunt_hints() }
    }

    fn primaries(&self) -> Option<&dyn Primaries> {
        self.target.primaries()
    }

    fn settling(&self) -> Option<&dyn Settling> {
        self.target.settling()
    }

    fn declared_test(&self) -> Option<Declared> {
        self.target.declared_test()
    }

    fn serves_one_workload(&self) -> bool {
        self.target.serves_one_workload()
    }

    fn facts(&self) -> Facts {
        Facts { layout: None, is_stack: false, has_images: false, ..self.target.facts() }
    }

    // The remaining methods concern a system that squall starts, whose data and settings are the run's own.

    fn nodes(&self) -> Option<usize> {
        None
    }

    fn fetch(&self) -> Result<()> {
        Ok(())
    }

    async fn occupied(&self, _node: &NodeHandle) -> Option<String> {
        None
    }

    async fn unite(&self, _cluster: &Cluster) -> Result<()> {
        Ok(())
    }

    async fn set_up(&self, _cluster: &Cluster) -> Result<()> {
        Ok(())
    }

    async fn version(&self, _cluster: &Cluster) -> Result<Option<String>> {
        Ok(None)
    }

    async fn messages_between_servers(&self) -> Option<u64> {
        None
    }

    fn variations(&self) -> &[&[&str]] {
        &[]
    }

    fn log_events(&self) -> &[&str] {
        &[]
    }

    fn crash_rules(&self) -> CrashRules {
        CrashRules::default()
    }

    fn membership(&self) -> Option<&dyn Membership> {
        None
    }

    fn flags(&self) -> Option<&dyn Flags> {
        None
    }

    fn transfer(&self) -> Option<&dyn Transfer> {
        None
    }

    fn maintenance(&self) -> Option<&dyn Maintenance> {
        None
    }

    fn custom_faults(&self) -> Option<&dyn CustomFaults> {
        self.target.custom_faults()
    }

    fn versions(&self) -> Option<&dyn Versions> {
        None
    }

    fn roster(&self) -> Option<&dyn Roster> {
        None
    }

    fn backups(&self) -> Option<&dyn Backups> {
        None
    }
}
