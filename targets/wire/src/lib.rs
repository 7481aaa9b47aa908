//! Reads both directions of a connection: names the requests, pairs them with their replies, and edits the streams so
//! that a call fails as its protocol allows. It does no I/O. Part of squall's agent; not a stable interface.
//!
//! A [`Conversation`] receives the bytes of each [`Side`], reports [`Event`]s, and gives the bytes back for forwarding.
#![forbid(unsafe_code)]

mod call;
mod check;
mod content;
mod conversation;
pub mod exercise;
mod flow;
mod input;
mod ledger;
mod listening;
pub mod names;
mod protocols;
mod servers;
#[cfg(test)]
mod tests;
mod vocabulary;

pub use call::{Call, Effect};
pub use check::Check;
pub use content::{CONTENT_MAX, Quote};
pub use conversation::Conversation;
pub use flow::{Side, Sides};
pub use ledger::{Event, Stage};
pub use listening::Listening;
pub use servers::Servers;
pub use vocabulary::Vocabulary;
