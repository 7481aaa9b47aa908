//! Scenarios: sequences of faults that are known to trip up replicated systems.
//!
//! Random faults seldom line up like this. Each scenario tests one guarantee that a protocol must keep across a change:
//! a node that was replaced, restarted, removed or delayed must not carry on as if nothing had happened. Times are in
//! mean intervals, and an election is expected to take less than one.

use super::load::Load::{Busy, Crowd, Impatient, Light};
use super::load::Symptom::{LostWrite, StaleRead};
use super::load::{Load, Symptom};
use super::pattern::From::{Begin, Elected, End, Logged};
use super::pattern::{From, Pattern, ScenarioStep, Span};

const fn pattern(
    name: &'static str,
    load: Load,
    symptom: Option<Symptom>,
    beats: &'static [ScenarioStep],
) -> Pattern {
    Pattern { name, nodes: 3, load, symptom, beats }
}

const fn beat(from: From, lasts: Span, faults: &'static [&'static str]) -> ScenarioStep {
    ScenarioStep { from, lasts: Some(lasts), faults, again: None }
}

/// A fault that lasts to the end of the round.
const fn lasting(from: From, faults: &'static [&'static str]) -> ScenarioStep {
    ScenarioStep { from, lasts: None, faults, again: None }
}

/// A short fault that repeats.
const fn repeated(again: Span, faults: &'static [&'static str]) -> ScenarioStep {
    ScenarioStep { from: Begin(again), lasts: Some(BRIEF), faults, again: Some(again) }
}

const NOW: From = Begin((0.0, 0.0));
const SOON: From = Begin((0.2, 0.5));
const BRIEF: Span = (0.02, 0.05);
/// Long enough for another leader to be elected and to write.
const FAILOVER: Span = (0.9, 1.3);

/// Faults that delay the other nodes' replies to the leader.
const LATE_ANSWERS: &[&str] = &["packets:delay=150ms@rest>n1", "packets:delay=250ms@rest>n1"];

