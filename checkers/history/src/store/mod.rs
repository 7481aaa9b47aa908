//! The compact representation of events and values in memory.

pub(crate) mod about;
mod events;
#[doc(hidden)]
pub mod intern;
pub(crate) mod label;
pub(crate) mod open_ops;
pub(crate) mod raw;
#[doc(hidden)]
pub(crate) mod scan;
#[doc(hidden)]
pub(crate) mod steps;
pub(crate) mod value;
