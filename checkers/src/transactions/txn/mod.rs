//! Transactions, interned: over lists, with `append` and `r`, or over registers, with `w` and `r`.
//!
//! The operation is `txn`, or anything whose value is a list of micro-operations `[f, key, value]`. Over registers,
//! single operations are transactions too: `read`, `write` and `cas`, with `[key, value]` or on one register, and `get`
//! and `put`. All checkers of transactions start from here.
//!
//! Memory: a million transactions of 8 micro-operations take 96 MB for the micro-operations, plus 20 bytes per
//! transaction and about 50 bytes per version.

mod describer;
mod elements;
mod parse;
mod reads;
mod title;

use std::collections::{HashMap, HashSet};
use std::ops::Range;

pub(crate) use describer::Describer;
pub(crate) use reads::{BadRead, ReadResolution, Replay};
pub(crate) use title::title;

use crate::intern::Interner;
pub(crate) use crate::outcome::Outcome;
use crate::{Budget, History, Lease, Sentence, Valid, Value, Verdict, sentence};

/// Means "no transaction", "no element" or "no position".
pub(crate) const NONE: u32 = u32::MAX;

/// A micro-operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mop {
    /// Appends an element to a list, or writes it to a register: an index into [`Txns::elements`].
    Write { key: u32, element: u32 },
    /// Read a list: [`Txns::read`] gives its elements.
    Read { key: u32, list: u32 },
    /// Read a register: an element, or `NONE` for the initial value.
    Get { key: u32, element: u32 },
}

impl Mop {
    pub(crate) fn key(self) -> u32 {
        match self {
            Mop::Write { key, .. } | Mop::Read { key, .. } | Mop::Get { key, .. } => key,
        }
    }

    /// The element that it writes or reads from a register; otherwise `NONE`.
    pub(crate) fn version(self) -> u32 {
        match self {
            Mop::Write { element, .. } | Mop::Get { element, .. } => element,
            Mop::Read { .. } => NONE,
        }
    }

    /// The element that it writes.
    pub(crate) fn element(self) -> Option<u32> {
        match self {
            Mop::Write { element, .. } => Some(element),
            Mop::Read { .. } | Mop::Get { .. } => None,
        }
    }
}

/// The type of value that the keys hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Lists: `["append", key, value]` and `["r", key, list]`.
    Lists,
    /// Registers: `["w", key, value]` and `["r", key, value]`, where null is the initial value.
    Registers,
}

/// A transaction. [`Txns::mops`] gives its micro-operations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Txn {
    /// The session that ran it. A process's session ends at an operation with an unknown outcome, because its later
    /// operations need not take effect after that one.
    pub(crate) session: u32,
    /// Index of the invocation.
    pub(crate) invoke: u32,
    /// Index of the completion, or `NONE`.
    end: u32,
    /// The index of its first micro-operation. Its last one is just before the next transaction's first.
    first: u32,
    pub(crate) outcome: Outcome,
}

impl Txn {
    /// Index of the completion, if there is one.
    pub(crate) fn complete(&self) -> Option<u32> {
        (self.end != NONE).then_some(self.end)
    }

    /// The event that represents the transaction: its completion, or else its invocation.
    pub(crate) fn event(&self) -> usize {
        self.complete().unwrap_or(self.invoke) as usize
    }
}

/// A version: a value that was written to a key, or read from it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Element {
    pub(crate) key: u32,
    pub(crate) value: u32,
    /// The transaction that wrote it and did not fail, or `NONE`.
    pub(crate) writer: u32,
    /// A failed transaction that wrote it, or `NONE`.
    pub(crate) aborted: u32,
    /// Whether this is its writer's final write to the key.
    pub(crate) last: bool,
    /// Whether it was written twice by transactions that did not fail, so that its writer is ambiguous.
    pub(crate) twice: bool,
}

impl Element {
    /// The transaction that wrote it, or `NONE`. With `allow_failed`, this may be a failed transaction.
    #[inline]
    pub(crate) fn writer(&self, allow_failed: bool) -> u32 {
        if self.writer == NONE && allow_failed { self.aborted } else { self.writer }
    }

