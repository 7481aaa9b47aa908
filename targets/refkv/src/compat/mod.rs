//! The library API of the first release, which had only Raft. Its enums and structs are exhaustive, so they cannot be
//! extended. They are kept here unchanged, and their functions forward to the current implementation.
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

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Converts between a released type and its current counterpart via their common JSON. Fails on a newer variant.
fn try_cast<T: DeserializeOwned>(from: &impl Serialize) -> serde_json::Result<T> {
    serde_json::from_value(serde_json::to_value(from)?)
}

/// Like [`try_cast`], for a value that was built only from released values and therefore always converts.
fn cast<T: DeserializeOwned>(from: &impl Serialize) -> T {
    try_cast(from).expect("today's types include the released ones")
}
