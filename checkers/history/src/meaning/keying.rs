//! Detects whether the operations of a history carry keys. This is done once for all checkers.

use std::collections::HashSet;
use std::sync::OnceLock;

use serde_json::Value;

use crate::{History, OpRef, Raw, Type};

/// The kinds of operations that a register has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Read,
    Write,
    Delete,
    Cas,
}

impl Kind {
    /// Classifies a function name; `None` if it is not a register operation.
    pub fn of(f: &str) -> Option<Kind> {
        match f {
            "read" | "get" => Some(Kind::Read),
            "write" | "put" => Some(Kind::Write),
            "cas" => Some(Kind::Cas),
            "delete" => Some(Kind::Delete),
            _ => None,
        }
    }
}

/// Function names for peeking at the next element of a queue or a stack.
pub const PEEKS: [&str; 5] = ["peek", "front", "top", "first", "head"];

/// Whether this function takes no argument, so that the value of its invocation may be just a key.
pub(crate) fn takes_no_argument(f: &str) -> bool {
    matches!(f, "read" | "get" | "delete" | "dequeue" | "deq" | "pop" | "poll" | "take" | "receive" | "drain")
        || matches!(f, "acquire" | "release" | "lock" | "unlock" | "generate" | "inc")
        || PEEKS.contains(&f)
}

/// Whether this function adds an element to a set. As in Maelstrom, a broadcast adds to the set of messages seen.
pub fn adds(f: &str) -> bool {
    matches!(f, "add" | "broadcast")
}

/// Whether this function stores its argument.
pub fn stores(f: &str) -> bool {
    Kind::of(f) == Some(Kind::Write) || adds(f) || matches!(f, "append" | "enqueue" | "push")
}

/// Whether values are `[key, value]` (for a cas, `[key, [old, new]]`). This holds for all operations or for none.
///
/// A client that reads one of several objects must name it, so the invocations decide: if no read names a key, pairs
/// may be the values of a single register. Some recorders write null as the argument of every read. In that case pairs
/// are taken as `[key, value]` if the first item is always a string, if there are adds, or if all values read are
/// lists.
#[derive(Clone, Copy, Debug, Default)]
pub struct Keying {
    keyed: bool,
    guessed: bool,
    /// An event with a key and an update without a key, if the history has both.
    clash: Option<(usize, usize)>,
}

/// The evidence for and against keys, collected from the events.
#[derive(Default)]
struct Evidence {
    /// The first update whose value is a pair, and the first whose value is not.
    with: Option<usize>,
    without: Option<usize>,
    /// The first read invoked with a pair; and whether a read or a delete is invoked with a non-null scalar.
    asks_pairs: Option<usize>,
    asks_names: bool,
    /// Reads are invoked with different pairs.
    asks_several: bool,
    /// Some read returned a pair (`returns_pairs`), or something else (`returns_others`).
    returns_pairs: bool,
    returns_others: bool,
    /// A read returned a list that is not a pair.
    returns_lists: bool,
    /// The first item of some pair is a list (`lists`), or neither a list nor a string (`others`).
    lists: bool,
    others: bool,
    /// A read returned a pair whose second item is neither a list nor null.
    scalars: bool,
    /// The history has adds to counters or sets.
    adds: bool,
    /// A `get` or a `delete` is invoked with a string, as on a map.
    map_names: bool,
    /// For functions other than those of registers: some invocation has `[key, null]` (`other_keys`), only a name
    /// (`other_names`), or neither a pair nor a name (`other_plain`).
    other_keys: bool,
    other_names: bool,
    other_plain: bool,
    /// There are transactions, whose objects have names.
    transactions: bool,
}

impl Evidence {
    /// Whether a read or a write of a [`Raw::Pair`] can add nothing. Skipping those events saves the mispredicted
    /// branches of [`note`](Evidence::note).
    fn covers_pairs(&self) -> bool {
        self.asks_several && self.with.is_some() && self.returns_pairs && self.scalars && self.others
    }

    fn note_other(&mut self, invocation: OpRef<'_>) {
        match invocation.raw().pair() {
            Some((_, Raw::Null)) => self.other_keys = true,
            Some(_) => {}
            None if is_name(invocation.raw()) && takes_no_argument(invocation.f()) => self.other_names = true,
            None => self.other_plain = true,
        }
    }

