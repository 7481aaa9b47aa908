//! Partitions of the network between nodes, or between clients and nodes.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use futures_util::future::join_all;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use squall_history::text::count;
use squall_history::{Effects, Receipt};
use squall_targets::{Cluster, NodeHandle};

use crate::entry::{Draw, Entry, Exchanged, Package, Setting, constant};
use crate::faults::{At, CutArgs, CutOptions, DROPPED_BEFORE, LOST};
use crate::grudge::{Grudge, SHAPES, Shape};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Overlap, Plan, Scene, joined};
use crate::network;
use crate::network::clients::{self, CLIENTS, Clients};
use crate::nodes::{Exchange, NodeChoice, NodeNames, with_remark};
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "partition",
    about: "Drops packets between nodes, in one direction or both, until healed. Takes one of these shapes, nodes \
            such as n1+n3, or a grudge such as {n1,n2|n3} or {n1>n2;n2<>n3}. Options follow a +: port=2380 (only that \
            port), reset (resets connections instead of dropping silently), flap=500ms/2s (alternately cuts and \
            restores). The nodes to cut off follow an @: partition:reset@primaries, partition:one-way@n1. Clients \
            still reach every node, unless clients, from-clients or to-clients takes the place of the shape: \
            partition:clients@n1 cuts n1 off from the clients only.",
    ops: ("start-partition", "stop-partition"),
    parameters: &SHAPES,
    receipt: "the cut directions as the mechanism lists them, and the connections that were reset; after \
        healing, the packets that were dropped, in how many cuts",
    mechanism: "squall's switch between local nodes; over ssh or with --network kernel, one nft set of address pairs, \
        or iptables where there is no nft. Flapping is done by the agent",
    heals: "the switch forwards again; kernel rules are removed, also when the agent exits",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let Setting { nodes: n, primaries, interval, .. } = *setting;
    let names = setting.node_names();
    let parsed = asked.parse(&names, |text| Settings::parse(text, &names));
    if let Ok(Parsed { settings: Some(Settings { clients: Some(_), .. }), injection, .. }) = parsed {
        let nemesis = Partition { needs_clients: true, ..Partition::default() };
        return Ok(Some(Package::new(nemesis, interval, constant(injection))));
    }
    ensure!(n > 1, "{n} node cannot be partitioned");
    let Parsed { settings, nodes, injection } = parsed?;
    let Settings { shape, how, .. } = settings.unwrap_or_default();
    Shape::check(shape.as_ref(), nodes.as_ref(), &names)?;
    let draw: Draw = match (&shape, nodes) {
        (None, None) => Box::new(move |rng| {
            let mut items = vec![Shape::random(n, primaries, rng).to_string()];
            items.extend(injection.settings().map(str::to_owned));
            Injection::with_settings(items.join("+"))
        }),
        _ => constant(injection),
    };
    let exchanged = shape.and_then(|shape| exchanged(shape, how, names));
    Ok(Some(Package { exchanged, ..Package::new(Partition::default(), interval, draw) }))
}

/// The partition with two nodes swapped, if its shape names nodes.
fn exchanged(shape: Shape, how: CutOptions, names: NodeNames) -> Option<Exchanged> {
    let options = if how.is_plain() { String::new() } else { how.to_string() };
    match shape {
        Shape::Nodes(nodes) => Some(Box::new(move |exchange: &Exchange| {
            let nodes = NodeChoice::exactly(exchange.nodes(&nodes), &names);
            Injection::with_settings(&options).on(nodes).shortened()
        })),
        Shape::Given { grudge, .. } => Some(Box::new(move |exchange: &Exchange| {
            let grudge = grudge.exchanged(exchange).written();
            Injection::with_settings(if options.is_empty() { grudge } else { format!("{grudge}+{options}") })
        })),
        _ => None,
    }
}

/// The text of a partition before the `@`.
#[derive(Default)]
struct Settings {
    shape: Option<Shape>,
    clients: Option<Clients>,
    how: CutOptions,
}

impl Settings {
    /// Parses `halves` or `clients`, `port=2380+reset`, or both with a `+` between them.
    fn parse(text: &str, names: &NodeNames) -> Result<Settings> {
        let (rest, clients) = Clients::split(text)?;
        let (shape, how) = CutOptions::split(&rest)?;
        ensure!(!shape.is_empty() || clients.is_some() || !how.is_plain(), "an empty partition");
        ensure!(
            shape.is_empty() || clients.is_none(),
            "a partition from the clients has no shape such as {shape}: name its nodes after an @, and write \
             from-clients or to-clients for one direction"
        );
        let shape = if shape.is_empty() { None } else { Some(Shape::parse(&shape, names)?) };
        Ok(Settings { shape, clients, how })
    }
}

