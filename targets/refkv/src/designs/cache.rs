//! A cache in front of a store.
//!
//! **Overview.** A [ring](crate::parts::ring) assigns each key to one owner node, its *home*, which stores it on disk.
//! Every other node is a cache: it answers reads from a copy that it fetched from the home, until that copy expires.
//! The three designs differ in how they treat copies when the value changes:
//!
//! - `cache` (write-through): The home leases copies for a limited time. Before a write, it invalidates all copies or
//!   waits for their leases to expire. Reads, writes and compare-and-sets of a key are linearizable.
//! - `cache-aside`: A write goes to the home, and copies stay until they expire. All nodes eventually agree; a read may
//!   be stale by up to the lifetime of a copy.
//! - `cache-behind` (write-behind): A write changes the local copy, and is sent to the home a little later. The
//!   guarantees are the same, except that an acknowledged write is lost if the node dies first.
//!
//! The keys of a dead home are unavailable until it is back: caches reduce latency, but are not replicas.
//!
//! **References.** Gray and Cheriton, *Leases: An Efficient Fault-Tolerant Mechanism for Distributed File Cache
//! Consistency*, SOSP 1989 (`cache`); most web sites (`cache-aside`).
//!
//! Requests go to a home through a [bulkhead and a circuit breaker](crate::parts::guard). The value of the op set
//! `cached` is expensive to compute, and its home [computes it once](crate::parts::costly) for all waiting readers.
//!
//! The lease on a copy (a *loan* in the code) is timed on two clocks. The borrower counts from when it sent the
//! request, and the home from when it granted the lease, which is later. So the copy expires before the home stops
//! waiting. After a restart a home does not know who holds leases, and waits for one full lease period.

use crate::catalog::BugKind;
use crate::error;
use crate::parts::costly::Costly;
use crate::parts::guard::Guards;
use crate::parts::ring::Ring;
use crate::parts::swim::{self, Members};
use crate::parts::{Core, Kept, Requests, Rules};
use crate::protocol::{NodeId, Status};
use crate::state::objects::Call;
use crate::state::session::{RequestId, Seen, Sessions};
use crate::state::store::{Command, Query, Reply, Store};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};

/// How long a copy may be used.
const LEASE_MS: u64 = 500;
/// In write-behind mode, how long a write is delayed before it is sent to the home.
const BEHIND_MS: u64 = 200;

/// The caching strategy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Through,
    Aside,
    Behind,
}

const MODES: [Mode; 3] = [Mode::Through, Mode::Aside, Mode::Behind];

/// The messages between nodes. A response carries the id of its request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Asks the home for the value of a key.
    Fetch(u64, String),
    /// The response to `Fetch`: the value.
    Fetched(u64, Value),
    /// Forwards a command to the key's home.
    Run(RequestId, Command),
    /// The response to `Run`: the command's result.
    Ran(u64, Reply),
    /// Tells a borrower to invalidate its copy of a key, and so to give up the lease with this id.
    Drop(u64, String),
    /// Acknowledges `Drop`. If it arrives late or twice, the id keeps it from ending a newer lease.
    Dropped(u64, String),
    /// Asks the home for the expensive value, which is the number of times that it has been computed.
    Compute(u64),
    /// The response to `Compute`: that number.
    Computed(u64, u64),
    /// A message of the SWIM membership protocol.
    Members(swim::Message),
}

/// A pending client request.
#[derive(Debug)]
enum Work {
    Read { key: String, asked_ms: u64 },
    Write { key: String, command: Command },
    Compute,
}

impl Work {
    fn key(&self) -> &str {
        match self {
            Work::Read { key, .. } | Work::Write { key, .. } => key,
            Work::Compute => COMPUTED,
        }
    }
}

/// The key that determines the home of the expensive value.
const COMPUTED: &str = "computed";

/// A key at its home: its value, and the results of the writes that their senders may still retry.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Stored {
    value: Value,
    #[serde(default)]
    sessions: Sessions,
}

