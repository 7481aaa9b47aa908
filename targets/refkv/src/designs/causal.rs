//! Causal consistency: no client sees an effect without its cause.
//!
//! **Overview.** Every node has all data, answers from its own copy, and sends its writes to the others. A write
//! carries its dependencies: a [version vector](crate::parts::clocks::Vector) that counts the writes of each node that
//! its origin had seen. Another node buffers the write until it has applied all of those. So a client that can read a
//! reply can also read the message that it replies to. Of two concurrent writes, all nodes choose the one with the
//! larger [Lamport stamp](crate::parts::clocks::Stamp), which is never smaller than the stamp of a cause.
//!
//! Each response includes a *causal token*: the version vector of the node. A client that moves to another node
//! presents the token, and that node answers once it has caught up with it.
//!
//! In a cluster of more than nine nodes, a node syncs with its peers one after another instead of all at once. A round
//! takes 0.2 s with 25 nodes and 3.3 s with 100.
//!
//! **Guarantees.** Causal convergence, for a client that stays at its node or presents its token: causally related
//! writes are seen in causal order, and all nodes eventually agree. This is the strongest guarantee that a node can
//! give while it is partitioned from all others.
//!
//! **References.** Ahamad et al., *Causal Memory*, 1995; Ladin et al., *Lazy Replication*, TOCS 1992; Lloyd et al.,
//! *COPS*, SOSP 2011.

use crate::catalog::BugKind;
use crate::error;
use crate::parts::clocks::{Stamp, Vector};
use crate::parts::{Core, Kept, Rules};
use crate::protocol::{NodeId, Status};
use crate::state::store::{Command, Query, Reply};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of writes in one message.
const BATCH: usize = 500;
/// The maximum number of node-to-node exchanges per millisecond in the whole of a large cluster.
const EXCHANGES_PER_MS: u64 = 3;

/// A write, as it is replicated.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Write {
    /// The write's sequence number at its origin, which is the node in `stamp`.
    number: u64,
    /// The write's dependencies: the origin's version vector at the time.
    after: Vector,
    stamp: Stamp,
    key: String,
    value: Option<Value>,
}

/// The messages between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Writes of the sender, in their order.
    Writes(Vec<Write>),
    /// The sender's version vector: how many writes it has seen from each node.
    Seen(Vector),
}

/// An operation of a client.
#[derive(Debug)]
enum Operation {
    Write(String, Option<Value>),
    Read(String),
}

/// A node.
#[derive(Debug)]
pub(crate) struct Causal {
    store: BTreeMap<String, (Stamp, Option<Value>)>,
    seen: Vector,
    /// The Lamport clock.
    time: u64,
    /// This node's writes that some peer may still lack, by sequence number.
    own: BTreeMap<u64, Write>,
    /// Buffered writes that arrived before their dependencies.
    early: Vec<Write>,
    /// Client requests whose causal token is ahead of this node, each with its deadline.
    waiting: Vec<(u64, Vector, u64, Operation)>,
    /// For each peer, the number of this node's writes that it has acknowledged, and the number sent to it.
    peers: BTreeMap<NodeId, (u64, u64)>,
    due_ms: u64,
    /// In a large cluster: the other nodes, each with the time at which this node next syncs with it.
    turns: VecDeque<(u64, NodeId)>,
    /// The peers whose writes were received or applied since the last sync with them, and so need an acknowledgement.
    unacknowledged: BTreeSet<NodeId>,
}

impl Causal {
    /// Whether all dependencies of a write have been applied.
    fn is_due(&self, core: &Core, write: &Write) -> bool {
        let in_turn = self.seen.of(&write.stamp.node) + 1 == write.number;
        // Broken under the bug: a write may be applied before its dependencies.
        in_turn && (core.has(BugKind::CausesIgnored) || self.seen.covers(&write.after))
    }

