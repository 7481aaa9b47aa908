//! The ports of the local cluster's bridge. The user-space switch needs them to forward packets between nodes.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};

use crate::isolation::neighbours::mac;
use crate::isolation::rtnl::Rtnl;
use crate::wiring::{CONTROLLER_IP, NODES_MAX, ip, ip6, numbered};

/// The interface in the cell that leads to one node. Shared with `squall-faults`; not a stable interface.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Port {
    /// The name of the interface, such as `n1`.
    pub name: String,
    /// The index of the interface.
    pub index: u32,
    /// The node's MAC address. Its last byte is the number of the node.
    pub mac: [u8; 6],
    /// The node's IPv4 address.
    pub ip: Ipv4Addr,
    /// The node's IPv6 address.
    pub ip6: Ipv6Addr,
}

impl Port {
    /// The ports in the network namespace of this thread, in the order of the nodes. Empty outside a cell.
    pub fn all() -> io::Result<Vec<Port>> {
        let mut links = Rtnl::open()?;
        let port = |number| {
            let (name, ip, ip6) = (numbered(number), ip(number), ip6(number));
            Some(Port { index: links.index(&name).ok()?, mac: mac(ip.into()), name, ip, ip6 })
        };
        Ok((1..=NODES_MAX as u8).map_while(port).collect())
    }

    /// Stops or resumes the bridge's forwarding between these ports. The controller can reach the nodes in both cases.
    pub fn isolate(ports: &[Port], isolated: bool) -> io::Result<()> {
        let mut links = Rtnl::open()?;
        ports.iter().try_for_each(|port| links.isolate(&port.name, isolated))
    }

    /// The MAC address of the controller.
    pub fn controller_mac() -> [u8; 6] {
        mac(CONTROLLER_IP.into())
    }
}
