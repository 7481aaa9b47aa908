//! Rare events of a node that are worth a line in its log.

use super::member_log::MemberLog;
use super::message::{Entry, NodeId, Payload};
use std::fmt;

/// Something that a node has done or is about to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Milestone {
    /// The node was elected leader.
    Leads {
        /// The term that it leads.
        term: u64,
    },
    /// The node stepped down as leader.
    StepsDown {
        /// Its term now.
        term: u64,
    },
    /// The node replaced the beginning of its log with a snapshot.
    TookSnapshot {
        /// The last entry that the snapshot covers.
        last: u64,
    },
    /// The leader is sending its snapshot to a peer whose next entry it has already compacted away.
    SendsSnapshot {
        /// The last entry that the snapshot covers.
        last: u64,
        /// The other node.
        to: NodeId,
    },
    /// The node installed the leader's snapshot.
    InstalledSnapshot {
        /// The last entry that the snapshot covers.
        last: u64,
    },
    /// The node removed entries that conflict with the leader's.
    RemovedEntries {
        /// The first of them.
        first: u64,
        /// The last of them.
        last: u64,
    },
    /// An entry in the node's log added a member.
    AddedMember(NodeId),
    /// An entry in the node's log removed a member.
    RemovedMember(NodeId),
    /// After a start or a gap in its log, the node now has every entry that the leader knows to be committed.
    CaughtUp {
        /// The leader.
        with: NodeId,
        /// The last of these entries.
        last: u64,
    },
}

impl Milestone {
    /// The kind by which this event's log lines are rate-limited; `None` unless normal load can cause many per second.
    pub(crate) fn kind_if_frequent(&self) -> Option<&'static str> {
        match self {
            Milestone::TookSnapshot { .. } => Some("took-snapshot"),
            Milestone::SendsSnapshot { .. } => Some("sends-snapshot"),
            Milestone::InstalledSnapshot { .. } => Some("installed-snapshot"),
            Milestone::RemovedEntries { .. } => Some("removed-entries"),
            Milestone::CaughtUp { .. } => Some("caught-up"),
            _ => None,
        }
    }

    /// One milestone for each member that `entry` adds or removes.
    pub(super) fn of_members(members: &MemberLog, entry: &Entry) -> Vec<Milestone> {
        let Payload::Members { members: after, .. } = &entry.payload else { return Vec::new() };
        let before = members.current();
        let added = after.keys().filter(|id| !before.contains_key(*id)).cloned().map(Milestone::AddedMember);
        let removed =
            before.keys().filter(|id| !after.contains_key(*id)).cloned().map(Milestone::RemovedMember);
        added.chain(removed).collect()
    }
}

impl fmt::Display for Milestone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Milestone::Leads { term } => write!(f, "became leader of term {term}"),
            Milestone::StepsDown { term } => write!(f, "stepped down in term {term}"),
            Milestone::TookSnapshot { last } => write!(f, "took a snapshot up to entry {last}"),
            Milestone::SendsSnapshot { last, to } => write!(f, "sends a snapshot up to entry {last} to {to}"),
            Milestone::InstalledSnapshot { last } => write!(f, "installed a snapshot up to entry {last}"),
            Milestone::RemovedEntries { first, last } => {
                write!(f, "removed entries {first} to {last}, which conflict with the leader's")
            }
            Milestone::AddedMember(id) => write!(f, "added member {id}"),
            Milestone::RemovedMember(id) => write!(f, "removed member {id}"),
            Milestone::CaughtUp { with, last } => write!(f, "caught up with {with} at entry {last}"),
        }
    }
}
