//! TCP in virtual time. The kernel's TCP is not used, because its timers run on the real clock.
//!
//! Each TCP socket of a program is really a Unix socket, whose other end the simulated network holds. The network reads
//! the bytes that a program writes, and delivers them after a delay. A segment that a fault drops is retransmitted
//! later, and blocks the segments behind it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::rc::Rc;

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::libc;
use nix::sys::epoll::{Epoll, EpollEvent, EpollFlags};
use nix::sys::socket::{MsgFlags, UnixAddr, connect, send};
use nix::sys::stat::fstat;
use squall_faults::simulated::{Fate, Faults, Route};
use squall_node::cluster::local::{CONTROLLER_IP, TCP_RTO_MAX_MS, ip, ip6};

use crate::chance::{self, mix};
use crate::steps::Steps;
use crate::sys;

/// The listening Unix socket on which the network accepts its end of each program's socket. `/run` is private to the
/// run.
const LISTENER_PATH: &str = "/run/squall-network";

/// The shortest time that a segment takes between two hosts, and within one.
const LATENCY_NS: u64 = 50_000;
const LOOPBACK_NS: u64 = 10_000;

/// The first retransmission time-out, as in Linux. It doubles up to [`TCP_RTO_MAX_MS`].
const RTO_NS: u64 = 200_000_000;

/// The send window: the maximum number of bytes that a socket has sent and that the peer's program has not received.
const WINDOW: usize = 1 << 20;
const SEGMENT_MAX: usize = 1 << 16;

const EPHEMERAL_PORTS: std::ops::Range<u32> = 32_768..61_000;

/// A node or the controller, by the last byte of its addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Host(pub(crate) u8);

pub(crate) const CONTROLLER: Host = Host(CONTROLLER_IP.octets()[3]);

impl Host {
    /// The host that `address` refers to when this host connects to it.
    fn find(self, address: IpAddr) -> Option<Host> {
        let last = match address {
            _ if address.is_loopback() || address.is_unspecified() => return Some(self),
            IpAddr::V4(address) => address.octets()[3],
            IpAddr::V6(address) => address.octets()[15],
        };
        (address == ip(last) || address == ip6(last)).then_some(Host(last))
    }

    /// The source address of a connection from this host to `destination`.
    fn source_for(self, destination: IpAddr) -> IpAddr {
        match (destination.is_ipv4(), destination.is_loopback() || destination.is_unspecified()) {
            (true, true) => Ipv4Addr::LOCALHOST.into(),
            (false, true) => Ipv6Addr::LOCALHOST.into(),
            (true, false) => ip(self.0).into(),
            (false, false) => ip6(self.0).into(),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == CONTROLLER { f.write_str("controller") } else { write!(f, "n{}", self.0) }
    }
}

/// The index of a socket, which is also its epoll token.
pub(crate) type SocketId = usize;

#[derive(Default, PartialEq, Eq)]
pub(crate) enum Stage {
    #[default]
    New,
    /// Holds the connections that wait to be accepted. The program's socket has one readable byte for each.
    Listening(VecDeque<SocketId>),
    /// Holds the number of filler bytes in the program's send buffer, which keep the socket unwritable until it
    /// connects.
    Connecting(usize),
    Connected,
    Closed,
}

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

pub(crate) struct Socket {
    host: Host,
    /// The random key from which the delays of this socket's segments are derived.
    key: u64,
    pub(crate) is_ipv6: bool,
    pub(crate) is_ipv6_only: bool,
    /// The value of `SO_REUSEPORT`.
    pub(crate) shares_port: bool,
    /// Whether the success of the handshake has yet to be reported to the program by a `connect` call.
    pub(crate) owes_connect_result: bool,
    pub(crate) stage: Stage,
    /// IPv4 addresses are stored as such, also for an IPv6 socket.
    pub(crate) local: Option<SocketAddr>,
    pub(crate) remote: Option<SocketAddr>,
    /// The value of `SO_ERROR`.
    pub(crate) error: Option<Errno>,
    peer: Option<SocketId>,
    /// The network's end of the program's socket. `None` before it is accepted and after it is closed.
    end: Option<UnixStream>,
    /// The events of `end` that epoll reports, if it is registered.
    interest: Option<EpollFlags>,
    sending: Sending,
    /// Received bytes that do not yet fit into the buffer of the program's socket.
    inbox: VecDeque<u8>,
    has_received_fin: bool,
}

#[derive(Default)]
struct Sending {
    queue: VecDeque<Segment>,
    /// The bytes that the program has written and that have not reached the peer's program.
    outstanding: usize,
    count: u64,
    last_arrival_ns: u64,
    /// The current retransmission time-out, or 0 if the last segment was acknowledged.
    timeout_ns: u64,
    is_waiting: bool,
    is_over: bool,
}

impl Socket {
    fn new(host: Host, key: u64, is_ipv6: bool) -> Socket {
        Socket {
            host,
            key,
            is_ipv6,
            is_ipv6_only: false,
            shares_port: false,
            owes_connect_result: false,
            stage: Stage::New,
            local: None,
            remote: None,
            error: None,
            peer: None,
            end: None,
            interest: None,
            sending: Sending::default(),
            inbox: VecDeque::new(),
            has_received_fin: false,
        }
    }

