//! The sockets on loopback to which callers are really connected.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use squall_history::parallel::Locked as _;

use super::socket::{canonical, local_address, set_deaf};
use crate::supervision;

/// A handshake on loopback takes longer only if the caller has given up.
const HANDSHAKE_MAX: Duration = Duration::from_secs(2);

static ADDRESSES: Mutex<BTreeSet<SocketAddr>> = Mutex::new(BTreeSet::new());

/// Whether the listener at this address is the relay's, and so says nothing about the target.
pub fn is_entrance(address: SocketAddr) -> bool {
    ADDRESSES.locked().contains(&address)
}

/// The answer that a caller gets to its SYN.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Greeting {
    Accept,
    Refuse,
    /// None, until [`Entrance::admit`]. Once the entrance is dropped, the next SYN is refused.
    Ignore,
}

pub(super) struct Entrance {
    socket: Socket,
    pub(super) address: SocketAddr,
}

impl Entrance {
    pub(super) fn new(greeting: Greeting, is_ipv6: bool) -> io::Result<Entrance> {
        let ip: IpAddr = if is_ipv6 { Ipv6Addr::LOCALHOST.into() } else { Ipv4Addr::LOCALHOST.into() };
        let socket = Socket::new(Domain::for_address((ip, 0).into()), Type::STREAM, None)?;
        socket.bind(&SocketAddr::new(ip, 0).into())?;
        socket.set_read_timeout(Some(HANDSHAKE_MAX))?;
        let entrance = Entrance { address: local_address(&socket)?, socket };
        ADDRESSES.locked().insert(entrance.address);
        if greeting == Greeting::Ignore {
            entrance.socket.set_reuse_port(true)?;
            set_deaf(&entrance.socket, true)?;
        }
        if greeting != Greeting::Refuse {
            entrance.socket.listen(128)?;
        }
        Ok(entrance)
    }

    /// Accepts the connection from this address, and closes any other.
    pub(super) fn accept(&self, caller: SocketAddr) -> io::Result<Socket> {
        loop {
            match self.socket.accept() {
                Ok((socket, from)) if from.as_socket() == Some(canonical(caller)) => return Ok(socket),
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
    }

    /// Completes the handshake of a caller that has been ignored.
    pub(super) fn admit(self, caller: SocketAddr) -> io::Result<Socket> {
        if supervision::is_active() {
            return set_deaf(&self.socket, false).and_then(|()| self.accept(caller));
        }
        // The caller's next SYN may be a second away. A simultaneous open (RFC 9293, section 3.5) needs none.
        let socket = Socket::new(Domain::for_address(self.address), Type::STREAM, None)?;
        socket.set_reuse_port(true)?;
        socket.bind(&self.address.into())?;
        socket.connect_timeout(&canonical(caller).into(), HANDSHAKE_MAX).map(|()| socket)
    }
}

impl Drop for Entrance {
    fn drop(&mut self) {
        ADDRESSES.locked().remove(&self.address);
    }
}
