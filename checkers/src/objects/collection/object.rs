//! A history as the operations on each collection, in compact form.

use std::collections::HashMap;

use super::Kind;
use crate::history::{Pairs, Raw};
use crate::intern::Interner;
use crate::model::container::priority;
use crate::model::set::RawSetOp;
use crate::model::{ContainerOp, RawCall};
use crate::operations::operation;
pub(crate) use crate::stop::Stop;
use crate::{Budget, History, Type};

/// The end of an operation that never returned.
pub(crate) const NEVER: u32 = u32::MAX;

/// The number of events between two budget checks.
const EVENTS_PER_ASK: usize = 1 << 16;

/// The effect or observation of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Effect {
    /// Inserts the value. In a set, the value may already be present unless the operation returned `true`.
    Insert,
    /// Removed the value. In a set, removes the value if it is present.
    Remove,
    /// A removal with an unknown result: it removed the next value, or nothing.
    RemoveAny,
    /// Found the collection empty.
    Empty,
    /// Saw that the value is next.
    Peek,
    /// Sets only: removed the value, which was present.
    RemovePresent,
    /// Sets only: found the value present.
    Present,
    /// Sets only: found the value absent.
    Absent,
    /// Sets only: read the whole set.
    Read,
}

/// An operation. `start` and `end` are positions in the order of events, and *gap* `g` is the interval after position
/// `g`. The operation takes effect in one of the gaps from `start` to `end - 1`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Op {
    pub(crate) start: u32,
    pub(crate) end: u32,
    pub(crate) value: u32,
    pub(crate) act: Effect,
}

/// The operations on one collection, in the order of their invocations.
#[derive(Clone, Debug, Default)]
pub(crate) struct Object {
    pub(crate) key: Option<u32>,
    pub(crate) ops: Vec<Op>,
    /// Number of positions, and of values.
    pub(crate) len: u32,
    pub(crate) values: u32,
    /// Priority queues only: the priority of each value number, negated if the greatest comes first.
    pub(crate) priorities: Vec<i128>,
    /// The event index at each position; `None` if positions equal event indices.
    events: Option<Vec<u32>>,
    names: Interner,
}

impl Object {
    /// The event at a position.
    pub(crate) fn event(&self, position: u32) -> usize {
        self.events.as_ref().map_or(position, |events| events[position as usize]) as usize
    }

    /// A copy with only the `wanted` operations, with times and values renumbered.
    pub(crate) fn only(&self, mut wanted: impl FnMut(usize, &Op) -> bool) -> Object {
        let kept = self.ops.iter().enumerate().filter(|&(at, op)| wanted(at, op)).map(|(_, op)| *op);
        let mut object = Object { key: self.key, ops: kept.collect(), ..Object::default() };
        let mut numbers: HashMap<u32, u32> = HashMap::new();
        for op in &mut object.ops {
            if !matches!(op.act, Effect::RemoveAny | Effect::Empty | Effect::Read) {
                let next = numbers.len() as u32;
                op.value = *numbers.entry(op.value).or_insert_with_key(|&value| {
                    object.priorities.extend(self.priorities.get(value as usize));
                    next
                });
            }
        }
        object.values = numbers.len() as u32;
        object.rank(|position| self.event(position) as u32);
        object
    }

    /// Replaces the operations' start and end times with their ranks, counted from 0.
    fn rank(&mut self, event: impl Fn(u32) -> u32) {
        let mut times: Vec<u32> = self.ops.iter().flat_map(|op| [op.start, op.end]).collect();
        times.retain(|&time| time != NEVER);
        times.sort_unstable();
        let rank = |time: u32| times.partition_point(|&other| other < time) as u32;
        for op in &mut self.ops {
            op.start = rank(op.start);
            op.end = if op.end == NEVER { NEVER } else { rank(op.end) };
        }
        self.len = times.len() as u32;
        self.events = Some(times.into_iter().map(event).collect());
    }
}

