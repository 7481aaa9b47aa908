//! The bugs of queues and locks.

use super::{Bug, BugKind};

pub(super) const BUGS: &[Bug] = &[
    Bug {
        kind: BugKind::LockWithoutFencing,
        name: "lock-without-fencing",
        design: "lock",
        breaks: "the store that a lock guards accepts writes from any former holder of the lock",
        anomalies: &["stale-write"],
        workload: "lock",
        nemesis: "clock:hour@one",
        recipe: "let the lock expire while its holder believes that it still has it",
        args: &[],
        nodes: 3,
        section: "Kleppmann, How to do distributed locking, 2016; Hazelcast, Redlock and many others have no tokens",
    },
    Bug {
        kind: BugKind::DeliveredIsGone,
        name: "delivered-is-gone",
        design: "queue",
        breaks: "an element is removed as soon as it is delivered, whether or not a consumer received it",
        anomalies: &["lost-element"],
        workload: "queue",
        nemesis: "kill",
        recipe: "kill a node just before it answers a consumer",
        args: &[],
        nodes: 3,
        section: "at-least-once delivery: an element stays until its consumer has acknowledged it",
    },
    Bug {
        kind: BugKind::DeadLetterDropped,
        name: "dead-letter-dropped",
        design: "queue",
        breaks: "an element that was delivered twice without an acknowledgement is dropped instead of set aside",
        anomalies: &["lost-element"],
        workload: "queue",
        nemesis: "packets",
        recipe: "let deliveries take longer than consumers wait",
        args: &["--request-timeout-ms", "100"],
        nodes: 3,
        section: "at-least-once delivery: a dead letter is kept",
    },
    Bug {
        kind: BugKind::DirectoryNotSynced,
        name: "directory-not-synced",
        design: "queue",
        breaks: "a checkpoint is renamed over the log without an fsync of the directory, so elements are acknowledged \
            before they are durable",
        anomalies: &["lost-element"],
        workload: "queue",
        nemesis: "power:all",
        recipe: "let the power fail just after a checkpoint",
        args: &["--snapshot-every", "1"],
        nodes: 1,
        section: "fsync(2): the directory entry needs a separate fsync",
    },
];
