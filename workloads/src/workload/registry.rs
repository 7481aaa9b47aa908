//! The built-in workloads by name.

use squall_checkers::Unknown;

use super::set::set_reads;
use super::transactions::append::append_short;
use super::{
    Options, Workload, append, bank, causal, convergence, convergence_counter, convergence_register, counter,
    counter_with_negative, election, exactly_once, herd, idempotent_retry, lock, log, long_fork, monotonic,
    multi_register, mutex, overload, queue, queue_fifo, register, register_with_deletes, rw_register,
    sequential, session, set, staleness, unique_ids, watch, write_skew,
};

/// A built-in workload.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// Its name, as `-w` takes it.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// The op set that a client must support.
    pub op_set: &'static str,
    /// Builds the workload for a run.
    pub build: fn(&Options) -> Workload,
}

pub(super) const fn entry(
    name: &'static str,
    about: &'static str,
    op_set: &'static str,
    build: fn(&Options) -> Workload,
) -> Entry {
    Entry { name, about, op_set, build }
}

/// Every built-in workload.
pub const ALL: &[Entry] = &[
    entry("append", "transactions that append to lists and read them", "txn", append),
    entry("append-short", "like append with one write at most, so that few abort", "txn", append_short),
    entry("bank", "transfers between accounts, whose total must not change", "bank", bank),
    entry(
        "causal",
        "reads and writes of a few registers: nobody sees an effect without its cause",
        "register",
        causal,
    ),
    entry(
        "convergence",
        "a set that is changed on all nodes, and that all must agree on after healing",
        "set-remove",
        convergence,
    ),
    entry(
        "convergence-counter",
        "a counter that is added to on all nodes, and that all must agree on after healing",
        "counter",
        convergence_counter,
    ),
    entry(
        "convergence-register",
        "registers that are written on all nodes, and that all must agree on after healing",
        "register",
        convergence_register,
    ),
    entry("counter", "additions to a number, each of which must count once", "counter", counter),
    entry("election", "asks nodes for the leader: no term may have two leaders", "leader", election),
    entry(
        "exactly-once",
        "jobs that are submitted repeatedly and must run exactly once",
        "jobs",
        exactly_once,
    ),
    entry(
        "herd",
        "reads of a cached value, which must be recomputed only once when it expires",
        "cached",
        herd,
    ),
    entry(
        "idempotent-retry",
        "jobs that clients retry and that must run exactly once",
        "jobs",
        idempotent_retry,
    ),
    entry("lock", "a lock that expires, and writes with its fencing tokens", "lock", lock),
    entry("log", "messages to logs and their consumers, as with Kafka", "log", log),
    entry("long-fork", "pairs of writes that all must see in one order", "txn-register", long_fork),
    entry("monotonic", "a number that only grows, and that nobody may see shrink", "monotonic", monotonic),
    entry("multi-register", "reads and writes of several registers at once", "txn-register", multi_register),
    entry(
        "overload",
        "reads and writes in surges, and at the end a few that must be answered",
        "register",
        overload,
    ),
    entry("queue", "a queue that must lose nothing, in any order", "queue", queue),
    entry(
        "queue-fifo",
        "a queue that gives out each element once, first in, first out",
        "queue-fifo",
        queue_fifo,
    ),
    entry("register", "reads, writes and compare-and-set on independent keys", "register", register),
    entry("rw-register", "transactions that write registers and read them", "txn-register", rw_register),
    entry(
        "sequential",
        "reads and writes of a few registers that all must see in one order",
        "register",
        sequential,
    ),
    entry("session", "session guarantees for clients that move between nodes", "register-session", session),
    entry("set", "adds unique elements, and checks that none is lost", "set", set),
    entry(
        "set-reads",
        "like set with frequent reads, for short runs: also detects brief stale reads",
        "set",
        set_reads,
    ),
    entry("staleness", "reads that must not be older than five seconds", "register", staleness),
    entry("unique-ids", "requests for ids, which must all be unique", "unique-ids", unique_ids),
    entry("watch", "a value that changes, and clients who must see every change", "watch", watch),
    entry("write-skew", "transactions that read two keys and write one of them", "txn-register", write_skew),
];

/// Variants of workloads in [`ALL`], each with a different op set. A run uses the variant instead of the workload of
/// the same name if the target's clients support that op set.
pub const VARIANTS: &[Entry] = &[
    entry("lock", "a lock that only one client may hold at a time", "mutex", mutex),
    entry(
        "counter",
        "additions to a number and subtractions from it, each of which must count once",
        "counter-negative",
        counter_with_negative,
    ),
    entry(
        "register",
        "reads, writes, compare-and-set and deletes on independent keys",
        "register-delete",
        register_with_deletes,
    ),
];

/// The workload with this name, or an error that lists the known names and suggests the closest.
pub fn find(name: &str) -> Result<&'static Entry, Unknown> {
    let names = ALL.iter().map(|entry| entry.name);
    ALL.iter().find(|entry| entry.name == name).ok_or_else(|| Unknown::new("workload", name, names))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_entry_matches_the_workload_that_it_builds() {
        let options = crate::workload::testing::test_options(5, 3, 10);
        for entry in ALL.iter().chain(VARIANTS) {
            let workload = (entry.build)(&options);
            assert_eq!((workload.name.as_str(), workload.op_set.as_str()), (entry.name, entry.op_set));
        }
        assert!(ALL.iter().all(|entry| find(entry.name).unwrap().about == entry.about));
        for variant in VARIANTS {
            let workload = (find(variant.name).unwrap().build)(&options);
            let names = |workload: Workload| -> Vec<String> {
                workload.checkers.iter().map(|checker| checker.name().to_owned()).collect()
            };
            // A stored run gets its checkers by workload name, so a variant must have the same checkers.
            assert_eq!(names(workload), names((variant.build)(&options)));
        }
        assert!(ALL.is_sorted_by_key(|entry| entry.name));
    }

    #[test]
    fn an_unknown_name_gets_the_nearest_and_the_list() {
        let error = find("regsiter").unwrap_err().to_string();
        let expected = "there is no workload `regsiter`, did you mean `register`? There are: register, ";
        assert!(error.starts_with(expected) && error.ends_with(" more"), "{error}");
    }
}
