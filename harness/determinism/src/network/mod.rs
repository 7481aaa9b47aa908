//! TCP in virtual time. The kernel's TCP is not used, because its timers run on the real clock.
//!
//! Each TCP socket of a program is really a Unix socket, whose other end the simulated network holds. The network reads
//! the bytes that a program writes, and delivers them after a delay. A segment that a fault drops is retransmitted
//! later, and blocks the segments behind it.

mod ports;
mod socket;
mod transport;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::rc::Rc;

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::libc;
use nix::sys::epoll::Epoll;
use nix::sys::socket::{MsgFlags, UnixAddr, connect, send};
use nix::sys::stat::fstat;
use squall_faults::simulated::Faults;
use squall_node::wiring::{CONTROLLER_IP, Wiring};

pub(crate) use self::socket::{Socket, Stage, TIME_OUTS};
use crate::chance::mix;
use crate::steps::Steps;
use crate::sys;

/// The listening Unix socket on which the network accepts its end of each program's socket. `/run` is private to the
/// run.
const LISTENER_PATH: &str = "/run/squall-network";

const SEGMENT_MAX: usize = 1 << 16;

/// A node or the controller, by the last byte of its addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Host(pub(crate) u8);

pub(crate) const CONTROLLER: Host = Host(CONTROLLER_IP.octets()[3]);

impl Host {
    /// The host that `address` refers to when this host connects to it.
    fn find(self, wiring: &Wiring, address: IpAddr) -> Option<Host> {
        if address.is_loopback() || address.is_unspecified() {
            return Some(self);
        }
        wiring.owner(address).map(Host)
    }

    /// The source address of a connection from this host to `destination`, unless there is no route.
    fn source_for(self, wiring: &Wiring, destination: IpAddr) -> Option<IpAddr> {
        match (destination.is_ipv4(), destination.is_loopback() || destination.is_unspecified()) {
            (true, true) => Some(Ipv4Addr::LOCALHOST.into()),
            (false, true) => Some(Ipv6Addr::LOCALHOST.into()),
            (_, false) => wiring.source(self.0, destination),
        }
    }

    pub(crate) fn name(self, wiring: &Wiring) -> String {
        if self == CONTROLLER { "controller".to_owned() } else { wiring.name(self.0) }
    }
}

/// The index of a socket, which is also its epoll token.
pub(crate) type SocketId = usize;

enum Segment {
    Syn,
    SynAck,
    Data(Vec<u8>),
    Fin,
    Reset,
}

enum Event {
    /// A segment sent by this socket arrives at its peer.
    Arrival(SocketId, Segment),
    Retransmission(SocketId),
}

pub(crate) struct Network {
    /// It is empty until the controller has made the cluster.
    pub(crate) wiring: Wiring,
    pub(crate) sockets: Vec<Socket>,
    by_inode: BTreeMap<u64, SocketId>,
    listeners: Vec<SocketId>,
    /// The number of ephemeral ports that each host has used.
    ports: BTreeMap<Host, u32>,
    /// The pending events, ordered by time and then by order of creation.
    events: BTreeMap<(u64, u64), Event>,
    serial: u64,
    /// The socket to which the running thread has last written, unless the network has looked at it since.
    written: Option<SocketId>,
    unix_listener: UnixListener,
    epoll: Rc<Epoll>,
    buffer: Vec<u8>,
}

/// The parts of the supervisor's state that the network needs to send segments.
pub(crate) struct SendContext<'a> {
    pub(crate) now_ns: u64,
    pub(crate) salt: u64,
    pub(crate) faults: &'a mut Faults,
    pub(crate) steps: &'a mut Steps,
}

/// The operations behind the socket calls that programs make.
impl Network {
    pub(crate) fn new(epoll: Rc<Epoll>) -> Result<Network> {
        let unix_listener = UnixListener::bind(LISTENER_PATH).context("creating the simulated network")?;
        let (sockets, by_inode, listeners, ports, events, serial, written) = Default::default();
        let buffer = vec![0; SEGMENT_MAX];
        Ok(Network {
            wiring: Wiring::default(),
            sockets,
            by_inode,
            listeners,
            ports,
            events,
            serial,
            written,
            unix_listener,
            epoll,
            buffer,
        })
    }

