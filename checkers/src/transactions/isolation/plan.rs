//! The *plan*: the reads, writes and predecessors of the committed transactions, in compact numbered form.

use std::collections::HashMap;

use super::IsolationLevel;
use crate::intern::FastBuild;
use crate::transactions::txn::{BadRead, Mop, NONE, Outcome, ReadResolution, Replay, Txns};
use crate::{Budget, Lease, Spent};

/// Rows of items, one for each node.
#[derive(Clone, Debug)]
pub(super) struct Rows<T> {
    starts: Vec<u32>,
    items: Vec<T>,
}

impl<T> Default for Rows<T> {
    fn default() -> Rows<T> {
        Rows { starts: vec![0], items: Vec::new() }
    }
}

impl<T> Rows<T> {
    #[inline]
    pub(super) fn row(&self, node: u32) -> &[T] {
        &self.items[self.starts[node as usize] as usize..self.starts[node as usize + 1] as usize]
    }

    pub(super) fn items(&self) -> &[T] {
        &self.items
    }

    fn push(&mut self, item: T) {
        self.items.push(item);
    }

    fn end_row(&mut self) {
        self.starts.push(self.items.len() as u32);
    }

    fn memory_bytes(&self) -> usize {
        self.starts.capacity() * size_of::<u32>() + self.items.capacity() * size_of::<T>()
    }
}

/// A read of another transaction's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) key: u32,
    /// The node that wrote the value, or `NONE` for the initial value.
    pub(super) from: u32,
}

/// The committed transactions, as nodes in order of invocation.
#[derive(Clone, Debug, Default)]
pub(super) struct Plan {
    /// The transaction of each node.
    pub(super) origin: Vec<u32>,
    /// Each node's preceding acknowledged node in its session, or `NONE`. A transaction with an unknown outcome may
    /// take effect after its process's later ones, so it is never a predecessor.
    pub(super) before: Vec<u32>,
    /// Each node's reads of other nodes' writes, in program order.
    pub(super) reads: Rows<Read>,
    /// The keys that each node wrote, ascending.
    pub(super) writes: Rows<u32>,
    pub(super) keys: usize,
    /// Whether sessions are interleaved in the history, so that its order hints at the commit order.
    pub(super) interleaved: bool,
}

impl Plan {
    pub(super) fn nodes(&self) -> usize {
        self.origin.len()
    }

    /// The direct predecessors of `node`: the previous node in its session, and the nodes that it read from.
    pub(super) fn preds(&self, node: u32) -> impl Iterator<Item = u32> + '_ {
        let reads = self.reads.row(node).iter().map(|read| read.from);
        std::iter::once(self.before[node as usize]).chain(reads).filter(|&pred| pred != NONE)
    }

    pub(super) fn wrote(&self, node: u32, key: u32) -> bool {
        self.writes.row(node).binary_search(&key).is_ok()
    }

    /// The plan restricted to `nodes`, which must be ascending. Reads from other nodes are dropped.
    pub(super) fn restrict(&self, nodes: &[u32]) -> Plan {
        let at = |node: u32| nodes.binary_search(&node).map_or(NONE, |at| at as u32);
        let mut plan = Plan { keys: self.keys, interleaved: self.interleaved, ..Plan::default() };
        for &node in nodes {
            let mut before = self.before[node as usize];
            while before != NONE && at(before) == NONE {
                before = self.before[before as usize];
            }
            plan.before.push(at(before));
            plan.origin.push(self.origin[node as usize]);
            for read in self.reads.row(node).iter().filter(|read| read.from == NONE || at(read.from) != NONE)
            {
                plan.reads.push(Read { key: read.key, from: at(read.from) });
            }
            plan.reads.end_row();
            self.writes.row(node).iter().for_each(|&key| plan.writes.push(key));
            plan.writes.end_row();
        }
        plan
    }

    /// The same plan with its nodes numbered by their position in `order`.
    pub(super) fn in_order(&self, order: &[u32]) -> Plan {
        let mut numbers = vec![NONE; order.len()];
        order.iter().zip(0..).for_each(|(&node, number)| numbers[node as usize] = number);
        let number = |node: u32| numbers.get(node as usize).copied().unwrap_or(NONE);
        let mut plan = Plan { keys: self.keys, interleaved: true, ..Plan::default() };
        plan.reads.items.reserve_exact(self.reads.items.len());
        plan.writes.items.reserve_exact(self.writes.items.len());
        for &node in order {
            plan.origin.push(self.origin[node as usize]);
            plan.before.push(number(self.before[node as usize]));
            plan.reads.items.extend_from_slice(self.reads.row(node));
            plan.reads.end_row();
            plan.writes.items.extend_from_slice(self.writes.row(node));
            plan.writes.end_row();
        }
        plan.reads.items.iter_mut().for_each(|read| read.from = number(read.from));
        plan
    }

    pub(super) fn memory_bytes(&self) -> usize {
        (self.origin.capacity() + self.before.capacity()) * size_of::<u32>()
            + self.reads.memory_bytes()
            + self.writes.memory_bytes()
    }
}

