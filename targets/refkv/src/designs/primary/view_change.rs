//! The view change. The new primary starts from the newest state among a majority. That state contains every committed
//! operation, because a majority had each one, and a node that has joined a view accepts nothing from earlier views.

use super::{Message, Primary, State};
use crate::catalog::BugKind;
use crate::parts::Core;
use crate::parts::detector::Detector;
use crate::protocol::NodeId;

/// The time between the takeovers of two consecutive backups in a large cluster.
const TURN_MS: u64 = 20;

impl<const ASYNC: bool> Primary<ASYNC> {
    /// Moves to the next view if the primary has been silent for too long, or if a new view fails to begin.
    pub(super) fn watch(&mut self, core: &mut Core) {
        // With heartbeats at their usual interval, this phi threshold corresponds to one election timeout of silence.
        let limit = core.setup.election_timeout_ms as f64 / core.setup.heartbeat_ms as f64
            * std::f64::consts::LOG10_E;
        // If every backup may take over alone, a large cluster staggers their timeouts: one takeover is enough.
        let count = core.nodes.len();
        let ahead = (core.place() + count - (self.view + 1) as usize % count) % count;
        let wait_ms = if ASYNC && core.is_large() { ahead as u64 * TURN_MS } else { 0 };
        if self.detector.phi(core.now.ms.saturating_sub(wait_ms)) < limit {
            return;
        }
        core.say(format!("hears nothing from the primary of view {}", self.view));
        let mut next = self.view + 1;
        if ASYNC {
            // No votes are needed, so skip to the next view that this node leads.
            while core.nodes[next as usize % core.nodes.len()] != core.me() {
                next += 1;
            }
        }
        self.go_to(core, next);
    }

    /// Leaves the current view for a later one, and notifies the other nodes.
    pub(super) fn go_to(&mut self, core: &mut Core, view: u64) {
        self.view = view;
        self.votes.clear();
        self.detector = Detector::new(core.setup.heartbeat_ms, core.now.ms);
        self.keep_view(core);
        let leader = self.leader(core);
        // In a large cluster only the new primary broadcasts the change. It learns of the view from the first `Join`.
        if !core.is_large() || leader == core.me() {
            core.send_to_others(&Message::Suspect { view });
        }
        core.send(&leader, &Message::Join { view, from: self.joined, state: self.state.clone() });
    }

    /// On the primary of a new view: collects the nodes' states, and begins the view once it has a quorum.
    pub(super) fn join(&mut self, core: &mut Core, from: NodeId, view: u64, vote: (u64, State)) {
        if self.is_behind(core, view) {
            self.go_to(core, view);
        }
        if view != self.view {
            return;
        }
        if self.takes_part() {
            // The view has already begun, so send the current state to the node that joins late.
            return core.send(&from, &Message::Start { view, state: self.state.clone() });
        }
        self.votes.insert(from, vote);
        if self.votes.len() < self.quorum(core) {
            return;
        }
        let votes = std::mem::take(&mut self.votes).into_values();
        let newest = votes.max_by_key(|(joined, state)| (*joined, state.last())).map(|(_, state)| state);
        let state = match newest {
            Some(state) if !core.has(BugKind::ViewFromOneLog) => state,
            // Broken under the bug: this node may lack operations that the others have acknowledged.
            _ => self.state.clone(),
        };
        self.begin(core, view, state);
        core.say(format!("became primary of view {view}"));
        core.send_to_others(&Message::Start { view, state: self.state.clone() });
    }

    /// Begins a view with this state, or catches up with a view that has already begun.
    pub(super) fn begin(&mut self, core: &mut Core, view: u64, state: State) {
        let is_news =
            view > self.view || view == self.view && (!self.takes_part() || self.state.last() < state.last());
        if !is_news {
            return;
        }
        (self.view, self.joined, self.state) = (view, view, state);
        self.lead.renew();
        self.detector = Detector::new(core.setup.heartbeat_ms, core.now.ms);
        self.keep_all(core);
    }

    /// Whether this node must leave its view for `view`.
    pub(super) fn is_behind(&self, core: &Core, view: u64) -> bool {
        if core.has(BugKind::SplitBrainStays) && self.leads(core) {
            // Broken: a primary that hears of a later view goes on as before.
            return false;
        }
        view > self.view
    }

    /// Whether this node should process a message from the primary of `view` now.
    pub(super) fn follows(&mut self, core: &mut Core, from: &str, view: u64) -> bool {
        if view < self.view {
            // The sender does not know yet that it has been deposed.
            core.send(from, &Message::Suspect { view: self.view });
            return false;
        }
        self.detector.heard(core.now.ms);
        if view > self.view && !self.is_behind(core, view) {
            return false;
        }
        if self.is_behind(core, view) || !self.takes_part() {
            core.send(from, &Message::Missing { view });
            return false;
        }
        true
    }
}
