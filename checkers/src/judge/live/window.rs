//! The events of a running test that the live checker retains. If they are invalid, so is the whole history.

use std::collections::HashSet;
use std::mem;

use super::ranges::Ranges;
use crate::history::{OpRef, Raw};
use crate::intern::FastBuild;
use crate::{History, Op, Process, Type, Value};

/// The unit that can be dropped from a valid history without making the history invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::judge) enum Scope {
    /// All operations on a key. Values are `[key, value]`.
    Keys,
    /// All micro-operations of transactions on one key. Values are lists of `[f, key, value]`.
    StepsOnKeys,
    /// The add of an element to a set, and that element in every read.
    Elements,
    /// Any operation.
    Operations,
    Nothing,
}

impl Scope {
    pub(in crate::judge) fn of_workload(workload: &str) -> Scope {
        match workload {
            "register" | "lin-kv" | "overload" => Scope::Keys,
            "append" | "txn-list-append" | "rw-register" | "txn-rw-register" | "write-skew" => {
                Scope::StepsOnKeys
            }
            "set" | "set-reads" => Scope::Elements,
            "bank" => Scope::Operations,
            _ => Scope::Nothing,
        }
    }

    /// Calls `each` with every integer key of an event. Other keys are never dropped.
    pub(in crate::judge) fn keys_of(self, event: OpRef<'_>, mut each: impl FnMut(i64)) {
        let mut nth = |list: Raw<'_>, at| {
            if let Some(Raw::Int(key)) = list.items().and_then(|mut items| items.nth(at)) {
                each(key);
            }
        };
        match self {
            Scope::Keys => nth(event.raw(), 0),
            _ => event.raw().items().into_iter().flatten().for_each(|step| nth(step, 1)),
        }
    }
}

#[derive(Debug)]
pub(super) struct Window {
    scope: Scope,
    pub(super) history: History,
    /// The keys or elements that have been dropped.
    dropped: Ranges,
    /// The dropped elements whose add was acknowledged. Every later read must have them.
    required: Ranges,
    pub(super) has_lost_element: bool,
    /// The processes whose open invocation has been dropped.
    ignored: HashSet<Process, FastBuild>,
}

impl Window {
    pub(super) fn new(scope: Scope) -> Window {
        Window {
            scope,
            history: History::new(),
            dropped: Ranges::default(),
            required: Ranges::default(),
            has_lost_element: false,
            ignored: HashSet::default(),
        }
    }

    pub(super) fn can_shrink(&self) -> bool {
        self.scope != Scope::Nothing
    }

    /// Appends an event without the keys or elements that have been dropped.
    pub(super) fn push(&mut self, mut op: Op) {
        if op.process == Process::Nemesis {
            return self.history.push(&op);
        }
        if op.kind != Type::Invoke && self.ignored.remove(&op.process) {
            return;
        }
        if self.scope == Scope::Elements && op.kind == Type::Ok && op.f == "read" {
            op.value = match op.value {
                Value::Array(elements) => self.note_read(elements.into_iter()).into(),
                other => {
                    self.note_read(std::iter::empty());
                    other
                }
            };
            return self.history.push(&op);
        }
        let is_dropped = |key: &Value| key.as_i64().is_some_and(|key| self.dropped.contains(key));
        let is_void = match (self.scope, &mut op.value) {
            (Scope::Keys, value) => is_dropped(&value[0]),
            (Scope::StepsOnKeys, Value::Array(steps)) => {
                steps.retain(|step| !is_dropped(&step[1]));
                steps.is_empty()
            }
            _ => false,
        };
        if is_void && op.kind == Type::Invoke {
            self.ignored.insert(op.process);
        } else {
            self.history.push(&op);
        }
    }

    /// Like `push`, but decodes the value only if the event may have something that has been dropped.
    pub(super) fn push_event(&mut self, event: OpRef<'_>) {
        let mut is_plain = !self.ignored.contains(&event.process());
        match (self.scope, event.raw().items()) {
            (Scope::Elements, Some(elements)) if event.kind() == Type::Ok && event.f() == "read" => {
                let read = Op::new("read").kind(Type::Ok).process(event.process()).at(event.time_ns());
                let elements = self.note_read(elements.map(Raw::to_value));
                return self.history.push(&read.value(elements));
            }
            (Scope::Elements, _) => is_plain &= event.f() != "read",
            (Scope::Keys, _) => self.scope.keys_of(event, |key| is_plain &= !self.dropped.contains(key)),
            (Scope::StepsOnKeys, _) => is_plain = false,
            (Scope::Operations | Scope::Nothing, _) => {}
        }
        if is_plain { self.history.push_event(event) } else { self.push(event.to_op()) }
    }