#[derive(Debug)]
struct Lease {
    id: u64,
    until_ms: u64,
}

/// The leases that the home has granted on a key.
#[derive(Debug, Default)]
struct KeyLeases {
    borrowers: BTreeMap<NodeId, Lease>,
    /// Writes that wait until no copy is left. No new lease is granted while any are waiting.
    waiting: VecDeque<(NodeId, RequestId, Command)>,
}

/// A node: the home of some keys, and a cache of the others.
#[derive(Debug)]
pub(crate) struct Cache<const MODE: usize> {
    ring: Ring,
    store: BTreeMap<String, Stored>,
    loans: BTreeMap<String, KeyLeases>,
    /// When the leases granted before the last restart have surely expired. `None` until the first tick.
    lent_until_ms: Option<u64>,
    /// The cached copies, each with its expiry time.
    copies: BTreeMap<String, (Value, u64)>,
    /// When each key was last invalidated. A copy that was requested before that time must not be cached.
    dropped: BTreeMap<String, u64>,
    /// Write-behind writes that the home has not acknowledged yet, each with its id and the time of its next send.
    behind: BTreeMap<String, (u64, Command, u64)>,
    requests: Requests<Work>,
    members: Members,
    guards: Guards,
    costly: Costly,
}

impl<const MODE: usize> Cache<MODE> {
    const MODE: Mode = MODES[MODE];

    /// Admits a request, unless the bulkhead or circuit breaker for the key's home rejects it.
    fn open(&mut self, core: &mut Core, ticket: u64, work: Work) {
        match self.guards.enter(core, &self.members, &self.ring.home(work.key())) {
            Err(error) => core.refuse(ticket, error),
            Ok(()) => {
                let id = self.requests.open(core, ticket, work);
                self.ask(core, id);
            }
        }
    }

    /// Ends a request that was answered.
    fn close(&mut self, id: u64) -> Option<(u64, Work)> {
        let (ticket, work) = self.requests.close(id)?;
        self.guards.leave(&self.ring.home(work.key()));
        Some((ticket, work))
    }

    fn ask(&mut self, core: &mut Core, id: u64) {
        let Some(work) = self.requests.get(id) else { return };
        let key = work.key().to_owned();
        let message = match work {
            Work::Read { .. } => Message::Fetch(id, key.clone()),
            Work::Write { command, .. } => {
                let command = command.clone();
                Message::Run(self.request_id(core, &key, id), command)
            }
            Work::Compute => Message::Compute(id),
        };
        core.send(&self.ring.home(&key), &message);
    }

    /// Identifies a write to its key's home, which may forget the results of writes that this node no longer retries.
    fn request_id(&self, core: &Core, key: &str, seq: u64) -> RequestId {
        let open = self.requests.lowest_where(|work| work.key() == key);
        let low = open.into_iter().chain(self.behind.get(key).map(|&(id, ..)| id)).fold(seq, u64::min);
        RequestId { session: core.session(), seq, low }
    }

    /// On the home: returns a key's value and grants a lease on it.
    fn grant_lease(&mut self, core: &mut Core, from: NodeId, id: u64, key: &str) {
        let loans = self.loans.entry(key.to_owned()).or_default();
        if Self::MODE == Mode::Through && !loans.waiting.is_empty() {
            // Grant no lease while a write waits: a copy of the old value would outlive it. The reader will retry.
            return;
        }
        if from != core.me() {
            let lease = Lease { id: self.requests.number(), until_ms: core.now.ms + LEASE_MS };
            loans.borrowers.insert(from.clone(), lease);
        }
        let value = self.store.get(key).map(|stored| stored.value.clone()).unwrap_or_default();
        core.send(&from, &Message::Fetched(id, value));
    }

