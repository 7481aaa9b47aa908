//! Scripted scenarios ("stories") for bugs that random runs trigger too rarely. Each passes for every seed with the
//! correct design, and fails with its bug.

mod leases;
mod members;
mod replication;
mod requests;
mod snapshots;

use super::judge::LIVENESS;
use super::{Plan, Violation};
use squall_refkv::catalog::{BugKind, Bugs};

/// Plays a scripted scenario, and returns the violation if there is one.
pub(crate) type Tell = fn(seed: u64, bugs: Bugs) -> Result<(), Violation>;

/// The bug, the property that it breaks, and the story.
pub(crate) static STORIES: &[(BugKind, &str, Tell)] = &[
    (BugKind::OldReadIndex, "stale read", requests::a_follower_is_cut_off_while_it_reads),
    (BugKind::FalseRefusal, "wrong answer", requests::a_follower_no_longer_hears_the_leader),
    (BugKind::CasJudgedEarly, "atomicity", requests::two_clients_compare_at_once),
    (BugKind::CommitPastMatch, "wrong answer", replication::a_deposed_leader_gets_a_long_log),
    (BugKind::RestartAppliesAll, "wrong read", replication::an_isolated_leader_restarts),
    (BugKind::VoteByLength, "wrong answer", replication::a_long_log_meets_a_later_one),
    (BugKind::TornTailKept, LIVENESS, replication::a_write_is_torn_and_the_node_restarts_twice),
    (BugKind::SnapshotTearsTxn, "atomicity", snapshots::a_node_restarts_after_transactions),
    (BugKind::SnapshotWithoutSessions, "duplicated write", snapshots::a_write_comes_again_after_a_snapshot),
    (BugKind::SnapshotMerged, "deleted key", snapshots::a_key_is_deleted_while_a_node_is_away),
    (BugKind::SnapshotSentOnce, LIVENESS, snapshots::a_node_restarts_while_it_gets_a_snapshot),
    (BugKind::SnapshotWithoutMembers, "lost write", members::two_leave_and_a_third_restarts),
    (BugKind::ChangeBeforeOwnTerm, "lost write", members::two_leaders_remove_one_each),
    (BugKind::TruncatedChangeStays, LIVENESS, members::an_isolated_leader_removes_one_and_leads_again),
    (BugKind::LeaseSurvivesTransfer, "stale read", leases::a_leader_hands_over_and_is_cut_off),
    (BugKind::LeaseFromReply, "stale read", leases::a_leader_is_held_up_and_cut_off),
    (BugKind::PromiseForgotten, "stale read", leases::the_one_that_promised_restarts),
];

/// A plan for three members with these bugs and no random faults.
fn three(bugs: Bugs) -> Plan {
    Plan { bugs, inspect: false, ..Plan::calm(3) }
}
