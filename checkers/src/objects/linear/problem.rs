//! The operations on one object as a schedule of calls and returns.

use std::sync::Arc;

use super::interner::Interner;
use super::transitions::{Object, States};
use crate::model::{Growth, Model, Operation, RegisterOp};

/// The completion of an operation that never returned.
pub(crate) const NEVER: u32 = u32::MAX;

/// An operation of a [`Problem`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) invoke: u32,
    pub(crate) complete: u32,
    /// The number of the distinct operation (its *kind*). Equal operations share a kind.
    pub(crate) kind: u32,
    /// The operation's index among the pending operations, from its call to its return. For an operation that never
    /// returns, this is instead the number of its *class*: crashed operations with the same effect are interchangeable.
    pub(crate) slot: u32,
    /// Whether the operation may be left out, as the background operations of a witness may. See [`Problem::subset`].
    pub(crate) optional: bool,
}

/// A call or a return, in the order of the history.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// The call of an operation that will return. The operation takes its slot.
    Call(u32),
    /// The return of an operation, which must have taken effect by now.
    Return(u32),
    /// The call of an operation that never returns.
    Crash(u32),
}

/// Everything that an engine needs to know about one object's operations. The specification's types are erased, so that
/// each engine is compiled once instead of once per specification.
#[derive(Clone)]
pub(crate) struct Problem<'m> {
    /// In the order of their invocations.
    pub(crate) entries: Vec<Entry>,
    /// In history order. Ends with a return, because calls after the last return cannot affect the result.
    pub(crate) steps: Vec<Step>,
    /// The distinct operations.
    kinds: Arc<Kinds<'m>>,
    /// For each kind, whether several entries have it.
    pub(crate) repeated: Vec<bool>,
    /// The kind of each class of crashed operations.
    pub(crate) classes: Vec<u32>,
    /// The number of slots: the maximum number of operations pending at once, not counting those that never return.
    pub(crate) width: usize,
    /// Number of operations that return.
    pub(crate) returns: usize,
    /// The kinds of operation that may have taken effect before the first step, in any order and any number of times.
    pub(crate) prelude: Vec<u32>,
}

/// The distinct operations of an object, by number.
struct Kinds<'m> {
    object: Box<dyn Object + 'm>,
    read_only: Vec<bool>,
    growth: Vec<Growth>,
    registers: Vec<Option<RegisterOp>>,
}

/// The operations on one object as they are read from a history.
#[derive(Clone, Debug)]
pub(crate) struct Draft<O> {
    entries: Vec<Entry>,
    kinds: Interner<O>,
}

impl<O> Default for Draft<O> {
    fn default() -> Draft<O> {
        Draft { entries: Vec::new(), kinds: Interner::default() }
    }
}

impl<O: Operation> Draft<O> {
    /// An upper bound on the bytes per operation, in the draft and in the problem. Excludes heap memory that the
    /// operation owns.
    pub(crate) const BYTES_PER_OP: usize =
        3 * size_of::<Entry>() + 3 * size_of::<O>() + 24 + 2 * size_of::<Step>() + 10;

    /// Adds an operation with the indices of its events. Operations must be added in invocation order. An operation
    /// that completes at [`NEVER`] may take effect at any time after its invocation, or not at all.
    pub(crate) fn push(&mut self, op: O, invoke: u32, complete: u32) {
        self.entries.push(Entry {
            invoke,
            complete,
            kind: self.kinds.intern(op).0,
            slot: 0,
            optional: false,
        });
    }
}