/// The scenarios of `-n swarm`. A seed selects one by index, so new ones must go into [`FOR_HUNTS`].
pub(super) const PATTERNS: &[Pattern] = &[
    pattern(
        "a deposed leader returns with writes of its own",
        Impatient,
        Some(LostWrite),
        &[beat(SOON, FAILOVER, &["partition:n1"])],
    ),
    pattern(
        "a deposed leader restarts",
        Impatient,
        Some(LostWrite),
        &[
            beat(SOON, FAILOVER, &["partition:n1"]),
            beat(End((-0.5, -0.1)), BRIEF, &["kill:n1", "kill:n1", "kill:all", "power:all"]),
        ],
    ),
    pattern(
        "the next leader is lost before it has written much",
        Impatient,
        Some(LostWrite),
        &[
            beat(SOON, (0.8, 1.1), &["partition:n1"]),
            beat(Elected, (1.2, 1.6), &["kill@event", "pause@event"]),
        ],
    ),
    // The leader's last writes are in all logs, and clients retry them at the next leader.
    pattern(
        "the leader can send but not receive, then all restart",
        Crowd,
        Some(LostWrite),
        &[
            beat(SOON, (0.5, 0.8), &["partition:{rest>n1}"]),
            beat(Elected, (0.05, 0.2), &["kill:all", "restart:all"]),
        ],
    ),
    pattern(
        "the leader is lost with writes under way",
        Crowd,
        None,
        &[
            lasting(NOW, &["packets:delay=10ms@all", "packets:delay=30ms@all"]),
            beat(SOON, FAILOVER, &["kill:n1", "partition:n1"]),
        ],
    ),
    pattern(
        "the power fails while disks are slow",
        Busy,
        Some(LostWrite),
        &[
            lasting(NOW, &["disk:slow-fsync=20ms@all", "disk:slow-fsync=50ms@all"]),
            beat(SOON, BRIEF, &["power:torn@all"]),
        ],
    ),
    pattern(
        "the leader hands over and hears of it late",
        Busy,
        None,
        &[lasting(NOW, LATE_ANSWERS), beat(SOON, (0.3, 0.6), &["leader"])],
    ),
    pattern(
        "messages to the leader are delayed, then dropped",
        Busy,
        Some(StaleRead),
        &[lasting(NOW, LATE_ANSWERS), beat(Begin((0.4, 0.8)), FAILOVER, &["partition:n1"])],
    ),
    pattern(
        "the node between the leader and a rival restarts",
        Busy,
        Some(StaleRead),
        &[
            lasting(NOW, &["packets:delay=100ms@n1>n3"]),
            repeated((0.2, 0.35), &["restart:n3"]),
            beat(SOON, (1.5, 2.0), &["partition:{n1<>n2}"]),
        ],
    ),
    pattern(
        "a follower misses many writes",
        Crowd,
        Some(StaleRead),
        &[beat(SOON, FAILOVER, &["partition:n3", "partition:reset@n3"])],
    ),
    pattern(
        "a follower dies again while it catches up",
        Busy,
        None,
        &[
            lasting(NOW, &["packets:delay=100ms@n3"]),
            beat(SOON, (0.6, 1.0), &["kill:n3"]),
            beat(End((0.2, 0.8)), (0.1, 0.3), &["kill:n3"]),
        ],
    ),
    pattern(
        "all are lost during an election",
        Busy,
        None,
        &[
            beat(SOON, (0.5, 1.0), &["kill:n1", "pause:n1", "partition:n1"]),
            beat(End((-0.4, 0.2)), (0.3, 0.8), &["partition:isolate", "restart:all", "pause:majority"]),
        ],
    ),
    pattern(
        "a deposed leader has changed the members, and leads again",
        Light,
        None,
        &[
            beat(SOON, (1.2, 1.5), &["partition:n1"]),
            beat(Begin(BRIEF), (0.3, 0.6), &["membership:n2"]),
            beat(End((1.5, 2.5)), (0.6, 1.0), &["leader:transfer@n1"]),
        ],
    ),
    pattern(
        "the successor fails during a handover",
        Light,
        Some(LostWrite),
        &[
            lasting(NOW, &["packets:delay=200ms@n1>n2"]),
            lasting(Begin((0.7, 0.9)), &["leader:ask@n2"]),
            beat(Begin((0.22, 0.38)), FAILOVER, &["pause:n2"]),
        ],
    ),
    pattern(
        "a follower misses a handover",
        Busy,
        Some(StaleRead),
        &[
            lasting(
                NOW,
                &[
                    "partition:{n2>n3} & packets:delay=250ms@n1>n3",
                    "partition:{n2>n3} & packets:delay=150ms@n3>n1",
                ],
            ),
            beat(SOON, (0.5, 0.8), &["leader:transfer@n2"]),
        ],
    ),
    // The candidate's term is ahead of the leader's when it returns.
    pattern(
        "a candidate is not heard, and restarts",
        Light,
        None,
        &[
            beat(SOON, (0.4, 0.4), &["partition:{n2>n1,n3} & leader:ask@n2"]),
            beat(Begin((0.15, 0.3)), (0.3, 0.5), &["partition:reset@n2"]),
            beat(Begin(BRIEF), BRIEF, &["kill:n2"]),
        ],
    ),
    // The delay makes each step of the protocol long enough to be interrupted.
    pattern(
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
    // Targets the membership bug in section 4.1 of the Raft thesis (corrected on raft-dev, 10 July 2015).
    Pattern {
        name: "two leaders each remove a member",
        nodes: 4,
        load: Light,
        symptom: Some(LostWrite),
        beats: &[
            lasting(NOW, &["packets:delay=100ms@n2+n4>n3"]),
            beat(SOON, (0.2, 0.2), &["kill:n3"]),
            beat(Begin((0.1, 0.1)), (1.3, 1.3), &["partition:isolate"]),
            lasting(Begin((0.02, 0.02)), &["membership:n4"]),
            beat(Begin((1.28, 1.28)), (1.2, 1.2), &["partition:n1"]),
            beat(Elected, (2.5, 3.0), &["partition:{n1,n3|n2,n4} & restart:n3 & membership:n1"]),
        ],
    },
    Pattern {
        name: "a member restarts among nodes that have left",
        nodes: 5,
        load: Light,
        symptom: Some(LostWrite),
        beats: &[
            lasting(SOON, &["membership:n4"]),
            lasting(Begin((0.1, 0.2)), &["membership:n5"]),
            beat(Begin((0.8, 1.5)), BRIEF, &["kill:n3"]),
            beat(End((0.0, 0.5)), (2.0, 2.5), &["partition:n3+n4+n5"]),
        ],
    },
];

/// Further scenarios, which only a hunt uses.
pub(super) const FOR_HUNTS: &[Pattern] = &[
    // Acknowledgements still in flight could let the leader commit an entry that only one follower has.
    pattern(
        "the links of the leader fail one after the other",
        Busy,
        Some(LostWrite),
        &[
            lasting(NOW, LATE_ANSWERS),
            beat(Begin((0.5, 0.8)), (0.3, 0.3), &["partition:{n1>n3}"]),
            beat(Begin((0.04, 0.1)), FAILOVER, &["partition:{n1>n2,n3}"]),
        ],
    ),
    // The follower's election timer is already running when the timers of the others start.
    pattern(
        "a follower that has missed writes returns as the others restart",
        Busy,
        None,
        &[beat(SOON, (0.5, 0.7), &["partition:reset@n3"]), beat(End((-0.1, -0.05)), BRIEF, &["kill:n1+n2"])],
    ),
    pattern(
        "a follower crashes at each step of its return",
        Busy,
        None,
        &[beat(SOON, (0.8, 1.1), &["kill:n3"]), beat(Logged, BRIEF, &["kill@event"])],
    ),
    // The follower's delayed replies arrive after the leader has moved on.
    pattern(
        "a slow link to a follower breaks again and again",
        Busy,
        None,
        &[
            beat(NOW, (2.0, 2.5), &["packets:delay=150ms@n3>n1"]),
            repeated((0.5, 0.7), &["partition:reset@n3"]),
        ],
    ),
    pattern(
        "a deposed leader restarts after its log was repaired",
        Impatient,
        Some(LostWrite),
        &[beat(SOON, FAILOVER, &["partition:n1"]), beat(End((0.8, 1.2)), BRIEF, &["kill:n1", "kill:all"])],
    ),
    // The followers repeat their requests to a node that is no longer leader.
    pattern(
        "the leader restarts with writes under way",
        Busy,
        Some(LostWrite),
        &[lasting(NOW, LATE_ANSWERS), beat(Begin((0.5, 0.7)), (0.01, 0.02), &["kill:n1"])],
    ),
    // No node knows the commit point until the next leader has written.
    pattern(
        "all restart with reads under way",
        Busy,
        Some(StaleRead),
        &[beat(NOW, (1.5, 1.8), &["packets:delay=80ms@all"]), beat(SOON, BRIEF, &["kill:all"])],
    ),
    // All nodes campaign before any hears from the others.
    pattern(
        "all restart on a slow network",
        Light,
        None,
        &[
            beat(NOW, (2.2, 2.8), &["packets:delay=300ms@all", "packets:delay=400ms@all"]),
            beat(Begin(BRIEF), BRIEF, &["kill:all"]),
        ],
    ),
    pattern(
        "the successor never hears of the handover",
        Light,
        None,
        &[
            lasting(NOW, &["packets:delay=150ms@n1>n2"]),
            lasting(Begin((0.4, 0.6)), &["leader:ask@n2"]),
            beat(Begin((0.16, 0.22)), (0.01, 0.02), &["partition:reset@n2", "partition:reset@n2", "kill:n2"]),
        ],
    ),
    Pattern {
        name: "an even cluster is split in halves",
        nodes: 4,
        load: Busy,
        symptom: Some(StaleRead),
        beats: &[beat(SOON, (1.2, 1.6), &["partition:{n1,n2|n3,n4}"])],
    },
    Pattern {
        name: "a member misses that another joins and leads",
        nodes: 4,
        load: Light,
        symptom: None,
        beats: &[
            beat(SOON, (0.4, 0.6), &["membership:n2"]),
            beat(End((-0.2, -0.1)), (1.4, 1.8), &["partition:reset@n3"]),
            beat(Begin((0.8, 1.0)), BRIEF, &["leader:transfer@n2"]),
        ],
    },
];
