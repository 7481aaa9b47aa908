//! Sends duplicates of packets to the local machine.

use std::io;
use std::net::{IpAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrIn, SockaddrIn6, sendto, socket,
};

use super::packet::Packet;

/// A raw socket for each IP version. A duplicate keeps its IP header, including the original sender's address. It
/// arrives on the loopback device, which the queue's rules ignore.
pub(super) struct Copies {
    v4: OwnedFd,
    v6: OwnedFd,
}

impl Copies {
    pub(super) fn open() -> io::Result<Copies> {
        let raw = |family| socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::Raw);
        Ok(Copies { v4: raw(AddressFamily::Inet)?, v6: raw(AddressFamily::Inet6)? })
    }

    /// Sends a whole IP packet to its destination.
    pub(super) fn send(&self, bytes: &[u8]) -> io::Result<()> {
        let packet = Packet::parse(bytes).ok_or(io::ErrorKind::InvalidData)?;
        match packet.destination {
            IpAddr::V4(to) => {
                let to = SockaddrIn::from(SocketAddrV4::new(to, 0));
                sendto(self.v4.as_raw_fd(), bytes, &to, MsgFlags::empty())?;
            }
            IpAddr::V6(to) => {
                let to = SockaddrIn6::from(SocketAddrV6::new(to, 0, 0, 0));
                sendto(self.v6.as_raw_fd(), bytes, &to, MsgFlags::empty())?;
            }
        }
        Ok(())
    }
}