    fn note(&mut self, event: OpRef<'_>, kind: Kind) {
        let value = event.raw();
        self.map_names |= matches!(value, Raw::Text([b'"', ..]))
            && event.kind() == Type::Invoke
            && matches!(event.f(), "get" | "delete");
        match (kind, event.kind()) {
            (Kind::Read, Type::Invoke) => {
                if value.pair().is_some() {
                    let first = *self.asks_pairs.get_or_insert(event.index());
                    self.asks_several = self.asks_several || event.history().get(first).raw() != value;
                }
                self.asks_names |= is_name(value);
            }
            (Kind::Read, Type::Ok) => match value.pair() {
                Some((_, second)) => {
                    self.first(value);
                    self.returns_pairs = true;
                    self.scalars |= second != Raw::Null && second.items().is_none();
                }
                None => {
                    self.returns_others = true;
                    self.returns_lists |= value.items().is_some();
                }
            },
            (Kind::Delete, Type::Invoke) if value.pair().is_none() => self.asks_names |= is_name(value),
            (_, Type::Invoke) => {
                let keyed = match kind {
                    Kind::Cas => value.pair().is_some_and(|(_, change)| change.pair().is_some()),
                    _ => true,
                };
                let slot = if keyed && self.first(value) { &mut self.with } else { &mut self.without };
                slot.get_or_insert(event.index());
            }
            _ => {}
        }
    }

    /// Returns whether the value is a pair, and records the type of its first item.
    #[inline]
    fn first(&mut self, value: Raw<'_>) -> bool {
        let Some((first, _)) = value.pair() else { return false };
        self.lists |= first.items().is_some();
        self.others |= !matches!(first, Raw::Text([b'"', ..])) && first.items().is_none();
        true
    }

    fn keyed(&self, history: &History) -> bool {
        let by_names = || (self.asks_names || self.other_names) && names_begin_pairs(history);
        if self.without.is_some() || self.is_one_bare_set() && !by_names() {
            return false;
        }
        let named = self.asks_pairs.is_some()
            || self.asks_names && self.with.is_some()
            || self.transactions
                && (self.asks_names || self.with.is_some() || self.returns_pairs && !self.returns_others)
            || !self.other_plain && (self.other_keys || self.map_names || by_names());
        let told = match (self.returns_pairs, self.returns_others) {
            (_, true) => false,
            (true, false) => self.adds || !self.scalars || !(self.lists || self.others),
            (false, false) => self.with.is_some(),
        };
        (named || told) && !(self.adds && self.lists && reads_sets_of_pairs(history))
    }

    /// Whether a single set is read as a bare list. Jepsen then treats added values as elements, even if they are
    /// pairs.
    fn is_one_bare_set(&self) -> bool {
        self.adds && self.returns_lists && !self.asks_several
    }

    /// Whether the evidence is ambiguous: pairs are written and read but no read names a key, or the history looks like
    /// a single set although its reads do name a key.
    fn is_ambiguous(&self) -> bool {
        let all_pairs = self.with.is_some() && self.without.is_none() && self.returns_pairs;
        all_pairs && self.asks_pairs.is_none() && !self.asks_names && !self.adds && !self.transactions
            || self.is_one_bare_set() && self.asks_pairs.is_some()
    }

    /// Finds conflicting evidence: one event with a key and one without. If no read names a key, this is no conflict,
    /// because a register may hold both pairs and other values.
    fn clash(&self) -> Option<(usize, usize)> {
        let reads = self.returns_pairs || self.returns_others;
        let with = if reads && !self.asks_names { None } else { self.with };
        self.asks_pairs.or(with).zip(self.without)
    }
}

/// Whether the sole argument of some operation is also the first item of another operation's pair. This suggests that
/// the argument is a key, and not something else such as a time-out.
fn names_begin_pairs(history: &History) -> bool {
    let clients = || history.iter().filter(|event| event.is_client());
    let firsts: HashSet<Raw<'_>> = clients()
        .filter(|event| event.kind() == Type::Invoke)
        .filter_map(|event| Some(event.raw().pair()?.0))
        .collect();
    clients().any(|event| {
        event.kind() == Type::Invoke
            && takes_no_argument(event.f())
            && is_name(event.raw())
            && firsts.contains(&event.raw())
    })
}

/// Whether the value is a non-null scalar, and so could name an object.
fn is_name(value: Raw<'_>) -> bool {
    value != Raw::Null && value.items().is_none() && value.entries().is_none()
}

impl Keying {
    /// Infers the keying from a whole history.
    pub(crate) fn of(history: &History) -> Keying {
        let mut evidence = Evidence::default();
        // An add counts as the same evidence as a write.
        let kind = |f: &str| Kind::of(f).or(adds(f).then_some(Kind::Write));
        let kinds: Vec<Option<Kind>> = history.labels().map(|label| kind(label.f)).collect();
        evidence.adds = history.labels().any(|label| adds(label.f));
        // Without operations on registers, the scan is over once a value shows that there are no keys.
        let needs_all = kinds.iter().any(Option::is_some);
        for event in history.iter().filter(|event| event.is_client()) {
            if evidence.other_plain && !needs_all {
                break;
            }
            let kind = kinds[event.label()];
            if evidence.covers_pairs()
                && matches!(kind, Some(Kind::Read | Kind::Write))
                && matches!(event.raw(), Raw::Pair(..))
            {
                continue;
            }
            match kind {
                None if event.kind() != Type::Invoke => {}
                None if event.f() == "txn" => (evidence.other_plain, evidence.transactions) = (true, true),
                None if evidence.other_plain => {}
                _ if event.raw().is_transaction() => evidence.transactions = true,
                Some(kind) => evidence.note(event, kind),
                None => evidence.note_other(event),
            }
        }
        Keying { keyed: evidence.keyed(history), guessed: evidence.is_ambiguous(), clash: evidence.clash() }
    }

