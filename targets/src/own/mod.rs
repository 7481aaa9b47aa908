//! The user's own tests: actions and rules that are not built in.

mod command_line;
pub mod commands;
mod ledger;
mod polled;
mod sdk;
mod tail;

pub use command_line::command_line;
pub use ledger::{Entry, Ledger};
pub(crate) use polled::duration;
pub use polled::{Polled, Timing};
pub use sdk::Sdk;
