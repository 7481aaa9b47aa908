//! One of the two sockets of a relayed connection, with or without TLS. It never blocks.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::Shutdown;
use std::time::Duration;

use nix::libc;
use nix::sys::epoll::EpollFlags;
use socket2::Socket;

pub(super) struct End {
    pub(super) socket: Socket,
    pub(super) tls: Option<Box<rustls::Connection>>,
    /// The bytes that the socket has not taken yet.
    pub(super) outbox: Vec<u8>,
    pub(super) is_readable: bool,
    /// Whether the peer has ended its stream, although some of it may be unread.
    pub(super) has_hung_up: bool,
    /// The ways in which the peer's stream was seen to end, and in which ours has.
    pub(super) received: Closure,
    pub(super) sent: Closure,
    pub(super) failure: Option<ErrorKind>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Closure {
    /// The alert `close_notify` of TLS.
    pub(super) alert: bool,
    pub(super) fin: bool,
}

impl End {
    pub(super) fn new(socket: Socket) -> io::Result<End> {
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        let (tls, outbox, is_readable, has_hung_up, received, sent, failure) = Default::default();
        Ok(End { socket, tls, outbox, is_readable, has_hung_up, received, sent, failure })
    }

    /// Notes the events that epoll has reported.
    pub(super) fn notice(&mut self, events: EpollFlags) {
        let is_over = events.intersects(EpollFlags::EPOLLERR | EpollFlags::EPOLLHUP);
        self.has_hung_up |= is_over || events.contains(EpollFlags::EPOLLRDHUP);
        self.is_readable |= self.has_hung_up || events.contains(EpollFlags::EPOLLIN);
        if is_over && let Ok(Some(error)) = self.socket.take_error() {
            self.fail(&error);
        }
    }

    /// The bytes that arrived before a failure can still be read.
    pub(super) fn fail(&mut self, error: &io::Error) {
        self.failure.get_or_insert(error.kind());
        (self.is_readable, self.has_hung_up, self.outbox) = (true, true, Vec::new());
    }

    /// Reads plain text, and returns its length. That is 0 if there is none now.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> usize {
        while self.is_readable && !self.received.fin {
            match self.try_read(buffer) {
                Ok(0) => self.received.fin = true,
                Ok(length) => {
                    // After a short read, epoll reports any further bytes.
                    self.is_readable = length == buffer.len() || self.has_hung_up || self.tls.is_some();
                    return length;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => {
                    self.fail(&error);
                    self.received.fin = true;
                }
            }
        }
        0
    }

    fn try_read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.socket.read(buffer) };
        loop {
            let state = tls.process_new_packets().map_err(io::Error::other);
            if let Ok(length @ 1..) = tls.reader().read(buffer) {
                return Ok(length);
            }
            self.received.alert = state?.peer_has_closed();
            if if self.received.alert { self.socket.read(buffer)? } else { tls.read_tls(&mut self.socket)? }
                == 0
            {
                return Ok(0);
            }
        }
    }

    /// Sends plain text, and then ends the stream in these ways, as far as the socket takes it now.
    pub(super) fn write(&mut self, bytes: &[u8], closure: Closure) {
        if self.failure.is_none()
            && !self.sent.fin
            && let Err(error) = self.try_write(bytes, closure)
            && error.kind() != ErrorKind::WouldBlock
        {
            self.fail(&error);
        }
    }

    fn try_write(&mut self, bytes: &[u8], closure: Closure) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.writer().write_all(bytes)?;
            if closure.alert && !std::mem::replace(&mut self.sent.alert, true) {
                tls.send_close_notify();
            }
            while tls.wants_write() {
                tls.write_tls(&mut self.outbox)?;
            }
        } else {
            self.outbox.extend(bytes);
        }
        while !self.outbox.is_empty() {
            let length = self.socket.send_with_flags(&self.outbox, libc::MSG_NOSIGNAL)?;
            self.outbox.drain(..length);
        }
        if closure.fin {
            self.sent.fin = true;
            // This fails only after a reset, which epoll reports.
            let _ = self.socket.shutdown(Shutdown::Write);
        }
        Ok(())
    }

    /// Makes the closing of the socket reset its connection.
    pub(super) fn abort(&self) {
        // This fails for no open socket.
        let _ = self.socket.set_linger(Some(Duration::ZERO));
    }
}
