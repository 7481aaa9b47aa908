//! Transactions over shards: two-phase locking and two-phase commit.
//!
//! **Overview.** A [ring](crate::parts::ring) assigns each key to one node, its *shard*. The node that receives a
//! client's transaction *coordinates* it: it locks all keys at their shards, which return the values, computes the
//! result, and asks every shard to prepare. A prepared shard has the new values on disk and can no longer abort. When
//! all shards have prepared, the coordinator writes a commit record; from then on the transaction is committed,
//! whichever node fails. A shard that finds a key locked refuses at once, and the coordinator retries after a random
//! delay, so there are no deadlocks.
//!
//! The design `txn-3pc` adds a phase: before any shard commits, a majority of the nodes records that the transaction
//! may commit. So a shard whose coordinator is silent can [ask the other nodes](agreement). This design also assigns
//! keys to nodes by [ranges](crate::parts::ranges).
//!
//! **Guarantees.** Transactions are strictly serializable. There is one copy of each key, so the keys of a dead node
//! are unavailable until it is back. With two phases, a prepared shard whose coordinator is silent must also wait, with
//! its keys locked. With three, it waits only until it can reach a majority.
//!
//! **References.** Gray, *Notes on Data Base Operating Systems*, 1978; Mohan, Lindsay and Obermarck, *Transaction
//! Management in the R\* Distributed Database Management System*, TODS 1986 (presumed abort: a coordinator with no
//! record of a transaction has not committed it). Three phases: Skeen, *Nonblocking Commit Protocols*, SIGMOD 1981,
//! where shards decide after a timeout and so may disagree during a partition; with a majority: Skeen, *A Quorum-Based
//! Commit Protocol*, 1982; Gray and Lamport, *Consensus on Transaction Commit*, TODS 2006.
//!
//! | file | what it holds |
//! |---|---|
//! | [`coordinator`] | from the request of a client to the decision |
//! | [`shard`] | values, locks and prepared transactions |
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
use footprint::Operation;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shard::Shard;
use std::collections::BTreeMap;

/// The id of one attempt of a transaction: its coordinator, and a number that is unique on that coordinator.
pub(crate) type Txn = (NodeId, u64);

/// Values by key; `null` where there is none.
pub(crate) type Values = BTreeMap<String, Value>;

/// The messages between nodes, each about one transaction.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Asks a shard to lock these keys and return their values.
    Lock(Txn, Vec<String>),
    /// The response to `Lock`: the values, or `None` if another transaction holds one of the locks.
    Locked(Txn, Option<Values>),
    /// Asks a shard to prepare. Carries the values that were read and the new values: if the keys still hold the
    /// former, the shard writes the latter to disk without exposing them.
    Prepare(Txn, Values, Values),
    /// Whether the shard still has the locks, and can commit.
    Prepared(Txn, bool),
    /// Tells a shard whether the transaction committed or aborted.
    Decided(Txn, bool),
    /// Acknowledges `Decided`: the shard has applied the decision.
    Finished(Txn),
    /// A prepared shard has timed out and asks for the decision. Sent to the coordinator or, with three phases, to the
    /// shard's own node.
    Ask(Txn),
    /// Third phase, to all voters. Without a proposal, asks for the last accepted vote; with one, asks to accept it.
    Vote(Txn, Stamp, Option<bool>),
    /// The response to `Vote`: the request's fields, and the vote that the sender accepted last.
    Voted(Txn, Stamp, Option<bool>, Option<(Stamp, bool)>),
    /// Tells the voters to discard their votes, since no node will ask about this transaction again.
    Forget(Txn),
}

/// A node, which is both a shard and the coordinator of its clients' transactions.
#[derive(Debug)]
pub(crate) struct TwoPhase<const THREE: bool> {
    coordinator: Coordinator,
    shard: Shard,
    agreement: Agreement,
}

impl<const THREE: bool> TwoPhase<THREE> {
    /// Applies a decision that the third phase has reached.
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
        self.coordinator.begin(core, ticket, Operation::Write(command));
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        self.coordinator.begin(core, ticket, Operation::Read(query));
    }

    fn show(&self, _: &Core, status: &mut Status) {
        status.settled = self.shard.is_settled() && self.coordinator.is_settled();
    }
}
