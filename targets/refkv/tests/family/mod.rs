//! Simulates a cluster of any design in one thread: nodes without I/O, an unreliable network, disks that keep only
//! synced data, and clients whose history the harness's checkers verify. One seed determines the whole run.

pub(crate) mod clients;

use clients::Client;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use squall_checkers::history::Recovery;
use squall_checkers::{History, Op, Process, Type, registry};
use squall_checkers::{Valid, Verdict, check, check_model};
use squall_refkv::catalog::Bugs;
use squall_refkv::designs::Disk;
use squall_refkv::protocol::{Input, Members, NodeId, Now, Protocol, Record, Setup};
use std::collections::{BTreeMap, BTreeSet};

const TICK_MS: u64 = 10;
const CHAOS_MS: u64 = 2500;
/// The extra delay of a stalled node's messages. It exceeds the simulated election time-out.
const STALL_MS: u64 = 200;
/// The idle time between healing the faults and the final reads.
const QUIET_MS: u64 = 3000;
const FINAL_MS: u64 = 1500;
/// The wall time at which a run begins.
const EPOCH_MS: u64 = 1_000_000;

/// The design, op set, cluster size and bugs that a run tests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) design: &'static str,
    pub(crate) op_set: &'static str,
    pub(crate) nodes: usize,
    pub(crate) replicas: usize,
    pub(crate) bugs: Bugs,
}

struct Server {
    node: Option<Box<dyn Protocol>>,
    disk: Vec<Record>,
    unsynced: Vec<Record>,
    boots: u64,
    starts_ms: u64,
    /// The offset of the node's wall clock from true time.
    skew_ms: i64,
}

/// The cluster and its clients.
pub(crate) struct World {
    plan: Plan,
    rng: SmallRng,
    now: u64,
    servers: BTreeMap<NodeId, Server>,
    names: Vec<NodeId>,
    /// The messages in flight as (sender, receiver, bytes), keyed by arrival time and a sequence number.
    under_way: BTreeMap<(u64, u64), (NodeId, NodeId, Vec<u8>)>,
    sent: u64,
    cut: BTreeSet<(NodeId, NodeId)>,
    /// The nodes that are currently slow, each with the maximum delay of the messages that it sends.
    slow: BTreeMap<NodeId, u64>,
    shortest_ms: u64,
    /// If set, every message arrives a second time after this delay.
    echo_ms: Option<u64>,
    /// Whether this run stalls nodes. Only some runs do, because few operations complete in them.
    has_stalls: bool,
    /// A node whose messages to and from others all take [`STALL_MS`] longer, and until when.
    stalled: Option<(NodeId, u64)>,
    clients: Vec<Client>,
    /// The index of the client that waits for each pending request, by ticket.
    tickets: BTreeMap<u64, usize>,
    next_ticket: u64,
    processes: u32,
    written: u64,
    history: History,
}

/// Runs `plan` from `seed`: injects faults, heals them, waits while clients are idle, and then does the final reads.
pub(crate) fn run(seed: u64, plan: Plan) -> History {
    let mut world = World::new(seed, plan);
    while world.now < CHAOS_MS {
        world.chaos();
        world.millisecond(0.05);
    }
    world.cut.clear();
    world.slow.clear();
    world.servers.values_mut().for_each(|server| server.starts_ms = 0);
    while world.now < CHAOS_MS + QUIET_MS {
        world.millisecond(0.0);
    }
    // As in a real run, this marks the earlier reads as ones that need not have converged.
    let recovered = serde_json::to_value(Recovery::default()).unwrap();
    let recover = Op::new("recover").process(Process::Nemesis).value(recovered).at(world.now * 1_000_000);
    world.history.push(&recover);
    world.history.push(&recover.kind(Type::Info));
    world.read_everything();
    while world.now < CHAOS_MS + QUIET_MS + FINAL_MS {
        world.millisecond(0.0);
    }
    world.history
}

