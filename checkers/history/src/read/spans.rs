//! Operations that were recorded whole, with their two times, as events.

/// The events of operations from their first to their last time, in order: the time, the number of the operation, and
/// whether it was invoked then. Of events at one time completions come first, then operations without length, each
/// whole, then invocations.
pub(crate) fn events(
    spans: impl ExactSizeIterator<Item = (u64, u64)>,
) -> impl Iterator<Item = (u64, u32, bool)> {
    let mut events: Vec<(u64, u8, u32)> = Vec::with_capacity(2 * spans.len());
    for (n, (start, end)) in (0..).zip(spans) {
        // An invocation has an odd rank.
        let (invoked, completed) = if start == end { (1, 2) } else { (3, 0) };
        events.extend([(start, invoked, n), (end, completed, n)]);
    }
    events.sort_unstable();
    events.into_iter().map(|(time_ns, rank, n)| (time_ns, n, rank % 2 == 1))
}
