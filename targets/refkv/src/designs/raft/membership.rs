//! Membership changes, one server at a time (thesis, §4.1 and §4.2).
//!
//! Majorities of two sets that differ by one member overlap, so a node may use the new set as soon as it is in the
//! node's log. Two conditions keep sets from differing by more: the last change is committed, and the leader has
//! committed an entry of its own term (the second was found after the thesis: raft-dev, 10 July 2015).
//!
//! A new server counts towards the quorum without catching up first (thesis, §4.2.1). Until it has the log, the cluster
//! tolerates one failure fewer. This affects availability, but not safety.
//!
//! A node that has lost its disk has forgotten its votes and the entries that it acknowledged. It must rejoin under
//! another name: a node that missed the removal still relies on the old node's state, and with the votes of enough such
//! wiped nodes it could become leader while lacking committed entries.

use super::leadership::Progress;
use super::message::{Change, Payload, Refusal};
use super::node::Node;
use crate::catalog::BugKind;
use crate::state::session::RequestId;

impl Node {
    /// Leader: appends a membership change to the log.
    pub(super) fn change_members(&mut self, id: RequestId, change: Change) -> Result<(), Refusal> {
        if self.members.last_request() == Some(&id) {
            return Ok(());
        }
        // Broken under the bug: an older leader's change may be committed, now or later, without this node knowing.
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