    /// On the home: handles a forwarded write.
    fn take(&mut self, core: &mut Core, from: NodeId, id: RequestId, command: Command) {
        let Some(key) = key_of(&command) else { return };
        match self.store.get(&key).map_or(Seen::New, |stored| stored.sessions.seen(&id)) {
            Seen::Done(reply) => return core.send(&from, &Message::Ran(id.seq, reply)),
            Seen::Forgotten => return,
            Seen::New => {}
        }
        let loans = self.loans.entry(key.clone()).or_default();
        if !loans.waiting.iter().any(|(_, other, _)| (other.seq, &other.session) == (id.seq, &id.session)) {
            loans.waiting.push_back((from, id, command));
        }
        if Self::MODE == Mode::Through {
            for (node, lease) in &loans.borrowers {
                core.send(node, &Message::Drop(lease.id, key.clone()));
            }
        }
        self.settle(core, &key);
    }

    /// On the home: runs the writes that are waiting for a key, once no copy is left.
    fn settle(&mut self, core: &mut Core, key: &str) {
        let Some(loans) = self.loans.get_mut(key) else { return };
        loans.borrowers.retain(|_, lease| core.now.ms < lease.until_ms);
        let lent = !loans.borrowers.is_empty() || self.lent_until_ms.is_none_or(|until| core.now.ms < until);
        // Broken under the bug: borrowers keep answering with the old value until the invalidation arrives.
        if Self::MODE == Mode::Through && lent && !core.has(BugKind::WrittenBeforeDropped) {
            return;
        }
        for (from, id, command) in std::mem::take(&mut loans.waiting) {
            let stored = self.store.entry(key.to_owned()).or_default();
            let mut store = Store::of([(key.to_owned(), std::mem::take(&mut stored.value))].into());
            let reply = store.apply(&command);
            stored.value = store.into_keys().remove(key).unwrap_or_default();
            core.send(&from, &Message::Ran(id.seq, reply.clone()));
            stored.sessions.record(core.now.wall_ms, &id, reply);
            core.keep(&format!("key/{key}"), stored);
        }
    }

    /// The locally known value of a key: a pending write-behind write, or an unexpired copy.
    fn copy(&self, core: &Core, key: &str) -> Option<Value> {
        if let Some((_, command, _)) = self.behind.get(key) {
            let Command::Put { value, .. } = command else { return Some(Value::Null) };
            return Some(value.clone());
        }
        let (value, until) = self.copies.get(key)?;
        // Broken under the bug: a copy is used for ever.
        (core.now.ms < *until || core.has(BugKind::CopyNeverExpires)).then(|| value.clone())
    }

    fn fetched(&mut self, core: &mut Core, from: &str, id: u64, value: Value) {
        let Some((ticket, Work::Read { key, asked_ms })) = self.close(id) else { return };
        let is_fresh = self.dropped.get(&key).is_none_or(|dropped| asked_ms > *dropped);
        if from != core.me() && is_fresh {
            self.copies.insert(key, (value.clone(), asked_ms + LEASE_MS));
        }
        core.answer(ticket, Reply::Value(Some(value).filter(|value| !value.is_null())));
    }
}

/// The key that a command writes; `None` if the cache designs do not support the command.
fn key_of(command: &Command) -> Option<String> {
    match command {
        Command::Put { key, .. } | Command::Cas { key, .. } | Command::Delete { key } => Some(key.clone()),
        _ => None,
    }
}

