//! Packet faults: delay, loss, duplication, reordering, corruption and rate limits.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use squall_history::{Effects, Receipt, node_names};

use crate::entry::{Entry, Package, Setting, given_or};
use crate::faults::{CORRUPT, CutOptions, Flow, PORTS, PacketArgs, Profile, SwitchPackets};
use crate::injection::{Injection, Place};
use crate::nemesis::{Nemesis, Overlap, Plan, Scene, joined, joined_with};
use crate::network::clients::{self, CLIENTS, Clients};
use crate::nodes::{CHOICES, NodeChoice, NodeNames, others};
use crate::presets::Presets;
use crate::variants::{Aim, Variants};
use crate::{network, words};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "packets",
    about: "Delays, drops, duplicates, reorders, corrupts or rate-limits packets between some nodes and the others. \
            Takes one of these profiles, optionally extended as in packets:loss+rate=1mbit, or custom settings such as \
            packets:delay=50ms+loss=5%, and after an @ the nodes: packets:loss@one for all that they send and receive, \
            packets:loss@n1>n2+n3 for one direction, packets:loss@one<>rest for both. +port=5432 limits the fault to \
            one port. +clients, +from-clients or +to-clients moves it to the links between the clients and the nodes: \
            packets:delay=200ms+clients@n1.",
    ops: ("start-packets", "stop-packets"),
    parameters: PRESETS.known,
    receipt: "the senders whose packets are affected, and the mechanism; after healing, how many packets were lost, \
              delayed (and for how long), duplicated or corrupted",
    mechanism: "squall's switch between local nodes; over ssh or with --network kernel, tc netem on the receiver, or a \
                netfilter queue (iptables) if the kernel lacks netem, and for corruption or single ports",
    heals: "held packets are released; kernel rules are removed, also when the agent exits",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let names = setting.node_names();
    let (settings, injection) = asked.decide(&names, Settings::parse)?;
    let Settings { profile, clients, ports } = settings.unwrap_or_default();
    let needs_clients = clients.is_some();
    ensure!(setting.nodes > 1 || needs_clients, "packet faults need at least 2 nodes, not {}", setting.nodes);
    match injection.nodes() {
        Some(place) if needs_clients => drop(nodes_for_clients(place, &names)?),
        Some(place) => drop(Between::of(place, &names)?),
        None => {}
    }
    let draw = given_or(injection, |rng| PRESETS.random(rng));
    let needs_queue = !ports.is_empty() || profile.is_some_and(|profile| profile.corrupt > 0.0);
    Ok(Some(Package::new(
        Packets { needs_queue, needs_clients, ..Packets::default() },
        setting.interval,
        draw,
    )))
}

/// The named profiles, each with its settings as text.
pub(crate) const PRESETS: Presets = Presets {
    noun: "profile",
    known: &[
        ("delay", "delay=50ms+jitter=10ms"),
        ("jitter", "delay=60ms+normal-jitter=40ms"),
        ("loss", "loss=20%"),
        ("burst", "loss=20%+burst=75%"),
        ("gilbert", "gilbert=2%/20%"),
        ("duplicate", "duplicate=30%"),
        ("reorder", "delay=30ms+reorder=30%"),
        ("corrupt", "corrupt=10%"),
        ("slow", "rate=256kbit"),
    ],
    such_as: "delay=50ms+loss=5%",
};

/// Delays, drops, duplicates, reorders, corrupts or rate-limits the packets between some nodes and the others. Traffic
/// from clients and the controller is affected only with the setting `clients`, `from-clients` or `to-clients`.
///
/// `start-packets` takes a preset or a [`Profile`] as text, optionally with a [`NodeChoice`](crate::NodeChoice), as in
/// `loss=5%@one`. `loss=5%@n1>n2+n3` selects one direction between two choices of nodes, and `@one<>rest` both. The
/// defaults are a random preset and random nodes.
///
/// The fault is confirmed if it affected the incoming packets of every chosen node or, for explicit directions, of
/// every receiver. Several injections add up.
#[derive(Clone, Debug, Default)]
pub(crate) struct Packets {
    /// The injections in force between nodes, and between clients and nodes.
    among_nodes: InForce,
    with_clients: InForce,
    /// Whether corruption or ports were explicitly requested, which netem does not support.
    needs_queue: bool,
    /// Whether the probe must check that the packets of clients can be shaped.
    needs_clients: bool,
    /// Whether corruption is unavailable in this environment.
    never_corrupts: bool,
    /// Whether the packets between nodes pass through the switch.
    has_switch: bool,
    /// The injections that have outlasted another, each with the effect that was confirmed until then.
    confirmed: Vec<(Plan, Receipt)>,
}

