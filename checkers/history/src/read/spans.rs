//! Turns operations that were recorded with a start and an end time into events.

/// The sorted events of these operations, as (time, operation number, is an invocation). At equal times completions
/// come first, then the invocations and completions of zero-duration operations, then the other invocations.
pub(crate) fn events(
    spans: impl ExactSizeIterator<Item = (u64, u64)>,
) -> impl Iterator<Item = (u64, u32, bool)> {
    let mut events: Vec<(u64, u8, u32)> = Vec::with_capacity(2 * spans.len());
    for (n, (start, end)) in (0..).zip(spans) {
        // These ranks order events with equal times. Invocations have odd ranks, and completions even ones.
        let (invoked, completed) = if start == end { (1, 2) } else { (3, 0) };
        events.extend([(start, invoked, n), (end, completed, n)]);
    }
    events.sort_unstable();
    events.into_iter().map(|(time_ns, rank, n)| (time_ns, n, rank % 2 == 1))
}
