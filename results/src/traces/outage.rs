//! Finds the time from which actions no longer succeeded, and the faults of that time.

use std::collections::HashMap;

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

    /// The faults around the start of an outage that was reported at `broken_ns`. Those of a service that the actions
    /// no longer reach are the likeliest, and then those before the first failure. None is more than near, since any
    /// fault may fail the action that it hits.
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
        near.sort_by_key(|fault| {
            let is_between = (outage.from_ns..=first.end_ns).contains(&(fault.time_ns as i64));
            (!involves(fault, &unreached), !is_between, first.start_ns.abs_diff(fault.time_ns as i64))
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
