//! Normalizes the conventions of other recording tools into the form that checkers expect. These conventions can only
//! be detected from the whole history.
//!
//! Reading a file does not apply these rewrites, because a custom specification may need the events as they were
//! recorded.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::OnceLock;

use serde_json::{Value, json};

use super::keying::takes_no_argument;
use crate::syntax::cursor::contains;
use crate::{CAS_MISMATCH, History, Kind, Op, OpRef, Raw, Type, adds, split_input, split_output};

/// The canonical history, and a warning for each convention that was rewritten.
pub(crate) type Rewritten = (History, Vec<&'static str>);

/// A change to the history. The `usize` is the index of the event to change.
enum Edit {
    Value(usize, Value),
    /// Turns the event into a `fail` with this error and value.
    Refusal(usize, &'static str, Value),
    /// Changes the event's function.
    Rename(usize, &'static str),
    /// Values are no longer `[key, value]`.
    Unkeyed,
}

const TYPES: [Type; 4] = [Type::Invoke, Type::Ok, Type::Fail, Type::Info];

/// A recorder convention: its warning, and a function that returns the edits that normalize it.
type Convention = (&'static str, fn(&History) -> Vec<Edit>);

const CONVENTIONS: [Convention; 14] = [
    (
        "functions in capitals, `lock`, `unlock`, and `set` beside `get`, are read as the usual ones",
        other_spellings,
    ),
    ("a list of balances is read as the accounts 0, 1, 2 and so on", listed_balances),
    ("a map with a key and a value is read as [key, value]", keys_in_maps),
    ("a cas of three values is read as [key, old, new]", flat_cas),
    ("a write that names only its key takes the value of its ok", named_writes),
    ("a write whose completion fills in a null of its argument takes the completed value", filled_writes),
    ("the key beside a transaction is read as a part of each key in it", keyed_transactions),
    (
        "reads return lists without their key, so a list that begins with the key is also read as a whole",
        bare_lists,
    ),
    (
        "writes complete with a value that extends their argument, and reads return it: that value is used",
        stored_values,
    ),
    ("a cas to null takes the new value of its ok", chosen_by_cas),
    ("the empty string is read as a missing key, as in Porcupine's map", empty_strings),
    ("a cas that is ok with the result false is read as a mismatch", false_cas),
    ("an operation on a lock or a queue that is ok with the result false is read as refused", false_results),
    ("an inc that returns nothing is read as an add of 1", silent_increments),
];

impl History {
    /// The history as the built-in checkers read it: either `self`, or a copy with its [`habits`](History::habits)
    /// (unusual recorder conventions) normalized. Events keep their indices.
    pub fn canonical(&self) -> &History {
        self.rewritten().map_or(self, |rewritten| &rewritten.0)
    }

    /// One warning for each unusual recording convention in the history, such as an `ok` cas with the result `false`.
    pub fn habits(&self) -> &[&'static str] {
        self.rewritten().map_or(&[], |rewritten| &rewritten.1)
    }

    fn rewritten(&self) -> Option<&Rewritten> {
        let rewrite = || {
            let (mut history, mut warnings) = (Cow::Borrowed(self), Vec::new());
            for (warning, edits) in CONVENTIONS {
                let edits = edits(&history);
                warnings.extend(edits.first().map(|_| warning));
                edits.into_iter().for_each(|edit| history.to_mut().edit(edit));
            }
            let Cow::Owned(history) = history else { return None };
            Some(Box::new((History { canonical: OnceLock::from(None), ..history }, warnings)))
        };
        self.canonical.get_or_init(rewrite).as_deref()
    }

    fn edit(&mut self, edit: Edit) {
        let (at, value) = match edit {
            Edit::Unkeyed => return self.set_keyed(false),
            Edit::Value(at, value) => (at, value),
            Edit::Refusal(at, error, value) => {
                self.relabel(at, |op| Op { kind: Type::Fail, error: Some(error.to_owned()), ..op });
                (at, value)
            }
            Edit::Rename(at, f) => {
                self.relabel(at, |op| Op { f: f.into(), ..op });
                (at, self.get(at).value())
            }
        };
        self.records[at].value = self.arena.encode(&value);
        if self.about.keyed.is_none() {
            self.keying.take();
        }
    }

    fn relabel(&mut self, at: usize, change: impl FnOnce(Op) -> Op) {
        let op = change(self.get(at).to_op());
        let label = self.labels.intern(op.kind, &op.f, || op.f.clone(), op.error.as_deref());
        self.labels.replace(&mut self.records[at].label, label);
    }

    /// The client events with this type and a matching function. Skips the scan if no label matches.
    fn events(&self, kind: Type, f: fn(&str) -> bool) -> impl Iterator<Item = OpRef<'_>> {
        let wanted: Vec<bool> = self.labels().map(|label| label.kind == kind && f(label.f)).collect();
        let len = if wanted.contains(&true) { self.len() } else { 0 };
        self.iter().take(len).filter(move |event| wanted[event.label()] && event.is_client())
    }

    /// Pairs each of these events with the other event of its operation (invocation or completion), if there is one.
    fn paired<'h>(
        &'h self,
        events: impl Iterator<Item = OpRef<'h>>,
    ) -> impl Iterator<Item = (OpRef<'h>, OpRef<'h>)> {
        let mut pairs = None;
        events.filter_map(move |event| {
            Some((event, self.get(pairs.get_or_insert_with(|| self.pairs()).of(event.index())?)))
        })
    }
}

fn reads(f: &str) -> bool {
    Kind::of(f) == Some(Kind::Read)
}

fn writes(f: &str) -> bool {
    Kind::of(f) == Some(Kind::Write)
}

fn says_false(ok: &OpRef<'_>) -> bool {
    ok.raw() == Raw::Bool(false) || ends_with(ok.raw(), b",false")
}

/// Whether the last scalar in a list is this one.
fn ends_with(value: Raw<'_>, scalar: &[u8]) -> bool {
    let Raw::Text(text) = value else { return false };
    text[..text.len() - text.iter().rev().take_while(|&&byte| byte == b']').count()].ends_with(scalar)
}

/// Normalizes spellings such as `WRITE`, `Get`, `compareAndSet`, and the `set` of Redis and memcached.
fn other_spellings(history: &History) -> Vec<Edit> {
    const USUAL: [&str; 18] = [
        "read", "write", "cas", "get", "put", "delete", "append", "add", "remove", "enqueue", "dequeue",
        "push", "pop", "acquire", "release", "transfer", "txn", "inc",
    ];
    let has_get = history.labels().any(|label| label.f.eq_ignore_ascii_case("get"));
    let usual = |f: &str| match &*f.trim().to_ascii_lowercase().replace(['-', '_'], "") {
        "set" if has_get => Some("put"),
        "del" => Some("delete"),
        "lock" | "trylock" => Some("acquire"),
        "unlock" => Some("release"),
        "compareandset" | "compareandswap" => Some("cas"),
        plain => USUAL.into_iter().find(|usual| *usual == plain && *usual != f),
    };
    let names: Vec<Option<&'static str>> = history.labels().map(|label| usual(label.f)).collect();
    let events = history.iter().take(if names.iter().any(Option::is_some) { history.len() } else { 0 });
    let edit = |event: OpRef<'_>| Some(Edit::Rename(event.index(), names[event.label()]?));
    events.filter(|event| event.is_client()).filter_map(edit).collect()
}

/// Handles bank reads that return a list such as `[10, 10, 10]`, as in older Jepsen tests.
fn listed_balances(history: &History) -> Vec<Edit> {
    if history.events(Type::Invoke, |f| f == "transfer").next().is_none() {
        return Vec::new();
    }
    let edit = |read: OpRef<'_>| {
        let balances = Some(read.raw().items()?).filter(|_| !history.is_keyed())?;
        let balance = |(account, balance): (usize, Raw<'_>)| {
            matches!(balance, Raw::Int(_) | Raw::Null).then(|| (account.to_string(), balance.to_value()))
        };
        Some(Edit::Value(
            read.index(),
            Value::Object(balances.enumerate().map(balance).collect::<Option<_>>()?),
        ))
    };
    history.events(Type::Ok, reads).filter_map(edit).collect()
}

/// Handles servers that add something to each value, such as a version, and return the result in the write's ok. Every
/// result must contain its argument, since a store that answers all requests with the same value is broken. squall's
/// own clients never record this form.
fn stored_values(history: &History) -> Vec<Edit> {
    /// The key, the argument and the result of an operation.
    fn parts<'h>((ok, call): (OpRef<'h>, OpRef<'h>)) -> (Option<Raw<'h>>, Raw<'h>, Raw<'h>) {
        let keyed = call.history().is_keyed();
        let (key, input) = split_input(keyed, call.f(), call.raw());
        let (late, output) = split_output(keyed, key, ok.raw());
        (key.or(late), input, output)
    }
    let Some(first) = history.events(Type::Ok, writes).next() else { return Vec::new() };
    let call = (0..first.index()).rev().map(|at| history.get(at)).find(|it| it.process() == first.process());
    let is_extended = |(_, input, output): (_, Raw<'_>, Raw<'_>)| {
        input != output
            && input != Raw::Null
            && !output.is_transaction()
            && includes(&output.to_value(), &input.to_value())
    };
    let done = |f| history.paired(history.events(Type::Ok, f));
    if history.is_of_run()
        || call.is_none_or(|call| !is_extended(parts((first, call))))
        || !done(writes).map(parts).all(is_extended)
    {
        return Vec::new();
    }
    let seen: HashSet<_> = done(reads).map(parts).map(|(key, _, output)| (key, output)).collect();
    let is_seen = |key, value| seen.contains(&(key, value));
    if done(writes).map(parts).any(|(key, input, _)| is_seen(key, input))
        || !done(writes).map(parts).any(|(key, _, output)| is_seen(key, output))
    {
        return Vec::new();
    }
    // An acknowledged write takes the value that its `ok` event returned. The value of any other write is unknown.
    let edit = |write: OpRef<'_>| {
        let key = split_input(history.is_keyed(), write.f(), write.raw()).0;
        Edit::Value(write.index(), key.map_or(Value::Null, |key| json!([key.to_value(), null])))
    };
    [Type::Invoke, Type::Info].into_iter().flat_map(|kind| history.events(kind, writes)).map(edit).collect()
}

