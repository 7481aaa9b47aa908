//! Finds the faults in and near the trace of an action.

use std::collections::BTreeSet;

use squall_history::exchanges::Exchange;
use squall_history::node_names::service;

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
            let (stage, action) = (self.stage(action, &trace, fault), Some(self.actions[action].number));
            Some(Suspect { broken_ns, arm: fault.arm, suspicion, action, stage })
        };
        faults.iter().filter(|fault| fault.time_ns <= broken_ns).filter_map(suspect).collect()
    }

    /// See [`Suspect::stage`]. Other services work on the action at the same time, so the changes of those that had to
    /// handle the fault count first.
    fn stage(&self, action: usize, trace: &[(&Exchange, Basis)], fault: &CallFault) -> String {
        let calls =
            trace.iter().filter(|(call, basis)| *basis > Basis::Overlap && !self.kind(call).is_of_test);
        let (calls, time_ns) = (calls.map(|(call, _)| (call, self.kind(call))), fault.time_ns as i64);
        let mut involved = BTreeSet::from([service(&fault.caller)]);
        for (_, kind) in calls.clone().rev().filter(|(_, kind)| !kind.is_pushed && !fault.is_pushed) {
            involved.extend(involved.contains(&*kind.to).then_some(&*kind.from));
        }
        involved.insert(service(&fault.callee));
        let is_store = |name: &String| calls.clone().all(|(_, kind)| kind.is_pushed || kind.from != *name);
        let changes = calls.clone().filter(|(call, _)| call.commits && call.end_ns.is_some());
        let (before, after): (Vec<_>, Vec<_>) = changes.partition(|(call, _)| call.end_ns <= Some(time_ns));
        let last = before
            .iter()
            .max_by_key(|(call, kind)| (involved.contains(&*kind.from), is_store(&kind.to), call.end_ns));
        let goes_on = after.iter().any(|(call, kind)| {
            let is_new = before.iter().all(|(_, earlier)| earlier.name != kind.name);
            call.start_ns > time_ns && involved.contains(&*kind.from) && is_new
        });
        let last = last.map_or(self.actions[action].name.to_owned(), |(_, kind)| kind.key());
        format!("{} after {last}", if goes_on { "goes on" } else { "stops" })
    }
}
