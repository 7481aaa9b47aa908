//! Leadership transfer (thesis, §3.10): the leader hands over to a successor without waiting for an election timeout.
//!
//! The leader stops accepting new entries, waits until the successor's log matches its own, and tells the successor to
//! campaign at once. Nodes may vote for it even though they still hear from a leader. A transfer that has not succeeded
//! within an election timeout is aborted, and the leader resumes.

use super::leadership::Transfer;
use super::message::{Body, NodeId, Refusal};
use super::node::{Node, Role};
use crate::catalog::BugKind;

impl Node {
    /// Leader: begins to hand over to `to`.
    pub(super) fn begin_transfer(&mut self, to: &NodeId) -> Result<(), Refusal> {
        let is_peer = !self.is_me(to) && self.members.current().contains_key(to);
        let until_ms = self.now + self.config.election_timeout_ms;
        let Some(leadership) = self.leadership() else { return Err(Refusal::NotLeader) };
        if !is_peer || leadership.transfer.is_some() {
            return Err(Refusal::NoTransfer);
        }
        leadership.transfer = Some(Transfer { to: to.clone(), until_ms, told: false });
        Ok(())
    }

    /// Whether this node is the leader and is transferring leadership.
    pub(super) fn hands_over(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if leadership.transfer.is_some())
    }

    /// Leader: tells the successor to campaign, once the successor's log has caught up.
    pub(super) fn hand_over(&mut self) {
        let last = self.log.last().index;
        // Broken under the bug: the followers are free to vote at once, and this node still trusts their promise.
        let survives = self.bugs().has(BugKind::LeaseSurvivesTransfer);
        let Some(leadership) = self.leadership() else { return };
        let Some(transfer) = &mut leadership.transfer else { return };
        let matched = leadership.progress.get(&transfer.to).is_some_and(|peer| peer.matched == last);
        if transfer.told || !matched {
            return;
        }
        transfer.told = true;
        let to = transfer.to.clone();
        if !survives {
            leadership.give_up_lease();
        }
        self.send(to, Body::TimeoutNow);
    }

    /// Leader: aborts a transfer that has timed out.
    pub(super) fn give_up_transfer(&mut self) {
        let now = self.now;
        if let Some(leadership) = self.leadership()
            && leadership.transfer.as_ref().is_some_and(|transfer| now >= transfer.until_ms)
        {
            leadership.transfer = None;
        }
    }

    /// Handles `TimeoutNow`: the leader of `term` asks this node to campaign immediately.
    pub(super) fn on_timeout_now(&mut self, term: u64) {
        let follows = matches!(self.role, Role::Follower) && term == self.vote.term;
        if follows && self.members.current().contains_key(&self.config.id) {
            self.leader = None;
            self.start_election(true);
        }
    }
}
