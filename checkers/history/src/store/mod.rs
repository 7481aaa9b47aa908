//! The compact representation of events and values in memory.

pub(crate) mod about;
mod events;
pub mod intern;
pub(crate) mod label;
pub(crate) mod open_ops;
pub(crate) mod raw;
pub(crate) mod scan;
pub(crate) mod steps;
pub(crate) mod value;
