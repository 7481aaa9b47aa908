//! Priority queues whose values are distinct, in O(n log n) (Lee & Mathur, "Efficient decrease-and-conquer
//! linearizability monitoring", OOPSLA 2025, section 5).
//!
//! A value can be polled or peeked at in a gap if and only if no value of higher priority is critical there, because
//! the queue can then be free of all such values (the proof is the same as in `empty_results.rs`). So the values are
//! processed in order of priority while their critical gaps are collected in a union, and each operation must have a
//! gap outside that union. An "empty" result counts as the lowest priority. A value that was peeked at is critical from
//! the earliest end of its peeks to their latest start.
//!
//! **Polls with unknown results.** The critical gaps depend on which value each such poll took, and no greedy choice is
//! always right. So three tests are made. If the history is legal when these polls take nothing, it is legal. If it is
//! illegal even when every leftover value is taken as early as any poll could take it, it is illegal. If it is legal
//! when the polls take values as these block other operations, it is legal. Otherwise a search must decide.

use std::collections::BTreeSet;

use super::decision::{Decision, Found};
use super::empty_results::{chain, overlapping};
use super::facts::{Facts, Span, take};
use super::object::Object;

/// The number of gaps to try for one operation before falling back to a search.
const TRIES: usize = 64;

pub(crate) fn judge(facts: &Facts, object: &Object) -> Decision {
    let found = violation(facts, object);
    if found.is_none() {
        return Decision::Legal;
    }
    let relaxed = facts.all_taken();
    if let Some(found) = relaxed.as_ref().map_or(found, |relaxed| violation(relaxed, object)) {
        return Decision::Illegal(found);
    }
    match taken_from_the_way(facts, object) {
        Some(taken) if violation(&taken, object).is_none() => Decision::Legal,
        _ => Decision::Unsure,
    }
}

/// The first operation that has no possible gap, and the values that block it.
fn violation(facts: &Facts, object: &Object) -> Option<Found> {
    let mut union = Union::new(facts.end);
    let priority = |value: u32| object.priorities[value as usize];
    let before = |value: u32| move |other: u32, _: &Span| priority(other) < priority(value);
    let way = |first, last, wanted: &dyn Fn(u32, &Span) -> bool| {
        chain(facts, first, last, wanted).unwrap_or_else(|| overlapping(facts, first, last, wanted))
    };
    for check in checks(facts, object) {
        let Check { value, first, last, peek } = check;
        if first <= last && union.open(first) > last {
            let mut found = Found::values(way(first, last, &before(value)).into_iter().chain([value]));
            found.observations.extend(peek);
            return Some(found);
        }
        let span = &facts.spans[value as usize];
        if peek.is_none() && span.critical() {
            union.add(span.inserted, span.removing);
        }
    }
    let closed = |&&at: &&u32| union.open(object.ops[at as usize].start) >= object.ops[at as usize].end;
    let at = *facts.empties.iter().find(closed)?;
    let op = object.ops[at as usize];
    Some(Found { values: way(op.start, op.end - 1, &|_, _| true), observations: vec![at] })
}

/// A range of gaps, one of which must be outside the critical gaps of all values of higher priority.
struct Check {
    value: u32,
    first: u32,
    last: u32,
    /// The peek being checked, or `None` for the removal. Every value has a removal check; that of a leftover value has
    /// an empty range.
    peek: Option<u32>,
}

/// All checks in the order of priorities, each value's own removal last.
fn checks(facts: &Facts, object: &Object) -> impl Iterator<Item = Check> {
    let mut order: Vec<(i128, u32, Option<u32>)> = Vec::new();
    let mut add = |value: u32, peek| {
        if facts.spans[value as usize].known() {
            order.push((object.priorities[value as usize], value, peek));
        }
    };
    facts.peeks.iter().for_each(|&at| add(object.ops[at as usize].value, Some(at)));
    (0..facts.spans.len() as u32).for_each(|value| add(value, None));
    order.sort_unstable_by_key(|&(priority, _, peek)| (priority, peek.is_none(), peek));
    order.into_iter().map(|(_, value, peek)| {
        let span = &facts.spans[value as usize];
        let (start, end) = match peek.map(|at| &object.ops[at as usize]) {
            Some(op) => (op.start, op.end.min(span.removed)),
            None if facts.left(span) => (1, 1),
            None => (span.removing, span.removed),
        };
        let (first, last) = if start == end { (1, 0) } else { (start.max(span.inserting), end - 1) };
        Check { value, first, last, peek }
    })
}

