//! Asks the kernel for the listening TCP sockets of this network namespace (sock_diag(7)). This needs no rights.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd as _;

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket};

use super::Socket;

/// The sizes of `nlmsghdr`, and of that with an `inet_diag_req_v2`.
const HEADER: usize = 16;
const REQUEST: usize = HEADER + 56;

/// The kernel fills datagrams up to the size of the reader's buffer, if that has at least this size.
const DATAGRAM: usize = 8 << 10;

/// From linux/sock_diag.h and net/tcp_states.h.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_LISTEN: u32 = 10;

pub(super) fn tcp_listeners() -> nix::Result<Vec<Socket>> {
    let netlink =
        socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkSockDiag)?;
    let (mut listeners, mut buffer) = (Vec::new(), [0; DATAGRAM]);
    for family in [libc::AF_INET, libc::AF_INET6] {
        send(netlink.as_raw_fd(), &request(family as u8), MsgFlags::empty())?;
        loop {
            let length = recv(netlink.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
            if read_datagram(&buffer[..length], &mut listeners)? {
                break;
            }
        }
    }
    Ok(listeners)
}

fn request(family: u8) -> Vec<u8> {
    let mut bytes = (REQUEST as u32).to_ne_bytes().to_vec();
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(((libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16).to_ne_bytes());
    bytes.resize(HEADER, 0);
    bytes.extend([family, libc::IPPROTO_TCP as u8, 0, 0]);
    bytes.extend((1_u32 << TCP_LISTEN).to_ne_bytes());
    bytes.resize(REQUEST, 0);
    bytes
}

/// Adds the sockets of one datagram. Returns whether it is the last one.
fn read_datagram(mut bytes: &[u8], listeners: &mut Vec<Socket>) -> nix::Result<bool> {
    while !bytes.is_empty() {
        let length = u32::from_ne_bytes(field(bytes, 0)?) as usize;
        let body = bytes.get(HEADER..length).ok_or(Errno::EBADMSG)?;
        if u16::from_ne_bytes(field(bytes, 4)?) != SOCK_DIAG_BY_FAMILY {
            // Both `NLMSG_DONE` and `NLMSG_ERROR` begin with a negated error number.
            return match i32::from_ne_bytes(field(body, 0)?) {
                0.. => Ok(true),
                code => Err(Errno::from_raw(-code)),
            };
        }
        listeners.push(listener(body)?);
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(false)
}

/// Parses an `inet_diag_msg`.
fn listener(message: &[u8]) -> nix::Result<Socket> {
    let ip = if field(message, 0)? == [libc::AF_INET as u8] {
        IpAddr::from(field::<4>(message, 8)?)
    } else {
        IpAddr::from(field::<16>(message, 8)?).to_canonical()
    };
    let port = u16::from_be_bytes(field(message, 4)?);
    let inode = u32::from_ne_bytes(field(message, 68)?);
    Ok(Socket { inode: inode.to_string(), address: Some(SocketAddr::new(ip, port)) })
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> nix::Result<[u8; N]> {
    bytes.get(offset..).and_then(<[u8]>::first_chunk).copied().ok_or(Errno::EBADMSG)
}
