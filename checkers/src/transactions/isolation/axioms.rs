//! The commit order that read committed and read atomic force: the saturation of AWDIT (PLDI 2025, sections 3 and 4).
//!
//! Both examine pairs of transactions that one reader reads from. The keys that the first wrote and that were read from
//! the second are found by scanning the shorter of the two lists, which bounds the work by O(n^1.5) for n operations.

use super::order::Forced;
use super::plan::{Plan, Read};
use crate::transactions::txn::NONE;
use crate::{Budget, Lease, Spent};

/// The number of nodes between two budget checks.
const CHECK_INTERVAL: usize = 1024;

/// The edges that an axiom forces, and the lease on their memory.
pub(super) struct Saturated<'a> {
    pub(super) forced: Vec<Forced>,
    lease: Lease<'a>,
}

impl<'a> Saturated<'a> {
    pub(super) fn new(budget: &'a Budget) -> Result<Saturated<'a>, Spent> {
        Ok(Saturated { forced: Vec::new(), lease: budget.lease(0)? })
    }

    /// Charges the current memory use to the budget, and checks the time limit.
    pub(super) fn charge(&mut self, budget: &Budget) -> Result<(), Spent> {
        // A vector doubles when it is full: the next step may take twice as much.
        self.lease.resize(2 * self.forced.capacity() * size_of::<Forced>())?;
        budget.ask()
    }
}

/// Read committed: if a transaction reads from `a` and later reads from `b` a key that `a` also wrote, then `a` commits
/// before `b`.
///
/// It is enough to consider the first read from each writer, and the next two writers of every key read after it. The
/// rest follows by transitivity, because successive writers read for one key are ordered too.
pub(super) fn read_committed<'a>(plan: &Plan, budget: &'a Budget) -> Result<Saturated<'a>, Spent> {
    let mut saturated = Saturated::new(budget)?;
    let _lease = budget.lease(plan.nodes() * 12 + plan.keys * 16)?;
    let (mut seen, written) = (vec![NONE; plan.nodes()], written_keys(plan));
    // For each key: the current reader, the writer from which it next reads the key, the next different writer after
    // that, and whether there is such a second writer.
    let mut next = vec![(NONE, NONE, NONE, false); plan.keys];
    // For each read: the filter of the keys that its writer wrote, if this is the first read from that writer.
    let (mut first, mut keys): (Vec<u64>, Vec<u32>) = (Vec::new(), Vec::new());
    for by in 0..plan.nodes() as u32 {
        if (by as usize).is_multiple_of(CHECK_INTERVAL) {
            saturated.charge(budget)?;
        }
        let reads = plan.reads.row(by);
        if reads.len() < 2 {
            continue;
        }
        first.clear();
        keys.clear();
        first.extend(reads.iter().map(|read| match written.get(read.from as usize) {
            Some(&keys) => keys * u64::from(std::mem::replace(&mut seen[read.from as usize], by) != by),
            None => 0,
        }));
        let mut read_later = 0;
        for (&Read { key, from }, &first) in reads.iter().zip(&first).rev() {
            if first & read_later != 0 {
                shared(
                    plan,
                    from,
                    &keys,
                    |key| next[key as usize].0 == by,
                    |key| {
                        let (_, near, far, two) = next[key as usize];
                        if near != from {
                            saturated.forced.push(Forced { from, to: near, by, key });
                        } else if two {
                            saturated.forced.push(Forced { from, to: far, by, key });
                        }
                    },
                );
            }
            read_later |= bit(key);
            let slot = &mut next[key as usize];
            if slot.0 != by {
                keys.push(key);
                *slot = (by, from, NONE, false);
            } else if slot.1 != from {
                *slot = (by, from, slot.1, true);
            }
        }
    }
    saturated.charge(budget)?;
    Ok(saturated)
}

