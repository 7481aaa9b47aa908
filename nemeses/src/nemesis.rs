//! The nemesis trait.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use futures_util::future::join_all;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use squall_history::node_names::{FEW, order};
use squall_history::text::count;
use squall_history::{Effects, Receipt};
use squall_targets::{BroughtUp, Cluster, NodeHandle, Target};
use tokio::time::timeout;

use crate::context::Context;
use crate::injection::{Injection, nothing};
use crate::nodes::{CHOICES, NodeChoice, with_remark};
use crate::variants::{Aim, Variants};
use crate::words;

/// The time-out of a node's health check, which runs before an injection and after healing.
const HEALTH_MAX: Duration = Duration::from_millis(250);

/// The key in `measured` for each node's evidence, if there are too many nodes to list in the receipt's text.
const EVIDENCE_BY_NODE: &str = "evidence_by_node";

/// The evidence for a node on which no process was running.
pub(crate) const NO_PROCESS: &str = "no process was running";

/// Injects and heals one kind of fault across a cluster.
///
/// Planning and injecting are separate steps, so that [`Chaos`](crate::Chaos) can write the plan to the fault journal
/// before anything is changed. [`heal`](Nemesis::heal) is called afterwards even if a step fails.
///
/// ```
/// use async_trait::async_trait;
/// use squall_nemeses::{Effects, Nemesis, Plan, Receipt, Scene};
///
/// struct Hiccup;
///
/// #[async_trait]
/// impl Nemesis for Hiccup {
///     fn fault(&self) -> &str {
///         "hiccup"
///     }
///
///     fn effects(&self) -> Effects {
///         Effects::PAUSES
///     }
///
///     async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> anyhow::Result<Receipt> {
///         on.each(&plan.nodes, |node| node.inject("signal", Default::default())).await
///     }
///
///     async fn heal(&mut self, on: &Scene<'_>) -> anyhow::Result<Receipt> {
///         on.each(&on.cluster.names(), |node| node.heal("signal")).await
///     }
/// }
/// ```
#[async_trait]
pub trait Nemesis: Send {
    /// The kind of its fault: `partition`, `kill`, `pause`.
    fn fault(&self) -> &str;

    /// The operations that the nemesis handles. The defaults are `start-FAULT` and `stop-FAULT`.
    fn ops(&self) -> Ops {
        Ops::new(format!("start-{}", self.fault()), format!("stop-{}", self.fault()))
    }

    /// Whether an injection adds to the previous one, as a second kill does. If not, the previous one is healed first.
    fn stacks(&self) -> bool {
        false
    }

    /// Like [`stacks`](Nemesis::stacks), for a nemesis that can add only some plans to those in force.
    #[doc(hidden)]
    fn stacks_plan(&self, _plan: &Plan) -> bool {
        self.stacks()
    }

    /// Whether one of several injections can be ended alone, by healing all and repeating the others.
    #[doc(hidden)]
    fn heals_singly(&self) -> bool {
        false
    }

    /// Whether the fault pauses its nodes, so that other faults would have no effect on them.
    fn pauses(&self) -> bool {
        false
    }

    /// The effects of its faults. They are recorded with each fault, and decide, for example, whether a value that
    /// vanishes is a lost write and whether a crash is excused.
    ///
    /// The default is [`Effects::UNDECLARED`], with [`Effects::PAUSES`] if [`pauses`](Nemesis::pauses) says so.
    fn effects(&self) -> Effects {
        Effects::UNDECLARED | if self.pauses() { Effects::PAUSES } else { Effects::empty() }
    }

    /// Whether these settings, such as `slow-fsync=20ms`, only delay, although the nemesis can do worse.
    #[doc(hidden)]
    fn only_delays(&self, _settings: &str) -> bool {
        false
    }

    /// Like [`only_delays`](Nemesis::only_delays), for the settings in a plan. The journal records the answer.
    #[doc(hidden)]
    fn plan_only_delays(&self, _plan: &Plan) -> bool {
        false
    }

    /// The settings and targets with which a hunt tries the fault.
    #[doc(hidden)]
    fn variants(&self) -> Variants {
        Variants::on(&[Aim::Default])
    }

