//! Quorums without a leader: any node serves any key by asking the key's replicas.
//!
//! **Overview.** Each key is stored on N nodes (`--replicas`) of a [ring](crate::parts::ring). A write must reach W of
//! them and a read must query R, both a majority. So each read overlaps each earlier write in at least one replica, and
//! the newest version wins.
//!
//! **Guarantees.** The two designs differ in how they assign versions:
//!
//! - `quorum`: A write first asks R replicas for the newest version, and uses the next number. A read writes the
//!   version that it found back to W replicas before it answers. Reads and writes of a key are linearizable.
//! - `quorum-lww`: A write is stamped with the wall clock of the node that serves it. A read repairs stale replicas
//!   asynchronously. Replicas eventually agree; a write can lose to an earlier one from a node whose clock is ahead.
//!
//! Version queries are *hedged*: they first go to just a quorum of replicas, chosen in rotation, and to all the others
//! if that takes too long. So one slow replica delays few requests, and no more replicas do the work than necessary.
//!
//! Neither design supports compare-and-set: two clients that both read the old value would both succeed. That requires
//! consensus (as in the design `paxos`).
//!
//! **References.** Gifford, *Weighted Voting for Replicated Data*, SOSP 1979; Attiya, Bar-Noy and Dolev, *Sharing
//! Memory Robustly in Message-Passing Systems*, JACM 1995 (`quorum`); DeCandia et al., *Dynamo*, SOSP 2007, and
//! Cassandra (`quorum-lww`); hedged requests: Dean and Barroso, *The Tail at Scale*, CACM 2013.

use crate::catalog::BugKind;
use crate::error;
use crate::parts::clocks::Stamp;
use crate::parts::ring::Ring;
use crate::parts::{Core, Kept, Requests, Rules};
use crate::protocol::NodeId;
use crate::state::store::{Command, Query, Reply};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How long to wait for the first replicas before querying the others too.
const HEDGE_MS: u64 = 20;

/// A versioned value. The largest stamp is the newest version; a value of `None` is a tombstone.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Version {
    stamp: Stamp,
    value: Option<Value>,
}

/// The messages between nodes. A response carries the id of its request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Asks a replica for its version of a key.
    Ask(u64, String),
    /// The response to `Ask`.
    Have(u64, Version),
    /// Asks a replica to store this version, unless it has a newer one.
    Store(u64, String, Version),
    /// Acknowledges `Store`.
    Stored(u64),
}

/// The state of a pending request.
#[derive(Debug)]
struct Work {
    key: String,
    /// The value to write; none for a read.
    write: Option<Option<Value>>,
    /// The replicas that answered in this phase.
    heard: BTreeSet<NodeId>,
    /// The newest version received so far, and whether all replies had the same version.
    newest: Version,
    agreed: bool,
    /// Whether the request is in its second phase, which stores the newest version on the replicas.
    stores: bool,
    /// Whether the query goes to all replicas instead of just a quorum.
    hedged: bool,
}

/// A node.
#[derive(Debug)]
pub(crate) struct Quorum<const LWW: bool> {
    ring: Ring,
    store: BTreeMap<String, Version>,
    requests: Requests<Work>,
    /// When to hedge each request, as (due time, request id).
    hedges: VecDeque<(u64, u64)>,
}

impl<const LWW: bool> Quorum<LWW> {
    fn begin(&mut self, core: &mut Core, ticket: u64, key: String, write: Option<Option<Value>>) {
        let mut work = Work {
            key,
            write,
            heard: BTreeSet::new(),
            newest: Version::default(),
            agreed: true,
            stores: false,
            hedged: false,
        };
        if let (true, Some(value)) = (LWW, &work.write) {
            // `number` is filled in below, once the request has an id.
            let stamp = Stamp { time: core.now.wall_ms, node: core.me().to_owned(), number: 0 };
            (work.newest, work.stores) = (Version { stamp, value: value.clone() }, true);
        }
        let id = self.requests.open(core, ticket, work);
        if let Some(work) = self.requests.get(id) {
            work.newest.stamp.number = if work.stores { id } else { 0 };
        }
        self.hedges.push_back((core.now.ms + HEDGE_MS, id));
        self.ask(core, id);
    }

    /// Sends the messages of the present phase to the replicas that have not answered.
    fn ask(&mut self, core: &mut Core, id: u64) {
        let quorum = self.quorum(core);
        let Some(work) = self.requests.get(id) else { return };
        let mut nodes = self.ring.first(&work.key, core.setup.replicas);
        if !work.stores && !work.hedged {
            let turn = id as usize % nodes.len();
            nodes.rotate_left(turn);
            nodes.truncate(quorum);
        }
        for node in nodes.iter().filter(|node| !work.heard.contains(*node)) {
            match work.stores {
                false => core.send(node, &Message::Ask(id, work.key.clone())),
                true => core.send(node, &Message::Store(id, work.key.clone(), work.newest.clone())),
            }
        }
    }

    /// Sends a slow request to all replicas.
    fn hedge(&mut self, core: &mut Core, id: u64) {
        if let Some(work) = self.requests.get(id) {
            work.hedged = true;
            self.ask(core, id);
        }
    }

