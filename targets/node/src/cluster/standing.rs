//! Whether a node is a member of its cluster, and which version of the system it runs.

use std::time::Instant;

use squall_history::parallel::Locked;

use super::{Cluster, NodeHandle};

/// The place of a node in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standing {
    /// The target stays down on a node that is no member, and clients avoid it.
    pub is_member: bool,
    /// The position in the target's list of versions.
    pub version: usize,
}

impl Standing {
    /// The standing of a node that nothing has changed.
    pub const FIRST: Standing = Standing { is_member: true, version: 0 };
}

/// The state of a node that an upgrade had to kill, because it did not shut down in time. Many systems rightly refuse
/// to upgrade such data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForcedStop {
    /// The node has not been seen to answer since.
    Starting,
    /// It has answered on the other version.
    Survived,
    /// It has exited instead.
    Refused,
}

impl ForcedStop {
    /// Why such a node need not start.
    pub const EXCUSE: &str = "it was killed before it had shut down for an upgrade";
}

/// The changes of a node's standing, in order.
#[derive(Debug, Default)]
pub(super) struct Standings(Vec<(Instant, Standing)>);

impl Standings {
    pub(super) fn now(&self) -> Standing {
        self.0.last().map_or(Standing::FIRST, |(_, standing)| *standing)
    }
}

impl NodeHandle {
    /// Whether the node is meant to be a member of the cluster now.
    pub fn is_member(&self) -> bool {
        self.wanted.locked().standings.now().is_member
    }

    /// The version with which the target starts on this node, as a position in the target's list.
    pub fn version(&self) -> usize {
        self.wanted.locked().standings.now().version
    }

    /// Does not start or stop any process.
    pub fn set_member(&self, is_member: bool) {
        self.change(Standing { is_member, version: self.version() });
    }

    /// The version applies from the next start.
    pub fn set_version(&self, version: usize) {
        self.change(Standing { is_member: self.is_member(), version });
    }

    /// `None` unless an upgrade had to kill the node.
    pub fn forced_stop(&self) -> Option<ForcedStop> {
        self.wanted.locked().forced_stop
    }

    /// A refusal is never forgotten.
    pub fn set_forced_stop(&self, state: ForcedStop) {
        let stop = &mut self.wanted.locked().forced_stop;
        *stop = stop.filter(|stop| *stop == ForcedStop::Refused).or(Some(state));
    }

    /// Each change of the node's standing, with its time.
    pub fn standings(&self) -> Vec<(Instant, Standing)> {
        self.wanted.locked().standings.0.clone()
    }

    fn change(&self, standing: Standing) {
        let standings = &mut self.wanted.locked().standings;
        if standing != standings.now() {
            standings.0.push((Instant::now(), standing));
        }
    }
}

impl Cluster {
    /// The cluster of the nodes that satisfy `keeps`.
    pub fn only(&self, keeps: impl Fn(&NodeHandle) -> bool) -> Cluster {
        self.with_nodes(self.nodes.iter().filter(|node| keeps(node)).cloned().collect())
    }

    /// The cluster without the nodes that have left it or have not joined it yet.
    pub fn members(&self) -> Cluster {
        self.only(NodeHandle::is_member)
    }
}