/// The collections of a history, and the numbers of their keys.
///
/// # Errors
/// If the collection does not support an operation (the error names the event), or the budget is exhausted.
pub(crate) fn objects(
    kind: Kind,
    independent: bool,
    history: &History,
    pairs: &Pairs,
    budget: &Budget,
) -> Result<(Vec<Object>, Interner), Stop> {
    let mut keys = Interner::default();
    let mut objects: Vec<Object> = Vec::new();
    if !independent {
        let ops = Vec::with_capacity(history.len() / 2 + 1);
        objects.push(Object { ops, len: history.len() as u32, ..Object::default() });
    }
    for event in history.iter() {
        if event.index() % EVENTS_PER_ASK == 0 {
            budget.ask()?;
        }
        if !event.is_client() {
            continue;
        }
        let completion = pairs.of(event.index()).map(|at| history.get(at));
        match (event.kind(), completion) {
            (Type::Invoke, _) => {}
            (Type::Ok, None) => {
                return Err(Stop::Unfit(format!(
                    "{} completes an operation that was never invoked",
                    event.name()
                )));
            }
            _ => continue,
        }
        let (key, call) = operation(independent, event, completion);
        let bad = |why: String| Stop::Unfit(format!("{}: {why}", event.name()));
        let Some((act, value)) = kind.decode(&call).map_err(bad)? else { continue };
        let at = if independent { keys.intern_raw(key.unwrap_or(Raw::Null)) as usize } else { 0 };
        if at == objects.len() {
            objects.push(Object { key: Some(at as u32), ..Object::default() });
        }
        let object = &mut objects[at];
        let value = match value {
            Some(value) => object.number(kind, value).map_err(bad)?,
            None => 0,
        };
        let complete = completion.filter(|c| c.kind() != Type::Info).map_or(NEVER, |c| c.index() as u32);
        object.ops.push(Op { start: event.index() as u32, end: complete, value, act });
    }
    for object in &mut objects {
        object.values = object.names.len() as u32;
        object.names = Interner::default();
        if independent {
            budget.ask()?;
            object.rank(|time| time);
        }
    }
    Ok((objects, keys))
}

impl Object {
    fn number(&mut self, kind: Kind, value: Raw<'_>) -> Result<u32, String> {
        let number = self.names.intern_raw(value);
        if let Kind::PriorityQueue { greatest_first } = kind
            && number as usize == self.priorities.len()
        {
            let priority = i128::from(priority(value)?);
            self.priorities.push(if greatest_first { -priority } else { priority });
        }
        Ok(number)
    }
}

/// An [`Effect`] and its value, if it has one.
pub(crate) type Decoded<'a> = (Effect, Option<Raw<'a>>);

impl Kind {
    /// Decodes a call; `None` if it has no effect and reveals nothing.
    #[inline(always)]
    pub(crate) fn decode<'a>(self, call: &RawCall<'a>) -> Result<Option<Decoded<'a>>, String> {
        if self == Kind::Set {
            return Ok(RawSetOp::of(call)?.map(|op| match op {
                RawSetOp::Add(value, Some(false)) | RawSetOp::Contains(value, true) => {
                    (Effect::Present, Some(value))
                }
                RawSetOp::Add(value, _) => (Effect::Insert, Some(value)),
                RawSetOp::Remove(value, Some(false)) | RawSetOp::Contains(value, false) => {
                    (Effect::Absent, Some(value))
                }
                RawSetOp::Remove(value, Some(true)) => (Effect::RemovePresent, Some(value)),
                RawSetOp::Remove(value, None) => (Effect::Remove, Some(value)),
                RawSetOp::Read(_) => (Effect::Read, None),
            }));
        }
        Ok(ContainerOp::of(call)?.map(|op| match op {
            ContainerOp::Insert(value) => (Effect::Insert, Some(value)),
            ContainerOp::Remove(Some(value)) => (Effect::Remove, Some(value)),
            ContainerOp::Peek(Some(value)) => (Effect::Peek, Some(value)),
            ContainerOp::Remove(None) | ContainerOp::Peek(None) => (Effect::Empty, None),
            ContainerOp::RemoveAny => (Effect::RemoveAny, None),
        }))
    }
}

#[cfg(test)]
impl Object {
    /// Builds an object from operations in invocation order. In a priority queue, each value is its own priority.
    pub(crate) fn of(ops: Vec<Op>, len: u32, values: u32) -> Object {
        let priorities = (0..i128::from(values)).collect();
        Object { ops, len, values, priorities, ..Object::default() }
    }
}
