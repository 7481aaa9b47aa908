//! Finds the faults in and near the trace of an action.

use squall_history::exchanges::Exchange;

use super::relate::Relation;
use crate::CallFault;
use crate::store::traces::{Basis, Suspect, Suspicion};

/// A fault is near an action if it comes within this time of a call that its node has made or answered for it.
const NEAR_NS: i64 = 500_000_000;

impl Relation<'_> {
    /// The suspects among the faults, for the rule that was broken at `broken_ns` and names this action.
    pub(super) fn suspects(&self, action: usize, faults: &[CallFault], broken_ns: u64) -> Vec<Suspect> {
        let trace = self.trace(action);
        let suspect = |fault: &CallFault| {
            let time_ns = fault.time_ns as i64;
            let is_near = |(call, _): &(&Exchange, _)| {
                (call.start_ns..call.end_ns.unwrap_or(call.start_ns) + NEAR_NS).contains(&time_ns)
                    && self.nodes(call).iter().any(|node| fault.nodes.contains(node))
            };
            let suspicion = match trace.iter().find(|(call, _)| call.arm == Some(fault.arm)) {
                Some((_, basis)) if *basis > Basis::Overlap => Suspicion::InTrace,
                Some(_) => Suspicion::Near,
                None => trace.iter().any(is_near).then_some(Suspicion::Near)?,
            };
            Some(Suspect { broken_ns, arm: fault.arm, suspicion, stage: self.stage(action, &trace, time_ns) })
        };
        faults.iter().filter(|fault| fault.time_ns <= broken_ns).filter_map(suspect).collect()
    }

    /// See [`Suspect::stage`].
    fn stage(&self, action: usize, trace: &[(&Exchange, Basis)], time_ns: i64) -> String {
        let is_change = |(call, basis): &&(&Exchange, Basis)| {
            call.commits && call.end_ns.is_some() && *basis > Basis::Overlap && !self.kind(call).is_of_test
        };
        let mut changes = trace.iter().filter(is_change).map(|(call, _)| call);
        let last = changes.clone().rfind(|call| call.end_ns <= Some(time_ns));
        let last = last.map_or(self.actions[action].name.to_owned(), |call| self.kind(call).key());
        format!(
            "{} after {last}",
            if changes.any(|call| call.start_ns > time_ns) { "goes on" } else { "stops" }
        )
    }
}
