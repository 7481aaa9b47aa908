//! The target trait: a system under test.

mod bring_up;
mod hunt_hints;
mod options;

use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::time::Duration;

use async_trait::async_trait;
use squall_workloads::{Client, Node};

pub use bring_up::{BroughtUp, bring_up};
pub use hunt_hints::HuntHints;
pub use options::TargetOptions;

use crate::cluster::{Cluster, CrashRules, NodeHandle};

/// A system that can be started on the nodes of a cluster and that clients can talk to.
///
/// Kill, pause and restart need nothing from a target: the agent supervises whatever [`start`](Target::start) spawned,
/// and a restart is another `start`. What only some systems can do is an optional capability.
#[async_trait]
pub trait Target: Send + Sync {
    /// The op sets that its clients know: see [`squall_workloads::Workload`].
    fn op_sets(&self) -> &[&str];

    /// What it promises for an op set: a model of `squall list models`, or a checker where no model says it. Its runs
    /// are judged by that. `None` promises what workloads check by themselves: linearizability, or strict
    /// serializability.
    fn promises(&self, _op_set: &str) -> Option<&str> {
        None
    }

    /// How many nodes it takes, where it cannot do with any number.
    fn nodes(&self) -> Option<usize> {
        None
    }

    /// Takes the seed of the run, for random choices of its own. Called before it is started.
    fn seed(&self, _seed: u64) {}

    /// Starts it on a node, whose data may be fresh or left from before. Returns once the process is spawned.
    async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> anyhow::Result<()>;

    /// Makes one cluster of the nodes, for systems that have to be told. Called once, when it was started on all of
    /// them.
    async fn unite(&self, _cluster: &Cluster) -> anyhow::Result<()> {
        Ok(())
    }

    /// Prepares a new cluster for clients, for example by creating a user or a database. Called once, after all nodes
    /// are ready.
    async fn set_up(&self, _cluster: &Cluster) -> anyhow::Result<()> {
        Ok(())
    }

    /// How long nodes may take to answer after their first start. After faults they have half of that.
    fn ready_within(&self) -> Duration {
        Duration::from_secs(60)
    }

    /// Whether the node answers clients; `Err` says why not (yet). Polled until it is `Ok` or the start-up time is
    /// over.
    async fn ready(&self, node: &NodeHandle) -> anyhow::Result<()>;

    /// What answers clients on a node where the target was not started yet, such as `port 2379`: a system of somebody
    /// else's. Clients would talk to that one.
    async fn occupied(&self, _node: &NodeHandle) -> Option<String> {
        None
    }

    /// Where its nodes answer clients, in a cluster that runs already. Called before anything else is asked.
    ///
    /// # Errors
    /// If its clients cannot be told.
    fn runs_at(&self, _nodes: &[(Node, SocketAddr)]) -> anyhow::Result<()> {
        anyhow::bail!("this target can only be tested where squall starts it: its `runs_at` is missing")
    }

    /// Whether clients connect to the node at this position, from 0. At least one node must serve them.
    fn serves_clients(&self, _position: usize) -> bool {
        true
    }

    /// How many of the last nodes no fault acts on. No partition or packet fault touches their traffic either.
    fn spared_nodes(&self) -> usize {
        0
    }

