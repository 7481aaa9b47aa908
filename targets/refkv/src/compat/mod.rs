//! The library of the first release, which had Raft alone. Its enums and structs are exhaustive, so they cannot grow:
//! they stand here unchanged, and their functions forward to today's.
#![expect(deprecated)]

#[doc(hidden)]
#[deprecated(note = "use `catalog`")]
pub mod bug;
#[doc(hidden)]
#[deprecated(note = "use `designs::raft`")]
pub mod raft;
pub(crate) mod runtime;
pub(crate) mod state;
mod sys;
#[cfg(test)]
mod tests;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Converts between a released type and today's, which have the same JSON. Fails on a variant that came later.
fn try_cast<T: DeserializeOwned>(from: &impl Serialize) -> serde_json::Result<T> {
    serde_json::from_value(serde_json::to_value(from)?)
}

/// The same for a value that was made from released values alone.
fn cast<T: DeserializeOwned>(from: &impl Serialize) -> T {
    try_cast(from).expect("today's types include the released ones")
}
