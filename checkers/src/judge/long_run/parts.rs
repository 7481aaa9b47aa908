//! The second pass over a long history, which divides it into parts.

use std::collections::HashSet;
use std::ops::ControlFlow;

use super::StoredRun;
use super::events::Events;
use super::survey::Survey;
use crate::history::{OpRef, ReadError, visit_events};
use crate::intern::FastBuild;
use crate::judge::division;
use crate::{Division, History, Type};

/// Calls `judge` with each part, until it breaks. A part also has all events of the nemesis so far, with which checkers
/// explain a violation, and the `final_reads` of its keys.
pub(super) fn visit(
    stored: &StoredRun<'_>,
    division: Division,
    survey: &Survey,
    mut final_reads: Events,
    judge: &mut dyn FnMut(&History) -> ControlFlow<()>,
) -> Result<(), ReadError> {
    let (mut window, mut kept_bytes) = (Events::default(), 0);
    let mut flow = ControlFlow::Continue(());
    // The file of a run that is in progress has grown since the survey.
    let end = final_reads.indices.first().copied().unwrap_or(survey.events);
    visit_events(stored.path, &mut |index, event| {
        if index == end {
            return ControlFlow::Break(());
        }
        if division == Division::SetElements && event.kind() == Type::Ok && event.f() == "read" {
            window.history.push(&survey.set.reduced(event));
            window.indices.push(index);
        } else {
            window.push(index, event);
        }
        // Each split copies the kept events and the final reads, so it waits for as many new events.
        let full_bytes = stored.part_bytes().max(2 * kept_bytes).max(final_reads.history.memory_bytes());
        if window.history.memory_bytes() >= full_bytes {
            window.append(std::mem::take(&mut final_reads));
            let part = window.split(division, survey, index + 1);
            final_reads = window.split_off(end);
            kept_bytes = window.history.memory_bytes();
            if part.history.iter().any(OpRef::is_client) {
                flow = judge(&part.into_history(stored));
            }
        }
        flow
    })?;
    if flow.is_continue() {
        window.append(final_reads);
        if let Division::QueueElements | Division::SetElements = division {
            window.split(division, survey, survey.events);
        }
        let mut last = window.into_history(stored);
        if division == Division::SetElements {
            // A reduced read of two elements looks like a key and a value.
            last.set_keyed(false);
        }
        let _ = judge(&last);
    }
    Ok(())
}

/// An operation in the window.
#[derive(Clone, Copy)]
struct Operation<'a> {
    invocation: OpRef<'a>,
    completion: Option<OpRef<'a>>,
}

/// The place of an operation after the window is split.
#[derive(Clone, Copy)]
struct Fate {
    is_in_part: bool,
    stays: bool,
}

