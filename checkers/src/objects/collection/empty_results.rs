//! The check that "empty" results are possible.

use super::decision::Found;
use super::facts::{Facts, Span};
use super::object::{NEVER, Object};

/// Finds the first operation that returned "empty" although the collection cannot have been empty. That is so if, in
/// every gap that the operation spans, either a value is critical, or there are more never-removed values than the
/// removals with unknown results can have taken by then.
///
/// A collection can be empty in a gap `g` if and only if no value is critical there. Proof: Take a legal order and cut
/// it at `g`. Any value in the collection at the cut has an insertion or a removal that spans `g`. Move such insertions
/// after the cut, and the other values' removals before it, each group in the order in which the collection returns
/// them. Every part stays legal, because it only holds fewer other values than before. Removals with unknown results
/// can serve as such removals if enough of them began before `g`; for queues, this exchange deprives no later removal
/// (see `queue.rs`). So the "empty" operations can be placed in such gaps one by one, and then ignored.
pub(crate) fn false_empty(facts: &Facts, object: &Object) -> Option<u32> {
    if facts.empties.is_empty() {
        return None;
    }
    let last_open = last_open_gaps(facts);
    let full = |&&at: &&u32| {
        let op = object.ops[at as usize];
        let last = last_open[op.end as usize - 1];
        last == NEVER || last < op.start
    };
    facts.empties.iter().find(full).copied()
}

/// The values that prove that the collection was not empty during operation `at`, which returned "empty".
pub(crate) fn empty(facts: &Facts, object: &Object, at: u32) -> Found {
    let op = object.ops[at as usize];
    let last = op.end - 1;
    let known = chain(facts, op.start, last, |_, span| facts.lost.is_empty() || !facts.left(span));
    let values = known.unwrap_or_else(|| overlapping(facts, op.start, last, |_, _| true));
    Found { values, observations: vec![at] }
}

/// For each gap between events, the latest gap at or before it in which the collection can be empty, or [`NEVER`].
fn last_open_gaps(facts: &Facts) -> Vec<u32> {
    let mut change = vec![(0i32, 0i32); facts.end as usize + 1];
    for span in facts.spans.iter().filter(|span| span.critical()) {
        if facts.left(span) {
            change[span.inserted as usize].1 += 1;
        } else {
            change[span.inserted as usize].0 += 1;
            change[span.removing as usize].0 -= 1;
        }
    }
    for &start in &facts.lost {
        change[start as usize].1 -= 1;
    }
    let (mut critical, mut left, mut last) = (0, 0, NEVER);
    let gaps = change.into_iter().enumerate().map(|(gap, (critically, stays))| {
        critical += critically;
        left += stays;
        if critical == 0 && left <= 0 {
            last = gap as u32;
        }
        last
    });
    gaps.collect()
}

/// A smallest set of `wanted` values such that, in each gap from `first` to `last`, one of them must be in the
/// collection (is *critical*).
pub(crate) fn chain(
    facts: &Facts,
    first: u32,
    last: u32,
    wanted: impl Fn(u32, &Span) -> bool,
) -> Option<Vec<u32>> {
    let mut all = overlapping(facts, first, last, wanted);
    all.sort_by_cached_key(|&value| facts.spans[value as usize].inserted);
    let (mut chain, mut at, mut gap) = (Vec::new(), 0, first);
    while gap <= last {
        let mut best: Option<(u32, u32)> = None;
        while let Some(&value) = all.get(at) {
            let span = facts.spans[value as usize];
            if span.inserted > gap {
                break;
            }
            best = best.max(Some((span.removing, value)));
            at += 1;
        }
        let (end, value) = best.filter(|&(end, _)| end > gap)?;
        chain.push(value);
        gap = end;
    }
    Some(chain)
}

/// The `wanted` values that must be in the collection during some gap from `first` to `last`.
pub(crate) fn overlapping(
    facts: &Facts,
    first: u32,
    last: u32,
    wanted: impl Fn(u32, &Span) -> bool,
) -> Vec<u32> {
    let among = |(value, span): &(u32, &Span)| {
        span.critical() && span.inserted <= last && span.removing > first && wanted(*value, span)
    };
    (0..).zip(&facts.spans).filter(among).map(|(value, _)| value).collect()
}
