//! The bugs of designs without a leader.

use super::{Bug, BugKind};

/// The first quorum bug, which also supplies the default fields of the others.
const QUORUM: Bug = Bug {
    kind: BugKind::ReadWithoutWriteBack,
    name: "read-without-write-back",
    design: "quorum",
    breaks: "a read returns the newest version that it found without writing it back, though few replicas may have \
        it",
    anomalies: &["stale-read", "nonlinearizable"],
    workload: "register",
    nemesis: "packets:delay=20ms@n1>n3+n4+n5",
    recipe: "let a write reach two of five replicas much earlier than the others: a read that asks one of these \
        sees it, and the next, which asks the others, does not",
    args: &["--replicas", "5"],
    nodes: 5,
    section: "Attiya, Bar-Noy and Dolev, JACM 1995, §3: the reader's second phase; Cassandra does this at \
        QUORUM",
};

pub(super) const BUGS: &[Bug] = &[
    QUORUM,
    Bug {
        kind: BugKind::QuorumsDoNotMeet,
        name: "quorums-do-not-meet",
        breaks: "one replica is enough for a write and for a read, so that R + W is not above N",
        nemesis: "partition",
        args: &[],
        nodes: 3,
        recipe: "cut one replica off: both sides keep serving, and neither sees what the other wrote",
        section: "Gifford, SOSP 1979: R + W > N",
        ..QUORUM
    },
    Bug {
        kind: BugKind::AnswersCounted,
        name: "answers-counted",
        breaks: "a node counts replies instead of distinct replicas, so a replica that replies twice counts as two",
        nemesis: "partition:halves",
        recipe: "cut two of five replicas off: when the request is resent, their repeated replies count as \
            a quorum",
        section: "Gifford, SOSP 1979: votes are counted per replica; Dean and Barroso 2013, for hedged requests",
        ..QUORUM
    },
    Bug {
        kind: BugKind::DeleteWithoutTombstone,
        name: "delete-without-tombstone",
        breaks: "a delete leaves no tombstone, so the value on a replica that missed the delete becomes the newest \
            again",
        nemesis: "partition",
        args: &[],
        nodes: 3,
        recipe: "cut one replica off while a key is deleted, then read it from there",
        section: "a delete is a version like any other; Cassandra's tombstones, when they are dropped too early",
        ..QUORUM
    },
    Bug {
        kind: BugKind::StampedOnArrival,
        name: "stamped-on-arrival",
        design: "quorum-lww",
        breaks: "each replica timestamps a write on arrival, so replicas disagree on which write is the last",
        anomalies: &["diverged"],
        workload: "convergence-register",
        nemesis: "packets",
        args: &[],
        nodes: 3,
        recipe: "write a key at two nodes at the same time: each write arrives first at one replica and \
            last at another",
        section: "the version of a write is assigned once, by the node that serves it",
    },
    Bug {
        kind: BugKind::AnyAcceptedState,
        name: "any-accepted-state",
        breaks: "a round continues from the first state that an acceptor reports, instead of the state with the \
            highest ballot",
        anomalies: &["stale-read", "lost-write"],
        workload: "set",
        nemesis: "partition,kill",
        recipe: "cut a node off while others write: a later round may pick its old state instead of the newest one",
        section: "Lamport 1998, §2.3: the value of the highest ballot among the answers",
        ..PAXOS
    },
    PAXOS,
    Bug {
        kind: BugKind::RoundAppliedAgain,
        name: "round-applied-again",
        breaks: "an operation whose round was lost is applied again in the next one, though the lost round may have \
            taken effect",
        anomalies: &["duplicate"],
        workload: "set",
        nemesis: "partition",
        recipe: "let several nodes change one key at the same time: their rounds conflict, and a later round finds \
            the state of a half-finished one",
        section: "Rystsov 2018: a change must be idempotent, or carry a request id",
        ..PAXOS
    },
    Bug {
        kind: BugKind::RoundsNeverBackOff,
        name: "rounds-never-back-off",
        breaks: "a proposer never increases its round time-out, however many rounds have failed, so no round \
            finishes once rounds take longer than that",
        anomalies: &["still-refused", "not-recovered"],
        workload: "overload",
        nemesis: "packets",
        recipe: "delay every message by 100 ms, and most operations fail. The verdict is invalid only where the \
            network stays that slow after the faults are healed, so `squall suite` leaves this bug out",
        section: "duelling proposers: Paxos makes progress only if some round has time to finish",
        ..PAXOS
    },
];

/// A Paxos bug that also supplies the default fields of the others.
const PAXOS: Bug = Bug {
    kind: BugKind::LateRoundAccepted,
    name: "late-round-accepted",
    design: "paxos",
    breaks: "an acceptor accepts the state of an older round, though it has promised a later round to \
        reject older ones",
    anomalies: &["lost-write", "stale-read"],
    workload: "set",
    nemesis: "packets",
    recipe: "let the rounds of several nodes on one key clash: a slow one overwrites what a later one has built on",
    args: &[],
    nodes: 3,
    section: "Lamport 1998, §2.3, condition B3: a promise binds the acceptor",
};
