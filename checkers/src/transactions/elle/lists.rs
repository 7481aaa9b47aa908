//! List-append: the order of the versions of each key.
//!
//! Every version is a prefix of the next, so the longest list that was read from a key gives the order of its elements,
//! and every other read must be a prefix of it. A committed element that was never read comes after the longest read.
//! Linear in the size of the history.

use super::direct_anomalies::{DirectAnomalies, DirectAnomaly};
use crate::transactions::txn::{Element, Mop, NONE, Outcome, Txns};
use crate::{Budget, Spent};

/// An external read: a transaction's read of a key, excluding the transaction's own earlier appends.
#[derive(Clone, Copy, Debug)]
pub(super) struct External {
    pub(super) txn: u32,
    pub(super) key: u32,
    /// Length of the version that was read.
    pub(super) len: u32,
}

/// The version order of one key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Versions {
    /// The longest list that was read, or `NONE`.
    longest: u32,
    /// The transaction that read it.
    pub(super) reader: u32,
    /// The position of the list's first element that only a failed transaction appended, or `NONE`.
    first_aborted: u32,
    /// The position of its first element that was never appended, or `NONE`.
    first_invented: u32,
    /// Whether the order is unreliable.
    pub(super) tainted: bool,
}

/// A committed append that was never read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unread {
    pub(super) key: u32,
    pub(super) txn: u32,
    pub(super) element: u32,
}

/// The version orders and anomalies derived from the reads of lists.
#[derive(Debug)]
pub(super) struct Orders<'a> {
    pub(super) txns: &'a Txns<'a>,
    pub(super) keys: Vec<Versions>,
    /// The position of each element in its key's order, or `NONE`.
    pub(super) position: Vec<u32>,
    /// Whether each transaction is known to have committed.
    pub(super) committed: Vec<bool>,
    /// Sorted by transaction.
    pub(super) external: Vec<External>,
    /// Sorted by key, then by transaction.
    pub(super) unread: Vec<Unread>,
    pub(super) faults: DirectAnomalies,
    /// Transactions that read a key in its last version and then made an append to it that was not read.
    updaters: Vec<(u32, u32)>,
}

/// A transaction's view of a key before it appended to it: the lengths of the oldest and newest versions that it read,
/// and the number of its own appends before that read.
#[derive(Clone, Copy, Debug)]
struct Seen {
    oldest: u32,
    newest: u32,
    after: usize,
}

impl Seen {
    fn with(self, len: u32) -> Seen {
        Seen { oldest: self.oldest.min(len), newest: self.newest.max(len), ..self }
    }
}

/// The number of transactions between two budget checks.
const CHECK_INTERVAL: u32 = 4096;

impl<'a> Orders<'a> {
    /// Derives the orders.
    pub(super) fn derive(txns: &'a Txns, budget: &Budget) -> Result<Orders<'a>, Spent> {
        let none = Versions {
            longest: NONE,
            reader: NONE,
            first_aborted: NONE,
            first_invented: NONE,
            tainted: false,
        };
        let mut orders = Orders {
            txns,
            keys: vec![none; txns.keys.len()],
            position: vec![NONE; txns.elements.len()],
            committed: txns.committed(false),
            external: Vec::new(),
            unread: Vec::new(),
            faults: DirectAnomalies::default(),
            updaters: Vec::new(),
        };
        for &key in txns.twice.keys() {
            orders.keys[key as usize].tainted = true;
        }
        orders.choose_longest(budget)?;
        orders.place();
        let mut scratch = Vec::new();
        let mut own = Vec::new();
        for txn in 0..txns.list.len() as u32 {
            if txn.is_multiple_of(CHECK_INTERVAL) {
                budget.ask()?;
            }
            if let [mop] = txns.mops(txn) {
                orders.replay(txn, std::slice::from_ref(mop), &mut own);
            } else {
                for mops in txns.by_key(txn, &mut scratch) {
                    orders.replay(txn, mops, &mut own);
                }
            }
        }
        orders.check_external();
        orders.unread.sort_by_key(|unread| unread.key);
        orders.check_updaters();
        Ok(orders)
    }

    /// The elements of a key, in order.
    pub(super) fn elements(&self, key: u32) -> &'a [u32] {
        match self.keys[key as usize].longest {
            NONE => &[],
            list => self.txns.read(list),
        }
    }

    pub(super) fn writer(&self, element: u32) -> u32 {
        self.txns.elements[element as usize].writer
    }

