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

    /// The caller's socket, while it takes the connection for open.
    fn open_socket(&self) -> Option<Socket> {
        self.caller.copy().filter(|socket| socket.peer_addr().is_ok())
    }

    /// Whether the caller may yet give the connection up. It never does if it blocks on a socket without any timer.
    pub(super) fn may_time_out(&self) -> bool {
        self.open_socket().is_some_and(|socket| has_timer(&socket).unwrap_or(true))
    }

    /// Whether the caller's socket exists, under any descriptor. Afterwards another may get its port.
    pub(super) fn has_caller(&self) -> bool {
        let address = self.deaf.peer_addr().ok().and_then(|address| address.as_socket());
        self.open_socket().is_some() || address.is_some_and(is_in_use)
    }
}

/// A program keeps the timers of a socket that does not block to itself.
fn has_timer(socket: &Socket) -> io::Result<bool> {
    let has_own = socket.nonblocking()? || socket.read_timeout()?.is_some();
    Ok(has_own || socket.keepalive()? || socket.tcp_user_timeout()?.is_some())
}
