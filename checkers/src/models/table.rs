//! The rows of the table of models.

use super::Applies::{self, Always, IfImplied, IfReadsAreFresh};
use super::Hierarchy::{self, Counters, Locks, Queues, Registers, Sets, Transactions};
use super::{ModelEntry, Place, Row, Source, checker_name, levels};
use crate::entry::Facts;

/// The name of the strongest model of every single object.
pub(super) const LINEARIZABLE: &str = "linearizable";

type Names = &'static [&'static str];

const SESSION: Names = &["read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"];

pub(super) const TABLE: &[Row] = &[
    // Sequential specifications, checked for linearizability.
    row(Source::Generic, LINEARIZABLE, &["linearizability"], "", &[]).linearizable(),
    model(
        "register",
        &["cas-register", "atomic-register", "rw"],
        "a register with read, write and cas, linearizable; one for each key where values are [key, \
         value]",
        &["linearizable-registers", "linearizable-register"],
    )
    .also(&["lin-kv"])
    .linearizable()
    .places(&[top(Registers, &["sequential", "regular-register", "eventual-consistency"])]),
    model(
        "multi-register",
        &["registers"],
        "several registers, written and read by transactions, linearizable as one object",
        &["linearizable-multi-register", "linearizable-registers"],
    )
    .linearizable()
    .alone(),
    model(
        "kv",
        &["kv-append", "map", "key-value"],
        "a map with get, put, append and delete, linearizable; the empty string is a missing key, as in \
         Porcupine",
        &["linearizable-kv"],
    )
    .linearizable(),
    model("mutex", &["lock"], "a lock with acquire and release, linearizable", &["linearizable-mutex"])
        .linearizable()
        .places(&[top(Locks, &[]).when(|facts| !facts.has("write"))]),
    model(
        "semaphore",
        &[],
        "a semaphore with acquire and release, linearizable",
        &["linearizable-semaphore"],
    )
    .linearizable(),
    model(
        "queue",
        &["fifo-queue", "fifo"],
        "a first-in-first-out queue with enqueue and dequeue, linearizable",
        &["linearizable-queue"],
    )
    .linearizable()
    .elements()
    .places(&[top(Queues, &["total-queue", "unordered-queue"])]),
    model("stack", &["lifo"], "a stack with push and pop, linearizable", &["linearizable-stack"])
        .linearizable()
        .elements(),
    model(
        "priority-queue",
        &["heap"],
        "a priority queue with insert and poll of the smallest, linearizable; for the largest, use \
         max-priority-queue",
        &["linearizable-priority-queue"],
    )
    .linearizable()
    .elements(),
    model(
        "max-priority-queue",
        &["max-heap", "priorityqueue"],
        "a priority queue with insert and poll of the largest, as fastlin's priorityqueue, linearizable",
        &["linearizable-max-priority-queue"],
    )
    .linearizable()
    .elements(),
    model(
        "set",
        &["set-full"],
        "a set: linearizable if the history has contains or remove; otherwise no added element is lost, and \
         reads may be stale (stricter: linearizable)",
        &["linearizable-set", "set-full"],
    )
    .also(&["broadcast", "g-set"])
    .real_time()
    .elements(),
    checker(&["linearizable-set"]).linearizable().elements().places(&[top(
        Sets,
        &["set-full", "convergence"],
    )
    .when(shrinks)]),
    checker(&["set"]).fallback("set-full").linearizable().elements().places(&[top(
        Sets,
        &["set-full", "convergence"],
    )
    .when(|facts| !shrinks(facts))]),
    model("counter", &[], "a counter with add and read, linearizable", &["linearizable-counter"])
        .linearizable()
        .places(&[top(Counters, &["counter", "convergence"])]),
    model("list-append", &["append"], "lists with append and r, strict serializable", &["append"])
        .also(&["txn-list-append"])
        .real_time(),
    model("rw-register", &["wr"], "registers with w and r, strict serializable", &["rw-register"])
        .also(&["txn-rw-register"])
        .real_time(),
    // Consistency models, from strong to weak.
    model(
        "strict-serializable",
        &["strict-1sr", "strong-serializable", "strict"],
        "transactions seem to run one after the other, in an order that respects real time",
        &["append", "rw-register"],
    )
    .real_time()
    .places(&[place(Transactions, &["strong-session-serializable"])]),
    model(
        "strong-session-serializable",
        &["strong-session-1sr"],
        "transactions seem to run one after the other, in an order that respects sessions",
        &["append-strong-session-serializable", "rw-register-strong-session-serializable"],
    )
    .places(&[place(Transactions, &["serializable", "strong-session-snapshot-isolation"])]),
    model(
        "serializable",
        &["serializability", "ser", "1sr", "pl-3"],
        "transactions seem to run one after the other, those of a session in any order (stricter: \
         strong-session-serializable)",
        &["append-serializable", "rw-register-serializable"],
    )
    .places(&[place(Transactions, &["repeatable-read", "snapshot-isolation"])]),
    model(
        "repeatable-read",
        &["rr", "pl-2.99"],
        "serializable except for predicates: no cycle of item dependencies",
        &["append-repeatable-read", "rw-register-repeatable-read"],
    )
    .places(&[place(Transactions, &["read-uncommitted"])]),
    model(
        "strong-session-snapshot-isolation",
        &["strong-session-si"],
        "snapshot isolation in which a snapshot holds what its session did before",
        &["append-strong-session-snapshot-isolation", "rw-register-strong-session-snapshot-isolation"],
    )
    .places(&[place(Transactions, &["snapshot-isolation", "causal"])]),
    model(
        "snapshot-isolation",
        &["si", "pl-si"],
        "transactions read a snapshot, perhaps older than their session's last write (stricter: \
         strong-session-snapshot-isolation), and no two that overlap write the same key",
        &["append-snapshot-isolation", "rw-register-snapshot-isolation"],
    )
    .places(&[place(Transactions, &["parallel-snapshot-isolation", "prefix"])]),
    model(
        "parallel-snapshot-isolation",
        &["psi"],
        "snapshot isolation in which snapshots may see transactions in different orders",
        &["append-parallel-snapshot-isolation", "rw-register-parallel-snapshot-isolation"],
    )
    .places(&[place(Transactions, &["read-uncommitted"])]),
    model(
        "prefix",
        &["prefix-consistency"],
        "each transaction reads a prefix of one total order; session order is ignored",
        &["append-prefix", "rw-register-prefix"],
    )
    .places(&[place(Transactions, &["read-uncommitted"])]),
    model(
        "sequential",
        &["sequential-consistency", "sc"],
        "one order of all operations that respects each process's own",
        &["sequential"],
    )
    .places(&[place(Registers, &["causal-convergence", "causal-memory"])]),
    model(
        "causal-convergence",
        &["ccv", "causal+"],
        "causal, and all agree on concurrent writes, as in COPS",
        &["causal-convergence", "append-causal", "txn-causal"],
    )
    .places(&[place(Registers, &["causal"])]),
    model(
        "causal-memory",
        &["cm"],
        "causal, and one order explains all reads of a session",
        &["causal-memory"],
    )
    .places(&[place(Registers, &["causal", "pram"])]),
    model(
        "causal",
        &["cc", "tcc", "causal-consistency"],
        "what is causally related is seen in that order, by reads and by sessions; transactions also \
         converge, as in causal+",
        &["causal", "append-causal", "txn-causal"],
    )
    .places(&[place(Registers, SESSION), place(Transactions, &["read-atomic"])]),
    model(
        "causal-cerone",
        &[],
        "Elle's causal consistency: like causal, but session order is ignored",
        &["append-causal-cerone", "rw-register-causal-cerone"],
    ),
    model(
        "update-atomic",
        &["rola"],
        "read atomic, and no two transactions overwrite the version that both read: Elle's lost update",
        &["append-ROLA", "rw-register-ROLA"],
    ),
    model(
        "read-atomic",
        &["ra", "atomic-read"],
        "all of a transaction's writes are seen, or none; with registers, a session's earlier writes are \
         seen too",
        &["append-read-atomic", "txn-read-atomic"],
    )
    .places(&[place(Transactions, &["read-committed"])]),
    model(
        "read-committed",
        &["rc"],
        "only committed values are read, and none that its transaction overwrote; with registers, a \
         transaction also sees its own writes, and no older value after a newer one",
        &["append-read-committed", "txn-read-committed"],
    )
    .places(&[place(Transactions, &["read-uncommitted"])]),
    model(
        "pl-2",
        &[],
        "Adya's read committed: as read-committed, but a transaction may read older values after newer \
         ones, and miss its own writes",
        &["append-read-committed", "rw-register-read-committed"],
    ),
    model(
        "read-uncommitted",
        &["ru", "pl-1"],
        "writes of transactions do not interleave",
        &["append-read-uncommitted", "rw-register-read-uncommitted"],
    )
    .places(&[place(Transactions, &[])]),
    // PRAM does not imply the session guarantees, which also check whether another session's cas found its expected
    // value.
    model("pram", &["fifo-consistency"], "each session's writes are seen in its order", &["pram"])
        .places(&[place(Registers, &[])]),
    model("session-guarantees", &["session"], "what one session may rely on", &["session"])
        .implied_by("causal"),
    model("read-your-writes", &["ryw"], "a session sees its own writes", &["read-your-writes"])
        .places(&[place(Registers, &[])]),
    model(
        "monotonic-reads",
        &["mr"],
        "a session never sees something older than before",
        &["monotonic-reads"],
    )
    .places(&[place(Registers, &[])]),
    model("monotonic-writes", &["mw"], "a session's writes are seen in its order", &["monotonic-writes"])
        .places(&[place(Registers, &[])]),
    model(
        "writes-follow-reads",
        &["wfr"],
        "a write is seen after what its writer had read",
        &["writes-follow-reads"],
    )
    .places(&[place(Registers, &[])]),
    model(
        "regular-register",
        &["regular"],
        "a read returns the last value written before it, or one written meanwhile (Lamport)",
        &["regular-register"],
    )
    .real_time()
    .places(&[place(Registers, &[])]),
    // Application-level properties.
    model("bank", &[], "transfers keep the total", &["bank"])
        .implied_by("parallel-snapshot-isolation")
        .alone(),
    model("long-fork", &[], "no two readers see two writes in opposite orders", &["long-fork"])
        .implied_by("prefix"),
    model("unique-ids", &[], "no id is issued twice", &["unique-ids"]).applies(Always).alone(),
    model(
        "kafka",
        &["log", "partitioned-log"],
        "logs keep what is sent to them, at one offset each, and are polled in order",
        &["kafka"],
    )
    .applies(Always)
    .final_reads()
    .alone(),
    model("watch", &[], "all watchers of a value see the same changes in the same order", &["watch"])
        .applies(Always)
        .final_reads()
        .alone(),
    model("total-queue", &[], "what was enqueued is dequeued, at least once", &["total-queue"])
        .applies(Always)
        .real_time()
        .eventually(&["lost-element"])
        .elements()
        .places(&[place(Queues, &[])]),
    checker(&["unordered-queue"]).real_time().elements().places(&[place(Queues, &[])]),
    checker(&["eventual-consistency"])
        .also(&["eventual"])
        .real_time()
        .eventually(&["diverged"])
        .places(&[place(Registers, &[])]),
    checker(&["set-full"]).real_time().eventually(&["lost-write", "dirty-read"]).elements().places(&[place(
        Sets,
        &[],
    )
    .when(|facts| !shrinks(facts))]),
    checker(&["set-dirty-reads"]).relaxes("set-full").real_time().eventually(&["lost-write"]).elements(),
    checker(&["counter"])
        .applies(IfReadsAreFresh)
        .fallback("pn-counter")
        .real_time()
        .places(&[place(Counters, &[])]),
    checker(&["pn-counter"]).also(&["g-counter"]).real_time().eventually(&["impossible-sum"]),
    checker(&["convergence"])
        .real_time()
        .eventually(&["divergence", "lost-update"])
        .places(&[place(Sets, &[]), place(Counters, &[])]),
    checker(&["fencing"]).real_time().places(&[place(Locks, &["fencing-leases"])]),
    checker(&["fencing-leases"]).real_time().places(&[place(Locks, &[])]),
    checker(&["exactly-once"]).real_time().eventually(&["lost", "dirty-read"]),
    checker(&["exactly-once-dirty-reads"]).relaxes("exactly-once").real_time().eventually(&["lost"]),
    checker(&["answered"]).real_time().final_reads(),
    checker(&["election"]).alone(),
    Row { only_counts: true, ..checker(&["stats"]) },
    Row { only_counts: true, ..checker(&["errors"]) },
];