/// Whether a result contains the whole argument: as a substring, as a subset of its entries, or as one item.
fn includes(result: &Value, argument: &Value) -> bool {
    match (result, argument) {
        (Value::String(result), Value::String(argument)) => result.contains(argument),
        (Value::Object(result), Value::Object(entries))
            if entries.iter().all(|(name, value)| result.get(name) == Some(value)) =>
        {
            true
        }
        (Value::Object(result), _) => result.values().any(|item| item == argument),
        (Value::Array(result), _) => result.contains(argument),
        _ => false,
    }
}

/// Rewrites `{"key": "x", "value": 1}`, and `{"key": "x", "from": 1, "to": 2}` for a cas, as `[key, value]`. Applies
/// only if reads are also invoked with such a map.
fn keys_in_maps(history: &History) -> Vec<Edit> {
    const FIELDS: [&str; 6] = ["key", "value", "from", "to", "old", "new"];
    let is_request = |event: &OpRef<'_>| {
        let is_known =
            |(name, _): (Raw<'_>, Raw<'_>)| name.plain_str().is_some_and(|name| FIELDS.contains(&name));
        event.raw().entry("key").is_some() && event.raw().entries().is_some_and(|mut all| all.all(is_known))
    };
    let of_registers = |kind| history.events(kind, |f| Kind::of(f).is_some());
    if !history.events(Type::Invoke, reads).next().is_some_and(|read| is_request(&read))
        || !of_registers(Type::Invoke).all(|event| is_request(&event))
    {
        return Vec::new();
    }
    let pairs = history.pairs();
    let edit = |event: OpRef<'_>| {
        let request =
            if event.kind() == Type::Invoke { event } else { history.get(pairs.of(event.index())?) };
        let Value::Object(map) = event.value() else { return None };
        let first_of = |names: &[&str]| names.iter().find_map(|name| map.get(*name));
        let value = match first_of(&["from", "old"]) {
            Some(old) => json!([old, first_of(&["to", "new", "value"])]),
            None => json!(map.get("value")),
        };
        let key = request.raw().entry("key").filter(|_| first_of(&FIELDS).is_some())?;
        Some(Edit::Value(event.index(), json!([key.to_value(), value])))
    };
    TYPES.into_iter().flat_map(of_registers).filter_map(edit).collect()
}

