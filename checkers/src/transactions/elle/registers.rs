//! Rw-register: infers the version order from reads and writes of registers.
//!
//! A register keeps only its latest value, so, as in Elle, only part of the order is known. The initial value comes
//! first. A transaction's write comes after the version that it had read, because the opposite order would be a G1c. If
//! the user declares each key sequential or linearizable, versions also follow the order of processes or real time.
//! Without that declaration, the order inferred from real time is kept separately, and counts only for models that
//! respect real time.

use super::deps::{Builder, Dependencies, LINK, RW, RWI, WR, WW, WWI};
use super::direct_anomalies::{DirectAnomalies, DirectAnomaly};
use crate::graph::{Arc, Graph};
use crate::transactions::txn::{Mop, NONE, Outcome, Txns};
use crate::{Budget, Spent};

/// A transaction's read of another transaction's write, or of the initial value (`NONE`).
#[derive(Clone, Copy, Debug)]
pub(super) struct Read {
    pub(super) txn: u32,
    pub(super) key: u32,
    pub(super) element: u32,
}

/// A transaction's access to a key: the first and last versions that it read or wrote. `NONE` stands for the initial
/// version and for versions without a known writer.
#[derive(Clone, Copy, Debug)]
struct KeyAccess {
    key: u32,
    txn: u32,
    first: u32,
    last: u32,
}

/// An edge of the version order: two versions of a key, and the transaction that orders them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Before {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) because: u32,
}

/// The user's assumptions about the version order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Assumptions {
    /// Each process sees the versions of a key in order.
    pub(super) sequential_keys: bool,
    /// Real time orders the versions of a key.
    pub(super) linearizable_keys: bool,
    /// There may be writers other than the recorded transactions.
    pub(super) open: bool,
}

/// The version order and anomalies derived from the reads and writes of registers.
#[derive(Debug)]
pub(super) struct Registers<'a> {
    pub(super) txns: &'a Txns<'a>,
    pub(super) committed: Vec<bool>,
    /// For each key, whether it is excluded from further checks.
    pub(super) tainted: Vec<bool>,
    /// Sorted by transaction.
    pub(super) reads: Vec<Read>,
    /// The known pairs of the version order, except those that start at the initial value.
    pub(super) order: Vec<Before>,
    /// Further pairs, inferred from real time.
    inferred: Vec<Before>,
    pub(super) faults: DirectAnomalies,
    assumptions: Assumptions,
    touches: Vec<KeyAccess>,
}

/// The number of transactions between two budget checks.
const CHECK_INTERVAL: u32 = 4096;

