//! The designs, each with the guarantees that it claims.

use super::{Design, LEASE};

/// The guarantees of cross-shard transactions, with either two-phase or three-phase commit.
const SHARDS: &[(&str, &str)] = &[
    ("txn", "strict-serializable"),
    ("txn-register", "strict-serializable"),
    ("register", "linearizable"),
    ("register-delete", "linearizable"),
    ("set", "linearizable"),
    ("bank", "linearizable"),
];

/// The guarantees of a design that applies all operations in one total order.
const ONE_ORDER: &[(&str, &str)] = &[
    ("register", "linearizable"),
    ("register-delete", "linearizable"),
    ("register-session", "linearizable"),
    ("set", "linearizable"),
    ("txn", "strict-serializable"),
    ("txn-register", "strict-serializable"),
    ("set-remove", "linearizable"),
    ("counter", "linearizable"),
    ("counter-negative", "linearizable"),
    ("queue", "total-queue"),
    ("queue-fifo", "linearizable"),
    ("bank", "linearizable"),
    ("unique-ids", "linearizable"),
    ("monotonic", "linearizable"),
    ("lock", "fencing"),
    ("log", "kafka"),
    ("watch", "watch"),
    ("jobs", "exactly-once"),
    ("leader", "election"),
];

/// The guarantees of a design that orders the operations on each key or object separately.
const ONE_OBJECT: &[(&str, &str)] = &[
    ("register", "linearizable"),
    ("register-delete", "linearizable"),
    ("register-session", "linearizable"),
    ("set", "linearizable"),
    ("set-remove", "linearizable"),
    ("counter", "linearizable"),
    ("counter-negative", "linearizable"),
    ("queue", "total-queue"),
    ("queue-fifo", "linearizable"),
    ("bank", "linearizable"),
    ("unique-ids", "linearizable"),
    ("monotonic", "linearizable"),
    ("lock", "fencing"),
    ("log", "kafka"),
    ("watch", "watch"),
    ("jobs", "exactly-once"),
];

