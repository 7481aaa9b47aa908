//! Client requests, their answers, and the table of requests that a node has not answered yet.

use super::message::{Members, NodeId, Proposal, Refusal};
use crate::state::store::{Query, Reply};
use std::collections::BTreeMap;

/// The number of recent sequence numbers whose replies are remembered, in a session that the client supplied.
const CLIENT_WINDOW: u64 = 16;

/// A client request.
#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    /// The client's session and sequence number, if the client has a session and intends to retry.
    pub key: Option<(String, u64)>,
    /// The operation.
    pub op: Op,
}

/// An operation that a client can request.
#[derive(Debug, Clone, PartialEq)]
pub enum Op {
    /// A write or a membership change, which goes through the log.
    Propose(Proposal),
    /// A read.
    Read(Query),
    /// A read of the cluster membership.
    Members,
    /// A transfer of leadership to this node. Only the leader accepts it.
    Transfer(NodeId),
}

/// The response to a client request.
#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    /// The state machine's reply.
    Reply(Reply),
    /// The membership, after a change or as the result of a read.
    Members(Members),
    /// The leader has begun the transfer, which succeeds if the successor can take over in time.
    Transferring,
    /// The leader refused the proposal. The request had no effect.
    Refused(Refusal),
    /// No leader was known. The request had no effect.
    NoLeader,
    /// The request timed out. A write may have taken effect, or may still do so.
    Timeout,
}

/// Identifies a write by its session and sequence number.
pub(super) type Key = (String, u64);

#[derive(Debug)]
pub(super) struct PendingWrite {
    pub(super) tickets: Vec<u64>,
    pub(super) low: u64,
    pub(super) proposal: Proposal,
    pub(super) since_ms: u64,
    /// The node that the write was last sent to, and when.
    pub(super) sent: Option<(NodeId, u64)>,
    /// How many times the write has been sent.
    pub(super) copies: u32,
}

#[derive(Debug)]
pub(super) struct PendingRead {
    pub(super) ticket: u64,
    /// The query, or `None` for a read of the membership.
    pub(super) query: Option<Query>,
    pub(super) since_ms: u64,
}

#[derive(Debug)]
pub(super) struct ReadBatch {
    pub(super) sent_ms: u64,
    pub(super) reads: Vec<PendingRead>,
}

/// The client requests that this node has not answered yet.
#[derive(Debug)]
pub(super) struct Gateway {
    session: String,
    next_seq: u64,
    /// The leader at the time of the last output, for detecting a change of leader.
    pub(super) leader: Option<NodeId>,
    pub(super) writes: BTreeMap<Key, PendingWrite>,
    pub(super) waiting_reads: Vec<PendingRead>,
    pub(super) asked_reads: BTreeMap<u64, ReadBatch>,
    /// Reads with their read index. Each may be answered once the log is applied up to that index.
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

    /// The lowest sequence number in the write's session that may still be waiting for a reply.
    pub(super) fn low(&self, (session, seq): &Key) -> u64 {
        if *session != self.session {
            return seq.saturating_sub(CLIENT_WINDOW);
        }
        self.writes.range((session.clone(), 0)..).next().map_or(*seq, |((_, first), _)| *first.min(seq))
    }

    pub(super) fn read_later(&mut self, ticket: u64, query: Option<Query>, since_ms: u64) {
        self.waiting_reads.push(PendingRead { ticket, query, since_ms });
    }

    /// Moves the waiting reads into a new batch and returns its id; `None` if no read is waiting.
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