/// The packet fault of each direction, keyed by receiver and then by sender.
pub(crate) type Flows = BTreeMap<String, BTreeMap<String, Profile>>;

/// The packet faults that one mechanism applies.
#[derive(Clone, Debug, Default)]
struct InForce {
    /// For each receiver, the sum of its flows and the ports to which they are limited.
    receivers: BTreeMap<String, (BTreeMap<String, Profile>, Vec<u16>)>,
    /// The nodes on which the faults must have an effect to be confirmed.
    asked: Vec<String>,
}

impl InForce {
    /// Whether a fault can be added. A receiver has only one list of ports.
    fn admits(&self, planned: &Planned) -> bool {
        planned.flows.keys().filter_map(|to| self.receivers.get(to)).all(|(_, ports)| *ports == planned.ports)
    }

    async fn add(&mut self, mut planned: Planned, on: &Scene<'_>) -> Result<Receipt> {
        for (to, senders) in &mut planned.flows {
            let (sum, ports) = self.receivers.entry(to.clone()).or_default();
            for (from, &profile) in &*senders {
                sum.entry(from.clone())
                    .and_modify(|earlier| *earlier = earlier.and(profile))
                    .or_insert(profile);
            }
            senders.clone_from(sum);
            ports.clone_from(&planned.ports);
        }
        shape("packets", planned, &mut self.asked, on).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let receipt = heal("packets", &mut self.asked, on).await?;
        self.receivers.clear();
        Ok(receipt)
    }
}

/// The text of a packet fault before the `@`.
#[derive(Default)]
struct Settings {
    profile: Option<Profile>,
    clients: Option<Clients>,
    ports: Vec<u16>,
}

impl Settings {
    /// Parses `loss=5%+clients+port=5432`, or any part of it.
    fn parse(text: &str) -> Result<Settings> {
        let (rest, clients) = Clients::split(text)?;
        let (ports, rest): (Vec<&str>, Vec<&str>) =
            rest.split('+').partition(|item| item.starts_with("port="));
        let CutOptions { ports, .. } = ports.join("+").parse()?;
        let rest = rest.join("+");
        let is_open = rest.is_empty() && (clients.is_some() || !ports.is_empty());
        Ok(Settings { profile: (!is_open).then(|| PRESETS.parse(&rest)).transpose()?, clients, ports })
    }
}

/// The packets that a fault applies to.
enum Between {
    /// Packets between these nodes and all others, in both directions.
    Around(NodeChoice),
    /// Packets from `from` to `to`. One side may be `None`, for all other nodes. `both` adds the reverse direction.
    Two { from: Option<NodeChoice>, to: Option<NodeChoice>, both: bool },
}

impl Between {
    /// The packets of a place, which must select some in this cluster.
    fn of(place: &Place, names: &NodeNames) -> Result<Between> {
        let Place::Links { from, to, both } = place else { return Ok(Between::Around(place.choice(names)?)) };
        ensure!(
            from.is_some() || to.is_some(),
            "`rest` is all nodes but those of the other side, so only one side can be `rest`"
        );
        let from = from.as_ref().map(|side| side.resolved(names)).transpose()?;
        let to = to.as_ref().map(|side| side.resolved(names)).transpose()?;
        if let (Some(NodeChoice::Nodes(from)), Some(NodeChoice::Nodes(to))) = (&from, &to) {
            let has_link = from.iter().any(|from| to.iter().any(|to| from != to));
            ensure!(has_link, "no packets travel from {} to {}", from.join("+"), to.join("+"));
        }
        Ok(Between::Two { from, to, both: *both })
    }
}

/// The nodes whose links to the clients a fault acts on.
fn nodes_for_clients(place: &Place, names: &NodeNames) -> Result<NodeChoice> {
    ensure!(
        !matches!(place, Place::Links { .. }),
        "a fault on the packets of clients takes nodes, not directions: write from-clients or to-clients"
    );
    place.choice(names)
}

