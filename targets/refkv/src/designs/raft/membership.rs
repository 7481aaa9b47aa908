//! Membership changes, one server at a time (thesis, §4.1 and §4.2).
//!
//! Majorities of two sets that differ by one member overlap, so the new set may be in force as soon as it stands in a
//! node's log. Two conditions keep sets from differing by more: the last change is committed, and the leader has
//! committed an entry of its own term (the second was found after the thesis: raft-dev, 10 July 2015).
//!
//! A new server is not caught up before it counts (thesis, §4.2.1): until it has the log, one more failure than usual
//! may stop the cluster, but never mislead it.
//!
//! A node that has lost its disk has forgotten its votes and the entries that it acknowledged. It must come back under
//! another name: a node that has missed its removal still counts on what the old one knew, and with enough such nodes
//! it can lead without entries that are committed.

use super::leadership::Progress;
use super::message::{Change, Payload, Refusal};
use super::node::Node;
use crate::catalog::BugKind;
use crate::state::session::RequestId;

impl Node {
    /// Leader: puts a change of the members into the log.
    pub(super) fn change_members(&mut self, id: RequestId, change: Change) -> Result<(), Refusal> {
        if self.members.last_request() == Some(&id) {
            return Ok(());
        }
        // Broken under the bug: a change of an older leader may be committed, or may yet be, and this node not know it.
        let knows = self.knows_what_is_committed() || self.bugs().has(BugKind::ChangeBeforeOwnTerm);
        let settled = !self.members.changed_after(self.commit) && knows;
        // Broken under the bug: the sets before and after can then have majorities that share no member.
        if !settled && !self.bugs().has(BugKind::TwoChangesAtOnce) {
            return Err(Refusal::ChangeInProgress);
        }
        let mut members = self.members.current().clone();
        match change {
            Change::Add { id, addr } => members.insert(id, addr),
            Change::Remove(id) => members.remove(&id),
        };
        if members.is_empty() {
            return Err(Refusal::LastMember);
        }
        let (last, now) = (self.log.last().index, self.now);
        if let Some(leadership) = self.leadership() {
            leadership.progress.retain(|peer, _| members.contains_key(peer));
            for peer in members.keys() {
                leadership.progress.entry(peer.clone()).or_insert_with(|| Progress::new(last, now));
            }
        }
        self.propose(Payload::Members { id, members });
        Ok(())
    }
}
