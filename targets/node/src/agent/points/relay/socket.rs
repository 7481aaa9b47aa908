//! A socket of a watched process, as the agent reaches it from outside.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::time::Duration;

use nix::libc;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::stat::fstat;
use socket2::{Domain, SockFilter, Socket, TcpKeepalive, Type};

use crate::supervision::{self, Request};
use crate::sys;

/// The agent keeps no descriptor of it, since that would delay its closing.
#[derive(Clone, Copy)]
pub(super) struct Foreign {
    pub(super) process: i32,
    pub(super) descriptor: i32,
    pub(super) inode: u64,
}

impl Foreign {
    /// The socket that a process has under this descriptor now, and a copy of the descriptor.
    pub(super) fn open(process: i32, descriptor: i32) -> Option<(Foreign, Socket)> {
        let copy = sys::copy_descriptor(process, descriptor).ok()?;
        Some((Foreign { process, descriptor, inode: fstat(&copy).ok()?.st_ino }, copy.into()))
    }

    /// A copy of the descriptor. `None` if the program has closed it, or has ended.
    pub(super) fn copy(self) -> Option<Socket> {
        Foreign::open(self.process, self.descriptor)
            .filter(|(now, _)| now.inode == self.inode)
            .map(|(_, copy)| copy)
    }

    /// Makes the kernel end the connection with `ETIMEDOUT` within two seconds. `peer` is its other end.
    pub(super) fn time_out(self, peer: &Socket) -> io::Result<()> {
        let (copy, second) = (self.copy().ok_or(io::ErrorKind::NotFound)?, Duration::from_secs(1));
        set_deaf(peer, true)?;
        copy.set_tcp_user_timeout(Some(Duration::from_millis(1)))?;
        copy.set_tcp_keepalive(&TcpKeepalive::new().with_interval(second))?;
        copy.set_tcp_keepalive(&TcpKeepalive::new().with_time(second))
    }
}

/// Gives a socket the options by which another notices that its peer is gone.
pub(super) fn copy_time_outs(from: &Socket, to: &Socket) -> io::Result<()> {
    to.set_tcp_user_timeout(from.tcp_user_timeout()?)?;
    if !from.keepalive()? {
        return to.set_keepalive(false);
    }
    let probes = TcpKeepalive::new()
        .with_time(from.tcp_keepalive_time()?)
        .with_interval(from.tcp_keepalive_interval()?);
    to.set_tcp_keepalive(&probes.with_retries(from.tcp_keepalive_retries()?))
}

/// Sets whether a socket ignores all segments.
pub(super) fn set_deaf(socket: &Socket, is_deaf: bool) -> io::Result<()> {
    if supervision::is_active() {
        supervision::tell(&Request::Deafen(fstat(socket)?.st_ino, is_deaf)).map_err(io::Error::other)
    } else if is_deaf {
        socket.attach_filter(&[SockFilter::new((libc::BPF_RET | libc::BPF_K) as u16, 0, 0, 0)])
    } else {
        socket.detach_filter()
    }
}

/// Begins to connect a socket that does not block.
pub(super) fn begin_connect(socket: &Socket, to: SocketAddr) -> io::Result<()> {
    socket
        .connect(&to.into())
        .or_else(|error| if error.raw_os_error() == Some(libc::EINPROGRESS) { Ok(()) } else { Err(error) })
}

/// The outcome of a socket's handshake, if it ends within this many milliseconds.
pub(super) fn connected(socket: &Socket, within_ms: u16) -> Option<io::Result<()>> {
    let has_ended = poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLOUT)], within_ms) == Ok(1);
    has_ended.then(|| socket.take_error()?.map_or(Ok(()), Err))
}

pub(super) fn local_address(socket: &Socket) -> io::Result<SocketAddr> {
    socket.local_addr()?.as_socket().ok_or_else(|| io::ErrorKind::Unsupported.into())
}

/// Whether a socket has this local address.
pub(super) fn is_in_use(address: SocketAddr) -> bool {
    Socket::new(Domain::for_address(address), Type::STREAM, None)
        .is_ok_and(|socket| socket.bind(&address.into()).is_err())
}

/// The address with an IPv4 address as such, even if it was given in the form of IPv6.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// The address in the form that a socket of IPv6 or of IPv4 takes.
pub(super) fn in_family(address: SocketAddr, is_ipv6: bool) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if is_ipv6 => (ip.to_ipv6_mapped(), address.port()).into(),
        _ => address,
    }
}

/// The number in the path of a socket, `socket:[123]`.
pub(super) fn inode(path: &Path) -> Option<u64> {
    path.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

/// Parses a `sockaddr_in` or a `sockaddr_in6`. Shared with `squall-determinism`; not stable.
pub fn socket_address(bytes: &[u8]) -> Option<SocketAddr> {
    let (&[low, high, port @ ..], rest) = bytes.split_first_chunk::<4>()?;
    let ip = match i32::from(u16::from_ne_bytes([low, high])) {
        libc::AF_INET => IpAddr::from(*rest.first_chunk::<4>()?),
        libc::AF_INET6 => IpAddr::from(*rest.get(4..)?.first_chunk::<16>()?),
        _ => return None,
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_be_bytes(port)))
}

/// The reverse of [`socket_address`], for a socket of IPv6 or of IPv4.
pub fn address_bytes(address: SocketAddr, is_ipv6: bool) -> Vec<u8> {
    let (family, rest) = match in_family(address, is_ipv6).ip() {
        IpAddr::V4(ip) => (libc::AF_INET, [&ip.octets()[..], &[0; 8]].concat()),
        IpAddr::V6(ip) => (libc::AF_INET6, [&[0; 4][..], &ip.octets(), &[0; 4]].concat()),
    };
    [&(family as u16).to_ne_bytes()[..], &address.port().to_be_bytes(), &rest].concat()
}