    /// Whether only a failed transaction wrote it.
    #[inline]
    pub(crate) fn is_aborted(&self) -> bool {
        self.writer == NONE && self.aborted != NONE
    }

    /// Whether no transaction wrote it, not even a failed one.
    #[inline]
    pub(crate) fn is_invented(&self) -> bool {
        self.writer(true) == NONE
    }
}

/// All transactions of a history in order of invocation.
#[derive(Debug)]
pub(crate) struct Txns<'a> {
    pub(crate) history: &'a History,
    pub(crate) shape: Shape,
    pub(crate) list: Vec<Txn>,
    pub(crate) elements: Vec<Element>,
    pub(crate) keys: Interner,
    /// The placeholder key for operations without a key, which all act on one register; `NONE` if there are none.
    nameless: u32,
    pub(crate) values: Interner,
    /// Keys to which one value was written twice, with the two transactions and the value.
    pub(crate) twice: HashMap<u32, (u32, u32, u32)>,
    /// The number of relevant operations that were left out because they are not transactions, and the event of the
    /// first.
    left_out: (usize, usize),
    /// The events of the left-out operations that may have written.
    left_out_writes: Vec<usize>,
    mops: Vec<Mop>,
    /// The elements of all lists that were read, and where each list starts and the last ends.
    reads: Vec<u32>,
    lists: Vec<u32>,
    lease: Lease<'a>,
}

