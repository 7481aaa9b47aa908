//! Leader leases: reads without a round of messages (thesis, §6.4.1; Gray and Cheriton, *Leases*, SOSP 1989).
//!
//! A node that hears from a leader promises not to vote for another node for one election timeout, by its own clock. So
//! once a majority has replied, the leader knows that it remains leader for that long *from the time it sent the
//! request*, and may answer reads from its own state. Its clock may be slow and the followers' fast. If each runs at a
//! rate within 1 ± d of the true one, a promise of T lasts at least T/(1+d), and a lease that the leader measures as L
//! lasts at most L/(1-d); so L = T × (1-d)/(1+d).
//!
//! A leadership [`transfer`](super::transfer) releases the followers from their promise, and so ends the lease.
//!
//! Beyond that bound, or when a clock jumps, a new leader may be elected while the old one still trusts its lease:
//! reads are then stale.

use super::leadership::{Leadership, Lease};
pub use super::node::Leases;
use super::node::{Node, Role};
use crate::catalog::BugKind;

impl Leadership {
    /// Disables leases for the rest of the term: followers were released from their promise, and may vote at any time.
    pub(super) fn give_up_lease(&mut self) {
        self.lease = Lease { over: true, ..Lease::default() };
    }

    /// Begins a new round with the messages sent now. A peer that replies was still a follower after `now`.
    pub(super) fn begin_lease_round(&mut self, now: u64) {
        self.round += 1;
        self.lease.rounds.push_back((self.round, now));
    }
}

impl Node {
    /// The lease duration by the leader's clock, counted from the start of a round that a majority answered.
    fn lease_ms(&self, leases: Leases) -> u64 {
        let promised = self.config.election_timeout_ms;
        if self.bugs().has(BugKind::LeaseWithoutBound) {
            // Broken: assumes that clocks do not drift.
            return promised;
        }
        let d = leases.drift_ppm_max.min(1_000_000);
        promised * (1_000_000 - d) / (1_000_000 + d)
    }

    /// Leader: a majority has answered this round. Extends the lease.
    pub(super) fn extend_lease(&mut self, answered: u64) {
        let Some(leases) = self.config.leases else { return };
        let lease_ms = self.lease_ms(leases);
        let now = self.now;
        let from_reply = self.bugs().has(BugKind::LeaseFromReply);
        let Some(Leadership { lease, .. }) = self.leadership() else { return };
        if lease.over {
            return;
        }
        if answered == u64::MAX {
            // A single-node cluster needs no replies, so its lease starts now.
            lease.until_ms = now + lease_ms;
        }
        while let Some(&(round, began)) = lease.rounds.front()
            && round <= answered
        {
            // Broken under the bug: the lease starts when the replies arrive, but the followers' promises not to vote
            // began earlier, when they received the request.
            let begins = if from_reply { now } else { began };
            lease.until_ms = lease.until_ms.max(begins + lease_ms);
            lease.rounds.pop_front();
        }
    }

    /// Whether this node is the leader and holds an unexpired lease.
    pub(super) fn holds_a_lease(&self) -> bool {
        match &self.role {
            Role::Leader(leadership) => self.config.leases.is_some() && self.now < leadership.lease.until_ms,
            _ => false,
        }
    }

    /// Whether a leader may hold a lease that this node granted. After a restart the node must assume so.
    pub(super) fn has_promised(&self) -> bool {
        if self.leader_heard_ms.is_none() && self.bugs().has(BugKind::PromiseForgotten) {
            // Broken: the node forgets a promise not to vote that it made before a restart, though it still applies.
            return false;
        }
        let heard = self.leader_heard_ms.unwrap_or(self.started_ms);
        self.config.leases.is_some() && self.now < heard + self.config.election_timeout_ms
    }
}
