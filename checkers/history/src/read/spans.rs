//! Turns operations that were recorded with a start and an end time into events.

/// The sorted events of `count` operations, as (time, operation number, is an invocation). `span` gives the start and
/// the end of an operation. At equal times completions come first, then the invocations and completions of
/// zero-duration operations, then the other invocations.
pub(crate) fn events(
    count: usize,
    span: impl Fn(usize) -> (u64, u64),
) -> impl Iterator<Item = (u64, u32, bool)> {
    let key = move |n: u32, invokes: bool| {
        let (start, end) = span(n as usize);
        // These ranks order events with equal times. Invocations have odd ranks, and completions even ones.
        let (time, rank) = if invokes {
            (start, if start == end { 1 } else { 3 })
        } else {
            (end, 2 * u8::from(start == end))
        };
        u128::from(time) << 64 | u128::from(rank) << 32 | u128::from(n)
    };
    let [mut ends, mut starts] = [false, true].map(|invokes| sorted(count, |n| key(n, invokes)).into_iter());
    let (mut start, mut end) = (starts.next().map(|n| key(n, true)), ends.next().map(|n| key(n, false)));
    std::iter::from_fn(move || {
        let event = match start.filter(|&start| end.is_none_or(|end| start < end)) {
            Some(_) => std::mem::replace(&mut start, starts.next().map(|n| key(n, true)))?,
            None => std::mem::replace(&mut end, ends.next().map(|n| key(n, false)))?,
        };
        Some(((event >> 64) as u64, event as u32, event >> 32 & 1 == 1))
    })
}

/// The numbers below `count`, sorted by `key`. Most files are nearly in order, so this tries insertion sort first.
fn sorted(count: usize, key: impl Fn(u32) -> u128) -> Vec<u32> {
    const MOVES_PER_ITEM: usize = 16;
    let mut order: Vec<u32> = (0..count as u32).collect();
    let mut moves = 0;
    for n in 1..count {
        let (own, mut at) = (key(n as u32), n);
        while at > 0 && key(order[at - 1]) > own {
            order[at] = order[at - 1];
            at -= 1;
        }
        order[at] = n as u32;
        moves += n - at;
        if moves > MOVES_PER_ITEM * (n + 1024) {
            order.sort_by_cached_key(|&n| key(n));
            break;
        }
    }
    order
}

#[cfg(test)]
mod tests {
    use squall_testkit::Random;

    use super::*;

    #[test]
    fn events_are_sorted_however_far_the_file_is_from_order() {
        let mut rng = Random::of(1);
        for spread in [1, 10, 100_000] {
            let starts = Vec::from_iter((0..2_000).map(|n| (n + rng.below(spread)) as u64));
            let spans = Vec::from_iter(starts.into_iter().map(|start| (start, start + rng.below(4) as u64)));
            let ranked = |(n, &(start, end))| match start == end {
                true => [(start, 1, n), (end, 2, n)],
                false => [(start, 3, n), (end, 0, n)],
            };
            let mut expected = Vec::from_iter((0..).zip(&spans).flat_map(ranked));
            expected.sort_unstable();
            let expected = expected.into_iter().map(|(time, rank, n)| (time, n, rank % 2 == 1));
            assert!(events(spans.len(), |n| spans[n]).eq(expected), "{spread}");
        }
    }
}
