//! A cluster is a set of nodes, each with an agent that acts on it. The nodes are local namespaces or remote machines.

pub(crate) mod crashes;
mod evidence;
mod files;
mod jobs;
mod life;
pub mod local;
mod pipe;
pub mod ssh;
mod standing;
mod test_calls;
mod unwatched;
mod wanted;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, bail};
use async_trait::async_trait;
use serde_json::Value;
use squall_base::Node;
use squall_history::Receipt;
use squall_history::parallel::Locked;
use tokio::task::JoinSet;

pub use crate::unavailable::Unavailable;
pub use crashes::CrashRules;
use local::{LocalCluster, SharedDisk};
pub(crate) use pipe::PipeLink;
pub use standing::{ForcedStop, Standing};
pub use test_calls::TestCalls;
use wanted::Wanted;

use crate::agent::points::PointsRequest;
pub use crate::agent::protocol::DATA_DIR;
use crate::agent::{CommandRequest, Prepare, Reply, Request, Spawn};
use crate::containers::{Container, Prepared};
use crate::resolver::Names;

/// The connection to an agent.
#[async_trait]
pub trait AgentLink: Send + Sync {
    /// Sends a request and waits for its reply, with a timeout. Returns an error if the agent is gone.
    async fn call(&self, request: Request) -> Result<Reply>;

    /// Copies the node's logs to the controller's log folder, unless they are already there.
    async fn fetch_logs(&self) -> Result<()> {
        Ok(())
    }

    /// Shuts the agent down and waits until it is gone. The agent first heals its faults and kills its processes.
    /// Errors are printed.
    async fn close(&self) {}
}

/// A node and the connection to its agent. Cheap to clone.
#[derive(Clone)]
pub struct NodeHandle {
    /// Name and address.
    pub node: Node,
    agent: Arc<dyn AgentLink>,
    wanted: Arc<Mutex<Wanted>>,
}

/// The nodes of a run and the switch between them.
#[derive(Clone, Default)]
pub struct Cluster {
    /// The nodes, in order.
    pub nodes: Vec<NodeHandle>,
    /// The switch that all traffic between nodes crosses, if the environment has one: an agent that can cut links.
    pub switch: Option<NodeHandle>,
    local: Option<Arc<LocalCluster>>,
}

impl Cluster {
    /// A cluster whose nodes are not local.
    pub fn new(nodes: Vec<NodeHandle>, switch: Option<NodeHandle>) -> Cluster {
        Cluster { nodes, switch, local: None }
    }

    /// This cluster with other nodes, usually some of its own.
    pub fn with_nodes(&self, nodes: Vec<NodeHandle>) -> Cluster {
        Cluster { nodes, switch: self.switch.clone(), local: self.local.clone() }
    }

    /// The parts that only a cluster in the controller's cell has.
    pub fn local(&self) -> Option<&LocalCluster> {
        self.local.as_deref()
    }

    /// The watcher of the calls that the test makes, if the run watches calls.
    pub fn test_calls(&self) -> Option<&TestCalls> {
        self.local()?.test_calls.as_ref()
    }

    /// A port on each node that a name stands for.
    pub fn replicas(&self, name: &str, port: u16) -> Result<Vec<std::net::SocketAddr>> {
        let positions = squall_history::node_names::find(name, &self.names())?;
        Ok(positions.into_iter().map(|at| (self.nodes[at].node.ip, port).into()).collect())
    }

    /// The node of that name. A local node that is named after its service also answers to its number, such as `n1`.
    pub fn node(&self, name: &str) -> Option<&NodeHandle> {
        if let Some(node) = self.node_named(name) {
            return Some(node);
        }
        if let Some(layout) = self.local()?.wiring.node_numbered(name) {
            return self.node_named(&layout.name);
        }
        self.test_calls().map(TestCalls::node).filter(|node| node.name() == name)
    }

    fn node_named(&self, name: &str) -> Option<&NodeHandle> {
        self.nodes.iter().find(|node| node.name() == name)
    }