impl<'a> Registers<'a> {
    /// Derives what can be known, in time linear in the history for a given concurrency.
    pub(super) fn derive(
        txns: &'a Txns,
        assumptions: Assumptions,
        budget: &Budget,
    ) -> Result<Registers<'a>, Spent> {
        let mut registers = Registers {
            txns,
            committed: txns.committed(false),
            tainted: vec![false; txns.keys.len()],
            reads: Vec::new(),
            order: Vec::new(),
            inferred: Vec::new(),
            faults: DirectAnomalies::default(),
            assumptions,
            touches: Vec::new(),
        };
        for &key in txns.twice.keys() {
            registers.tainted[key as usize] = true;
        }
        let mut scratch = Vec::new();
        for txn in 0..txns.list.len() as u32 {
            if txn.is_multiple_of(CHECK_INTERVAL) {
                budget.ask()?;
            }
            if !registers.committed[txn as usize] {
                continue;
            }
            for mops in txns.by_key(txn, &mut scratch) {
                registers.replay(txn, mops);
            }
        }
        registers.check_updates();
        registers.touches.sort_by_key(|touch| touch.key);
        if assumptions.sequential_keys {
            registers.follow_processes();
        }
        if txns.history.has_real_time() {
            registers.follow_time(budget)?;
        }
        registers.check_cycles(budget)?;
        Ok(registers)
    }

    fn writer(&self, element: u32) -> u32 {
        self.txns.elements[element as usize].writer
    }

    /// Replays a transaction's operations on one key to check its internal consistency.
    fn replay(&mut self, txn: u32, mops: &[Mop]) {
        let key = mops[0].key();
        if self.tainted[key as usize] {
            return;
        }
        // The version that the next read must see, whether this transaction wrote it, and the first version read or
        // written.
        let (mut now, mut own, mut first) = (None, false, None);
        for &mop in mops {
            match mop {
                Mop::Write { element, .. } => {
                    let before = |from: &u32| {
                        *from != NONE && self.is_known(*from) && (own || self.writer(*from) != txn)
                    };
                    let known = now.filter(before);
                    if let Some(from) = known {
                        self.order.push(Before { from, to: element, because: txn });
                    }
                    (now, own) = (Some(element), true);
                }
                Mop::Get { element, .. } => {
                    if let Some(expected) = now
                        && expected != element
                    {
                        let (expected, got) = (vec![expected], vec![element]);
                        self.faults.push(DirectAnomaly::Internal { txn, key, expected, got });
                    }
                    if now != Some(element) {
                        self.read(txn, key, element, own);
                        (now, own) = (Some(element), false);
                    }
                }
                Mop::Read { .. } => {}
            }
            first = first.or(now);
        }
        let known = |element: Option<u32>| element.filter(|&e| e != NONE && self.is_known(e)).unwrap_or(NONE);
        let (first, last) = (known(first), known(now));
        if first != NONE || last != NONE {
            self.touches.push(KeyAccess { key, txn, first, last });
        }
    }

    /// Whether the element was written by a transaction that did not fail.
    fn is_known(&self, element: u32) -> bool {
        self.writer(element) != NONE
    }

    /// Handles a read that the transaction's earlier operations do not explain.
    fn read(&mut self, txn: u32, key: u32, element: u32, after_write: bool) {
        if element != NONE {
            let found = self.txns.elements[element as usize];
            if found.writer == NONE {
                self.faults.push(match (found.is_aborted(), self.assumptions.open) {
                    (true, _) => DirectAnomaly::Aborted { txn, element },
                    (false, false) => DirectAnomaly::ThinAir { txn, element },
                    (false, true) => DirectAnomaly::Unwritten { txn, element },
                });
                return;
            }
            if found.writer == txn {
                if !after_write {
                    self.faults.push(DirectAnomaly::FutureRead { txn, element });
                }
                return;
            }
            if !found.last {
                self.faults.push(DirectAnomaly::Intermediate { txn, element });
            }
        }
        self.reads.push(Read { txn, key, element });
    }

    /// Reports a lost update if two transactions read the same version and both wrote the key.
    fn check_updates(&mut self) {
        let wrote = |read: &&Read| {
            let mut mops = self.txns.mops(read.txn).iter();
            mops.any(|mop| mop.key() == read.key && mop.element().is_some())
        };
        let mut updates: Vec<(u32, u32, u32)> =
            self.reads.iter().filter(wrote).map(|read| (read.key, read.element, read.txn)).collect();
        updates.sort_unstable();
        updates.dedup();
        for pair in updates.windows(2) {
            let ((key, element, txn), (other_key, other_element, other)) = (pair[0], pair[1]);
            if (key, element) == (other_key, other_element) {
                self.faults.push(DirectAnomaly::LostUpdate { txn, other, key });
            }
        }
    }

    /// Orders versions as each process read or wrote them.
    fn follow_processes(&mut self) {
        let session = |touch: &KeyAccess| (touch.key, self.txns.list[touch.txn as usize].session);
        let mut touches = self.touches.clone();
        touches.sort_by_key(|touch| (session(touch), touch.txn));
        for pair in touches.windows(2).filter(|pair| session(&pair[0]) == session(&pair[1])) {
            let acknowledged = self.txns.list[pair[0].txn as usize].outcome == Outcome::Ok;
            let (from, to) = (pair[0].last, pair[1].first);
            if acknowledged && from != to && from != NONE && to != NONE {
                self.order.push(Before { from, to, because: pair[1].txn });
            }
        }
    }

    /// Orders versions by real time. Of the transactions that completed before a given one, only the latest count:
    /// those that had not completed when another of them began.
    fn follow_time(&mut self, budget: &Budget) -> Result<(), Spent> {
        let touches = std::mem::take(&mut self.touches);
        let mut before = Vec::new();
        for touches in touches.chunk_by(|a, b| a.key == b.key) {
            budget.ask()?;
            let txn = |touch: &KeyAccess| &self.txns.list[touch.txn as usize];
            // Sort the completions, to merge them with the invocations, which are already sorted.
            let mut ends: Vec<(u32, &KeyAccess)> = touches
                .iter()
                .filter(|touch| touch.last != NONE && txn(touch).outcome == Outcome::Ok)
                .filter_map(|touch| Some((txn(touch).complete()?, touch)))
                .collect();
            ends.sort_by_key(|end| end.0);
            let mut ends = ends.into_iter().peekable();
            let mut latest: Vec<(u32, &KeyAccess)> = Vec::new();
            for touch in touches {
                let begun = txn(touch).invoke;
                while let Some((end, done)) = ends.next_if(|end| end.0 < begun) {
                    latest.retain(|(end, _)| *end > txn(done).invoke);
                    latest.push((end, done));
                }
                let differ =
                    latest.iter().filter(|(_, done)| touch.first != NONE && done.last != touch.first);
                before.extend(differ.map(|(_, done)| Before {
                    from: done.last,
                    to: touch.first,
                    because: touch.txn,
                }));
            }
        }
        if self.assumptions.linearizable_keys {
            self.order.extend(before)
        } else {
            self.inferred = before
        }
        Ok(())
    }

    /// Finds cycles in the version order, and excludes their keys from further checks.
    fn check_cycles(&mut self, budget: &Budget) -> Result<(), Spent> {
        let _lease = budget.lease(self.order.len() * size_of::<Arc>())?;
        let arc = |(via, before): (u32, &Before)| Arc { from: before.from, to: before.to, label: 1, via };
        let arcs: Vec<Arc> = (0..).zip(&self.order).map(arc).collect();
        let graph = Graph::new(self.txns.elements.len(), &arcs, budget)?;
        for mut component in graph.components(1, |_| true, budget)? {
            component.sort_unstable();
            let start = component[0];
            let keep = |node: u32| component.binary_search(&node).is_ok();
            let next = graph.out(start).find(|arc| keep(arc.to)).expect("it is on a cycle");
            let rest = graph.path((next.to, start), 1, 0, keep, &mut 0, budget)?.unwrap_or_default();
            let because = |arc: &Arc| (arc.from, self.order[arc.via as usize].because);
            let steps = std::iter::once(&next).chain(&rest).map(because).collect();
            let key = self.txns.elements[start as usize].key;
            self.tainted[key as usize] = true;
            self.faults.push(DirectAnomaly::CyclicVersions { key, steps });
        }
        Ok(())
    }

    /// The dependency graph.
    pub(super) fn dependencies<'b>(&'b self, budget: &'b Budget) -> Result<Dependencies<'b>, Spent> {
        let mut builder = Builder::new(self.txns, &self.committed, budget)?;
        let mut reads: Vec<Read> =
            self.reads.iter().filter(|read| !self.tainted[read.key as usize]).copied().collect();
        for read in reads.iter().filter(|read| read.element != NONE) {
            builder.edge(self.writer(read.element), read.txn, WR, read.key);
        }
        builder.charge()?;
        reads.sort_by_key(|read| (read.element, read.key));
        let first_reads = reads.partition_point(|read| read.element != NONE);
        self.first_edges(&reads[first_reads..], &mut builder);
        builder.charge()?;
        self.version_edges(&reads[..first_reads], &mut builder);
        builder.charge()?;
        self.inferred_edges(&reads[..first_reads], &mut builder);
        builder.charge()?;
        builder.finish()
    }

    /// Adds edges from the readers of the initial value to the writers of versions without another known predecessor.
    fn first_edges(&self, reads: &[Read], builder: &mut Builder) {
        let mut minimal = vec![true; self.txns.elements.len()];
        self.order.iter().for_each(|before| minimal[before.to as usize] = false);
        let committed = |writer: u32| writer != NONE && self.committed[writer as usize];
        let mut writers: Vec<(u32, u32)> = (self.txns.elements.iter().zip(minimal))
            .filter(|(element, minimal)| *minimal && committed(element.writer))
            .map(|(element, _)| (element.key, element.writer))
            .collect();
        writers.sort_unstable();
        writers.dedup();
        for readers in reads.chunk_by(|a, b| a.key == b.key) {
            let key = readers[0].key;
            let first = writers.partition_point(|writer| writer.0 < key);
            let targets: Vec<u32> = writers[first..].iter().take_while(|w| w.0 == key).map(|w| w.1).collect();
            builder.connect(readers.iter().map(|read| (read.txn, RW)), &targets, key);
        }
    }

    /// Adds edges from the writer and the readers of each version to the writers of the next versions. `reads` must be
    /// sorted by version.
    fn version_edges(&self, reads: &[Read], builder: &mut Builder) {
        let mut order: Vec<(u32, u32)> =
            self.live(&self.order).map(|before| (before.from, before.to)).collect();
        order.sort_unstable();
        for next in order.chunk_by(|a, b| a.0 == b.0) {
            let from = next[0].0;
            let key = self.txns.elements[from as usize].key;
            let mut targets: Vec<u32> = next.iter().map(|(_, to)| self.writer(*to)).collect();
            targets.sort_unstable();
            targets.dedup();
            let readers = readers(reads, from).map(|read| (read.txn, RW));
            builder.connect(std::iter::once((self.writer(from), WW)).chain(readers), &targets, key);
        }
    }

    /// Like `version_edges`, for pairs that are inferred from real time and not otherwise known. The edges of each
    /// version pass through one auxiliary node. A reader that wrote the next version is already covered, and is not a
    /// target.
    fn inferred_edges(&self, reads: &[Read], builder: &mut Builder) {
        let mut order: Vec<(u32, u32)> =
            self.live(&self.inferred).map(|before| (before.from, before.to)).collect();
        order.sort_unstable();
        order.dedup();
        for next in order.chunk_by(|a, b| a.0 == b.0) {
            let from = next[0].0;
            let key = self.txns.elements[from as usize].key;
            let writer = self.writer(from);
            // Reads of one version are in order of transactions.
            let read =
                |txn: u32| reads.binary_search_by_key(&(from, txn), |read| (read.element, read.txn)).is_ok();
            let unknown = |target: &u32| *target != writer && !read(*target);
            let targets: Vec<u32> = next.iter().map(|(_, to)| self.writer(*to)).filter(unknown).collect();
            if targets.is_empty() {
                continue;
            }
            let node = builder.auxiliary();
            builder.edge(writer, node, WWI, key);
            readers(reads, from).for_each(|read| builder.edge(read.txn, node, RWI, key));
            targets.iter().for_each(|&target| builder.edge(node, target, LINK, key));
        }
    }

    fn live<'b>(&'b self, order: &'b [Before]) -> impl Iterator<Item = &'b Before> {
        let key = |before: &&Before| self.txns.elements[before.from as usize].key;
        let committed = |element: u32| self.committed.get(self.writer(element) as usize) == Some(&true);
        order
            .iter()
            .filter(move |before| !self.tainted[key(before) as usize])
            .filter(move |before| committed(before.from) && committed(before.to))
    }
}

/// The reads of one version. `reads` must be sorted by version.
fn readers(reads: &[Read], element: u32) -> impl Iterator<Item = &Read> + Clone {
    let first = reads.partition_point(|read| read.element < element);
    reads[first..].iter().take_while(move |read| read.element == element)
}
