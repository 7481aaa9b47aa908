//! The committed transactions, with their reads-from relation and the writers of each key.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use crate::transactions::txn::NONE;
use crate::{Budget, Spent};

/// The artificial transaction that writes the initial version of every key, before all others.
pub(super) const INIT: u32 = 0;

/// A transaction of the problem.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// Its number in the history, or `NONE` for [`INIT`].
    pub(super) id: u32,
    pub(super) session: u32,
    pub(super) invoke: u32,
    /// `NONE` if the transaction is not known to have ended.
    pub(super) complete: u32,
    /// Its range in the list of writes, with one entry per key.
    pub(super) writes: Range<u32>,
    /// Its range in the list of reads.
    pub(super) reads: Range<u32>,
}

/// The transactions collected so far, from which a [`Problem`] is built. The first is [`INIT`].
#[derive(Clone, Debug, Default)]
pub(super) struct Draft {
    pub(super) entries: Vec<Entry>,
    /// The keys written, in ascending order within each entry.
    pub(super) writes: Vec<u32>,
    /// For each read: the key, and the entry that wrote the version read.
    pub(super) reads: Vec<(u32, u32)>,
    /// Whether the order must respect real time.
    pub(super) real_time: bool,
}

/// A read of another transaction's version.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read {
    pub(super) txn: u32,
    pub(super) version: u32,
}

/// A version of a key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Version {
    pub(super) txn: u32,
    pub(super) key: u32,
}

/// The transactions of one session that wrote a key, in order, with their versions.
#[derive(Clone, Debug)]
pub(super) struct SessionWrites {
    pub(super) session: u32,
    /// A range in [`VersionIndex::versions`].
    pub(super) versions: Range<u32>,
}

/// An index of versions by key, session and position in the session.
#[derive(Clone, Debug, Default)]
pub(super) struct VersionIndex {
    /// For each key, one lane per session that wrote it.
    pub(super) keys: Vec<Vec<SessionWrites>>,
    pub(super) versions: Vec<u32>,
    /// The place of each version's writer in its session.
    places: Vec<u32>,
}

impl VersionIndex {
    /// `versions` must be in transaction order, which also puts each session's versions in session order.
    fn new(problem: &Problem, versions: Vec<u32>, budget: &Budget) -> Result<VersionIndex, Spent> {
        let place = |version: u32| {
            let Version { txn, key } = problem.versions[version as usize];
            (key, problem.entries[txn as usize].session, problem.place[txn as usize])
        };
        let versions = grouped(versions, problem.sessions.len(), |version| place(version).1, budget)?;
        let versions = grouped(versions, problem.names.len(), |version| place(version).0, budget)?;
        let mut keys: Vec<Vec<SessionWrites>> = vec![Vec::new(); problem.names.len()];
        for (at, &version) in (0u32..).zip(&versions) {
            let (key, session, _) = place(version);
            match keys[key as usize].last_mut() {
                Some(lane) if lane.session == session => lane.versions.end = at + 1,
                _ => keys[key as usize].push(SessionWrites { session, versions: at..at + 1 }),
            }
        }
        let places = versions.iter().map(|&version| place(version).2).collect();
        budget.ask()?;
        Ok(VersionIndex { keys, versions, places })
    }

    /// The last version of a lane whose writer is among the first `transactions` transactions of its session.
    pub(super) fn last(&self, lane: &SessionWrites, transactions: u32) -> Option<u32> {
        let range = lane.versions.start as usize..lane.versions.end as usize;
        let after = self.places[range].partition_point(|&place| place < transactions);
        after.checked_sub(1).map(|at| self.versions[lane.versions.start as usize + at])
    }
}

/// The number of items between two budget checks.
const CHECK_INTERVAL: usize = 1 << 16;

/// Sorts the items by group with a stable counting sort, checking the budget as it goes.
fn grouped(
    items: Vec<u32>,
    groups: usize,
    of: impl Fn(u32) -> u32,
    budget: &Budget,
) -> Result<Vec<u32>, Spent> {
    let mut next = vec![0u32; groups + 1];
    for items in items.chunks(CHECK_INTERVAL) {
        budget.ask()?;
        items.iter().for_each(|&item| next[of(item) as usize + 1] += 1);
    }
    for group in 0..groups {
        next[group + 1] += next[group];
    }
    let mut sorted = vec![0; items.len()];
    for items in items.chunks(CHECK_INTERVAL) {
        budget.ask()?;
        for &item in items {
            let at = &mut next[of(item) as usize];
            sorted[*at as usize] = item;
            *at += 1;
        }
    }
    Ok(sorted)
}