impl Events {
    /// Takes out the part that the events from `now` on cannot affect.
    fn split(&mut self, division: Division, survey: &Survey, now: usize) -> Events {
        let (history, pairs) = (&self.history, self.history.pairs());
        let invocations = history.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke);
        let operations: Vec<Operation<'_>> = invocations
            .map(|invocation| Operation {
                invocation,
                completion: pairs.of(invocation.index()).map(|at| history.get(at)),
            })
            .collect();
        let fates = match division {
            Division::Balances => fates_of_balances(&operations),
            Division::QueueElements => only(&operations, |invocation, end| {
                survey.queue.matters(self.indices[invocation.index()], invocation, end)
            }),
            Division::SetElements => only(&operations, |invocation, end| survey.set.matters(invocation, end)),
            _ => self.fates_by_key(&operations, division, survey, now),
        };
        let mut of_events = vec![Fate { is_in_part: true, stays: true }; history.len()];
        for (operation, fate) in operations.iter().zip(fates) {
            operation.events().for_each(|event| of_events[event.index()] = fate);
        }
        let (mut part, mut rest) = (Events::default(), Events::default());
        for ((event, &index), fate) in history.iter().zip(&self.indices).zip(of_events) {
            if fate.is_in_part {
                part.push(index, event);
            }
            if fate.stays {
                rest.push(index, event);
            }
        }
        *self = rest;
        part
    }

    /// A key stays if it may be used again, or if it shares an operation with a key that stays. The operations
    /// from `now` on are final reads.
    fn fates_by_key(
        &self,
        operations: &[Operation<'_>],
        division: Division,
        survey: &Survey,
        now: usize,
    ) -> Vec<Fate> {
        let mut staying = HashSet::<i64, FastBuild>::default();
        let mut begun = HashSet::<i64, FastBuild>::default();
        // The keys of all operations, and where those of each one begin.
        let (mut keys, mut starts) = (Vec::new(), vec![0]);
        for operation in operations {
            for event in operation.events() {
                division::keys_of(division, event, |key| {
                    keys.push(key);
                    let used = self.indices[event.index()];
                    let is_ahead = if used < now {
                        begun.insert(key);
                        survey.keys.may_be_used_again(key, used, now)
                    } else {
                        !begun.contains(&key)
                    };
                    if operation.completion.is_none() || is_ahead {
                        staying.insert(key);
                    }
                });
            }
            starts.push(keys.len());
        }
        let keys_of = || starts.windows(2).map(|range| &keys[range[0]..range[1]]);
        let mut known = 0;
        while std::mem::replace(&mut known, staying.len()) < staying.len() {
            for keys in keys_of().rev().filter(|keys| keys.len() > 1) {
                if keys.iter().any(|key| staying.contains(key)) {
                    staying.extend(keys);
                }
            }
        }
        let stays = |keys: &[i64]| keys.first().map(|key| staying.contains(key));
        if !keys_of().any(|keys| stays(keys) == Some(false)) {
            return vec![Fate { is_in_part: false, stays: true }; operations.len()];
        }
        // An open poll has no keys yet, so it counts as an operation that stays.
        let is_staying = |(operation, keys): &(&Operation<'_>, &[i64])| {
            stays(keys).unwrap_or(operation.completion.is_none())
        };
        let first_staying = operations.iter().zip(keys_of()).find(is_staying);
        let first_staying = first_staying.map_or(usize::MAX, |(operation, _)| operation.invocation.index());
        let fate = |(operation, keys): (&Operation<'_>, &[i64])| match (stays(keys), operation.completion) {
            (Some(stays), _) => Fate { is_in_part: !stays, stays },
            (None, Some(end)) => Fate { is_in_part: true, stays: end.index() > first_staying },
            (None, None) => Fate { is_in_part: false, stays: true },
        };
        operations.iter().zip(keys_of()).map(fate).collect()
    }
}

impl<'a> Operation<'a> {
    fn events(self) -> impl Iterator<Item = OpRef<'a>> {
        std::iter::once(self.invocation).chain(self.completion)
    }
}

fn fates_of_balances(operations: &[Operation<'_>]) -> Vec<Fate> {
    let answers = operations.iter().filter_map(|operation| operation.completion);
    let first_read =
        answers.filter(|end| end.kind() == Type::Ok && end.f() == "read").map(OpRef::index).min();
    let fate = |operation: &Operation<'_>| match operation.completion {
        Some(end) => Fate { is_in_part: true, stays: Some(end.index()) == first_read },
        None => Fate { is_in_part: false, stays: true },
    };
    operations.iter().map(fate).collect()
}

/// Keeps the open operations and those that `matter`, for the last part.
fn only(operations: &[Operation<'_>], matter: impl Fn(OpRef<'_>, OpRef<'_>) -> bool) -> Vec<Fate> {
    let stays =
        |operation: &Operation<'_>| operation.completion.is_none_or(|end| matter(operation.invocation, end));
    operations.iter().map(|operation| Fate { is_in_part: false, stays: stays(operation) }).collect()
}

/// Whether a part has an answer that a checker can judge.
pub(super) fn can_show_violation(division: Division, part: &History) -> bool {
    let has_messages = |answer| {
        let mut has_keys = false;
        division::keys_of(division, answer, |_| has_keys = true);
        has_keys
    };
    let mut answers = part.iter().filter(|event| event.is_client() && event.kind() == Type::Ok);
    answers.any(|answer| match division {
        Division::Logs => has_messages(answer),
        Division::Balances => answer.f() == "read",
        _ => true,
    })
}