macro_rules! level_rows {
    ($($model:ident [$name:literal $($alias:literal)*] $about:literal implies $weaker:tt forbids $bad:tt;)*) => {
        /// Elle's isolation levels. A model of the same name takes precedence.
        pub(super) const LEVELS: &[Row] = &[$(row(
            Source::Level,
            $name,
            &[$($alias),*],
            $about,
            &[checker_name!("append", $model, $name), checker_name!("rw-register", $model, $name)],
        )),*];
    };
}

levels!(level_rows);

/// Whether a set's history has removals or lookups. The models that track each element apply only to grow-only sets.
fn shrinks(facts: &Facts) -> bool {
    facts.has("remove") || facts.has("contains")
}

const fn row(
    source: Source,
    name: &'static str,
    aliases: Names,
    about: &'static str,
    checkers: Names,
) -> Row {
    Row {
        entry: ModelEntry { name, aliases, about, checkers },
        source,
        unlisted_aliases: &[],
        places: &[],
        implied_by: None,
        applies: IfImplied,
        fallback: None,
        relaxes: None,
        needs_real_time: false,
        needs_final_reads: false,
        may_pass: &[],
        is_linearizability: false,
        holds_elements: false,
        stands_alone: false,
        only_counts: false,
    }
}

const fn model(name: &'static str, aliases: Names, about: &'static str, checkers: Names) -> Row {
    row(Source::Model, name, aliases, about, checkers)
}