    /// The cluster as faults see it: without the last `spared` nodes.
    pub fn without_last(&self, spared: usize) -> Cluster {
        self.with_nodes(self.nodes[..self.nodes.len().saturating_sub(spared)].to_vec())
    }

    /// The simulated disks of the volumes that nodes share.
    #[doc(hidden)]
    pub fn shared_disks(&self) -> Vec<SharedDisk> {
        self.local().map(|local| local.shared_disks.locked().clone()).unwrap_or_default()
    }

    /// Ends all agents, and so everything on the nodes.
    pub async fn close(&self) {
        let mut closing = JoinSet::new();
        for handle in self.nodes.iter().chain(&self.switch) {
            let handle = handle.clone();
            closing.spawn(async move { handle.close().await });
        }
        closing.join_all().await;
        for disk in self.shared_disks() {
            disk.agent.close().await;
        }
    }

    /// The names of all nodes, in order.
    pub fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|handle| handle.node.name.clone()).collect()
    }
}

impl NodeHandle {
    /// Creates a handle from a node and the connection to its agent.
    pub fn new(node: Node, agent: Arc<dyn AgentLink>) -> NodeHandle {
        NodeHandle { node, agent, wanted: Arc::default() }
    }

    /// A handle for the same node whose agent connection is wrapped by `line`.
    pub fn behind(&self, line: impl FnOnce(Arc<dyn AgentLink>) -> Arc<dyn AgentLink>) -> NodeHandle {
        NodeHandle { agent: line(self.agent.clone()), ..self.clone() }
    }

    /// Ends the node's agent, and so everything on the node.
    pub async fn close(&self) {
        self.agent.close().await;
    }

    /// The node's name.
    pub fn name(&self) -> &str {
        &self.node.name
    }

    /// Creates the files and data that a process needs before it starts.
    pub async fn prepare(&self, wanted: Prepare) -> Result<()> {
        match self.accepted(self.agent.call(Request::Prepare(wanted)).await?)? {
            Reply::Done => Ok(()),
            other => self.unexpected("prepare", &other),
        }
    }

    /// Gives a process more rights than a local node has by default. Other nodes are not restricted.
    pub async fn grant(&self, name: String, rights: crate::Rights) -> Result<()> {
        self.accepted(self.agent.call(Request::Grant { name, rights }).await?).map(drop)
    }

    /// Makes a process run in a container image from now on.
    pub async fn prepare_container(&self, container: Container) -> Result<Prepared> {
        self.observed("container", Request::Container(container.into())).await
    }

    /// Makes the node's resolver give these answers from now on.
    pub async fn resolve(&self, names: Names) -> Result<()> {
        self.accepted(self.agent.call(Request::Resolve { names }).await?).map(drop)
    }

    /// Tells the agent that the already running system that it has adopted is this container.
    pub async fn manage(&self, container: String) -> Result<()> {
        self.accepted(self.agent.call(Request::Manage { container }).await?).map(drop)
    }

    /// Runs a health check or a hook in the image of a process. Returns why it failed, if it did.
    pub async fn check(
        &self,
        command: Spawn,
        workdir: Option<PathBuf>,
        limit: Duration,
    ) -> Result<Option<String>> {
        self.observed("check", Request::Check { command, workdir, limit_ms: limit.as_millis() as u64 }).await
    }

    /// Runs a short command with the settings of the process that has the command's name. Returns
    /// its output on success.
    pub async fn output(&self, command: Spawn, limit: Duration) -> Result<String> {
        self.observed("output", Request::Output { command, limit_ms: limit.as_millis() as u64 }).await
    }

    /// Starts a process on the node; its output goes to the node's `<name>.log`. Returns its pid there.
    ///
    /// # Errors
    /// [`Unavailable`] if the node's machine lacks the program.
    pub async fn spawn(&self, spawn: Spawn) -> Result<i32> {
        let name = spawn.name.clone();
        match self.call(Request::Spawn(spawn)).await? {
            Reply::Pid { pid } => {
                self.wanted.locked().spawned(name, pid);
                Ok(pid)
            }
            other => self.unexpected("spawn", &other),
        }
    }

