//! The reference key-value store: a small replicated store whose guarantees are known, with known bugs to switch on.
//!
//! It is the experimental control for the fault-injection harness, which sees it only through its sockets: the correct
//! design must pass under every fault, and each bug must be found. It is also meant to be read: each protocol is a pure
//! state machine, and each bug is next to the correct line.
//!
//! Begin with [`designs::raft`]. [`protocol`] is the interface between the [`designs`] and the [`runtime`], [`state`]
//! is the data that they replicate, and the [`catalog`] describes each design and bug.

pub mod catalog;
pub mod designs;
pub mod error;
pub mod parts;
pub mod protocol;
pub mod runtime;
mod scale;
pub mod state;

pub use parts::{PARTS, Part};
pub use runtime::args::Options;
pub use runtime::server::run;
