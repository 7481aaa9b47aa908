//! Queues whose values are distinct, in linear time.
//!
//! Without "empty" results and crashes, a history is illegal if and only if a value was dequeued twice, without being
//! enqueued, or before it was enqueued, or if two values show a *FIFO violation*: `x` was enqueued before `y`, and `y`
//! was dequeued before `x` or `x` never was (Henzinger, Sezgin & Vafeiadis, "Aspect-oriented linearizability proofs",
//! CONCUR 2013; Bouajjani, Emmi, Enea & Hamza, ICALP 2015). One sweep finds FIFO violations: among the values enqueued
//! before `y`, only the one whose dequeue began last matters.
//!
//! **Removals with unknown results.** Such a removal that began at `c` may take any leftover value (one that no other
//! dequeue returned) at any time after `c`. A leftover value has a deadline: the end of the first dequeue among values
//! enqueued after it. Nothing else constrains it, because a dequeue that never returns precedes nothing. A removal that
//! began at `c` can meet any deadline after `c`. So, by Hall's theorem, there are enough removals if and only if, for
//! every time `T`, there are no more deadlines than removals before `T`.
//!
//! **With "empty" results as well.** An "empty" result in gap `g` imposes the deadline `g` on all leftover values
//! enqueued by `g`. That requires as many removals before `g`, which is also sufficient. Deadlines grow in enqueue
//! order, so if a value enqueued after `g` has a deadline before some `T`, so do all values enqueued before `g`, and
//! the count at `T` is the same as without the empty result. If there is no such value, the count is the same as at
//! `g`.

use super::decision::{Decision, Found};
use super::empty_results::{empty, false_empty};
use super::facts::Facts;
use super::object::{Effect, NEVER, Object};

pub(crate) fn judge(facts: &Facts, object: &Object) -> Decision {
    if let Some(at) = false_empty(facts, object) {
        return Decision::Illegal(empty(facts, object, at));
    }
    if let Some((first, second)) = overtaken(facts, object) {
        return Decision::Illegal(Found::values([first, second]));
    }
    if let Some(values) = too_few_removals(facts, object) {
        return Decision::Illegal(Found::values(values));
    }
    if facts.peeks.is_empty() { Decision::Legal } else { Decision::Unsure }
}

/// Finds two values such that the first was enqueued before the second, but dequeued after it or never.
fn overtaken(facts: &Facts, object: &Object) -> Option<(u32, u32)> {
    let mut enqueued = vec![NEVER; facts.end as usize + 1];
    for (value, span) in (0..).zip(&facts.spans) {
        // Skip values that a removal with an unknown result may have taken: they are checked by their deadlines.
        if span.known() && (facts.lost.is_empty() || !facts.left(span)) {
            enqueued[span.inserted as usize] = value;
        }
    }
    let (mut at, mut latest, mut first) = (0, 0, 0);
    for op in object.ops.iter().filter(|op| op.act == Effect::Insert) {
        while at < op.start {
            if let Some(span) = facts.spans.get(enqueued[at as usize] as usize)
                && span.removing > latest
            {
                (latest, first) = (span.removing, enqueued[at as usize]);
            }
            at += 1;
        }
        let span = &facts.spans[op.value as usize];
        if span.known() && latest > span.removed {
            return Some((first, op.value));
        }
    }
    None
}

/// Finds leftover values that had to be dequeued by some time and that outnumber the removals with unknown results
/// begun by then. Returns them together with the values that overtook them.
fn too_few_removals(facts: &Facts, object: &Object) -> Option<Vec<u32>> {
    if facts.lost.is_empty() {
        return None;
    }
    let mut left: Vec<u32> = (0..).zip(&facts.spans).filter(|(_, s)| facts.left(s)).map(|(v, _)| v).collect();
    left.sort_by_cached_key(|&value| u32::MAX - facts.spans[value as usize].inserted);
    let mut later = object.ops.iter().rev().filter(|op| op.act == Effect::Insert).peekable();
    // The value that was dequeued first among those enqueued after the current value.
    let mut first: Option<u32> = None;
    let mut deadlines: Vec<(u32, u32, u32)> = Vec::new();
    for value in left {
        while let Some(op) = later.next_if(|op| op.start > facts.spans[value as usize].inserted) {
            let span = &facts.spans[op.value as usize];
            let earlier = first.is_none_or(|first| span.removed < facts.spans[first as usize].removed);
            if span.known() && !facts.left(span) && earlier {
                first = Some(op.value);
            }
        }
        deadlines.extend(first.map(|first| (facts.spans[first as usize].removed, value, first)));
    }
    deadlines.sort_unstable();
    let began = |deadline: u32| facts.lost.partition_point(|&start| start < deadline);
    let late = (0..deadlines.len()).find(|&at| began(deadlines[at].0) <= at)?;
    Some(deadlines[..=late].iter().flat_map(|&(_, value, first)| [value, first]).collect())
}