impl<'m> Problem<'m> {
    pub(crate) fn new<M: Model>(model: &'m M, draft: Draft<M::Op>) -> Problem<'m> {
        let ops = draft.kinds.items();
        let kinds = Kinds {
            read_only: ops.iter().map(|op| model.read_only(op)).collect(),
            growth: ops.iter().map(|op| model.growth(op)).collect(),
            registers: ops.iter().map(|op| model.as_register(op)).collect(),
            object: Box::new((model, draft.kinds)),
        };
        Problem::scheduled(draft.entries, Arc::new(kinds), vec![])
    }

    fn scheduled(entries: Vec<Entry>, kinds: Arc<Kinds<'m>>, prelude: Vec<u32>) -> Problem<'m> {
        let mut problem = Problem {
            entries,
            steps: vec![],
            kinds,
            repeated: vec![],
            classes: vec![],
            width: 0,
            returns: 0,
            prelude,
        };
        problem.schedule();
        problem
    }

    /// A new state table for the object, holding only the initial state.
    pub(crate) fn states(&self) -> Box<dyn States + '_> {
        self.kinds.object.states()
    }

    /// Whether operations of this kind only read.
    #[inline]
    pub(crate) fn read_only(&self, kind: u32) -> bool {
        self.kinds.read_only[kind as usize]
    }

    /// For each kind of operation, how it affects a state that only grows, such as an appended string.
    pub(crate) fn growth(&self) -> &[Growth] {
        &self.kinds.growth
    }

    /// The entry as a register operation, if it is one.
    #[inline]
    pub(crate) fn register(&self, entry: &Entry) -> Option<RegisterOp> {
        self.register_of(entry.kind)
    }

    /// The kind as a register operation, if it is one.
    #[inline]
    pub(crate) fn register_of(&self, kind: u32) -> Option<RegisterOp> {
        self.kinds.registers[kind as usize]
    }

    /// All entries as register operations; `None` if any of them is not one.
    pub(crate) fn registers(&self) -> Option<Vec<RegisterOp>> {
        self.entries.iter().map(|entry| self.register(entry)).collect()
    }

    /// The sub-problem with the given prelude and entries. Each entry is `(index, optional)`, in ascending order.
    pub(crate) fn subset(&self, entries: &[(usize, bool)], prelude: Vec<u32>) -> Problem<'m> {
        let entries = entries.iter().map(|&(at, optional)| Entry { optional, ..self.entries[at] });
        let entries = entries.filter(|entry| !(entry.optional && self.read_only(entry.kind))).collect();
        Problem::scheduled(entries, Arc::clone(&self.kinds), prelude)
    }

    /// The problem cut off before step `end`. Operations that are pending then need not take effect.
    pub(crate) fn prefix(&self, end: usize) -> Problem<'m> {
        let mut steps = self.steps[..end].to_vec();
        let returns = steps.iter().rposition(|step| matches!(step, Step::Return(_))).map_or(0, |at| at + 1);
        steps.truncate(returns);
        Problem { steps, ..self.clone() }
    }

    fn schedule(&mut self) {
        let all = || self.entries.iter().zip(0u32..);
        let mut returns: Vec<(u32, u32)> = all()
            .filter(|(entry, _)| entry.complete != NEVER)
            .map(|(entry, at)| (entry.complete, at))
            .collect();
        returns.sort_unstable();
        self.returns = returns.len();
        let mut calls = all().peekable();
        let mut steps = Vec::with_capacity(self.entries.len() + returns.len());
        for (time, at) in returns {
            while let Some((entry, at)) = calls.next_if(|(entry, _)| entry.invoke < time) {
                steps.push(if entry.complete == NEVER { Step::Crash(at) } else { Step::Call(at) });
            }
            steps.push(Step::Return(at));
        }
        self.steps = steps;
        let mut seen = vec![false; self.kinds.read_only.len()];
        self.repeated = seen.clone();
        for entry in &self.entries {
            let kind = entry.kind as usize;
            self.repeated[kind] |= std::mem::replace(&mut seen[kind], true);
        }
        self.assign_slots();
    }

    fn assign_slots(&mut self) {
        let mut free: Vec<u32> = Vec::new();
        let mut class_of: Vec<Option<u32>> = vec![None; self.kinds.read_only.len()];
        for step in &self.steps {
            match *step {
                Step::Call(at) => {
                    let slot = free.pop().unwrap_or_else(|| {
                        self.width += 1;
                        self.width as u32 - 1
                    });
                    self.entries[at as usize].slot = slot;
                }
                Step::Return(at) => free.push(self.entries[at as usize].slot),
                Step::Crash(at) => {
                    let entry = &mut self.entries[at as usize];
                    let class = class_of[entry.kind as usize].get_or_insert_with(|| {
                        self.classes.push(entry.kind);
                        self.classes.len() as u32 - 1
                    });
                    entry.slot = *class;
                }
            }
        }
    }
}