/// Cuts nodes off from each other: on the switch if there is one, else on each receiver. With netfilter, resets are
/// always made on the receivers.
///
/// `start-partition` takes a [`Shape`] and [`CutOptions`] as text, such as `halves+port=2380+reset`. The default is a
/// random shape. Traffic from clients and the controller is cut only if `clients`, `from-clients` or `to-clients` takes
/// the place of the shape.
///
/// The fault is confirmed if every direction was cut both at injection and at healing, and at least one dropped
/// packets or had a connection reset. An idle direction has nothing to drop, but would not have let anything pass.
///
/// Partitions between nodes add up if they have the same options: the one filter then cuts the directions of all.
#[derive(Clone, Debug, Default)]
pub(crate) struct Partition {
    /// Whether rules may exist on the nodes, and not only on the switch.
    on_nodes: bool,
    in_force: Vec<InForce>,
    /// Whether the probe must check that the clients can be cut off.
    needs_clients: bool,
    /// Whether the current injection cuts off the clients.
    cuts_clients: bool,
}

/// A direction: from the first address to the second.
type Pair = (IpAddr, IpAddr);

/// A partition that has not been healed, with its effect so far.
#[derive(Clone, Debug)]
struct InForce {
    plan: Plan,
    /// The directions that it cuts.
    pairs: BTreeSet<Pair>,
    /// The packets that were dropped in them until the filter last changed.
    dropped: u64,
    connections_reset: u64,
}

/// The arguments in the plan of a partition.
#[derive(Serialize, Deserialize)]
struct Planned {
    grudge: Grudge,
    how: CutOptions,
}

/// The arguments in the plan of a partition between the clients and the plan's nodes. It has no grudge, from which
/// reports and hunts would conclude that nodes cannot reach each other.
#[derive(Serialize, Deserialize)]
struct PlannedForClients {
    clients: Clients,
    how: CutOptions,
}

/// The description of a partition with its options.
fn with_options(what: String, how: &CutOptions) -> String {
    if how.is_plain() { what } else { format!("{what} ({how})") }
}

#[async_trait]
impl Nemesis for Partition {
    fn fault(&self) -> &str {
        "partition"
    }

    fn effects(&self) -> Effects {
        Effects::CUTS_NETWORK
    }

    fn overlap(&self) -> Overlap {
        Overlap::AddsUnlessInConflict
    }

    fn conflicts(&self, plan: &Plan, earlier: &Plan) -> bool {
        match [plan, earlier].map(|plan| Planned::deserialize(&plan.args)) {
            [Ok(planned), Ok(earlier)] => planned.how != earlier.how,
            _ => true,
        }
    }