/// A copy of `facts` in which polls with unknown results greedily take the values that block other operations.
fn taken_from_the_way(facts: &Facts, object: &Object) -> Option<Facts> {
    let mut taken = facts.clone();
    let mut lost: BTreeSet<(u32, usize)> = facts.lost.iter().copied().zip(0..).collect();
    let mut left: BTreeSet<(u32, u32)> = BTreeSet::new();
    let mut union = Union::new(facts.end);
    let empties = facts.empties.iter().map(|&at| object.ops[at as usize]);
    let empties = empties.map(|op| (None, op.start, op.end - 1));
    let checks: Vec<_> = checks(facts, object)
        .map(|check| (check.peek.is_none().then_some(check.value), check.first, check.last))
        .chain(empties)
        .collect();
    for (value, first, last) in checks {
        if first <= last {
            clear_a_gap(first, last, &mut union, &mut left, &mut lost, &mut taken)?;
        }
        let Some(value) = value else { continue };
        let span = &facts.spans[value as usize];
        if facts.left(span) {
            left.insert((span.inserted, value));
        } else if span.critical() {
            union.add(span.inserted, span.removing);
        }
    }
    taken.lost.clear();
    Some(taken)
}

/// Finds the first gap in which there are enough polls with unknown results to take all blocking values, and assigns
/// those polls.
fn clear_a_gap(
    first: u32,
    last: u32,
    union: &mut Union,
    left: &mut BTreeSet<(u32, u32)>,
    lost: &mut BTreeSet<(u32, usize)>,
    taken: &mut Facts,
) -> Option<()> {
    let mut gap = union.open(first);
    for _ in 0..TRIES {
        if gap > last {
            return None;
        }
        let way: Vec<(u32, u32)> = left.range(..=(gap, u32::MAX)).copied().collect();
        let seen = |value: u32| taken.last_seen.get(&value).copied().unwrap_or(0);
        let polls = match way.iter().all(|&(_, value)| seen(value) <= gap) {
            true => take(lost, way.iter().map(|&(inserted, _)| inserted), gap),
            false => None,
        };
        if let Some(polls) = polls {
            for (value, poll) in way.into_iter().zip(polls) {
                left.remove(&value);
                let seen = taken.last_seen.get(&value.1).copied().unwrap_or(0);
                let span = &mut taken.spans[value.1 as usize];
                (span.removing, span.removed) = (poll.max(seen), taken.end + 1);
                if span.critical() {
                    union.add(span.inserted, span.removing);
                }
            }
            return Some(());
        }
        gap = union.open(gap + 1);
    }
    None
}

/// A growing union of ranges of gaps, as a union-find structure: each gap points towards the next gap outside the
/// union.
struct Union {
    next: Vec<u32>,
}

impl Union {
    /// An empty union over the gaps up to `end`, plus a sentinel gap that always stays outside.
    fn new(end: u32) -> Union {
        Union { next: (0..end + 3).collect() }
    }

    /// The first gap at or after `gap` that is outside the union.
    fn open(&mut self, gap: u32) -> u32 {
        let mut at = gap as usize;
        while self.next[at] as usize != at {
            self.next[at] = self.next[self.next[at] as usize];
            at = self.next[at] as usize;
        }
        at as u32
    }

    /// Adds the gaps from `first` to the one before `end`.
    fn add(&mut self, first: u32, end: u32) {
        let mut gap = self.open(first);
        while gap < end {
            self.next[gap as usize] = gap + 1;
            gap = self.open(gap + 1);
        }
    }
}
