//! Orders of faults that replicated systems are known to stumble over.
//!
//! Random faults seldom meet like that. Each ordeal is about one promise that a protocol must keep across a change: a
//! node that was replaced, restarted, removed or late must not go on as if nothing had happened. Times are in mean
//! intervals, of which an election is expected to take less than one.

use super::load::Load::{Busy, Crowd, Impatient, Light};
use super::load::Symptom::{LostWrite, StaleRead};
use super::load::{Load, Symptom};
use super::ordeal::From::{Begin, Elected, End};
use super::ordeal::{Beat, From, Ordeal, Span};

const fn ordeal(name: &'static str, load: Load, symptom: Option<Symptom>, beats: &'static [Beat]) -> Ordeal {
    Ordeal { name, nodes: 3, load, symptom, beats }
}

const fn beat(from: From, lasts: Span, faults: &'static [&'static str]) -> Beat {
    Beat { from, lasts: Some(lasts), faults, again: None }
}

/// A fault that lasts to the end of the round.
const fn lasting(from: From, faults: &'static [&'static str]) -> Beat {
    Beat { from, lasts: None, faults, again: None }
}

/// A short fault that comes again and again.
const fn repeated(again: Span, faults: &'static [&'static str]) -> Beat {
    Beat { from: Begin(again), lasts: Some(BRIEF), faults, again: Some(again) }
}

const NOW: From = Begin((0.0, 0.0));
const SOON: From = Begin((0.2, 0.5));
const BRIEF: Span = (0.02, 0.05);
/// Long enough for another leader to be elected and to write.
const FAILOVER: Span = (0.9, 1.3);

/// Answers reach the leader late.
const LATE_ANSWERS: &[&str] = &["packets:delay=150ms@rest>n1", "packets:delay=250ms@rest>n1"];

