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
        summary: "like raft, but a leader answers reads from its lease, without contacting other nodes",
        claims: "the same as raft, as long as no clock (CLOCK_MONOTONIC) drifts by more than --lease-drift-ppm or \
            jumps",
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
        summary: "a primary that answers at once and replicates asynchronously; a backup that stops hearing from the \
            primary takes over on its own",
        claims: "all nodes eventually agree; writes that a primary acknowledged just before it failed, or while \
            another primary was active, may be lost",
        promises: &[("register", "eventual-consistency"), ("register-delete", "eventual-consistency")],
    },
    Design {
        name: "paxos",
        summary: "no leader and no log: any node changes a key in a two-phase round with a majority \
            (CASPaxos)",
        claims: "every operation on one key or object is linearizable; there are no transactions over several keys",
        promises: ONE_OBJECT,
    },
    Design {
        name: "quorum",
        summary: "no leader: any node reads and writes a key at a majority of its three replicas, which consistent \
            hashing selects; a read writes the newest version back to a majority before it answers",
        claims: "reads and writes of a key are linearizable; there is no compare-and-set",
        promises: &[("register", "linearizable"), ("register-delete", "linearizable")],
    },
    Design {
        name: "quorum-lww",
        summary: "like quorum, but the last write wins by the wall clock of the node that serves it, and reads \
            repair stale replicas asynchronously",
        claims: "all replicas eventually agree; a write can lose to an earlier one from a node whose clock \
            is ahead",
        promises: &[("register", "eventual-consistency"), ("register-delete", "eventual-consistency")],
    },
    Design {
        name: "quorum-sloppy",
        summary: "shopping carts written to any two nodes that answer, with hinted handoff to their owners; vector \
            clocks detect concurrent versions, and the next change merges them (Dynamo)",
        claims: "all nodes eventually agree, and nothing that was added is lost; what was removed may come \
            back",
        promises: &[("set-remove", "convergence")],
    },
    Design {
        name: "queue",
        summary: "a queue on Raft's log: an element is removed once its consumer has acknowledged it, and is \
            redelivered otherwise",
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
        claims: "transactions are strictly serializable; the keys of a dead node are unavailable until it is back",
        promises: SHARDS,
    },
    Design {
        name: "txn-3pc",
        summary: "like txn-2pc, but in three phases: a majority stores each decision, so that no shard waits for a \
            dead coordinator; keys are partitioned by range",
        claims: "transactions are strictly serializable; only the keys of a dead node are unavailable until it is \
            back",
        promises: SHARDS,
    },
    Design {
        name: "saga",
        summary: "jobs that run in steps on several nodes, where each step can be undone, driven by an outbox and \
            deduplicated messages",
        claims: "an acknowledged job eventually runs exactly once; transfers neither create nor lose money",
        promises: &[("jobs", "exactly-once"), ("bank", "bank")],
    },
    Design {
        name: "cache",
        summary: "each key is owned by one node, which leases cached copies to the others; a write waits until the \
            copies are invalidated",
        claims: "reads, writes and compare-and-set of a key are linearizable, as long as clocks run at the \
            same rate",
        promises: &[("register", "linearizable"), ("register-delete", "linearizable"), ("cached", "herd")],
    },
    Design {
        name: "cache-aside",
        summary: "like cache, but copies are not invalidated and stay until they expire",
        claims: "all nodes eventually agree; a read may be half a second old",
        promises: &[
            ("register", "eventual-consistency"),
            ("register-delete", "eventual-consistency"),
            ("cached", "herd"),
        ],
    },
    Design {
        name: "cache-behind",
        summary: "like cache-aside, but a write changes the local copy and reaches the key's owner later",
        claims: "all nodes eventually agree; a write that was acknowledged is lost if its node dies first",
        promises: &[
            ("register", "eventual-consistency"),
            ("register-delete", "eventual-consistency"),
            ("cached", "herd"),
        ],
    },
    Design {
        name: "multi-leader",
        summary: "every node accepts writes and replicates them asynchronously; the last write wins, by hybrid \
            logical clocks",
        claims: "all nodes eventually agree; a client that stays at its node gets read-your-writes and \
            monotonic reads; one of two concurrent writes is lost",
        promises: &[("register", "session-guarantees")],
    },
    Design {
        name: "causal",
        summary: "every node accepts writes and replicates them asynchronously; a receiver buffers each write until \
            it has applied the write's causes",
        claims: "causal convergence, for a client that stays at its node or brings its causal token to the next one",
        promises: &[("register", "causal-convergence"), ("register-session", "session-guarantees")],
    },
    Design {
        name: "crdt",
        summary: "conflict-free replicated data types: counters, sets and registers that every node changes locally, \
            and whose copies merge to the same result in any order",
        claims: "all nodes eventually agree, and nothing that was acknowledged is lost; reads may be stale",
        promises: &[
            ("counter", "convergence"),
            ("counter-negative", "convergence"),
            ("set-remove", "convergence"),
            ("register", "eventual-consistency"),
            ("register-delete", "eventual-consistency"),
        ],
    },
];
