//! The relay between a node's processes and the services that they call.
//!
//! It holds both ends of each outgoing TCP connection, and makes a call fail only by things that a peer can do: it
//! forwards, waits, answers, closes or resets. `squall-wire` reads and edits the streams. In a deterministic run the
//! same code uses the supervisor's simulated sockets.

mod diversion;
mod end;
mod entrance;
mod forgotten;
mod link;
mod links;
mod socket;
mod tls;

pub(super) use self::diversion::{Diversion, watched};
pub use self::entrance::is_entrance;
pub(super) use self::link::{Link, Origin};
pub use self::links::GAVE_UP_MS;
pub(crate) use self::links::NOTHING_TO_MEND;
pub(super) use self::links::{Links, Watcher};
pub use self::socket::{address_bytes, socket_address};