/// The transactions to be ordered. Sessions are chains, in which `place` numbers the transactions.
#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub(super) entries: Vec<Entry>,
    /// The position of each transaction in its session.
    pub(super) place: Vec<u32>,
    pub(super) sessions: Vec<Vec<u32>>,
    /// Sorted by transaction, then by key. The versions of [`INIT`] come first.
    pub(super) versions: Vec<Version>,
    pub(super) reads: Vec<Read>,
    /// All versions, by key and session.
    pub(super) written: VersionIndex,
    /// Like `written`, but only the versions that other transactions read. Within a session, the readers of one version
    /// precede the write of the next.
    pub(super) read: VersionIndex,
    /// For each key, its original number in the draft.
    pub(super) names: Vec<u32>,
    reader_starts: Vec<u32>,
    readers: Vec<u32>,
    /// Whether the order must respect real time.
    pub(super) real_time: bool,
}

impl Problem {
    /// Builds the problem from a draft in linear time. [`Problem::bytes`] gives the memory needed.
    pub(super) fn new(draft: &Draft, budget: &Budget) -> Result<Problem, Spent> {
        let (names, dense) = names(draft);
        let mut versions: Vec<Version> =
            (0..names.len() as u32).map(|key| Version { txn: INIT, key }).collect();
        versions.reserve_exact(draft.writes.len());
        let mut entries = draft.entries.clone();
        for (txn, entry) in entries.iter_mut().enumerate() {
            if txn.is_multiple_of(CHECK_INTERVAL) {
                budget.ask()?;
            }
            if txn == INIT as usize {
                entry.writes = 0..versions.len() as u32;
                continue;
            }
            let first = versions.len() as u32;
            let written = &draft.writes[entry.writes.start as usize..entry.writes.end as usize];
            versions
                .extend(written.iter().map(|&name| Version { txn: txn as u32, key: dense[name as usize] }));
            entry.writes = first..versions.len() as u32;
        }
        let mut problem = Problem {
            place: Vec::with_capacity(entries.len()),
            sessions: Vec::new(),
            entries,
            versions,
            reads: Vec::with_capacity(draft.reads.len()),
            written: VersionIndex::default(),
            read: VersionIndex::default(),
            reader_starts: Vec::new(),
            readers: Vec::new(),
            names,
            real_time: draft.real_time,
        };
        problem.place();
        for txn in 0..problem.entries.len() as u32 {
            if (txn as usize).is_multiple_of(CHECK_INTERVAL) {
                budget.ask()?;
            }
            let reads = problem.entries[txn as usize].reads.clone();
            for &(name, writer) in &draft.reads[reads.start as usize..reads.end as usize] {
                let key = dense[name as usize];
                let version = problem.version(writer, key).expect("it was read from its writer");
                problem.reads.push(Read { txn, version });
            }
        }
        problem.index_readers(budget)?;
        let all = 0..problem.versions.len() as u32;
        problem.written = VersionIndex::new(&problem, all.clone().collect(), budget)?;
        let read = all.filter(|&version| !problem.readers(version).is_empty()).collect();
        problem.read = VersionIndex::new(&problem, read, budget)?;
        Ok(problem)
    }

    fn place(&mut self) {
        let sessions = self.entries.iter().map(|entry| entry.session as usize + 1).max().unwrap_or(0);
        self.sessions = vec![Vec::new(); sessions];
        for (txn, entry) in self.entries.iter().enumerate() {
            let session = &mut self.sessions[entry.session as usize];
            self.place.push(session.len() as u32);
            session.push(txn as u32);
        }
    }

