//! The states of one object and the transitions between them, by number.

use std::collections::HashMap;

use super::interner::Interner;
use super::meter::growing_map;
use crate::intern::FastBuild;
use crate::model::Model;

/// An object, given by its specification and its distinct operations.
pub(crate) trait Object: Send + Sync {
    /// A new state table for the object, holding only the initial state.
    fn states(&self) -> Box<dyn States + '_>;
}

/// The numbered states of an object that a search has reached. The initial state is number 0.
pub(crate) trait States {
    /// The state after an operation of this kind, where the model allows it.
    fn step(&mut self, state: u32, kind: u32) -> Option<u32>;

    /// Whether the state after an operation of `kind` can still grow into the value that the later read `goal` saw.
    fn leads_to(&self, state: u32, kind: u32, goal: u32) -> bool;

    /// The bytes in use, plus an allowance for growth.
    fn memory_bytes(&self) -> usize;
}

impl<M: Model> Object for (&M, Interner<M::Op>) {
    fn states(&self) -> Box<dyn States + '_> {
        let (model, kinds) = self;
        let mut states = Interner::default();
        states.intern(model.init());
        let owned_bytes = model.state_bytes(states.at(0));
        Box::new(ModelStates { model: *model, kinds, states, owned_bytes })
    }
}

struct ModelStates<'a, M: Model> {
    model: &'a M,
    kinds: &'a Interner<M::Op>,
    states: Interner<M::State>,
    /// The heap bytes that the states own, such as those of strings.
    owned_bytes: usize,
}

impl<M: Model> States for ModelStates<'_, M> {
    fn step(&mut self, state: u32, kind: u32) -> Option<u32> {
        let next = self.model.step(self.states.at(state), self.kinds.at(kind))?;
        if self.model.read_only(self.kinds.at(kind)) {
            return Some(state);
        }
        let (number, new) = self.states.intern(next);
        if new {
            self.owned_bytes += self.model.state_bytes(self.states.at(number));
        }
        Some(number)
    }

    fn leads_to(&self, state: u32, kind: u32, goal: u32) -> bool {
        self.model.leads_to(self.states.at(state), self.kinds.at(kind), self.kinds.at(goal))
    }

    fn memory_bytes(&self) -> usize {
        self.states.memory_bytes() + self.owned_bytes
    }
}

/// A transition that the model forbids.
const ILLEGAL: u32 = u32::MAX;

/// States with memoized transitions, so that the specification computes each step once.
pub(crate) struct Space<'p> {
    states: Box<dyn States + 'p>,
    steps: HashMap<(u32, u32), u32, FastBuild>,
}

impl<'p> Space<'p> {
    pub(crate) fn new(states: Box<dyn States + 'p>) -> Space<'p> {
        Space { states, steps: HashMap::default() }
    }

    /// The state after the operation of this kind, where it is legal.
    #[inline]
    pub(crate) fn step(&mut self, state: u32, kind: u32) -> Option<u32> {
        let next = match self.steps.get(&(state, kind)) {
            Some(&next) => next,
            None => {
                let next = self.states.step(state, kind).unwrap_or(ILLEGAL);
                self.steps.insert((state, kind), next);
                next
            }
        };
        (next != ILLEGAL).then_some(next)
    }

    /// Whether the state after an operation of `kind` can still grow into the value that the later read `goal` saw.
    pub(crate) fn leads_to(&self, state: u32, kind: u32, goal: u32) -> bool {
        self.states.leads_to(state, kind, goal)
    }

    /// The bytes in use, plus an allowance for growth.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.states.memory_bytes() + growing_map(self.steps.capacity(), size_of::<((u32, u32), u32)>())
    }
}
