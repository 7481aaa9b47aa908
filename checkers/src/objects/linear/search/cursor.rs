//! A cursor that tracks the pending operations as it moves forwards and backwards through the schedule.

use super::window::Window;
use crate::objects::linear::problem::{Entry, Problem, Step};

/// A position just before a return, called the *frontier*. Every operation that returned earlier has taken effect, and
/// every operation called earlier may take effect.
pub(crate) struct Cursor<'p, const N: usize> {
    problem: &'p Problem<'p>,
    /// The position of the frontier's return in the schedule, or the schedule's length at the end.
    position: usize,
    /// The entry that holds each slot. Stale where the slot is free.
    holder: Vec<u32>,
    pending: Window<N>,
    observers: Window<N>,
    /// For each class of interchangeable crashed operations, how many have been called.
    crashed: Vec<u32>,
}

impl<'p, const N: usize> Cursor<'p, N> {
    /// Creates a cursor before the first return.
    pub(crate) fn new(problem: &'p Problem<'p>) -> Cursor<'p, N> {
        assert!(problem.width <= Window::<N>::CAPACITY, "the window is too narrow");
        let mut cursor = Cursor {
            problem,
            position: 0,
            holder: vec![0; problem.width],
            pending: Window::EMPTY,
            observers: Window::EMPTY,
            crashed: vec![0; problem.classes.len()],
        };
        cursor.take_calls();
        cursor
    }

    pub(crate) fn position(&self) -> usize {
        self.position
    }

    /// Whether every return was passed.
    pub(crate) fn at_end(&self) -> bool {
        self.position == self.problem.steps.len()
    }

    /// The operation that returns at the frontier. Must not be called at the end.
    pub(crate) fn frontier(&self) -> Entry {
        match self.problem.steps[self.position] {
            Step::Return(at) => self.problem.entries[at as usize],
            _ => unreachable!("a cursor stands before a return"),
        }
    }

    /// The slots of the operations that have been called but have not returned.
    pub(crate) fn pending(&self) -> &Window<N> {
        &self.pending
    }

    /// The pending operations that are read-only.
    pub(crate) fn observers(&self) -> &Window<N> {
        &self.observers
    }

    /// The kind of the operation in a slot that is pending.
    pub(crate) fn kind(&self, slot: usize) -> u32 {
        self.entry(slot).kind
    }

    /// The operation in a slot that is pending.
    #[inline]
    pub(crate) fn entry(&self, slot: usize) -> Entry {
        self.problem.entries[self.holder[slot] as usize]
    }

    /// How many operations of a crashed class were called.
    pub(crate) fn crashed(&self, class: usize) -> u32 {
        self.crashed[class]
    }

    /// Advances past the current return, to just before the next one.
    pub(crate) fn forward(&mut self) {
        let Step::Return(at) = self.problem.steps[self.position] else {
            unreachable!("a cursor stands before a return");
        };
        let slot = self.problem.entries[at as usize].slot as usize;
        self.pending.remove(slot);
        self.observers.remove(slot);
        self.position += 1;
        self.take_calls();
    }

    /// Moves to the return at `position`, which must be a valid cursor position.
    pub(crate) fn seek(&mut self, position: usize) {
        while self.position < position {
            self.forward();
        }
        while self.position > position {
            self.position -= 1;
            self.undo();
        }
    }

    fn take_calls(&mut self) {
        while let Some(step) = self.problem.steps.get(self.position) {
            match *step {
                Step::Return(_) => return,
                Step::Call(at) => self.hold(at),
                Step::Crash(at) => self.crashed[self.problem.entries[at as usize].slot as usize] += 1,
            }
            self.position += 1;
        }
    }

    fn hold(&mut self, at: u32) {
        let entry = self.problem.entries[at as usize];
        let slot = entry.slot as usize;
        self.holder[slot] = at;
        self.pending.insert(slot);
        if self.problem.read_only(entry.kind) {
            self.observers.insert(slot);
        }
    }

    fn undo(&mut self) {
        match self.problem.steps[self.position] {
            Step::Return(at) => self.hold(at),
            Step::Call(at) => {
                let slot = self.problem.entries[at as usize].slot as usize;
                self.pending.remove(slot);
                self.observers.remove(slot);
            }
            Step::Crash(at) => self.crashed[self.problem.entries[at as usize].slot as usize] -= 1,
        }
    }
}