    /// Indexes the last reader of each version in each session. The writer of the next version comes after that reader,
    /// and so after the session's earlier readers too.
    fn index_readers(&mut self, budget: &Budget) -> Result<(), Spent> {
        let group = |read: u32| {
            let Read { txn, version } = self.reads[read as usize];
            (version, self.entries[txn as usize].session)
        };
        // Reads are in transaction order, so each session's reads are already in session order.
        let order = (0..self.reads.len() as u32).collect();
        let order = grouped(order, self.sessions.len(), |read| group(read).1, budget)?;
        let order = grouped(order, self.versions.len(), |read| group(read).0, budget)?;
        let last = |at: &usize| order.get(at + 1).is_none_or(|&next| group(next) != group(order[*at]));
        self.readers = (0..order.len()).filter(last).map(|at| order[at]).collect();
        self.reader_starts = vec![0; self.versions.len() + 1];
        for &read in &self.readers {
            self.reader_starts[self.reads[read as usize].version as usize + 1] += 1;
        }
        for version in 0..self.versions.len() {
            self.reader_starts[version + 1] += self.reader_starts[version];
        }
        budget.ask()
    }

    /// The number of transactions, including [`INIT`].
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn session(&self, txn: u32) -> u32 {
        self.entries[txn as usize].session
    }

    /// The version of `key` that `txn` wrote.
    pub(super) fn version(&self, txn: u32, key: u32) -> Option<u32> {
        let writes = self.entries[txn as usize].writes.clone();
        let own = &self.versions[writes.start as usize..writes.end as usize];
        own.binary_search_by_key(&key, |version| version.key).ok().map(|at| writes.start + at as u32)
    }

    /// The reads of a version that constrain the next writer: the last one in each session.
    pub(super) fn readers(&self, version: u32) -> &[u32] {
        let at = version as usize;
        &self.readers[self.reader_starts[at] as usize..self.reader_starts[at + 1] as usize]
    }

    pub(super) fn reads_of(&self, txn: u32) -> Range<u32> {
        self.entries[txn as usize].reads.clone()
    }

    /// For each key that both transactions wrote, their two versions.
    pub(super) fn common(&self, a: u32, b: u32) -> impl Iterator<Item = (u32, u32)> + '_ {
        let (a, b) = (self.entries[a as usize].writes.clone(), self.entries[b as usize].writes.clone());
        let (few, many) = if a.len() <= b.len() { (a.clone(), b.clone()) } else { (b.clone(), a.clone()) };
        let swapped = few != a;
        few.filter_map(move |version| {
            let key = self.versions[version as usize].key;
            let own = &self.versions[many.start as usize..many.end as usize];
            let at = own.binary_search_by_key(&key, |version| version.key).ok()?;
            let other = many.start + at as u32;
            Some(if swapped { (other, version) } else { (version, other) })
        })
    }

    /// The sub-problem of `txns` (ascending) and [`INIT`]. Reads from other transactions are dropped, so any model that
    /// holds for the whole also holds for the part.
    pub(super) fn only(&self, txns: &[u32], budget: &Budget) -> Result<Problem, Spent> {
        self.part(txns, |txn| self.session(txn), budget)
    }

    /// Like `only`, with `all` giving the session of every transaction.
    pub(super) fn in_sessions(&self, txns: &[u32], all: &[u32], budget: &Budget) -> Result<Problem, Spent> {
        self.part(txns, |txn| all[txn as usize], budget)
    }

    /// Like `only`, with each transaction in a separate session.
    pub(super) fn apart(&self, txns: &[u32], budget: &Budget) -> Result<Problem, Spent> {
        self.part(txns, |txn| txn, budget)
    }

    /// The problem without session order. Sessions are replaced by chains in which each transaction reads from the
    /// previous one, and so follows it anyway. That needs fewer sessions than one per transaction.
    pub(super) fn chained(&self, budget: &Budget) -> Result<Problem, Spent> {
        let mut chain: Vec<u32> = Vec::with_capacity(self.len());
        let mut has_next = vec![false; self.len()];
        for txn in 0..self.len() as u32 {
            let writers = self.reads_of(txn).map(|read| {
                let version = self.reads[read as usize].version;
                self.versions[version as usize].txn
            });
            let before = writers.filter(|&by| by != INIT && by < txn).find(|&by| !has_next[by as usize]);
            if let Some(before) = before {
                has_next[before as usize] = true;
            }
            chain.push(before.map_or(txn, |before| chain[before as usize]));
        }
        self.part(&(0..self.len() as u32).collect::<Vec<_>>(), |txn| chain[txn as usize], budget)
    }

    /// The sub-problem of `txns` (ascending) and [`INIT`], with sessions assigned by `session_of`.
    fn part(&self, txns: &[u32], session_of: impl Fn(u32) -> u32, budget: &Budget) -> Result<Problem, Spent> {
        let mut draft = Draft { real_time: self.real_time, ..Draft::default() };
        let kept: Vec<u32> =
            std::iter::once(INIT).chain(txns.iter().copied().filter(|&txn| txn != INIT)).collect();
        let mut sessions: Vec<u32> = kept.iter().map(|&txn| session_of(txn)).collect();
        sessions.sort_unstable();
        sessions.dedup();
        for &txn in &kept {
            let entry = &self.entries[txn as usize];
            let (writes, reads) = (draft.writes.len() as u32, draft.reads.len() as u32);
            if txn != INIT {
                let own = &self.versions[entry.writes.start as usize..entry.writes.end as usize];
                draft.writes.extend(own.iter().map(|version| self.names[version.key as usize]));
            }
            for read in &self.reads[entry.reads.start as usize..entry.reads.end as usize] {
                let version = self.versions[read.version as usize];
                if let Ok(writer) = kept.binary_search(&version.txn) {
                    draft.reads.push((self.names[version.key as usize], writer as u32));
                }
            }
            draft.entries.push(Entry {
                session: sessions.binary_search(&session_of(txn)).expect("it is among them") as u32,
                writes: writes..draft.writes.len() as u32,
                reads: reads..draft.reads.len() as u32,
                ..*entry
            });
        }
        Problem::new(&draft, budget)
    }

    /// The bytes needed for the problem of a draft, including temporary memory while it is built.
    pub(super) fn bytes(draft: &Draft) -> usize {
        let versions = draft.writes.len() + draft.keys();
        60 * draft.entries.len() + 40 * versions + 32 * draft.reads.len() + 72 * draft.keys()
    }

    /// The bytes needed for another problem of the same size, including its draft.
    pub(super) fn bytes_again(&self) -> usize {
        let (entries, versions) = (self.entries.len(), self.versions.len());
        100 * entries + 48 * versions + 40 * self.reads.len() + 72 * self.names.len()
    }
}