/// The number of nodes between two budget checks.
const CHECK_INTERVAL: usize = 4096;

/// The number of transactions whose writers are loaded together.
const PREFETCHED: u32 = 32;

/// A plan, and the problems found while building it.
pub(super) struct BuiltPlan<'a> {
    pub(super) plan: Plan,
    pub(super) misreads: Vec<BadRead>,
    /// A transaction that read a value which was written twice, and the element.
    pub(super) ambiguous: Option<(u32, u32)>,
    _lease: Lease<'a>,
}

/// Builds the plan. With `allow_failed`, a failed transaction whose write was read counts as committed.
pub(super) fn draw<'a>(
    txns: &Txns,
    level: IsolationLevel,
    allow_failed: bool,
    budget: &'a Budget,
) -> Result<BuiltPlan<'a>, Spent> {
    let reads = txns.elements.len() * size_of::<Read>() + Replay::bytes(txns);
    let lease = budget.lease(txns.list.len() * 24 + txns.keys.len() * size_of::<u32>() + reads)?;
    let mut drawer = Drawer {
        txns,
        replay: Replay::new(txns, allow_failed, level != IsolationLevel::ReadCommitted),
        node: vec![NONE; txns.list.len()],
        wrote: vec![NONE; txns.keys.len()],
        drawn: BuiltPlan { plan: Plan::default(), misreads: Vec::new(), ambiguous: None, _lease: lease },
    };
    drawer.number(&txns.committed(allow_failed));
    for txn in 0..txns.list.len() as u32 {
        if (txn as usize).is_multiple_of(CHECK_INTERVAL) {
            budget.ask()?;
        }
        if txn.is_multiple_of(PREFETCHED) {
            drawer.prefetch(txn);
        }
        if drawer.node[txn as usize] != NONE {
            drawer.add(txn);
        }
    }
    let mut drawn = drawer.drawn;
    drawn._lease.resize(drawn.plan.memory_bytes())?;
    Ok(drawn)
}

struct Drawer<'a, 'b> {
    txns: &'a Txns<'a>,
    replay: Replay<'a>,
    /// The node of each transaction.
    node: Vec<u32>,
    /// For each key, the last transaction that wrote to it so far.
    wrote: Vec<u32>,
    drawn: BuiltPlan<'b>,
}

impl Drawer<'_, '_> {
    /// Numbers the nodes and links them in session order.
    fn number(&mut self, committed: &[bool]) {
        let txns = self.txns;
        let plan = &mut self.drawn.plan;
        plan.keys = txns.keys.len();
        let mut latest: HashMap<u32, u32, FastBuild> = HashMap::default();
        let (mut session, mut switches) = (NONE, 0);
        for (id, txn) in txns.list.iter().enumerate().filter(|(id, _)| committed[*id]) {
            let node = plan.origin.len() as u32;
            self.node[id] = node;
            plan.origin.push(id as u32);
            let latest = latest.entry(txn.session).or_insert(NONE);
            plan.before.push(*latest);
            if txn.outcome == Outcome::Ok {
                *latest = node;
            }
            switches += usize::from(std::mem::replace(&mut session, txn.session) != txn.session);
        }
        plan.interleaved = switches > latest.len();
    }

    /// Loads the writers that the next transactions read from into the cache. The loads of one loop overlap.
    fn prefetch(&self, first: u32) {
        let mops = self.txns.mops_of(first..first + PREFETCHED);
        let elements = || mops.iter().filter_map(|mop| self.txns.elements.get(mop.version() as usize));
        std::hint::black_box(elements().fold(0, |all, element| all ^ element.writer));
        let nodes = elements().filter_map(|element| self.node.get(element.writer as usize));
        std::hint::black_box(nodes.fold(0, |all, node| all ^ node));
    }

    fn add(&mut self, txn: u32) {
        let plan = &mut self.drawn.plan;
        let start = plan.writes.items.len();
        for &mop in self.txns.mops(txn) {
            let key = mop.key();
            if mop.element().is_some() && std::mem::replace(&mut self.wrote[key as usize], txn) != txn {
                plan.writes.push(key);
            }
            match (self.replay.step(txn, mop), mop) {
                (ReadResolution::Source(NONE), _) => plan.reads.push(Read { key, from: NONE }),
                (ReadResolution::Source(writer), _) => {
                    plan.reads.push(Read { key, from: self.node[writer as usize] });
                }
                (ReadResolution::Wrong(misread), _) => self.drawn.misreads.push(misread),
                (ReadResolution::Several, Mop::Get { element, .. }) => {
                    self.drawn.ambiguous.get_or_insert((txn, element));
                }
                _ => {}
            }
        }
        plan.writes.items[start..].sort_unstable();
        plan.writes.end_row();
        plan.reads.end_row();
    }
}
