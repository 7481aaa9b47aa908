//! Pairs the invocations and completions of a history into operations.

use crate::stats::operations::{Operation, operations};
use squall_history::{Anomaly, Evaluation, History, Obligation, OpRef, Process, Type, Value};

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The operation took effect.
    Ok,
    /// The operation did not take effect.
    Fail,
    /// The client reported that the outcome is unknown.
    Info,
    /// The operation had not completed when the history ended.
    Open,
}

/// An operation: an invocation with its completion, or a single unpaired event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpRow {
    pub(crate) start_ns: u64,
    /// The time of the completion, or the end of the run if there was none.
    pub(crate) end_ns: u64,
    /// Index of its first event.
    pub(crate) first: u32,
    /// Index of its last event; equal to `first` if there is only one.
    pub(crate) last: u32,
    pub(crate) outcome: Outcome,
    pub(crate) client: bool,
}

/// All operations of a history, sorted by start time. The evaluations of rules are not operations.
#[derive(Debug, Default)]
pub(crate) struct Ops {
    pub(crate) rows: Vec<OpRow>,
    /// For each event the row of its operation.
    row_of_event: Vec<u32>,
    pub(crate) end_ns: u64,
}

impl Ops {
    pub(crate) fn of(history: &History) -> Ops {
        // Without timestamps, use event indices, as the checkers' sentences do. The file's own indices may differ.
        let timed = history.is_timed();
        let time = |event: OpRef<'_>| if timed { event.time_ns() } else { event.index() as u64 };
        let end_ns = if timed { history.end_ns() } else { history.len().saturating_sub(1) as u64 };
        let mut rows = Vec::with_capacity(history.len() / 2 + 1);
        for Operation { begun: event, ended, .. } in operations(history) {
            if Evaluation::of(event).is_some() || !event.is_client() && event.f() == Obligation::PART {
                continue;
            }
            let last = ended.unwrap_or(event);
            let outcome = match last.kind() {
                Type::Invoke => Outcome::Open,
                Type::Ok => Outcome::Ok,
                Type::Fail => Outcome::Fail,
                Type::Info => Outcome::Info,
            };
            let start_ns = time(event);
            let ended = if outcome == Outcome::Open { end_ns } else { time(last) };
            rows.push(OpRow {
                start_ns,
                // A clock that ran backwards in an imported history must not produce a negative duration.
                end_ns: ended.max(start_ns),
                first: event.index() as u32,
                last: last.index() as u32,
                outcome,
                client: event.process() != Process::Nemesis,
            });
        }
        rows.sort_by_key(|row| (row.start_ns, row.first));
        let mut row_of_event = vec![u32::MAX; history.len()];
        for (at, row) in rows.iter().enumerate() {
            row_of_event[row.first as usize] = at as u32;
            row_of_event[row.last as usize] = at as u32;
        }
        Ops { rows, row_of_event, end_ns }
    }

    /// The operations of a witness, sorted by start time.
    pub(crate) fn witness(&self, anomaly: &Anomaly) -> Vec<OpRow> {
        let mut rows: Vec<OpRow> =
            anomaly.witness.iter().filter_map(|event| self.of_event(*event)).copied().collect();
        rows.sort_by_key(|row| (row.start_ns, row.first));
        rows.dedup_by_key(|row| row.first);
        rows
    }

    /// The operation that an event belongs to; `None` for an evaluation, and for an index beyond the history.
    pub(crate) fn of_event(&self, index: usize) -> Option<&OpRow> {
        self.rows.get(*self.row_of_event.get(index)? as usize)
    }

    /// Operations of clients.
    pub(crate) fn clients(&self) -> impl Iterator<Item = &OpRow> {
        self.rows.iter().filter(|row| row.client)
    }
}

/// The key and the value of an operation on independent keys.
pub(crate) fn split(value: &Value) -> Option<(&Value, &Value)> {
    match value.as_array()?.as_slice() {
        [key @ (Value::String(_) | Value::Number(_) | Value::Bool(_)), value] => Some((key, value)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use squall_history::Op;

    use super::*;

    #[test]
    fn events_become_operations_even_when_times_run_backwards() {
        let by = |process, kind, at| Op::new("read").process(Process::Client(process)).kind(kind).at(at);
        let history: History = [
            by(0, Type::Invoke, 50),
            by(1, Type::Invoke, 10),
            by(0, Type::Ok, 40),
            Op::new("heal").process(Process::Nemesis).kind(Type::Info).at(30),
        ]
        .into_iter()
        .collect();
        let ops = Ops::of(&history);
        let seen: Vec<_> =
            ops.rows.iter().map(|r| (r.start_ns, r.end_ns, r.first, r.last, r.outcome)).collect();
        let expected =
            [(10, 50, 1, 1, Outcome::Open), (30, 30, 3, 3, Outcome::Info), (50, 50, 0, 2, Outcome::Ok)];
        assert_eq!(seen, expected);
        assert_eq!(ops.of_event(2).unwrap().first, 0);
        assert!(ops.of_event(4).is_none());
        assert_eq!(ops.clients().count(), 2);
    }

    /// Regression test: the logical times of a history in fastlin's format were printed as if they were event indices.
    #[test]
    fn events_are_counted_where_there_are_no_times() {
        let events = [(Type::Invoke, 0), (Type::Ok, 1), (Type::Invoke, 1), (Type::Ok, 2)];
        let ops = Ops::of(&events.into_iter().map(|(kind, at)| Op::new("enq").kind(kind).at(at)).collect());
        assert_eq!((ops.rows[1].start_ns, ops.rows[1].end_ns, ops.end_ns), (2, 3, 3));
    }
}
