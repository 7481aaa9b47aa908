//! The bugs of caches, carts and sagas.

use super::{Bug, BugKind};

/// The first cache bug, which also supplies the default fields of the others.
const CACHE: Bug = Bug {
    kind: BugKind::WrittenBeforeDropped,
    name: "written-before-dropped",
    design: "cache",
    breaks: "a write completes before the other nodes have invalidated their cached copies, so they keep returning \
        the old value",
    anomalies: &["stale-read"],
    workload: "register",
    nemesis: "partition",
    recipe: "isolate a node that has a cached copy, then write",
    args: &[],
    nodes: 3,
    section: "Gray and Cheriton 1989, §2: a write waits for every holder of a lease",
};

/// The first saga bug, which also supplies the default fields of the others.
const SAGA: Bug = Bug {
    kind: BugKind::CompensationSkipped,
    name: "compensation-skipped",
    design: "saga",
    breaks: "a reserved seat is not released when the payment is refused, and the next attempt reserves another",
    anomalies: &["duplicate"],
    workload: "exactly-once",
    nemesis: "kill",
    recipe: "refuse a payment",
    args: &[],
    nodes: 3,
    section: "Garcia-Molina and Salem 1987: the steps before the failed one are compensated",
};

/// The first cart bug, which also supplies the default fields of the others.
const CART: Bug = Bug {
    kind: BugKind::HintsForgotten,
    name: "sloppy-forgets-hints",
    design: "quorum-sloppy",
    breaks: "once a quorum has a write, no hint is kept for the nodes that did not answer, so they never get it",
    anomalies: &["divergence", "lost-update"],
    workload: "convergence",
    nemesis: "kill:majority",
    recipe: "keep nodes down while others write, then read from them",
    args: &[],
    nodes: 5,
    section: "DeCandia et al. 2007, §4.6: hinted handoff",
};

pub(super) const BUGS: &[Bug] = &[
    SAGA,
    Bug {
        kind: BugKind::StepsRepeated,
        name: "steps-repeated",
        breaks: "a node that is asked twice for a seat reserves two",
        nemesis: "packets",
        recipe: "delay a response until the request is resent",
        section: "Helland 2007: messages are delivered at least once, so receivers must deduplicate them",
        ..SAGA
    },
    Bug {
        kind: BugKind::OutboxInMemory,
        name: "outbox-in-memory",
        breaks: "a job is acknowledged while it is only in memory, and is written to disk only when it has finished",
        anomalies: &["lost"],
        nemesis: "kill:all",
        recipe: "kill the nodes while jobs are in progress",
        section: "the outbox is written in one record with the data, before the job is acknowledged",
        ..SAGA
    },
    Bug {
        kind: BugKind::KnownWhenDone,
        name: "known-when-done",
        breaks: "the id of a job is recorded only when the job has finished, so a client that retries earlier makes \
            it run twice",
        workload: "idempotent-retry",
        nemesis: "packets",
        recipe: "delay the response until the job is resubmitted, by the client or by the node that it contacted",
        section: "Helland 2007; Stripe's idempotency keys are recorded before the work begins",
        ..SAGA
    },
    CACHE,
    Bug {
        kind: BugKind::EachComputes,
        name: "each-computes",
        breaks: "every reader that finds an expired copy recomputes the value, even if others are already doing so",
        anomalies: &["herd"],
        workload: "herd",
        recipe: "have many clients read one value until its copy expires",
        section: "singleflight in groupcache, 2013; Facebook's outage of 23 September 2010",
        ..CACHE
    },
    Bug {
        kind: BugKind::PlacesKept,
        name: "places-kept",
        breaks: "a timed-out request keeps its slot in the bulkhead, so a node that was unreachable for a while \
            never gets requests again",
        anomalies: &["still-refused", "not-recovered"],
        workload: "overload",
        recipe: "cut nodes off from each other while clients ask for keys on the other side, then heal",
        args: &["--places", "4", "--request-timeout-ms", "300"],
        section: "Nygard 2018, chapter 5: a pool that leaks is eventually exhausted, and never recovers",
        ..CACHE
    },
    Bug {
        kind: BugKind::DeadForEver,
        name: "dead-for-ever",
        breaks: "a node that was declared dead is never readmitted, even though it reports that it is alive",
        anomalies: &["still-refused", "not-recovered"],
        workload: "overload",
        recipe: "cut a node off for a second, heal, and ask the others for its keys",
        section: "Das, Gupta and Motivala 2002, §4.2: a message with a higher incarnation number clears a \
            node's suspected or dead state",
        ..CACHE
    },
    Bug {
        kind: BugKind::LoansForgotten,
        name: "loans-forgotten",
        breaks: "a key's owner accepts writes right after a restart, though other nodes still hold leases on cached \
            copies",
        nemesis: "kill",
        recipe: "kill and restart a key's owner, and write at once",
        section: "Gray and Cheriton 1989, §2: after a crash a server waits for the longest lease",
        ..CACHE
    },
    Bug {
        kind: BugKind::CopyNeverExpires,
        name: "copy-never-expires",
        design: "cache-aside",
        breaks: "a cached copy never expires",
        anomalies: &["diverged"],
        recipe: "read a key at one node, and write it at another",
        section: "without invalidation, only expiry keeps a copy from being stale for ever",
        ..CACHE
    },
    CART,
    Bug {
        kind: BugKind::OneSiblingKept,
        name: "one-sibling-kept",
        breaks: "a change to a cart with several sibling versions starts from just one of them, so the elements of \
            the others are lost",
        anomalies: &["lost-update", "divergence"],
        nemesis: "partition",
        recipe: "change a cart on two sides of a partition, heal, and change it again",
        section: "DeCandia et al. 2007, §4.4: siblings are merged",
        ..CART
    },
    Bug {
        kind: BugKind::PublishedBeforeCommit,
        name: "published-before-commit",
        breaks: "the credit of a transfer is sent before the debit is committed, and so also when the debit is refused",
        anomalies: &["wrong-total"],
        workload: "bank",
        recipe: "transfer more than an account has",
        section: "transactional outbox: a message is committed together with the change that it announces",
        ..SAGA
    },
];
