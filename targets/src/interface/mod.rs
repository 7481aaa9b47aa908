//! The target trait: a system under test.

mod bring_up;
mod facts;
mod gate;
mod hunt_hints;
mod procedures;
mod run_context;
mod sample;

use std::pin::Pin;
use std::time::Duration;

use async_trait::async_trait;
use squall_history::{Doubt, Remark};
use squall_workloads::{Client, Node, Op};

pub use crate::clients::endpoints::Endpoint;
pub use crate::options::TargetOptions;
pub(crate) use crate::options::VARIABLE;
pub use bring_up::{BroughtUp, StartTimeout, bring_up};
pub(crate) use bring_up::{READY_MAX, TRY_EVERY, bring_up_with};
pub(crate) use facts::FaultClass;
pub use facts::{Contents, Exemption, Facts, Published};
pub use gate::Gate;
pub(crate) use gate::Passage;
pub use hunt_hints::HuntHints;
pub use procedures::{Backups, Change, FailedStep, Moment, Roster, Versions, WayBack};
pub use run_context::RunContext;

use crate::cluster::{Cluster, CrashRules, NodeHandle};
use crate::user_test::Declared;

/// The default of [`Target::eventually_within`]. Many queues redeliver after 30 s.
pub(crate) const EVENTUALLY_WITHIN: Duration = Duration::from_secs(60);

/// A system that can be started on the nodes of a cluster and that clients can talk to.
///
/// Kill, pause and restart need nothing from a target: the agent supervises whatever [`start`](Target::start) spawned,
/// and a restart is another `start`. Features that only some systems have are optional capabilities.
#[async_trait]
pub trait Target: Send + Sync {
    /// The op sets (named sets of operations) that the target's clients support: see [`squall_workloads::Workload`].
    fn op_sets(&self) -> &[&str];

    /// Whether the clients lack this optional operation of an op set, so that a workload leaves it out.
    fn lacks(&self, _op_set: &str, _op: &Op) -> bool {
        false
    }

    /// The guarantee that runs of an op set are checked against: a consistency model from `squall list models`, or a
    /// checker name if no model fits. `None` selects the workload's default: linearizability or strict serializability.
    fn promises(&self, _op_set: &str) -> Option<&str> {
        None
    }

    /// The number of nodes that the target requires, or `None` if any number works.
    fn nodes(&self) -> Option<usize> {
        None
    }

    /// The facts that only targets from files have, as of now.
    fn facts(&self) -> Facts {
        Facts::default()
    }

    /// Hands over the test in the target's file. It is asked once, before the target is wrapped, and exists because an
    /// [`Entry`](crate::target::Entry) that reads a file returns only a target.
    fn declared_test(&self) -> Option<Declared> {
        None
    }

    /// Receives the run before the target is started and before any client is made. Called again for each further run
    /// on the same nodes, and whenever the address of a running node may have changed.
    ///
    /// # Errors
    /// The target's clients cannot be pointed at the run's [`endpoints`](RunContext::endpoints).
    fn configure(&self, run: &RunContext) -> anyhow::Result<()> {
        run.refuse_endpoints()
    }

    /// Starts the target on a node, with fresh or existing data. Returns once the process is spawned.
    async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> anyhow::Result<()>;

    /// Joins the nodes into one cluster, for systems that need an explicit step. Called once, after the target has been
    /// started on all nodes.
    async fn unite(&self, _cluster: &Cluster) -> anyhow::Result<()> {
        Ok(())
    }

    /// Prepares a new cluster for clients, for example by creating a user or a database. Called once, after all nodes
    /// are ready.
    async fn set_up(&self, _cluster: &Cluster) -> anyhow::Result<()> {
        Ok(())
    }

    /// How long nodes may take to answer after their first start. After faults the limit is half as long.
    fn ready_within(&self) -> Duration {
        READY_MAX
    }

    /// How long data may take to appear after the recovery, if the system promises it only eventually. The final
    /// reads are repeated for this long before something counts as lost.
    fn eventually_within(&self) -> Duration {
        EVENTUALLY_WITHIN
    }

    /// Checks that the node answers clients; `Err` gives the reason if not. Polled until it succeeds or times out.
    async fn ready(&self, node: &NodeHandle) -> anyhow::Result<()>;

