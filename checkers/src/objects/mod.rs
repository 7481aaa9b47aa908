//! Linearizability of single objects.

pub(crate) mod collection;
mod dispatch;
pub mod linear;
mod shard;
