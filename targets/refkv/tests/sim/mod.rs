//! Simulates a Raft cluster in one thread: nodes without I/O, an unreliable network, disks that keep only synced data,
//! clients, and crashes. One seed determines the whole run.

pub(crate) mod clients;
pub(crate) mod history;
pub(crate) mod invariants;
pub(crate) mod judge;
pub(crate) mod members;
pub(crate) mod milestones;
pub(crate) mod network;
pub(crate) mod script;
pub(crate) mod stories;
pub(crate) mod transfer;

use clients::SimClient;
use history::ClientOp;
use invariants::{Before, Ghost};
use network::{Network, Weather};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};
use squall_refkv::catalog::Bugs;
use squall_refkv::designs::raft::message::Proposal;
use squall_refkv::designs::raft::{
    Answer, Body, Change, Config, Durable, Input, Leases, Milestone, Node, NodeId, Op, Output, Record,
    Request,
};
use std::collections::BTreeMap;

const NAMES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
const TICK_MS: u64 = 10;
const ELECTION_TIMEOUT_MS: u64 = 150;
const FINE: Weather = Weather { loss: 0.0, duplication: 0.0, delay_ms: 5, straggle: 0.0 };

/// A property that does not hold.
#[derive(Debug, Clone)]
pub(crate) struct Violation {
    /// The name of the violated property.
    pub(crate) kind: &'static str,
    /// A description of the violation.
    pub(crate) detail: String,
}

impl Violation {
    /// Creates a violation of the property `kind`.
    pub(crate) fn new(kind: &'static str, detail: String) -> Violation {
        Violation { kind, detail }
    }
}

/// The parameters of a run. Probabilities are per millisecond.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// The number of initial members. The rest of the five nodes wait to be added.
    pub(crate) nodes: usize,
    pub(crate) bugs: Bugs,
    /// Whether to check Raft's invariants on the nodes' internal state, in addition to the clients' history.
    pub(crate) inspect: bool,
    pub(crate) chaos_ms: u64,
    pub(crate) weather: Weather,
    pub(crate) clients: usize,
    pub(crate) snapshot_every: u64,
    /// If set, leaders have leases, and the nodes' clocks drift by at most this many parts per million.
    pub(crate) drift_ppm_max: Option<u64>,
    /// The probability that one node crashes.
    pub(crate) crash: f64,
    /// The probability that all nodes crash.
    pub(crate) power_failure: f64,
    /// The probability that the network is partitioned or healed.
    pub(crate) partition: f64,
    /// The probability that a node is paused for a while.
    pub(crate) pause: f64,
    /// The probability that a membership change is requested.
    pub(crate) change: f64,
    /// The probability that a leadership transfer is requested.
    pub(crate) transfer: f64,
}

impl Plan {
    /// A plan with a reliable network and no random faults, for scripted scenarios.
    pub(crate) fn calm(nodes: usize) -> Plan {
        Plan {
            nodes,
            bugs: Bugs::default(),
            inspect: true,
            chaos_ms: u64::MAX,
            weather: FINE,
            clients: 0,
            snapshot_every: 1000,
            drift_ppm_max: None,
            crash: 0.0,
            power_failure: 0.0,
            partition: 0.0,
            pause: 0.0,
            change: 0.0,
            transfer: 0.0,
        }
    }

    /// Randomly chooses which faults are enabled and how severe they are (swarm testing).
    pub(crate) fn swarm(rng: &mut SmallRng) -> Plan {
        let mut maybe = |chance: f64| if rng.random_bool(0.6) { chance } else { 0.0 };
        let weather =
            Weather { loss: maybe(0.05), duplication: maybe(0.05), delay_ms: 5, straggle: maybe(0.02) };
        let (crash, power_failure, partition) = (maybe(0.002), maybe(0.0005), maybe(0.003));
        let (pause, change) = (maybe(0.002), maybe(0.004));
        Plan {
            nodes: *[1, 3, 3, 4, 5].choose(rng).unwrap_or(&3),
            bugs: Bugs::default(),
            inspect: true,
            chaos_ms: 3000,
            weather,
            clients: 4,
            snapshot_every: *[5, 20, 1000].choose(rng).unwrap_or(&20),
            drift_ppm_max: None,
            crash,
            power_failure,
            partition,
            pause,
            change,
            transfer: if rng.random_bool(0.6) { 0.004 } else { 0.0 },
        }
    }
}

