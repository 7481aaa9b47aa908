//! The number of messages per operation, in a run whose target counts messages. It never changes a verdict.

use crate::history::text::{count, thousands};
use crate::{History, Type, Verdict};

/// The name of this part of the verdict, and the `f` of the event that records the message count.
pub(super) const NAME: &str = "messages";

/// A valid verdict with the figures; `None` if the history records no count, or has no operations.
pub(super) fn summarize(history: &History) -> Option<Verdict> {
    let messages = super::recorded(history, NAME, "between_servers")?.as_u64()?;
    let invocations = history.event_counts().filter(|events| events.kind == Type::Invoke);
    let operations: usize = invocations.map(|events| events.count).sum();
    let per_op = (operations > 0).then(|| messages as f64 / operations as f64)?;
    let (all, of) = (thousands(messages as usize), count(operations, "operation"));
    let summary = format!("{per_op:.2} per operation: {all} between servers, {of}");
    Some(Verdict::valid(NAME, summary).stat("between_servers", messages).stat("per_op", per_op))
}
