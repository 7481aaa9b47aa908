//! The ssh environment: each node is a separate machine, reached through the user's `ssh` with its configuration, agent
//! and jump hosts.
//!
//! The binary is copied to each node once, and is identified by its hash. Each node runs one resident agent with a
//! [guard](crate::agent::Guard), over one connection. When the connection closes, the agent heals its faults and exits.
//! If the connection is cut without closing, the agent does the same when its [lease](LEASE) expires. All files of a
//! run are in one directory on the node, which is removed when the agent exits.

mod address;
mod diagnosis;
mod leftovers;
mod link;
mod machine;
mod remote;
mod said;
mod via;

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use squall_base::Node;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

pub use address::SshAddress;
pub use leftovers::{Leftovers, leftovers};
pub use link::LEASE;
use link::SshLink;
use machine::Machine;
use remote::{Binary, Remote};
pub use via::Via;

use super::{AgentLink as _, Cluster, NodeHandle, PipeLink, Unavailable};
use crate::agent::{Guard, Reply, Request, Service, Setup};

/// The greatest number of nodes.
pub const NODES_MAX: usize = 99;
/// The number of nodes that are brought up concurrently. Jump hosts limit concurrent connections.
const AT_A_TIME: usize = 8;

/// How to reach nodes through ssh, and what to do there.
#[derive(Clone, Debug)]
pub struct SshOptions {
    /// The nodes, in order. They are named `n1`, `n2` and so on.
    pub nodes: Vec<SshAddress>,
    /// The number of the first node. It is 1 unless these options describe a single node of a larger cluster.
    pub first: usize,
    /// A configuration file for ssh instead of the user's own.
    pub config: Option<PathBuf>,
    /// Options for ssh, as in its configuration: `IdentityFile=…`.
    pub options: Vec<String>,
    /// Runs the agent with `sudo` where the user is not root.
    pub sudo: bool,
    /// The directory on the nodes under which squall creates its own directory for binaries and runs.
    pub dir: PathBuf,
    /// The program to copy to the nodes, if not this one.
    pub agent: Option<PathBuf>,
    /// Leaves the directory of the run on the nodes.
    pub keep: bool,
}

impl SshOptions {
    /// The default for `dir`. It survives a reboot and is not in memory.
    pub const DIR: &str = "/var/tmp";

    /// Default options for nodes at these addresses.
    pub fn new(nodes: Vec<SshAddress>) -> SshOptions {
        SshOptions {
            nodes,
            first: 1,
            config: None,
            options: Vec::new(),
            sudo: false,
            dir: Self::DIR.into(),
            agent: None,
            keep: false,
        }
    }

    /// The options for only the node at index `at`, which keeps its name.
    pub fn only(&self, at: usize) -> SshOptions {
        SshOptions { nodes: vec![self.nodes[at].clone()], first: self.first + at, ..self.clone() }
    }

    /// The name of a node.
    pub fn name(&self, at: usize) -> String {
        format!("n{}", self.first + at)
    }
}

/// How agents are deployed to the nodes, and which system they act on.
#[derive(Clone, Debug)]
pub struct Access {
    /// The nodes, and how ssh reaches them.
    pub ssh: SshOptions,
    /// A command that reaches the nodes instead of ssh.
    pub via: Option<Via>,
    /// The system that is already running, if squall starts none. In that case squall leaves no files on the nodes.
    pub service: Option<Service>,
}

impl From<SshOptions> for Access {
    fn from(ssh: SshOptions) -> Access {
        Access { ssh, via: None, service: None }
    }
}

impl Deref for Access {
    type Target = SshOptions;

    fn deref(&self) -> &SshOptions {
        &self.ssh
    }
}

impl Access {
    /// A copy that covers only the node at index `at`. The node keeps its name.
    pub fn only(&self, at: usize) -> Access {
        Access { ssh: self.ssh.only(at), ..self.clone() }
    }

    /// Starts an agent on each node, for a run with this id. When the cluster is closed, logs are fetched to
    /// `<log_dir>/<node>/`. The cluster has no switch, so in a partition each node drops incoming packets itself. The
    /// faults of the kinds in `prepare` are prepared on every node: see [`Setup`].
    ///
    /// # Errors
    /// [`Unavailable`], which names the unusable node, the reason and a remedy. Agents that have started are shut down.
    pub async fn start(&self, run: &str, log_dir: &Path, prepare: &[String]) -> Result<Cluster> {
        let started = self.start_agents(run, log_dir, prepare).await;
        if started.is_err() && self.service.is_some() {
            self.remove_programs().await;
        }
        started
    }

    /// Removes the copied binaries from nodes on which squall must leave no files. A running agent does this itself.
    async fn remove_programs(&self) {
        let mut removing = JoinSet::new();
        for (at, address) in self.nodes.iter().cloned().enumerate() {
            let remote = Remote { name: self.name(at), address, options: Arc::new(self.clone()) };
            removing.spawn(async move { remote.remove_programs().await });
        }
        removing.join_all().await;
    }

