//! The bugs of designs in which every node takes writes.

use super::{Bug, BugKind};

/// The first of these bugs, which also supplies the default fields of the others.
const MULTI_LEADER: Bug = Bug {
    kind: BugKind::LastToComeWins,
    name: "last-to-come-wins",
    design: "multi-leader",
    breaks: "a node takes every write that comes for the last one, and writes come to each node in another order",
    anomalies: &["diverged", "monotonic-reads", "read-your-writes"],
    workload: "convergence-register",
    nemesis: "partition",
    recipe: "write a key on both sides of a partition, then heal: each side takes over the value of the other",
    args: &[],
    nodes: 3,
    section: "all replicas must choose the same one of two writes",
};

pub(super) const BUGS: &[Bug] = &[
    MULTI_LEADER,
    Bug {
        kind: BugKind::LastByWallClock,
        name: "last-by-wall-clock",
        breaks: "writes are ordered by wall clocks, so that a node whose clock is behind cannot overwrite what it has",
        anomalies: &["read-your-writes"],
        workload: "causal",
        nemesis: "clock:behind",
        recipe: "set one node's clock back: what its clients write loses to what they read before",
        section: "Kulkarni et al. 2014; Jepsen found it in Cassandra in 2013",
        ..MULTI_LEADER
    },
    Bug {
        kind: BugKind::CausesIgnored,
        name: "causes-ignored",
        design: "causal",
        breaks: "a node applies a write when it comes, though it may lack what the writer had seen",
        anomalies: &["write-co-read", "write-co-init-read", "cyclic-cf"],
        workload: "causal",
        nemesis: "packets:delay=100ms@n1>n3",
        recipe: "let the way from one node to another be slower than that over the third: an answer is there before \
            its question",
        section: "Lloyd et al. 2011, §4: dependency checks before a write is committed",
        ..MULTI_LEADER
    },
    Bug {
        kind: BugKind::LamportStandsStill,
        name: "lamport-stands-still",
        design: "causal",
        breaks: "a node's logical clock takes no notice of the writes that come, so that its next write seems older \
            than they are",
        anomalies: &["write-co-read", "write-co-init-read", "cyclic-cf"],
        workload: "causal",
        nemesis: "partition",
        recipe: "let one node write more than another: what the other writes has no effect",
        section: "Lamport 1978, rule IR2(b)",
        ..MULTI_LEADER
    },
    Bug {
        kind: BugKind::TokenIgnored,
        name: "token-ignored",
        design: "causal",
        breaks: "a node answers a client that comes from another one though it has not seen all that the client has",
        anomalies: &["read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"],
        workload: "session",
        recipe: "cut a node off, and let a client move to it",
        section: "Terry et al. 1994, §4: a server is used only if its version vector covers that of the session",
        ..MULTI_LEADER
    },
    Bug {
        kind: BugKind::CounterShared,
        name: "counter-shared",
        design: "crdt",
        breaks: "all nodes count in one cell, of which a join takes the larger sum, so that additions at the same \
            time are lost",
        anomalies: &["too-low"],
        workload: "convergence-counter",
        recipe: "add on two nodes at the same time",
        section: "Shapiro et al. 2011: a G-counter has a cell for each node",
        ..MULTI_LEADER
    },
    Bug {
        kind: BugKind::RemovalForgotten,
        name: "removal-forgotten",
        design: "crdt",
        breaks: "a removed element leaves nothing behind, so that other nodes never hear of the removal",
        anomalies: &["divergence"],
        workload: "convergence",
        recipe: "remove an element on one node and read the others",
        section: "Shapiro et al. 2011: an OR-set remembers the tags that it removed",
        ..MULTI_LEADER
    },
    Bug {
        kind: BugKind::GossipSentOnce,
        name: "gossip-sent-once",
        design: "crdt",
        breaks: "a change that was lost on its way to another node is not sent again",
        anomalies: &["divergence", "lost-update"],
        workload: "convergence",
        recipe: "cut a node off while others write, then heal",
        section: "Demers et al. 1987: anti-entropy goes on until replicas are equal",
        ..MULTI_LEADER
    },
];