/// Read atomic: if a transaction reads a key from `b`, every other writer of that key that it reads from, or that
/// precedes it in its session, commits before `b`. Each key must be read from one writer only.
pub(super) fn read_atomic<'a>(plan: &Plan, budget: &'a Budget) -> Result<Saturated<'a>, Spent> {
    let mut saturated = Saturated::new(budget)?;
    let _lease = budget.lease(plan.nodes() * 12 + plan.keys * 8)?;
    read_atomic_sessions(plan, &mut saturated, budget)?;
    let (mut seen, written) = (vec![NONE; plan.nodes()], written_keys(plan));
    let mut source = vec![(NONE, NONE); plan.keys];
    let mut keys: Vec<u32> = Vec::new();
    for by in 0..plan.nodes() as u32 {
        if (by as usize).is_multiple_of(CHECK_INTERVAL) {
            saturated.charge(budget)?;
        }
        let reads = plan.reads.row(by);
        if reads.len() < 2 {
            continue;
        }
        keys.clear();
        // The bits of the keys that were read, and the bits that belong to several reads.
        let (mut once, mut twice) = (0, 0);
        for read in reads {
            twice |= once & bit(read.key);
            once |= bit(read.key);
            if std::mem::replace(&mut source[read.key as usize], (by, read.from)).0 != by {
                keys.push(read.key);
            }
        }
        for &Read { from, key } in reads {
            let of_other_reads = once & !bit(key) | twice;
            if written.get(from as usize).is_none_or(|keys| keys & of_other_reads == 0)
                || std::mem::replace(&mut seen[from as usize], by) == by
            {
                continue;
            }
            shared(
                plan,
                from,
                &keys,
                |key| source[key as usize].0 == by,
                |key| {
                    let to = source[key as usize].1;
                    if to != from {
                        saturated.forced.push(Forced { from, to, by, key });
                    }
                },
            );
        }
    }
    saturated.charge(budget)?;
    Ok(saturated)
}

/// Adds the edges that read atomic forces through session order. Only a session's last earlier write to each key
/// matters.
fn read_atomic_sessions(plan: &Plan, saturated: &mut Saturated, budget: &Budget) -> Result<(), Spent> {
    let _lease = budget.lease(plan.nodes() * 9 + plan.keys * 8)?;
    let mut last = vec![(NONE, NONE); plan.keys];
    // Ignore the writes of a node that has no session successor: its outcome may be unknown, so it may take effect
    // later.
    let mut leads = vec![false; plan.nodes()];
    let mut sessions: Vec<(u32, u32)> = Vec::with_capacity(plan.nodes());
    for (node, &before) in (0..).zip(&plan.before) {
        if before != NONE {
            leads[before as usize] = true;
        }
        sessions.push((sessions.get(before as usize).map_or(node, |&(first, _)| first), node));
    }
    sessions.sort_unstable();
    for (n, (session, node)) in sessions.into_iter().enumerate() {
        if n % CHECK_INTERVAL == 0 {
            saturated.charge(budget)?;
        }
        for &Read { key, from: to } in plan.reads.row(node) {
            let (of, from) = last[key as usize];
            if of == session && from != to {
                saturated.forced.push(Forced { from, to, by: node, key });
            }
        }
        if leads[node as usize] {
            plan.writes.row(node).iter().for_each(|&key| last[key as usize] = (session, node));
        }
    }
    Ok(())
}

/// A key's bit in a filter of keys. Two sets of keys are disjoint if their filters are.
fn bit(key: u32) -> u64 {
    1 << (key % u64::BITS)
}

/// The filter of the keys that each node wrote. It saves most lookups of the keys themselves, which miss the cache.
fn written_keys(plan: &Plan) -> Vec<u64> {
    let filter = |node| plan.writes.row(node).iter().fold(0, |all, &key| all | bit(key));
    (0..plan.nodes() as u32).map(filter).collect()
}

/// Visits the keys in `keys` that `writer` wrote. `read` must test membership in `keys`.
#[inline]
fn shared(plan: &Plan, writer: u32, keys: &[u32], read: impl Fn(u32) -> bool, mut visit: impl FnMut(u32)) {
    let written = plan.writes.row(writer);
    if written.len() <= keys.len() {
        written.iter().copied().filter(|&key| read(key)).for_each(&mut visit);
    } else {
        keys.iter().copied().filter(|&key| plan.wrote(writer, key)).for_each(&mut visit);
    }
}
