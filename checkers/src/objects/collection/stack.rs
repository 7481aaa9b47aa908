//! Stacks whose values are distinct, in O(n log n), after the decrease-and-conquer of Lee & Mathur (OOPSLA 2025,
//! section 5).
//!
//! A value whose push and pop overlap can be pushed and popped in one gap, regardless of the other values. Among the
//! rest, some value must be pushed onto an empty stack and popped when nothing is above it. That is possible if and
//! only if its push and its pop each have a gap in which no value is critical: the stack can be empty there (see
//! `empty_results.rs`), and in between the value is at the bottom. The algorithm repeatedly eliminates such a value,
//! which lowers the count of critical values in its gaps. The history is legal if and only if all values can be
//! eliminated; otherwise none of the remaining values can be at the bottom.
//!
//! The gaps between two consecutive endpoints of critical ranges are equivalent, and form a *class*. The count of each
//! class falls to zero once, and each push or pop is processed once, when the first of its classes reaches zero.
//!
//! **Pops with unknown results** are treated like polls with unknown results: see `priority.rs`.

use std::collections::{BTreeSet, HashMap};

use super::decision::{Decision, Found};
use super::empty_results::{empty, false_empty, overlapping};
use super::facts::{Facts, take};
use super::layers::{Layers, Ranges};
use super::object::{NEVER, Object};

pub(crate) fn judge(facts: &Facts, object: &Object) -> Decision {
    let found = violation(facts, object);
    let legal = if facts.peeks.is_empty() { Decision::Legal } else { Decision::Unsure };
    if found.is_none() {
        return legal;
    }
    let relaxed = facts.all_taken();
    if let Some(found) = relaxed.as_ref().map_or(found, |relaxed| violation(relaxed, object)) {
        return Decision::Illegal(found);
    }
    if are_enough(facts, object) { legal } else { Decision::Unsure }
}

/// Finds a violation, assuming that removals with unknown results took nothing.
fn violation(facts: &Facts, object: &Object) -> Option<Found> {
    let untaken = Facts { lost: Vec::new(), ..facts.clone() };
    match false_empty(&untaken, object) {
        Some(at) => Some(empty(&untaken, object, at)),
        None => smallest_run(&irreducible(facts)).map(Found::values),
    }
}

/// The values in the smallest run that [`irreducible`] found. The values of any one run are illegal by themselves.
fn smallest_run(bottomless: &[(u32, u32)]) -> Option<Vec<u32>> {
    let mut sizes: HashMap<u32, usize> = HashMap::new();
    bottomless.iter().for_each(|(run, _)| *sizes.entry(*run).or_default() += 1);
    let (smallest, _) = sizes.into_iter().min_by_key(|&(run, size)| (size, run))?;
    Some(bottomless.iter().filter(|(run, _)| *run == smallest).map(|&(_, value)| value).collect())
}

/// The values that cannot be eliminated, as `(run, value)`. A run is a stretch of gaps in each of which one of these
/// values is critical.
fn irreducible(facts: &Facts) -> Vec<(u32, u32)> {
    let critical = || (0u32..).zip(&facts.spans).filter(|(_, span)| span.critical());
    let last_gap = facts.end as usize + 1;
    let mut change = vec![0i8; last_gap + 1];
    for (_, span) in critical() {
        change[span.inserted as usize] = 1;
        change[span.removing as usize] = 1;
    }
    let mut classes: Vec<u32> = Vec::with_capacity(change.len());
    for &change in &change {
        classes.push(classes.last().copied().unwrap_or(0) + change as u32);
    }
    drop(change);
    let class = |gap: u32| classes[gap as usize];
    let mut counts = vec![0i32; class(last_gap as u32) as usize + 2];
    // For each push and pop: its first class, its last class and its value.
    let mut ranges: Vec<(u32, u32, u32)> = Vec::new();
    for (value, span) in critical() {
        counts[class(span.inserted) as usize] += 1;
        counts[class(span.removing) as usize] -= 1;
        ranges.push((class(span.inserting), class(span.inserted - 1), value));
        ranges.push((class(span.removing), class(span.removed - 1), value));
    }
    let mut sum = 0;
    for count in &mut counts {
        sum += *count;
        *count = sum;
    }
    counts.pop();
    ranges.sort_unstable();
    let mut layers = Layers::new(&counts);
    let mut open = Ranges::new(ranges.iter().map(|r| r.0).collect(), ranges.iter().map(|r| r.1));
    let mut ends_left = vec![2u8; facts.spans.len()];
    let mut bare = vec![false; counts.len()];
    while let Some(class_bare) = layers.next_bare() {
        bare[class_bare] = true;
        while let Some(at) = open.take(class_bare as u32) {
            let value = ranges[at].2 as usize;
            ends_left[value] -= 1;
            if ends_left[value] == 0 {
                let span = &facts.spans[value];
                layers.lower(class(span.inserted) as usize, class(span.removing) as usize);
            }
        }
    }
    let mut run_of: Vec<u32> = Vec::with_capacity(bare.len());
    for &bare in &bare {
        run_of.push(run_of.last().copied().unwrap_or(0) + u32::from(bare));
    }
    let stuck = critical().filter(|&(value, _)| ends_left[value as usize] > 0);
    stuck.map(|(value, span)| (run_of[class(span.inserted) as usize], value)).collect()
}