    /// Checks, before any node exists, that the target has what the fault needs on this many nodes.
    ///
    /// # Errors
    /// [`Unavailable`](squall_targets::Unavailable) if it lacks a capability, and another error for a mistake.
    #[doc(hidden)]
    fn check(&self, _target: &dyn Target, _nodes: usize) -> Result<()> {
        Ok(())
    }

    /// Checks, before the run begins, that the fault can be injected here. Changes nothing.
    ///
    /// # Errors
    /// [`Unavailable`](squall_targets::Unavailable) if a machine lacks something.
    async fn probe(&mut self, _on: &Scene<'_>) -> Result<()> {
        Ok(())
    }

    /// Decides what an injection with this value does, and to which nodes. Changes nothing. All randomness must come
    /// from `rng`.
    ///
    /// By default, the value is a [`NodeChoice`](crate::NodeChoice) as text, or null for a random choice.
    async fn plan(&mut self, value: &Value, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        nodes_of(value, &CHOICES, on, rng).await
    }

    /// The parameter after the colon that corresponds to this plan, without the nodes: `full`, `offset=1h+machine`.
    /// `None` if all plans have the same requirements on a machine.
    fn parameter(&self, _plan: &Plan) -> Option<String> {
        None
    }

    /// Injects the fault, and measures whether it took effect.
    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt>;

    /// Undoes all injections, including partial ones, and reports the measurements taken while they were in force.
    /// Idempotent.
    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt>;
}

/// Implements the methods that describe a nemesis, for a wrapper around the nemesis `$inner`.
macro_rules! describe_as_inner {
    ($this:ident => $inner:expr) => {
        describe_as_inner! { $this => $inner;
            fault() -> &str,
            ops() -> $crate::Ops,
            stacks() -> bool,
            stacks_plan(plan: &Plan) -> bool,
            heals_singly() -> bool,
            pauses() -> bool,
            effects() -> $crate::Effects,
            only_delays(settings: &str) -> bool,
            plan_only_delays(plan: &Plan) -> bool,
            variants() -> $crate::Variants,
            check(target: &dyn squall_targets::Target, nodes: usize) -> anyhow::Result<()>,
            parameter(plan: &Plan) -> Option<String>
        }
    };
    ($this:ident => $inner:expr; $($method:ident($($name:ident: $type:ty),*) -> $result:ty),*) => {
        $(fn $method(&$this $(, $name: $type)*) -> $result {
            $inner.$method($($name),*)
        })*
    };
}
pub(crate) use describe_as_inner;

#[async_trait]
impl Nemesis for Box<dyn Nemesis> {
    describe_as_inner!(self => **self);

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        (**self).probe(on).await
    }

    async fn plan(&mut self, value: &Value, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        (**self).plan(value, on, rng).await
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        (**self).inject(plan, on).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        (**self).heal(on).await
    }
}

/// The names of a nemesis' two operations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ops {
    /// The operation that injects. Its value describes the fault.
    pub inject: String,
    /// The operation that heals all faults of this kind.
    pub heal: String,
}

impl Ops {
    /// Operations of these names.
    pub fn new(inject: impl Into<String>, heal: impl Into<String>) -> Ops {
        Ops { inject: inject.into(), heal: heal.into() }
    }
}

/// A planned injection. The whole plan is written to the journal, and the injection depends on nothing else, so a run
/// can be replayed from its journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// A readable description: `{n1} | {n2,n3}`, `n2`.
    pub what: String,
    /// The affected nodes.
    pub nodes: Vec<String>,
    /// Further arguments that the nemesis needs for the injection.
    pub args: Value,
}

impl Plan {
    /// A fault on these nodes, described by their names.
    pub fn on(nodes: Vec<String>) -> Plan {
        Plan { what: words::nodes(&nodes), nodes, args: Value::Null }
    }
}

/// The cluster and the target that a nemesis acts on.
#[derive(Clone, Copy)]
pub struct Scene<'a> {
    /// The nodes.
    pub cluster: &'a Cluster,
    /// The system under test, used to restart nodes after a kill and to find the primaries.
    pub target: &'a dyn Target,
}

