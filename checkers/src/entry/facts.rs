//! Summarizes which kinds of operations and values a history has, in one pass.

use std::collections::BTreeSet;

use super::Object;
use crate::history::{Does, Kind, OpRef, Raw, adds};
use crate::{History, Type};

/// A summary of a history's operations and values, from which the data type under test is inferred.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The function names (`f`) of the client operations.
    pub fs: BTreeSet<String>,
    /// Every client operation failed.
    pub all_failed: bool,
    /// There are transactions over lists.
    pub lists: bool,
    /// There are transactions over registers.
    pub registers: bool,
    /// There are transactions that send to logs and poll them.
    pub logs: bool,
    /// Every non-transactional operation on registers, maps or counters has a value of the form `[key, value]`.
    pub keyed: bool,
    /// Like `keyed`, for sets. If the history has no `add`, a read of `[a, b]` where `b` is not a list or null is a set
    /// of two elements, not a key and a value.
    pub keyed_sets: bool,
    /// A read returned a list (`[key, list]` in a keyed history). Null counts as the empty list if the history has adds
    /// and no read returned anything else.
    pub reads_lists: bool,
    /// A read returned a map.
    pub reads_maps: bool,
    /// The value of every read and write is a map, as in operations on several registers at once.
    pub maps: bool,
    /// A read was invoked with a map, whose keys name the registers to read.
    pub asks_maps: bool,
    /// The kind of object that the file declares; `election` if the only operations are reads of a leader and its term.
    pub object: Option<String>,
    /// Whether the events are known to be in real-time order.
    pub real_time: bool,
}

/// A function name and the kind of operation that it implies.
#[derive(Clone, Copy, Debug)]
struct Named<'h> {
    f: &'h str,
    kind: Option<Kind>,
}

impl Named<'_> {
    /// Classifies a function name. An add counts as a write.
    fn of(f: &str) -> Named<'_> {
        if adds(f) { Named { f: "add", kind: Some(Kind::Write) } } else { Named { f, kind: Kind::of(f) } }
    }
}

/// Observations about non-transactional operations.
#[derive(Clone, Copy, Debug, Default)]
struct Singles {
    /// A read returned a list; for `lists_keyed`, `[key, list]`.
    lists: bool,
    lists_keyed: bool,
    /// A read returned `[key, value]` with a value that is neither a list nor null.
    scalars_keyed: bool,
    /// A read succeeded; for `scalars`, with a value that is neither a list nor null.
    reads: bool,
    scalars: bool,
    /// Some value is a map; for `others`, some value is not.
    maps: bool,
    others: bool,
    /// A read returned a leader and its term.
    leaders: bool,
}

impl Singles {
    /// Whether no event with this value can add an observation. In a long history this is true of nearly all values, so
    /// the processor predicts it, unlike the branches on an event's function and type.
    fn covers(&self, value: Raw<'_>) -> bool {
        match value {
            Raw::Pair(..) => self.scalars_keyed,
            Raw::Text([.., b']', b']']) => false,
            Raw::Text(text) => self.scalars_keyed && matches!(text, [b'[', b'"', ..]),
            Raw::Null | Raw::Bool(_) | Raw::Int(_) => self.scalars && self.others,
        }
    }
}

/// Observations about transactions.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    appends: bool,
    writes: bool,
    /// A transaction read a list.
    lists: bool,
    /// A transaction read a value that is neither a list nor null.
    values: bool,
    /// Some transaction has a function other than `txn`, such as `read` or `write`.
    unnamed: bool,
    settled: Option<bool>,
}

impl Seen {
    /// Whether further transactions cannot change the facts: one kind of update was seen, and the name of no other kind
    /// occurs anywhere. Searching for the names is much faster than parsing the transactions.
    fn is_settled(&mut self, history: &History) -> bool {
        let others: &[&str] = if self.appends { &["w\",", "write\",", "put\","] } else { &["append\","] };
        let occurs = |name: &&str| history.may_contain(name);
        // The formats without invocations have only reads and writes.
        let has_no_others =
            || history.has_derived_invocations() || !others.iter().chain(&["send\"", "poll\""]).any(occurs);
        (self.appends || self.writes) && *self.settled.get_or_insert_with(has_no_others)
    }
}