pub(super) const ORDEALS: &[Ordeal] = &[
    ordeal(
        "a deposed leader returns with writes of its own",
        Impatient,
        Some(LostWrite),
        &[beat(SOON, FAILOVER, &["partition:n1"])],
    ),
    ordeal(
        "a deposed leader restarts",
        Impatient,
        Some(LostWrite),
        &[
            beat(SOON, FAILOVER, &["partition:n1"]),
            beat(End((-0.5, -0.1)), BRIEF, &["restart:n1", "kill:n1", "kill:all", "power:all"]),
        ],
    ),
    ordeal(
        "the next leader is lost before it has written much",
        Impatient,
        Some(LostWrite),
        &[
            beat(SOON, (0.8, 1.1), &["partition:n1"]),
            beat(Elected, (1.2, 1.6), &["kill@event", "pause@event"]),
        ],
    ),
    // Its last writes are in all logs, and are sent again to the next leader.
    ordeal(
        "the leader is heard and hears nothing, then all restart",
        Crowd,
        Some(LostWrite),
        &[
            beat(SOON, (0.5, 0.8), &["partition:{rest>n1}"]),
            beat(Elected, (0.05, 0.2), &["kill:all", "restart:all"]),
        ],
    ),
    ordeal(
        "the leader is lost with writes under way",
        Crowd,
        None,
        &[
            lasting(NOW, &["packets:delay=10ms@all", "packets:delay=30ms@all"]),
            beat(SOON, FAILOVER, &["kill:n1", "partition:n1"]),
        ],
    ),
    ordeal(
        "the power fails while disks are slow",
        Busy,
        Some(LostWrite),
        &[
            lasting(NOW, &["disk:slow-fsync=20ms@all", "disk:slow-fsync=50ms@all"]),
            beat(SOON, BRIEF, &["power:torn@all"]),
        ],
    ),
    ordeal(
        "the leader hands over and hears of it late",
        Busy,
        Some(StaleRead),
        &[lasting(NOW, LATE_ANSWERS), beat(SOON, (0.3, 0.6), &["leader"])],
    ),
    ordeal(
        "the leader hears late, then nothing",
        Busy,
        Some(StaleRead),
        &[lasting(NOW, LATE_ANSWERS), beat(Begin((0.4, 0.8)), FAILOVER, &["partition:n1"])],
    ),
    ordeal(
        "the node between the leader and a rival restarts",
        Busy,
        Some(StaleRead),
        &[
            lasting(NOW, &["packets:delay=100ms@n1>n3"]),
            repeated((0.2, 0.35), &["restart:n3"]),
            beat(SOON, (1.5, 2.0), &["partition:{n1<>n2}"]),
        ],
    ),
    ordeal(
        "a follower misses much",
        Crowd,
        Some(StaleRead),
        &[beat(SOON, FAILOVER, &["partition:n3", "partition:reset@n3"])],
    ),
    ordeal(
        "a follower dies again while it catches up",
        Busy,
        None,
        &[
            lasting(NOW, &["packets:delay=100ms@n3"]),
            beat(SOON, (0.6, 1.0), &["kill:n3"]),
            beat(End((0.2, 0.8)), (0.1, 0.3), &["kill:n3"]),
        ],
    ),
    ordeal(
        "all are lost during an election",
        Busy,
        None,
        &[
            beat(SOON, (0.5, 1.0), &["kill:n1", "pause:n1", "partition:n1"]),
            beat(End((-0.4, 0.2)), (0.3, 0.8), &["partition:isolate", "restart:all", "pause:majority"]),
        ],
    ),
    ordeal(
        "a deposed leader has changed the members, and leads again",
        Light,
        None,
        &[
            beat(SOON, (1.2, 1.5), &["partition:n1"]),
            beat(Begin(BRIEF), (0.3, 0.6), &["membership:n2"]),
            beat(End((1.5, 2.5)), (0.6, 1.0), &["leader:transfer@n1"]),
        ],
    ),
    ordeal(
        "the successor fails during a handover",
        Light,
        Some(LostWrite),
        &[
            lasting(NOW, &["packets:delay=200ms@n1>n2"]),
            lasting(Begin((0.7, 0.9)), &["leader:ask@n2"]),
            beat(Begin((0.22, 0.38)), FAILOVER, &["pause:n2", "pause:n2", "kill:n2"]),
        ],
    ),
    ordeal(
        "a follower misses a handover",
        Busy,
        Some(StaleRead),
        &[lasting(NOW, &["partition:{n2>n3}"]), beat(SOON, (0.5, 0.8), &["leader:transfer@n2"])],
    ),
    // Its term is ahead of the leader's when it returns.
    ordeal(
        "a candidate is not heard, and restarts",
        Light,
        None,
        &[
            lasting(NOW, &["packets:delay=200ms@n1>n2"]),
            lasting(Begin((0.7, 0.9)), &["leader:ask@n2"]),
            beat(Begin((0.22, 0.38)), (2.5, 3.5), &["partition:{n2>n1,n3}"]),
            beat(Begin((0.4, 0.6)), BRIEF, &["restart:n2"]),
        ],
    ),
    // The delay makes each step of the protocol long enough to be interrupted.
    ordeal(
        "a change is interrupted",
        Light,
        None,
        &[
            lasting(NOW, &["packets:delay=20ms@all", "packets:delay=50ms@all"]),
            beat(
                Begin((0.5, 0.8)),
                FAILOVER,
                &["leader:ask", "membership:n1", "membership:n3", "restart:n1", "restart:n3"],
            ),
            beat(
                Begin((0.02, 0.3)),
                FAILOVER,
                &["kill:n2", "pause:n2", "partition:reset@n1", "partition:reset@n2", "power:all"],
            ),
        ],
    ),
    // The correction to section 4.1 of the Raft thesis (raft-dev, 10 July 2015).
    Ordeal {
        name: "two leaders each remove a member",
        nodes: 4,
        load: Light,
        symptom: Some(LostWrite),
        beats: &[
            lasting(NOW, &["packets:delay=100ms@n2+n4>n3"]),
            beat(SOON, (0.2, 0.2), &["kill:n3"]),
            beat(Begin((0.1, 0.1)), (1.3, 1.3), &["partition:isolate"]),
            lasting(Begin((0.02, 0.02)), &["membership:n4"]),
            lasting(Begin((1.28, 1.28)), &["partition:n1"]),
            beat(Elected, (2.5, 3.0), &["partition:{n1,n3|n2,n4} & restart:n3 & membership:n1"]),
        ],
    },
    Ordeal {
        name: "a member restarts among nodes that have left",
        nodes: 5,
        load: Light,
        symptom: Some(LostWrite),
        beats: &[
            lasting(SOON, &["membership:n4"]),
            lasting(Begin((0.1, 0.2)), &["membership:n5"]),
            beat(Begin((0.8, 1.5)), BRIEF, &["restart:n3"]),
            beat(End((0.0, 0.5)), (2.0, 2.5), &["partition:n3+n4+n5"]),
        ],
    },
];
