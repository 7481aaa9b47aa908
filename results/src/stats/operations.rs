//! The operations of a history: each invocation paired with its completion.

use squall_history::{History, OpRef, Type, Value};

/// An invocation with its completion, or a completion that has no invocation.
#[derive(Clone, Copy)]
pub(crate) struct Operation<'a> {
    /// The invocation, or else the completion.
    pub(crate) begun: OpRef<'a>,
    /// The completion; `None` if the operation never completed.
    pub(crate) ended: Option<OpRef<'a>>,
    /// The time of the completion, or else the end of the history. Never before the start.
    pub(crate) end_ns: u64,
}

impl<'a> Operation<'a> {
    /// The type of the completion, or `Info` if the operation never completed.
    pub(crate) fn outcome(&self) -> Type {
        self.ended.map_or(Type::Info, OpRef::kind)
    }

    /// The completion, if it is ok.
    pub(crate) fn ok(&self) -> Option<OpRef<'a>> {
        self.ended.filter(|ended| ended.kind() == Type::Ok)
    }

    /// The time from the invocation to an ok completion.
    pub(crate) fn latency_ns(&self) -> Option<u64> {
        self.ok().filter(|_| self.begun.kind() == Type::Invoke).map(|_| self.end_ns - self.begun.time_ns())
    }

    /// The result, or else the argument.
    pub(crate) fn value(&self) -> Value {
        self.ended.map(OpRef::value).filter(|value| !value.is_null()).unwrap_or_else(|| self.begun.value())
    }
}

/// All operations, those of the nemesis too, in the order of their first events.
pub(crate) fn operations(history: &History) -> impl Iterator<Item = Operation<'_>> {
    let (pairs, end_ns) = (history.pairs(), history.end_ns());
    history.iter().filter_map(move |begun| {
        let ended = match (begun.kind(), pairs.of(begun.index())) {
            (Type::Invoke, completion) => completion.map(|at| history.get(at)),
            (_, None) => Some(begun),
            (_, Some(_)) => return None,
        };
        Some(Operation { begun, ended, end_ns: ended.map_or(end_ns, OpRef::time_ns).max(begun.time_ns()) })
    })
}

/// The operations that clients invoked.
pub(crate) fn client_operations(history: &History) -> impl Iterator<Item = Operation<'_>> {
    operations(history).filter(|op| op.begun.is_client() && op.begun.kind() == Type::Invoke)
}