    /// Detects another system that already serves clients on a node where the target has not been started yet, and
    /// describes it, such as `port 2379`. Clients would otherwise talk to that system.
    async fn occupied(&self, _node: &NodeHandle) -> Option<String> {
        None
    }

    /// Whether clients connect to the node at this zero-based position. This must be true for at least one node. It is
    /// asked again after the target has started.
    fn serves_clients(&self, _position: usize) -> bool {
        true
    }

    /// How many nodes at the end of the node list are exempt from all faults, including partitions and packet faults.
    fn spared_nodes(&self) -> usize {
        0
    }

    /// Downloads anything that local nodes need from outside, such as images. Called while the process is
    /// single-threaded and still in the machine's network namespace.
    ///
    /// # Errors
    /// An image cannot be loaded.
    fn fetch(&self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Whether clients connect to the nodes only to discover the real server's address, as with Redis Sentinel.
    fn redirects_clients(&self) -> bool {
        false
    }

    /// The reasons why the run has not tested the whole target. Called at the end of a run.
    fn doubts(&self) -> Vec<Doubt> {
        Vec::new()
    }

    /// The remarks to print with the verdict. Called at the end of a run.
    fn remarks(&self) -> Vec<Remark> {
        Vec::new()
    }

    /// The version of the server, which is recorded in the run. Called once, after [`set_up`](Target::set_up). An error
    /// becomes a remark.
    async fn version(&self, _cluster: &Cluster) -> anyhow::Result<Option<String>> {
        Ok(None)
    }

    /// The number of messages that the servers sent to each other, if the target counts them. Called at the end of a
    /// run.
    async fn messages_between_servers(&self) -> Option<u64> {
        None
    }

    /// An unconnected client prototype for one of the [`op_sets`](Target::op_sets).
    fn client(&self, op_set: &str) -> anyhow::Result<Box<dyn Client>>;

    /// Sets of options (`KEY=VALUE`) that change the target's behaviour but not its guarantees. A hunt picks one set
    /// per run.
    fn variations(&self) -> &[&[&str]] {
        &[]
    }

    /// Whether the nodes implement only one workload, so that a hunt must not pick others.
    fn serves_one_workload(&self) -> bool {
        false
    }

    /// Substrings of the lines that nodes log after rare events, such as a snapshot. A hunt injects faults right after
    /// such lines.
    fn log_events(&self) -> &[&str] {
        &[]
    }

    /// Facts that guide a hunt: the system's timing, the faults that it promises to survive, and its harmless options.
    fn hunt_hints(&self) -> HuntHints {
        HuntHints::default()
    }

    /// Additional log lines that count as crashes, and exits that do not.
    fn crash_rules(&self) -> CrashRules {
        CrashRules::default()
    }

    /// Whether an option takes one of a few listed values. Such a value is not a secret, whatever the option's name.
    fn is_choice(&self, _option: &str) -> bool {
        false
    }

    /// The values that a run must neither store nor print, besides secret options: for example the clients' password.
    fn secrets(&self) -> &[String] {
        &[]
    }

    /// The capability to report the leaders, if the target has it.
    fn primaries(&self) -> Option<&dyn Primaries> {
        None
    }

    /// The capability to detect that the cluster has settled after faults, if the target has it.
    fn settling(&self) -> Option<&dyn Settling> {
        None
    }

    /// The capability to add and remove nodes, if the target has it.
    fn membership(&self) -> Option<&dyn Membership> {
        None
    }

    /// The capability to start with extra flags, if the target has it.
    fn flags(&self) -> Option<&dyn Flags> {
        None
    }

    /// The capability to transfer leadership, if the target has it.
    fn transfer(&self) -> Option<&dyn Transfer> {
        None
    }

    /// The target's maintenance operations, if it has any.
    fn maintenance(&self) -> Option<&dyn Maintenance> {
        None
    }

    /// The faults that the target describes itself, if it has any.
    fn custom_faults(&self) -> Option<&dyn CustomFaults> {
        None
    }

    /// The capability to run several versions, if the target has it.
    fn versions(&self) -> Option<&dyn Versions> {
        None
    }

    /// The capability to change the members by procedures, if the target has it.
    fn roster(&self) -> Option<&dyn Roster> {
        None
    }

    /// The capability to restore a backup, if the target has it.
    fn backups(&self) -> Option<&dyn Backups> {
        None
    }
}

/// A maintenance operation on one node. The operation runs when the future is polled, and ends within a time limit.
pub type MaintenanceJob = Pin<Box<dyn Future<Output = anyhow::Result<()>> + Send>>;

/// The capability to run an operator's commands, such as a compaction or a backup, on the live system.
pub trait Maintenance: Send + Sync {
    /// The names of the operations.
    fn operations(&self) -> Vec<String>;