/// Rewrites `cas [key, old, new]`, as wrappers of key-value stores record it, to `cas [key, [old, new]]`.
fn flat_cas(history: &History) -> Vec<Edit> {
    let edit = |event: OpRef<'_>| {
        let mut items = event.raw().items()?;
        let three = [items.next()?, items.next()?, items.next()?];
        let [key, old, new] = items.next().is_none().then(|| three.map(Raw::to_value))?;
        Some(Edit::Value(event.index(), json!([key, [old, new]])))
    };
    let edits = |kind| history.events(kind, |f| f == "cas").filter_map(edit);
    if edits(Type::Invoke).next().is_none() {
        return Vec::new();
    }
    TYPES.into_iter().flat_map(edits).collect()
}

/// Handles writes that are invoked with only a key: `put "x"` completes as `["x", 5]`. Applies if reads have keys too.
fn named_writes(history: &History) -> Vec<Edit> {
    let names_keys =
        || history.events(Type::Invoke, reads).next().is_some_and(|read| read.raw() != Raw::Null);
    if history.about.keyed == Some(false) || history.is_keyed() || !names_keys() {
        return Vec::new();
    }
    let named = || history.events(Type::Invoke, writes).filter(|write| write.raw().pair().is_none());
    let mut oks = history.paired(named()).filter(|(_, end)| end.kind() == Type::Ok).peekable();
    if oks.peek().is_none()
        || !oks.all(|(write, ok)| ok.raw().pair().is_some_and(|(key, _)| key == write.raw()))
    {
        return Vec::new();
    }
    named().map(|write| Edit::Value(write.index(), json!([write.value(), null]))).collect()
}