    /// How many replicas must answer: a majority, for reads and writes alike, so that R + W > N.
    fn quorum(&self, core: &Core) -> usize {
        if core.has(BugKind::QuorumsDoNotMeet) {
            // Broken: R = W = 1 is fast, but a read's quorum need not overlap the last write's.
            return 1;
        }
        core.setup.replicas.min(core.nodes.len()) / 2 + 1
    }

    /// First phase: handles the version that a replica reports.
    fn heard(&mut self, core: &mut Core, id: u64, from: NodeId, version: Version) {
        let quorum = self.quorum(core);
        let Some(work) = self.requests.get(id).filter(|work| !work.stores) else { return };
        work.agreed &= work.heard.is_empty() || work.newest.stamp == version.stamp;
        if version.stamp > work.newest.stamp {
            work.newest = version;
        }
        // Broken under the bug: replies are counted instead of distinct replicas, so a replica that replies twice
        // counts as two.
        let again =
            if core.has(BugKind::AnswersCounted) { work.heard.len().to_string() } else { String::new() };
        work.heard.insert(from + &again);
        if work.heard.len() < quorum {
            return;
        }
        if let Some(value) = &work.write {
            let time = work.newest.stamp.time + 1;
            let stamp = Stamp { time, node: core.me().to_owned(), number: id };
            work.newest = Version { stamp, value: value.clone() };
        } else if work.agreed || core.has(BugKind::ReadWithoutWriteBack) {
            // Broken under the bug: the version may be on only one replica, and the next read may miss it.
            return self.finish(core, id);
        } else if LWW {
            // Asynchronous read repair. It is skipped under the bug, where replicas would restamp it on arrival.
            let repair = Message::Store(id, work.key.clone(), work.newest.clone());
            let replicas = self.ring.first(&work.key, core.setup.replicas).into_iter();
            let repairs = !core.has(BugKind::StampedOnArrival);
            replicas.filter(|_| repairs).for_each(|node| core.send(&node, &repair));
            return self.finish(core, id);
        }
        work.stores = true;
        work.heard.clear();
        self.ask(core, id);
    }

    fn stored(&mut self, core: &mut Core, id: u64, from: NodeId) {
        let quorum = self.quorum(core);
        let Some(work) = self.requests.get(id).filter(|work| work.stores) else { return };
        work.heard.insert(from);
        if work.heard.len() >= quorum {
            self.finish(core, id);
        }
    }

    fn finish(&mut self, core: &mut Core, id: u64) {
        let Some((ticket, work)) = self.requests.close(id) else { return };
        let reply = if work.write.is_some() { Reply::Done } else { Reply::Value(work.newest.value) };
        core.answer(ticket, reply);
    }

    /// On a replica: stores a version, unless it already has a newer one.
    fn store(&mut self, core: &mut Core, key: String, mut version: Version) {
        if core.has(BugKind::StampedOnArrival) {
            // Broken: each replica restamps the write with its own clock, so replicas order two writes differently.
            version.stamp.time = core.now.wall_ms;
            version.stamp.node = core.me().to_owned();
        }
        if self.store.get(&key).is_some_and(|known| known.stamp >= version.stamp) {
            return;
        }
        if version.value.is_none() && core.has(BugKind::DeleteWithoutTombstone) {
            // Broken: without a tombstone, the value on a replica that missed the delete is the newest version.
            version = Version::default();
        }
        core.keep(&format!("key/{key}"), &version);
        self.store.insert(key, version);
    }
}

impl<const LWW: bool> Rules for Quorum<LWW> {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        let (ring, requests) = (Ring::new(&core.nodes), Requests::new(core));
        Quorum { ring, store: kept.all("key/"), requests, hedges: VecDeque::new() }
    }

    fn tick(&mut self, core: &mut Core) {
        while let Some((_, id)) = self.hedges.front().copied().filter(|(due_ms, _)| core.now.ms >= *due_ms) {
            self.hedges.pop_front();
            if self.requests.get(id).is_some_and(|work| !work.stores) {
                self.hedge(core, id);
            }
        }
        for id in self.requests.tend(core) {
            self.hedge(core, id);
        }
    }

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Ask(id, key) => {
                let version = self.store.get(&key).cloned().unwrap_or_default();
                core.send(&from, &Message::Have(id, version));
            }
            Message::Have(id, version) => self.heard(core, id, from, version),
            Message::Store(id, key, version) => {
                self.store(core, key, version);
                core.send(&from, &Message::Stored(id));
            }
            Message::Stored(id) => self.stored(core, id, from),
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, _: Option<(String, u64)>, command: Command) {
        match command {
            Command::Put { key, value } => self.begin(core, ticket, key, Some(Some(value))),
            Command::Delete { key } => self.begin(core, ticket, key, Some(None)),
            _ => core.refuse(ticket, error::NOT_SERVED),
        }
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        match query {
            Query::Get { key } => self.begin(core, ticket, key, None),
            _ => core.refuse(ticket, error::NOT_SERVED),
        }
    }
}