    fn variants(&self) -> Variants {
        let between_nodes = Variants::new(
            ["reset", "", "one-way", "flap=300ms/300ms"],
            &[Aim::Leader, Aim::Leader, Aim::Follower, Aim::Minority],
        );
        Variants { stack_settings: &["to-clients", "clients+reset"], ..between_nodes }
    }

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        let with_clients = self.needs_clients.then(|| clients::as_node(on.cluster)).transpose()?;
        let on = Scene { cluster: with_clients.as_ref().unwrap_or(on.cluster), ..*on };
        match &on.cluster.switch {
            Some(switch) => switch.probe("cut", cut(At::Switch, Vec::new(), &CutOptions::default())).await,
            None => on.probe("cut", &cut(At::Node, Vec::new(), &CutOptions::default())).await,
        }
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let names = on.exposed();
        let cluster = on.names();
        let Parsed { settings, nodes, .. } = asked.parse(&cluster, |text| Settings::parse(text, &cluster))?;
        let Settings { shape, clients, how } = settings.unwrap_or_default();
        if let Some(clients) = clients {
            let Plan { what, nodes, .. } = clients.plan(nodes, on, rng).await?;
            let what = with_options(what, &how);
            return Ok(Plan { what, nodes, args: json!(PlannedForClients { clients, how }) });
        }
        let (grudge, what) = match nodes {
            Some(nodes) => {
                let (nodes, remark) = on.pick(Some(nodes), &[], rng).await?;
                let (grudge, what) = Shape::around(shape.as_ref(), &nodes, &names, rng)?;
                (grudge, with_remark(what, remark))
            }
            None => {
                let knows = on.target.primaries().is_some();
                let shape = shape.unwrap_or_else(|| Shape::random(names.len(), knows, rng));
                let primaries = if shape == Shape::Primaries { on.primaries().await } else { Vec::new() };
                shape.draw_live(&on.faultable().await, &names, &primaries, rng)?
            }
        };
        let touched = grudge.nodes();
        Ok(Plan {
            what: with_options(what, &how),
            nodes: names.into_iter().filter(|name| touched.contains(name.as_str())).collect(),
            args: serde_json::to_value(Planned { grudge, how })?,
        })
    }

    fn parameter(&self, plan: &Plan) -> Option<String> {
        plan.args.get(CLIENTS).map(|_| CLIENTS.to_owned())
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let for_clients = PlannedForClients::deserialize(&plan.args).ok();
        let with_clients = for_clients.as_ref().map(|_| clients::as_node(on.cluster)).transpose()?;
        let on = Scene { cluster: with_clients.as_ref().unwrap_or(on.cluster), ..*on };
        self.cuts_clients = for_clients.is_some();
        let Planned { grudge, how } = match for_clients {
            Some(PlannedForClients { clients, how }) => Planned { grudge: clients.links(&plan.nodes), how },
            None => Planned::deserialize(&plan.args)?,
        };
        let pairs = addresses(&grudge, on.cluster)?;
        ensure!(!pairs.is_empty(), "the grudge cuts nothing");
        let all = self.in_force.iter().flat_map(|partition| &partition.pairs).chain(&pairs);
        let all = all.copied().collect();
        let receipt = self.cut_only(&all, &how, &on).await?;
        let connections_reset = measured(&receipt, "connections_reset");
        self.in_force.push(InForce { plan: plan.clone(), pairs, dropped: 0, connections_reset });
        Ok(receipt)
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let (mut receipt, ended) = match on.staying() {
            [] => (self.restore(on).await?, std::mem::take(&mut self.in_force)),
            staying => (dropped(0), self.keep_only(staying, on).await?),
        };
        if receipt.measured.contains_key(LOST) || !receipt.measured.contains_key("dropped") {
            return Ok(receipt);
        }
        if let Some(earlier @ 1..) = ended.iter().map(|partition| partition.dropped).max() {
            receipt = dropped(earlier + measured(&receipt, "dropped"));
        }
        // A reset connection is an effect, even if its ends send nothing more until the partition heals.
        let reset: u64 = ended.iter().map(|partition| partition.connections_reset).sum();
        if !receipt.confirmed && reset > 0 {
            receipt.confirmed = true;
            receipt.evidence += &format!(", {} reset", count(reset, "connection"));
        }
        Ok(receipt)
    }
}

impl Partition {
    /// Restores the directions that none of the `staying` partitions cuts. Returns the other partitions.
    async fn keep_only(&mut self, staying: &[Plan], on: &Scene<'_>) -> Result<Vec<InForce>> {
        let Planned { how, .. } = Planned::deserialize(&staying[0].args)?;
        let kept = self.in_force.iter().filter(|partition| staying.contains(&partition.plan));
        let pairs = kept.flat_map(|partition| &partition.pairs).copied().collect();
        self.cut_only(&pairs, &how, on).await?;
        // Two partitions may have the same plan.
        let mut ended = std::mem::take(&mut self.in_force);
        for plan in staying {
            if let Some(at) = ended.iter().rposition(|partition| partition.plan == *plan) {
                self.in_force.push(ended.remove(at));
            }
        }
        Ok(ended)
    }

    /// Moves the counts of a filter that has changed from its receipt to the partitions that were in force.
    fn note_dropped(&mut self, receipt: &mut Receipt) -> Result<()> {
        let Some(counts) = receipt.measured.remove(DROPPED_BEFORE) else { return Ok(()) };
        for (pair, packets) in Vec::<(Pair, u64)>::deserialize(counts)? {
            for partition in self.in_force.iter_mut().filter(|partition| partition.pairs.contains(&pair)) {
                partition.dropped += packets;
            }
        }
        Ok(())
    }

