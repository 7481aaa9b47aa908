//! The commands that lead from a verdict to its cause.

pub(super) mod held;
pub(super) mod listings;
