//! The coordinator: from the request of a client to the decision.

use super::footprint::Operation;
use super::{Message, Txn, Values};
use crate::catalog::BugKind;
use crate::error;
use crate::parts::ranges::Ranges;
use crate::parts::ring::Ring;
use crate::parts::{Core, Kept, Requests};
use crate::protocol::NodeId;
use crate::state::store::Reply;
use rand::Rng;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A transaction that is not decided.
#[derive(Debug)]
struct Work {
    asked: Operation,
    /// The keys at each shard.
    shards: BTreeMap<NodeId, Vec<String>>,
    /// The id of the current attempt.
    txn: Txn,
    /// Shards that have answered in this phase.
    heard: BTreeSet<NodeId>,
    /// The keys' values: the ones read in the first phase, and the ones to write in the second.
    values: Values,
    /// In the second phase, the values that were read.
    read: Values,
    /// The reply for the client. It is set once the transaction enters its second phase.
    reply: Option<Reply>,
    /// When to retry after a conflict.
    again_ms: Option<u64>,
}

#[derive(Debug)]
pub(super) struct Coordinator {
    ring: Ring,
    /// With three phases, keys are assigned to shards by range instead of by the ring.
    ranges: Option<Ranges>,
    requests: Requests<Work>,
    /// The id of the request that each attempt belongs to.
    tries: BTreeMap<Txn, u64>,
    last: u64,
    /// Committed transactions, with the shards that have not acknowledged the commit. All others are presumed aborted.
    committed: BTreeMap<Txn, BTreeSet<NodeId>>,
    due_ms: u64,
}

fn name((_, number): &Txn) -> String {
    format!("committed/{number}")
}

impl Coordinator {
    pub(super) fn new(core: &Core, kept: &Kept, three: bool) -> Coordinator {
        Coordinator {
            ring: Ring::new(&core.nodes),
            ranges: three.then(|| Ranges::new(&core.nodes)),
            requests: Requests::new(core),
            tries: BTreeMap::new(),
            last: core.setup.boot,
            committed: kept.all::<(Txn, BTreeSet<NodeId>)>("committed/").into_values().collect(),
            due_ms: 0,
        }
    }

    /// The shard that owns a key.
    fn home(&self, core: &Core, key: &str, asked: &Operation) -> NodeId {
        match &self.ranges {
            None => self.ring.home(key),
            // Broken under the bug: reads assign a boundary key to the range before it, and writes to the range after
            // it.
            Some(ranges) if core.has(BugKind::BorderOfBoth) && matches!(asked, Operation::Read(_)) => {
                ranges.home_before_border(key).clone()
            }
            Some(ranges) => ranges.home(key).clone(),
        }
    }

    pub(super) fn begin(&mut self, core: &mut Core, ticket: u64, asked: Operation) {
        let Some(keys) = asked.keys() else { return core.refuse(ticket, error::NOT_SERVED) };
        let mut shards: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
        for key in keys {
            shards.entry(self.home(core, &key, &asked)).or_default().push(key);
        }
        let (heard, values) = (BTreeSet::new(), Values::new());
        let txn = Txn::default();
        let work =
            Work { asked, shards, txn, heard, values, read: Values::new(), reply: None, again_ms: None };
        let id = self.requests.open(core, ticket, work);
        self.attempt(core, id);
    }

    /// Begins a new attempt, with a new transaction id.
    fn attempt(&mut self, core: &mut Core, id: u64) {
        let Some(work) = self.requests.get(id) else { return };
        self.last += 1;
        self.tries.remove(&work.txn);
        work.txn = (core.me().to_owned(), self.last);
        self.tries.insert(work.txn.clone(), id);
        (work.reply, work.again_ms) = (None, None);
        work.heard.clear();
        work.values.clear();
        self.send(core, id);
    }

    /// Sends the messages of the present phase to the shards that have not answered.
    fn send(&mut self, core: &mut Core, id: u64) {
        let Some(work) = self.requests.get(id).filter(|work| work.again_ms.is_none()) else { return };
        for (shard, keys) in work.shards.iter().filter(|(shard, _)| !work.heard.contains(*shard)) {
            let message = match &work.reply {
                None => Message::Lock(work.txn.clone(), keys.clone()),
                Some(_) => {
                    let own = |all: &Values| keys.iter().map(|key| (key.clone(), all[key].clone())).collect();
                    Message::Prepare(work.txn.clone(), own(&work.read), own(&work.values))
                }
            };
            core.send(shard, &message);
        }
    }

    /// The request that a reply belongs to, if the transaction is still in that phase.
    fn work(&mut self, txn: &Txn, second_phase: bool) -> Option<(u64, &mut Work)> {
        let id = *self.tries.get(txn)?;
        let work = self.requests.get(id)?;
        (work.reply.is_some() == second_phase && work.again_ms.is_none()).then_some((id, work))
    }