    /// Cuts these directions in place of those that are cut now. No packet passes in a direction that stays cut.
    async fn cut_only(
        &mut self,
        pairs: &BTreeSet<Pair>,
        how: &CutOptions,
        on: &Scene<'_>,
    ) -> Result<Receipt> {
        let switch = if how.reset { network::switch(on.cluster).await } else { on.cluster.switch.as_ref() };
        if let Some(switch) = switch {
            let mut receipt =
                switch.inject("cut", cut(At::Switch, pairs.iter().copied().collect(), how)).await?;
            self.note_dropped(&mut receipt)?;
            return Ok(receipt);
        }
        self.on_nodes = true;
        let earlier = self.in_force.iter().flat_map(|partition| &partition.pairs);
        let changing = earlier.chain(pairs).copied().collect();
        let receivers = on.cluster.only(|node| !received_by(node, &changing).is_empty()).names();
        let mut receipts = on
            .receipts(&receivers, |node| node.inject("cut", cut(At::Node, received_by(node, pairs), how)))
            .await?;
        for (_, receipt) in &mut receipts {
            self.note_dropped(receipt)?;
        }
        let directions = sum(&receipts, "directions");
        let reset = sum(&receipts, "connections_reset");
        let mut receipt = joined(receipts);
        if receipt.confirmed {
            receipt.evidence =
                format!("{} cut on {}", count(directions, "direction"), clients::counted(&receivers));
        }
        if how.reset {
            receipt.evidence += &format!(", {} reset", count(reset, "connection"));
        }
        receipt.measured = Map::new();
        Ok(receipt.with("directions", directions).with("connections_reset", reset))
    }

    async fn restore(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let with_clients = self.cuts_clients.then(|| clients::as_node(on.cluster)).transpose()?;
        let cluster = with_clients.as_ref().unwrap_or(on.cluster);
        let switch = cluster.switch.as_ref();
        if let Some(switch) = switch
            && !self.on_nodes
        {
            return switch.heal("cut").await;
        }
        // Heal everywhere, because a failed injection may have reached any node.
        let calls = cluster
            .nodes
            .iter()
            .chain(switch)
            .map(async |node: &NodeHandle| Ok((node.name().to_owned(), node.heal("cut").await?)));
        let receipts: Vec<(String, Receipt)> = join_all(calls).await.into_iter().collect::<Result<_>>()?;
        self.on_nodes = false;
        self.cuts_clients = false;
        // Some rules vanished early, and it is unknown for how long those directions were open.
        let lost: Vec<(String, Receipt)> =
            receipts.iter().filter(|(_, receipt)| receipt.measured.contains_key(LOST)).cloned().collect();
        if !lost.is_empty() {
            return Ok(joined(lost));
        }
        Ok(dropped(sum(&receipts, "dropped")))
    }
}

/// The receipt of a partition that has dropped this many packets.
fn dropped(packets: u64) -> Receipt {
    let receipt = match packets {
        0 => Receipt::unconfirmed("no packet was dropped"),
        _ => Receipt::confirmed(format!("{} dropped", count(packets, "packet"))),
    };
    receipt.with("dropped", packets)
}

fn cut(at: At, pairs: Vec<Pair>, how: &CutOptions) -> Value {
    json!(CutArgs { at, pairs, how: how.clone() })
}

/// The directions that end at this node.
fn received_by(node: &NodeHandle, pairs: &BTreeSet<Pair>) -> Vec<Pair> {
    pairs.iter().filter(|(_, to)| node.node.ips().any(|ip| ip == *to)).copied().collect()
}

/// The directions to cut, for each address that the nodes have.
fn addresses(grudge: &Grudge, cluster: &Cluster) -> Result<BTreeSet<Pair>> {
    let mut pairs = BTreeSet::new();
    for (from, to) in grudge.pairs() {
        let from = &cluster.node(from).with_context(|| format!("there is no node {from}"))?.node;
        let to = &cluster.node(to).with_context(|| format!("there is no node {to}"))?.node;
        for to in to.ips() {
            pairs.extend(from.ips().filter(|from| from.is_ipv4() == to.is_ipv4()).map(|from| (from, to)));
        }
    }
    Ok(pairs)
}

fn sum(receipts: &[(String, Receipt)], what: &str) -> u64 {
    receipts.iter().map(|(_, receipt)| measured(receipt, what)).sum()
}

fn measured(receipt: &Receipt, what: &str) -> u64 {
    receipt.measured.get(what).and_then(Value::as_u64).unwrap_or(0)
}