/// The designs, in the order in which they are listed.
pub static DESIGNS: &[Design] = &[
    Design {
        name: "raft",
        summary: "Raft with pre-vote, check-quorum, snapshots, single-server membership change, ReadIndex reads and \
                  sessions",
        claims: "every operation is linearizable; a retried write takes effect at most once",
        promises: ONE_ORDER,
    },
    Design {
        name: LEASE,
        summary: "the same, where a leader answers reads by its lease and asks nobody",
        claims: "the same, as long as no clock (CLOCK_MONOTONIC) drifts by more than --lease-drift-ppm or jumps",
        promises: ONE_ORDER,
    },
    Design {
        name: "primary-sync",
        summary: "a primary that waits until a majority of the nodes has each operation; when it falls silent, the \
            nodes agree on the next one, which begins with the newest state of a majority (Viewstamped Replication)",
        claims: "every operation is linearizable; a retried write takes effect at most once",
        promises: ONE_ORDER,
    },
    Design {
        name: "primary-async",
        summary: "a primary that answers at once and tells its backups later; when it falls silent for a backup, \
            that one takes over by itself",
        claims: "all nodes agree in the end; what a primary acknowledged just before it was lost, or while \
            another one was at work, may be gone",
        promises: &[("register", "eventual-consistency"), ("register-delete", "eventual-consistency")],
    },
    Design {
        name: "paxos",
        summary: "no leader and no log: any node changes a key in a round of two phases with a majority (CASPaxos)",
        claims: "every operation on one key or object is linearizable; there are no transactions over several keys",
        promises: ONE_OBJECT,
    },
    Design {
        name: "quorum",
        summary: "no leader: any node reads and writes a key at a majority of its three replicas, which a \
            ring of hashes names; a read brings the newest version to a majority before it answers",
        claims: "reads and writes of a key are linearizable; there is no compare-and-set",
        promises: &[("register", "linearizable"), ("register-delete", "linearizable")],
    },
    Design {
        name: "quorum-lww",
        summary: "the same, where the wall clock of the node that serves a write says which is the last one, and reads \
                  repair old replicas afterwards",
        claims: "all replicas agree in the end; a write can lose to an earlier one of a node whose clock is ahead",
        promises: &[("register", "eventual-consistency"), ("register-delete", "eventual-consistency")],
    },
    Design {
        name: "quorum-sloppy",
        summary: "carts of elements at any two nodes that answer, handed over later to those that they belong to; \
            vector clocks tell which versions did not know of each other, and the next change joins them (Dynamo)",
        claims: "all nodes agree in the end, and nothing that was added is lost; what was removed may come back",
        promises: &[("set-remove", "convergence")],
    },
    Design {
        name: "queue",
        summary: "a queue on Raft's log: an element is gone when its consumer has acknowledged it, and is else \
            delivered again",
        claims: "nothing that was acknowledged is lost; an element may be delivered twice",
        promises: &[("queue", "total-queue"), ("queue-fifo", "linearizable")],
    },
    Design {
        name: "lock",
        summary: "a lock on Raft's log that expires, with a fencing token for each holder, and the store \
            that it guards",
        claims: "no write with a token is accepted after one with a later token; two clients may believe that they \
            hold the lock",
        promises: &[("lock", "fencing")],
    },
    Design {
        name: "txn-2pc",
        summary: "each key on one node, and transactions over any of them by two-phase locking and two-phase commit",
        claims: "transactions are strictly serializable; what a dead node has waits until it is back",
        promises: SHARDS,
    },
    Design {
        name: "txn-3pc",
        summary: "the same in three phases: a majority remembers each decision, so that nobody waits for a dead \
            coordinator; keys are spread by ranges",
        claims: "transactions are strictly serializable; the keys of a dead node wait until it is back, and no others",
        promises: SHARDS,
    },
    Design {
        name: "saga",
        summary: "work in steps on several nodes, each of which can be undone, driven by an outbox and \
            deduplicated messages",
        claims: "work that was acknowledged is done in the end, and once; transfers neither make nor lose money",
        promises: &[("jobs", "exactly-once"), ("bank", "bank")],
    },
    Design {
        name: "cache",
        summary: "each key at home on one node, which lends copies to the others for a time; a write waits until \
            they are dropped",
        claims: "reads, writes and compare-and-set of a key are linearizable, as long as clocks run at the same pace",
        promises: &[("register", "linearizable"), ("register-delete", "linearizable"), ("cached", "herd")],
    },
    Design {
        name: "cache-aside",
        summary: "the same, where copies stay until they are too old",
        claims: "all nodes agree in the end; a read may be half a second old",
        promises: &[
            ("register", "eventual-consistency"),
            ("register-delete", "eventual-consistency"),
            ("cached", "herd"),
        ],
    },
    Design {
        name: "cache-behind",
        summary: "the same, where a write changes the copy and goes home later",
        claims: "all nodes agree in the end; a write that was acknowledged is lost if its node dies first",
        promises: &[
            ("register", "eventual-consistency"),
            ("register-delete", "eventual-consistency"),
            ("cached", "herd"),
        ],
    },
    Design {
        name: "multi-leader",
        summary: "every node takes writes and tells the others later; the last write wins, by hybrid logical clocks",
        claims: "all nodes agree in the end; a client that stays at its node reads its own writes and nothing older \
            than before; of two writes at the same time one is lost",
        promises: &[("register", "session-guarantees")],
    },
    Design {
        name: "causal",
        summary: "every node takes writes and tells the others later, who keep a write back until they have \
            seen its causes",
        claims: "causal convergence, for a client that stays at its node or brings its causal token to the next one",
        promises: &[("register", "causal-convergence"), ("register-session", "session-guarantees")],
    },
    Design {
        name: "crdt",
        summary: "conflict-free replicated data types: counters, sets and registers that every node changes by \
            itself, and whose copies join to the same result in any order",
        claims: "all nodes agree in the end, and nothing that was acknowledged is lost; reads may be old",
        promises: &[
            ("counter", "convergence"),
            ("counter-negative", "convergence"),
            ("set-remove", "convergence"),
            ("register", "eventual-consistency"),
            ("register-delete", "eventual-consistency"),
        ],
    },
];
