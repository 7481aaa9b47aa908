//! The fate of a write that a reader missed: whether it is lost, or the read was only stale.

use std::ops::RangeInclusive;

use super::problem::{Entry, NEVER, Problem};
use crate::History;
use crate::model::RegisterOp;

/// The fate of the missed write, as far as the history shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteOutcome {
    /// The value was read again, or nothing suggests that it is lost.
    Missed,
    /// The value was not read again, but a node was killed or the run was stopped before further reads could settle the
    /// matter.
    Undecided,
    /// The value was not read again, and either several readers missed it or a cas replaced the previous value.
    Lost {
        /// The completion of the last read that returned it.
        last_read: Option<u32>,
        /// Whether the run was stopped while the value could still have come back.
        is_cut_off: bool,
    },
}

/// Decides whether the entry `write`, which the entry `reader` missed, was lost. `losses` are those of
/// [`History::data_losses`].
pub(super) fn of(
    problem: &Problem<'_>,
    history: &History,
    losses: &[RangeInclusive<usize>],
    write: usize,
    reader: usize,
) -> WriteOutcome {
    let ops: Vec<(&Entry, RegisterOp)> =
        problem.entries.iter().filter_map(|entry| Some((entry, problem.register(entry)?))).collect();
    let (write, reader) = (&problem.entries[write], &problem.entries[reader]);
    let Some(value) = problem.register(write).and_then(RegisterOp::sets) else { return WriteOutcome::Missed };
    let observed = || ops.iter().filter_map(|&(entry, op)| Some((entry, op.observes()?)));
    let finished = || observed().filter(|(entry, _)| entry.complete != NEVER);
    let sightings = finished().filter(|&(entry, seen)| seen == value && entry.complete > write.invoke);
    let last_read = sightings.map(|(entry, _)| entry.complete).max();
    let known = last_read.unwrap_or(0).max(write.complete);
    if known > reader.invoke {
        return WriteOutcome::Missed;
    }
    let is_wiped =
        losses.iter().any(|loss| *loss.start() < reader.complete as usize && known as usize <= *loss.end());
    // Only reads before the next write count. A kill leaves many writes unanswered; those whose values were never read
    // are ignored.
    let mut setters: Vec<_> = ops.iter().filter_map(|&(entry, op)| Some((entry, op.sets()?))).collect();
    setters.retain(|(entry, _)| entry.complete > write.complete);
    setters.sort_by_key(|(entry, _)| entry.invoke);
    let next = setters.iter().find(|&&(entry, set)| {
        !is_wiped || entry.complete != NEVER || finished().any(|(_, seen)| seen == set)
    });
    let next = next.map(|(entry, _)| entry.invoke);
    let misses =
        finished().filter(|(entry, _)| entry.invoke > known && entry.complete < next.unwrap_or(NEVER));
    let is_repeated = misses.count() >= 2;
    let is_replaced = problem.register(reader).and_then(RegisterOp::sets).is_some();
    let is_cut_off = next.is_none() && history.is_cut_off();
    // Without a kill, a value that one node returns and another does not is the mark of a stale replica.
    let is_lost = match is_wiped {
        true => is_repeated || is_replaced,
        false => is_repeated && observed().all(|(_, seen)| seen != value),
    };
    match is_lost {
        true => WriteOutcome::Lost { last_read, is_cut_off },
        false if is_wiped || is_cut_off => WriteOutcome::Undecided,
        false => WriteOutcome::Missed,
    }
}