    fn apply(&mut self, core: &mut Core, write: &Write) {
        self.seen.bump(&write.stamp.node);
        if !core.has(BugKind::LamportStandsStill) {
            // The bug skips this, so this node's next write seems older than the writes that it depends on.
            self.time = self.time.max(write.stamp.time);
        }
        if self.store.get(&write.key).is_none_or(|(stamp, _)| *stamp < write.stamp) {
            let entry = (write.stamp.clone(), write.value.clone());
            core.keep(&format!("key/{}", write.key), &entry);
            self.store.insert(write.key.clone(), entry);
        }
    }

    /// Buffers incoming writes, and applies every buffered write whose dependencies are satisfied.
    fn take(&mut self, core: &mut Core, writes: Vec<Write>) {
        self.early.extend(writes);
        let mut has_applied = false;
        loop {
            let seen = &self.seen;
            self.early.retain(|write| write.number > seen.of(&write.stamp.node));
            // Drop satisfied dependencies, so that they are not checked again.
            for Write { after, .. } in &mut self.early {
                while after.0.first_key_value().is_some_and(|(node, count)| seen.of(node) >= *count) {
                    after.0.pop_first();
                }
            }
            let Some(at) = self.early.iter().position(|write| self.is_due(core, write)) else { break };
            let write = self.early.swap_remove(at);
            self.apply(core, &write);
            self.unacknowledged.insert(write.stamp.node);
            has_applied = true;
        }
        if has_applied {
            core.keep("seen", &self.seen);
        }
    }

    /// Sends a peer the next batch of this node's writes that have not been sent to it yet.
    fn send_writes(&mut self, core: &mut Core, node: &str) {
        let Some((_, sent)) = self.peers.get_mut(node) else { return };
        let writes: Vec<Write> =
            self.own.range(*sent + 1..).take(BATCH).map(|(_, write)| write.clone()).collect();
        if let Some(last) = writes.last() {
            *sent = last.number;
            core.send(node, &Message::Writes(writes));
        }
    }

    /// In a large cluster: for each peer whose turn has come, acknowledges its writes and sends it ours.
    fn take_turns(&mut self, core: &mut Core) {
        while self.turns.front().is_some_and(|(due_ms, _)| core.now.ms >= *due_ms) {
            let Some((due_ms, node)) = self.turns.pop_front() else { return };
            if self.unacknowledged.remove(&node) {
                core.send(&node, &Message::Seen(Vector([(node.clone(), self.seen.of(&node))].into())));
            }
            if let Some((has, sent)) = self.peers.get_mut(&node) {
                // A write that was not acknowledged within a round may be lost.
                *sent = *has;
            }
            self.send_writes(core, &node);
            // Skip the turns that this node missed while it was paused.
            let round_ms = round_ms(core);
            self.turns.push_back((due_ms + (core.now.ms - due_ms) / round_ms * round_ms + round_ms, node));
        }
    }

    /// Serves a request, or queues it until this node has caught up with the client's causal token.
    fn serve(&mut self, core: &mut Core, ticket: u64, asked: Operation) {
        let after = core.after.take().and_then(|token| serde_json::from_value(token).ok());
        match after.filter(|after| !self.seen.covers(after)) {
            // Broken under the bug: the client sees older data than at its last node.
            Some(after) if !core.has(BugKind::TokenIgnored) => {
                self.waiting.push((core.now.ms + core.setup.request_timeout_ms, after, ticket, asked));
            }
            _ => self.run(core, ticket, asked),
        }
    }

    fn run(&mut self, core: &mut Core, ticket: u64, asked: Operation) {
        let reply = match asked {
            Operation::Read(key) => Reply::Value(self.store.get(&key).and_then(|(_, value)| value.clone())),
            Operation::Write(key, value) => {
                self.write_own(core, key, value);
                Reply::Done
            }
        };
        core.answer_seen(ticket, reply, &self.seen);
    }

    fn write_own(&mut self, core: &mut Core, key: String, value: Option<Value>) {
        self.time += 1;
        let number = self.seen.of(core.me()) + 1;
        let stamp = Stamp { time: self.time, node: core.me().to_owned(), number };
        let write = Write { number, after: self.seen.clone(), stamp, key, value };
        self.apply(core, &write);
        core.keep("seen", &self.seen);
        core.keep(&format!("own/{number:020}"), &write);
        self.own.insert(number, write);
    }
}