impl Facts {
    /// Collects the facts of a history.
    pub fn of(history: &History) -> Facts {
        let history = history.canonical();
        let mut facts = Facts {
            object: history.object().map(str::to_owned),
            real_time: history.has_real_time(),
            ..Facts::default()
        };
        let (mut singles, mut seen) = (Singles::default(), Seen::default());
        let labels = history.labels_of_clients();
        let count =
            |kind| labels.iter().filter(|label| label.kind == kind).map(|label| label.events).sum::<u32>();
        let (begun, failed) = (count(Type::Invoke), count(Type::Fail));
        let named: Vec<Named> = labels.iter().map(|label| Named::of(label.f)).collect();
        let used = named.iter().zip(&labels).filter(|(_, label)| label.events > 0);
        facts.fs = used.map(|(named, _)| named.f.to_owned()).collect();
        let has_telling_values = named.iter().any(|named| named.kind.is_some()) || history.may_contain("[[");
        let are_transactions = facts.fs.iter().all(|f| f == "txn");
        for op in history.iter().take_while(|_| has_telling_values).filter(|op| op.is_client()) {
            if are_transactions && seen.settled == Some(true) {
                break;
            }
            if singles.covers(op.raw()) {
                continue;
            }
            let Named { f, kind } = named[op.label()];
            match kind {
                _ if !matches!(op.raw(), Raw::Text([b'[', b'[', ..])) && kind.is_none() => {}
                None if f == "txn" => facts.note_txn(op, &mut seen),
                _ if op.raw().is_transaction() => {
                    seen.unnamed = true;
                    facts.note_txn(op, &mut seen);
                }
                Some(kind) => facts.note_single(op, kind, &mut singles),
                None => facts.note_txn(op, &mut seen),
            }
        }
        facts.all_failed = begun > 0 && begun == failed;
        facts.keyed = history.is_keyed();
        facts.keyed_sets = facts.keyed && (facts.has("add") || !singles.scalars_keyed);
        facts.reads_lists = if facts.keyed { singles.lists_keyed } else { singles.lists };
        facts.reads_lists |= facts.has("add") && singles.reads && !singles.scalars && !singles.scalars_keyed;
        facts.maps = singles.maps && !singles.others;
        facts.lists = seen.appends || seen.lists && !seen.writes;
        let beside_singles = facts.has("txn") && facts.fs.iter().any(|f| Kind::of(f).is_some());
        let only_nulls = (seen.unnamed || beside_singles && !facts.reads_lists) && !seen.lists;
        facts.registers = seen.writes || (seen.values || only_nulls) && !seen.appends;
        if singles.leaders && facts.fs.len() == 1 {
            facts.object.get_or_insert_with(|| "election".to_owned());
        }
        facts
    }

    fn note_single(&mut self, op: OpRef<'_>, kind: Kind, seen: &mut Singles) {
        let is_map = op.raw().entries().is_some();
        self.asks_maps |= kind == Kind::Read && op.kind() == Type::Invoke && is_map;
        // Take the value of a read from its completion, and that of any other operation from its invocation.
        if op.kind() != (if kind == Kind::Read { Type::Ok } else { Type::Invoke }) {
            return;
        }
        seen.maps |= is_map;
        seen.others |= !is_map;
        if kind == Kind::Read {
            self.reads_maps |= is_map;
            seen.leaders |= is_map && ["term", "leader"].iter().all(|name| op.raw().entry(name).is_some());
            seen.reads = true;
            seen.scalars |= op.raw() != Raw::Null && op.raw().items().is_none();
            seen.lists |= op.raw().items().is_some();
            if seen.scalars_keyed && !matches!(op.raw(), Raw::Text([.., b']', b']'])) {
                return;
            }
            let beside_key = op.raw().pair().map(|(_, value)| value).filter(|value| *value != Raw::Null);
            seen.lists_keyed |= beside_key.is_some_and(|value| value.items().is_some());
            seen.scalars_keyed |= beside_key.is_some_and(|value| value.items().is_none());
        }
    }

