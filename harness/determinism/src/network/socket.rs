//! The state of one simulated TCP socket.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;

use nix::errno::Errno;
use nix::libc;
use nix::sys::epoll::EpollFlags;
use squall_faults::simulated::Route;
use squall_node::wiring::Wiring;

use super::{Host, Segment, SocketId};

/// The options that the Unix socket of the program holds, because the supervisor reads them there.
pub(crate) const TIME_OUTS: [(i32, i32); 2] =
    [(libc::SOL_SOCKET, libc::SO_RCVTIMEO), (libc::SOL_SOCKET, libc::SO_SNDTIMEO)];

/// The send window: the maximum number of bytes that a socket has sent and that the peer's program has not received.
const WINDOW: usize = 1 << 20;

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

pub(crate) struct Socket {
    pub(super) host: Host,
    /// The random key from which the delays of this socket's segments are derived.
    pub(super) key: u64,
    pub(crate) is_ipv6: bool,
    /// The values that the program has set, by level and option.
    pub(crate) options: BTreeMap<(i32, i32), Vec<u8>>,
    /// Whether the result of the handshake has yet to be reported to the program by a `connect` call.
    pub(crate) owes_connect_result: bool,
    /// Whether a `connect` call has reported a failed handshake. The next such call begins another.
    pub(crate) may_connect_again: bool,
    pub(crate) stage: Stage,
    /// The address that `bind` gave it.
    pub(super) bound: Option<SocketAddr>,
    /// IPv4 addresses are stored as such, also for an IPv6 socket.
    pub(crate) local: Option<SocketAddr>,
    pub(crate) remote: Option<SocketAddr>,
    /// The value of `SO_ERROR`.
    pub(crate) error: Option<Errno>,
    pub(super) peer: Option<SocketId>,
    /// The network's end of the program's socket. `None` before it is accepted and after it is closed.
    pub(super) end: Option<UnixStream>,
    /// The events of `end` that epoll reports, if it is registered.
    pub(super) interest: Option<EpollFlags>,
    pub(super) sending: Sending,
    /// Received bytes that do not yet fit into the buffer of the program's socket.
    pub(super) inbox: VecDeque<u8>,
    pub(crate) has_received_fin: bool,
    /// Whether a listener ignores handshakes.
    pub(crate) is_deaf: bool,
    /// The end of the state TIME_WAIT, in which a closed socket keeps its port.
    pub(super) keeps_port_until_ns: u64,
}

#[derive(Default)]
pub(super) struct Sending {
    pub(super) queue: VecDeque<Segment>,
    /// The bytes that the program has written and that have not reached the peer's program.
    pub(super) outstanding: usize,
    /// The number of the program's writes since the network last read the socket.
    pub(super) unread_writes: u32,
    pub(super) count: u64,
    pub(super) last_arrival_ns: u64,
    /// The current retransmission time-out, or 0 if the last segment was acknowledged.
    pub(super) timeout_ns: u64,
    pub(super) is_waiting: bool,
    pub(super) is_over: bool,
}

impl Socket {
    pub(super) fn new(host: Host, key: u64, is_ipv6: bool) -> Socket {
        Socket {
            host,
            key,
            is_ipv6,
            options: BTreeMap::new(),
            owes_connect_result: false,
            may_connect_again: false,
            stage: Stage::New,
            bound: None,
            local: None,
            remote: None,
            error: None,
            peer: None,
            end: None,
            interest: None,
            sending: Sending::default(),
            inbox: VecDeque::new(),
            has_received_fin: false,
            is_deaf: false,
            keeps_port_until_ns: 0,
        }
    }

    /// Whether the program has switched a boolean option on.
    pub(crate) fn has(&self, level: i32, option: i32) -> bool {
        self.options.get(&(level, option)).is_some_and(|value| value.iter().any(|&byte| byte != 0))
    }

    /// Whether `SO_LINGER` is on, with a time of 0.
    pub(super) fn resets_on_close(&self) -> bool {
        let linger = self.options.get(&(libc::SOL_SOCKET, libc::SO_LINGER));
        linger.is_some_and(|value| matches!(value.as_chunks::<4>().0, [on, [0, 0, 0, 0]] if *on != [0; 4]))
    }

    pub(super) fn is_window_full(&self) -> bool {
        self.sending.outstanding >= WINDOW
    }

    /// Whether the socket is bound to this address, or to a wildcard that includes it.
    pub(super) fn covers(&self, address: SocketAddr) -> bool {
        self.local.is_some_and(|local| {
            let has_version = local.is_ipv4() == address.is_ipv4()
                || local.is_ipv6() && !self.has(libc::IPPROTO_IPV6, libc::IPV6_V6ONLY);
            local.port() == address.port()
                && (local.ip() == address.ip() || local.ip().is_unspecified() && has_version)
        })
    }

    /// Whether the socket is connected, and the program can still write to it.
    pub(super) fn sends(&self) -> bool {
        self.stage == Stage::Connected && !self.sending.is_over
    }

    /// Whether the socket has never been asked to connect, and was not accepted.
    pub(crate) fn is_unconnected(&self) -> bool {
        matches!(self.stage, Stage::New | Stage::Listening(_))
    }

    /// Whether its peer is on the same host.
    pub(super) fn is_local(&self, wiring: &Wiring) -> bool {
        self.remote.is_some_and(|remote| self.host.find(wiring, remote.ip()) == Some(self.host))
    }

    pub(super) fn route(&self) -> Option<Route> {
        Some(Route { from: self.local?, to: self.remote? })
    }
}