    /// The keying of a history whose file or user declared whether it has keys.
    pub(crate) fn told(keyed: bool) -> Keying {
        Keying { keyed, guessed: false, clash: None }
    }

    /// Whether the keying is only a guess, because the operations fit both one register that holds pairs and one
    /// register per key.
    pub fn is_guess(self) -> bool {
        self.guessed
    }

    /// Whether the operations carry keys; false if there is no evidence either way.
    pub fn keyed(self) -> bool {
        self.keyed
    }

    /// The error message if some values carry a key and others do not.
    pub fn clash(self, history: &History) -> Option<String> {
        let (with, without) = self.clash?;
        Some(format!(
            "{} carries [key, value] and {} does not: give every read, write and cas a key, or none",
            history.event_name(with),
            history.event_name(without)
        ))
    }
}

/// Copies the key to both events of an operation if only one of them had a separate key field.
pub(crate) fn share_keys(history: &mut History, has_key: impl Fn(usize) -> bool) {
    let pairs = history.pairs();
    let lender = |at: usize| pairs.of(at).filter(|&other| !has_key(at) && has_key(other));
    // A recording tool may put the key in a separate field in one event, and inside the value in the other.
    let is_inside = history
        .iter()
        .any(|event| lender(event.index()).is_some_and(|other| history.get(other).raw() == event.raw()));
    let (mut with, mut without) = (None, None);
    for at in 0..history.len() {
        let event = history.get(at);
        // A cas of `[key, old, new]` has its key already.
        let is_flat = event.f() == "cas" && event.raw().items().is_some_and(|items| items.count() == 3);
        if !event.is_client() || is_flat {
            continue;
        }
        let first = |at: usize| Some(history.get(at).raw().pair()?.0);
        let (own, invokes) = (first(at), event.kind() == Type::Invoke);
        let key = match lender(at) {
            Some(other) => first(other).filter(|&key| !(is_inside && own == Some(key))),
            None if invokes && own.is_none() => pairs.of(at).and_then(first),
            None => None,
        };
        if invokes {
            (if own.or(key).is_some() { &mut with } else { &mut without }).get_or_insert(at);
        }
        // A completion needs the key only if its value is a list, which could be mistaken for `[key, value]`.
        if let Some(key) = key.filter(|_| invokes || event.raw().items().is_some()) {
            let value = Value::Array(vec![key.to_value(), event.value()]);
            history.records[at].value = history.arena.encode(&value);
        }
    }
    history.keying = OnceLock::from(Keying { clash: with.zip(without), ..Keying::told(true) });
}

/// Resolves an ambiguity when every value is a pair and some first items are lists. Returns true if the pairs are set
/// elements (and a read returned two of them), false if they are `[key, value]` with lists as keys.
///
/// An item of a read counts as an element if it was added as is, and as a key if something was added under it. If
/// neither is known, an item that is not a pair indicates keys. Without any evidence, the lists are keys if the first
/// item of every added pair is a list.
fn reads_sets_of_pairs(history: &History) -> bool {
    let (mut keys, mut elements, mut scalar) = (HashSet::new(), HashSet::new(), false);
    let ops = || history.iter().filter(|op| op.is_client());
    for add in ops().filter(|op| adds(op.f()) && op.kind() == Type::Invoke) {
        elements.insert(add.value().to_string());
        if let Some((key, _)) = add.raw().pair() {
            scalar |= key.items().is_none();
            keys.insert(key.to_value().to_string());
        }
    }
    let mut pairs = None;
    for read in ops().filter(|op| Kind::of(op.f()) == Some(Kind::Read) && op.kind() == Type::Ok) {
        let Some((first, second)) = read.raw().pair() else { continue };
        let [key, value] = [first, second].map(|item| item.to_value().to_string());
        let added = [&key, &value].into_iter().filter(|&item| elements.contains(item)).count();
        if added > usize::from(keys.contains(&key)) {
            return true;
        } else if keys.contains(&key) || [first, second].iter().any(|item| item.pair().is_none()) {
            pairs = Some(false);
        }
    }
    pairs.unwrap_or(scalar)
}
