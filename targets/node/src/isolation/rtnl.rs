//! Links, addresses and routes over rtnetlink(7): one message for each change, and no need for `ip`.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd};

use nix::libc;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

const HEADER: usize = 16;
/// From linux/veth.h.
const VETH_INFO_PEER: u16 = 1;
/// From linux/if_link.h. Multicast snooping can block IPv6 neighbour discovery if the network has no querier.
const IFLA_BR_MCAST_SNOOPING: u16 = 23;
/// From linux/if_link.h.
const IFLA_BRPORT_ISOLATED: u16 = 33;

/// An Ethernet address.
pub(crate) type Mac = [u8; 6];

/// An rtnetlink socket. It acts on the network namespace in which it was opened.
pub(crate) struct Rtnl {
    socket: File,
    sequence: u32,
    buffer: Vec<u8>,
}

impl Rtnl {
    pub(crate) fn open() -> io::Result<Rtnl> {
        let socket = socket(
            AddressFamily::Netlink,
            SockType::Raw,
            SockFlag::SOCK_CLOEXEC,
            SockProtocol::NetlinkRoute,
        )?;
        Ok(Rtnl { socket: socket.into(), sequence: 0, buffer: vec![0; 64 << 10] })
    }

    /// Creates a bridge and brings it up.
    pub(crate) fn add_bridge(&mut self, name: &str, mac: Mac) -> io::Result<()> {
        let mut message = Message::new_link(name);
        message.attribute(libc::IFLA_ADDRESS, &mac);
        message.nested(libc::IFLA_LINKINFO, |info| {
            info.attribute(libc::IFLA_INFO_KIND, b"bridge");
            info.nested(libc::IFLA_INFO_DATA, |data| data.attribute(IFLA_BR_MCAST_SNOOPING, &[0]));
        });
        self.change(message)
    }

    /// Creates a veth pair. `name` stays here and is brought up as a port of the bridge `master`; `peer` goes into the
    /// namespace `there`.
    pub(crate) fn add_veth(
        &mut self,
        name: &str,
        master: &str,
        (peer, mac): (&str, Mac),
        there: impl AsFd,
    ) -> io::Result<()> {
        let master = self.index(master)?;
        let mut message = Message::new_link(name);
        message.attribute(libc::IFLA_MASTER, &master.to_ne_bytes());
        message.nested(libc::IFLA_LINKINFO, |info| {
            info.attribute(libc::IFLA_INFO_KIND, b"veth");
            info.nested(libc::IFLA_INFO_DATA, |data| {
                data.nested(VETH_INFO_PEER, |other| {
                    other.link(0, 0);
                    other.name(peer);
                    other.attribute(libc::IFLA_ADDRESS, &mac);
                    other.attribute(libc::IFLA_NET_NS_FD, &there.as_fd().as_raw_fd().to_ne_bytes());
                });
            });
        });
        self.change(message)
    }

    /// Removes an interface. A missing interface is not an error.
    pub(crate) fn remove(&mut self, name: &str) -> io::Result<()> {
        let mut message = Message::new(libc::RTM_DELLINK, libc::NLM_F_ACK);
        message.link(0, 0);
        message.name(name);
        match self.change(message) {
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(()),
            other => other,
        }
    }

    /// Brings an interface up.
    pub(crate) fn up(&mut self, name: &str) -> io::Result<()> {
        let mut message = Message::new(libc::RTM_NEWLINK, libc::NLM_F_ACK);
        message.link(0, libc::IFF_UP as u32);
        message.name(name);
        self.change(message)
    }

    /// Gives an interface an address, usable at once (no duplicate address detection).
    pub(crate) fn add_address(&mut self, name: &str, address: IpAddr, prefix: u8) -> io::Result<()> {
        let index = self.index(name)?;
        let (family, octets) = encoded(address);
        let create = libc::NLM_F_ACK | libc::NLM_F_CREATE | libc::NLM_F_EXCL;
        let mut message = Message::new(libc::RTM_NEWADDR, create);
        message.bytes.extend([family, prefix, libc::IFA_F_NODAD as u8, libc::RT_SCOPE_UNIVERSE]);
        message.bytes.extend(index.to_ne_bytes());
        message.attribute(libc::IFA_LOCAL, &octets);
        message.attribute(libc::IFA_ADDRESS, &octets);
        self.change(message)
    }

