//! Compares an action with those of its name that succeeded without a fault.

use std::collections::{BTreeMap, BTreeSet};

use squall_history::exchanges::Exchange;

use super::relate::Relation;
use crate::store::traces::Basis;

/// The fewest actions that show which changes are usual.
const PEERS_MIN: usize = 5;

/// One in this many of them may lack a usual change, since a fault can harm more actions than it hits.
const EXCEPTION: usize = 5;

/// The caller, the callee and the name of a call.
type Key<'a> = [&'a str; 3];

/// The changes that one action has made or tried to make.
#[derive(Clone, Default)]
struct Changes<'a> {
    counts: BTreeMap<Key<'a>, usize>,
    has_fault: bool,
}

impl Changes<'_> {
    fn count(&self, key: &Key<'_>) -> usize {
        self.counts.get(key).copied().unwrap_or(0)
    }
}

impl<'a> Relation<'a> {
    fn changes(&self) -> Vec<Changes<'a>> {
        let mut all = vec![Changes::default(); self.actions.len()];
        for (call, owners) in
            self.log.calls.iter().zip(&self.owners).filter(|(_, it)| it.basis > Basis::Overlap)
        {
            let kind = self.kind(call);
            for &action in &owners.actions {
                all[action].has_fault |= call.arm.is_some();
                if call.commits {
                    *all[action].counts.entry([&kind.from, &kind.to, &kind.name]).or_default() += 1;
                }
            }
        }
        all
    }

    fn peers<'c>(&self, action: usize, all: &'c [Changes<'a>]) -> Vec<&'c Changes<'a>> {
        let alike =
            self.actions.iter().zip(all).filter(|(it, _)| it.is_ok && it.name == self.actions[action].name);
        alike.map(|(_, changes)| changes).filter(|changes| !changes.has_fault).collect()
    }

    /// The actions that have succeeded in spite of a fault, but lack a change that nearly all of their peers made.
    pub(super) fn unfinished(&self) -> Vec<usize> {
        let all = self.changes();
        let is_unfinished = |&action: &usize| {
            let peers = self.peers(action, &all);
            let lacks = |key| {
                let exceptions = peers.iter().filter(|peer| peer.count(key) <= all[action].count(key));
                exceptions.count() * EXCEPTION <= peers.len()
            };
            let keys = BTreeSet::from_iter(peers.iter().flat_map(|peer| peer.counts.keys()));
            peers.len() >= PEERS_MIN && keys.into_iter().any(lacks)
        };
        (0..all.len())
            .filter(|&at| all[at].has_fault && self.actions[at].is_ok)
            .filter(is_unfinished)
            .collect()
    }

    /// The services that make changes for the peers of an action, and that its own trace never reaches.
    pub(super) fn unreached(&self, action: usize, trace: &[(&Exchange, Basis)]) -> BTreeSet<&'a str> {
        let all = self.changes();
        let callers = self.peers(action, &all).into_iter().flat_map(|peer| peer.counts.keys());
        let mut callers = BTreeSet::from_iter(callers.map(|&[from, ..]| from));
        callers.retain(|&it| trace.iter().all(|(call, _)| self.kind(call).from != it));
        callers
    }
}