    /// Records that the fault named `by` holds the target down on this node, that is, requires it to stay stopped.
    /// `bring_up` does not start the target until every such fault has called
    /// [`let_run`](NodeHandle::let_run). Does not stop any process.
    pub fn hold_down(&self, by: &str) {
        self.wanted.locked().hold(Some(by));
    }

    /// Undoes [`hold_down`](NodeHandle::hold_down) for the fault named `by`. Does not start any process.
    pub fn let_run(&self, by: &str) {
        self.wanted.locked().release(by);
    }

    /// Undoes every [`hold_down`](NodeHandle::hold_down), because all faults are healed or the machine was replaced.
    pub fn let_run_for_all(&self) {
        self.wanted.locked().release_all();
    }

    /// The names of the faults that require the target to stay down on this node.
    pub fn held_down_by(&self) -> Vec<String> {
        self.wanted.locked().holders()
    }

    /// Sets extra flags for the target, which apply from its next start.
    pub fn set_flags(&self, flags: &[String]) {
        self.wanted.locked().set_flags(flags.to_vec());
    }

    /// The extra flags with which the target should run on this node.
    pub fn flags(&self) -> Vec<String> {
        self.wanted.locked().flags()
    }

    /// Records the running processes of a healthy node, so that the later exit of any of them is noticed.
    pub async fn is_well(&self) -> Result<()> {
        let pids = self.living(false).await?;
        self.wanted.locked().is_well(&pids);
        Ok(())
    }

    /// Whether `pids` contains all the processes that should be running.
    pub fn is_whole(&self, pids: &[i32]) -> bool {
        self.wanted.locked().is_whole(pids)
    }

    /// Kills every process of the node. Does not change whether the target is held down.
    pub async fn kill_processes(&self) -> Result<Receipt> {
        self.wanted.locked().kills += 1;
        self.receipt("kill", Request::Kill).await
    }

    /// How often the node's processes were killed or terminated through any handle of the node.
    pub fn kills(&self) -> u64 {
        self.wanted.locked().kills
    }

    /// Sends SIGTERM to the node's processes, and kills any that remain after the grace period. Does not change whether
    /// the target is held down.
    pub async fn end_processes(&self, grace: Duration) -> Result<Receipt> {
        self.end_processes_by(None, grace).await
    }

    /// Like [`end_processes`](NodeHandle::end_processes), with this signal in place of the usual one if it is given.
    pub async fn end_processes_by(&self, signal: Option<i32>, grace: Duration) -> Result<Receipt> {
        self.wanted.locked().kills += 1;
        if let Some(signal) = signal {
            self.accepted(self.agent.call(Request::Drain { signal }).await?)?;
        }
        if signal.is_some() || self.stop_grace().is_some() {
            self.await_stop(grace).await?;
        }
        self.receipt("terminate", Request::Terminate { grace_ms: grace.as_millis() as u64 }).await
    }

    /// Kills every process of the node, and holds the target down until a process is spawned there explicitly.
    pub async fn kill(&self) -> Result<Receipt> {
        self.wanted.locked().hold(None);
        self.kill_processes().await
    }

    /// Whether the target is [held down](NodeHandle::held_down_by), which means that missing processes are expected.
    pub fn was_killed(&self) -> bool {
        !self.held_down_by().is_empty()
    }

    /// Stops the node's processes like [`end_processes`](NodeHandle::end_processes), and holds the target down until a
    /// process is spawned there explicitly.
    pub async fn terminate(&self, grace: Duration) -> Result<Receipt> {
        self.wanted.locked().hold(None);
        self.end_processes(grace).await
    }

    /// The pids and command lines of the node's live processes.
    pub async fn commands(&self) -> Result<Vec<(i32, Vec<String>)>> {
        match self.call(Request::Commands).await? {
            Reply::Commands { commands } => Ok(commands),
            other => self.unexpected("commands", &other),
        }
    }

    /// Whether a process was ever started on the node.
    pub fn was_started(&self) -> bool {
        self.wanted.locked().was_started()
    }

    /// Whether processes were started on the node and all have exited, unless they were jobs that have finished.
    pub async fn has_ended(&self) -> Result<bool> {
        Ok(self.was_started() && self.is_down().await?)
    }

