//! The spans of faults as blame sees them.

use squall_history::{Fault, FaultEvent, faults};

/// The faults of a journal in the order of their intents, at which they start. A fault may act from then on, whereas a
/// restart, for one, counts as injected only once the node answers.
pub(crate) fn faults_from_intent(journal: &[FaultEvent], end_ns: u64) -> Vec<Fault> {
    let mut spans = faults(journal, end_ns);
    for fault in &mut spans {
        let intent = journal.iter().find(|event| event.id == fault.id);
        fault.start_ns = intent.map_or(fault.start_ns, |intent| intent.time_ns);
    }
    spans.sort_by_key(|fault| fault.start_ns);
    spans
}