    /// Whether the socket is bound to this address, or to a wildcard that includes it.
    fn covers(&self, address: SocketAddr) -> bool {
        self.local.is_some_and(|local| {
            let has_version = local.is_ipv4() == address.is_ipv4() || local.is_ipv6() && !self.is_ipv6_only;
            local.port() == address.port()
                && (local.ip() == address.ip() || local.ip().is_unspecified() && has_version)
        })
    }

    /// Whether the socket is connected, and the program can still write to it.
    fn sends(&self) -> bool {
        self.stage == Stage::Connected && !self.sending.is_over
    }

    fn route(&self) -> Option<Route> {
        Some(Route { from: self.local?, to: self.remote? })
    }
}

pub(crate) struct Network {
    pub(crate) sockets: Vec<Socket>,
    by_inode: BTreeMap<u64, SocketId>,
    listeners: Vec<SocketId>,
    /// The number of ephemeral ports that each host has used.
    ports: BTreeMap<Host, u32>,
    /// The pending events, ordered by time and then by order of creation.
    events: BTreeMap<(u64, u64), Event>,
    serial: u64,
    unix_listener: UnixListener,
    epoll: Rc<Epoll>,
    buffer: Vec<u8>,
}

/// The parts of the supervisor's state that the network needs to send segments.
pub(crate) struct SendContext<'a> {
    pub(crate) now_ns: u64,
    pub(crate) faults: &'a mut Faults,
    pub(crate) steps: &'a mut Steps,
}

/// The operations behind the socket calls that programs make.
impl Network {
    pub(crate) fn new(epoll: Rc<Epoll>) -> Result<Network> {
        let unix_listener = UnixListener::bind(LISTENER_PATH).context("creating the simulated network")?;
        let (sockets, by_inode, listeners, ports, events) = Default::default();
        let buffer = vec![0; SEGMENT_MAX];
        Ok(Network { sockets, by_inode, listeners, ports, events, serial: 0, unix_listener, epoll, buffer })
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
        self.by_inode.insert(inode, id);
        self.sockets[id].end = Some(end);
        self.flush(id);
        Ok(())
    }

    pub(crate) fn bind(&mut self, id: SocketId, mut address: SocketAddr) -> nix::Result<()> {
        let host = self.sockets[id].host;
        if self.sockets[id].local.is_some() {
            return Err(Errno::EINVAL);
        }
        if host.find(address.ip()) != Some(host) {
            return Err(Errno::EADDRNOTAVAIL);
        }
        if address.port() == 0 {
            address.set_port(self.ephemeral_port(host));
        }
        // Release the addresses of listeners that the program has closed since events were last polled.
        for listener in self.listeners.clone() {
            if self.sockets[listener].end.as_ref().is_some_and(|end| sys::poll(end, 0) != 0) {
                self.close(listener);
            }
        }
        self.sockets[id].local = Some(address);
        let own = &self.sockets[id];
        let overlaps = |other: &Socket| other.covers(address) || other.local.is_some_and(|at| own.covers(at));
        let conflicts =
            |other: &Socket| other.host == host && overlaps(other) && !(own.shares_port && other.shares_port);
        if self.listeners.iter().any(|&listener| conflicts(&self.sockets[listener])) {
            self.sockets[id].local = None;
            return Err(Errno::EADDRINUSE);
        }
        Ok(())
    }