/// Renumbers a draft's keys densely. Returns the keys in ascending order, and the new number of each key.
fn names(draft: &Draft) -> (Vec<u32>, Vec<u32>) {
    let mut dense = vec![NONE; draft.keys()];
    draft.writes.iter().for_each(|&name| dense[name as usize] = 0);
    draft.reads.iter().for_each(|&(name, _)| dense[name as usize] = 0);
    let mut names = Vec::new();
    for (name, place) in (0u32..).zip(&mut dense) {
        if *place != NONE {
            *place = names.len() as u32;
            names.push(name);
        }
    }
    (names, dense)
}

impl Draft {
    /// A draft that contains only [`INIT`].
    pub(super) fn new() -> Draft {
        let init = Entry { id: NONE, session: 0, invoke: 0, complete: 0, writes: 0..0, reads: 0..0 };
        Draft { entries: vec![init], ..Draft::default() }
    }

    /// Merges transactions that do not overlap in real time into shared sessions, and returns their original sessions.
    /// If the model respects real time, this adds no constraints. It limits the number of sessions to the number of
    /// concurrent transactions, however many processes there were.
    pub(super) fn merge_sessions(&mut self) -> Vec<u32> {
        let own = self.entries.iter().map(|entry| entry.session).collect();
        // A min-heap of sessions, ordered by when their last transaction completes.
        let mut last: BinaryHeap<Reverse<(u32, u32)>> = BinaryHeap::new();
        let mut sessions = 0;
        for entry in self.entries.iter_mut().skip(1) {
            let done = last.peek().is_some_and(|Reverse((complete, _))| *complete < entry.invoke);
            let free = if done { last.pop() } else { None };
            sessions += u32::from(free.is_none());
            entry.session = free.map_or(sessions, |Reverse((_, session))| session);
            if entry.complete != NONE {
                last.push(Reverse((entry.complete, entry.session)));
            }
        }
        own
    }

    /// The greatest key plus one.
    fn keys(&self) -> usize {
        let last = |keys: &mut dyn Iterator<Item = u32>| keys.max().map_or(0, |key| key as usize + 1);
        last(&mut self.writes.iter().copied()).max(last(&mut self.reads.iter().map(|read| read.0)))
    }

    /// The memory use in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>() + self.writes.capacity() * 4 + self.reads.capacity() * 8
    }
}
