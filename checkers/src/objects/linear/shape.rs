//! Recognizes common patterns of contradiction among the register operations of a witness.

use super::problem::{Entry, NEVER, Problem};
use crate::model::{RegisterOp, Symbol};

/// Operations that contradict each other, as entry indices. Every value involved was set only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Two cas operations replaced the same value.
    TwoCas([usize; 2]),
    /// Two different values had both been set when `known` returned, yet both were observed after that.
    Apart { found: [usize; 2], known: usize },
    /// A value was found, then another, then the first again.
    Back { before: usize, between: usize, again: usize },
}

/// The pattern that a witness matches, if any.
pub(crate) fn find(problem: &Problem<'_>, witness: &[usize]) -> Option<Shape> {
    let ops: Vec<WitnessOp> = witness
        .iter()
        .map(|&at| {
            Some(WitnessOp { at, op: problem.register(&problem.entries[at])?, entry: problem.entries[at] })
        })
        .collect::<Option<_>>()?;
    let set = |value: Symbol| {
        problem
            .entries
            .iter()
            .filter(|entry| problem.register(entry).and_then(RegisterOp::sets) == Some(value))
            .count()
    };
    let once = |value: Symbol| set(value) == usize::from(value != Symbol::NIL);
    let values = ops.iter().flat_map(|touch| [touch.op.observes(), touch.op.sets()]).flatten();
    let mut values: Vec<Symbol> = values.filter(|&value| once(value)).collect();
    values.sort_unstable();
    values.dedup();
    let two_cas = values.iter().find_map(|&value| two_cas(&ops, value));
    let stays: Vec<HeldInterval> = values.iter().filter_map(|&value| HeldInterval::of(&ops, value)).collect();
    two_cas.or_else(|| apart(&stays)).or_else(|| stays.iter().find_map(|stay| back(&ops, stay)))
}

/// An operation of the witness.
#[derive(Clone, Copy)]
struct WitnessOp {
    at: usize,
    op: RegisterOp,
    entry: Entry,
}

impl WitnessOp {
    fn is_of(&self, value: Symbol) -> bool {
        self.op.observes() == Some(value) || self.op.sets() == Some(value)
    }
}

fn two_cas(ops: &[WitnessOp], value: Symbol) -> Option<Shape> {
    let replaces = |touch: &&WitnessOp| {
        matches!(touch.op, RegisterOp::Cas(old, new) if old == value && new != value)
            && touch.entry.complete != NEVER
    };
    let mut cas = ops.iter().filter(replaces);
    Some(Shape::TwoCas([cas.next()?.at, cas.next()?.at]))
}

/// A value that the register must have held from the return of `first` to the call of `last`.
#[derive(Clone, Copy)]
struct HeldInterval {
    value: Symbol,
    first: WitnessOp,
    last: WitnessOp,
}

impl HeldInterval {
    fn of(ops: &[WitnessOp], value: Symbol) -> Option<HeldInterval> {
        let of = || ops.iter().filter(|touch| touch.is_of(value));
        let first = *of().min_by_key(|touch| touch.entry.complete)?;
        let last = *of().max_by_key(|touch| touch.entry.invoke)?;
        let found = last.op.observes() == Some(value);
        (first.entry.complete < last.entry.invoke && found).then_some(HeldInterval { value, first, last })
    }
}

/// Finds two values that the register must have held at the same moment.
fn apart(stays: &[HeldInterval]) -> Option<Shape> {
    let pairs = stays.iter().enumerate().flat_map(|(at, a)| stays[at + 1..].iter().map(move |b| (a, b)));
    pairs.into_iter().find_map(|(a, b)| {
        let known = if a.first.entry.complete > b.first.entry.complete { a.first } else { b.first };
        let both = known.entry.complete < a.last.entry.invoke.min(b.last.entry.invoke);
        both.then_some(Shape::Apart { found: [a.last.at, b.last.at], known: known.at })
    })
}

/// Finds another value that was set or seen while the register must have held this one.
fn back(ops: &[WitnessOp], stay: &HeldInterval) -> Option<Shape> {
    let between = ops.iter().find(|touch| {
        let other = touch.op.observes().or_else(|| touch.op.sets()).is_some() && !touch.is_of(stay.value);
        other
            && stay.first.entry.complete < touch.entry.invoke
            && touch.entry.complete < stay.last.entry.invoke
    })?;
    Some(Shape::Back { before: stay.first.at, between: between.at, again: stay.last.at })
}
