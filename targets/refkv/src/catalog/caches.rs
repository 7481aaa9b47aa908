//! The bugs of caches, carts and sagas.

use super::{Bug, BugKind};

/// The first cache bug, which also supplies the default fields of the others.
const CACHE: Bug = Bug {
    kind: BugKind::WrittenBeforeDropped,
    name: "written-before-dropped",
    design: "cache",
    breaks: "a write is done before the other nodes have dropped their copies, and they go on answering with \
        the old value",
    anomalies: &["stale-read"],
    workload: "register",
    nemesis: "partition",
    recipe: "cut a node off that has a copy, and write",
    args: &[],
    nodes: 3,
    section: "Gray and Cheriton 1989, §2: a write waits for every holder of a lease",
};

/// The first saga bug, which also supplies the default fields of the others.
const SAGA: Bug = Bug {
    kind: BugKind::CompensationSkipped,
    name: "compensation-skipped",
    design: "saga",
    breaks: "a seat that was reserved stays so when the payment is refused, and the next try reserves another",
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
    breaks: "when enough nodes have a change, those that did not answer are forgotten, and never get it",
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
        recipe: "delay an answer until the question is asked again",
        section: "Helland 2007: messages come at least once, so their effect must be remembered",
        ..SAGA
    },
    Bug {
        kind: BugKind::OutboxInMemory,
        name: "outbox-in-memory",
        breaks: "work is acknowledged when it stands in memory, and is on disk only when it is done",
        anomalies: &["lost"],
        nemesis: "kill:all",
        recipe: "kill the nodes while work is under way",
        section: "the outbox is written in one record with the data, before anybody hears of it",
        ..SAGA
    },
    Bug {
        kind: BugKind::KnownWhenDone,
        name: "known-when-done",
        breaks: "the id of work is remembered when the work is done, so that a client who asks again before that has \
            it done twice",
        workload: "idempotent-retry",
        nemesis: "packets",
        recipe: "delay the answer until the work is handed in again, by the client or by the node that it asked",
        section: "Helland 2007; Stripe's idempotency keys are written down before the work begins",
        ..SAGA
    },
    CACHE,
    Bug {
        kind: BugKind::EachComputes,
        name: "each-computes",
        breaks: "whoever finds a copy expired computes the value, though others do already",
        anomalies: &["herd"],
        workload: "herd",
        recipe: "have many clients read one value until its copy expires",
        section: "singleflight in groupcache, 2013; Facebook's outage of 23 September 2010",
        ..CACHE
    },
    Bug {
        kind: BugKind::PlacesKept,
        name: "places-kept",
        breaks: "a request that was given up keeps its place in the bulkhead, so that a node which was unreachable \
            for a while is never asked again",
        anomalies: &["still-refused", "not-recovered"],
        workload: "overload",
        recipe: "cut nodes off from each other while clients ask for keys on the other side, then heal",
        args: &["--places", "4", "--request-timeout-ms", "300"],
        section: "Nygard 2018, chapter 5: a pool that leaks is empty in the end, and never fills again",
        ..CACHE
    },
    Bug {
        kind: BugKind::DeadForEver,
        name: "dead-for-ever",
        breaks: "a node that the others took for dead is never taken back, though it says that it is alive",
        anomalies: &["still-refused", "not-recovered"],
        workload: "overload",
        recipe: "cut a node off for a second, heal, and ask the others for its keys",
        section: "Das, Gupta and Motivala 2002, §4.2: a message of a later incarnation overrides that a node is \
            suspected or dead",
        ..CACHE
    },
    Bug {
        kind: BugKind::LoansForgotten,
        name: "loans-forgotten",
        breaks: "a home that was restarted takes writes at once, though others still have copies that it lent before",
        nemesis: "kill",
        recipe: "kill and restart a home, and write at once",
        section: "Gray and Cheriton 1989, §2: after a crash a server waits for the longest lease",
        ..CACHE
    },
    Bug {
        kind: BugKind::CopyNeverExpires,
        name: "copy-never-expires",
        design: "cache-aside",
        breaks: "a cache uses a copy for ever",
        anomalies: &["diverged"],
        recipe: "read a key at one node, and write it at another",
        section: "without invalidation, only its end keeps a copy from being stale for ever",
        ..CACHE
    },
    CART,
    Bug {
        kind: BugKind::OneSiblingKept,
        name: "one-sibling-kept",
        breaks: "a change of a cart with several versions starts from one of them, and what the others hold is lost",
        anomalies: &["lost-update", "divergence"],
        nemesis: "partition",
        recipe: "change a cart on two sides of a partition, heal, and change it again",
        section: "DeCandia et al. 2007, §4.4: siblings are joined",
        ..CART
    },
    Bug {
        kind: BugKind::PublishedBeforeCommit,
        name: "published-before-commit",
        breaks: "the credit of a transfer is sent before the debit is committed, and so also when the debit is refused",
        anomalies: &["wrong-total"],
        workload: "bank",
        recipe: "transfer more than an account has",
        section: "transactional outbox: a message is committed with the change that it tells of",
        ..SAGA
    },
];
