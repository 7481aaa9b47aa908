//! Crash points at calls to services, such as `api>db COMMIT`.
//!
//! The agent of the caller follows each outgoing TCP connection from its `connect` ([`connections`]), and names each
//! `send` by its bytes. A call has two points. At its *request*, the `send` is held like any system call. At its
//! *reply*, the request has gone out, and the socket withholds the bytes that have come back ([`socket`]).

mod breaks;
mod connections;
mod log;
mod names;
mod socket;

pub(super) use self::breaks::Breaks;
pub use self::breaks::GAVE_UP_MS;
pub use self::connections::socket_address;
pub(super) use self::connections::{Connections, Sent, sends};
pub(super) use self::log::Log;
pub use self::names::CallPattern;