/// Plans a fault on these packets, or else around a random choice of nodes.
async fn among_nodes(
    profile: Profile,
    between: Option<Between>,
    on: &Scene<'_>,
    rng: &mut ChaCha8Rng,
) -> Result<Plan> {
    let choice = match between {
        Some(Between::Two { from, to, both }) => {
            let (flows, what) = directed(profile, (from, to, both), on, rng).await?;
            return planned(flows, Vec::new(), what, on, rng);
        }
        Some(Between::Around(choice)) => Some(choice),
        None => None,
    };
    let Plan { what, nodes, .. } = on.choose(choice, &CHOICES, rng).await?;
    let flows = around(&nodes, &on.exposed(), profile);
    planned(flows, nodes, format!("{profile} around {what}"), on, rng)
}

/// The flows of a profile from some nodes to others, with a description.
async fn directed(
    profile: Profile,
    (from, to, both): (Option<NodeChoice>, Option<NodeChoice>, bool),
    on: &Scene<'_>,
    rng: &mut ChaCha8Rng,
) -> Result<(Flows, String)> {
    let names = on.exposed();
    let live = on.faultable().await;
    let primaries = on.primaries().await;
    let mut sides = [None, None];
    for (nodes, side) in sides.iter_mut().zip([from, to]) {
        if let Some(side) = side {
            *nodes = Some(side.choose_live(&live, &names, &primaries, rng)?.0);
        }
    }
    let [senders, receivers] = sides;
    let senders = senders.unwrap_or_else(|| others(receivers.as_deref().unwrap_or_default(), &names));
    let receivers = receivers.unwrap_or_else(|| others(&senders, &names));
    let mut flows = Flows::new();
    for (from, to) in senders.iter().flat_map(|from| receivers.iter().map(move |to| (from, to))) {
        if from == to {
            continue;
        }
        flows.entry(to.clone()).or_default().insert(from.clone(), profile);
        if both {
            flows.entry(from.clone()).or_default().insert(to.clone(), profile);
        }
    }
    let sign = if both { "<>" } else { ">" };
    Ok((flows, format!("{profile}, {}{sign}{}", words::set(&senders), words::set(&receivers))))
}

/// The arguments in the plan of a packet fault.
#[derive(Serialize, Deserialize)]
struct Planned {
    seed: u64,
    flows: Flows,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    around: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    ports: Vec<u16>,
}

impl Planned {
    /// The flows of a plan, and whether they are between clients and nodes.
    fn of(plan: &Plan) -> Result<(Planned, bool)> {
        let Ok(PlannedForClients { seed, clients, profile, ports }) =
            PlannedForClients::deserialize(&plan.args)
        else {
            return Ok((Planned::deserialize(&plan.args)?, false));
        };
        let mut flows = Flows::new();
        for (from, to) in clients.links(&plan.nodes).pairs() {
            flows.entry(to.to_owned()).or_default().insert(from.to_owned(), profile);
        }
        Ok((Planned { seed, flows, around: Vec::new(), ports }, true))
    }
}

/// The arguments in the plan of a packet fault between the clients and the plan's nodes.
#[derive(Serialize, Deserialize)]
struct PlannedForClients {
    seed: u64,
    clients: Clients,
    profile: Profile,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    ports: Vec<u16>,
}

/// Whether a profile has a delay and nothing else. A rate limit is more, since a full queue drops packets.
fn is_delay(profile: Profile) -> bool {
    let Profile { delay_ms, jitter_ms, spread, .. } = profile;
    delay_ms + jitter_ms > 0.0 && profile == Profile { delay_ms, jitter_ms, spread, ..Profile::default() }
}

/// The flows that apply `profile` between `nodes` and all other nodes, in both directions.
fn around(nodes: &[String], names: &[String], profile: Profile) -> Flows {
    let mut flows = Flows::new();
    for to in names {
        for from in names.iter().filter(|from| *from != to && (nodes.contains(from) || nodes.contains(to))) {
            flows.entry(to.clone()).or_default().insert(from.clone(), profile);
        }
    }
    flows
}

#[async_trait]
impl Nemesis for Packets {
    fn fault(&self) -> &str {
        "packets"
    }

    fn effects(&self) -> Effects {
        Effects::DEGRADES_NETWORK
    }

    fn only_delays(&self, settings: &str) -> bool {
        Settings::parse(settings).is_ok_and(|settings| settings.profile.is_some_and(is_delay))
    }

    fn plan_only_delays(&self, plan: &Plan) -> bool {
        Planned::of(plan).is_ok_and(|(planned, _)| {
            planned.flows.into_values().flat_map(BTreeMap::into_values).all(is_delay)
        })
    }

