//! The operations that queues, stacks and priority queues share.

use super::{Operation, Outcome, RawCall, Symbol, Values};
use crate::history::{PEEKS, Raw, Refusal};

/// An operation of a [`Queue`](super::Queue), [`Stack`](super::Stack) or [`PriorityQueue`](super::PriorityQueue).
///
/// The usual names are supported: `enqueue`, `enq`, `push`, `offer`, `put`, `insert`, `add` and `send` insert the value
/// of the invocation; `dequeue`, `deq`, `pop`, `poll`, `take`, `receive` and `remove` remove the next value and return
/// it; `peek`, `front`, `top`, `first` and `head` return it. A removal or peek that returns `null`, or fails with the
/// error `empty` or `exhausted`, means that the container was empty. Other failures are ignored. `null` cannot be
/// inserted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ContainerOp<V> {
    /// Inserts the value.
    Insert(V),
    /// Removed the value, or found the container empty.
    Remove(Option<V>),
    /// A removal with an unknown result: removes the next value, if there is one.
    RemoveAny,
    /// Saw that the value is next, or found the container empty.
    Peek(Option<V>),
}

/// The action that a function name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Insert,
    Remove,
    Peek,
}

impl Action {
    fn of(f: &str) -> Result<Action, String> {
        Ok(match f {
            "enqueue" | "enq" | "push" | "offer" | "put" | "insert" | "add" | "send" => Action::Insert,
            "dequeue" | "deq" | "pop" | "poll" | "take" | "receive" | "remove" => Action::Remove,
            _ if PEEKS.contains(&f) => Action::Peek,
            _ => {
                return Err(format!(
                    "no queue or stack has a `{f}`: they have enqueue, dequeue, push, pop, insert, poll and peek"
                ));
            }
        })
    }
}

impl<'a> ContainerOp<Raw<'a>> {
    /// Converts a call to an operation; `None` if the call has no effect and reveals nothing.
    #[inline(always)]
    pub(crate) fn of(call: &RawCall<'a>) -> Result<Option<Self>, String> {
        let found = |found: Raw<'a>| if found == Raw::Null { None } else { Some(found) };
        Ok(match (Action::of(call.f)?, call.outcome) {
            (Action::Remove, Outcome::Fail(Some(error))) if Refusal::of(error) == Some(Refusal::Empty) => {
                Some(ContainerOp::Remove(None))
            }
            (Action::Peek, Outcome::Fail(Some(error))) if Refusal::of(error) == Some(Refusal::Empty) => {
                Some(ContainerOp::Peek(None))
            }
            (_, Outcome::Fail(_)) | (Action::Peek, Outcome::Unknown) => None,
            (Action::Insert, _) if call.input == Raw::Null => return Err(NO_NULL.to_owned()),
            (Action::Insert, _) => Some(ContainerOp::Insert(call.input)),
            (Action::Remove, Outcome::Ok(output)) => Some(ContainerOp::Remove(found(output))),
            (Action::Remove, Outcome::Unknown) => Some(ContainerOp::RemoveAny),
            (Action::Peek, Outcome::Ok(output)) => Some(ContainerOp::Peek(found(output))),
        })
    }

    fn map<V>(self, mut value: impl FnMut(Raw<'a>) -> Result<V, String>) -> Result<ContainerOp<V>, String> {
        Ok(match self {
            ContainerOp::Insert(v) => ContainerOp::Insert(value(v)?),
            ContainerOp::Remove(v) => ContainerOp::Remove(v.map(value).transpose()?),
            ContainerOp::RemoveAny => ContainerOp::RemoveAny,
            ContainerOp::Peek(v) => ContainerOp::Peek(v.map(value).transpose()?),
        })
    }
}

/// The error for an attempt to insert null.
const NO_NULL: &str = "null cannot be inserted: a null result means that the collection is empty";

impl Operation for ContainerOp<Symbol> {
    fn decode(call: &RawCall<'_>, values: &mut Values) -> Result<Option<Self>, String> {
        ContainerOp::of(call)?.map(|op| op.map(|value| Ok(values.intern(value)))).transpose()
    }
}

impl Operation for ContainerOp<i64> {
    fn decode(call: &RawCall<'_>, _values: &mut Values) -> Result<Option<Self>, String> {
        ContainerOp::of(call)?.map(|op| op.map(priority)).transpose()
    }
}

/// The priority of a value, which must be an integer.
pub(crate) fn priority(value: Raw<'_>) -> Result<i64, String> {
    match value {
        Raw::Int(int) => Ok(int),
        other => Err(format!("a priority queue holds integers, not {}", other.to_value())),
    }
}
