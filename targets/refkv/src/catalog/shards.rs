//! The bugs of transactions over shards.

use super::{Bug, BugKind};

/// The first of these bugs, which also supplies the default fields of the others.
const TWO_PHASE: Bug = Bug {
    kind: BugKind::DecisionForgotten,
    name: "decision-forgotten",
    design: "txn-2pc",
    breaks: "a coordinator keeps its decisions only in memory, so after a restart it tells shards that a committed \
        transaction was aborted",
    anomalies: &["wrong-total"],
    workload: "bank",
    nemesis: "partition,kill",
    recipe: "cut a shard off between its vote and the decision, and restart the coordinator",
    args: &[],
    nodes: 3,
    section: "Mohan, Lindsay and Obermarck 1986: the commit record is forced to disk before anyone hears of it",
};

pub(super) const BUGS: &[Bug] = &[
    TWO_PHASE,
    Bug {
        kind: BugKind::ShardDecidesAlone,
        name: "shard-decides-alone",
        breaks: "a prepared shard aborts a transaction when its coordinator is silent, though the transaction may be \
            committed",
        nemesis: "partition",
        recipe: "cut a shard off between its vote and the decision",
        section: "Gray 1978: after its vote a participant may not abort on its own",
        ..TWO_PHASE
    },
    Bug {
        kind: BugKind::LocksFreedEarly,
        name: "locks-freed-early",
        breaks: "a read-only transaction releases each shard's locks as soon as that shard has answered, so it sees \
            half of another transaction",
        recipe: "transfer money between two shards while other clients read the total",
        section: "Eswaran et al., CACM 1976: no lock is released before the last one is taken",
        ..TWO_PHASE
    },
    Bug {
        kind: BugKind::LockTakenTwice,
        name: "lock-taken-twice",
        breaks: "a shard that has aborted a slow transaction locks its keys again when the request is resent, and \
            lets it write back the values that it read the first time",
        anomalies: &["stale-read", "lost-write", "nonlinearizable"],
        workload: "register",
        nemesis: "packets:delay=150ms@one",
        recipe: "delay the messages to one node for longer than a shard holds a lock, while others write the same keys",
        args: &["--election-timeout-ms", "100", "--heartbeat-ms", "30"],
        section: "Eswaran et al., CACM 1976: no lock is taken after one was released",
        ..TWO_PHASE
    },
    Bug {
        kind: BugKind::ShardGuesses,
        name: "shard-guesses",
        design: "txn-3pc",
        breaks: "a shard whose coordinator is silent decides from its own state, without a majority: it commits if \
            it has seen the proposal to commit, and aborts otherwise",
        anomalies: &["lost-write", "stale-read", "nonlinearizable"],
        workload: "overload",
        nemesis: "partition",
        recipe: "cut a shard off between its vote and the third phase",
        section: "Skeen 1981 assumes that the network is never cut; with a majority: Skeen 1982",
        ..TWO_PHASE
    },
    Bug {
        kind: BugKind::BorderOfBoth,
        name: "border-of-both",
        design: "txn-3pc",
        breaks: "the key at the boundary of two ranges is written to the node of one range and read from the node of \
            the other",
        nemesis: "partition",
        recipe: "write a key at which a range begins",
        section: "Chang et al. 2006, §5.1: each boundary key belongs to exactly one range",
        ..TWO_PHASE
    },
    Bug {
        kind: BugKind::ReadsUnprotected,
        name: "reads-unprotected",
        breaks: "a read-write transaction releases its locks early on the shards that it only reads, so two \
            transactions can each change what the other has read",
        anomalies: &["G2-item"],
        workload: "write-skew",
        nemesis: "packets:delay=10ms@all",
        recipe: "let two transactions read keys of two shards at the same time, and let each write a \
            different key",
        section: "Berenson et al., SIGMOD 1995: write skew (A5B)",
        ..TWO_PHASE
    },
];