/// Handles servers that choose a part of what is stored, such as a key or a version: a write of `[null, 3]` completes
/// as `[1, 3]`. A write of unknown outcome takes the first fitting value read that no other write explains.
fn filled_writes(history: &History) -> Vec<Edit> {
    let stores = |f: &str| writes(f) || adds(f) || matches!(f, "enqueue" | "push");
    let has_gap = |write: &OpRef<'_>| {
        let has_null = match write.raw() {
            Raw::Text(text) => contains(text, "null"),
            packed => packed.pair().is_some_and(|pair| pair.0 == Raw::Null || pair.1 == Raw::Null),
        };
        // The checkers themselves take the value of `[key, null]` from its completion.
        let is_only_key = |(key, value)| key != Raw::Null && value == Raw::Null && history.is_keyed();
        has_null && !write.raw().is_transaction() && !write.raw().pair().is_some_and(is_only_key)
    };
    let gapped: Vec<OpRef<'_>> = history.events(Type::Invoke, stores).filter(has_gap).collect();
    if gapped.is_empty() || history.is_of_run() {
        return Vec::new();
    }
    let (pairs, mut filled, mut open) = (history.pairs(), Vec::new(), Vec::new());
    for &write in &gapped {
        match pairs.of(write.index()).map(|at| history.get(at)) {
            Some(end) if end.kind() == Type::Fail => {}
            Some(end) if fills(&end.value(), &write.value()) => filled.push((write, end.value())),
            Some(end) if end.kind() == Type::Ok => {}
            _ => open.push(write),
        }
    }
    if filled.is_empty() {
        return Vec::new();
    }
    let mut seen = values_read(history);
    let asked: HashSet<Value> = filled.iter().map(|(write, _)| write.value()).collect();
    if seen.iter().any(|value| asked.contains(value)) {
        return Vec::new();
    }
    let mut explained: HashSet<Value> = history.events(Type::Invoke, stores).map(OpRef::value).collect();
    explained.extend(filled.iter().map(|(_, value)| value.clone()));
    seen.retain(|value| !explained.contains(value));
    for write in open {
        let asked = write.value();
        filled.extend(seen.iter().position(|value| fills(value, &asked)).map(|at| (write, seen.remove(at))));
    }
    filled.into_iter().map(|(write, value)| Edit::Value(write.index(), value)).collect()
}

