//! The specification of a lock.

use serde_json::Value;

use super::{Model, Operation, Outcome, RawCall, Values};

/// A mutual exclusion lock with `acquire` and `release`. Initially free.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mutex;

/// An operation of [`Mutex`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MutexOp {
    /// Acquires the lock, which must be free.
    Acquire,
    /// Releases the lock, which must be held.
    Release,
}

impl Model for Mutex {
    type State = bool;
    type Op = MutexOp;

    fn init(&self) -> bool {
        false
    }

    /// An initial value of `true` means that the lock is held.
    fn starting_at(&self, value: &Value) -> Option<bool> {
        value.as_bool()
    }

    fn step(&self, held: &bool, op: &MutexOp) -> Option<bool> {
        match op {
            MutexOp::Acquire => (!held).then_some(true),
            MutexOp::Release => held.then_some(false),
        }
    }
}

impl Operation for MutexOp {
    fn decode(call: &RawCall<'_>, _values: &mut Values) -> Result<Option<MutexOp>, String> {
        let op = match call.f {
            "acquire" => MutexOp::Acquire,
            "release" => MutexOp::Release,
            f => return Err(format!("a mutex has no `{f}`: it has acquire and release")),
        };
        Ok((!matches!(call.outcome, Outcome::Fail(_))).then_some(op))
    }
}
