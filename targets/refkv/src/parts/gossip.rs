//! Exchange between replicas that all take writes (anti-entropy; Demers et al., *Epidemic Algorithms for Replicated
//! Database Maintenance*, PODC 1987).
//!
//! The data are named *cells*. A changed cell is resent to every other node until that node acknowledges it. Each
//! receiver relays the changes that are new to it, so they spread even if their source is gone. After a restart all
//! cells count as changed. For replicas to converge, merging cells must be commutative and idempotent.
//!
//! In a cluster of more than nine nodes, a node sends only to the nodes 1, 4, 16 and 64 positions after it, and to each
//! at most once per heartbeat. A change still reaches every node, in a few hops.

use super::Core;
use crate::catalog::BugKind;
use crate::protocol::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of cells in one message.
const BATCH: usize = 500;

/// The cells that other nodes may lack.
#[derive(Debug)]
pub(crate) struct Gossip {
    peers: BTreeMap<NodeId, Peer>,
    /// The number of the last message. It starts above any number that this node used before its restart.
    last: u64,
}

#[derive(Debug, Default)]
struct Peer {
    lacks: BTreeSet<String>,
    /// The unacknowledged message: its number, when it was sent, and its cells.
    sent: Option<(u64, u64, BTreeSet<String>)>,
    /// The earliest time of the next message.
    next_ms: u64,
}

impl Gossip {
    /// Starts with `cells`, and assumes that every peer lacks all of them.
    pub(crate) fn new<'a>(core: &Core, cells: impl Iterator<Item = &'a String> + Clone) -> Gossip {
        let count = core.nodes.len();
        let distances = (1..count).filter(|far| !core.is_large() || 4_usize.pow(far.ilog(4)) == *far);
        let others = distances.map(|far| &core.nodes[(core.place() + far) % count]);
        let peer = |_| Peer { lacks: cells.clone().cloned().collect(), sent: None, next_ms: 0 };
        Gossip { peers: others.map(|node| (node.clone(), peer(node))).collect(), last: core.setup.boot }
    }

    /// Marks a cell as changed. `from` is the node that sent the change, or this node.
    pub(crate) fn changed(&mut self, name: &str, from: &str) {
        for (_, peer) in self.peers.iter_mut().filter(|(node, _)| *node != from) {
            peer.lacks.insert(name.to_owned());
        }
    }

    /// The messages to send now, each as (receiver, message number, names of its cells).
    pub(crate) fn due(&mut self, core: &Core) -> Vec<(NodeId, u64, BTreeSet<String>)> {
        let (now, patience) = (core.now.ms, 2 * core.setup.heartbeat_ms);
        let mut due = Vec::new();
        for (node, peer) in &mut self.peers {
            let lost = peer.sent.take_if(|(_, at, _)| now >= *at + patience);
            // Broken under the bug: a message that was lost is not sent again.
            let again = lost.filter(|_| !core.has(BugKind::GossipSentOnce));
            peer.lacks.extend(again.into_iter().flat_map(|(_, _, cells)| cells));
            if peer.sent.is_none() && !peer.lacks.is_empty() && now >= peer.next_ms {
                peer.next_ms = if core.is_large() { now + core.setup.heartbeat_ms } else { 0 };
                self.last += 1;
                let cells: BTreeSet<String> = peer.lacks.iter().take(BATCH).cloned().collect();
                peer.lacks.retain(|name| !cells.contains(name));
                peer.sent = Some((self.last, now, cells.clone()));
                due.push((node.clone(), self.last, cells));
            }
        }
        due
    }

    /// Handles a peer's acknowledgement of a message.
    pub(crate) fn received(&mut self, from: &str, number: u64) {
        if let Some(peer) = self.peers.get_mut(from) {
            peer.sent.take_if(|(sent, ..)| *sent == number);
        }
    }

    /// Whether every peer has acknowledged every cell.
    pub(crate) fn is_done(&self) -> bool {
        self.peers.values().all(|peer| peer.lacks.is_empty() && peer.sent.is_none())
    }
}