    /// Finds the longest list of each key, and reports lists that are not a prefix of it.
    fn choose_longest(&mut self, budget: &Budget) -> Result<(), Spent> {
        let txns = self.txns;
        for txn in 0..txns.list.len() as u32 {
            if txn.is_multiple_of(CHECK_INTERVAL) {
                budget.ask()?;
            }
            for mop in txns.mops(txn) {
                let Mop::Read { key, list } = *mop else { continue };
                let (got, known) = (txns.read(list), self.elements(key));
                let versions = &mut self.keys[key as usize];
                let short = got.len().min(known.len());
                if got[..short] != known[..short] && !txns.twice.contains_key(&key) {
                    versions.tainted = true;
                    self.faults.push(DirectAnomaly::Incompatible { txn, other: versions.reader, key });
                }
                if got.len() > known.len() {
                    (versions.longest, versions.reader) = (list, txn);
                }
            }
        }
        Ok(())
    }

    /// Records each element's position, and finds duplicate, aborted and never-written elements.
    fn place(&mut self) {
        for key in 0..self.keys.len() as u32 {
            let elements = self.elements(key);
            let versions = &mut self.keys[key as usize];
            for (at, &element) in (0..).zip(elements) {
                if std::mem::replace(&mut self.position[element as usize], at) != NONE {
                    versions.tainted = true;
                    if !self.txns.twice.contains_key(&key) {
                        self.faults.push(DirectAnomaly::Duplicate { txn: versions.reader, element });
                    }
                }
                let element = &self.txns.elements[element as usize];
                if element.is_invented() {
                    versions.first_invented = versions.first_invented.min(at);
                } else if element.is_aborted() {
                    versions.first_aborted = versions.first_aborted.min(at);
                }
            }
            if versions.first_aborted != NONE {
                let (at, reader) = (versions.first_aborted as usize, versions.reader);
                self.check_dirty(elements[at], &elements[at + 1..], reader);
            }
        }
    }

    fn check_dirty(&mut self, aborted: u32, later: &[u32], reader: u32) {
        if let Some(&committed) = later.iter().find(|element| self.writer(**element) != NONE) {
            self.faults.push(DirectAnomaly::DirtyUpdate { aborted, committed, reader });
        }
    }

    /// Replays a transaction's operations on one key to check its internal consistency. Records its external reads and
    /// its unread appends.
    fn replay(&mut self, txn: u32, mops: &[Mop], own: &mut Vec<u32>) {
        let txns = self.txns;
        let key = mops[0].key();
        own.clear();
        // The last list that was read, and the number of appends that this transaction had made before that read.
        let mut last: Option<(&[u32], usize)> = None;
        let mut first_read: Option<Seen> = None;
        for &mop in mops {
            let list = match mop {
                Mop::Write { element, .. } => {
                    own.push(element);
                    continue;
                }
                Mop::Read { list, .. } => list,
                Mop::Get { .. } => continue,
            };
            let got = txns.read(list);
            if self.keys[key as usize].tainted {
                self.check_invented(txn, got);
            }
            let right = match last {
                Some((known, before)) => {
                    got.len() >= known.len() && got.starts_with(known) && got[known.len()..] == own[before..]
                }
                None => got.ends_with(own),
            };
            if !right {
                let expected = last.map_or_else(
                    || own.clone(),
                    |(known, before)| known.iter().chain(&own[before..]).copied().collect(),
                );
                self.faults.push(DirectAnomaly::Internal { txn, key, expected, got: got.to_vec() });
                let early = |element: &&u32| self.writer(**element) == txn && !own.contains(element);
                if let Some(&element) = got.iter().find(early) {
                    self.faults.push(DirectAnomaly::FutureRead { txn, element });
                }
            }
            if !right || last.is_none() {
                let len = got.len() - if got.ends_with(own) { own.len() } else { 0 };
                self.external.push(External { txn, key, len: len as u32 });
                first_read = match first_read {
                    Some(known) if own.is_empty() => Some(known.with(len as u32)),
                    None if right => Some(Seen { oldest: len as u32, newest: len as u32, after: own.len() }),
                    known => known,
                };
            }
            last = Some((got, own.len()));
        }
        if !own.is_empty() && !self.keys[key as usize].tainted && self.committed[txn as usize] {
            self.check_own(txn, key, own, first_read);
        }
    }

    /// Reports an element in `got` that was never appended. Needed for keys whose order is unreliable (`tainted`),
    /// because their reads need not be prefixes of the longest list, which is checked separately.
    fn check_invented(&mut self, txn: u32, got: &[u32]) {
        let is_invented = |&element: &u32| self.txns.elements[element as usize].is_invented();
        if let Some(element) = got.iter().copied().find(is_invented) {
            self.faults.push(DirectAnomaly::ThinAir { txn, element });
        }
    }

