//! Finds the faults in and near the trace of an action.

use std::collections::{BTreeSet, HashMap};

use squall_history::Fault;
use squall_history::exchanges::Exchange;
use squall_history::node_names::service;

use super::relate::{Action, Owners, Relation};
use crate::CallFault;
use crate::calls::Act;
use crate::store::traces::{Basis, Suspect, Suspicion};

/// A fault is near an action if it comes within this time of a call that its node has made or answered for it.
pub(super) const NEAR_NS: i64 = 500_000_000;

/// A service may miss the work that arrives within this time of its fault, as while it reconnects to a queue.
const MISSED_NS: u64 = 1_000_000_000;

/// Whether a fault acts on its call alone, and not on a node.
fn breaks_call(fault: &CallFault) -> bool {
    !matches!(fault.effect(), Act::Kill | Act::Pause | Act::Other)
}

/// Whether a fault came at a call from or to one of these services.
pub(super) fn involves(fault: &CallFault, services: &BTreeSet<&str>) -> bool {
    [&fault.caller, &fault.callee].iter().any(|node| services.contains(service(node)))
}

/// The time between an action's end and a fault of a service that should have gone on with it.
fn missed_by(action: &Action<'_>, fault: &CallFault, unreached: &BTreeSet<&str>) -> Option<u64> {
    Some(action.end_ns.abs_diff(fault.time_ns as i64))
        .filter(|&ns| ns < MISSED_NS && involves(fault, unreached))
}