    /// The node selector for an operation when the schedule gives none, such as `primaries` or `all`. `None` means one
    /// random node.
    fn default_nodes(&self, _operation: &str) -> Option<&str> {
        None
    }

    /// Prepares an operation on a node. The job borrows nothing, so that it can run while other faults are injected.
    fn run(&self, operation: &str, node: &Node) -> MaintenanceJob;
}

/// The capability to inject faults that only this system has, such as failpoints.
#[async_trait]
pub trait CustomFaults: Send + Sync {
    /// The names of the faults.
    fn names(&self) -> Vec<String>;

    /// The node selector for a fault when the schedule gives none. `None` means one random node.
    fn nodes_of(&self, name: &str) -> Option<&str>;

    /// Begins a fault on a node.
    async fn inject(&self, name: &str, node: &Node) -> anyhow::Result<()>;

    /// Ends a fault on a node. Idempotent.
    async fn undo(&self, name: &str, node: &Node) -> anyhow::Result<()>;
}

/// The capability to find the nodes that report themselves as leader.
#[async_trait]
pub trait Primaries: Send + Sync {
    /// The names of the nodes that report themselves as leader, possibly several. Unresponsive nodes are left out.
    async fn primaries(&self, cluster: &Cluster) -> Vec<String>;
}

/// The capability to detect that a cluster has settled. Nodes may answer clients while a failover that loses writes is
/// still pending, so final reads wait until the cluster has settled.
#[async_trait]
pub trait Settling: Send + Sync {
    /// Checks that the cluster has settled. `Err` describes the change that is still in progress.
    async fn settled(&self, cluster: &Cluster) -> anyhow::Result<()>;

    /// How long the cluster must stay settled before the result is trusted.
    fn quiet(&self) -> Duration {
        Duration::from_secs(1)
    }
}

/// The capability to change the cluster's membership.
#[async_trait]
pub trait Membership: Send + Sync {
    /// Names of the members as one node sees them.
    async fn members(&self, via: &NodeHandle) -> anyhow::Result<Vec<String>>;

    /// Adds `node` to the cluster by sending a request to `via`.
    async fn add(&self, via: &NodeHandle, node: &NodeHandle) -> anyhow::Result<()>;

    /// Removes `node` from the cluster by sending a request to `via`.
    async fn remove(&self, via: &NodeHandle, node: &NodeHandle) -> anyhow::Result<()>;
}

/// The capability to be started with other flags.
#[async_trait]
pub trait Flags: Send + Sync {
    /// Sets of flags that change the target's behaviour but are harmless by themselves. Each start uses one set.
    fn choices(&self) -> &[&[&str]];

    /// Starts the target on a node like [`Target::start`], with `flags` added to its command line.
    async fn start_with(&self, cluster: &Cluster, node: &NodeHandle, flags: &[String]) -> anyhow::Result<()>;

    /// Checks that the target takes a flag of this form.
    fn check(&self, flag: &str) -> anyhow::Result<()> {
        anyhow::ensure!(flag.starts_with('-'), "{flag:?} is not a flag, such as --heartbeat-ms=350");
        Ok(())
    }

    /// Whether this node's programs take the flags.
    fn applies_to(&self, _node: &NodeHandle) -> bool {
        true
    }

    /// Whether a node can take these flags without a restart.
    fn reloads(&self, _flags: &[String]) -> bool {
        false
    }

    /// Makes a running node use the flags that its handle has.
    async fn reload(&self, _node: &NodeHandle) -> anyhow::Result<()> {
        anyhow::bail!("this target cannot reload its settings")
    }
}

/// The capability to hand leadership over.
#[async_trait]
pub trait Transfer: Primaries {
    /// Asks the leader `from` to transfer leadership to `to`. Returns when the leader has accepted or refused, which
    /// may be before the transfer is complete.
    async fn transfer(&self, from: &NodeHandle, to: &NodeHandle) -> anyhow::Result<()>;

    /// Whether the request names the successor. If not, any other node may take over.
    fn names_successor(&self) -> bool {
        true
    }
}
