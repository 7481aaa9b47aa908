//! The designs and the bugs, as data.
//!
//! This is the single source of bug names and descriptions for the command line, the lists, the explanations and the
//! nightly suite. In the protocol code, each bug is one `if self.bugs().has(BugKind::…)` next to the correct line, so
//! that a reader sees both.

mod caches;
mod designs;
mod leaderless;
mod lessons;
mod objects;
mod primary;
mod raft;
mod recipes;
mod replicas;
mod shards;
mod votes;

pub use designs::DESIGNS;

/// A protocol that this crate implements, with what it promises to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Design {
    /// The name given to `--design`.
    pub name: &'static str,
    /// A one-sentence description.
    pub summary: &'static str,
    /// The guarantee a client may rely on, operation by operation.
    pub claims: &'static str,
    /// The op sets (groups of operations, such as `register` or `queue`) that the design supports, each with the
    /// consistency model that it guarantees: a name from `squall list models`, or a checker's name if no model applies.
    pub promises: &'static [(&'static str, &'static str)],
}

/// The bugs of all designs, in the order in which they are listed.
pub static BUGS: &[Bug] = &all_bugs();

const PARTS: [&[Bug]; 8] = [
    raft::BUGS,
    votes::BUGS,
    leaderless::BUGS,
    primary::BUGS,
    replicas::BUGS,
    shards::BUGS,
    caches::BUGS,
    objects::BUGS,
];

const fn count() -> usize {
    let (mut count, mut part) = (0, 0);
    while part < PARTS.len() {
        count += PARTS[part].len();
        part += 1;
    }
    count
}

const fn all_bugs() -> [Bug; count()] {
    let mut bugs = [raft::BUGS[0]; count()];
    let (mut next, mut part) = (0, 0);
    while part < PARTS.len() {
        let mut at = 0;
        while at < PARTS[part].len() {
            bugs[next] = PARTS[part][at];
            next += 1;
            at += 1;
        }
        part += 1;
    }
    bugs
}

/// The design whose leaders have leases.
pub const LEASE: &str = "raft-lease";