/// Runs `plan` without faults on a network in which every message takes `delay_ms`.
pub(crate) fn run_slowly(seed: u64, plan: Plan, delay_ms: u64) -> History {
    let mut world = World::new(seed, plan);
    world.slow = world.names.iter().map(|name| (name.clone(), delay_ms)).collect();
    world.shortest_ms = delay_ms;
    while world.now < 8 * CHAOS_MS {
        world.millisecond(0.0003);
    }
    world.history
}

/// Runs `plan` at full speed and without faults on a network that repeats every message much later.
pub(crate) fn run_with_echoes(seed: u64, plan: Plan) -> History {
    let mut world = World::new(seed, plan);
    world.echo_ms = Some(CHAOS_MS);
    while world.now < 3 * CHAOS_MS {
        world.millisecond(1.0);
    }
    world.history
}

/// Checks a history against `promise`: the name of a consistency model, or of a checker if no model applies.
pub(crate) fn judge(history: &History, promise: &str) -> Verdict {
    match promise {
        "linearizable" | "strict-serializable" => check(history),
        // Convergence is not enough for a counter: its final reads must also return the correct sum.
        "convergence" if history.iter().all(|op| op.f() != "remove") => {
            let counter = judge_by(history, "counter");
            if counter.valid == Valid::False { counter } else { judge_by(history, promise) }
        }
        _ => judge_by(history, promise),
    }
}

fn judge_by(history: &History, promise: &str) -> Verdict {
    match registry::all().find(|entry| entry.name == promise) {
        Some(entry) => (entry.build)(&registry::Facts::of(history)).check(history),
        None => check_model(history, promise).unwrap(),
    }
}

impl World {
    fn new(seed: u64, plan: Plan) -> World {
        let mut rng = SmallRng::seed_from_u64(seed);
        let names: Vec<NodeId> = (1..=plan.nodes).map(|n| format!("n{n}")).collect();
        let skewed = rng.random_bool(0.3);
        let mut server = |_: &NodeId| Server {
            node: None,
            disk: Vec::new(),
            unsynced: Vec::new(),
            boots: 0,
            starts_ms: 0,
            skew_ms: if skewed { rng.random_range(-500..500) } else { 0 },
        };
        World {
            servers: names.iter().map(|name| (name.clone(), server(name))).collect(),
            clients: Client::for_nodes(&names),
            processes: 2 * plan.nodes as u32,
            names,
            plan,
            rng,
            now: 0,
            under_way: BTreeMap::new(),
            sent: 0,
            cut: BTreeSet::new(),
            slow: BTreeMap::new(),
            shortest_ms: 1,
            echo_ms: None,
            has_stalls: seed.is_multiple_of(4),
            stalled: None,
            tickets: BTreeMap::new(),
            next_ticket: 0,
            written: 0,
            history: History::new(),
        }
    }

    fn start(&mut self, id: &NodeId) {
        let members: Members = self.names.iter().map(|name| (name.clone(), String::new())).collect();
        let seed = self.rng.random();
        let server = self.servers.get_mut(id).unwrap();
        server.boots += 1;
        let setup = Setup {
            id: id.clone(),
            members,
            election_timeout_ms: 150,
            heartbeat_ms: 30,
            snapshot_every: 50,
            request_timeout_ms: 700,
            replicas: self.plan.replicas,
            // One bulkhead slot per client, since all clients may be connected to the same node.
            places: 2 * self.plan.nodes,
            lease_drift_ppm: 0,
            seed,
            boot: server.boots << 30,
            bugs: self.plan.bugs,
        };
        let mut disk = Disk::new(self.plan.design);
        for record in &server.disk {
            disk.replay(&record.json).unwrap();
        }
        server.node = Some(disk.start(setup));
    }

