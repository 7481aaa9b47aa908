//! Paxos without a log: one consensus register per key.
//!
//! **Overview.** Any node serves any operation on a key in one *round* of two phases. The node asks a majority to
//! promise to reject older rounds, learns the newest state of the key from their answers, changes that state, and has a
//! majority accept the result. There is no leader, no log and no failover, so an unresponsive node causes no delay.
//! Concurrent rounds on one key conflict. So a node batches all operations waiting for a key into one round, and after
//! a conflict it backs off for a random time that doubles with each failed round. In a cluster of more than nine nodes,
//! each key has five acceptors.
//!
//! **Guarantees.** Every operation on one key or object is linearizable. There are no multi-key transactions.
//!
//! **References.** Lamport, *The Part-Time Parliament*, TOCS 1998; Rystsov, *CASPaxos: Replicated State Machines
//! without logs*, 2018.
//!
//! A round whose second phase failed may still take effect: the next round may find its state at some acceptor and
//! replicate it to a majority. So the state includes a [session table](crate::state::session), which makes a retried
//! operation take effect only once.

use crate::catalog::{BugKind, Bugs};
use crate::error;
use crate::parts::{Core, Kept, Requests, Rules};
use crate::protocol::NodeId;
use crate::state::machine::Machine;
use crate::state::session::RequestId;
use crate::state::store::{Command, Query, Reply};
use rand::Rng;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The number of recent sequence numbers whose replies are remembered, in a session that the client supplied.
const CLIENT_WINDOW: u64 = 16;

/// The maximum number of times that a node doubles its timeouts. Without this backoff, no round finishes on a machine
/// that is slower than the first timeout, and each new round adds to the load.
const DOUBLINGS_MAX: u32 = 4;

/// The number of a round: unique, and totally ordered.
type Ballot = (u64, NodeId);

/// An acceptor's state for one key.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Acceptor {
    /// The acceptor rejects rounds below this ballot.
    promised: Ballot,
    /// The last accepted state, with its ballot.
    accepted: Option<(Ballot, Machine)>,
}

/// The messages between nodes, each about one key and one ballot.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Phase 1 request: asks the acceptor to reject older rounds and to return its accepted state.
    Prepare(String, Ballot),
    /// Phase 1 response: the promise, with the last accepted state.
    Promise(String, Ballot, Option<(Ballot, Machine)>),
    /// Phase 2 request: asks the acceptor to accept this state.
    Accept(String, Ballot, Machine),
    /// Phase 2 response: the state was accepted.
    Accepted(String, Ballot),
    /// Rejects either request, because the acceptor has promised a newer round, whose number is included.
    Late(String, Ballot, u64),
}

#[derive(Debug)]
enum Work {
    Write(RequestId, Command),
    Read(Query),
}

/// A round that this node proposes.
#[derive(Debug)]
struct Round {
    ballot: Ballot,
    /// Nodes that have answered in this phase.
    heard: BTreeSet<NodeId>,
    newest: Option<(Ballot, Machine)>,
    /// In the second phase: the answers to give once a majority has accepted.
    replies: Option<Vec<(u64, Reply)>>,
    /// When the round times out and a new one begins.
    until_ms: u64,
    /// The number of consecutive failed rounds on this key before this one.
    failures: u32,
}

/// A node.
#[derive(Debug)]
pub(crate) struct Paxos {
    acceptors: BTreeMap<String, Acceptor>,
    requests: Requests<Work>,
    /// The ids of the pending requests, by key.
    waiting: BTreeMap<String, BTreeSet<u64>>,
    rounds: BTreeMap<String, Round>,
    /// The highest round number seen on any key. It starts above any number that this node used before its restart.
    last: u64,
}

impl Paxos {
    fn open(&mut self, core: &mut Core, ticket: u64, key: Option<String>, work: Work) {
        let Some(key) = key else { return core.refuse(ticket, error::NOT_SERVED) };
        let id = self.requests.open(core, ticket, work);
        self.waiting.entry(key.clone()).or_default().insert(id);
        if !self.rounds.contains_key(&key) {
            self.begin(core, key, 0);
        }
    }

    /// Begins a round for all requests that are waiting for a key.
    fn begin(&mut self, core: &mut Core, key: String, failures: u32) {
        let failures = if core.has(BugKind::RoundsNeverBackOff) { 0 } else { failures };
        self.last += 1;
        let ballot = (self.last, core.me().to_owned());
        let patience = core.setup.heartbeat_ms << failures;
        let until_ms = core.now.ms + core.rng.random_range(2 * patience..6 * patience);
        let (heard, newest, replies) = (BTreeSet::new(), None, None);
        self.rounds.insert(
            key.clone(),
            Round { ballot: ballot.clone(), heard, newest, replies, until_ms, failures },
        );
        core.send_to_voters(&key, &Message::Prepare(key.clone(), ballot));
    }

    /// First phase: an acceptor has promised.
    fn promised(&mut self, core: &mut Core, from: NodeId, key: String, accepted: Option<(Ballot, Machine)>) {
        let Some(round) = self.rounds.get_mut(&key).filter(|round| round.replies.is_none()) else { return };
        let newer = match (&accepted, &round.newest) {
            // Broken under the bug: the first state reported is kept, instead of the one with the highest ballot.
            (Some(_), Some(_)) if core.has(BugKind::AnyAcceptedState) => false,
            (Some((ballot, _)), Some((known, _))) => ballot > known,
            (accepted, _) => accepted.is_some(),
        };
        if newer {
            round.newest = accepted;
        }
        round.heard.insert(from);
        if round.heard.len() < core.majority_of_voters() {
            return;
        }
        round.heard.clear();
        let mut machine = round.newest.take().map(|(_, machine)| machine).unwrap_or_default();
        let (number, ballot) = (round.ballot.0, round.ballot.clone());
        let bugs = match core.has(BugKind::RoundAppliedAgain) {
            // Broken: an operation that a failed round already applied is applied again.
            true => Bugs::only(BugKind::DoubleApply),
            false => Bugs::default(),
        };
        let mut replies = Vec::new();
        for id in self.waiting.get(&key).into_iter().flatten() {
            let reply = match self.requests.get(*id) {
                Some(Work::Write(id, command)) => machine.apply(number, id, command, bugs),
                Some(Work::Read(query)) => machine.query(query),
                None => continue,
            };
            replies.push((*id, reply));
        }
        round.replies = Some(replies);
        core.send_to_voters(&key, &Message::Accept(key.clone(), ballot, machine));
    }