    /// First phase: a shard has locked its keys, or could not.
    pub(super) fn locked(&mut self, core: &mut Core, from: NodeId, txn: Txn, values: Option<Values>) {
        let Some((id, work)) = self.work(&txn, false) else { return };
        let Some(values) = values else { return self.give_up(core, id) };
        let reads = matches!(work.asked, Operation::Read(_));
        // Broken under the bug: a writer releases its locks on the shards that it only reads, so the values that it
        // read may change before it commits.
        let skews = core.has(BugKind::ReadsUnprotected);
        let left = work.shards.iter().filter(|(_, keys)| skews && work.asked.writes_elsewhere(keys));
        let left: BTreeSet<NodeId> = left.map(|(shard, _)| shard.clone()).collect();
        if left.contains(&from) || reads && core.has(BugKind::LocksFreedEarly) {
            // Broken: each shard unlocks as soon as it has answered, so the values are from different times.
            core.send(&from, &Message::Decided(txn, false));
        }
        work.values.extend(values);
        work.heard.insert(from);
        if work.heard.len() < work.shards.len() {
            return;
        }
        work.read = work.values.clone();
        work.reply = Some(work.asked.run(&mut work.values));
        work.heard = left;
        if reads && core.has(BugKind::LocksFreedEarly) {
            return self.decide(core, id);
        }
        self.send(core, id);
    }

    /// Second phase: handles a shard's vote. Returns whether the third phase must start now.
    pub(super) fn prepared(&mut self, core: &mut Core, from: NodeId, txn: &Txn, can: bool) -> bool {
        let three = self.ranges.is_some();
        let Some((id, work)) = self.work(txn, true) else { return false };
        if work.heard.contains(&from) {
            // This shard already voted yes. A later no only means that it finished before a duplicate request arrived.
            return false;
        }
        if !can {
            self.give_up(core, id);
            return false;
        }
        work.heard.insert(from);
        let (all, reads) = (work.heard.len() == work.shards.len(), matches!(work.asked, Operation::Read(_)));
        if all && (reads || !three) {
            self.decide(core, id);
        }
        all && !reads && three
    }

    /// Third phase: handles the decision that a majority of the voters has accepted.
    pub(super) fn learned(&mut self, core: &mut Core, txn: &Txn, commits: bool) {
        match self.work(txn, true) {
            Some((id, _)) if commits => self.decide(core, id),
            Some((id, _)) => self.give_up(core, id),
            None => {}
        }
    }

    /// Commits a transaction that all shards have prepared. The commit point is when this record is on disk.
    fn decide(&mut self, core: &mut Core, id: u64) {
        let Some((ticket, work)) = self.requests.close(id) else { return };
        self.tries.remove(&work.txn);
        let shards: BTreeSet<NodeId> = work.shards.into_keys().collect();
        for shard in &shards {
            core.send(shard, &Message::Decided(work.txn.clone(), true));
        }
        core.answer(ticket, work.reply.unwrap_or(Reply::Done));
        if matches!(work.asked, Operation::Read(_)) {
            // A read needs no commit record: a shard that misses the decision releases its locks either way.
            return;
        }
        if !core.has(BugKind::DecisionForgotten) {
            // The bug skips this, so after a restart the coordinator tells shards that the transaction aborted.
            core.keep(&name(&work.txn), &(&work.txn, &shards));
        }
        self.committed.insert(work.txn, shards);
    }

    /// Aborts the current attempt, which releases its locks, and schedules a retry.
    fn give_up(&mut self, core: &mut Core, id: u64) {
        let pause = core.rng.random_range(1..=core.setup.heartbeat_ms);
        let Some(work) = self.requests.get(id) else { return };
        work.again_ms = Some(core.now.ms + pause);
        for shard in work.shards.keys() {
            core.send(shard, &Message::Decided(work.txn.clone(), false));
        }
    }

    /// Handles a shard's acknowledgement of a commit. Returns whether it was the last one.
    pub(super) fn finished(&mut self, core: &mut Core, from: &str, txn: &Txn) -> bool {
        let Some(shards) = self.committed.get_mut(txn) else { return false };
        shards.remove(from);
        let all = shards.is_empty();
        if all {
            self.committed.remove(txn);
            core.keep(&name(txn), &Value::Null);
        }
        all
    }

    /// Answers a prepared shard that asks for the decision. A transaction that is neither in progress nor committed is
    /// presumed aborted.
    pub(super) fn asked(&mut self, core: &mut Core, from: &str, txn: Txn) {
        let is_open = self.work(&txn, true).is_some();
        let commits = self.committed.contains_key(&txn);
        if !is_open || commits {
            core.send(from, &Message::Decided(txn, commits));
        }
    }

    pub(super) fn tick(&mut self, core: &mut Core) {
        for id in self.requests.tend(core) {
            self.send(core, id);
        }
        let mut due = Vec::new();
        for id in self.tries.values().copied().collect::<Vec<_>>() {
            match self.requests.get(id) {
                Some(work) if work.again_ms.is_some_and(|at| core.now.ms >= at) => due.push(id),
                _ => {}
            }
        }
        due.into_iter().for_each(|id| self.attempt(core, id));
        let requests = &mut self.requests;
        self.tries.retain(|_, id| requests.get(*id).is_some());
        if core.now.ms >= self.due_ms {
            self.due_ms = core.now.ms + 2 * core.setup.heartbeat_ms;
            for (txn, shards) in &self.committed {
                shards.iter().for_each(|shard| core.send(shard, &Message::Decided(txn.clone(), true)));
            }
        }
    }

    /// Whether every shard has acknowledged every commit.
    pub(super) fn is_settled(&self) -> bool {
        self.committed.is_empty()
    }
}
