//! Half-open connections, as a gateway leaves them that has forgotten them.

use std::io;

use socket2::Socket;

use super::link::Link;
use super::socket::{Foreign, is_in_use, set_deaf};

/// The caller's side of a connection whose callee has been reset. Its segments get no answer, so only its own time-outs
/// and keep-alive probes end it.
pub(super) struct Forgotten {
    caller: Foreign,
    /// While this socket is open, the kernel does not answer the caller with a reset.
    deaf: Socket,
}

impl Forgotten {
    pub(super) fn new(link: Link) -> io::Result<Forgotten> {
        link.ends.server.abort();
        let deaf = link.ends.client.socket;
        set_deaf(&deaf, true)?;
        Ok(Forgotten { caller: link.caller, deaf })
    }

    /// Whether the caller still takes the connection for open.
    pub(super) fn is_awaited(&self) -> bool {
        self.caller.copy().is_some_and(|socket| socket.peer_addr().is_ok())
    }

    /// Whether the caller's socket exists, under any descriptor. Afterwards another may get its port.
    pub(super) fn has_caller(&self) -> bool {
        let address = self.deaf.peer_addr().ok().and_then(|address| address.as_socket());
        self.is_awaited() || address.is_some_and(is_in_use)
    }
}
