//! Raft's persistent state and messages (paper, Figures 2 and 13).

pub use crate::protocol::{Change, Members, NodeId};
use crate::state::machine::Machine;
use crate::state::session::RequestId;
use crate::state::store::Command;
use serde::{Deserialize, Serialize};

/// A position in the log: the index and the term of the entry there. Index 0 is before the first entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPos {
    /// The entry's index, counted from 1.
    pub index: u64,
    /// The term of the leader that made the entry.
    pub term: u64,
}

impl LogPos {
    /// Whether a log that ends here is at least as up to date as one that ends at `other` (paper, §5.4.1).
    pub fn covers(self, other: LogPos) -> bool {
        (self.term, self.index) >= (other.term, other.index)
    }
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The entry's index and term.
    pub pos: LogPos,
    /// The entry's contents.
    pub payload: Payload,
}

/// The contents of a log entry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Payload {
    /// A no-op: the first entry of a leader's term (paper, §8).
    Noop,
    /// A write.
    Write {
        /// The request id.
        id: RequestId,
        /// The command to apply.
        command: Command,
    },
    /// A new set of members, in force from the moment it is appended to the log (thesis, §4.1).
    Members {
        /// The request id.
        id: RequestId,
        /// All members, not only the new ones.
        members: Members,
    },
}

/// The vote record. It must be on disk before any reply that depends on it is sent (paper, Figure 2).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// currentTerm: the latest term this node has seen.
    pub term: u64,
    /// votedFor: the candidate that this node voted for in that term.
    pub voted_for: Option<NodeId>,
}

/// The state at one log position. It replaces all entries up to that position (paper, §7).
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The last entry that the snapshot covers.
    pub last: LogPos,
    /// The members at that position. Empty means the initial members from the node's configuration.
    pub members: Members,
    /// The state machine at that position.
    pub machine: Machine,
}

/// A record in the write-ahead log. Replaying the records in order restores the node's persistent state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Record {
    /// A vote record, which replaces the previous one.
    Vote(Vote),
    /// A log entry. It replaces the entry at its index, if any, and all later ones.
    Entry(Entry),
    /// A checkpoint, which replaces all earlier records.
    Checkpoint(Durable),
}

/// The persistent state of a node: the result of replaying its [`Record`]s.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Durable {
    /// The vote record.
    pub vote: Vote,
    /// The last snapshot; at index 0 and empty when none was taken.
    pub snapshot: Snapshot,
    /// The entries after the snapshot.
    pub entries: Vec<Entry>,
}

impl Durable {
    /// Applies one more record.
    pub fn replay(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = vote,
            Record::Checkpoint(durable) => *self = durable,
            Record::Entry(entry) => {
                let after =
                    self.entries.iter().rposition(|e| e.pos.index < entry.pos.index).map_or(0, |at| at + 1);
                self.entries.truncate(after);
                self.entries.push(entry);
            }
        }
    }
}

/// A request to the leader to append an entry to the log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proposal {
    /// A write.
    Write(Command),
    /// A membership change.
    Change(Change),
}

/// Why a proposal was not appended to the log. In every case, this attempt has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Refusal {
    /// The node is not the leader.
    NotLeader,
    /// A membership change is not committed yet, or the leader has not committed an entry of its own term.
    ChangeInProgress,
    /// The change would leave no member.
    LastMember,
    /// Leadership cannot be transferred: the target is already the leader or not a member, or a transfer is in
    /// progress.
    NoTransfer,
}

/// A message from one node to another.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Message {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's current term.
    pub term: u64,
    /// The contents.
    pub body: Body,
}

/// The contents of a message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Body {
    /// Asks whether the receiver would vote for the sender in `next_term`. Changes no term or vote (thesis, §9.6).
    PreVote {
        /// The term in which the sender would campaign.
        next_term: u64,
        /// The last position in the sender's log.
        last: LogPos,
    },
    /// The answer to [`Body::PreVote`].
    PreVoteReply {
        /// Copied from the request.
        next_term: u64,
        /// Whether the pre-vote is granted.
        granted: bool,
    },
    /// RequestVote (paper, §5.2).
    RequestVote {
        /// Where the sender's log ends.
        last: LogPos,
        /// Whether the leader itself has asked for this election (thesis, §4.2.3).
        #[serde(default)]
        transfer: bool,
    },
    /// The leader wants the receiver, whose log is as long as its own, to campaign at once (thesis, §3.10).
    TimeoutNow,
    /// The answer to [`Body::RequestVote`].
    VoteReply {
        /// Whether the vote is granted.
        granted: bool,
    },
    /// AppendEntries (paper, §5.3); without entries, a heartbeat.
    Append {
        /// The position just before the first entry.
        prev: LogPos,
        /// Contiguous entries.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: u64,
        /// The leader's read round, which the reply echoes (thesis, §6.4).
        round: u64,
    },
    /// InstallSnapshot (paper, §7), in one piece.
    InstallSnapshot {
        /// The snapshot.
        snapshot: Box<Snapshot>,
        /// As in [`Body::Append`].
        round: u64,
    },
    /// The answer to [`Body::Append`] and [`Body::InstallSnapshot`].
    AppendReply {
        /// `Ok`: the index up to which the sender's log matches the leader's. `Err`: the index to try next.
        result: Result<u64, u64>,
        /// Copied from the request.
        round: u64,
    },
    /// A client's proposal, forwarded to the leader by another node.
    Forward {
        /// The request id.
        id: RequestId,
        /// The proposal to append to the log.
        proposal: Proposal,
    },
    /// The receiver of a [`Body::Forward`] refused it.
    ForwardRefused {
        /// The session of the request.
        session: String,
        /// The request's sequence number in that session.
        seq: u64,
        /// The reason.
        refusal: Refusal,
    },
    /// Asks for the index up to which the sender must apply the log before it answers a batch of reads (thesis, §6.4).
    ReadIndex {
        /// The sender's id for the batch.
        batch: u64,
    },
    /// The answer to [`Body::ReadIndex`].
    ReadIndexReply {
        /// Copied from the request.
        batch: u64,
        /// The index; `None` from a node that is not the leader.
        index: Option<u64>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn up_to_date_compares_terms_before_indices() {
        let pos = |term, index| LogPos { index, term };
        assert!(pos(3, 1).covers(pos(2, 9)));
        assert!(!pos(2, 9).covers(pos(3, 1)));
        assert!(pos(2, 9).covers(pos(2, 9)));
        assert!(!pos(2, 8).covers(pos(2, 9)));
    }

    #[test]
    fn a_replayed_entry_replaces_its_index_and_all_after_it() {
        let entry = |index, term| Entry { pos: LogPos { index, term }, payload: Payload::Noop };
        let mut durable = Durable::default();
        for record in [entry(1, 1), entry(2, 1), entry(3, 1), entry(2, 2)] {
            durable.replay(Record::Entry(record));
        }
        assert_eq!(durable.entries, [entry(1, 1), entry(2, 2)]);
    }
}
