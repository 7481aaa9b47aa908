//! Sequential specifications: how an object behaves when operations run one at a time.
//!
//! A specification needs an initial state and a step function; the rest is optional. A complete lock:
//!
//! ```
//! use squall_checkers::model::{Call, Model};
//!
//! struct Lock;
//!
//! impl Model for Lock {
//!     type State = bool;
//!     type Op = Call;
//!     fn init(&self) -> bool {
//!         false
//!     }
//!     fn step(&self, held: &bool, op: &Call) -> Option<bool> {
//!         match op.f.as_str() {
//!             "acquire" => (!held).then_some(true),
//!             "release" => held.then_some(false),
//!             _ => None,
//!         }
//!     }
//! }
//! ```
//!
//! [`Call`] is the operation as recorded, with JSON values. For speed, a specification can use a compact operation type
//! instead and implement [`Operation::decode`] to convert a [`RawCall`] into it.

mod call;
pub(crate) mod container;
mod counter;
mod growth;
mod kv;
mod multi_register;
mod mutex;
mod nondeterministic;
mod priority_queue;
mod queue;
mod register;
mod semaphore;
pub(crate) mod set;
mod stack;
mod values;

use std::hash::Hash;

pub use call::{Call, Outcome, RawCall};
pub use container::ContainerOp;
pub use counter::{Counter, CounterOp};
pub use growth::Growth;
pub use kv::{Kv, KvOp, KvValue};
pub use multi_register::{MultiRegister, MultiRegisterOp};
pub use mutex::{Mutex, MutexOp};
pub use nondeterministic::{Nondeterministic, PowerSet};
pub use priority_queue::PriorityQueue;
pub use queue::Queue;
pub use register::{Register, RegisterNames, RegisterOp};
pub use semaphore::{Semaphore, SemaphoreOp};
use serde_json::Value;
pub use set::{Set, SetOp};
pub use stack::{Pile, Stack};
pub use values::{Symbol, Values};

/// A sequential object: the specification against which a concurrent history is judged.
pub trait Model: Send + Sync {
    /// A state. Equal states must behave identically, because the search compares configurations by equality.
    type State: Clone + Eq + Hash + Send;

    /// An operation and its outcome, as far as that is known.
    type Op: Operation;

    /// The state before the first operation.
    fn init(&self) -> Self::State;

    /// The state after `op`, or `None` where `op` could not have had its recorded outcome in `state`.
    /// With an unknown outcome the operation takes whatever effect it has in `state`.
    fn step(&self, state: &Self::State, op: &Self::Op) -> Option<Self::State>;

    /// The initial state of an object that starts with `value`; `None` if the specification does not support that
    /// value.
    fn starting_at(&self, _value: &Value) -> Option<Self::State> {
        None
    }

    /// The key of the object that a call acts on, if the specification describes many independent objects. Each object
    /// is then checked separately. All operations without a key belong to one unnamed object.
    fn partition(&self, _call: &RawCall<'_>) -> Option<Value> {
        None
    }

    /// A description of the call, such as `write 3`.
    fn describe(&self, call: &Call) -> String {
        call.to_string()
    }

    /// Whether `op` never changes a state in which it is legal. Optional: `false` is always safe. `true` lets the
    /// checker linearize the operation as early as possible, and drop it if its outcome is unknown.
    fn read_only(&self, _op: &Self::Op) -> bool {
        false
    }

    /// The heap bytes that a state owns, such as those of a string. The memory limit is enforced only if these are
    /// counted.
    fn state_bytes(&self, _state: &Self::State) -> usize {
        0
    }

    /// How an operation affects a growing state. Optional: together with [`leads_to`](Model::leads_to), it lets the
    /// checker discard an order as soon as a later observation contradicts it.
    fn growth(&self, _op: &Self::Op) -> Growth {
        Growth::Other
    }

    /// Whether the observation `goal` can become legal after applying `op` to `state` and then any number of extending
    /// operations. `op` is an operation that extends or resets. `true` is always safe.
    fn leads_to(&self, _state: &Self::State, _op: &Self::Op, _goal: &Self::Op) -> bool {
        true
    }

    /// The function names of reads and writes, if the object is a register whose values appear unchanged in the
    /// history: as a read's result, a write's argument and a cas's `[old, new]`. Optional: it lets the checker skip
    /// decoding operations when writes are unique. Requires [`as_register`](Model::as_register), and must not be
    /// combined with partitioning.
    fn register_names(&self) -> Option<RegisterNames> {
        None
    }

    /// Whether this is the specification [`Kv`], which has a fast path of its own.
    fn is_map_of_strings(&self) -> bool {
        false
    }

    /// The collection that this specification describes exactly, if any, so that the specialized engine can be used.
    fn collection(&self) -> Option<CollectionKind> {
        None
    }

    /// The equivalent operation on a read-write register, if there is one. Optional: it enables the near-linear check
    /// for registers with unique writes, and specific anomaly names (`stale-read` …).
    fn as_register(&self, _op: &Self::Op) -> Option<RegisterOp> {
        None
    }
}

/// A collection that has a near-linear engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CollectionKind {
    /// The oldest element leaves first.
    Queue,
    /// The youngest element leaves first.
    Stack,
    /// Elements leave in the order of their values.
    PriorityQueue {
        /// Whether the greatest element leaves first, and not the least.
        greatest_first: bool,
    },
    /// Each element is present at most once.
    Set,
}

/// Decodes a recorded call into an operation of a specification.
pub trait Operation: Clone + Eq + Hash + Send + Sync + Sized {
    /// Returns `None` if the call can be ignored: it failed, or it only reads and its result is unknown.
    /// Values are interned in `values`, which is shared by all calls of a history.
    ///
    /// # Errors
    /// A short message if the specification does not support the call.
    fn decode(call: &RawCall<'_>, values: &mut Values) -> Result<Option<Self>, String>;

    /// The heap bytes that the operation owns, such as those of a string. The memory limit is enforced only if these
    /// are counted.
    fn heap_bytes(&self) -> usize {
        0
    }
}

impl Operation for Call {
    fn decode(call: &RawCall<'_>, _values: &mut Values) -> Result<Option<Call>, String> {
        Ok(match call.outcome {
            Outcome::Fail(_) => None,
            _ => Some(call.to_call()),
        })
    }

    fn heap_bytes(&self) -> usize {
        // An array of small numbers takes about this much for each byte of its text.
        const BYTES_PER_CHARACTER: usize = size_of::<Value>() / 2;
        let text = |value: &Value| value.to_string().len() * BYTES_PER_CHARACTER;
        self.f.len() + text(&self.input) + self.output().map_or(0, text)
    }
}