    async fn start_agents(&self, run: &str, log_dir: &Path, prepare: &[String]) -> Result<Cluster> {
        if !(1..=NODES_MAX).contains(&self.nodes.len()) {
            bail!("an ssh cluster has 1 to {NODES_MAX} nodes, not {}", self.nodes.len());
        }
        let machines = make_ready(self).await?;
        machines.iter().for_each(warn_of_missing_rights);
        let nodes =
            machines.iter().map(|machine| node(machine, machines.len())).collect::<Result<Vec<_>>>()?;
        distinct(&nodes)?;
        let mut starting = JoinSet::new();
        let bound = Arc::new(Semaphore::new(AT_A_TIME));
        for (at, (machine, node)) in machines.into_iter().zip(nodes).enumerate() {
            let bound = bound.clone();
            let logs = log_dir.join(&node.name);
            let scratch = machine.dir.join("runs").join(run).join(&node.name);
            let service = self.service.as_ref().map(|service| filled(service, &machine.remote));
            let setup = Setup {
                data: scratch.join("data"),
                logs: scratch.join("logs"),
                prepare: prepare.to_vec(),
                guard: Some(Guard { scratch, keep: self.keep }),
                lease_ms: Some(LEASE.as_millis() as u64),
                ..Setup::of(&node.name)
            };
            starting.spawn(async move {
                let _turn = bound.acquire().await;
                start_agent(machine, node, setup, service, logs).await.map(|handle| (at, handle))
            });
        }
        let mut handles = Vec::new();
        let mut failed = None;
        while let Some(started) = starting.join_next().await {
            match started.context("starting an agent")? {
                Ok(handle) => handles.push(handle),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        handles.sort_by_key(|(at, _)| *at);
        let cluster = Cluster::new(handles.into_iter().map(|(_, handle)| handle).collect(), None);
        match failed {
            None => Ok(cluster),
            Some(error) => {
                cluster.close().await;
                Err(error)
            }
        }
    }
}

/// The service's commands, with the placeholders filled in for one node.
fn filled(service: &Service, node: &Remote) -> Service {
    Service {
        pids: node.filled(&service.pids),
        address: node.filled(&service.address),
        start: node.filled(&service.start),
        stop: node.filled(&service.stop),
        ..service.clone()
    }
}

/// Prepares every node for its agent, a few at a time.
async fn make_ready(options: &Access) -> Result<Vec<Machine>> {
    let binary = Arc::new(Binary::find(options.agent.as_ref()).await?);
    let options = Arc::new(options.clone());
    let bound = Arc::new(Semaphore::new(AT_A_TIME));
    let mut preparing = JoinSet::new();
    for (at, address) in options.nodes.iter().cloned().enumerate() {
        let remote = Remote { name: options.name(at), address, options: options.clone() };
        let binary = binary.clone();
        let bound = bound.clone();
        preparing.spawn(async move {
            let _turn = bound.acquire().await;
            (at, Machine::prepare(remote, &binary).await)
        });
    }
    let mut prepared = preparing.join_all().await;
    prepared.sort_by_key(|(at, _)| *at);
    let failed = prepared.iter().filter(|(_, machine)| machine.is_err()).count();
    let all = prepared.len();
    let machines: Result<Vec<Machine>> = prepared.into_iter().map(|(_, machine)| machine).collect();
    if failed > 1 {
        machines.with_context(|| format!("{failed} of {all} nodes cannot be used"))
    } else {
        machines
    }
}

fn warn_of_missing_rights(machine: &Machine) {
    let Remote { name, address, options } = &machine.remote;
    if machine.uid != 0 && !options.sudo {
        eprintln!(
            "warning  {name} ({address}): the agent is not root there, so it can neither cut links nor \
             inject packet faults; log in as root, or pass --sudo"
        );
    }
}

/// The node's name, and the addresses at which other nodes reach it.
fn node(machine: &Machine, of: usize) -> Result<Node> {
    let Remote { name, address, .. } = &machine.remote;
    let remedy = format!("append the address at which the other nodes reach it: {address}/10.0.0.1");
    let (ip, other_ips) = match (address.ips.split_first(), machine.ip) {
        (Some((&ip, others)), _) => (ip, others.to_vec()),
        (None, Some(ip)) if of == 1 || !ip.is_loopback() => (ip, Vec::new()),
        (None, Some(ip)) => {
            let what = format!("{name} ({address}) is reached at {ip}, where no other node can reach it");
            return Err(Unavailable::new(what, remedy).into());
        }
        (None, None) => {
            let what = format!("{name} ({address}) does not report its own IP address");
            return Err(Unavailable::new(what, remedy).into());
        }
    };
    Ok(Node { name: name.clone(), ip, other_ips })
}

fn distinct(nodes: &[Node]) -> Result<()> {
    for (at, node) in nodes.iter().enumerate() {
        for ip in node.ips() {
            if let Some(other) = nodes[..at].iter().find(|other| other.ips().any(|theirs| theirs == ip)) {
                return Err(Unavailable::new(
                    format!("{} and {} are the same machine: both are {ip}", other.name, node.name),
                    "name each machine once, or tell their addresses apart: HOST/IP",
                )
                .into());
            }
        }
    }
    Ok(())
}

async fn start_agent(
    machine: Machine,
    node: Node,
    setup: Setup,
    service: Option<Service>,
    logs: PathBuf,
) -> Result<NodeHandle> {
    let logs = (setup.logs.clone(), logs);
    let running = machine.start_agent().await?;
    let said = running.said.clone();
    let last = said.clone();
    let link = PipeLink::over(node.name.clone(), running.child, running.output, move || {
        format!("ssh: {}", last.last())
    });
    let first = match service {
        Some(service) => Request::Adopt { setup, service },
        None => Request::Setup(setup),
    };
    match link.call(first).await {
        Ok(Reply::Done) => {}
        Ok(Reply::Unavailable(what)) => {
            return Err(anyhow::Error::from(what).context(format!("{} cannot start", node.name)));
        }
        Ok(Reply::Error { message }) => bail!("{}: {message}", node.name),
        Ok(other) => bail!("{}: the agent answered setup with {other:?}", node.name),
        Err(_) => {
            // The error output of the shell or sudo may still be in transit.
            let _ = timeout(Duration::from_secs(1), running.listening).await;
            return Err(machine.failed("starting the agent", &said.lines()));
        }
    }
    Ok(NodeHandle::new(node, Arc::new(SshLink::new(link, machine, logs))))
}