impl<'a> Scene<'a> {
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
        let names = self.cluster.names();
        let knows_primaries = self.target.primaries().is_some();
        let spec = nodes.unwrap_or_else(|| NodeChoice::random(choices, names.len(), knows_primaries, rng));
        let led = matches!(spec, NodeChoice::Primaries | NodeChoice::Followers);
        let primaries = if led { self.primaries().await } else { Vec::new() };
        let live = self.faultable().await;
        // A minority is one of the members. A name may be that of any node.
        let members = self.cluster.members().names();
        let among_members = spec.choose_live(&live, &members, &primaries, rng);
        among_members.or_else(|_| spec.choose_live(&live, &names, &primaries, rng))
    }

    /// The nodes where a fault has an effect now: the target runs there, and no other fault pauses it.
    pub(crate) async fn faultable(&self) -> Vec<String> {
        let paused = Context::current().paused;
        let free = self.cluster.nodes.iter().filter(|node| !paused.contains(node.name()));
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
        let of = |name: &String| match receipts.next_if(|(live, _)| live == name) {
            Some(bitten) => bitten,
            None => (name.clone(), Receipt::unconfirmed(NO_PROCESS)),
        };
        Ok(names.iter().map(of).collect())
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
        let (paused, mut awake) = (Context::current().paused, self.cluster.clone());
        awake.nodes.retain(|node| !paused.contains(node.name()));
        let primaries = capability.primaries(&awake).await;
        self.cluster.names().into_iter().filter(|name| primaries.contains(name)).collect()
    }
}

/// Plans a fault whose only parameter is a choice of nodes.
pub(crate) async fn nodes_of(
    value: &Value,
    choices: &[NodeChoice],
    on: &Scene<'_>,
    rng: &mut ChaCha8Rng,
) -> Result<Plan> {
    on.choose(Injection::of(value, nothing)?.nodes, choices, rng).await
}

/// The key, among the measurements of an unconfirmed receipt, that marks an effect on only some of the nodes.
#[doc(hidden)]
pub const PARTIAL: &str = "is_partial";

/// Joins the receipts of several nodes: `n1: pid 17 gone; n2: pid 12 gone`. Measurements are kept per node.
///
/// A fault on several nodes is confirmed if it took effect on all of them. If it took effect on only some, the others
/// are named first. It is pending if some receipts are pending and none has failed.
///
/// For more than a few nodes the evidence is a summary, and each node's evidence is in `measured`.
pub(crate) fn joined(receipts: Vec<(String, Receipt)>) -> Receipt {
    joined_with(receipts, Vec::new())
}

/// Like `joined`, but one node with an effect is enough. This is for faults that only affect a node that does
/// something, such as writing a file or looking up a name.
pub(crate) fn on_any(receipts: Vec<(String, Receipt)>) -> Receipt {
    let (hit, others): (Vec<_>, Vec<_>) =
        receipts.into_iter().partition(|(_, receipt)| receipt.confirmed || receipt.pending);
    if hit.is_empty() { joined(others) } else { joined_with(hit, others) }
}

