//! The bugs of designs in which every node takes writes.

use super::{Bug, BugKind};

/// The first of these bugs, which also supplies the default fields of the others.
const MULTI_LEADER: Bug = Bug {
    kind: BugKind::LastToComeWins,
    name: "last-to-come-wins",
    design: "multi-leader",
    breaks: "the last write to arrive wins, and writes arrive at each node in a different order",
    anomalies: &["diverged", "monotonic-reads", "read-your-writes"],
    workload: "convergence-register",
    nemesis: "partition",
    recipe: "write a key on both sides of a partition, then heal: each side adopts the other side's value",
    args: &[],
    nodes: 3,
    section: "all replicas must choose the same one of two writes",
};

pub(super) const BUGS: &[Bug] = &[
    MULTI_LEADER,
    Bug {
        kind: BugKind::LastByWallClock,
        name: "last-by-wall-clock",
        breaks: "writes are ordered by wall clocks, so that a node whose clock is behind cannot overwrite \
            the values that it holds",
        anomalies: &["read-your-writes"],
        workload: "causal",
        nemesis: "clock:behind",
        recipe: "set one node's clock back: its clients' writes lose to the values that they read earlier",
        section: "Kulkarni et al. 2014; Jepsen found it in Cassandra in 2013",
        ..MULTI_LEADER
    },
    Bug {
        kind: BugKind::CausesIgnored,
        name: "causes-ignored",
        design: "causal",
        breaks: "a node applies a write as soon as it arrives, though it may lack the writes that the writer had \
            seen",
        anomalies: &["write-co-read", "write-co-init-read", "cyclic-cf"],
        workload: "causal",
        nemesis: "packets:delay=100ms@n1>n3",
        recipe: "make the direct link between two nodes slower than the path through the third: a write arrives \
            before the write that caused it",
        section: "Lloyd et al. 2011, §4: dependency checks before a write is committed",
        ..MULTI_LEADER
    },
    Bug {
        kind: BugKind::LamportStandsStill,
        name: "lamport-stands-still",
        design: "causal",
        breaks: "a node's logical clock does not advance on incoming writes, so its next write seems older than they \
            are",
        anomalies: &["write-co-read", "write-co-init-read", "cyclic-cf"],
        workload: "causal",
        nemesis: "partition",
        recipe: "let one node write more than another: the other node's writes have no effect",
        section: "Lamport 1978, rule IR2(b)",
        ..MULTI_LEADER
    },
    Bug {
        kind: BugKind::TokenIgnored,
        name: "token-ignored",
        design: "causal",
        breaks: "a node ignores the causal token of a client that comes from another node, and answers before it has \
            caught up with that client",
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
        breaks: "all nodes share one counter cell, and a merge keeps the larger sum, so concurrent additions are \
            lost",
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
        breaks: "removing an element leaves no tombstone, so other nodes never learn of the removal",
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
        section: "Demers et al. 1987: anti-entropy continues until replicas are equal",
        ..MULTI_LEADER
    },
];