    /// Checks the positions of a committed transaction's appends to a key.
    fn check_own(&mut self, txn: u32, key: u32, own: &[u32], read: Option<Seen>) {
        let position = |element: u32| self.position[element as usize];
        let early = read.and_then(|seen| own.iter().find(|&&element| position(element) < seen.newest));
        if let Some(&element) = early {
            self.faults.push(DirectAnomaly::FutureRead { txn, element });
        } else if let Some(Seen { oldest: len, after: 0, .. }) = read {
            // The transaction read before it appended, so no other append may come in between.
            let until = (position(own[0]) as usize).min(self.elements(key).len());
            let between = self.elements(key).get(len as usize..until).unwrap_or_default();
            let other =
                |element: &u32| Some(self.writer(*element)).filter(|&other| other != NONE && other != txn);
            if let Some(other) = between.iter().find_map(other) {
                self.faults.push(DirectAnomaly::LostUpdate { txn: other, other: txn, key });
            } else if position(own[0]) == NONE {
                self.updaters.push((key, txn));
            }
        }
        for pair in own.windows(2) {
            let (earlier, later) = (pair[0], pair[1]);
            let position = |element: u32| self.position[element as usize];
            if position(later) != NONE && position(earlier) > position(later) {
                let reader = self.keys[key as usize].reader;
                self.faults.push(DirectAnomaly::Reordered { reader, earlier, later });
            }
        }
        for &element in own {
            if self.position[element as usize] == NONE {
                self.unread.push(Unread { key, txn, element });
            }
        }
    }

    /// Reports a lost update if two transactions both read the last version and made unread appends to it.
    fn check_updaters(&mut self) {
        let mut updaters = std::mem::take(&mut self.updaters);
        updaters.sort_unstable();
        for pair in updaters.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
            self.faults.push(DirectAnomaly::LostUpdate { txn: pair[0].1, other: pair[1].1, key: pair[0].0 });
        }
    }

    /// Checks that external reads contain no aborted or never-written element, and do not end at an intermediate
    /// version.
    fn check_external(&mut self) {
        let external = std::mem::take(&mut self.external);
        for &External { txn, key, len } in &external {
            let versions = self.keys[key as usize];
            if versions.tainted || len == 0 {
                continue;
            }
            let elements = self.elements(key);
            // Read uncommitted allows an aborted element, so that must not hide an invented one.
            if versions.first_aborted < len {
                self.faults
                    .push(DirectAnomaly::Aborted { txn, element: elements[versions.first_aborted as usize] });
            }
            if versions.first_invented < len {
                self.faults.push(DirectAnomaly::ThinAir {
                    txn,
                    element: elements[versions.first_invented as usize],
                });
            }
            let element = elements[len as usize - 1];
            let Element { writer, last, .. } = self.txns.elements[element as usize];
            if writer != NONE && writer != txn && !last {
                self.faults.push(DirectAnomaly::Intermediate { txn, element });
            }
        }
        self.external = external;
    }

    /// Finds acknowledged elements that no read contains, although a read began later. This violates only real-time
    /// models. Returns the transactions that appended them.
    pub(super) fn find_lost(&mut self) -> Vec<u32> {
        if self.unread.is_empty() {
            return Vec::new();
        }
        let mut last: Vec<u32> = vec![NONE; self.keys.len()];
        for external in &self.external {
            // Transactions are in order of invocation, and so are external reads.
            last[external.key as usize] = external.txn;
        }
        let mut lost = Vec::new();
        for &Unread { key, txn, element } in &self.unread {
            let Some(reader) = self.txns.list.get(last[key as usize] as usize) else { continue };
            let writer = &self.txns.list[txn as usize];
            if writer.outcome == Outcome::Ok && writer.complete().is_some_and(|end| end < reader.invoke) {
                self.faults.push(DirectAnomaly::Lost { element, reader: last[key as usize] });
                lost.push(txn);
            }
        }
        lost
    }

    /// A key with unread appends from several transactions, if there is one. The order of those appends is unknown.
    pub(super) fn open_key(&self) -> Option<u32> {
        let mut keys = self.unread.chunk_by(|a, b| a.key == b.key);
        let open = keys.find(|unread| unread.iter().any(|other| other.txn != unread[0].txn));
        open.map(|unread| unread[0].key)
    }

    /// The external reads of `key` by `txn`: one, unless they disagree.
    pub(super) fn reads_of(&self, txn: u32, key: u32) -> impl Iterator<Item = &External> {
        let first = self.external.partition_point(|external| external.txn < txn);
        self.external[first..].iter().take_while(move |e| e.txn == txn).filter(move |e| e.key == key)
    }
}
