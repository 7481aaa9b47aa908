//! The checkers of the built-in workloads. They are listed in this crate because the header of a history names only the
//! workload, and the library must judge that history as its run did.

use std::time::Duration;

use super::{Facts, named};
use crate::domain::maelstrom::Commits;
use crate::domain::{Fencing, Staleness};
use crate::history::Origin;
use crate::model::Register;
use crate::{Checker, Linearizable, Stats};

/// The greatest age of a read that the workload `staleness` accepts.
const STALENESS_BOUND: Duration = Duration::from_secs(5);

/// The checkers of the built-in workload of this name.
pub fn of_workload(workload: &str) -> Option<Vec<Box<dyn Checker>>> {
    let ready = |names: &[&str]| -> Vec<Box<dyn Checker>> {
        let facts = Facts { real_time: true, ..Facts::default() };
        names.iter().map(|name| (named(name).expect("a ready-made checker").build)(&facts)).collect()
    };
    let mut checkers = match workload {
        "bank" | "causal" | "convergence" | "counter" | "echo" | "election" | "exactly-once" | "herd"
        | "long-fork" | "monotonic" | "sequential" | "session" | "set" | "unique-ids" | "watch" => {
            ready(&[workload])
        }
        "set-reads" => ready(&["set"]),
        "append" | "append-short" | "txn-list-append" => ready(&["append"]),
        "rw-register" | "multi-register" | "txn-rw-register" => ready(&["rw-register"]),
        "write-skew" => ready(&["rw-register-serializable"]),
        "broadcast" | "g-set" => ready(&["set-full", "convergence"]),
        "g-counter" | "pn-counter" => ready(&["pn-counter", "convergence"]),
        "convergence-counter" => ready(&["counter", "convergence"]),
        "convergence-register" => ready(&["eventual-consistency"]),
        "idempotent-retry" => ready(&["exactly-once"]),
        // The first violation found becomes the verdict's summary, so the safety checker comes first.
        "overload" => ready(&["linearizable-registers", "answered"]),
        "queue" => ready(&["total-queue"]),
        "queue-fifo" => ready(&["linearizable-queue"]),
        "log" => ready(&["kafka"]),
        "kafka" => return Some(of_workload("log")?.into_iter().chain([Box::new(Commits) as _]).collect()),
        "lock" => vec![Box::new(Fencing::new().leases()) as _],
        "staleness" => vec![Box::new(Staleness::new().independent().bound(STALENESS_BOUND)) as _],
        "register" | "lin-kv" => {
            let mut checkers = ready(&["causal", "causal-convergence", "causal-memory", "session"]);
            // Stored verdicts use this name for the checker, although the registry has no such entry.
            checkers.insert(0, Box::new(Linearizable::new("linearizable", Register).independent()));
            checkers
        }
        Origin::ACTIONS => Vec::new(),
        // A command may run until it is killed, so it need not ever succeed.
        Origin::COMMANDS | Origin::SCENARIO => return Some(Vec::new()),
        _ => return None,
    };
    checkers.push(Box::new(Stats));
    Some(checkers)
}