/// Identifies a planted bug. There is one variant per row of [`BUGS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
#[non_exhaustive]
pub enum BugKind {
    /// Reads are served from local state.
    StaleRead,
    /// The vote record is not written.
    VoteNotPersisted,
    /// The leader answers before replication.
    AckBeforeCommit,
    /// Entries are acknowledged before they are on disk.
    AckBeforeFsync,
    /// Entries of old terms are committed by counting replicas.
    CommitOldTerm,
    /// A follower compares indices and not terms.
    LostTermCheck,
    /// A snapshot lacks the last entry it claims to hold.
    SnapshotDropsEntry,
    /// Membership changes overlap.
    TwoChangesAtOnce,
    /// Retries are applied again.
    DoubleApply,
    /// The leader's lease lasts as long as the followers' promise not to vote, with no margin for clock drift.
    LeaseWithoutBound,
    /// A read whose read index never arrives is served from local state.
    OldReadIndex,
    /// A write that was forwarded to a leader that is then lost is reported as definitely failed.
    FalseRefusal,
    /// A follower commits entries that are not yet known to match the leader's log.
    CommitPastMatch,
    /// A restarted node applies its whole log.
    RestartAppliesAll,
    /// Votes go to the longer log, whatever its last term.
    VoteByLength,
    /// The leader evaluates a compare-and-set before replicating it.
    CasJudgedEarly,
    /// A snapshot holds half of a transaction.
    SnapshotTearsTxn,
    /// A snapshot lacks the table of sessions.
    SnapshotWithoutSessions,
    /// An installed snapshot is merged into the current state instead of replacing it.
    SnapshotMerged,
    /// A snapshot lacks the cluster membership.
    SnapshotWithoutMembers,
    /// A lost snapshot is not sent again.
    SnapshotSentOnce,
    /// A new leader changes the membership before it has committed an entry of its own term.
    ChangeBeforeOwnTerm,
    /// A membership change stays in force after its log entry is truncated.
    TruncatedChangeStays,
    /// A torn record stays in the write-ahead log.
    TornTailKept,
    /// A leader keeps its lease during a leadership transfer.
    LeaseSurvivesTransfer,
    /// A lease begins when it is granted, not when it was asked for.
    LeaseFromReply,
    /// A restarted node forgets the lease that it granted, and votes at once.
    PromiseForgotten,
    /// A read answers with a version that only some replicas have.
    ReadWithoutWriteBack,
    /// One replica is enough for a read and for a write.
    QuorumsDoNotMeet,
    /// A delete leaves no tombstone.
    DeleteWithoutTombstone,
    /// Each replica timestamps a write with its own clock on arrival.
    StampedOnArrival,
    /// A primary answers reads without confirming that it is still the primary.
    PrimaryReadsAlone,
    /// A new primary starts its view from its own log instead of the newest log of a majority.
    ViewFromOneLog,
    /// An old primary does not step down for a new one.
    SplitBrainStays,
    /// A Paxos round continues from any accepted state instead of the one with the highest ballot.
    AnyAcceptedState,
    /// An acceptor accepts a round although it has promised to reject rounds that old.
    LateRoundAccepted,
    /// An operation whose round was lost is applied again.
    RoundAppliedAgain,
    /// Last write wins by the order of arrival.
    LastToComeWins,
    /// Last write wins by the wall clock.
    LastByWallClock,
    /// Writes are applied before their causes.
    CausesIgnored,
    /// A Lamport clock does not advance on receiving other nodes' timestamps.
    LamportStandsStill,
    /// All nodes share one counter cell instead of having one each.
    CounterShared,
    /// Removing an element leaves no tombstone.
    RemovalForgotten,
    /// A lost gossip message is not resent.
    GossipSentOnce,
    /// A coordinator keeps its decisions in memory.
    DecisionForgotten,
    /// A prepared shard aborts a transaction unilaterally.
    ShardDecidesAlone,
    /// A read-only transaction releases each shard's locks as soon as that shard has answered.
    LocksFreedEarly,
    /// The completed steps of a failed saga are not compensated.
    CompensationSkipped,
    /// A saga step that is requested twice is executed twice.
    StepsRepeated,
    /// A saga is not written to disk until it has finished.
    OutboxInMemory,
    /// A write completes before the cached copies are invalidated.
    WrittenBeforeDropped,
    /// A key's owner forgets the leases on cached copies when it restarts.
    LoansForgotten,
    /// A cache uses a copy for ever.
    CopyNeverExpires,
    /// A node that missed a write never gets it.
    HintsForgotten,
    /// A change to a cart starts from one sibling version instead of merging all of them.
    OneSiblingKept,
    /// A store takes writes with old fencing tokens.
    LockWithoutFencing,
    /// A queue forgets an element when it is delivered.
    DeliveredIsGone,
    /// A node votes for several candidates of a term.
    VotesTwice,
    /// A job that is resubmitted while it is in progress is started again.
    KnownWhenDone,
    /// Every reader of an expired copy recomputes the value: a cache stampede.
    EachComputes,
    /// An abandoned request keeps its slot in the bulkhead.
    PlacesKept,
    /// A shard whose coordinator is silent decides a transaction from its own state, without a majority.
    ShardGuesses,
    /// A node that was declared dead is never readmitted.
    DeadForEver,
    /// A replica that answers twice counts as two.
    AnswersCounted,
    /// A node ignores causal tokens.
    TokenIgnored,
    /// Readers and writers disagree on which of two ranges owns the boundary key.
    BorderOfBoth,
    /// A read-write transaction releases its locks early on the shards that it only reads.
    ReadsUnprotected,
    /// A message is published before the change that it announces is committed.
    PublishedBeforeCommit,
    /// A queue drops its dead letters.
    DeadLetterDropped,
    /// The directory is not synced after a checkpoint is renamed.
    DirectoryNotSynced,
    /// A shard prepares a transaction whose locks it had released and then taken again.
    LockTakenTwice,
    /// A Paxos proposer never increases its round timeout.
    RoundsNeverBackOff,
    /// The conversion of the log to a new format keeps only its checkpoint.
    MigrationDropsEntries,
}

