//! A shard: values, locks and prepared transactions.

use super::{Message, Txn, Values};
use crate::catalog::BugKind;
use crate::parts::{Core, Kept};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};

/// A transaction at a shard.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Part {
    txn: Txn,
    keys: Vec<String>,
    /// The changed values, once the transaction has prepared. They stay on disk until the decision arrives.
    prepared: Option<Values>,
    #[serde(skip)]
    since_ms: u64,
}

#[derive(Debug)]
pub(super) struct Shard {
    store: Values,
    parts: BTreeMap<Txn, Part>,
    /// The transaction that holds the lock on each key.
    locks: BTreeMap<String, Txn>,
    /// The most recently finished transactions, so that a delayed `Lock` does not lock their keys again.
    ended: VecDeque<Txn>,
}

/// How many ended transactions a shard remembers.
const ENDED_MAX: usize = 256;

/// The storage key of a prepared transaction.
fn name((node, number): &Txn) -> String {
    format!("prepared/{node}/{number}")
}

impl Shard {
    pub(super) fn new(core: &Core, kept: &Kept) -> Shard {
        let (parts, locks, ended) = (BTreeMap::new(), BTreeMap::new(), VecDeque::new());
        let mut shard = Shard { store: kept.all("key/"), parts, locks, ended };
        // Transactions that prepared before a restart keep their locks.
        for part in kept.all::<Part>("prepared/").into_values() {
            shard.locks.extend(part.keys.iter().map(|key| (key.clone(), part.txn.clone())));
            shard.parts.insert(part.txn.clone(), Part { since_ms: core.now.ms, ..part });
        }
        shard
    }

    /// Locks all keys, or none.
    pub(super) fn lock(&mut self, core: &Core, txn: &Txn, keys: &[String]) -> Option<Values> {
        let is_taken = |key| self.locks.get(key).is_some_and(|holder| holder != txn);
        if self.ended.contains(txn) || keys.iter().any(is_taken) {
            return None;
        }
        self.locks.extend(keys.iter().map(|key| (key.clone(), txn.clone())));
        let (txn, keys) = (txn.clone(), keys.to_vec());
        let values =
            keys.iter().map(|key| (key.clone(), self.store.get(key).cloned().unwrap_or(Value::Null)));
        let values = values.collect();
        self.parts.entry(txn.clone()).or_insert(Part { txn, keys, prepared: None, since_ms: core.now.ms });
        Some(values)
    }

    /// Persists the new values. Returns `false` if the locks were lost, because the node restarted or aborted the
    /// transaction.
    pub(super) fn prepare(&mut self, core: &mut Core, txn: &Txn, read: &Values, mut values: Values) -> bool {
        let Some(part) = self.parts.get_mut(txn) else { return false };
        if part.prepared.is_none() {
            // The locks may have been released and then taken again by a duplicate `Lock`, with another transaction's
            // write in between. Broken under the bug: the old values are then written back.
            let is_current =
                read.iter().all(|(key, value)| self.store.get(key).unwrap_or(&Value::Null) == value);
            if !is_current && !core.has(BugKind::LockTakenTwice) {
                return false;
            }
            values.retain(|key, value| self.store.get(key).unwrap_or(&Value::Null) != value);
            let changes = !values.is_empty();
            part.prepared = Some(values);
            part.since_ms = core.now.ms;
            if changes {
                core.keep(&name(txn), part);
            }
        }
        true
    }

    /// Makes the new values visible if the transaction is committed, and frees its keys.
    pub(super) fn finish(&mut self, core: &mut Core, txn: &Txn, commits: bool) {
        // Remember the transaction, so that a delayed `Lock` is refused. Under the bug the shard forgets it at once; a
        // correct shard forgets it only after a restart or under heavy load.
        if !self.ended.contains(txn) && !core.has(BugKind::LockTakenTwice) {
            self.ended.push_back(txn.clone());
            if self.ended.len() > ENDED_MAX {
                self.ended.pop_front();
            }
        }
        let Some(part) = self.parts.remove(txn) else { return };
        self.locks.retain(|_, holder| holder != txn);
        let Some(values) = part.prepared.filter(|values| !values.is_empty()) else { return };
        for (key, value) in values.into_iter().filter(|_| commits) {
            core.keep(&format!("key/{key}"), &value);
            self.store.insert(key, value);
        }
        core.keep(&name(txn), &Value::Null);
    }

    /// Handles timeouts. An unprepared transaction is aborted. For a prepared one the shard must ask the coordinator
    /// or, with three phases, its own node, which asks all voters.
    pub(super) fn tick(&mut self, core: &mut Core, three: bool) {
        let (now, limit) = (core.now.ms, core.setup.election_timeout_ms);
        let late: Vec<Part> =
            self.parts.values().filter(|part| now >= part.since_ms + limit).cloned().collect();
        for part in late {
            if part.prepared.is_none() || core.has(BugKind::ShardDecidesAlone) {
                // Broken under the bug: the coordinator may have committed it.
                self.finish(core, &part.txn, false);
                continue;
            }
            let whom = if three { core.me().to_owned() } else { part.txn.0.clone() };
            core.send(&whom, &Message::Ask(part.txn.clone()));
            if let Some(part) = self.parts.get_mut(&part.txn) {
                part.since_ms = now;
            }
        }
    }

    /// Whether no transaction has a lock.
    pub(super) fn is_settled(&self) -> bool {
        self.parts.is_empty()
    }
}
