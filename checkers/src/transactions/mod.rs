//! Isolation of transactions over lists and registers.

pub mod elle;
mod frame;
pub mod isolation;
pub mod polygraph;
pub(crate) mod txn;