/// A planted bug that can be switched on, with how to trigger it and how it shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bug {
    /// The variant that the protocol code tests for.
    pub kind: BugKind,
    /// The name given to `--bug`.
    pub name: &'static str,
    /// The design that the bug belongs to: a name from [`DESIGNS`].
    pub design: &'static str,
    /// A one-sentence description of the broken behaviour.
    pub breaks: &'static str,
    /// The kinds of anomaly that the bug can cause, the likeliest first. `not-recovered` covers a node or cluster that
    /// never comes back, although none of its answers is wrong.
    pub anomalies: &'static [&'static str],
    /// The workload that finds the bug.
    pub workload: &'static str,
    /// The nemeses that trigger the bug, with their targets, separated by commas: `partition:primaries,kill:all`.
    pub nemesis: &'static str,
    /// Which nodes those nemeses must hit, and how, to trigger the bug quickly.
    pub recipe: &'static str,
    /// Extra server arguments that make the bug show sooner.
    pub args: &'static [&'static str],
    /// The minimum cluster size for the bug to show.
    pub nodes: usize,
    /// The rule that the bug violates (for Raft, a section of the extended 2014 paper or of Ongaro's thesis), and a
    /// real system that had the bug.
    pub section: &'static str,
}

impl Bug {
    /// Whether the bug shows only while a fault is active. Such a run passes, because faults are healed before the
    /// cluster is required to answer.
    pub fn ends_with_its_fault(&self) -> bool {
        self.kind == BugKind::RoundsNeverBackOff
    }

    /// The text of a fault schedule that triggers the bug quickly; `None` if its nemeses are enough.
    pub fn schedule(&self) -> Option<&'static str> {
        recipes::of(self.kind).map(|recipe| recipe.schedule)
    }

    /// Extra arguments for `squall test`. Bugs show sooner with many operations in flight, and some only under a
    /// specific load.
    pub fn test_args(&self) -> &'static [&'static str] {
        recipes::of(self.kind).map_or(recipes::BUSY, |recipe| recipe.test_args)
    }
}

/// The set of bugs that are enabled in one node. The default is empty: the correct design.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Bugs(u128);

impl Bugs {
    /// The correct design with the one bug `kind`.
    pub fn only(kind: impl Into<BugKind>) -> Bugs {
        Bugs(1 << kind.into() as u8)
    }

    /// The same set with the bug `kind` added.
    pub fn with(self, kind: impl Into<BugKind>) -> Bugs {
        Bugs(self.0 | 1 << kind.into() as u8)
    }

    /// Whether `kind` is on.
    pub fn has(self, kind: impl Into<BugKind>) -> bool {
        self.0 & (1 << kind.into() as u8) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const NEMESES: &[&str] = &[
        "partition",
        "packets",
        "kill",
        "crash-loop",
        "power",
        "disk",
        "clock",
        "leader",
        "membership",
        "upgrade",
    ];

    #[test]
    fn the_registry_is_sound() {
        assert!(BUGS.len() <= u128::BITS as usize, "a set of bugs has a bit for each");
        let kinds: BTreeSet<usize> = BUGS.iter().map(|bug| bug.kind as usize).collect();
        assert!(kinds.into_iter().eq(0..BUGS.len()), "one row a variant");
        let names: BTreeSet<&str> = BUGS.iter().map(|bug| bug.name).collect();
        assert_eq!(names.len(), BUGS.len(), "no name twice");
        for bug in BUGS {
            assert!(DESIGNS.iter().any(|design| design.name == bug.design), "{}: unknown design", bug.name);
            for nemesis in bug.nemesis.split(',') {
                let name = nemesis.split(':').next().unwrap_or_default();
                assert!(NEMESES.contains(&name), "{}: {name}", bug.name);
            }
        }
    }

    #[test]
    fn a_set_contains_the_inserted_elements() {
        let bugs = Bugs::only(BugKind::StaleRead).with(BugKind::DoubleApply);
        assert!(bugs.has(BugKind::StaleRead) && bugs.has(BugKind::DoubleApply));
        assert!(!bugs.has(BugKind::AckBeforeCommit));
        assert_eq!(Bugs::default().0, 0);
    }
}