    fn overlap(&self) -> Overlap {
        Overlap::Adds
    }

    fn conflicts(&self, plan: &Plan, _: &Plan) -> bool {
        let Ok((planned, is_for_clients)) = Planned::of(plan) else { return true };
        let [own, other] = match is_for_clients {
            true => [&self.with_clients, &self.among_nodes],
            false => [&self.among_nodes, &self.with_clients],
        };
        // Without the switch, both would replace each other's flows on a node.
        let shares_filters = !self.has_switch && !other.receivers.is_empty();
        shares_filters || !own.admits(&planned)
    }

    fn variants(&self) -> Variants {
        // `gilbert` loses packets in bursts, as `burst` does.
        let settings = PRESETS.starting_with(&["delay", "loss", "slow"]);
        let between_nodes = Variants::new(settings.filter(|name| *name != "gilbert"), Aim::ANY);
        Variants { stack_settings: &["delay=200ms+clients", "loss+clients"], ..between_nodes }
    }

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        let with_clients = self.needs_clients.then(|| clients::as_node(on.cluster)).transpose()?;
        let on = Scene { cluster: with_clients.as_ref().unwrap_or(on.cluster), ..*on };
        if network::switch(on.cluster).await.is_some() {
            return Ok(());
        }
        if !self.needs_queue {
            on.probe("packets", &Value::Null).await?;
        }
        let corrupts = on.probe("packets", &CORRUPT.into()).await;
        self.never_corrupts = corrupts.is_err();
        if self.needs_queue { corrupts } else { Ok(()) }
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let names = on.names();
        let (settings, injection) = asked.decide(&names, Settings::parse)?;
        let Settings { profile, clients, ports } = settings.unwrap_or_default();
        let mut profile = profile.map_or_else(|| PRESETS.parse(PRESETS.random(rng)), Ok)?;
        // The probe rejects an explicitly requested profile that cannot work, so this one was random: draw another.
        while self.never_corrupts && profile.corrupt > 0.0 {
            profile = PRESETS.parse(PRESETS.random(rng))?;
        }
        let mut plan = if let Some(clients) = clients {
            let nodes = injection.nodes().map(|place| nodes_for_clients(place, &names)).transpose()?;
            let Plan { what, nodes, .. } = clients.plan(nodes, on, rng).await?;
            let args = json!(PlannedForClients { seed: rng.random(), clients, profile, ports: Vec::new() });
            Plan { what: format!("{profile}, {what}"), nodes, args }
        } else {
            let between = injection.nodes().map(|place| Between::of(place, &names)).transpose()?;
            among_nodes(profile, between, on, rng).await?
        };
        if !ports.is_empty() {
            plan.args[PORTS] = json!(ports);
            plan.what += &format!(" ({})", CutOptions { ports, ..CutOptions::default() });
        }
        Ok(plan)
    }

    fn parameter(&self, plan: &Plan) -> Option<String> {
        plan.args.get(CLIENTS).map(|_| CLIENTS.to_owned())
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        self.has_switch = network::counters(on.cluster).await.is_some();
        match Planned::of(plan)? {
            (planned, false) => self.among_nodes.add(planned, on).await,
            (planned, true) => {
                self.with_clients
                    .add(planned, &Scene { cluster: &clients::as_node(on.cluster)?, ..*on })
                    .await
            }
        }
    }

    /// Heals all injections, and repeats those that stay.
    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let receipt = self.heal_all(on).await?;
        let earlier = self.confirmed.extract_if(.., |(plan, _)| !on.staying().contains(plan)).last();
        for plan in on.staying() {
            self.inject(plan, on).await.context("keeping another fault in force")?;
            if receipt.confirmed {
                self.confirmed.push((plan.clone(), receipt.clone()));
            }
        }
        Ok(match earlier {
            Some((_, earlier)) if !receipt.confirmed => earlier,
            _ => receipt,
        })
    }
}

impl Packets {
    async fn heal_all(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        if self.with_clients.receivers.is_empty() {
            return self.among_nodes.heal(on).await;
        }
        let mut receipt =
            self.with_clients.heal(&Scene { cluster: &clients::as_node(on.cluster)?, ..*on }).await?;
        if !self.among_nodes.receivers.is_empty() {
            let among_nodes = self.among_nodes.heal(on).await?;
            receipt.confirmed &= among_nodes.confirmed;
            receipt.evidence += &format!("; between nodes: {}", among_nodes.evidence);
        }
        Ok(receipt)
    }
}

