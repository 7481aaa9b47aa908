//! The time intervals in which faults were active.

use std::collections::HashMap;

use squall_history::Fault;

/// Sorted, disjoint time intervals.
#[derive(Debug, Default)]
pub(super) struct Spans(Vec<(u64, u64)>);

impl Spans {
    /// The union of the intervals of the `wanted` faults, ignoring failed ones. `bands` must be sorted by start.
    pub(super) fn of(bands: &[Fault], wanted: impl Fn(&Fault) -> bool) -> Spans {
        let mut spans: Vec<(u64, u64)> = Vec::new();
        for band in bands.iter().filter(|band| !band.failed && wanted(band)) {
            match spans.last_mut() {
                Some(last) if band.start_ns <= last.1 => last.1 = last.1.max(band.end_ns),
                _ => spans.push((band.start_ns, band.end_ns)),
            }
        }
        Spans(spans)
    }

    pub(super) fn overlap(&self, start_ns: u64, end_ns: u64) -> bool {
        let at = self.0.partition_point(|span| span.1 < start_ns);
        self.0.get(at).is_some_and(|span| span.0 <= end_ns)
    }

    /// For an operation that outlasted spans, the longest time that it waited within one before the healing began.
    /// `healings` maps the end time of each healing, which is also the end of its span, to its start time.
    pub(super) fn outlasted_ns(&self, start_ns: u64, end_ns: u64, healings: &HashMap<u64, u64>) -> u64 {
        let at = self.0.partition_point(|span| span.1 < start_ns);
        let spans = self.0[at..].iter().map(|&(from, to)| (from, healings.get(&to).copied().unwrap_or(to)));
        let outlasted = spans.take_while(|&(_, to)| to < end_ns);
        outlasted.map(|(from, to)| to.saturating_sub(from.max(start_ns))).max().unwrap_or(0)
    }

    /// How much of the given interval the spans cover.
    pub(super) fn covered_ns(&self, start_ns: u64, end_ns: u64) -> u64 {
        let at = self.0.partition_point(|span| span.1 < start_ns);
        let met = self.0[at..].iter().take_while(|span| span.0 < end_ns);
        met.map(|&(from, to)| to.min(end_ns).saturating_sub(from.max(start_ns))).sum()
    }

    pub(super) fn length_ns(&self) -> u64 {
        self.0.iter().map(|(start, end)| end - start).sum()
    }
}