    /// Adds a permanent entry to the neighbour table of the interface with this index.
    pub(crate) fn add_neighbour(&mut self, index: u32, address: IpAddr, mac: Mac) -> io::Result<()> {
        let (family, octets) = encoded(address);
        let create = libc::NLM_F_ACK | libc::NLM_F_CREATE | libc::NLM_F_REPLACE;
        let mut message = Message::new(libc::RTM_NEWNEIGH, create);
        // A `struct ndmsg`.
        message.bytes.extend([family, 0, 0, 0]);
        message.bytes.extend(index.to_ne_bytes());
        message.bytes.extend(libc::NUD_PERMANENT.to_ne_bytes());
        message.bytes.extend([0; 2]);
        message.attribute(libc::NDA_DST, &octets);
        message.attribute(libc::NDA_LLADDR, &mac);
        self.change(message)
    }

    /// Adds a route to one address: through the interface with this index, or else one that makes it unreachable.
    pub(crate) fn add_route(&mut self, address: IpAddr, interface: Option<u32>) -> io::Result<()> {
        let (family, octets) = encoded(address);
        let create = libc::NLM_F_ACK | libc::NLM_F_CREATE | libc::NLM_F_REPLACE;
        let mut message = Message::new(libc::RTM_NEWROUTE, create);
        let (scope, kind) = match interface {
            Some(_) => (libc::RT_SCOPE_LINK, libc::RTN_UNICAST),
            None => (libc::RT_SCOPE_UNIVERSE, libc::RTN_UNREACHABLE),
        };
        // A `struct rtmsg`.
        message.bytes.extend([family, 8 * octets.len() as u8, 0, 0]);
        message.bytes.extend([libc::RT_TABLE_MAIN, libc::RTPROT_STATIC, scope, kind, 0, 0, 0, 0]);
        message.attribute(libc::RTA_DST, &octets);
        interface.iter().for_each(|index| message.attribute(libc::RTA_OIF, &index.to_ne_bytes()));
        self.change(message)
    }

    /// Adds the default route of IPv4.
    pub(crate) fn add_default_route(&mut self, gateway: std::net::Ipv4Addr) -> io::Result<()> {
        let mut message = Message::new(libc::RTM_NEWROUTE, libc::NLM_F_ACK | libc::NLM_F_CREATE);
        message.bytes.extend([libc::AF_INET as u8, 0, 0, 0, libc::RT_TABLE_MAIN, libc::RTPROT_BOOT]);
        message.bytes.extend([libc::RT_SCOPE_UNIVERSE, libc::RTN_UNICAST, 0, 0, 0, 0]);
        message.attribute(libc::RTA_GATEWAY, &gateway.octets());
        self.change(message)
    }

    /// Makes TCP over IPv4 ignore the default route, so that its addresses are unreachable.
    pub(crate) fn keep_tcp_from_default_route(&mut self) -> io::Result<()> {
        // From linux/fib_rules.h.
        const FRA_PRIORITY: u16 = 6;
        const FRA_SUPPRESS_PREFIXLEN: u16 = 14;
        const FRA_IP_PROTO: u16 = 22;
        const FR_ACT_TO_TBL: u8 = 1;
        const FR_ACT_UNREACHABLE: u8 = 7;
        for (priority, action) in (32_000_u32..).zip([FR_ACT_TO_TBL, FR_ACT_UNREACHABLE]) {
            let mut message = Message::new(libc::RTM_NEWRULE, libc::NLM_F_ACK | libc::NLM_F_CREATE);
            // A `struct fib_rule_hdr`.
            message.bytes.extend([
                libc::AF_INET as u8,
                0,
                0,
                0,
                libc::RT_TABLE_MAIN,
                0,
                0,
                action,
                0,
                0,
                0,
                0,
            ]);
            message.attribute(FRA_PRIORITY, &priority.to_ne_bytes());
            message.attribute(FRA_IP_PROTO, &[libc::IPPROTO_TCP as u8]);
            if action == FR_ACT_TO_TBL {
                message.attribute(FRA_SUPPRESS_PREFIXLEN, &0_u32.to_ne_bytes());
            }
            self.change(message)?;
        }
        Ok(())
    }

    /// Sets whether a port of a bridge is isolated. A bridge forwards nothing between two isolated ports.
    pub(crate) fn isolate(&mut self, port: &str, isolated: bool) -> io::Result<()> {
        let mut message = Message::new(libc::RTM_NEWLINK, libc::NLM_F_ACK);
        message.link(0, 0);
        message.name(port);
        message.nested(libc::IFLA_LINKINFO, |info| {
            info.nested(libc::IFLA_INFO_SLAVE_DATA, |data| {
                data.attribute(IFLA_BRPORT_ISOLATED, &[isolated.into()]);
            });
        });
        self.change(message)
    }

