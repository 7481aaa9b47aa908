//! The state that only a leader has: the progress of its peers, pending reads, its lease and a transfer.

use super::message::NodeId;
use std::collections::{BTreeMap, VecDeque};

/// The state that only a leader has (paper, Figure 2: volatile state on leaders).
#[derive(Debug)]
pub(super) struct Leadership {
    pub(super) progress: BTreeMap<NodeId, Progress>,
    pub(super) heartbeat_due_ms: u64,
    /// Whether the next output must include a message to every peer.
    pub(super) broadcast: bool,
    /// Counts rounds of messages. A reply to round r proves that the peer was a follower at some time after r began.
    pub(super) round: u64,
    pub(super) reads: VecDeque<RemoteBatch>,
    pub(super) lease: Lease,
    pub(super) transfer: Option<Transfer>,
}

/// The replication progress of one peer.
#[derive(Debug)]
pub(super) struct Progress {
    /// nextIndex: the next entry to send. It advances when entries are sent, before they are acknowledged.
    pub(super) next: u64,
    /// matchIndex: the peer's log is known to match the leader's up to this index.
    pub(super) matched: u64,
    pub(super) heard_ms: u64,
    /// The last read round that the peer has answered.
    pub(super) round: u64,
    /// Until this time, a snapshot is assumed to be in flight and is not resent.
    pub(super) snapshot_until_ms: Option<u64>,
}

impl Leadership {
    pub(super) fn new(peers: Vec<NodeId>, last: u64, now: u64) -> Leadership {
        let progress = peers.into_iter().map(|id| (id, Progress::new(last, now))).collect();
        let (reads, lease, transfer) = Default::default();
        Leadership { progress, heartbeat_due_ms: now, broadcast: true, round: 0, reads, lease, transfer }
    }
}

impl Progress {
    pub(super) fn new(last: u64, now: u64) -> Progress {
        Progress { next: last + 1, matched: 0, heard_ms: now, round: 0, snapshot_until_ms: None }
    }
}

/// The state of the leader's lease.
#[derive(Debug, Default)]
pub(super) struct Lease {
    /// The rounds that a majority has not answered yet, each with its start time.
    pub(super) rounds: VecDeque<(u64, u64)>,
    /// The end of the lease. No other node can become leader before then.
    pub(super) until_ms: u64,
    /// Whether the lease has been given up for the rest of the term.
    pub(super) over: bool,
}

/// A batch of reads, from this or another node, that waits for the leader to confirm its leadership.
#[derive(Debug)]
pub(super) struct RemoteBatch {
    pub(super) from: NodeId,
    pub(super) batch: u64,
    /// The commit index when the batch came; unknown until the leader knows what is committed.
    pub(super) index: Option<u64>,
    /// The round that must be answered by a majority; unknown until it begins.
    pub(super) round: Option<u64>,
}

/// A leadership transfer in progress.
#[derive(Debug)]
pub(super) struct Transfer {
    pub(super) to: NodeId,
    /// When the transfer times out.
    pub(super) until_ms: u64,
    /// Whether the successor has been sent `TimeoutNow`.
    pub(super) told: bool,
}