/// Whether the values differ, but only where `asked` has a null.
fn fills(done: &Value, asked: &Value) -> bool {
    let fits = |done: &Value, asked: &Value| done == asked || fills(done, asked);
    done != asked
        && match (done, asked) {
            (_, Value::Null) => true,
            (Value::Array(done), Value::Array(asked)) => {
                done.len() == asked.len() && done.iter().zip(asked).all(|(done, asked)| fits(done, asked))
            }
            (Value::Object(done), Value::Object(asked)) => {
                done.len() == asked.len()
                    && asked.iter().all(|(name, asked)| done.get(name).is_some_and(|done| fits(done, asked)))
            }
            _ => false,
        }
}

/// The distinct values and elements that were read or removed, in that order, each in the form in which it is written.
fn values_read(history: &History) -> Vec<Value> {
    let (keyed, is_set) = (history.is_keyed(), history.labels().any(|label| adds(label.f)));
    let (mut values, mut known) = (Vec::new(), HashSet::new());
    for (ok, call) in history.paired(history.events(Type::Ok, takes_no_argument)) {
        let key = split_input(keyed, call.f(), call.raw()).0;
        let (late, output) = split_output(keyed, key, ok.raw());
        let items = output.items().filter(|_| is_set || call.f() == "drain");
        for item in items.map_or_else(|| vec![output], Iterator::collect) {
            if known.insert((key.or(late), item)) {
                values.push(
                    key.or(late).map_or(item.to_value(), |key| json!([key.to_value(), item.to_value()])),
                );
            }
        }
    }
    values
}

/// Handles `[key, [["r", x, null]]]`, as `jepsen.independent` records transactions, by moving the outer key into each
/// micro-operation: `[["r", [key, x], null]]`.
fn keyed_transactions(history: &History) -> Vec<Edit> {
    let clients = || history.iter().filter(|event| event.is_client());
    if !clients().next().and_then(|event| event.raw().pair()).is_some_and(|(_, mops)| mops.is_transaction()) {
        return Vec::new();
    }
    let pairs = history.pairs();
    let edit = |event: OpRef<'_>| {
        let invocation =
            if event.kind() == Type::Invoke { event } else { history.get(pairs.of(event.index())?) };
        let (key, _) = invocation.raw().pair().filter(|(_, mops)| mops.is_transaction())?;
        let mut mops = split_output(true, Some(key), event.raw()).1.to_value();
        for inner in mops.as_array_mut()?.iter_mut().filter_map(|mop| mop.get_mut(1)) {
            *inner = json!([key.to_value(), inner.take()]);
        }
        Some(Edit::Value(event.index(), mops))
    };
    clients().filter_map(edit).chain([Edit::Unkeyed]).collect()
}