/// A model that takes its name and description from its only checker.
const fn checker(name: &'static [&'static str; 1]) -> Row {
    row(Source::Checker, name[0], &[], "", name).applies(Always)
}

const fn place(hierarchy: Hierarchy, implies: Names) -> Place {
    Place { hierarchy, name: None, implies, fits: |_| true }
}

/// The place of the strongest model in a hierarchy, which is shown as `linearizable`.
const fn top(hierarchy: Hierarchy, implies: Names) -> Place {
    Place { name: Some(LINEARIZABLE), ..place(hierarchy, implies) }
}

impl Place {
    const fn when(self, fits: fn(&Facts) -> bool) -> Place {
        Place { fits, ..self }
    }
}

impl Row {
    const fn also(self, unlisted_aliases: Names) -> Row {
        Row { unlisted_aliases, ..self }
    }

    const fn places(self, places: &'static [Place]) -> Row {
        Row { places, ..self }
    }

    const fn implied_by(self, model: &'static str) -> Row {
        Row { implied_by: Some(model), ..self }
    }

    const fn applies(self, applies: Applies) -> Row {
        Row { applies, ..self }
    }

    const fn fallback(self, checker: &'static str) -> Row {
        Row { fallback: Some(checker), ..self }
    }

    const fn relaxes(self, checker: &'static str) -> Row {
        Row { relaxes: Some(checker), ..self }
    }

    const fn real_time(self) -> Row {
        Row { needs_real_time: true, ..self }
    }

    const fn linearizable(self) -> Row {
        Row { is_linearizability: true, applies: IfImplied, ..self.real_time() }
    }

    const fn final_reads(self) -> Row {
        Row { needs_final_reads: true, ..self }
    }

    const fn eventually(self, may_pass: &'static [&'static str]) -> Row {
        Row { may_pass, ..self.final_reads() }
    }

    const fn elements(self) -> Row {
        Row { holds_elements: true, ..self }
    }

    const fn alone(self) -> Row {
        Row { stands_alone: true, ..self }
    }
}
