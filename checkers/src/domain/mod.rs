//! Checkers for specific uses of a system: sets, counters, queues, ids, banks, logs and locks.
//!
//! Each checker takes one or a few passes over the history and checks the guarantees of that use. Where Jepsen has an
//! equivalent checker, the operations and failures are Jepsen's, so that its histories can be checked; each module says
//! where it goes further. These rules apply to all of them:
//!
//! - An indeterminate operation may have taken effect at any time after its invocation, or never. Anything that such an
//!   operation can explain is not reported.
//! - If operations name keys, the built-in checkers judge each key separately.
//! - An anomaly's witness consists of whole operations, and fails the check on its own. Unless the module says
//!   otherwise, it is minimal: no operation can be removed.
//! - The verdict is unknown, with a reason, if there was nothing to judge (no acknowledged read, no final read). It is
//!   also unknown if the checker needs the real-time order and the history's format does not record it.
//! - An operation that was recorded as failed but whose effect was observed is an anomaly. The anomaly's sentence
//!   advises recording such an operation as `info` if it might have taken effect.

pub mod answered;
pub mod bank;
mod by_key;
mod calls;
pub mod convergence;
pub mod counter;
pub mod election;
pub mod exactly_once;
pub mod fencing;
mod findings;
pub mod herd;
pub mod kafka;
pub mod long_fork;
pub(crate) mod maelstrom;
pub mod monotonic;
pub mod queue;
pub mod set;
pub mod staleness;
#[cfg(test)]
mod testing;
pub mod unique_ids;
pub mod watch;

pub use answered::Answered;
pub use bank::Bank;
pub use convergence::Convergence;
pub use counter::Counter;
pub use election::Election;
pub use exactly_once::ExactlyOnce;
pub use fencing::Fencing;
pub use herd::Herd;
pub use kafka::Kafka;
pub use long_fork::LongFork;
pub use monotonic::Monotonic;
pub use queue::Queue;
pub use set::SetFull;
pub use staleness::Staleness;
pub use unique_ids::UniqueIds;
pub use watch::Watch;

use crate::entry::{CheckerEntry, Facts, Object, Order};
use by_key::ByKey;

fn set(facts: &Facts) -> SetFull {
    if facts.keyed_sets { SetFull::new().independent() } else { SetFull::new() }
}

/// The built-in domain checkers.
pub(crate) const CHECKERS: &[CheckerEntry] = &[
    CheckerEntry {
        name: "set",
        about: "a grow-only set is linearizable",
        order: Order::RealTime,
        on: Object::Single,
        build: |facts| Box::new(set(facts).linearizable()),
    },
    CheckerEntry {
        name: "set-full",
        about: "a set loses nothing that was acknowledged; reads may be stale",
        order: Order::RealTime,
        on: Object::Single,
        build: |facts| Box::new(set(facts)),
    },
    CheckerEntry {
        name: "set-dirty-reads",
        about: "as set-full, but an element that is never acknowledged may be read and then vanish",
        order: Order::RealTime,
        on: Object::Single,
        build: |facts| Box::new(set(facts).dirty_reads()),
    },
    CheckerEntry {
        name: "counter",
        about: "every read of a counter lies between the sums of the acknowledged and the attempted adds",
        order: Order::RealTime,
        on: Object::Counter,
        build: |facts| Box::new(if facts.keyed { Counter::new().independent() } else { Counter::new() }),
    },
    CheckerEntry {
        name: "unordered-queue",
        about: "a queue returns only enqueued elements, each at most once per enqueue, in any order",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(ByKey(Queue::new())),
    },
    CheckerEntry {
        name: "total-queue",
        about: "every enqueued element is dequeued at least once, and no other element is",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(ByKey(Queue::total())),
    },
    CheckerEntry {
        name: "unique-ids",
        about: "no id is given out twice",
        order: Order::Any,
        on: Object::Single,
        build: |_| Box::new(ByKey(UniqueIds::new())),
    },
    CheckerEntry {
        name: "bank",
        about: "transfers keep a bank's total, and no balance is below 0",
        order: Order::Any,
        on: Object::Single,
        build: |_| Box::new(ByKey(Bank::new())),
    },
    CheckerEntry {
        name: "bank-overdrafts",
        about: "transfers keep a bank's total; balances may be below 0",
        order: Order::Any,
        on: Object::Single,
        build: |_| Box::new(ByKey(Bank::new().negative_balances().named("bank-overdrafts"))),
    },
    CheckerEntry {
        name: "long-fork",
        about: "no two readers disagree on which of two writes came first",
        order: Order::Sessions,
        on: Object::TxnRegisters,
        build: |_| Box::new(LongFork::new()),
    },
    CheckerEntry {
        name: "monotonic",
        about: "a value that only grows is never seen to shrink",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(ByKey(Monotonic::new())),
    },
    CheckerEntry {
        name: "kafka",
        about: "logs keep what was sent to them, each message at one offset, and are polled in order",
        order: Order::Sessions,
        on: Object::Logs,
        build: |_| Box::new(Kafka::new()),
    },
    CheckerEntry {
        name: "watch",
        about: "all watchers of a value see the same changes in the same order",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(ByKey(Watch::new())),
    },
    CheckerEntry {
        name: "fencing",
        about: "a lock has one holder, its tokens grow, and no write with an old token is accepted",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(ByKey(Fencing::new())),
    },
    CheckerEntry {
        name: "fencing-leases",
        about: "a lock may expire, but its tokens grow and no write with an old token is accepted",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(ByKey(Fencing::new().leases().named("fencing-leases"))),
    },
    CheckerEntry {
        name: "staleness",
        about: "measures how stale reads are: the time since the value read was overwritten",
        order: Order::RealTime,
        on: Object::Single,
        build: |facts| Box::new(if facts.keyed { Staleness::new().independent() } else { Staleness::new() }),
    },
    CheckerEntry {
        name: "exactly-once",
        about: "every submitted job is processed exactly once",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(ByKey(ExactlyOnce::new())),
    },
    CheckerEntry {
        name: "exactly-once-dirty-reads",
        about: "as exactly-once, but a job that is never acknowledged may be read and then vanish",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(ByKey(exactly_once::WithDirtyReads)),
    },
    CheckerEntry {
        name: "convergence",
        about: "the final reads of all processes agree and lack nothing that was acknowledged",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(ByKey(Convergence::new())),
    },
    CheckerEntry {
        name: "election",
        about: "no term has two leaders",
        order: Order::Any,
        on: Object::Single,
        build: |_| Box::new(ByKey(Election::new())),
    },
    CheckerEntry {
        name: "herd",
        about: "a cached value is recomputed at most once per expiry",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(Herd::new()),
    },
    CheckerEntry {
        name: "answered",
        about: "reads and writes are answered at the end, when faults are healed",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(Answered::new()),
    },
];