    /// Gets what local nodes need from outside, such as images. Called while the process has one thread and is still in
    /// the machine's network.
    ///
    /// # Errors
    /// An image cannot be loaded.
    #[doc(hidden)]
    fn fetch(&self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Whether clients only ask at these addresses where the server is, as with Redis Sentinel.
    fn redirects_clients(&self) -> bool {
        false
    }

    /// Warnings to print with the verdict, a sentence each. Asked at the end of a run.
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    /// The version of the server, which is recorded in the run. Asked once, after [`set_up`](Target::set_up). An error
    /// becomes a warning.
    async fn version(&self, _cluster: &Cluster) -> anyhow::Result<Option<String>> {
        Ok(None)
    }

    /// The files that it needs and this machine lacks, and how to get each. Asked when it has failed to start.
    #[doc(hidden)]
    fn missing_files(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// The number of messages that its servers have sent to each other, if it counts them. Asked at the end of a run.
    #[doc(hidden)]
    async fn messages_between_servers(&self) -> Option<u64> {
        None
    }

    /// The hosts of these nodes as the user names them, by the nodes' names: their certificates are for those.
    fn named(&self, _hosts: &[(String, String)]) {}

    /// A client prototype for an op set of [`op_sets`](Target::op_sets), connected to nothing.
    fn client(&self, op_set: &str) -> anyhow::Result<Box<dyn Client>>;

    /// The same for a run that keeps the logs of each node in `<logs>/<node>`: a client may leave its own there, as
    /// `client-<number>.log`.
    fn client_with_logs(&self, op_set: &str, _logs: &Path) -> anyhow::Result<Box<dyn Client>> {
        self.client(op_set)
    }

    /// The same for a run of this name. On a cluster that outlives runs, clients put the name into the keys that they
    /// use: else a run would read what an earlier one wrote.
    fn client_of_run(&self, op_set: &str, _run: &str, logs: &Path) -> anyhow::Result<Box<dyn Client>> {
        self.client_with_logs(op_set, logs)
    }

    /// Options (`KEY=VALUE`) that change how it works and not what it promises, those of one run each: a search for
    /// bugs draws from them.
    fn variations(&self) -> &[&[&str]] {
        &[]
    }

    /// Whether its nodes are written for one workload, so that a search for bugs must not draw others.
    fn serves_one_workload(&self) -> bool {
        false
    }

    /// Parts of the lines that its nodes log after rare events, such as a snapshot: a search for bugs has faults strike
    /// right after them.
    fn log_events(&self) -> &[&str] {
        &[]
    }

    /// Facts that guide a hunt: the system's timing, the faults that it promises to survive, and its harmless options.
    fn hunt_hints(&self) -> HuntHints {
        HuntHints::default()
    }

    /// Log lines that are crashes besides the usual ones, and exits that are none.
    fn crash_rules(&self) -> CrashRules {
        CrashRules::default()
    }

    /// Whether an option takes one of a few listed values. Such a value is no secret, whatever the option is called.
    fn is_choice(&self, _option: &str) -> bool {
        false
    }

    /// If it knows which nodes lead.
    fn primaries(&self) -> Option<&dyn Primaries> {
        None
    }

    /// If it knows when a cluster has settled after faults.
    fn settling(&self) -> Option<&dyn Settling> {
        None
    }

    /// If nodes can be added and removed.
    fn membership(&self) -> Option<&dyn Membership> {
        None
    }

    /// If it can be started with other flags than usual.
    fn flags(&self) -> Option<&dyn Flags> {
        None
    }

    /// If the one that leads can hand that over.
    fn transfer(&self) -> Option<&dyn Transfer> {
        None
    }

    /// The target's maintenance operations, if it has any.
    fn maintenance(&self) -> Option<&dyn Maintenance> {
        None
    }
}

/// A maintenance operation on one node. The operation runs when the future is polled, and ends within a time limit.
pub type MaintenanceJob = Pin<Box<dyn Future<Output = anyhow::Result<()>> + Send>>;

/// The capability to run an operator's commands, such as a compaction or a backup, on the live system.
pub trait Maintenance: Send + Sync {
    /// The names of the operations.
    fn operations(&self) -> Vec<String>;

    /// The choice of nodes on which an operation runs unless a schedule names others, such as `primaries` or `all`.
    /// `None` is one random node.
    fn default_nodes(&self, _operation: &str) -> Option<&str> {
        None
    }

    /// Prepares an operation on a node. The job borrows nothing, so that it can run while other faults are injected.
    fn run(&self, operation: &str, node: &Node) -> MaintenanceJob;
}

/// The capability to tell which nodes believe that they lead.
#[async_trait]
pub trait Primaries: Send + Sync {
    /// Names of the nodes that believe that they lead, possibly several; nodes that do not answer are not among them.
    async fn primaries(&self, cluster: &Cluster) -> Vec<String>;
}

/// The capability to tell when a cluster has settled. Nodes may answer clients while a failover is still to come, which
/// loses what was written: final reads wait until it is over.
#[async_trait]
pub trait Settling: Send + Sync {
    /// `Err` says what is still under way.
    async fn settled(&self, cluster: &Cluster) -> anyhow::Result<()>;

    /// How long the cluster must stay settled until that is believed.
    fn quiet(&self) -> Duration {
        Duration::from_secs(1)
    }
}

/// The capability to change which nodes belong.
#[async_trait]
pub trait Membership: Send + Sync {
    /// Names of the members as one node sees them.
    async fn members(&self, via: &NodeHandle) -> anyhow::Result<Vec<String>>;

    /// Adds a node by asking another.
    async fn add(&self, via: &NodeHandle, node: &NodeHandle) -> anyhow::Result<()>;

    /// Removes a node by asking another.
    async fn remove(&self, via: &NodeHandle, node: &NodeHandle) -> anyhow::Result<()>;
}

/// The capability to be started with other flags.
#[async_trait]
pub trait Flags: Send + Sync {
    /// Flags that make a difference and do no harm by themselves, to choose from: those of one start each.
    fn choices(&self) -> &[&[&str]];

    /// Starts it on a node as [`Target::start`] does, with these added to its command line.
    async fn start_with(&self, cluster: &Cluster, node: &NodeHandle, flags: &[String]) -> anyhow::Result<()>;
}

/// The capability to hand leadership over.
#[async_trait]
pub trait Transfer: Primaries {
    /// Asks the node that leads to let another one lead. Returns when it has agreed or refused, which may be before the
    /// other one leads.
    async fn transfer(&self, from: &NodeHandle, to: &NodeHandle) -> anyhow::Result<()>;
}