    /// Second phase: an acceptor has accepted.
    fn accepted(&mut self, core: &mut Core, from: NodeId, key: String) {
        let Some(round) = self.rounds.get_mut(&key).filter(|round| round.replies.is_some()) else { return };
        round.heard.insert(from);
        if round.heard.len() < core.majority_of_voters() {
            return;
        }
        let replies = self.rounds.remove(&key).and_then(|round| round.replies).unwrap_or_default();
        let waiting = self.waiting.entry(key.clone()).or_default();
        for (id, reply) in replies {
            waiting.remove(&id);
            if let Some((ticket, _)) = self.requests.close(id) {
                core.answer(ticket, reply);
            }
        }
        if waiting.is_empty() {
            self.waiting.remove(&key);
        } else {
            self.begin(core, key, 0);
        }
    }

    /// Handles both phases as an acceptor. Its promise and accepted state must be on disk before it replies.
    fn accept(&mut self, core: &mut Core, from: &str, key: String, ballot: Ballot, state: Option<Machine>) {
        let acceptor = self.acceptors.entry(key.clone()).or_default();
        let prepares = state.is_none();
        // Broken under the bug: a slow round overwrites what a later one has built on.
        let checks = prepares || !core.has(BugKind::LateRoundAccepted);
        if checks && (ballot < acceptor.promised || prepares && ballot == acceptor.promised) {
            return core.send(from, &Message::Late(key, ballot, acceptor.promised.0));
        }
        acceptor.promised = ballot.clone();
        let message = match state {
            None => Message::Promise(key.clone(), ballot, acceptor.accepted.clone()),
            Some(state) => {
                acceptor.accepted = Some((ballot.clone(), state));
                Message::Accepted(key.clone(), ballot)
            }
        };
        core.keep(&format!("key/{key}"), acceptor);
        core.send(from, &message);
    }

    /// Whether `ballot` belongs to this node's current round on `key`.
    fn is_present(&self, key: &str, ballot: &Ballot) -> bool {
        self.rounds.get(key).is_some_and(|round| round.ballot == *ballot)
    }
}

impl Rules for Paxos {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        Paxos {
            acceptors: kept.all("key/"),
            requests: Requests::new(core),
            waiting: BTreeMap::new(),
            rounds: BTreeMap::new(),
            last: core.setup.boot,
        }
    }

    fn tick(&mut self, core: &mut Core) {
        self.requests.tend(core);
        let late = self.rounds.iter().filter(|(_, round)| core.now.ms >= round.until_ms);
        let late: Vec<String> = late.map(|(key, _)| key.clone()).collect();
        for key in late {
            let failures = self.rounds.remove(&key).map_or(0, |round| DOUBLINGS_MAX.min(round.failures + 1));
            let waiting = self.waiting.entry(key.clone()).or_default();
            waiting.retain(|id| self.requests.get(*id).is_some());
            if waiting.is_empty() {
                self.waiting.remove(&key);
            } else {
                self.begin(core, key, failures);
            }
        }
    }

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Prepare(key, ballot) => self.accept(core, &from, key, ballot, None),
            Message::Accept(key, ballot, state) => self.accept(core, &from, key, ballot, Some(state)),
            Message::Promise(key, ballot, accepted) if self.is_present(&key, &ballot) => {
                self.promised(core, from, key, accepted);
            }
            Message::Accepted(key, ballot) if self.is_present(&key, &ballot) => {
                self.accepted(core, from, key);
            }
            Message::Late(key, ballot, promised) => {
                self.last = self.last.max(promised);
                if let Some(round) = self.rounds.get_mut(&key).filter(|round| round.ballot == ballot) {
                    // Back off for a random time: two nodes that retry immediately would conflict for ever.
                    let pause =
                        core.rng.random_range(1..=1 + (core.setup.heartbeat_ms << round.failures) / 4);
                    round.until_ms = round.until_ms.min(core.now.ms + pause);
                }
            }
            Message::Promise(..) | Message::Accepted(..) => {}
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, key: Option<(String, u64)>, command: Command) {
        let place = match &command {
            Command::Put { key, .. }
            | Command::Cas { key, .. }
            | Command::Delete { key }
            | Command::Append { key, .. } => Some(format!("kv/{key}")),
            Command::Call(call) => Some(format!("op/{}", call.op_set)),
            Command::Txn { .. } => None,
        };
        let id = match key {
            Some((session, seq)) => RequestId { session, seq, low: seq.saturating_sub(CLIENT_WINDOW) },
            None => {
                let seq = self.requests.next_id();
                RequestId { session: core.session(), seq, low: self.requests.lowest().unwrap_or(seq) }
            }
        };
        self.open(core, ticket, place, Work::Write(id, command));
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        let place = match &query {
            Query::Get { key } => Some(format!("kv/{key}")),
            Query::Call(call) => Some(format!("op/{}", call.op_set)),
            Query::Keys { .. } | Query::Txn { .. } => None,
        };
        self.open(core, ticket, place, Work::Read(query));
    }
}
