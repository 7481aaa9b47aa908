//! Client requests, their answers, and the table of requests that a node has not answered yet.

use super::message::{Members, NodeId, Proposal, Refusal};
use crate::state::store::{Query, Reply};
use std::collections::BTreeMap;

/// How many numbers back the replies of a client's own session are remembered.
const CLIENT_WINDOW: u64 = 16;

/// What a client asks for.
#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    /// The client's session and its number there, if it has one and means to retry.
    pub key: Option<(String, u64)>,
    /// What it wants.
    pub op: Op,
}

/// What a client wants.
#[derive(Debug, Clone, PartialEq)]
pub enum Op {
    /// To change something: goes through the log.
    Propose(Proposal),
    /// To know something.
    Read(Query),
    /// To know who the members are.
    Members,
    /// To have another node lead. Only the leader can do that.
    Transfer(NodeId),
}

/// What a client gets.
#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    /// The state machine's reply.
    Reply(Reply),
    /// The members, after a change or as they were asked for.
    Members(Members),
    /// The leader hands over, if the other one can take over soon.
    Transferring,
    /// The leader did not take the proposal. Nothing was done.
    Refused(Refusal),
    /// There was no leader to be asked. Nothing was done.
    NoLeader,
    /// Time is up. A write may have been done, or may be done yet.
    Timeout,
}

/// A write is known by its session and its number there.
pub(super) type Key = (String, u64);

#[derive(Debug)]
pub(super) struct PendingWrite {
    pub(super) tickets: Vec<u64>,
    pub(super) low: u64,
    pub(super) proposal: Proposal,
    pub(super) since_ms: u64,
    /// Where and when it was last sent.
    pub(super) sent: Option<(NodeId, u64)>,
    /// How often it was sent.
    pub(super) copies: u32,
}

#[derive(Debug)]
pub(super) struct PendingRead {
    pub(super) ticket: u64,
    /// None asks for the members.
    pub(super) query: Option<Query>,
    pub(super) since_ms: u64,
}

#[derive(Debug)]
pub(super) struct ReadBatch {
    pub(super) sent_ms: u64,
    pub(super) reads: Vec<PendingRead>,
}

/// The requests that this node owes an answer to.
#[derive(Debug)]
pub(super) struct Gateway {
    session: String,
    next_seq: u64,
    /// The leader at the last output.
    pub(super) leader: Option<NodeId>,
    pub(super) writes: BTreeMap<Key, PendingWrite>,
    pub(super) waiting_reads: Vec<PendingRead>,
    pub(super) asked_reads: BTreeMap<u64, ReadBatch>,
    /// Reads that may be answered once the state is as new as the index.
    pub(super) ready_reads: Vec<(u64, PendingRead)>,
    next_batch: u64,
}

impl Gateway {
    pub(super) fn new(id: &str, boot: u64) -> Gateway {
        Gateway {
            session: format!("{id}/{boot}"),
            next_seq: 1,
            leader: None,
            writes: BTreeMap::new(),
            waiting_reads: Vec::new(),
            asked_reads: BTreeMap::new(),
            ready_reads: Vec::new(),
            next_batch: boot,
        }
    }

    /// Assigns a request id to a write that has none, in the session of this node.
    pub(super) fn name(&mut self) -> Key {
        let seq = self.next_seq;
        self.next_seq += 1;
        (self.session.clone(), seq)
    }

    /// The lowest number of `key`'s session that still awaits a reply.
    pub(super) fn low(&self, (session, seq): &Key) -> u64 {
        if *session != self.session {
            return seq.saturating_sub(CLIENT_WINDOW);
        }
        self.writes.range((session.clone(), 0)..).next().map_or(*seq, |((_, first), _)| *first.min(seq))
    }

    pub(super) fn read_later(&mut self, ticket: u64, query: Option<Query>, since_ms: u64) {
        self.waiting_reads.push(PendingRead { ticket, query, since_ms });
    }

    /// Moves the reads that wait into a batch, and names it.
    pub(super) fn batch_waiting_reads(&mut self, now: u64) -> Option<u64> {
        if self.waiting_reads.is_empty() {
            return None;
        }
        self.next_batch += 1;
        let reads = std::mem::take(&mut self.waiting_reads);
        self.asked_reads.insert(self.next_batch, ReadBatch { sent_ms: now, reads });
        Some(self.next_batch)
    }

    pub(super) fn batch_confirmed(&mut self, batch: u64, index: u64) {
        if let Some(batch) = self.asked_reads.remove(&batch) {
            self.ready_reads.extend(batch.reads.into_iter().map(|read| (index, read)));
        }
    }

    pub(super) fn batch_failed(&mut self, batch: u64) {
        if let Some(batch) = self.asked_reads.remove(&batch) {
            self.waiting_reads.extend(batch.reads);
        }
    }
}