    /// Checks that the elements of a read include the required ones, and returns those that have not been dropped.
    fn note_read(&mut self, elements: impl Iterator<Item = Value>) -> Vec<Value> {
        let (mut required, mut kept) = (0, Vec::new());
        for element in elements {
            match element.as_i64() {
                Some(number) if self.required.contains(number) => required += 1,
                Some(number) if self.dropped.contains(number) => {}
                _ => kept.push(element),
            }
        }
        self.has_lost_element |= required < self.required.len();
        kept
    }

    /// Keeps only the open operations, and the keys, elements or operations used in the last quarter of the window.
    pub(super) fn drop_old_events(&mut self) {
        self.drop_before(self.history.len() - self.history.len() / 4);
    }

    /// Drops as much as possible. Checking continues with the keys and elements that appear later.
    pub(super) fn drop_everything(&mut self) {
        match self.scope {
            Scope::Keys | Scope::StepsOnKeys => self.drop_keys(|_| false),
            _ => self.drop_before(self.history.len()),
        }
    }

    fn drop_before(&mut self, first_recent: usize) {
        let pairs = self.history.pairs();
        let is_recent = |at: usize| pairs.of(at).is_none_or(|other| other.max(at) >= first_recent);
        match self.scope {
            Scope::Keys | Scope::StepsOnKeys => self.drop_keys(is_recent),
            Scope::Operations => self.rebuild(|event| is_recent(event.index())),
            Scope::Elements => self.drop_elements(first_recent),
            Scope::Nothing => {}
        }
    }

    /// Drops the keys that no recent event has.
    fn drop_keys(&mut self, is_recent: impl Fn(usize) -> bool) {
        let (scope, mut in_use) = (self.scope, HashSet::<i64, FastBuild>::default());
        let invocations =
            || self.history.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke);
        for event in invocations().filter(|event| is_recent(event.index())) {
            scope.keys_of(event, |key| in_use.extend([key]));
        }
        let mut unused = HashSet::<i64, FastBuild>::default();
        for event in invocations() {
            scope.keys_of(event, |key| unused.extend((!in_use.contains(&key)).then_some(key)));
        }
        unused.iter().for_each(|&key| self.dropped.insert(key));
        let pairs = self.history.pairs();
        // Drop operations that use only unused keys here, which avoids decoding their values. From the remaining
        // transactions, `push` removes the micro-operations on those keys.
        self.rebuild(|event| {
            let other = pairs.of(event.index());
            let invocation =
                event.history().get(other.map_or(event.index(), |other| other.min(event.index())));
            let (mut keys, mut dropped) = (0, 0);
            scope.keys_of(invocation, |key| {
                (keys, dropped) = (keys + 1, dropped + usize::from(unused.contains(&key)))
            });
            other.is_none() || keys == 0 || dropped < keys
        });
    }

    /// Drops the completed reads, and the adds that ended before every open read began.
    fn drop_elements(&mut self, first_recent: usize) {
        let pairs = self.history.pairs();
        let is_open_read =
            |event: &OpRef<'_>| event.is_client() && event.f() == "read" && pairs.of(event.index()).is_none();
        let oldest_read = self.history.iter().find(is_open_read).map_or(usize::MAX, |read| read.index());
        let first_recent = first_recent.min(oldest_read);
        let ended = self.history.iter().take(first_recent).filter(|event| event.kind() != Type::Invoke);
        for end in ended.filter(|event| event.is_client() && event.f() == "add") {
            if let Some(Raw::Int(element)) = pairs.of(end.index()).map(|add| self.history.get(add).raw()) {
                self.dropped.insert(element);
                if end.kind() == Type::Ok {
                    self.required.insert(element);
                }
            }
        }
        self.rebuild(|event| {
            let Some(other) = pairs.of(event.index()) else { return true };
            let invocation = event.history().get(other.min(event.index()));
            let is_old = other.max(event.index()) < first_recent && matches!(invocation.raw(), Raw::Int(_));
            event.f() == "add" && !is_old
        });
    }

    /// Starts a new history with the events of clients that are to be kept.
    fn rebuild(&mut self, keeps: impl Fn(OpRef<'_>) -> bool) {
        // Ignore no process during the rebuild: a process whose open invocation was dropped may have earlier events to
        // keep.
        let ignored = mem::take(&mut self.ignored);
        let old = mem::take(&mut self.history);
        old.iter()
            .filter(|&event| event.is_client() && keeps(event))
            .for_each(|event| self.push(event.to_op()));
        self.ignored.extend(ignored);
    }
}