/// A read of key 1 that returns `[1, 2]` normally means the value 2. This handles the case in which other reads or a
/// write show that the whole list is the value.
fn bare_lists(history: &History) -> Vec<Edit> {
    if !history.is_keyed() {
        return Vec::new();
    }
    let is_list = |write: &OpRef<'_>| matches!(write.raw(), Raw::Text([.., b']', b']']));
    // Most histories have no nested lists at all, which is faster to establish than to select the writes.
    let written = history.any(|event| is_list(&event)).then(|| history.events(Type::Invoke, writes));
    let lists: HashSet<Value> = written.into_iter().flatten().filter(is_list).map(OpRef::value).collect();
    if lists.is_empty() && !history.labels().any(|label| adds(label.f) || label.f == "drain") {
        return Vec::new();
    }
    let answers = || {
        let oks =
            history.events(Type::Ok, |f| reads(f) || f == "drain").filter(|ok| ok.raw().items().is_some());
        history.paired(oks).filter_map(|(ok, read)| Some((split_input(true, read.f(), read.raw()).0?, ok)))
    };
    let is_bare = |(key, ok): (Raw<'_>, OpRef<'_>)| split_output(true, Some(key), ok.raw()).1 == ok.raw();
    let with_key = |(key, ok): (Raw<'_>, OpRef<'_>)| json!([key.to_value(), ok.value()]);
    // Decide by majority: one result without its key, among many that repeat it, is not a convention. A drain never
    // returns a single element, so its `[key, x]` is a list of two elements.
    let bare = answers().filter(|&answer| is_bare(answer) && answer.1.raw() != Raw::Text(b"[]")).count();
    let is_list = |(_, ok): &(Raw<'_>, OpRef<'_>)| {
        ok.raw().pair().is_some_and(|(_, list)| list == Raw::Null || list.items().is_some())
    };
    let mostly_bare = match answers().filter(|&answer| !is_bare(answer)).filter(is_list).count() {
        0 => answers().any(|answer| is_bare(answer) || answer.1.f() == "drain"),
        repeating => bare > repeating,
    };
    if !mostly_bare && !answers().all(|answer| is_bare(answer) || lists.contains(&with_key(answer))) {
        return Vec::new();
    }
    answers().map(|answer| Edit::Value(answer.1.index(), with_key(answer))).collect()
}

/// The key, the old value and the new value of a cas.
fn change(cas: OpRef<'_>) -> Option<(Option<Raw<'_>>, Raw<'_>, Raw<'_>)> {
    let (key, change) = split_input(cas.history().is_keyed(), "cas", cas.raw());
    change.pair().map(|(old, new)| (key, old, new))
}

/// Handles a cas whose new value the server chooses: it is invoked as `[1, null]` and completes as `[1, 2]`.
fn chosen_by_cas(history: &History) -> Vec<Edit> {
    let to_null = |cas: &OpRef<'_>| match cas.raw() {
        Raw::Text(_) => ends_with(cas.raw(), b"null"),
        packed => packed.pair().is_some_and(|(_, new)| new == Raw::Null),
    };
    let edit = |(cas, end): (OpRef<'_>, OpRef<'_>)| {
        let ((key, old, new), (same_key, same_old, chosen)) = (change(cas)?, change(end)?);
        let is_chosen =
            new == Raw::Null && !matches!(chosen, Raw::Null | Raw::Bool(_)) && end.kind() != Type::Fail;
        (is_chosen && chosen != old && (key, old) == (same_key, same_old))
            .then(|| Edit::Value(cas.index(), end.value()))
    };
    history.paired(history.events(Type::Invoke, |f| f == "cas").filter(to_null)).filter_map(edit).collect()
}

