//! Rare events of a node that are worth a line in its log.

use super::member_log::MemberLog;
use super::message::{Entry, NodeId, Payload};
use std::fmt;

/// Something that a node has done or is about to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Milestone {
    /// It was elected.
    Leads {
        /// The term that it leads.
        term: u64,
    },
    /// It leads no more.
    StepsDown {
        /// Its term now.
        term: u64,
    },
    /// It replaced the beginning of its log by a snapshot.
    TookSnapshot {
        /// The last entry that the snapshot stands for.
        last: u64,
    },
    /// It sends its snapshot to a node whose next entry it no longer has.
    SendsSnapshot {
        /// The last entry that the snapshot stands for.
        last: u64,
        /// The other node.
        to: NodeId,
    },
    /// It took over the leader's snapshot.
    InstalledSnapshot {
        /// The last entry that the snapshot stands for.
        last: u64,
    },
    /// It removed entries that contradict the leader's.
    RemovedEntries {
        /// The first of them.
        first: u64,
        /// The last of them.
        last: u64,
    },
    /// Its log names a new member.
    AddedMember(NodeId),
    /// Its log names a member no more.
    RemovedMember(NodeId),
    /// After a start or a gap in its log, it has every entry that the leader knows to be committed.
    CaughtUp {
        /// The leader.
        with: NodeId,
        /// The last of these entries.
        last: u64,
    },
}

impl Milestone {
    /// Its kind, if load alone can bring many of them a second.
    pub fn kind_if_frequent(&self) -> Option<&'static str> {
        match self {
            Milestone::TookSnapshot { .. } => Some("took-snapshot"),
            Milestone::SendsSnapshot { .. } => Some("sends-snapshot"),
            Milestone::InstalledSnapshot { .. } => Some("installed-snapshot"),
            Milestone::RemovedEntries { .. } => Some("removed-entries"),
            Milestone::CaughtUp { .. } => Some("caught-up"),
            _ => None,
        }
    }

    /// The members that `entry` adds and removes.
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
