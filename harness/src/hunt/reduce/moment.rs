//! The moment of a violation, and the pauses of commits just before it.

use squall_checkers::history::Crash;
use squall_checkers::history::pauses::Choice;
use squall_results::hunt::Cause;
use squall_results::{Run, RunData};

use crate::TestSpec;

/// Commits are paused one at a time, so the transactions of a violation overlap with about this many pauses.
const SUSPECTS: usize = 3;

/// The time of the last event of a violation.
pub(super) fn seen_ns(data: &RunData, cause: &Cause) -> Option<u64> {
    let witness = &data.verdict.as_ref()?.all_anomalies().get(cause.nth.checked_sub(1)?)?.witness;
    // The event of a crash is recorded some time after it.
    let crash = Crash::all(&data.history).into_iter().find(|(event, _)| *witness == [*event]);
    let events = witness.iter().filter(|&&at| at < data.history.len());
    crash.map(|(_, crash)| crash.time_ns).or_else(|| events.map(|&at| data.history.get(at).time_ns()).max())
}

/// The last points at which a run paused commits before its violation. `None` if it paused no commits.
pub(super) fn last_paused_commits(spec: &TestSpec, run: &Run, cause: &Cause) -> Option<Vec<String>> {
    let log = Choice::follow_syncs(&spec.pauses).then(|| run.pauses())?;
    let points = log.points_before(seen_ns(&run.load().ok()?, cause)?).into_iter().take(SUSPECTS);
    Some(Vec::from_iter(points.map(str::to_owned))).filter(|it| !it.is_empty())
}