/// Counts of a run's activity, which show that the run was not vacuous.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Covered {
    pub(crate) committed: usize,
    pub(crate) terms_led: usize,
    pub(crate) appends_acknowledged: usize,
    pub(crate) reads_answered: usize,
    pub(crate) crashes: usize,
    pub(crate) snapshots_installed: u64,
    pub(crate) members_changed: usize,
    /// The number of times that a leader told another node to take over.
    pub(crate) transfers: usize,
}

struct Server {
    node: Option<Node>,
    before: Before,
    durable: Durable,
    /// Written but not synced: lost in a crash.
    unsynced: Vec<Record>,
    boots: u64,
    /// How much faster than true time the node's clock runs, in parts per million.
    drift_ppm: i64,
    starts_ms: u64,
    paused_until_ms: u64,
    held_up: Vec<Input>,
    dirty: bool,
    /// The node dies at its next output, in the middle of its write.
    doomed: bool,
}

/// The simulated cluster, its clients, and the record of the run so far.
pub(crate) struct World {
    plan: Plan,
    rng: SmallRng,
    now: u64,
    servers: BTreeMap<NodeId, Server>,
    network: Network,
    ghost: Ghost,
    clients: Vec<SimClient>,
    ops: Vec<ClientOp>,
    /// The index of the client that waits for each pending request, by ticket.
    tickets: BTreeMap<u64, usize>,
    next_ticket: u64,
    /// Answers that no client waits for, by ticket.
    answers: BTreeMap<u64, Answer>,
    covered: Covered,
    /// The milestones that the nodes reported.
    milestones: Vec<(NodeId, Milestone)>,
}

/// Runs `plan` from `seed`: injects random faults, lets the cluster recover, and checks the clients' history.
pub(crate) fn run(seed: u64, plan: Plan) -> Result<Covered, Violation> {
    let mut world = World::new(seed, plan);
    while world.now < world.plan.chaos_ms {
        world.chaos();
        world.millisecond()?;
    }
    world.judge()
}

impl World {
    fn new(seed: u64, plan: Plan) -> World {
        let clients = (0..plan.clients).map(|n| SimClient { name: format!("c{n}"), seq: 0, busy: None });
        let mut world = World {
            rng: SmallRng::seed_from_u64(seed),
            now: 0,
            servers: BTreeMap::new(),
            network: Network::default(),
            ghost: Ghost::new(plan.snapshot_every),
            clients: clients.collect(),
            ops: Vec::new(),
            tickets: BTreeMap::new(),
            next_ticket: 0,
            answers: BTreeMap::new(),
            covered: Covered::default(),
            milestones: Vec::new(),
            plan,
        };
        let drift_ppm_max = world.plan.drift_ppm_max.unwrap_or(0) as i64;
        for id in NAMES {
            let drift_ppm = drift_ppm_max * world.rng.random_range(-1..=1);
            world.servers.insert(id.into(), Server::new(drift_ppm));
            world.start(id);
        }
        world
    }

    fn start(&mut self, id: &str) {
        let first = &NAMES[..self.plan.nodes];
        let joins = !first.contains(&id) || self.was_removed(id);
        let members = first.iter().map(|id| ((*id).to_owned(), String::new()));
        let Some(server) = self.servers.get_mut(id) else { return };
        server.boots += 1;
        let config = Config {
            id: id.into(),
            members: members.filter(|_| !joins).collect(),
            election_timeout_ms: ELECTION_TIMEOUT_MS,
            heartbeat_ms: 30,
            snapshot_every: self.plan.snapshot_every,
            request_timeout_ms: 700,
            seed: self.rng.random(),
            boot: server.boots << 20,
            leases: self.plan.drift_ppm_max.map(|drift_ppm_max| Leases { drift_ppm_max }),
            bugs: self.plan.bugs,
        };
        let node = Node::new(config, server.durable.clone(), clock(self.now, server.drift_ppm));
        server.before = Before::note(&node.status());
        server.node = Some(node);
    }