/// The time in which a node of a large cluster syncs once with every peer.
fn round_ms(core: &Core) -> u64 {
    (core.nodes.len().pow(2) as u64 / EXCHANGES_PER_MS).max(core.setup.heartbeat_ms)
}

impl Rules for Causal {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        let store: BTreeMap<String, (Stamp, Option<Value>)> = kept.all("key/");
        let own: BTreeMap<u64, Write> =
            kept.all::<Write>("own/").into_values().map(|write| (write.number, write)).collect();
        let seen: Vector = kept.get("seen").unwrap_or_default();
        // In a large cluster, peers do not report their progress unprompted. Start from the writes that are no longer
        // stored, which all peers must have.
        let everywhere = own.keys().next().map_or(seen.of(core.me()), |first| first - 1);
        let has = if core.is_large() { everywhere } else { 0 };
        let others = core.nodes.iter().filter(|node| *node != core.me());
        let count = core.nodes.len();
        let turn = |far: usize| {
            (far as u64 * round_ms(core) / count as u64, core.nodes[(core.place() + far) % count].clone())
        };
        Causal {
            time: store.values().map(|(stamp, _)| stamp.time).max().unwrap_or(0),
            store,
            seen,
            own,
            early: Vec::new(),
            waiting: Vec::new(),
            peers: others.map(|node| (node.clone(), (has, has))).collect(),
            due_ms: 0,
            turns: if core.is_large() { (1..count).map(turn).collect() } else { VecDeque::new() },
            unacknowledged: BTreeSet::new(),
        }
    }

    fn tick(&mut self, core: &mut Core) {
        self.take_turns(core);
        if core.now.ms < self.due_ms {
            return;
        }
        self.due_ms = core.now.ms + core.setup.heartbeat_ms;
        if !core.is_large() {
            core.send_to_others(&Message::Seen(self.seen.clone()));
        }
        // Discard the writes that every peer has acknowledged.
        let everywhere = self.peers.values().map(|(has, _)| *has).min().unwrap_or(u64::MAX);
        let later = self.own.split_off(&everywhere.saturating_add(1));
        for number in std::mem::replace(&mut self.own, later).into_keys() {
            core.keep(&format!("own/{number:020}"), &Value::Null);
        }
    }

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Writes(writes) => {
                self.unacknowledged.insert(from);
                self.take(core, writes);
            }
            Message::Seen(seen) => {
                let now_has = seen.of(core.me());
                let Some((has, sent)) = self.peers.get_mut(&from) else { return };
                if now_has == *has {
                    // The peer has made no progress since its last report, so the writes may be lost: resend them.
                    *sent = now_has;
                }
                *has = now_has;
            }
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, _: Option<(String, u64)>, command: Command) {
        match command {
            Command::Put { key, value } => self.serve(core, ticket, Operation::Write(key, Some(value))),
            Command::Delete { key } => self.serve(core, ticket, Operation::Write(key, None)),
            _ => core.refuse(ticket, error::NOT_SERVED),
        }
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        match query {
            Query::Get { key } => self.serve(core, ticket, Operation::Read(key)),
            _ => core.refuse(ticket, error::NOT_SERVED),
        }
    }

    fn flush(&mut self, core: &mut Core) {
        for (end_ms, after, ticket, asked) in std::mem::take(&mut self.waiting) {
            if self.seen.covers(&after) {
                self.run(core, ticket, asked);
            } else if core.now.ms >= end_ms {
                core.refuse(ticket, error::BEHIND);
            } else {
                self.waiting.push((end_ms, after, ticket, asked));
            }
        }
        if !core.is_large() {
            core.nodes.clone().iter().for_each(|node| self.send_writes(core, node));
        }
    }

    fn show(&self, core: &Core, status: &mut Status) {
        let written = self.seen.of(core.me());
        status.settled = self.early.is_empty() && self.peers.values().all(|(has, _)| *has == written);
    }
}