/// Turns an `ok` cas with the result `false` into a mismatch. The `false` may stand alone, or follow the key or the
/// arguments. If the old or new value is itself `false`, it counts as a mismatch only after the arguments.
fn false_cas(history: &History) -> Vec<Edit> {
    let edit = |(ok, cas): (OpRef<'_>, OpRef<'_>)| {
        let (key, old, new) = change(cas)?;
        let mut result = scalars([ok.raw()]);
        result.pop();
        let alone = (result.is_empty() || result == scalars(key)) && ![old, new].contains(&Raw::Bool(false));
        let is_result = alone || result == scalars([cas.raw()]) || result == scalars([old, new]);
        (is_result && ok.raw() != cas.raw()).then(|| Edit::Refusal(ok.index(), CAS_MISMATCH, cas.value()))
    };
    history.paired(history.events(Type::Ok, |f| f == "cas").filter(says_false)).filter_map(edit).collect()
}

/// Turns an `ok` with the result `false` or `[key, false]` into a `fail`: a try-lock, or an offer to a full queue.
fn false_results(history: &History) -> Vec<Edit> {
    let oks = history
        .events(Type::Ok, |f| matches!(f, "acquire" | "release" | "enqueue" | "enq" | "push" | "offer"));
    let edit = |(ok, asked): (OpRef<'_>, OpRef<'_>)| {
        let (key, input) = split_input(history.is_keyed(), asked.f(), asked.raw());
        let is_refused =
            split_output(key.is_some(), key, ok.raw()).1 == Raw::Bool(false) && input != Raw::Bool(false);
        is_refused.then(|| Edit::Refusal(ok.index(), "refused", asked.value()))
    };
    history.paired(oks.filter(says_false)).filter_map(edit).collect()
}

/// Treats `inc` as `add` if no `inc` returns a value, so that only reads observe the counter.
fn silent_increments(history: &History) -> Vec<Edit> {
    let events = || TYPES.into_iter().flat_map(|kind| history.events(kind, |f| f == "inc"));
    let is_silent =
        |event: OpRef<'_>| event.raw().pair().map_or(event.raw(), |(_, value)| value) == Raw::Null;
    let is_counter =
        || history.events(Type::Invoke, |f| !matches!(f, "inc" | "add" | "read")).next().is_none();
    if events().all(|event| event.kind() != Type::Ok) || !events().all(is_silent) || !is_counter() {
        return Vec::new();
    }
    events().map(|event| Edit::Rename(event.index(), "add")).collect()
}

/// Treats `""` from a `get` as a missing key (null), inside a transaction or in a history that also has transactions or
/// register functions. With only `get` and `put`, the checkers handle `""` themselves and no copy is needed.
fn empty_strings(history: &History) -> Vec<Edit> {
    fn without(value: Value, depth: usize) -> Value {
        match value {
            Value::Array(items) if depth > 0 => {
                items.into_iter().map(|item| without(item, depth - 1)).collect()
            }
            value if value == "" => Value::Null,
            value => value,
        }
    }
    let holds =
        |event: &OpRef<'_>, part: &str| matches!(event.raw(), Raw::Text(text) if contains(text, part));
    let has = |fs: &[&str]| history.labels().any(|label| fs.contains(&label.f));
    let is_of_map = |event: OpRef<'_>| {
        event.raw().is_transaction() && (holds(&event, "[\"get\",") || holds(&event, "[\"put\","))
    };
    if history.initial().is_some()
        || !has(&["read", "write", "cas", "txn"])
        || !history.arena.contains(b"\"\"")
        || !has(&["get", "put"]) && !history.iter().any(is_of_map)
    {
        return Vec::new();
    }
    let edit = |event: OpRef<'_>| {
        let depth = match event.raw().is_transaction() {
            true => 2,
            false => usize::from(history.is_keyed()) + usize::from(event.f() == "cas"),
        };
        let value = without(event.value(), depth);
        (value != event.value()).then(|| Edit::Value(event.index(), value))
    };
    history.iter().filter(|event| holds(event, "\"\"")).filter_map(edit).collect()
}

/// The values with all lists flattened.
fn scalars<'h>(values: impl IntoIterator<Item = Raw<'h>>) -> Vec<Raw<'h>> {
    values.into_iter().flat_map(|value| value.items().map_or_else(|| vec![value], scalars)).collect()
}