    /// With a small probability, injects or heals one random fault.
    fn chaos(&mut self) {
        let any = self.names.choose(&mut self.rng).unwrap().clone();
        let others: Vec<NodeId> = self.names.iter().filter(|name| **name != any).cloned().collect();
        match self.rng.random_range(0..4000) {
            0..5 => {
                // A partition: isolate one node, or cut only its link to one other node.
                let other = others.choose(&mut self.rng).unwrap().clone();
                let all = self.rng.random_bool(0.7);
                for peer in others.into_iter().filter(|peer| all || *peer == other) {
                    self.cut.insert((any.clone(), peer.clone()));
                    self.cut.insert((peer, any.clone()));
                }
            }
            5..12 => self.cut.clear(),
            12..16 => self.crash(&any, 300),
            16 => self.names.clone().iter().for_each(|name| self.crash(name, 100)),
            17..22 => drop(self.slow.insert(any, 150)),
            22..26 => self.slow.clear(),
            26..30 if self.has_stalls => self.stalled = Some((any, self.now + 3 * STALL_MS)),
            _ => {}
        }
    }

    fn crash(&mut self, id: &NodeId, down_ms: u64) {
        let server = self.servers.get_mut(id).unwrap();
        server.node = None;
        server.unsynced.clear();
        server.starts_ms = self.now + down_ms;
        self.lose_node(id);
    }

    /// Simulates one millisecond, in which each idle client starts an operation with probability `busy`.
    fn millisecond(&mut self, busy: f64) {
        self.now += 1;
        for (n, id) in self.names.clone().iter().enumerate() {
            if self.servers[id].node.is_none() && self.now >= self.servers[id].starts_ms {
                self.start(id);
            }
            if (self.now + n as u64).is_multiple_of(TICK_MS) {
                self.give(id, Input::Tick);
            }
        }
        let later = self.under_way.split_off(&(self.now + 1, 0));
        for (from, to, message) in std::mem::replace(&mut self.under_way, later).into_values() {
            if !self.cut.contains(&(from, to.clone())) {
                self.give(&to, Input::Message(message));
            }
        }
        for client in 0..self.clients.len() {
            self.act(client, busy);
        }
    }

    fn give(&mut self, id: &NodeId, input: Input) {
        let server = self.servers.get_mut(id).unwrap();
        let Some(node) = &mut server.node else { return };
        let wall_ms = EPOCH_MS.saturating_add_signed(self.now as i64 + server.skew_ms);
        node.step(Now { ms: self.now, wall_ms }, input);
        let output = node.output();
        server.unsynced.extend(output.records);
        if output.sync {
            for record in server.unsynced.drain(..) {
                if record.replaces_all {
                    server.disk.clear();
                }
                server.disk.push(record);
            }
        }
        for (to, message) in output.messages {
            self.send(id, to, message);
        }
        for (ticket, answer) in output.answers {
            self.answered(ticket, answer);
        }
    }

    /// Sends a message with a random delay. One in a hundred is duplicated and, during the fault phase, one is lost.
    fn send(&mut self, from: &NodeId, to: NodeId, message: Vec<u8>) {
        let copies = match self.rng.random_range(0..100) {
            0 if self.now < CHAOS_MS => 0,
            1 => 2,
            _ => 1,
        };
        let longest = self.slow.get(from).copied().unwrap_or(5);
        let stalls = |(node, until): &(NodeId, u64)| self.now < *until && (node == from) != (*node == to);
        let stall_ms = if self.stalled.as_ref().is_some_and(stalls) { STALL_MS } else { 0 };
        for _ in 0..copies {
            self.sent += 1;
            let at = self.now + stall_ms + self.rng.random_range(self.shortest_ms..=longest);
            self.under_way.insert((at, self.sent), (from.clone(), to.clone(), message.clone()));
        }
        if let Some(echo_ms) = self.echo_ms {
            self.sent += 1;
            self.under_way.insert((self.now + echo_ms, self.sent), (from.clone(), to, message));
        }
    }
}
