//! Counts of the operations and faults of a run.

use serde::{Deserialize, Serialize};
use squall_history::{self as history, FinalRecovery};
use squall_history::{FaultEvent, FaultSummary, History, Type};

/// The counts of a run, stored in `verdict.json` so that listing runs does not require reading their histories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    /// Client operations that were invoked.
    pub ops: u64,
    /// Operations that are known to have taken effect.
    pub ok: u64,
    /// Operations that are known not to have taken effect.
    pub fail: u64,
    /// Operations with an unknown outcome, including those that never completed.
    pub info: u64,
    /// From the start of the run to its last event, in nanoseconds.
    pub duration_ns: u64,
    /// Faults that were injected or attempted.
    pub faults: u64,
    /// Faults with a receipt that shows an effect.
    pub faults_confirmed: u64,
    /// The time from the end of the last healing until every node answered, in nanoseconds. Absent if the run did not
    /// wait for recovery, or if some node never answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_ns: Option<u64>,
}

impl Totals {
    /// Counts a history and a fault journal.
    pub fn of(history: &History, faults: &[FaultEvent]) -> Totals {
        let mut totals = Totals { duration_ns: history.end_ns(), ..Totals::default() };
        for counted in history.event_counts() {
            let events = counted.count as u64;
            match counted.kind {
                Type::Invoke => totals.ops += events,
                Type::Ok => totals.ok += events,
                Type::Fail => totals.fail += events,
                Type::Info => {}
            }
        }
        totals.info = totals.ops.saturating_sub(totals.ok + totals.fail);
        let faults = FaultSummary::of(&history::faults(faults, 0));
        totals.faults = faults.total();
        totals.faults_confirmed = faults.confirmed();
        let recovery = FinalRecovery::last(history).filter(FinalRecovery::is_complete);
        totals.recovery_ns = recovery.map(|last| (last.recovery.took_s * 1e9) as u64);
        totals
    }

    /// Counts the invoked operations and the clients that invoked them.
    pub fn ops_and_clients(history: &History) -> (usize, usize) {
        let invocations = history.labels_of_clients().into_iter().filter(|label| label.kind == Type::Invoke);
        let ops = invocations.map(|label| label.events as usize).sum();
        (ops, history.client_count())
    }
}

/// The number of compare-and-set mismatches. They are recorded as fail, but are normal responses.
pub(crate) fn mismatches(history: &History) -> u64 {
    history.iter().filter(|op| op.is_client() && op.is_mismatch()).count() as u64
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_history::{Op, Phase, Process, Receipt};

    use super::*;

    #[test]
    fn an_operation_that_never_completed_counts_as_info() {
        let by = |process, kind, at| Op::new("read").process(Process::Client(process)).kind(kind).at(at);
        let recover =
            |value| Op::new("recover").process(Process::Nemesis).kind(Type::Info).at(6).value(value);
        let history: History = [
            by(0, Type::Invoke, 1),
            by(1, Type::Invoke, 2),
            by(2, Type::Invoke, 3),
            by(0, Type::Ok, 4),
            by(1, Type::Info, 9),
            Op::new("kill").process(Process::Nemesis).kind(Type::Info).at(5),
            recover(json!({"took_s": 9.0, "nodes": {"n1": 9.0}})),
            recover(json!({"took_s": 1.5, "nodes": {"n1": 1.5}})),
        ]
        .into_iter()
        .collect();
        let event = |id, phase, receipt| FaultEvent {
            id,
            time_ns: 1,
            phase,
            fault: "kill".into(),
            what: "n1".into(),
            nodes: vec!["n1".into()],
            receipt,
            ..FaultEvent::default()
        };
        let faults = [
            event(1, Phase::Intent, None),
            event(1, Phase::Injected, Some(Receipt::confirmed("pid 7 gone"))),
            event(2, Phase::Injected, Some(Receipt::unconfirmed("no packet dropped"))),
        ];
        let totals = Totals::of(&history, &faults);
        let expected = Totals {
            ops: 3,
            ok: 1,
            fail: 0,
            info: 2,
            duration_ns: 9,
            faults: 2,
            faults_confirmed: 1,
            recovery_ns: Some(1_500_000_000),
        };
        assert_eq!(totals, expected);
        let figures = crate::Figures::of(&history, &faults);
        assert_eq!((figures.p50_ns, figures.p99_ns), (Some(3), Some(3)));
        let silent = recover(json!({"took_s": 30.0, "nodes": {}, "silent": {"n1": "refused"}}));
        assert_eq!(Totals::of(&[silent].into_iter().collect(), &[]).recovery_ns, None);
    }
}
