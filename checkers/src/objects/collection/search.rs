//! Fallback to the general linearizability search.

use serde_json::Value;

use super::object::Object;
use super::{Collection, Kind};
use crate::history::Pairs;
use crate::model::{Model, PriorityQueue, Queue, RawCall, Set, SetOp, Stack};
use crate::{Budget, History, Linearizable, Verdict};

/// A set whose elements are checked separately. Does not support reads of the whole set.
struct ByElement;

impl Model for ByElement {
    type State = <Set as Model>::State;
    type Op = SetOp;

    fn init(&self) -> Self::State {
        Set.init()
    }

    fn step(&self, state: &Self::State, op: &SetOp) -> Option<Self::State> {
        Set.step(state, op)
    }

    fn state_bytes(&self, state: &Self::State) -> usize {
        Set.state_bytes(state)
    }

    fn read_only(&self, op: &SetOp) -> bool {
        Set.read_only(op)
    }

    fn partition(&self, call: &RawCall<'_>) -> Option<Value> {
        Some(call.input.to_value())
    }
}

/// Runs the general search on the `wanted` operations of a collection. Event indices in the verdict refer to the whole
/// history.
pub(crate) fn search(
    collection: &Collection,
    object: &Object,
    wanted: impl Fn(u32) -> bool,
    (history, pairs): (&History, &Pairs),
    budget: &Budget,
) -> Verdict {
    let mut events: Vec<usize> = Vec::new();
    for (_, op) in (0..).zip(&object.ops).filter(|&(at, _)| wanted(at)) {
        let invoke = object.event(op.start);
        events.push(invoke);
        events.extend(pairs.of(invoke));
    }
    events.sort_unstable();
    let part = history.object_of(&events, object.key.is_some());
    let steps_max = collection.steps_max;
    let verdict = match collection.kind {
        Kind::Queue => check(Queue, steps_max, &part, budget),
        Kind::Stack => check(Stack, steps_max, &part, budget),
        Kind::PriorityQueue { greatest_first: false } => {
            check(PriorityQueue::default(), steps_max, &part, budget)
        }
        Kind::PriorityQueue { greatest_first: true } => {
            check(PriorityQueue::greatest_first(), steps_max, &part, budget)
        }
        Kind::Set if part.iter().any(|op| op.f() == "read") => check(Set, steps_max, &part, budget),
        Kind::Set => check(ByElement, steps_max, &part, budget),
    };
    verdict.renumbered(|at| Some(events[at]))
}

fn check<M: Model>(model: M, steps_max: Option<u64>, part: &History, budget: &Budget) -> Verdict {
    let checker = Linearizable::new("search", model);
    match steps_max {
        Some(steps) => checker.steps_max(steps).search(part, budget),
        None => checker.search(part, budget),
    }
}
