//! The client load under which a fault pattern is most likely to reveal bugs.

/// The usual consequence of a bug that a pattern of faults brings out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Symptom {
    /// A read returns an old value, perhaps for milliseconds only: clients should read often.
    StaleRead,
    /// A write is lost or applied twice: each write should stay visible to the end.
    LostWrite,
}

/// A pattern of client load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// Few clients, few operations.
    Light,
    /// Operations in quick succession, to hit windows that last only milliseconds.
    Busy,
    /// Many clients, so that many operations are in flight when a fault is injected, and many keys are in use.
    Crowd,
    /// Many clients with short time-outs that stay on their node, so that an isolated leader accumulates writes.
    Impatient,
}
