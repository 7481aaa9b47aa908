//! The state that only a leader has: the progress of its peers, pending reads, its lease and a transfer.

use super::message::NodeId;
use std::collections::{BTreeMap, VecDeque};

/// What a leader knows and the others do not (paper, Figure 2: volatile state on leaders).
#[derive(Debug)]
pub(super) struct Leadership {
    pub(super) progress: BTreeMap<NodeId, Progress>,
    pub(super) heartbeat_due_ms: u64,
    /// Every peer is to be sent something at the next output.
    pub(super) broadcast: bool,
    /// Counts rounds of messages: a peer that answers round r was a follower when r began or later.
    pub(super) round: u64,
    pub(super) reads: VecDeque<RemoteBatch>,
    pub(super) lease: Lease,
    pub(super) transfer: Option<Transfer>,
}

/// What a leader knows about one peer.
#[derive(Debug)]
pub(super) struct Progress {
    /// nextIndex: the next entry to send. It runs ahead of what is acknowledged.
    pub(super) next: u64,
    /// matchIndex: the peer's log is known to be the leader's up to here.
    pub(super) matched: u64,
    pub(super) heard_ms: u64,
    /// The last read round that the peer has answered.
    pub(super) round: u64,
    /// Until then a snapshot is on its way.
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

/// What a leader knows about its lease.
#[derive(Debug, Default)]
pub(super) struct Lease {
    /// Rounds that not yet a majority has answered, and when they began.
    pub(super) rounds: VecDeque<(u64, u64)>,
    /// Until then nobody else leads.
    pub(super) until_ms: u64,
    /// It was given up for the rest of the term.
    pub(super) over: bool,
}

/// A batch of reads, of this or another node, that waits for the leader to be sure of itself.
#[derive(Debug)]
pub(super) struct RemoteBatch {
    pub(super) from: NodeId,
    pub(super) batch: u64,
    /// The commit index when the batch came; unknown until the leader knows what is committed.
    pub(super) index: Option<u64>,
    /// The round that must be answered by a majority; unknown until it begins.
    pub(super) round: Option<u64>,
}

/// A transfer under way.
#[derive(Debug)]
pub(super) struct Transfer {
    pub(super) to: NodeId,
    /// When it is given up.
    pub(super) until_ms: u64,
    /// Whether the other one was told to campaign.
    pub(super) told: bool,
}
