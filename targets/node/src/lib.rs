//! The runtime of a node: clusters of nodes, the agent on each, and the namespaces and containers that they run in.
//!
//! Use it as `squall_targets::agent` and `squall_targets::cluster`. The hidden modules are shared with the other crates
//! of squall, and are not a stable interface.

pub mod agent;
pub mod cluster;
#[doc(hidden)]
pub mod containers;
mod inherited;
mod isolation;
#[doc(hidden)]
pub mod lines;
#[doc(hidden)]
pub mod outside;
#[doc(hidden)]
pub mod procfs;
#[doc(hidden)]
pub mod programs;
#[doc(hidden)]
pub mod resolver;
#[doc(hidden)]
pub mod restart;
#[doc(hidden)]
pub mod sdk;
#[doc(hidden)]
pub mod supervision;
mod sys;
mod tls;
mod unavailable;
#[doc(hidden)]
pub mod wiring;

pub use isolation::disk::data_folder;
pub use isolation::rights::{Rights, advice_for_service, advice_on_denial};
pub use unavailable::Unavailable;