    /// The pids of the node's live processes, as the node sees them.
    pub async fn pids(&self) -> Result<Vec<i32>> {
        match self.call(Request::Pids).await? {
            Reply::Pids { pids } => Ok(pids),
            other => self.unexpected("pids", &other),
        }
    }

    /// Makes the node's data survive a power failure.
    pub async fn save_data(&self) -> Result<()> {
        self.accepted(self.agent.call(Request::SaveData).await?).map(drop)
    }

    /// Deletes the node's data.
    pub async fn wipe(&self) -> Result<()> {
        match self.call(Request::Wipe).await? {
            Reply::Done => Ok(()),
            other => self.unexpected("wipe", &other),
        }
    }

    /// Copies the node's logs to the controller's log folder.
    pub async fn fetch_logs(&self) -> Result<()> {
        self.agent.fetch_logs().await
    }

    /// Whether a fault of this kind can be applied on the node.
    ///
    /// # Errors
    /// [`Unavailable`] if the node's machine does not support the fault.
    pub async fn probe(&self, fault: &str, args: Value) -> Result<()> {
        match self.call(Request::Probe { fault: fault.to_owned(), args }).await? {
            Reply::Done => Ok(()),
            other => self.unexpected("probe", &other),
        }
    }

    /// Applies a fault of this kind on the node.
    pub async fn inject(&self, fault: &str, args: Value) -> Result<Receipt> {
        self.receipt("inject", Request::Inject { fault: fault.to_owned(), args }).await
    }

    /// Reports the state that a fault of this kind acts on; `null` if there is nothing to report.
    pub async fn observe(&self, fault: &str) -> Result<Value> {
        match self.call(Request::Observe { fault: fault.to_owned() }).await? {
            Reply::Observed { what } => Ok(what),
            other => self.unexpected("observe", &other),
        }
    }

    /// Sends a request about crash points, and parses the reply.
    pub async fn points<T: serde::de::DeserializeOwned>(&self, request: PointsRequest) -> Result<T> {
        self.observed("points", Request::Points(request)).await
    }

    /// Sends a request about test commands, and parses the reply.
    pub async fn command<T: serde::de::DeserializeOwned>(&self, request: CommandRequest) -> Result<T> {
        self.observed("command", Request::Command(request)).await
    }

    /// Shows this file as the library of the SDKs to the processes of a local node that have no image.
    pub async fn install_library(&self, file: PathBuf) -> Result<()> {
        self.accepted(self.agent.call(Request::Library { file }).await?).map(drop)
    }

    /// Sends a message whose reply is `Observed`, and parses the reply.
    async fn observed<T: serde::de::DeserializeOwned>(&self, asked: &str, message: Request) -> Result<T> {
        match self.accepted(self.agent.call(message).await?)? {
            Reply::Observed { what } => Ok(serde_json::from_value(what)?),
            other => self.unexpected(asked, &other),
        }
    }

    /// Undoes the fault of this kind on the node.
    pub async fn heal(&self, fault: &str) -> Result<Receipt> {
        self.receipt("heal", Request::Heal { fault: fault.to_owned() }).await
    }

    async fn receipt(&self, asked: &str, request: Request) -> Result<Receipt> {
        match self.call(request).await? {
            Reply::Receipt(receipt) => Ok(receipt),
            other => self.unexpected(asked, &other),
        }
    }

    async fn call(&self, request: Request) -> Result<Reply> {
        self.accepted(self.agent.call(request).await?)
    }

    /// Converts an `Error` or `Unavailable` reply into an error.
    fn accepted(&self, reply: Reply) -> Result<Reply> {
        match reply {
            Reply::Error { message } => bail!("{}: {message}", self.node.name),
            Reply::Unavailable(what) => {
                Err(anyhow::Error::from(what)
                    .context(format!("{} cannot carry out the request", self.node.name)))
            }
            reply => Ok(reply),
        }
    }

    fn unexpected<T>(&self, asked: &str, reply: &Reply) -> Result<T> {
        bail!("{}: the agent answered {asked} with {reply:?}", self.node.name)
    }
}
