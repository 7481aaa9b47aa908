//! The few types and helpers that many of squall's crates share. Only [`Node`] is a stable interface.

pub mod fnv;
mod node;
pub mod secrets;
pub mod shell;
pub mod units;

pub use node::{Node, client_node};
