//! The moment of a violation, and the pauses of commits just before it.

use squall_checkers::Anomaly;
use squall_checkers::history::Crash;
use squall_checkers::history::pauses::PauseLog;
use squall_results::hunt::Cause;
use squall_results::{Run, RunData};

/// Commits are paused one at a time, so the transactions of a violation overlap with about this many pauses.
const SUSPECTS: usize = 3;

/// The time of the last event of a violation.
pub(super) fn seen_ns(data: &RunData, cause: &Cause) -> Option<u64> {
    let witness = &anomaly(data, cause)?.witness;
    // The event of a crash is recorded some time after it.
    let crash = Crash::all(&data.history).into_iter().find(|(event, _)| *witness == [*event]);
    crash.map(|(_, crash)| crash.time_ns).or_else(|| latest_ns(data, witness.iter().copied()))
}

/// The last points at which a run paused commits before its violation.
pub(super) fn last_paused_commits(log: &PauseLog, run: &Run, cause: &Cause) -> Option<Vec<String>> {
    let points = log.points_before(made_ns(&run.load().ok()?, cause)?).into_iter().take(SUSPECTS);
    Some(Vec::from_iter(points.map(str::to_owned))).filter(|it| !it.is_empty())
}

/// The time at which a violation was complete. The reads that reveal the order of a cycle's writes may be much later.
fn made_ns(data: &RunData, cause: &Cause) -> Option<u64> {
    let ordered = anomaly(data, cause)?.edges.iter().flat_map(|edge| [edge.from, edge.to]);
    latest_ns(data, ordered).or_else(|| seen_ns(data, cause))
}

fn anomaly<'a>(data: &'a RunData, cause: &Cause) -> Option<&'a Anomaly> {
    data.verdict.as_ref()?.all_anomalies().get(cause.nth.checked_sub(1)?).copied()
}

fn latest_ns(data: &RunData, events: impl Iterator<Item = usize>) -> Option<u64> {
    events.filter(|&at| at < data.history.len()).map(|at| data.history.get(at).time_ns()).max()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_checkers::Op;

    use super::*;

    /// Regression: the suspects were the pauses before the last witness, which came much later.
    #[test]
    fn a_cycle_is_made_before_the_read_that_reveals_it() {
        let times = |edges| {
            let cycle = json!({"kind": "G2-item", "sentence": "", "witness": [0, 1, 2], "edges": edges});
            let verdict = json!({"checker": "append", "valid": false, "summary": "", "anomalies": [cycle]});
            let history = [10, 20, 900].map(|ns| Op::new("txn").at(ns)).into_iter().collect();
            let data =
                RunData { history, verdict: serde_json::from_value(verdict).unwrap(), ..RunData::default() };
            [made_ns, seen_ns].map(|time| time(&data, &Cause { nth: 1, ..Cause::default() }).unwrap())
        };
        assert_eq!(times(json!([{"from": 0, "to": 1, "kind": "rw"}])), [20, 900]);
        assert_eq!(times(json!([])), [900, 900]);
    }
}
