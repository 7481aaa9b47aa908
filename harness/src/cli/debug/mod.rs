//! The commands for investigating the cause of a verdict.

pub(super) mod held;
pub(super) mod listings;
