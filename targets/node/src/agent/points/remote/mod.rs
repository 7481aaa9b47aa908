//! Crash points at calls to services, such as `api>db COMMIT`.
//!
//! A call has two points, at which the [relay](super::relay) can hold it: its *request* and its *reply*.

mod log;
mod names;
mod pulses;

pub(super) use self::log::Log;
pub use self::names::CallPattern;