    /// Whether the other initial members agree that `id` is not a member. Only running nodes that know a membership
    /// count. A removed node is started as one that waits to be added.
    fn was_removed(&self, id: &str) -> bool {
        let others = NAMES[..self.plan.nodes].iter().filter(|other| **other != id);
        let sets = others.filter_map(|other| Some(self.servers.get(*other)?.node.as_ref()?.status().members));
        let mut sets = sets.filter(|set| !set.is_empty()).peekable();
        sets.peek().is_some() && !sets.any(|set| set.contains_key(id))
    }

    /// Simulates one millisecond: delivers messages and ticks, lets clients act, and carries out the nodes' outputs.
    fn millisecond(&mut self) -> Result<(), Violation> {
        self.now += 1;
        for id in NAMES {
            if self.servers[id].node.is_none() && self.now >= self.servers[id].starts_ms {
                self.start(id);
            }
        }
        for message in self.network.arrived(self.now) {
            let to = message.to.clone();
            self.give(&to, Input::Message(message));
        }
        for (n, id) in NAMES.iter().enumerate() {
            if (self.now + n as u64).is_multiple_of(TICK_MS) {
                self.give(id, Input::Tick);
            }
        }
        for client in 0..self.plan.clients {
            if self.clients[client].busy.is_none() && self.rng.random_bool(0.05) {
                self.invoke(client);
            }
        }
        for id in NAMES {
            self.finish_step(id)?;
        }
        Ok(())
    }

    fn give(&mut self, id: &str, input: Input) {
        let Some(server) = self.servers.get_mut(id) else { return };
        let Some(node) = &mut server.node else { return };
        if self.now < server.paused_until_ms {
            if !matches!(input, Input::Tick) {
                server.held_up.push(input);
            }
            return;
        }
        let now = clock(self.now, server.drift_ppm);
        for held in server.held_up.drain(..) {
            node.step(now, held);
        }
        node.step(now, input);
        server.dirty = true;
    }

    fn finish_step(&mut self, id: &str) -> Result<(), Violation> {
        let Some(server) = self.servers.get_mut(id) else { return Ok(()) };
        if !std::mem::take(&mut server.dirty) {
            return Ok(());
        }
        let Some(mut node) = server.node.take() else { return Ok(()) };
        let output = node.output();
        if server.doomed && server.tear(&output, &mut self.rng) {
            self.crash(id);
            return Ok(());
        }
        let checked = self.ghost.check(&server.before, &node, &output);
        if self.plan.inspect {
            checked?;
        }
        if server.doomed {
            server.write(&output);
            self.crash(id);
            return Ok(());
        }
        server.before = Before::note(&node.status());
        server.node = Some(node);
        server.write(&output);
        self.milestones.extend(output.milestones.into_iter().map(|milestone| (id.to_owned(), milestone)));
        for message in output.messages {
            self.covered.transfers += usize::from(matches!(message.body, Body::TimeoutNow));
            self.network.send(self.now, &self.plan.weather, &mut self.rng, message);
        }
        for (ticket, answer) in output.answers {
            self.answer(ticket, answer);
        }
        Ok(())
    }

    fn crash(&mut self, id: &str) {
        self.covered.crashes += 1;
        let down_ms = self.rng.random_range(1..400);
        let Some(server) = self.servers.get_mut(id) else { return };
        server.node = None;
        server.unsynced.clear();
        server.held_up.clear();
        (server.dirty, server.doomed) = (false, false);
        server.starts_ms = self.now + down_ms;
        let dropped: Vec<usize> = (0..self.clients.len())
            .filter(|client| self.clients[*client].busy.as_ref().is_some_and(|(_, asked, _)| asked == id))
            .collect();
        self.tickets.retain(|_, client| !dropped.contains(client));
        for client in dropped {
            let Some((op, _, retries)) = self.clients[client].busy.take() else { continue };
            if retries {
                self.ask(client, op, retries);
            }
        }
    }