    pub(crate) fn index(&mut self, name: &str) -> io::Result<u32> {
        let mut message = Message::new(libc::RTM_GETLINK, 0);
        message.link(0, 0);
        message.name(name);
        let answer = self.call(message)?;
        let index = answer.get(HEADER + 4..HEADER + 8).ok_or_else(malformed)?;
        Ok(u32::from_ne_bytes(index.try_into().expect("4 bytes")))
    }

    fn change(&mut self, message: Message) -> io::Result<()> {
        self.call(message).map(drop)
    }

    /// Sends a message and returns the reply, which is a single message: an acknowledgement or one link.
    fn call(&mut self, message: Message) -> io::Result<Vec<u8>> {
        self.sequence += 1;
        self.socket.write_all(&message.finish(self.sequence))?;
        let buffer = &mut self.buffer;
        loop {
            let length = self.socket.read(buffer)?;
            let answer = buffer.get(..length).filter(|a| a.len() >= HEADER + 4).ok_or_else(malformed)?;
            let sequence = u32::from_ne_bytes(answer[8..12].try_into().expect("4 bytes"));
            if sequence != self.sequence {
                continue;
            }
            let kind = u16::from_ne_bytes(answer[4..6].try_into().expect("2 bytes"));
            let code = i32::from_ne_bytes(answer[HEADER..HEADER + 4].try_into().expect("4 bytes"));
            return match (i32::from(kind), code) {
                (libc::NLMSG_ERROR, code) if code != 0 => Err(io::Error::from_raw_os_error(-code)),
                _ => Ok(answer.to_vec()),
            };
        }
    }
}

/// The address family and the bytes of an address.
fn encoded(address: IpAddr) -> (u8, Vec<u8>) {
    match address {
        IpAddr::V4(ip) => (libc::AF_INET as u8, ip.octets().to_vec()),
        IpAddr::V6(ip) => (libc::AF_INET6 as u8, ip.octets().to_vec()),
    }
}

fn malformed() -> io::Error {
    io::Error::other("the kernel's rtnetlink answer is too short")
}

/// A netlink message under construction.
struct Message {
    bytes: Vec<u8>,
}

impl Message {
    fn new(kind: u16, flags: i32) -> Message {
        let mut bytes = vec![0; HEADER];
        bytes[4..6].copy_from_slice(&kind.to_ne_bytes());
        bytes[6..8].copy_from_slice(&((libc::NLM_F_REQUEST | flags) as u16).to_ne_bytes());
        Message { bytes }
    }

    fn new_link(name: &str) -> Message {
        let create = libc::NLM_F_ACK | libc::NLM_F_CREATE | libc::NLM_F_EXCL;
        let mut message = Message::new(libc::RTM_NEWLINK, create);
        message.link(0, libc::IFF_UP as u32);
        message.name(name);
        message
    }

    /// Appends a `struct ifinfomsg` that sets the given flags and leaves the others unchanged.
    fn link(&mut self, index: i32, flags: u32) {
        self.bytes.extend([0; 4]);
        self.bytes.extend(index.to_ne_bytes());
        self.bytes.extend(flags.to_ne_bytes());
        self.bytes.extend(flags.to_ne_bytes());
    }

    fn name(&mut self, name: &str) {
        self.attribute(libc::IFLA_IFNAME, &[name.as_bytes(), &[0]].concat());
    }

    fn attribute(&mut self, kind: u16, payload: &[u8]) {
        self.nested(kind, |inner| inner.bytes.extend(payload));
    }

    fn nested(&mut self, kind: u16, fill: impl FnOnce(&mut Message)) {
        let start = self.bytes.len();
        self.bytes.extend([0; 2]);
        self.bytes.extend(kind.to_ne_bytes());
        fill(self);
        let length = (self.bytes.len() - start) as u16;
        self.bytes[start..start + 2].copy_from_slice(&length.to_ne_bytes());
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
    }

    fn finish(mut self, sequence: u32) -> Vec<u8> {
        let length = self.bytes.len() as u32;
        self.bytes[..4].copy_from_slice(&length.to_ne_bytes());
        self.bytes[8..12].copy_from_slice(&sequence.to_ne_bytes());
        self.bytes
    }
}