impl<const MODE: usize> Rules for Cache<MODE> {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        Cache {
            ring: Ring::new(&core.nodes),
            store: kept.all("key/"),
            loans: BTreeMap::new(),
            lent_until_ms: None,
            copies: BTreeMap::new(),
            dropped: BTreeMap::new(),
            behind: BTreeMap::new(),
            requests: Requests::new(core),
            members: Members::new(core),
            guards: Guards::default(),
            costly: Costly::new(&kept),
        }
    }

    fn tick(&mut self, core: &mut Core) {
        let now = core.now.ms;
        // Broken under the bug: nodes that got a lease before the restart are still using their copies.
        let loan = if core.has(BugKind::LoansForgotten) { 0 } else { LEASE_MS };
        self.lent_until_ms.get_or_insert(now + loan);
        // Broken under the bug: a timed-out request keeps its slot in the bulkhead.
        for work in self.requests.late(core).filter(|_| !core.has(BugKind::PlacesKept)) {
            self.guards.leave(&self.ring.home(work.key()));
        }
        for (to, message) in self.members.tick(core) {
            core.send(&to, &Message::Members(message));
        }
        for ((from, id), count) in self.costly.done(core) {
            core.send(&from, &Message::Computed(id, count));
        }
        for id in self.requests.tend(core) {
            self.ask(core, id);
        }
        let waiting = self.loans.iter().filter(|(_, loans)| !loans.waiting.is_empty());
        for key in waiting.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.settle(core, &key);
        }
        for (key, (id, command, _)) in self.behind.iter().filter(|(_, (.., due_ms))| now >= *due_ms) {
            core.send(&self.ring.home(key), &Message::Run(self.request_id(core, key, *id), command.clone()));
        }
        for (.., due_ms) in self.behind.values_mut().filter(|(.., due_ms)| now >= *due_ms) {
            *due_ms = now + BEHIND_MS;
        }
        self.dropped.retain(|_, at| now < *at + core.setup.request_timeout_ms);
    }

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Members(message) => {
                for (to, answer) in self.members.receive(core, &from, message) {
                    core.send(&to, &Message::Members(answer));
                }
            }
            Message::Compute(id) => {
                if let Some(count) = self.costly.read(core, (from.clone(), id)) {
                    core.send(&from, &Message::Computed(id, count));
                }
            }
            Message::Computed(id, count) => {
                if let Some((ticket, _)) = self.close(id) {
                    core.answer(ticket, Reply::Value(Some(count.into())));
                }
            }
            Message::Fetch(id, key) => self.grant_lease(core, from, id, &key),
            Message::Run(id, command) => self.take(core, from, id, command),
            Message::Fetched(id, value) => self.fetched(core, &from, id, value),
            Message::Ran(id, reply) => {
                self.behind.retain(|_, (number, ..)| *number != id);
                if let Some((ticket, Work::Write { key, .. })) = self.close(id) {
                    self.copies.remove(&key);
                    core.answer(ticket, reply);
                }
            }
            Message::Drop(id, key) => {
                self.copies.remove(&key);
                self.dropped.insert(key.clone(), core.now.ms);
                core.send(&from, &Message::Dropped(id, key));
            }
            Message::Dropped(id, key) => {
                if let Some(loans) = self.loans.get_mut(&key) {
                    loans.borrowers.retain(|node, lease| (node, lease.id) != (&from, id));
                }
                self.settle(core, &key);
            }
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, _: Option<(String, u64)>, command: Command) {
        let Some(key) = key_of(&command) else { return core.refuse(ticket, error::NOT_SERVED) };
        if Self::MODE == Mode::Behind && !matches!(command, Command::Cas { .. }) {
            let (number, due_ms) = (self.requests.number(), core.now.ms + BEHIND_MS);
            self.copies.remove(&key);
            self.behind.insert(key, (number, command, due_ms));
            return core.answer(ticket, Reply::Done);
        }
        self.open(core, ticket, Work::Write { key, command });
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        let key = match query {
            Query::Get { key } => key,
            Query::Call(Call { op_set, .. }) if op_set == "cached" => {
                return self.open(core, ticket, Work::Compute);
            }
            _ => return core.refuse(ticket, error::NOT_SERVED),
        };
        if let Some(value) = self.copy(core, &key) {
            return core.answer(ticket, Reply::Value(Some(value).filter(|value| !value.is_null())));
        }
        self.open(core, ticket, Work::Read { key, asked_ms: core.now.ms });
    }

    fn show(&self, core: &Core, status: &mut Status) {
        let old = self.copies.values().all(|(_, until)| core.now.ms >= *until);
        // In a large cluster the news that a home is back takes seconds to spread.
        let informed = !core.is_large() || self.members.are_all_alive();
        status.settled = self.behind.is_empty() && old && informed;
    }
}
