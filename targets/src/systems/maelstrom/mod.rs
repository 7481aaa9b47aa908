//! Nodes that speak [Maelstrom](https://github.com/jepsen-io/maelstrom)'s protocol on their standard input and output.
//! They run unchanged: a relay on each node carries their messages over the network of the cluster.

mod attendant;
mod client;
mod datagrams;
mod latency;
mod loss;
mod message;
mod peer;
mod record;
mod relay;
mod services;
mod topology;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use squall_history::parallel::Locked;
use squall_workloads::{Client, Node};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::attendant::{Line, Network};
use self::client::Clients;
use self::latency::Latency;
use self::loss::Loss;
use self::message::node_id;
pub use self::relay::MaelstromNode;
use crate::agent::Spawn;
use crate::clients::timeouts::Timeouts;
use crate::cluster::{Cluster, NodeHandle};
use crate::interface::{Facts, RunContext, Target, TargetOptions};

/// The target's name, and that of the hidden sub-command which a node runs.
pub const NAME: &str = "maelstrom";

/// The key and the description of each option.
pub const OPTIONS: &[(&str, &str)] = &[
    ("bin", "the program of a node; must be given"),
    ("arg", "an argument for it; may be repeated"),
    ("loss", "probability that a message between nodes is lost, such as 10%"),
    ("latency", "mean delay of a message between servers, such as 100ms; none by default"),
    ("latency-dist", "distribution of that delay: constant, uniform or exponential"),
    ("topology", "neighbours that broadcast suggests: grid, line, total, tree2, tree3 or tree4"),
];

/// The network names of the services that nodes can call.
const SERVICES: [&str; 4] = ["lin-kv", "seq-kv", "lww-kv", "lin-tso"];

/// How long the program of a node may take to answer `init`.
const READY_MAX: Duration = Duration::from_secs(30);

const RETRY: Duration = Duration::from_millis(20);

/// A system whose nodes speak Maelstrom's protocol.
pub struct Maelstrom {
    argv: Vec<String>,
    topology: String,
    network: Arc<Network>,
    clients: Arc<AtomicU64>,
    timeouts: Mutex<Timeouts>,
    /// The controller's tasks, one per node.
    attending: Mutex<JoinSet<()>>,
}

impl Maelstrom {
    /// Builds the target from the options in [`OPTIONS`].
    ///
    /// # Errors
    /// If `bin` is missing, the topology is unknown, `loss` is not a probability, or the latency is malformed.
    pub fn new(options: &TargetOptions) -> Result<Maelstrom> {
        let Some(bin) = options.last("bin") else {
            bail!("maelstrom needs the program of a node: -o bin=./node");
        };
        let topology = match options.last("topology").unwrap_or(topology::NAMES[0]) {
            "tree" => "tree2",
            name => name,
        };
        if !topology::NAMES.contains(&topology) {
            bail!(squall_history::Unknown::new("topology", topology, topology::NAMES));
        }
        // Nodes start in another folder, so use an absolute path. A path that is missing here may exist on ssh nodes.
        let bin =
            std::fs::canonicalize(bin).map_or_else(|_| bin.to_owned(), |path| path.display().to_string());
        let loss = Loss::parse(options.last("loss").unwrap_or("0"))?;
        let latency = Latency::parse(options.last("latency"), options.last("latency-dist"))?;
        Ok(Maelstrom {
            argv: std::iter::once(bin).chain(options.all("arg").map(str::to_owned)).collect(),
            topology: topology.to_owned(),
            network: Arc::new(Network::new(loss, latency)),
            clients: Arc::new(AtomicU64::new(1)),
            timeouts: Mutex::default(),
            attending: Mutex::default(),
        })
    }

    /// Makes the first connection to a node's relay. `None` if the node's processes have exited.
    async fn reach(&self, node: &NodeHandle) -> Result<Option<Line>> {
        let deadline = Instant::now() + READY_MAX;
        loop {
            match Line::to(&node.node).await {
                Ok(line) => return Ok(Some(line)),
                Err(_) if node.has_ended().await? => return Ok(None),
                Err(error) if Instant::now() > deadline => {
                    return Err(error).with_context(|| format!("{} cannot be reached", node.name()));
                }
                Err(_) => sleep(RETRY).await,
            }
        }
    }
}

#[async_trait]
impl Target for Maelstrom {
    fn op_sets(&self) -> &[&str] {
        client::OP_SETS
    }

    fn serves_one_workload(&self) -> bool {
        true
    }

    fn configure(&self, run: &RunContext) -> Result<()> {
        run.refuse_endpoints()?;
        self.network.seed(run.seed);
        *self.timeouts.locked() = Timeouts::of_run(run.op_timeout);
        Ok(())
    }

    /// Unique ids need no messages, and other challenges only those to services.
    fn facts(&self) -> Facts {
        Facts { may_be_silent: true, ..Facts::default() }
    }

    async fn messages_between_servers(&self) -> Option<u64> {
        self.network.messages_between_servers().await.ok()
    }

    async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> Result<()> {
        let nodes =
            cluster.nodes.iter().map(|handle| format!("{}={}", node_id(handle.name()), handle.node.ip));
        let nodes: Vec<String> = nodes.collect();
        let mut argv = ["squall", NAME, "--id", &node_id(node.name()), "--cluster", &nodes.join(","), "--"]
            .map(str::to_owned)
            .to_vec();
        argv.extend(self.argv.iter().cloned());
        node.spawn(Spawn::new(NAME, argv)).await.map(drop)
    }

    /// Connects to all nodes before any program gets `init`, because a program's first messages
    /// would otherwise be lost.
    async fn unite(&self, cluster: &Cluster) -> Result<()> {
        self.network.set_nodes(cluster.nodes.iter().map(|handle| handle.node.clone()).collect());
        let mut reached: Vec<(Node, Line)> = Vec::new();
        for node in &cluster.nodes {
            // The readiness check reports an exited node later, together with its log.
            let Some(line) = self.reach(node).await? else { return Ok(()) };
            reached.push((node.node.clone(), line));
        }
        let mut attending = self.attending.locked();
        for (node, line) in reached {
            let network = self.network.clone();
            attending.spawn(async move { network.attend(node, Some(line)).await });
        }
        Ok(())
    }

    /// The workloads already pause for ten seconds before their final reads, as Maelstrom's do.
    fn eventually_within(&self) -> Duration {
        Duration::from_secs(20)
    }

    fn ready_within(&self) -> Duration {
        READY_MAX
    }

    async fn ready(&self, node: &NodeHandle) -> Result<()> {
        self.network.ready(&node.node).await.with_context(|| format!("{} is not ready", node.name()))
    }

    async fn occupied(&self, node: &NodeHandle) -> Option<String> {
        Line::to(&node.node).await.ok().map(|_| format!("port {}", message::PORT))
    }

    fn client(&self, op_set: &str) -> Result<Box<dyn Client>> {
        let names: Vec<String> = self.network.nodes().into_iter().map(|node| node_id(&node.name)).collect();
        Ok(client::client(Clients {
            op_set: op_set.to_owned(),
            network: self.network.clone(),
            topology: topology::neighbours(&self.topology, &names),
            next: self.clients.clone(),
            commits: Mutex::default(),
            timeouts: *self.timeouts.locked(),
        }))
    }
}
