//! The cluster, the target and the state of the run, as a nemesis sees them.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use rand_chacha::ChaCha8Rng;
use serde_json::{Map, Value};
use squall_history::Receipt;
use squall_history::node_names::FEW;
use squall_targets::{BroughtUp, Cluster, NodeHandle, Target};
use tokio::sync::watch;
use tokio::time::timeout;

use super::plan::Plan;
use super::receipts::{NO_PROCESS, joined};
use super::skip::Skip;
use crate::injection::Injection;
use crate::nodes::{NodeChoice, NodeNames, known, others, with_remark};

/// The time-out of a node's health check, which runs before an injection and after healing.
const HEALTH_MAX: Duration = Duration::from_millis(250);

/// The state of the run when an operation of a nemesis begins.
#[derive(Default)]
pub(crate) struct Context {
    /// The nodes that are paused by faults.
    pub(crate) paused: BTreeSet<String>,
    /// While a fault is planned, the nodes that are exempt from it.
    pub(crate) exempt: Vec<String>,
    /// While faults are healed, the plans of those of their kind that stay in force.
    pub(crate) staying: Vec<Plan>,
    /// Whether a fault hinders the cluster, or is being injected at the same time.
    pub(crate) is_disturbed: bool,
    /// Turns true when the run is told to stop.
    pub(crate) stop: Option<watch::Receiver<bool>>,
}

static NO_FAULT: Context = Context {
    paused: BTreeSet::new(),
    exempt: Vec::new(),
    staying: Vec::new(),
    is_disturbed: false,
    stop: None,
};

/// The cluster and the target that a nemesis acts on.
#[derive(Clone, Copy)]
pub struct Scene<'a> {
    /// The nodes.
    pub cluster: &'a Cluster,
    /// The system under test, used to restart nodes after a kill and to find the primaries.
    pub target: &'a dyn Target,
    pub(crate) context: &'a Context,
}