    fn chaos(&mut self) {
        if self.rng.random_bool(self.plan.crash) {
            let id = self.any_name();
            self.servers.entry(id).and_modify(|server| server.doomed = true);
        }
        if self.rng.random_bool(self.plan.power_failure) {
            for server in self.servers.values_mut() {
                server.doomed = true;
            }
        }
        if self.rng.random_bool(self.plan.pause) {
            let (id, until) = (self.any_name(), self.now + self.rng.random_range(1..500));
            self.servers.entry(id).and_modify(|server| server.paused_until_ms = until);
        }
        if self.rng.random_bool(self.plan.partition) {
            self.network.heal();
            if self.rng.random_bool(0.7) {
                self.partition();
            }
        }
        if self.rng.random_bool(self.plan.change) {
            self.change_members();
        }
        if self.rng.random_bool(self.plan.transfer) {
            let to = self.any_name();
            self.hand_over_to(&to);
        }
    }

    fn any_name(&mut self) -> NodeId {
        (*NAMES.choose(&mut self.rng).unwrap_or(&"n1")).to_owned()
    }

    /// Cuts off a leader, or one or two random nodes, in one or both directions.
    fn partition(&mut self) {
        let leads = |server: &Server| server.node.as_ref().is_some_and(|node| node.status().role == "leader");
        let leader = NAMES.iter().find(|id| leads(&self.servers[**id]));
        let mut names: Vec<NodeId> = NAMES.iter().map(|id| (*id).to_owned()).collect();
        names.shuffle(&mut self.rng);
        let mut size = self.rng.random_range(1..=2);
        if let Some(leader) = leader.filter(|_| self.rng.random_bool(0.5)) {
            names.sort_by_key(|id| id != leader);
            size = 1;
        }
        let (left, right) = names.split_at(size);
        self.network.cut(left, right, self.rng.random_bool(0.2));
    }

    /// Sends one to three random membership changes to a node at once.
    fn change_members(&mut self) {
        let asked = self.any_name();
        for _ in 0..self.rng.random_range(1..=3) {
            let id = self.any_name();
            let add = self.rng.random_bool(0.5);
            let change = if add { Change::Add { id, addr: String::new() } } else { Change::Remove(id) };
            self.next_ticket += 1;
            let request = Request { key: None, op: Op::Propose(Proposal::Change(change)) };
            self.covered.members_changed += 1;
            self.give(&asked, Input::Request { ticket: self.next_ticket, request });
        }
    }
}

/// The reading of a drifting clock.
fn clock(now: u64, drift_ppm: i64) -> u64 {
    now * (1_000_000 + drift_ppm).unsigned_abs() / 1_000_000
}

impl Server {
    fn new(drift_ppm: i64) -> Server {
        Server {
            drift_ppm,
            node: None,
            before: Before::default(),
            durable: Durable::default(),
            unsynced: Vec::new(),
            boots: 0,
            starts_ms: 0,
            paused_until_ms: 0,
            held_up: Vec::new(),
            dirty: false,
            doomed: false,
        }
    }

    fn write(&mut self, output: &Output) {
        self.unsynced.extend(output.records.iter().cloned());
        if output.sync {
            for record in self.unsynced.drain(..) {
                self.durable.replay(record);
            }
        }
    }

    /// Simulates a crash in the middle of a write: only some records reach the disk, and the rest of the output is
    /// dropped. Returns `false` if the write is atomic, in which case the caller must complete it.
    fn tear(&mut self, output: &Output, rng: &mut SmallRng) -> bool {
        let whole = output.records.iter().any(|record| matches!(record, Record::Checkpoint(_)));
        if !output.sync || output.records.is_empty() || whole {
            return !output.sync;
        }
        self.unsynced.extend(output.records.iter().cloned());
        let written = rng.random_range(0..self.unsynced.len());
        for record in self.unsynced.drain(..written) {
            self.durable.replay(record);
        }
        true
    }
}