/// Whether a greedy assignment of leftover values to pops with unknown results makes the history legal. Values with a
/// deadline are assigned first, most urgent first. Then values that still block an operation are assigned, until none
/// is left or no pop can take one.
fn are_enough(facts: &Facts, object: &Object) -> bool {
    let mut taken = Facts { lost: Vec::new(), ..facts.clone() };
    let mut lost: BTreeSet<(u32, usize)> = facts.lost.iter().copied().zip(0..).collect();
    let mut urgent = deadlines(facts, object);
    loop {
        let before = lost.len();
        for &(deadline, _, value) in &urgent {
            let span = &mut taken.spans[value as usize];
            if let Some(pop) = take(&mut lost, [span.inserted].into_iter(), deadline - 1) {
                (span.removing, span.removed) = (pop[0], facts.end + 1);
            }
        }
        if lost.len() == before {
            return violation(&taken, object).is_none();
        }
        let (deadline, in_the_way) = match false_empty(&taken, object) {
            Some(at) => {
                let op = object.ops[at as usize];
                (op.end, overlapping(&taken, op.start, op.end - 1, |_, _| true))
            }
            None => (NEVER, irreducible(&taken).into_iter().map(|(_, value)| value).collect()),
        };
        if in_the_way.is_empty() {
            return true;
        }
        let left = in_the_way.into_iter().filter(|&value| taken.left(&taken.spans[value as usize]));
        urgent = left.map(|value| (deadline, taken.spans[value as usize].inserted, value)).collect();
        urgent.sort_unstable();
    }
}

/// The deadlines by which leftover values must be popped, because they are above a value that was popped or precede an
/// "empty" result. Sorted by deadline, with the most recently pushed value first among equals.
fn deadlines(facts: &Facts, object: &Object) -> Vec<(u32, u32, u32)> {
    const NONE: u32 = u32::MAX;
    let mut left: Vec<u32> = (0..).zip(&facts.spans).filter(|(_, s)| facts.left(s)).map(|(v, _)| v).collect();
    left.sort_by_cached_key(|&value| u32::MAX - facts.spans[value as usize].inserted);
    let mut popped: Vec<u32> =
        (0..).zip(&facts.spans).filter(|(_, s)| s.critical() && !facts.left(s)).map(|(v, _)| v).collect();
    popped.sort_by_cached_key(|&value| u32::MAX - facts.spans[value as usize].removing);
    let mut empties = facts.empties.iter().rev().map(|&at| object.ops[at as usize]).peekable();
    let (mut popped, mut first_empty) = (popped.into_iter().peekable(), NONE);
    // A Fenwick tree that gives, for each gap, the earliest end of a pop among the values pushed by then.
    let mut ends = vec![NONE; facts.end as usize + 2];
    let mut deadlines = Vec::new();
    for value in left {
        let span = &facts.spans[value as usize];
        while let Some(other) = popped.next_if(|&other| facts.spans[other as usize].removing > span.inserted)
        {
            let other = &facts.spans[other as usize];
            let mut at = other.inserted as usize + 1;
            while at < ends.len() {
                ends[at] = ends[at].min(other.removed);
                at += at & at.wrapping_neg();
            }
        }
        while let Some(op) = empties.next_if(|op| op.start >= span.inserted) {
            first_empty = first_empty.min(op.end);
        }
        let (mut at, mut deadline) = (span.inserting as usize + 1, first_empty);
        while at > 0 {
            deadline = deadline.min(ends[at]);
            at &= at - 1;
        }
        if deadline != NONE {
            deadlines.push((deadline, u32::MAX - span.inserted, value));
        }
    }
    deadlines.sort_unstable();
    deadlines
}
