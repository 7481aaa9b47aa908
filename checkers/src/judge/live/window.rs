//! The events of a running test that the live checker retains. If they are invalid, so is the whole history.

use std::collections::HashSet;
use std::mem;

use crate::history::{OpRef, Raw};
use crate::intern::FastBuild;
use crate::judge::Judge;
use crate::judge::division::{fits, key_of_step, keys_in, keys_of, steps};
use crate::judge::ranges::Ranges;
use crate::{Division, History, Op, Process, Type, Value};

#[derive(Debug, Default)]
pub(super) struct Window {
    /// `Whole` until events are dropped.
    division: Division,
    pub(super) history: History,
    /// The keys or elements that have been dropped.
    dropped: Ranges,
    /// The dropped elements whose add was acknowledged. Every later read must have them.
    required: Ranges,
    pub(super) has_lost_element: bool,
    /// Whether an invocation does not fit the division, and so cannot be judged without the dropped events.
    pub(super) has_misfit: bool,
    /// The processes whose open invocation has been dropped.
    ignored: HashSet<Process, FastBuild>,
}

impl Window {
    /// Whether this judge allows events to be dropped. The first such answer fixes the division.
    pub(super) fn divides_for(&mut self, judge: &Judge) -> bool {
        let division = judge.division(&self.history, true);
        if self.division == Division::Whole && invocations(&self.history).all(|it| fits(division, it)) {
            self.division = division;
        }
        self.division == division && division != Division::Whole
    }

    /// Appends an event without the keys or elements that have been dropped.
    pub(super) fn push(&mut self, event: OpRef<'_>) {
        let (kind, value, is_of_set) = (event.kind(), event.raw(), self.division == Division::SetElements);
        if !event.is_client() {
            return self.history.push_event(event);
        }
        if kind == Type::Invoke {
            let is_added_again = is_of_set && matches!(value, Raw::Int(it) if self.dropped.contains(it));
            self.has_misfit |= is_added_again || !fits(self.division, event);
        } else if self.ignored.remove(&event.process()) {
            return;
        }
        let (mut keys, mut dropped) = (0, 0);
        keys_in(self.division, value, |key| {
            (keys, dropped) = (keys + 1, dropped + usize::from(self.dropped.contains(key)));
        });
        let kept = if kind == Type::Invoke && dropped > 0 && dropped == keys {
            self.ignored.insert(event.process());
            return;
        } else if self.division == Division::Transactions && dropped > 0 {
            let is_kept = |step: &Raw<'_>| key_of_step(*step).is_none_or(|key| !self.dropped.contains(key));
            steps(value).filter(is_kept).map(Raw::to_value).collect()
        } else if is_of_set && kind == Type::Ok && event.f() == "read" {
            self.note_read(value)
        } else {
            return self.history.push_event(event);
        };
        let mut op = Op::new(event.f().to_owned()).kind(kind).process(event.process()).at(event.time_ns());
        op.error = event.error().map(Into::into);
        self.history.push(&op.value(kept));
    }

    /// Checks that the elements of a read include the required ones, and returns those that have not been dropped.
    fn note_read(&mut self, elements: Raw<'_>) -> Vec<Value> {
        let (mut required, mut kept) = (0, Vec::new());
        for element in elements.items().into_iter().flatten() {
            match element {
                Raw::Int(number) if self.required.contains(number) => required += 1,
                Raw::Int(number) if self.dropped.contains(number) => {}
                _ => kept.push(element.to_value()),
            }
        }
        self.has_lost_element |= required < self.required.len();
        kept
    }

    /// Keeps the keys, elements or operations that are used in the last `recent` events, or by open operations. Without
    /// any recent events, it drops all keys. Checking continues with the keys and elements that appear later.
    pub(super) fn keep_last(&mut self, recent: usize) {
        let (pairs, first_recent) = (self.history.pairs(), self.history.len() - recent);
        let is_recent = |at: usize| pairs.of(at).is_none_or(|other| other.max(at) >= first_recent);
        match self.division {
            Division::Keys | Division::Transactions => self.drop_keys(|at| recent > 0 && is_recent(at)),
            Division::Balances => self.rebuild(|event| is_recent(event.index())),
            Division::SetElements => self.drop_elements(first_recent),
            // The checkers with other divisions need the final reads, so they do not run live.
            _ => {}
        }
    }

    /// Drops the keys that no recent event has.
    fn drop_keys(&mut self, is_recent: impl Fn(usize) -> bool) {
        let (mut in_use, mut old) = (HashSet::<i64, FastBuild>::default(), HashSet::default());
        for event in invocations(&self.history) {
            let keys = if is_recent(event.index()) { &mut in_use } else { &mut old };
            keys_of(self.division, event, |key| keys.extend([key]));
        }
        old.difference(&in_use).for_each(|&key| self.dropped.insert(key));
        self.rebuild(|_| true);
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
        old.iter().filter(|&event| event.is_client() && keeps(event)).for_each(|event| self.push(event));
        self.ignored.extend(ignored);
    }
}

fn invocations(history: &History) -> impl Iterator<Item = OpRef<'_>> {
    history.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke)
}