    /// Records the kinds of steps in a transaction. A read of a list indicates lists, as an append does, unless
    /// registers are written. A read of any other value indicates registers, as a write does.
    fn note_txn(&mut self, op: OpRef<'_>, seen: &mut Seen) {
        if self.logs || seen.appends && seen.writes || seen.is_settled(op.history()) {
            return;
        }
        if !matches!(op.raw(), Raw::Text([b'[', b'[', ..])) {
            return;
        }
        for mop in op.raw().items().into_iter().flatten() {
            let Some(mut parts) = mop.items() else { return };
            let Some(f) = parts.next().and_then(Raw::plain_str) else { return };
            match Does::of(f.as_bytes()) {
                Some(Does::Append) => seen.appends = true,
                Some(Does::Write) => seen.writes = true,
                Some(Does::Read) => match parts.nth(1) {
                    None | Some(Raw::Null) => {}
                    Some(value) if value.items().is_some() => seen.lists = true,
                    Some(_) => seen.values = true,
                },
                None => self.logs |= ["send", "poll"].contains(&f.trim_start_matches(':')),
            }
        }
    }

    /// Whether the history has operations with the function `f`.
    pub fn has(&self, f: &str) -> bool {
        self.fs.contains(f)
    }

    /// Whether all operations are single reads and writes of registers.
    pub(crate) fn single_registers(&self) -> bool {
        !self.fs.is_empty() && self.fs.iter().all(|f| Kind::of(f).is_some_and(|kind| kind != Kind::Delete))
    }

    /// Whether the operations fit this data type.
    pub(crate) fn are_of(&self, object: Object) -> bool {
        match object {
            Object::Logs => self.logs,
            _ if self.logs => false,
            Object::Lists => self.lists || (self.transactions() && !self.registers),
            Object::TxnRegisters => self.transactions() && !self.lists,
            Object::Registers => (self.transactions() || self.single_registers()) && !self.lists,
            Object::KeyedRegisters => self.keyed,
            Object::MultiRegister => self.registers || self.maps,
            Object::Set => {
                self.has("contains") || self.has("remove") || self.object.as_deref() == Some("set")
            }
            Object::Counter | Object::Single => !self.transactions(),
        }
    }

    /// Whether there are transactions.
    pub fn transactions(&self) -> bool {
        self.lists || self.registers || self.has("txn")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Op;
    use crate::testing::{Random, cases};

    /// Events are skipped once earlier ones have covered them, so a wrong rule would make the order matter.
    #[test]
    fn facts_and_keying_do_not_depend_on_the_order_of_operations() {
        let usual = json!([[[1, 2], [3, 4], [5, null]], [["k", "v"], ["l", "w"], ["k", null]], [1, 2, null]]);
        let odd = json!([
            null, true, 7, "k", [], [1, 2], [1, null], [1, 2, 3], [1, [2, 3]], [[1], 2], ["k", "v"], ["k", [1]],
            ["k", {"a": 1}], {"a": 1}, {"term": 1, "leader": "n1"}, [["w", 1, 2]], [["append", 1, 2]]
        ]);
        let rng = &mut Random::of(1);
        let pick =
            |rng: &mut Random, all: &serde_json::Value| all[rng.below(all.as_array().unwrap().len())].clone();
        for _ in 0..cases(50_000) {
            let usual = pick(rng, &usual);
            let operation = |rng: &mut Random, values, functions| {
                let f = ["read", "write", "cas", "delete", "add", "txn", "pop"][rng.below(functions)];
                [Type::Invoke, Type::Ok].map(|kind| Op::new(f).kind(kind).value(pick(rng, values)))
            };
            let mut operations = Vec::from_iter((0..rng.below(12)).map(|_| operation(rng, &usual, 2)));
            operations.push(operation(rng, &odd, 7));
            let told = |history: History| {
                let keying = history.keying();
                format!(
                    "{:?} {} {}",
                    Facts::of(&history),
                    keying.is_guess(),
                    keying.clash(&history).is_some()
                )
            };
            let [last, first] = [0, 1].map(|by| {
                operations.rotate_right(by);
                History::from_iter(operations.concat())
            });
            if last.habits().is_empty() && first.habits().is_empty() {
                assert_eq!(told(last), told(first), "{operations:?}");
            }
        }
    }
}
