//! The inbox of the task that owns the node.

use super::peer::Hello;
use crate::protocol::{Answer, Request};
use tokio::sync::oneshot;

/// An input from another task.
#[derive(Debug)]
pub enum Event {
    /// From a peer.
    Message(Vec<u8>),
    /// A peer has connected and sent its name and address.
    Hello(Hello),
    /// From a client.
    Request(Request, oneshot::Sender<Answer>),
}
