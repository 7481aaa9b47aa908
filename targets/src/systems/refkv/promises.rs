//! The op sets that each design serves, and the consistency model that it promises for each. Designs that serve every
//! op set with linearizability are not listed. The server has the same table (`squall_refkv::catalog::DESIGNS`); a test
//! compares the two.

/// The op sets that a design serves.
#[derive(Clone, Copy)]
pub(super) enum Served {
    /// Every op set except these, with linearizability.
    AllBut(&'static [&'static str]),
    /// Only these op sets, each with its consistency model.
    Only(&'static [(&'static str, &'static str)]),
}

use Served::{AllBut, Only};

const DESIGNS: &[(&str, Served)] = &[
    ("primary-async", Only(&[("register", EVENTUAL), ("register-delete", EVENTUAL)])),
    ("paxos", AllBut(&["txn", "txn-register", "leader", "cached"])),
    ("quorum", Only(&[("register", "linearizable"), ("register-delete", "linearizable")])),
    ("quorum-lww", Only(&[("register", EVENTUAL), ("register-delete", EVENTUAL)])),
    ("quorum-sloppy", Only(&[("set-remove", "convergence")])),
    ("queue", Only(&[("queue", "total-queue"), ("queue-fifo", "linearizable")])),
    ("lock", Only(&[("lock", "fencing")])),
    ("saga", Only(&[("jobs", "exactly-once"), ("bank", "bank")])),
    ("cache", Only(&[("register", "linearizable"), ("register-delete", "linearizable"), ("cached", "herd")])),
    ("cache-aside", Only(&[("register", EVENTUAL), ("register-delete", EVENTUAL), ("cached", "herd")])),
    ("cache-behind", Only(&[("register", EVENTUAL), ("register-delete", EVENTUAL), ("cached", "herd")])),
    ("txn-2pc", Only(SHARDS)),
    ("txn-3pc", Only(SHARDS)),
    ("multi-leader", Only(&[("register", "session-guarantees")])),
    ("causal", Only(&[("register", "causal-convergence"), ("register-session", "session-guarantees")])),
    (
        "crdt",
        Only(&[
            ("counter", "convergence"),
            ("counter-negative", "convergence"),
            ("set-remove", "convergence"),
            ("register", EVENTUAL),
            ("register-delete", EVENTUAL),
        ]),
    ),
];

/// The op sets and consistency models of the designs that run transactions across shards.
const SHARDS: &[(&str, &str)] = &[
    ("txn", "strict-serializable"),
    ("txn-register", "strict-serializable"),
    ("register", "linearizable"),
    ("register-delete", "linearizable"),
    ("set", "linearizable"),
    ("bank", "linearizable"),
];

const EVENTUAL: &str = "eventual-consistency";

/// The op sets that a design serves. Raft and unknown designs serve all of them except `cached`.
pub(super) fn of(design: &str) -> Served {
    DESIGNS.iter().find(|(name, _)| *name == design).map_or(AllBut(&["cached"]), |(_, served)| *served)
}

/// Whether a design keeps its promises if a minority of the nodes never returns, as after damage to their files. These
/// designs do not, because they acknowledge a write that only one or two nodes have.
pub(super) fn survives_lost_nodes(design: &str) -> bool {
    !["cache-behind", "crdt", "quorum-sloppy"].contains(&design)
}

impl Served {
    pub(super) fn has(self, op_set: &str) -> bool {
        match self {
            AllBut(others) => !others.contains(&op_set),
            Only(these) => these.iter().any(|(name, _)| *name == op_set),
        }
    }

    pub(super) fn model(self, op_set: &str) -> Option<&'static str> {
        match self {
            AllBut(_) => None,
            Only(these) => these.iter().find(|(name, _)| *name == op_set).map(|(_, model)| *model),
        }
    }
}
