//! Transactions over shards: two-phase locking and two-phase commit.
//!
//! **What it is.** A [ring](crate::parts::ring) gives each key to one node, its *shard*. The node that a client asks
//! *coordinates* the transaction: it locks all keys at their shards, which tell it the values, computes the result, and
//! asks every shard to prepare. A shard that has prepared has the new values on disk and can no longer say no. When all
//! have, the coordinator writes down that the transaction is committed: from then on it is, whoever fails. A shard that
//! finds a lock taken refuses at once, and the coordinator tries again a random while later, so there are no deadlocks.
//!
//! The design `txn-3pc` adds a phase: before anybody commits, a majority of the nodes remembers that the transaction
//! may. So a shard that hears nothing of its coordinator [asks the others](agreement). It also gives keys to nodes by
//! [ranges](crate::parts::ranges).
//!
//! **What it promises.** Transactions are strictly serializable. There is one copy of each key: what a dead node has
//! waits for it. A shard that has prepared and hears nothing of its coordinator must wait, too, with its keys locked:
//! that is the price of two phases. With three, it waits only until it hears a majority.
//!
//! **Where it comes from.** Gray, *Notes on Data Base Operating Systems*, 1978; Mohan, Lindsay and Obermarck,
//! *Transaction Management in the R\* Distributed Database Management System*, TODS 1986 (presumed abort: a coordinator
//! that knows nothing of a transaction has not committed it). Three phases: Skeen, *Nonblocking Commit Protocols*,
//! SIGMOD 1981, whose shards decide by a time-out, and so in two ways when the network is cut; with a majority: Skeen,
//! *A Quorum-Based Commit Protocol*, 1982; Gray and Lamport, *Consensus on Transaction Commit*, TODS 2006.
//!
//! | file | what it holds |
//! |---|---|
//! | [`coordinator`] | from the request of a client to the decision |
//! | [`shard`] | values, locks, and what is prepared |
//! | [`agreement`] | the third phase |
//! | [`footprint`] | the keys that an operation needs, and its result on their values |

mod agreement;
mod coordinator;
mod footprint;
mod shard;

use crate::parts::clocks::Stamp;
use crate::parts::{Core, Kept, Rules};
use crate::protocol::{NodeId, Status};
use crate::state::store::{Command, Query};
use agreement::Agreement;
use coordinator::Coordinator;
use footprint::Asked;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard::Shard;
use std::collections::BTreeMap;

/// The name of a try of a transaction: its coordinator, and a number there that no earlier try had.
pub(crate) type Txn = (NodeId, u64);

/// Values by key; `null` where there is none.
pub(crate) type Values = BTreeMap<String, Value>;

/// What nodes say to each other about a transaction.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// To a shard: lock these keys, and tell their values.
    Lock(Txn, Vec<String>),
    /// Locked; the values. None: another transaction has a lock.
    Locked(Txn, Option<Values>),
    /// To a shard: if the keys still hold the first values, write the second ones to disk, but let nobody see them.
    Prepare(Txn, Values, Values),
    /// Whether the shard still has the locks, and can commit.
    Prepared(Txn, bool),
    /// To a shard: the transaction is committed, or is not.
    Decided(Txn, bool),
    /// A shard has done as decided.
    Finished(Txn),
    /// A shard that has prepared hears nothing: what was decided? To the coordinator, or, with three phases, to its own
    /// node.
    Ask(Txn),
    /// Third phase, to all: what have you accepted before this round? Or, with a proposal: accept this.
    Vote(Txn, Stamp, Option<bool>),
    /// The same, and what this node has accepted last.
    Voted(Txn, Stamp, Option<bool>, Option<(Stamp, bool)>),
    /// Nobody will ask for this transaction any more.
    Forget(Txn),
}

/// A node: the coordinator of what its clients ask for, and a shard.
#[derive(Debug)]
pub(crate) struct TwoPhase<const THREE: bool> {
    coordinator: Coordinator,
    shard: Shard,
    agreement: Agreement,
}

impl<const THREE: bool> TwoPhase<THREE> {
    /// The decision is known.
    fn decided(&mut self, core: &mut Core, txn: &Txn, commits: bool) {
        self.agreement.end(txn);
        self.shard.finish(core, txn, commits);
        self.coordinator.learned(core, txn, commits);
    }
}

impl<const THREE: bool> Rules for TwoPhase<THREE> {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        TwoPhase {
            coordinator: Coordinator::new(core, &kept, THREE),
            shard: Shard::new(core, &kept),
            agreement: Agreement::new(&kept),
        }
    }

    fn tick(&mut self, core: &mut Core) {
        self.coordinator.tick(core);
        self.shard.tick(core, THREE);
        self.agreement.tick(core);
    }

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Lock(txn, keys) => {
                let values = self.shard.lock(core, &txn, &keys);
                core.send(&from, &Message::Locked(txn, values));
            }
            Message::Prepare(txn, read, values) => {
                let can = self.shard.prepare(core, &txn, &read, values);
                core.send(&from, &Message::Prepared(txn, can));
            }
            Message::Decided(txn, commits) => {
                self.agreement.end(&txn);
                self.shard.finish(core, &txn, commits);
                core.send(&from, &Message::Finished(txn));
            }
            Message::Locked(txn, values) => self.coordinator.locked(core, from, txn, values),
            Message::Prepared(txn, can) => {
                if self.coordinator.prepared(core, from, &txn, can) {
                    self.agreement.propose(core, &txn);
                }
            }
            Message::Finished(txn) => {
                if self.coordinator.finished(core, &from, &txn) && THREE {
                    core.send_to_voters(&txn.0, &Message::Forget(txn.clone()));
                }
            }
            Message::Ask(txn) if !THREE => self.coordinator.asked(core, &from, txn),
            Message::Ask(txn) => match self.agreement.guess(core, &txn) {
                Some(commits) => self.shard.finish(core, &txn, commits),
                None => self.agreement.find_out(core, &txn),
            },
            Message::Vote(txn, round, commits) => self.agreement.vote(core, &from, txn, round, commits),
            Message::Voted(txn, round, proposal, accepted) => {
                let heard = (round, proposal, accepted);
                if let Some(commits) = self.agreement.voted(core, from, &txn, heard) {
                    self.decided(core, &txn, commits);
                }
            }
            Message::Forget(txn) => self.agreement.forget(core, &txn),
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, _: Option<(String, u64)>, command: Command) {
        self.coordinator.begin(core, ticket, Asked::Write(command));
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        self.coordinator.begin(core, ticket, Asked::Read(query));
    }

    fn show(&self, _: &Core, status: &mut Status) {
        status.settled = self.shard.is_settled() && self.coordinator.is_settled();
    }
}
