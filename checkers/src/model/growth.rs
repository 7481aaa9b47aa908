//! Hints for the search about states that only grow.

/// How an operation affects a growing state, such as a string to which pieces are appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// No hint is given.
    Other,
    /// The operation adds to the state.
    Extends,
    /// The operation replaces the state, regardless of the previous one.
    Resets,
    /// The operation returns the state without changing it.
    Observes,
}
