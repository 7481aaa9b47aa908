//! Fault schedules for the bugs that random faults rarely trigger, because they need faults in a certain order or
//! within milliseconds of an event.

use super::BugKind;

/// The fault schedule and the `squall test` arguments that trigger a bug.
#[derive(Debug, Clone, Copy)]
pub(super) struct Recipe {
    pub(super) schedule: &'static str,
    pub(super) test_args: &'static [&'static str],
}

/// A high rate and frequent faults, so that many operations are in flight when a fault is injected.
pub(super) const BUSY: &[&str] = &["--rate", "2000", "--interval", "1s"];

pub(super) fn of(kind: BugKind) -> Option<Recipe> {
    let (schedule, test_args): (_, &[&str]) = match kind {
        BugKind::VoteByLength => (
            include_str!("schedules/vote-by-length.toml"),
            &["--sticky", "--op-timeout", "100ms", "--concurrency", "30n", "--rate", "300"],
        ),
        BugKind::OldReadIndex => (include_str!("schedules/old-read-index.toml"), BUSY),
        BugKind::CommitPastMatch => (include_str!("schedules/commit-past-match.toml"), BUSY),
        BugKind::FalseRefusal => {
            (include_str!("schedules/false-refusal.toml"), &["--concurrency", "20n", "--rate", "2000"])
        }
        BugKind::LastToComeWins => {
            (include_str!("schedules/last-to-come-wins.toml"), &["--concurrency", "10n", "--rate", "1000"])
        }
        BugKind::SnapshotMerged => (
            include_str!("schedules/snapshot-merged.toml"),
            &["--concurrency", "30n", "--rate", "300", "--ops-per-key", "100"],
        ),
        BugKind::CausesIgnored => (include_str!("schedules/causes-ignored.toml"), &["--rate", "300"]),
        BugKind::HintsForgotten => {
            (include_str!("schedules/sloppy-forgets-hints.toml"), &["--rate", "2000", "--ops-per-key", "20"])
        }
        BugKind::DeliveredIsGone => {
            (include_str!("schedules/delivered-is-gone.toml"), &["--concurrency", "30n", "--rate", "3000"])
        }
        BugKind::RestartAppliesAll => (
            include_str!("schedules/restart-applies-all.toml"),
            &["--sticky", "--op-timeout", "100ms", "--concurrency", "20n", "--rate", "1000"],
        ),
        BugKind::SnapshotWithoutSessions => (
            include_str!("schedules/snapshot-without-sessions.toml"),
            &["--concurrency", "30n", "--rate", "200"],
        ),
        BugKind::SnapshotWithoutMembers => {
            (include_str!("schedules/snapshot-without-members.toml"), &["--rate", "150"])
        }
        BugKind::SnapshotSentOnce => (include_str!("schedules/snapshot-sent-once.toml"), BUSY),
        BugKind::ChangeBeforeOwnTerm => {
            (include_str!("schedules/change-before-own-term.toml"), &["--rate", "300"])
        }
        BugKind::TruncatedChangeStays => {
            (include_str!("schedules/truncated-change-stays.toml"), &["--rate", "500"])
        }
        BugKind::TornTailKept => (include_str!("schedules/torn-tail-kept.toml"), BUSY),
        BugKind::LeaseSurvivesTransfer => (include_str!("schedules/lease-survives-transfer.toml"), BUSY),
        BugKind::LeaseFromReply => (include_str!("schedules/lease-from-reply.toml"), BUSY),
        BugKind::PromiseForgotten => {
            (include_str!("schedules/promise-forgotten.toml"), &["--concurrency", "5n", "--rate", "1000"])
        }
        BugKind::DecisionForgotten => {
            (include_str!("schedules/decision-forgotten.toml"), &["--concurrency", "1n", "--rate", "1000"])
        }
        BugKind::ShardGuesses => {
            (include_str!("schedules/shard-guesses.toml"), &["--concurrency", "10n", "--rate", "2000"])
        }
        BugKind::ShardDecidesAlone => {
            (include_str!("schedules/shard-decides-alone.toml"), &["--concurrency", "1n", "--rate", "1000"])
        }
        BugKind::LoansForgotten => (
            include_str!("schedules/loans-forgotten.toml"),
            &["--concurrency", "30n", "--rate", "1000", "--ops-per-key", "1000"],
        ),
        BugKind::StampedOnArrival => (
            include_str!("schedules/stamped-on-arrival.toml"),
            &["--concurrency", "10n", "--rate", "200", "--ops-per-key", "5000"],
        ),
        BugKind::DeadLetterDropped => {
            (include_str!("schedules/dead-letter-dropped.toml"), &["--concurrency", "10n", "--rate", "300"])
        }
        BugKind::DirectoryNotSynced => {
            (include_str!("schedules/directory-not-synced.toml"), &["--rate", "50"])
        }
        BugKind::RoundsNeverBackOff => {
            (include_str!("schedules/rounds-never-back-off.toml"), &["--rate", "50"])
        }
        _ => return None,
    };
    Some(Recipe { schedule, test_args })
}