impl<'a> Scene<'a> {
    /// A cluster in which no fault is in force.
    pub fn new(cluster: &'a Cluster, target: &'a dyn Target) -> Scene<'a> {
        Scene { cluster, target, context: &NO_FAULT }
    }

    /// The names by which a fault may choose nodes.
    pub(crate) fn names(&self) -> NodeNames {
        NodeNames::new(self.cluster.names(), self.cluster.nodes.len())
    }

    /// The nodes on which the fault that is being planned may act.
    pub(crate) fn exposed(&self) -> Vec<String> {
        others(&self.context.exempt, &self.cluster.names())
    }

    /// Whether no other fault is in force.
    pub(crate) fn is_calm(&self) -> bool {
        !self.context.is_disturbed
    }

    /// While faults are healed, the plans of those of their kind that stay in force.
    pub(crate) fn staying(&self) -> &'a [Plan] {
        &self.context.staying
    }

    /// Whether a fault of the kind that is being healed stays in force on this node.
    pub(crate) fn stays_on(&self, node: &String) -> bool {
        self.staying().iter().any(|plan| plan.nodes.contains(node))
    }

    /// The nodes among `touched` on which the healing leaves no fault of its kind.
    pub(crate) fn ending<'n>(&self, touched: impl IntoIterator<Item = &'n String>) -> Vec<String> {
        touched.into_iter().filter(|node| !self.stays_on(node)).cloned().collect()
    }

    /// Completes when the run is told to stop, and never if nobody can tell it to.
    pub(crate) async fn stopped(&self) {
        if let Some(mut stop) = self.context.stop.clone()
            && stop.wait_for(|&stop| stop).await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }

    /// Plans a fault whose only parameter is a choice of nodes.
    pub(crate) async fn choose_as_asked(
        &self,
        asked: &Injection,
        choices: &[NodeChoice],
        rng: &mut ChaCha8Rng,
    ) -> Result<Plan> {
        let nodes = asked.parse_nodes(&self.names())?.nodes;
        self.choose(nodes, choices, rng).await
    }

    /// Whether the cluster has more than a few nodes.
    pub(crate) fn is_large(&self) -> bool {
        self.cluster.nodes.len() > FEW
    }

    /// Scales a small cluster's time limit to this cluster: doubled up to 50 nodes, tripled up to 100.
    pub(crate) fn scaled(&self, limit: Duration) -> Duration {
        if self.is_large() { limit * (1 + self.cluster.nodes.len().div_ceil(50) as u32) } else { limit }
    }

    /// Plans a fault on `nodes`, or else on a random choice from `choices`.
    pub(crate) async fn choose(
        &self,
        nodes: Option<NodeChoice>,
        choices: &[NodeChoice],
        rng: &mut ChaCha8Rng,
    ) -> Result<Plan> {
        let (nodes, remark) = self.pick(nodes, choices, rng).await?;
        let plan = Plan::on(nodes);
        Ok(Plan { what: with_remark(plan.what, remark), ..plan })
    }

    /// Resolves `nodes`, or else a random choice from `choices`. Also returns a remark if a fallback was used.
    pub(crate) async fn pick(
        &self,
        nodes: Option<NodeChoice>,
        choices: &[NodeChoice],
        rng: &mut ChaCha8Rng,
    ) -> Result<(Vec<String>, Option<&'static str>)> {
        let (names, exempt) = (self.exposed(), &self.context.exempt);
        ensure!(exempt.is_empty() || !names.is_empty(), Skip::exempt(exempt));
        let knows_primaries = self.target.primaries().is_some();
        let spec = nodes.unwrap_or_else(|| NodeChoice::random(choices, names.len(), knows_primaries, rng));
        if let NodeChoice::Nodes(words) = &spec
            && !exempt.is_empty()
        {
            let named = known(words, &self.cluster.names())?;
            let chosen = others(exempt, &named);
            ensure!(!chosen.is_empty(), Skip::exempt(&named));
            return Ok((chosen, None));
        }
        let led = matches!(spec, NodeChoice::Primaries | NodeChoice::Followers);
        let primaries = if led { self.primaries().await } else { Vec::new() };
        let live = self.faultable().await;
        let members = others(exempt, &self.cluster.members().names());
        // A minority is one of the members. A name or a number may be that of any node.
        if !matches!(spec, NodeChoice::Nodes(_))
            && let Ok(chosen) = spec.choose_live(&live, &members, &primaries, rng)
        {
            return Ok(chosen);
        }
        spec.choose_live(&live, &names, &primaries, rng)
    }

    /// The nodes where a fault has an effect now: the target runs there, and no other fault pauses it.
    pub(crate) async fn faultable(&self) -> Vec<String> {
        let Context { paused, exempt, .. } = self.context;
        let free = self.cluster.nodes.iter().filter(|node| !paused.contains(node.name()));
        let free = free.filter(|node| !exempt.contains(&node.node.name));
        let live = free.map(async |node| {
            let runs = node.pids().await.is_ok_and(|pids| !pids.is_empty());
            runs.then(|| node.name().to_owned())
        });
        join_all(live).await.into_iter().flatten().collect()
    }

    /// Runs `act` on these nodes concurrently and joins the receipts. The result is confirmed if it is confirmed on
    /// every node. An error on one node does not cancel the others.
    pub async fn each<F>(&self, names: &[String], act: impl Fn(&'a NodeHandle) -> F) -> Result<Receipt>
    where
        F: Future<Output = Result<Receipt>>,
    {
        Ok(joined(self.receipts(names, act).await?))
    }

    /// Like `each`, but acts only on nodes with a running process; the others get an unconfirmed receipt. Adds the live
    /// nodes to `touched` before acting.
    pub(crate) async fn each_live<F>(
        &self,
        names: &[String],
        touched: &mut BTreeSet<String>,
        act: impl Fn(&'a NodeHandle) -> F,
    ) -> Result<Receipt>
    where
        F: Future<Output = Result<Receipt>>,
    {
        Ok(joined(self.live_receipts(names, touched, act).await?))
    }

    /// Like `each_live`, but returns each node's receipt.
    pub(crate) async fn live_receipts<F>(
        &self,
        names: &[String],
        touched: &mut BTreeSet<String>,
        act: impl Fn(&'a NodeHandle) -> F,
    ) -> Result<Vec<(String, Receipt)>>
    where
        F: Future<Output = Result<Receipt>>,
    {
        let live = self.live(names).await?;
        touched.extend(live.iter().cloned());
        let mut receipts = self.receipts(&live, act).await?.into_iter().peekable();
        let mut all = Vec::new();
        for name in names {
            let of_live_node = receipts.next_if(|(live, _)| live == name);
            all.push(of_live_node.unwrap_or_else(|| (name.clone(), Receipt::unconfirmed(NO_PROCESS))));
        }
        Ok(all)
    }

    /// Runs `act` on these nodes concurrently, and returns each node's receipt.
    pub(crate) async fn receipts<F>(
        &self,
        names: &[String],
        act: impl Fn(&'a NodeHandle) -> F,
    ) -> Result<Vec<(String, Receipt)>>
    where
        F: Future<Output = Result<Receipt>>,
    {
        let mut nodes = Vec::new();
        for name in names {
            nodes.push(self.cluster.node(name).with_context(|| format!("there is no node {name}"))?);
        }
        let done = join_all(nodes.into_iter().map(act)).await;
        names.iter().cloned().zip(done).map(|(name, receipt)| Ok((name, receipt?))).collect()
    }

    /// Checks that every node supports this kind of fault with these arguments.
    pub async fn probe(&self, fault: &str, args: &Value) -> Result<()> {
        join_all(self.cluster.nodes.iter().map(|node| node.probe(fault, args.clone())))
            .await
            .into_iter()
            .collect()
    }

    /// The nodes among `names` that have a running process. A fault has no effect on the others.
    pub async fn live(&self, names: &[String]) -> Result<Vec<String>> {
        let asked = names.iter().map(async |name| {
            let node = self.cluster.node(name).with_context(|| format!("there is no node {name}"))?;
            Ok((!node.pids().await?.is_empty()).then(|| name.clone()))
        });
        join_all(asked).await.into_iter().filter_map(Result::transpose).collect()
    }

    /// Starts the target on a node where it should run and does not: see [`bring_up`](squall_targets::bring_up).
    pub async fn bring_up(&self, node: &NodeHandle) -> Result<BroughtUp> {
        squall_targets::bring_up(self.target, self.cluster, node).await
    }

    /// The nodes that do not answer clients now, and why. Takes no longer than [`HEALTH_MAX`], scaled. The `paused`
    /// nodes are not asked, because waiting for them would delay the next fault.
    pub(crate) async fn down(&self, paused: &BTreeSet<String>) -> Map<String, Value> {
        let limit = self.scaled(HEALTH_MAX);
        let asked = self.cluster.nodes.iter().map(|node| async move {
            if paused.contains(node.name()) {
                return Some((node.name().to_owned(), Value::from("it is paused")));
            }
            let why = match timeout(limit, self.target.ready(node)).await {
                Ok(Ok(())) => return None,
                Ok(Err(error)) => format!("{error:#}"),
                Err(_) => format!("no answer within {} ms", limit.as_millis()),
            };
            Some((node.name().to_owned(), Value::from(why)))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// The nodes that report themselves as leader, in cluster order. Empty if the target cannot report leaders.
    pub async fn primaries(&self) -> Vec<String> {
        let Some(capability) = self.target.primaries() else {
            return Vec::new();
        };
        // Skip paused nodes: a request to them would only time out.
        let mut awake = self.cluster.clone();
        awake.nodes.retain(|node| !self.context.paused.contains(node.name()));
        let primaries = capability.primaries(&awake).await;
        self.exposed().into_iter().filter(|name| primaries.contains(name)).collect()
    }
}