/// Like `joined`, but appends the receipts of `others`, which do not affect whether the result is confirmed.
pub(crate) fn joined_with(
    mut receipts: Vec<(String, Receipt)>,
    mut others: Vec<(String, Receipt)>,
) -> Receipt {
    for receipts in [&mut receipts, &mut others] {
        receipts.sort_by(|(a, _), (b, _)| order(a).cmp(&order(b)));
    }
    let open = |receipt: &Receipt| receipt.confirmed || receipt.pending;
    let failed: Vec<&str> =
        receipts.iter().filter(|(_, receipt)| !open(receipt)).map(|(name, _)| name.as_str()).collect();
    let is_many = receipts.len() + others.len() > FEW;
    let phrases = |receipts: &[(String, Receipt)], most| match is_many {
        true => summary(receipts, most),
        false => receipts.iter().map(|(name, receipt)| format!("{name}: {}", receipt.evidence)).collect(),
    };
    let mut evidence = phrases(&receipts, 2);
    if evidence.is_empty() {
        evidence.push(NO_PROCESS.to_owned());
    }
    let is_partial = !failed.is_empty() && failed.len() < receipts.len();
    if is_partial {
        evidence.insert(0, format!("no effect on {}", words::nodes(&failed)));
    }
    evidence.extend(phrases(&others, 1));
    let sure = !receipts.is_empty() && failed.is_empty();
    let pending = sure && receipts.iter().any(|(_, receipt)| receipt.pending);
    let (mut measured, mut by_node) = (Map::new(), Map::new());
    for (name, receipt) in receipts.into_iter().chain(others) {
        by_node.insert(name.clone(), receipt.evidence.into());
        if !receipt.measured.is_empty() {
            measured.insert(name, receipt.measured.into());
        }
    }
    measured.extend(is_partial.then(|| (PARTIAL.to_owned(), true.into())));
    if is_many {
        measured.insert(EVIDENCE_BY_NODE.to_owned(), by_node.into());
    }
    Receipt { confirmed: sure && !pending, pending, evidence: evidence.join("; "), measured }
}

/// Summarizes the evidence of many nodes in at most `most` phrases. Nodes with equal evidence share a phrase, and nodes
/// where the fault had no effect come first.
fn summary(receipts: &[(String, Receipt)], most: usize) -> Vec<String> {
    let mut groups: Vec<(&Receipt, Vec<&str>)> = Vec::new();
    for (name, receipt) in receipts {
        match groups.iter_mut().find(|(known, _)| known.evidence == receipt.evidence) {
            Some((_, names)) => names.push(name),
            None => groups.push((receipt, vec![name])),
        }
    }
    groups.sort_by_key(|(receipt, names)| (receipt.confirmed || receipt.pending, usize::MAX - names.len()));
    let (shown, rest) = groups.split_at(groups.len().min(most));
    let more: usize = rest.iter().map(|(_, names)| names.len()).sum();
    let phrases =
        shown.iter().map(|(receipt, names)| format!("{}: {}", words::nodes(names), receipt.evidence));
    phrases.chain((more > 0).then(|| format!("and {}", count(more, "more node")))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_on_several_nodes_is_confirmed_if_it_took_effect_on_every_one() {
        let on = |receipts: &[Receipt]| {
            joined((1..).map(|n| format!("n{n}")).zip(receipts.iter().cloned()).collect())
        };
        let [done, not] = [Receipt::confirmed("done"), Receipt::unconfirmed("did not")];
        let unknown = Receipt::pending("who knows");
        for (receipts, confirmed, pending, evidence) in [
            (vec![], false, false, "no process was running"),
            (vec![done.clone(), done.clone()], true, false, "n1: done; n2: done"),
            (vec![not.clone()], false, false, "n1: did not"),
            (
                vec![not.clone(), done.clone(), not.clone()],
                false,
                false,
                "no effect on n1,n3; n1: did not; n2: done; n3: did not",
            ),
            (vec![done, unknown.clone()], false, true, "n1: done; n2: who knows"),
            (vec![not, unknown], false, false, "no effect on n1; n1: did not; n2: who knows"),
        ] {
            let receipt = on(&receipts);
            assert_eq!(
                (receipt.confirmed, receipt.pending, receipt.evidence.as_str()),
                (confirmed, pending, evidence)
            );
        }
    }

    #[test]
    fn the_receipt_of_many_nodes_is_short_and_keeps_the_evidence_of_each() {
        let receipt = |number: usize| match number {
            7 => Receipt::unconfirmed(NO_PROCESS),
            ..=50 => Receipt::confirmed("pid 3 gone"),
            _ => Receipt::confirmed(format!("pid {number} gone")),
        };
        let all = joined((1..=100).map(|number| (format!("n{number}"), receipt(number))).collect());
        let expected = "no effect on n7; n7: no process was running; n1..n6,n8..n50: pid 3 gone; \
                        and 50 more nodes";
        assert_eq!((all.confirmed, all.evidence.as_str()), (false, expected));
        assert_eq!(all.measured[EVIDENCE_BY_NODE]["n100"], "pid 100 gone");
    }
}
