//! Elle's isolation levels. This part of the model table also generates [`Consistency`](crate::Consistency), its
//! lattice and its checkers.

/// Calls the macro `$make` with a row for each isolation level: its names, its meaning, the next weaker levels, and the
/// phenomena that it forbids in addition to theirs. A level comes after the levels that it implies.
macro_rules! levels {
    ($make:ident) => {
        $make! {
            ReadUncommitted ["read-uncommitted" "PL-1"]
                "Adya's PL-1: no dirty writes"
                implies [] forbids [G0 DuplicateElements CyclicVersions ThinAirRead];
            StrongSessionReadUncommitted ["strong-session-read-uncommitted" "strong-session-PL-1"]
                "PL-1, and writes respect the order of each process"
                implies [ReadUncommitted] forbids [G0Process];
            StrongReadUncommitted ["strong-read-uncommitted" "strong-PL-1"]
                "PL-1, and writes respect real time"
                implies [StrongSessionReadUncommitted] forbids [G0Realtime];
            ReadCommitted ["read-committed" "PL-2"]
                "Adya's PL-2: no dirty reads"
                implies [ReadUncommitted] forbids [G1a G1b G1c];
            StrongSessionReadCommitted ["strong-session-read-committed" "strong-session-PL-2"]
                "PL-2, and no transaction reads from a later one of its process"
                implies [ReadCommitted StrongSessionReadUncommitted] forbids [G1cProcess];
            StrongReadCommitted ["strong-read-committed" "strong-PL-2"]
                "PL-2, and no transaction reads from one that began after it ended"
                implies [StrongSessionReadCommitted StrongReadUncommitted] forbids [G1cRealtime];
            MonotonicView ["monotonic-view" "PL-2L"]
                "Adya's PL-2L; checked only as monotonic-atomic-view"
                implies [ReadCommitted] forbids [];
            CursorStability ["cursor-stability" "PL-CS"]
                "Adya's PL-CS: PL-2 without lost updates"
                implies [ReadCommitted] forbids [LostUpdate];
            MonotonicSnapshotRead ["monotonic-snapshot-read" "PL-MSR"]
                "Adya's PL-MSR; checked only as read-committed, as in Elle"
                implies [ReadCommitted] forbids [];
            MonotonicAtomicView ["monotonic-atomic-view" "MAV"]
                "Bailis: after a read has seen one write of a transaction, later reads see its other \
writes; with registers, a transaction also sees its own writes. Elle checks only PL-2"
                implies [ReadCommitted] forbids [];
            ConsistentView ["consistent-view" "PL-2+"]
                "Adya's PL-2+: no cycle with a single anti-dependency"
                implies [CursorStability MonotonicView] forbids [Single Internal];
            ForwardConsistentView ["forward-consistent-view" "PL-FCV"]
                "Adya's PL-FCV; checked only as consistent-view"
                implies [ConsistentView] forbids [];
            UpdateSerializable ["update-serializable" "PL-3U"]
                "Adya's PL-3U; checked only as consistent-view"
                implies [ForwardConsistentView] forbids [];
            ReadAtomic ["read-atomic" "RA"]
                "Cerone: all writes of a transaction are seen together"
                implies [MonotonicAtomicView] forbids [Internal FutureRead Fractured];
            Rola ["ROLA"]
                "read atomic without lost updates: no two transactions overwrite the version that both read"
                implies [ReadAtomic] forbids [LostUpdate];
            CausalCerone ["causal-cerone"]
                "Cerone: a transaction sees all that the transactions it reads from had seen"
                implies [ReadAtomic] forbids [Acausal];
            ParallelSnapshotIsolation ["parallel-snapshot-isolation" "PSI"]
                "Cerone: causal consistency without lost updates"
                implies [CausalCerone Rola] forbids [Single];
            Prefix ["prefix" "prefix-consistency"]
                "Cerone: each transaction sees a prefix of one order"
                implies [CausalCerone] forbids [Unprefixed];
            RepeatableRead ["repeatable-read" "PL-2.99"]
                "Adya's PL-2.99: no cycle of dependencies on items"
                implies [CursorStability MonotonicAtomicView] forbids [G2 Internal];
            SnapshotIsolation ["snapshot-isolation" "PL-SI" "SI"]
                "Adya's PL-SI in the generalized form: a snapshot may be old"
                implies [ForwardConsistentView MonotonicAtomicView MonotonicSnapshotRead
                    ParallelSnapshotIsolation Prefix] forbids [Nonadjacent];
            StrongSessionSnapshotIsolation ["strong-session-snapshot-isolation"]
                "snapshots include the process's earlier transactions"
                implies [SnapshotIsolation StrongSessionReadCommitted] forbids [NonadjacentProcess];
            StrongSnapshotIsolation ["strong-snapshot-isolation"]
                "snapshots include all transactions that completed earlier"
                implies [StrongSessionSnapshotIsolation StrongReadCommitted] forbids [NonadjacentRealtime];
            Serializable ["serializable" "PL-3" "conflict-serializable" "view-serializable"]
                "Adya's PL-3: one serial order explains all transactions"
                implies [RepeatableRead UpdateSerializable SnapshotIsolation] forbids [G2];
            StrongSessionSerializable ["strong-session-serializable"]
                "serializable in an order that respects each process"
                implies [Serializable StrongSessionSnapshotIsolation] forbids [G2Process];
            StrictSerializable ["strict-serializable" "strong-serializable" "PL-SS"]
                "serializable in an order that respects real time"
                implies [StrongSessionSerializable StrongSnapshotIsolation] forbids [G2Realtime];
        }
    };
}

/// The name of a level's checker. For strict serializability, it is just the name of the object, without a suffix.
macro_rules! checker_name {
    ($object:literal, StrictSerializable, $name:literal) => {
        $object
    };
    ($object:literal, $model:ident, $name:literal) => {
        concat!($object, "-", $name)
    };
}

pub(crate) use {checker_name, levels};