/// Builds the plan of a fault with these flows. `around` lists the chosen nodes, and is empty for explicit directions.
pub(crate) fn planned(
    flows: Flows,
    around: Vec<String>,
    what: String,
    on: &Scene<'_>,
    rng: &mut ChaCha8Rng,
) -> Result<Plan> {
    ensure!(!flows.is_empty(), "no packets go between these nodes");
    let mut nodes = on.cluster.names();
    nodes.retain(|name| flows.contains_key(name) || flows.values().any(|from| from.contains_key(name)));
    Ok(Plan {
        what,
        nodes,
        args: serde_json::to_value(Planned { seed: rng.random(), flows, around, ports: Vec::new() })?,
    })
}

/// Injects the fault `kind` on each receiver in the plan. Adds to `asked` the nodes on which it must have an effect.
pub(crate) async fn inject(
    kind: &str,
    plan: &Plan,
    asked: &mut Vec<String>,
    on: &Scene<'_>,
) -> Result<Receipt> {
    shape(kind, Planned::deserialize(&plan.args)?, asked, on).await
}

async fn shape(kind: &str, planned: Planned, asked: &mut Vec<String>, on: &Scene<'_>) -> Result<Receipt> {
    let Planned { seed, flows, around, ports: only_ports } = planned;
    let receivers: Vec<String> = flows.keys().cloned().collect();
    asked.extend(if around.is_empty() { receivers.clone() } else { around });
    let by_port: BTreeMap<String, _> = ports(&receivers, on)?.into_iter().zip(flows.values()).collect();
    let mut args = BTreeMap::new();
    for (at, (port, senders)) in by_port.into_iter().enumerate() {
        let mut flows = Vec::new();
        for (sender, &profile) in senders {
            for from in addresses(sender, on)? {
                flows.push(Flow { from, profile });
            }
        }
        let mut own = json!(PacketArgs { seed: seed.wrapping_add(at as u64), flows });
        if !only_ports.is_empty() {
            own[PORTS] = json!(only_ports);
        }
        args.insert(port, own);
    }
    if let Some(switch) = network::switch(on.cluster).await {
        let receipt = switch.inject(&SwitchPackets::kind_for(kind), json!(args)).await?;
        return Ok(joined(by_node(&receipt, &receivers, on)?));
    }
    let args = &args;
    on.each(&receivers, |node| async move { node.inject(kind, args[&port(node.name(), on)?].clone()).await })
        .await
}

/// The name of a node's port on the switch, which knows nodes only by number.
fn port(name: &str, on: &Scene<'_>) -> Result<String> {
    let at = on.cluster.nodes.iter().position(|node| node.name() == name);
    at.map(node_names::numbered).with_context(|| format!("there is no node {name}"))
}

fn ports(names: &[String], on: &Scene<'_>) -> Result<Vec<String>> {
    names.iter().map(|name| port(name, on)).collect()
}

/// The receipts of these nodes, out of a receipt of the switch.
fn by_node(receipt: &Receipt, names: &[String], on: &Scene<'_>) -> Result<Vec<(String, Receipt)>> {
    let by_port = SwitchPackets::by_node(receipt, &ports(names, on)?)?;
    Ok(names.iter().cloned().zip(by_port.into_iter().map(|(_, receipt)| receipt)).collect())
}

/// Heals the fault of this kind.
pub(crate) async fn heal(kind: &str, asked: &mut Vec<String>, on: &Scene<'_>) -> Result<Receipt> {
    // Heal all nodes, because a failed injection may have reached any of them.
    let names = on.cluster.names();
    let healed = match network::switch(on.cluster).await {
        Some(switch) => by_node(&switch.heal(&SwitchPackets::kind_for(kind)).await?, &names, on)?,
        None => on.receipts(&names, |node| node.heal(kind)).await?,
    };
    let asked = std::mem::take(asked);

    let (deciding, others): (Vec<_>, Vec<_>) =
        healed.into_iter().partition(|(name, _)| asked.is_empty() || asked.contains(name));
    Ok(joined_with(deciding, others.into_iter().filter(|(_, other)| !other.measured.is_empty()).collect()))
}

/// The addresses of a node.
fn addresses(name: &str, on: &Scene<'_>) -> Result<Vec<IpAddr>> {
    Ok(on.cluster.node(name).with_context(|| format!("there is no node {name}"))?.node.ips().collect())
}

#[cfg(test)]
mod tests;