impl Relation<'_> {
    /// The suspects among the faults, for the rule that was broken at `broken_ns` and names this action. None
    /// gets more than the `most` suspicion. `healed_ns` has the ends of the faults by their ids.
    pub(super) fn suspects(
        &self,
        action: usize,
        faults: &[CallFault],
        healed_ns: &HashMap<u64, u64>,
        broken_ns: u64,
        most: Suspicion,
    ) -> Vec<Suspect> {
        let trace = self.trace(action);
        let unreached =
            if self.actions[action].is_ok { self.unreached(action, &trace) } else { BTreeSet::new() };
        let suspect = |(fault, rank): (&CallFault, u32)| {
            // A node that is down or paused affects the actions that need it meanwhile, and those that it meets next.
            let back_ns = healed_ns.get(&fault.id).filter(|_| !breaks_call(fault));
            let until_ns = back_ns.map_or(fault.time_ns, |ns| ns + NEAR_NS as u64);
            let is_near =
                |(call, _): &(&Exchange, _)| self.is_near(call, &fault.nodes, fault.time_ns, until_ns);
            let suspicion = match trace.iter().find(|(call, _)| call.arm == Some(fault.arm)) {
                Some((_, basis)) if *basis > Basis::Overlap => Suspicion::InTrace,
                Some(_) => Suspicion::Near,
                None => (trace.iter().any(is_near)
                    || self.hits_batch(action, fault)
                    || missed_by(&self.actions[action], fault, &unreached).is_some())
                .then_some(Suspicion::Near)?,
            };
            let (stage, action) = (self.stage(action, &trace, fault), Some(self.actions[action].number));
            Some(Suspect {
                broken_ns,
                arm: fault.arm,
                suspicion: suspicion.min(most),
                action,
                rank,
                stage,
                is_unnamed: false,
            })
        };
        let mut earlier = Vec::from_iter(faults.iter().filter(|fault| fault.time_ns <= broken_ns));
        earlier.sort_by_cached_key(|fault| self.unlikeliness(action, &trace, &unreached, fault));
        earlier.into_iter().zip(0..).filter_map(suspect).collect()
    }

    /// The first of these faults before `broken_ns` that began near the trace of an action, at any time between its
    /// intent and its injection. Its length does not count, since a long fault would be near every action.
    pub(super) fn outage_near<'f>(
        &self,
        action: usize,
        faults: &[&'f Fault],
        injected_ns: &HashMap<u64, u64>,
        broken_ns: u64,
    ) -> Option<&'f Fault> {
        let trace = self.trace(action);
        let mut earlier = faults.iter().copied().filter(|fault| fault.start_ns <= broken_ns);
        earlier.find(|fault| {
            let until_ns = injected_ns[&fault.id];
            trace.iter().any(|(call, _)| self.is_near(call, &fault.nodes, fault.start_ns, until_ns))
        })
    }

    /// Whether a fault that acted between these times hit one of the nodes of a call during it, or soon after.
    fn is_near(&self, call: &Exchange, nodes: &[String], from_ns: u64, until_ns: u64) -> bool {
        call.start_ns <= until_ns as i64
            && (from_ns as i64) < call.end_ns.unwrap_or(call.start_ns) + NEAR_NS
            && self.nodes(call).iter().any(|node| nodes.contains(node))
    }

    /// Whether a fault hit an action that had just shared a call with this one. An error may drop the rest of a batch.
    fn hits_batch(&self, action: usize, fault: &CallFault) -> bool {
        let Some(&hit) = self.by_arm.get(&fault.arm) else { return false };
        let recent =
            (0..hit).rev().take_while(|&at| self.log.calls[at].start_ns + NEAR_NS > fault.time_ns as i64);
        recent.map(|at| &self.owners[at]).any(|Owners { actions, basis }| {
            *basis == Basis::Value
                && actions.contains(&action)
                && !actions.is_disjoint(&self.owners[hit].actions)
        })
    }

    /// Orders the faults. Those that may have kept the action from an `unreached` service come first.
    ///
    /// Of the others, a broken call of another action is the least likely, and then a request that was simply made
    /// again, and then a kill before the action began. The last fault before the action's end is the likeliest if it
    /// has failed, or may have ignored that error; else one that leaves a doubt.
    fn unlikeliness(
        &self,
        action: usize,
        trace: &[(&Exchange, Basis)],
        unreached: &BTreeSet<&str>,
        fault: &CallFault,
    ) -> impl Ord + use<> {
        let hit = self.by_arm.get(&fault.arm).filter(|_| breaks_call(fault));
        let hit = hit.map(|&at| (&self.log.calls[at], &self.owners[at]));
        let is_of_others = hit.is_some_and(|(_, it)| !it.actions.is_empty() && !it.actions.contains(&action))
            && !self.hits_batch(action, fault);
        let is_repeated = hit.is_some_and(|(hit, _)| {
            let mut own = trace.iter().filter(|(_, basis)| *basis > Basis::Overlap);
            !fault.is_at_reply() && own.any(|(call, _)| call.kind == hit.kind && call.start_ns > hit.start_ns)
        });
        let is_own = hit.is_some_and(|(_, it)| it.actions.contains(&action));
        let action = &self.actions[action];
        let before_end =
            (action.end_ns as u64).checked_sub(fault.time_ns).filter(|_| !action.is_ok || is_own);
        let is_in_trace = trace.iter().any(|(call, _)| call.arm == Some(fault.arm));
        let missed_ns = missed_by(action, fault, unreached).filter(|_| !is_in_trace).unwrap_or(u64::MAX);
        (
            // A store that is killed may lose the work before anybody can go on with it.
            if fault.is_on_others() && !unreached.is_empty() { 0 } else { missed_ns },
            is_of_others,
            is_repeated,
            (fault.time_ns as i64) < action.start_ns && fault.effect() != Act::Pause,
            !fault.is_on_others(),
            before_end.unwrap_or(u64::MAX),
            !fault.is_at_reply(),
        )
    }

    /// See [`Suspect::stage`]. Other services work on the action at the same time, so the changes of those that had to
    /// handle the fault count first.
    fn stage(&self, action: usize, trace: &[(&Exchange, Basis)], fault: &CallFault) -> String {
        let Action { name, is_ok, end_ns, .. } = self.actions[action];
        // An action that is not atomic leaves a part of its work behind wherever it is cut off.
        if !is_ok && fault.time_ns as i64 <= end_ns {
            return format!("{name} fails");
        }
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
        let last = last.map_or(name.to_owned(), |(_, kind)| kind.key());
        format!("{} after {last}", if goes_on { "goes on" } else { "stops" })
    }
}