impl<'a> Txns<'a> {
    /// Parses the clients' transactions. Other operations are left out: see [`Txns::of_all`]. Only the writes of an
    /// unacknowledged transaction are kept, except that a cas keeps its read: if it took effect, it saw that value. The
    /// error names the malformed event, or says that the budget is exhausted.
    pub(crate) fn parse(
        history: &'a History,
        shape: Shape,
        budget: &'a Budget,
    ) -> Result<Txns<'a>, Sentence> {
        parse::parse(history.canonical(), shape, budget)
    }

    /// Makes the verdict unknown if left-out operations could change it: they may be invalid themselves, or may have
    /// written a value that was read.
    pub(crate) fn of_all(&self, verdict: Verdict) -> Verdict {
        let (count, first) = self.left_out;
        let is_excused = verdict.valid == Valid::False
            && verdict.anomalies.iter().all(|anomaly| anomaly.kind == "thin-air-read")
            && self.phantoms_are_left_out();
        if verdict.valid != Valid::True && !is_excused || count == 0 || self.list.is_empty() {
            return verdict;
        }
        let first = self.history.get(first);
        let what = if self.shape == Shape::Lists { "lists" } else { "registers" };
        let were = if count == 1 { "operation was" } else { "operations were" };
        let of = if count == 1 { "" } else { " the first of them" };
        let reason = format!(
            "{count} {were} left out,{of} {} ({} {}), which is not a transaction over {what}; nothing else is \
             wrong with the {} transactions",
            first.name(),
            first.f(),
            first.value(),
            self.list.len()
        );
        Verdict { counts: verdict.counts, stats: verdict.stats, ..Verdict::unknown(verdict.checker, reason) }
    }

    /// Whether the left-out operations can account for every value that no transaction wrote: each such value is the
    /// value of one of those operations, or an item in it.
    fn phantoms_are_left_out(&self) -> bool {
        let mut values: HashSet<Value> = HashSet::new();
        for &at in &self.left_out_writes {
            let value = self.history.get(at).value();
            values.extend(value.as_array().into_iter().flatten().cloned());
            values.insert(value);
        }
        let mut phantoms = self.elements.iter().filter(|element| element.writer(true) == NONE);
        phantoms.all(|element| values.contains(&self.values.value(element.value)))
    }

    /// The micro-operations of a transaction, in order.
    #[inline]
    pub(crate) fn mops(&self, txn: u32) -> &[Mop] {
        self.mops_of(txn..txn.saturating_add(1))
    }

    /// The micro-operations of successive transactions. The range may extend beyond the last one.
    #[inline]
    pub(crate) fn mops_of(&self, txns: Range<u32>) -> &[Mop] {
        &self.mops[self.first_mop(txns.start)..self.first_mop(txns.end)]
    }

    #[inline]
    fn first_mop(&self, txn: u32) -> usize {
        self.list.get(txn as usize).map_or(self.mops.len(), |txn| txn.first as usize)
    }

    /// The transaction that wrote an element, or `NONE` for the initial value.
    pub(crate) fn writer_of(&self, element: u32) -> u32 {
        self.elements.get(element as usize).map_or(NONE, |element| element.writer)
    }

    /// The elements of a list that was read.
    #[inline]
    pub(crate) fn read(&self, list: u32) -> &[u32] {
        &self.reads[self.lists[list as usize] as usize..self.lists[list as usize + 1] as usize]
    }

    /// Which transactions committed: the acknowledged ones, and any with an unknown outcome whose write a committed
    /// transaction read. No committed transaction read from the others, so leaving them out cannot change the verdict.
    /// With `allow_failed`, failed transactions are treated as having unknown outcomes.
    pub(crate) fn committed(&self, allow_failed: bool) -> Vec<bool> {
        let mut committed: Vec<bool> = self.list.iter().map(|txn| txn.outcome == Outcome::Ok).collect();
        if !allow_failed && self.list.iter().all(|txn| txn.outcome != Outcome::Unknown) {
            return committed;
        }
        let mut open: Vec<u32> = Vec::new();
        for txn in (0..).zip(&self.list).filter(|(_, txn)| txn.outcome == Outcome::Ok).map(|(id, _)| id) {
            open.push(txn);
            while let Some(txn) = open.pop() {
                self.each_read(txn, |element| {
                    let element = &self.elements[element as usize];
                    let writer = element.writer(allow_failed);
                    if writer != NONE
                        && !element.twice
                        && !std::mem::replace(&mut committed[writer as usize], true)
                    {
                        open.push(writer);
                    }
                });
            }
        }
        committed
    }

    /// These transactions plus, for each one with an unknown outcome, the readers that prove that it committed.
    pub(crate) fn with_readers(&self, txns: &[u32]) -> Vec<u32> {
        let mut all = txns.to_vec();
        if !txns.iter().any(|&txn| self.list[txn as usize].outcome == Outcome::Unknown) {
            return all;
        }
        let mut shown_by = vec![NONE; self.list.len()];
        let mut open: Vec<u32> = Vec::new();
        // Try the given transactions as readers first, so that no other is added if one of them suffices.
        let readers = txns.iter().copied().chain(0..self.list.len() as u32);
        for txn in readers.filter(|&txn| self.list[txn as usize].outcome == Outcome::Ok) {
            open.push(txn);
            while let Some(reader) = open.pop() {
                self.each_read(reader, |element| {
                    let element = &self.elements[element as usize];
                    let writer = element.writer;
                    let new = writer != NONE
                        && !element.twice
                        && self.list[writer as usize].outcome == Outcome::Unknown;
                    if new && shown_by[writer as usize] == NONE {
                        shown_by[writer as usize] = reader;
                        open.push(writer);
                    }
                });
            }
        }
        let mut at = 0;
        while let Some(&txn) = all.get(at) {
            let reader = shown_by[txn as usize];
            if reader != NONE && !all.contains(&reader) {
                all.push(reader);
            }
            at += 1;
        }
        all
    }

    fn each_read(&self, txn: u32, mut visit: impl FnMut(u32)) {
        for mop in self.mops(txn) {
            match *mop {
                Mop::Get { element, .. } if element != NONE => visit(element),
                Mop::Read { list, .. } => self.read(list).iter().for_each(|&element| visit(element)),
                _ => {}
            }
        }
    }

    /// The micro-operations of a transaction, grouped by key and in order within each key. `scratch` is a reusable
    /// buffer.
    pub(crate) fn by_key<'s>(
        &'s self,
        txn: u32,
        scratch: &'s mut Vec<Mop>,
    ) -> impl Iterator<Item = &'s [Mop]> {
        scratch.clear();
        scratch.extend_from_slice(self.mops(txn));
        scratch.sort_by_key(|mop| mop.key());
        scratch.chunk_by(|a, b| a.key() == b.key())
    }

    /// A message about a value that was written twice to one key, if there is one. Reads of such a value are ambiguous.
    pub(crate) fn written_twice(&self) -> Option<Sentence> {
        let (key, &(first, second, value)) = self.twice.iter().min()?;
        let [first, second] = [first, second].map(|txn| self.list[txn as usize].invoke as usize);
        Some(sentence!(
            "{} both write {} to {}; write each value to a key once",
            self.history.event_names(first, second),
            self.values.value(value),
            self.object(*key)
        ))
    }

    /// The name of a key, where operations have keys.
    pub(crate) fn key(&self, key: u32) -> Option<Value> {
        (key < self.keys.len() as u32 && key != self.nameless).then(|| self.keys.value(key))
    }

    /// Names a key in messages: `key 2`, or `the register` if operations have no keys.
    pub(crate) fn object(&self, key: u32) -> Sentence {
        self.key(key).map_or_else(|| sentence!("the register"), |key| Sentence::key(&key))
    }

    /// The elements that `txn` wrote to `key`, in order.
    pub(crate) fn written(&self, txn: u32, key: u32) -> impl Iterator<Item = u32> + '_ {
        self.mops(txn).iter().filter_map(move |mop| match *mop {
            Mop::Write { key: to, element } if to == key => Some(element),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use serde_json::json;

    use super::*;
    use crate::testing::Random;
    use crate::{Op, Process, Type};

    #[test]
    fn transaction_structs_stay_small() {
        assert_eq!((size_of::<Mop>(), size_of::<Txn>(), size_of::<Element>()), (12, 20, 20));
    }

    fn history(events: &[(Type, &'static str, Value)]) -> History {
        events.iter().map(|(kind, f, value)| Op::new(*f).kind(*kind).value(value.clone())).collect()
    }

    /// The micro-operations of each transaction, as `[f, key, value]`.
    fn told(txns: &Txns) -> Vec<Value> {
        let value = |element: u32| match txns.elements.get(element as usize) {
            Some(element) => txns.values.value(element.value),
            None => Value::Null,
        };
        let mop = |mop: &Mop| {
            let key = txns.keys.value(mop.key());
            match *mop {
                Mop::Write { element, .. } => json!(["w", key, value(element)]),
                Mop::Get { element, .. } => json!(["r", key, value(element)]),
                Mop::Read { list, .. } => {
                    let list: Vec<Value> = txns.read(list).iter().map(|&e| value(e)).collect();
                    json!(["r", key, list])
                }
            }
        };
        (0..txns.list.len() as u32).map(|txn| txns.mops(txn).iter().map(mop).collect()).collect()
    }

    #[test]
    fn parsed_transactions_match_the_recorded_ones() {
        let mut random = Random::of(5);
        for round in 0..2_000 {
            let shape = if round % 2 == 0 { Shape::Lists } else { Shape::Registers };
            let value = |random: &mut Random| match random.below(4) {
                0 => json!(random.below(20)),
                1 => json!(random.next() as i64),
                2 => json!(format!("v]\"{}", random.below(5))),
                _ => json!([random.below(3), "x"]),
            };
            let mut expected = Vec::new();
            let mut events = Vec::new();
            for _ in 0..random.below(6) {
                let mops: Vec<Value> = (0..random.below(5))
                    .map(|_| {
                        let key = value(&mut random);
                        match (random.below(2), shape) {
                            (0, Shape::Lists) => json!(["append", key, value(&mut random)]),
                            (0, _) => json!(["w", key, value(&mut random)]),
                            (_, Shape::Lists) => {
                                let list: Vec<Value> =
                                    (0..random.below(4)).map(|_| value(&mut random)).collect();
                                json!(["r", key, list])
                            }
                            _ if random.below(3) == 0 => json!(["r", key, null]),
                            _ => json!(["r", key, value(&mut random)]),
                        }
                    })
                    .collect();
                events.push((Type::Invoke, "txn", mops.clone().into()));
                events.push((Type::Ok, "txn", mops.clone().into()));
                let write = |mop: Value| {
                    if mop[0] == "append" { json!(["w", mop[1], mop[2]]) } else { mop }
                };
                expected.push(mops.into_iter().map(write).collect::<Value>());
            }
            let (history, budget) = (history(&events), Budget::default());
            let txns = Txns::parse(&history, shape, &budget).unwrap();
            assert_eq!(told(&txns), expected);
            let mut ids: HashMap<(u32, u32), u32> = HashMap::new();
            for (id, element) in txns.elements.iter().enumerate() {
                assert_eq!(
                    ids.insert((element.key, element.value), id as u32),
                    None,
                    "one element a version"
                );
            }
        }
    }

    #[test]
    fn writers_are_indexed_with_their_outcomes() {
        let writes = |n: u64| json!([["w", "x", n], ["w", "x", n + 1]]);
        let history = history(&[
            (Type::Invoke, "txn", writes(1)),
            (Type::Ok, "txn", writes(1)),
            (Type::Invoke, "txn", writes(3)),
            (Type::Fail, "txn", writes(3)),
            (Type::Invoke, "txn", json!([["w", "x", 2], ["r", "x", null], ["w", "y", 2]])),
            (Type::Info, "txn", json!(null)),
            (Type::Invoke, "txn", json!(null)),
            (Type::Ok, "txn", json!([["r", "y", 2], ["r", "x", 4]])),
        ]);
        let budget = Budget::default();
        let txns = Txns::parse(&history, Shape::Registers, &budget).unwrap();
        let all: Vec<(u32, u32, bool, bool)> =
            txns.elements.iter().map(|e| (e.writer, e.aborted, e.last, e.twice)).collect();
        let expected = [
            (0, NONE, false, false),
            (0, NONE, true, true),
            (NONE, 1, false, false),
            (NONE, 1, true, false),
            (2, NONE, true, false),
        ];
        assert_eq!(all, expected);
        assert_eq!(txns.committed(false), [true, false, true, true]);
        assert_eq!(txns.twice.values().copied().collect::<Vec<_>>(), [(0, 2, txns.elements[1].value)]);
        assert_eq!(txns.mops(2).len(), 2, "what was not acknowledged has only writes");
        let mut scratch = Vec::new();
        let groups: Vec<usize> = txns.by_key(3, &mut scratch).map(<[Mop]>::len).collect();
        assert_eq!((groups, txns.written(0, 0).count()), (vec![1, 1], 2));
    }

    #[test]
    fn single_operations_are_transactions_over_registers() {
        let plain = history(&[
            (Type::Invoke, "write", json!(1)),
            (Type::Ok, "write", json!(1)),
            (Type::Invoke, "cas", json!([1, 2])),
            (Type::Ok, "cas", json!([1, 2])),
            (Type::Invoke, "read", json!(null)),
            (Type::Ok, "read", json!(2)),
            (Type::Invoke, "cas", json!([2, 3])),
            (Type::Fail, "cas", json!([2, 3])),
            (Type::Invoke, "read", json!(null)),
        ]);
        let budget = Budget::default();
        let txns = Txns::parse(&plain, Shape::Registers, &budget).unwrap();
        let expected = json!([
            [["w", null, 1]],
            [["r", null, 1], ["w", null, 2]],
            [["r", null, 2]],
            [["r", null, 2], ["w", null, 3]],
            []
        ]);
        assert_eq!(Value::from(told(&txns)), expected);
        let keyed = history(&[
            (Type::Invoke, "write", json!(["k", 1])),
            (Type::Ok, "write", json!(["k", 1])),
            (Type::Invoke, "cas", json!(["k", [1, 2]])),
            (Type::Ok, "cas", json!(["k", [1, 2]])),
            (Type::Invoke, "get", json!(["l", null])),
            (Type::Ok, "get", json!(["l", null])),
            (Type::Invoke, "put", json!(["l", 5])),
            (Type::Info, "put", json!(null)),
        ]);
        let txns = Txns::parse(&keyed, Shape::Registers, &budget).unwrap();
        let expected =
            json!([[["w", "k", 1]], [["r", "k", 1], ["w", "k", 2]], [["r", "l", null]], [["w", "l", 5]]]);
        assert_eq!(Value::from(told(&txns)), expected);
        assert!(Txns::parse(&keyed, Shape::Lists, &budget).unwrap().list.is_empty());
    }

    /// If the new value of a cas with an unknown outcome was read, the cas also read its old value. So a history in
    /// which two such operations replaced the same value, and both were observed, is invalid.
    #[test]
    fn an_indeterminate_cas_whose_write_was_observed_also_read_its_old_value() {
        use crate::{Checker, Isolation, IsolationLevel, Polygraph, PolygraphModel, RwRegister, Valid};
        let cas = |process, kind, old: Value, new| {
            Op::new("cas").process(Process::Client(process)).kind(kind).value(json!([0, [old, new]]))
        };
        let read = |process, value: Value| {
            [Type::Invoke, Type::Ok].map(|kind| {
                Op::new("read").process(Process::Client(process)).kind(kind).value(json!([0, value]))
            })
        };
        let two: Vec<Op> = [(0, 1), (1, 2)]
            .into_iter()
            .flat_map(|(process, new)| {
                [Type::Invoke, Type::Info].map(|kind| cas(process, kind, Value::Null, new))
            })
            .collect();
        let seen: History = two.iter().cloned().chain(read(2, json!(1))).chain(read(3, json!(2))).collect();
        let one: History = two.iter().cloned().chain(read(2, json!(1))).chain(read(3, json!(1))).collect();
        let checkers: [Box<dyn Checker>; 4] = [
            Box::new(Polygraph::new(PolygraphModel::Serializable)),
            Box::new(Polygraph::new(PolygraphModel::ParallelSnapshotIsolation)),
            Box::new(Polygraph::new(PolygraphModel::SnapshotIsolation)),
            Box::new(RwRegister::default()),
        ];
        for checker in &checkers {
            assert_eq!(checker.check(&seen).valid, Valid::False, "{}", checker.name());
            assert_eq!(checker.check(&one).valid, Valid::True, "{}", checker.name());
        }
        // If a cas took effect, the transaction it read from committed. It cannot have seen a value that was never
        // written.
        let chain: History = [cas(0, Type::Invoke, json!(5), 6), cas(0, Type::Info, json!(5), 6)]
            .into_iter()
            .chain(
                [Type::Invoke, Type::Info]
                    .map(|kind| Op::new("write").process(Process::Client(1)).kind(kind).value(json!([0, 5]))),
            )
            .chain(read(2, json!(6)))
            .collect();
        let budget = Budget::default();
        let txns = Txns::parse(&chain, Shape::Registers, &budget).unwrap();
        assert_eq!(txns.committed(false), [true; 3]);
        let unread = |level| Isolation::new(level).check(&chain.witness(&[0, 5]));
        let verdict = unread(IsolationLevel::ReadCommitted);
        let anomaly = &verdict.anomalies[0];
        assert_eq!(anomaly.kind, "thin-air-read");
        // The cas alone need not have taken effect, so the witness must include the read of its value.
        assert_eq!(anomaly.witness, [1, 3]);
        let alone =
            Txns::parse(&history(&[(Type::Invoke, "cas", json!([0, [5, 6]]))]), Shape::Registers, &budget)
                .map(|txns| txns.committed(false));
        assert_eq!(alone.unwrap(), [false]);
    }

    #[test]
    fn malformed_values_are_named_and_a_small_budget_is_kept() {
        for (f, value) in [
            ("txn", json!([["w", 0]])),
            ("txn", json!([["w", 0, null]])),
            ("txn", json!([["w", 0, 1, 2]])),
            ("txn", json!([["append", 0, 1]])),
            ("txn", json!([3])),
            ("txn", json!([1, 2])),
            ("txn", json!("x")),
            ("cas", json!([1])),
            ("delete", json!(1)),
        ] {
            let history = history(&[(Type::Invoke, f, value.clone()), (Type::Ok, f, value)]);
            let budget = Budget::default();
            let error = Txns::parse(&history, Shape::Registers, &budget).unwrap_err();
            assert!(error.starts_with("event "), "{error:?}");
        }
        let many: History = (0..20_000)
            .map(|n| Op::new("txn").process(Process::Client(n)).value(json!([["w", n, n]])))
            .collect();
        let budget = Budget::default().memory_bytes(1 << 16);
        let error = Txns::parse(&many, Shape::Registers, &budget).unwrap_err();
        assert!(error.contains("memory cap"), "{error:?}");
        budget.cancel();
        assert!(Txns::parse(&many, Shape::Registers, &budget).unwrap_err().contains("cancelled"));
    }
}
