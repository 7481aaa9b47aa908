//! Finds the time from which actions no longer succeeded, and the faults of that time.

use std::collections::{BTreeSet, HashMap};

use squall_history::RemoteCall;
use squall_history::node_names::service;

use super::relate::Relation;
use super::suspects::{NEAR_NS, involves};
use crate::CallFault;
use crate::store::traces::{Suspect, Suspicion};

/// The first failures may be due to passing faults, so the cause is sought until this many actions have failed. Fewer
/// failures in a row are no outage.
const FAILURES: usize = 3;

/// The time at the end of a run in which the actions of one name only failed.
pub(super) struct Outage {
    /// The start of their last success.
    from_ns: i64,
    /// The actions that failed since. There are at least [`FAILURES`].
    failed: Vec<usize>,
}

impl Outage {
    pub(super) fn first_failure(&self) -> usize {
        self.failed[0]
    }
}

/// Whether a fault came at this call or at its commit, whose name lists the changes.
fn concerns(fault: &CallFault, call: &RemoteCall) -> bool {
    service(&fault.callee) == call.to && format!("{} ", fault.call).contains(&format!(" {} ", call.name))
}

impl Relation<'_> {
    /// The outage of the action that has failed for the longest time, after it had worked.
    pub(super) fn outage(&self) -> Option<Outage> {
        let mut by_name = HashMap::new();
        for (at, action) in self.actions.iter().enumerate() {
            if action.is_ok {
                by_name.insert(action.name, Outage { from_ns: action.start_ns, failed: Vec::new() });
            } else if let Some(outage) = by_name.get_mut(action.name) {
                outage.failed.push(at);
            }
        }
        by_name.into_values().filter(|it| it.failed.len() >= FAILURES).min_by_key(Outage::first_failure)
    }

    /// The calls that after the last fault get a kind of reply which they never got before the outage. A lock that was
    /// left behind, for example, makes the call fail that takes it.
    fn answered_differently(&self, outage: &Outage, faults: &[CallFault]) -> Vec<&RemoteCall> {
        let last_ns = faults.iter().map(|fault| fault.time_ns as i64).fold(outage.from_ns, i64::max);
        let (mut usual, mut changed) = (HashMap::<usize, BTreeSet<&str>>::new(), BTreeSet::new());
        for call in self.log.calls.iter().filter(|call| call.arm.is_none()) {
            // The other words may count rows or elements.
            let Some(status) = call.status.split_whitespace().next() else { continue };
            if call.start_ns < outage.from_ns {
                usual.entry(call.kind).or_default().insert(status);
            } else if call.start_ns > last_ns && usual.get(&call.kind).is_some_and(|it| !it.contains(status))
            {
                changed.insert(call.kind);
            }
        }
        changed.into_iter().map(|kind| &self.log.kinds[kind].0).filter(|kind| !kind.is_of_test).collect()
    }

    /// The faults around the start of an outage that was reported at `broken_ns`. Those of a service that the actions
    /// no longer reach are the likeliest, then those at a call that has been answered differently since, and then those
    /// before the first failure. None is more than near, since any fault may fail the action that it hits.
    pub(super) fn suspects_of_outage(
        &self,
        outage: &Outage,
        faults: &[CallFault],
        broken_ns: u64,
    ) -> Vec<Suspect> {
        let (first, certain) = (&self.actions[outage.first_failure()], outage.failed[FAILURES - 1]);
        let unreached = self.unreached(certain, &self.trace(certain));
        let times = outage.from_ns - NEAR_NS..=self.actions[certain].end_ns;
        let mut near = Vec::from_iter(faults.iter().filter(|fault| times.contains(&(fault.time_ns as i64))));
        let changed = self.answered_differently(outage, faults);
        near.sort_by_cached_key(|fault| {
            let is_between = (outage.from_ns..=first.end_ns).contains(&(fault.time_ns as i64));
            let is_changed = changed.iter().any(|call| concerns(fault, call));
            (
                !involves(fault, &unreached),
                !is_changed,
                !is_between,
                first.start_ns.abs_diff(fault.time_ns as i64),
            )
        });
        let suspect = |(fault, rank): (&CallFault, u32)| Suspect {
            broken_ns,
            arm: fault.arm,
            suspicion: Suspicion::Near,
            action: Some(first.number),
            rank,
            stage: String::new(),
            is_unnamed: false,
        };
        near.into_iter().zip(0..).map(suspect).collect()
    }
}