    fn ephemeral_port(&mut self, host: Host) -> u16 {
        let used = self.ports.entry(host).or_default();
        *used += 1;
        (EPHEMERAL_PORTS.start + *used % EPHEMERAL_PORTS.len() as u32) as u16
    }

    pub(crate) fn listen(&mut self, id: SocketId) -> nix::Result<()> {
        match self.sockets[id].stage {
            Stage::New => {}
            Stage::Listening(_) => return Ok(()),
            _ => return Err(Errno::EINVAL),
        }
        if self.sockets[id].local.is_none() {
            self.bind(id, wildcard(self.sockets[id].is_ipv6))?;
        }
        self.sockets[id].stage = Stage::Listening(VecDeque::new());
        self.listeners.push(id);
        Ok(())
    }

    /// Begins a TCP handshake. `theirs`, the program's socket, becomes writable when the handshake succeeds or fails.
    pub(crate) fn connect(
        &mut self,
        id: SocketId,
        theirs: &OwnedFd,
        mut to: SocketAddr,
        around: &mut SendContext<'_>,
    ) -> nix::Result<()> {
        let (host, bound) = (self.sockets[id].host, self.sockets[id].local);
        host.find(to.ip()).ok_or(Errno::ENETUNREACH)?;
        let source = host.source_for(to.ip());
        if to.ip().is_unspecified() {
            to.set_ip(source);
        }
        let source = bound.map(|at| at.ip()).filter(|ip| !ip.is_unspecified()).unwrap_or(source);
        let port = bound.map_or_else(|| self.ephemeral_port(host), |at| at.port());
        let mut filled = 0;
        while sys::poll(theirs, libc::POLLOUT) & libc::POLLOUT != 0 {
            filled += send(theirs.as_raw_fd(), &self.buffer, MsgFlags::MSG_DONTWAIT)?;
        }
        let socket = &mut self.sockets[id];
        (socket.local, socket.remote) = (Some(SocketAddr::new(source, port)), Some(to));
        (socket.stage, socket.owes_connect_result) = (Stage::Connecting(filled), true);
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

/// The transport of segments.
impl Network {
    pub(crate) fn next_event_ns(&self) -> Option<u64> {
        self.events.first_key_value().map(|((at_ns, _), _)| *at_ns)
    }

    pub(crate) fn perform_next_event(&mut self, around: &mut SendContext<'_>) {
        match self.events.pop_first() {
            Some((_, Event::Arrival(sender, segment))) => self.receive(sender, segment, around),
            Some((_, Event::Retransmission(id))) => {
                self.sockets[id].sending.is_waiting = false;
                self.transmit(id, around);
            }
            None => {}
        }
    }

    /// Handles the events that epoll has reported for a socket.
    pub(crate) fn serve(&mut self, id: SocketId, events: EpollFlags, around: &mut SendContext<'_>) {
        self.flush(id);
        while let Some(segment) = self.read(id) {
            self.send(id, segment, around);
        }
        let socket = &self.sockets[id];
        let has_hung_up = events.contains(EpollFlags::EPOLLHUP) && !socket.sends();
        // A listener has an event only when the program has closed it or shut it down.
        if has_hung_up || matches!(socket.stage, Stage::Listening(_)) {
            self.close(id);
        }
        self.update_interest(id);
    }

    /// The next segment that the program has written, if the window has room for it.
    fn read(&mut self, id: SocketId) -> Option<Segment> {
        let Socket { end: Some(end), stage: Stage::Connected, sending, .. } = &mut self.sockets[id] else {
            return None;
        };
        if sending.is_over || sending.outstanding >= WINDOW {
            return None;
        }
        let last = match end.read(&mut self.buffer) {
            Ok(0) => Segment::Fin,
            Ok(length) => {
                sending.outstanding += length;
                return Some(Segment::Data(self.buffer[..length].to_vec()));
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return None,
            // The program has closed the socket with data unread.
            Err(_) => Segment::Reset,
        };
        sending.is_over = true;
        Some(last)
    }

    /// Delivers as much of the received data as fits into the buffer of the program's socket.
    fn flush(&mut self, id: SocketId) {
        let socket = &mut self.sockets[id];
        let Some(end) = &mut socket.end else { return };
        let before = socket.inbox.len();
        while !socket.inbox.is_empty() {
            match end.write(socket.inbox.as_slices().0) {
                Ok(written) => drop(socket.inbox.drain(..written)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(_) => socket.inbox.clear(),
            }
        }
        if socket.has_received_fin && socket.inbox.is_empty() {
            let _ = end.shutdown(Shutdown::Write);
        }
        let delivered = before - socket.inbox.len();
        if let Some(peer) = socket.peer.filter(|_| delivered > 0) {
            self.sockets[peer].sending.outstanding -= delivered;
            self.update_interest(peer);
        }
        self.update_interest(id);
    }

    fn update_interest(&mut self, id: SocketId) {
        let socket = &mut self.sockets[id];
        let Some(end) = &socket.end else { return };
        let sends = socket.sends();
        let is_full = sends && socket.sending.outstanding >= WINDOW;
        let mut events = EpollFlags::empty();
        events.set(EpollFlags::EPOLLIN, sends && !is_full);
        events.set(EpollFlags::EPOLLOUT, !socket.inbox.is_empty());
        events.set(EpollFlags::EPOLLRDHUP, matches!(socket.stage, Stage::Listening(_)));
        // Epoll reports a hang-up even if not asked to. Unregister while the window is full, so that the hang-up is not
        // handled before the data that precedes it.
        let wanted = (!is_full || !events.is_empty()).then_some(events);
        let mut event = EpollEvent::new(events, id as u64);
        let changed = match (std::mem::replace(&mut socket.interest, wanted), wanted) {
            (before, _) if before == wanted => Ok(()),
            (None, _) => self.epoll.add(end, event),
            (_, None) => self.epoll.delete(end),
            _ => self.epoll.modify(end, &mut event),
        };
        changed.expect("the end of a socket can be watched");
    }

    fn close(&mut self, id: SocketId) {
        let socket = &mut self.sockets[id];
        (socket.end, socket.interest, socket.inbox) = (None, None, VecDeque::new());
        match std::mem::replace(&mut socket.stage, Stage::Closed) {
            Stage::Connecting(_) => socket.sending.queue.clear(),
            Stage::Listening(waiting) => {
                self.listeners.retain(|&listener| listener != id);
                for unaccepted in waiting {
                    self.reset_both_ends(unaccepted);
                }
            }
            Stage::New | Stage::Connected | Stage::Closed => {}
        }
    }

    fn reset(&mut self, id: SocketId) {
        let socket = &mut self.sockets[id];
        socket.error = Some(match socket.stage {
            Stage::Connecting(_) => Errno::ECONNREFUSED,
            _ if socket.has_received_fin => Errno::EPIPE,
            Stage::Closed => return socket.sending.queue.clear(),
            _ => Errno::ECONNRESET,
        });
        socket.sending.queue.clear();
        self.close(id);
    }

    fn reset_both_ends(&mut self, id: SocketId) {
        self.sockets[id].peer.into_iter().chain([id]).for_each(|end| self.reset(end));
    }

    fn send(&mut self, id: SocketId, segment: Segment, around: &mut SendContext<'_>) {
        self.sockets[id].sending.queue.push_back(segment);
        self.transmit(id, around);
    }

    /// Sends the queued segments of a socket, until one of them or its acknowledgement is lost.
    fn transmit(&mut self, id: SocketId, around: &mut SendContext<'_>) {
        let socket = &self.sockets[id];
        let Some(route) = socket.route() else { return };
        let (key, is_local) = (socket.key, socket.host.find(route.to.ip()) == Some(socket.host));
        loop {
            let sending = &mut self.sockets[id].sending;
            let Some(next) = sending.queue.front().filter(|_| !sending.is_waiting) else { return };
            let bytes = if let Segment::Data(data) = next { data.len() } else { 0 };
            // Without the acknowledgement of an earlier segment, only that segment is sent again.
            let is_stalled = sending.timeout_ns > 0 && !around.faults.acknowledges(route);
            let fate = if is_stalled { Fate::Lost } else { around.faults.fate(around.now_ns, route, bytes) };
            match fate {
                Fate::Refused => return self.reset(id),
                Fate::Lost => {}
                Fate::Arrives { delay_ns } => {
                    sending.count += 1;
                    let least_ns = if is_local { LOOPBACK_NS } else { LATENCY_NS };
                    let takes_ns = chance::delay_ns(mix(key, sending.count), least_ns) + delay_ns;
                    sending.last_arrival_ns = sending.last_arrival_ns.max(around.now_ns + takes_ns);
                    let (at_ns, segment) = (sending.last_arrival_ns, sending.queue.pop_front());
                    self.schedule(at_ns, Event::Arrival(id, segment.expect("the queue is not empty")));
                    if around.faults.acknowledges(route) {
                        self.sockets[id].sending.timeout_ns = 0;
                        continue;
                    }
                }
            }
            let sending = &mut self.sockets[id].sending;
            sending.timeout_ns =
                (2 * sending.timeout_ns).clamp(RTO_NS, u64::from(TCP_RTO_MAX_MS) * 1_000_000);
            sending.is_waiting = true;
            let at_ns = around.now_ns + sending.timeout_ns;
            self.schedule(at_ns, Event::Retransmission(id));
        }
    }

    fn schedule(&mut self, at_ns: u64, event: Event) {
        self.serial += 1;
        self.events.insert((at_ns, self.serial), event);
    }

    fn receive(&mut self, sender: SocketId, segment: Segment, around: &mut SendContext<'_>) {
        let Some(route) = self.sockets[sender].route() else { return };
        let word = match segment {
            Segment::Syn => "SYN",
            Segment::SynAck => "SYN-ACK",
            Segment::Data(_) => "data",
            Segment::Fin => "FIN",
            Segment::Reset => "RST",
        };
        around.steps.add(around.now_ns, format_args!("{} > {}: {word}", route.from, route.to));
        let Some(id) = self.sockets[sender].peer else { return self.answer_syn(sender, route, around) };
        let socket = &mut self.sockets[id];
        match (segment, &socket.stage) {
            (Segment::Reset, _) => self.reset(id),
            (Segment::Data(_) | Segment::SynAck, Stage::Closed) => self.send(id, Segment::Reset, around),
            (Segment::SynAck, &Stage::Connecting(filled)) => {
                if let Some(end) = &socket.end {
                    let _ = std::io::copy(&mut end.take(filled as u64), &mut std::io::sink());
                }
                socket.stage = Stage::Connected;
            }
            (Segment::Data(data), _) => socket.inbox.extend(data),
            (Segment::Fin, _) => socket.has_received_fin = true,
            (Segment::Syn | Segment::SynAck, _) => {}
        }
        self.flush(id);
    }

    fn answer_syn(&mut self, client: SocketId, route: Route, around: &mut SendContext<'_>) {
        let Some(host) = self.sockets[client].host.find(route.to.ip()) else { return };
        let serves = |id: &SocketId| self.sockets[*id].host == host && self.sockets[*id].covers(route.to);
        let listeners = Vec::from_iter(self.listeners.iter().copied().filter(serves));
        let listener = listeners.get(self.sockets[client].key as usize % listeners.len().max(1)).copied();
        let is_ipv6 = listener.is_some_and(|listener| self.sockets[listener].is_ipv6);
        let id = self.create(host, !self.sockets[client].key, is_ipv6);
        self.sockets[client].peer = Some(id);
        let socket = &mut self.sockets[id];
        (socket.local, socket.remote, socket.peer) = (Some(route.to), Some(route.from), Some(client));
        socket.stage = if listener.is_some() { Stage::Connected } else { Stage::Closed };
        let Some(listener) = listener else { return self.send(id, Segment::Reset, around) };
        if let Stage::Listening(waiting) = &mut self.sockets[listener].stage {
            waiting.push_back(id);
        }
        self.announce(listener);
        self.send(id, Segment::SynAck, around);
    }

    /// Makes a listener readable if a connection waits to be accepted.
    pub(crate) fn announce(&mut self, listener: SocketId) {
        if let Socket { stage: Stage::Listening(waiting), end: Some(end), .. } = &mut self.sockets[listener]
            && !waiting.is_empty()
        {
            // Ignore the error: if the buffer is full, the listener is already readable.
            let _ = end.write(&[0]);
        }
    }
}

pub(crate) fn wildcard(is_ipv6: bool) -> SocketAddr {
    SocketAddr::new(if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }, 0)
}