    pub(crate) fn find(&self, inode: u64) -> Option<SocketId> {
        self.by_inode.get(&inode).copied()
    }

    pub(crate) fn create(&mut self, host: Host, key: u64, is_ipv6: bool) -> SocketId {
        self.sockets.push(Socket::new(host, key, is_ipv6));
        self.sockets.len() - 1
    }

    /// Connects a new Unix socket of a program to the supervisor. Returns its inode number and the other end.
    pub(crate) fn connect_socket(&self, theirs: &OwnedFd) -> nix::Result<(u64, UnixStream)> {
        connect(theirs.as_raw_fd(), &UnixAddr::new(LISTENER_PATH)?)?;
        let (end, _) = self.unix_listener.accept().map_err(|_| Errno::ENFILE)?;
        end.set_nonblocking(true).map_err(|_| Errno::ENFILE)?;
        Ok((fstat(theirs)?.st_ino, end))
    }

    /// Associates a program's new Unix socket with the simulated TCP socket `id`.
    pub(crate) fn attach(&mut self, id: SocketId, theirs: &OwnedFd) -> nix::Result<()> {
        let (inode, end) = self.connect_socket(theirs)?;
        for option in TIME_OUTS {
            if let Some(value) = self.sockets[id].options.get(&option) {
                sys::set_option(theirs, option, value)?;
            }
        }
        self.by_inode.insert(inode, id);
        self.sockets[id].end = Some(end);
        self.flush(id);
        Ok(())
    }

    /// Creates the successor of a socket that could not connect, with the same options and the same bound address.
    pub(crate) fn renew(&mut self, old: SocketId) -> SocketId {
        let Socket { host, key, is_ipv6, bound, ref options, .. } = self.sockets[old];
        let options = options.clone();
        let fresh = Socket::new(host, mix(key, 0), is_ipv6);
        self.sockets.push(Socket { bound, local: bound, options, ..fresh });
        self.sockets.len() - 1
    }

    /// Fills the send buffer of a program's socket, so that it is not writable. Returns the number of bytes.
    fn fill(&self, theirs: &OwnedFd) -> nix::Result<usize> {
        let mut filled = 0;
        while sys::poll(theirs, libc::POLLOUT) & libc::POLLOUT != 0 {
            filled += send(theirs.as_raw_fd(), &self.buffer, MsgFlags::MSG_DONTWAIT)?;
        }
        Ok(filled)
    }

    /// Begins a TCP handshake. `theirs`, the program's socket, becomes writable when the handshake succeeds or fails.
    pub(crate) fn connect(
        &mut self,
        id: SocketId,
        theirs: &OwnedFd,
        mut to: SocketAddr,
        around: &mut SendContext<'_>,
    ) -> nix::Result<()> {
        let host = self.sockets[id].host;
        let bound = self.sockets[id].local;
        let source = host.source_for(&self.wiring, to.ip()).ok_or(Errno::ENETUNREACH)?;
        if to.ip().is_unspecified() {
            to.set_ip(source);
        }
        let source = bound.map(|at| at.ip()).filter(|ip| !ip.is_unspecified()).unwrap_or(source);
        let port = bound.map_or_else(|| self.ephemeral_port(host), |at| at.port());
        let filled = self.fill(theirs)?;
        let socket = &mut self.sockets[id];
        socket.local = Some(SocketAddr::new(source, port));
        socket.remote = Some(to);
        socket.stage = Stage::Connecting(filled);
        socket.owes_connect_result = true;
        self.update_interest(id);
        self.send(id, Segment::Syn, around);
        Ok(())
    }

    /// Resets both ends of each connection that a partition covers, and returns their number.
    pub(crate) fn reset_cut_connections(&mut self, faults: &Faults) -> usize {
        let mut count = 0;
        for id in 0..self.sockets.len() {
            let socket = &self.sockets[id];
            if socket.stage == Stage::Connected && socket.route().is_some_and(|route| faults.cuts(route)) {
                self.reset_both_ends(id);
                count += 1;
            }
        }
        count
    }
}

pub(crate) fn wildcard(is_ipv6: bool) -> SocketAddr {
    SocketAddr::new(if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }, 0)
}
