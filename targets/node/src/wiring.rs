//! The names and addresses of the nodes of a local cluster, and which of them cannot reach each other.
//!
//! The controller makes the [`Wiring`] of a cluster, and sends it to the agents and to the supervisor of a
//! deterministic run.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Mutex;

use serde::{Deserialize, Serialize};
use squall_history::node_names;
use squall_history::parallel::Locked;

/// The controller's own address on the bridge.
pub const CONTROLLER_IP: Ipv4Addr = Ipv4Addr::new(10, 92, 0, 254);
/// The controller's IPv6 address on the bridge.
pub const CONTROLLER_IP6: Ipv6Addr = Ipv6Addr::new(0xfd92, 0, 0, 0, 0, 0, 0, 0xfe);

/// An address in the cluster's subnet that no node has.
pub(crate) const UNUSED_IP: Ipv4Addr = Ipv4Addr::new(10, 92, 0, 253);

/// The largest number of nodes in a local cluster.
pub const NODES_MAX: usize = 100;

/// The IPv4 address of the `number`-th node, counting from 1.
pub fn ip(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 92, 0, number)
}

/// The IPv6 address of the `number`-th node, counting from 1.
pub fn ip6(number: u8) -> Ipv6Addr {
    Ipv6Addr::new(0xfd92, 0, 0, 0, 0, 0, 0, u16::from(number))
}

/// The name that a node has by its number. It is also the name of the node's port on the bridge.
pub fn numbered(number: u8) -> String {
    node_names::numbered(usize::from(number).saturating_sub(1))
}

/// The numbers of the addresses at which the controller stands in for outside services. Temporary nodes end below them.
pub(crate) const OUTSIDE: RangeInclusive<u8> = 201..=250;

/// Whether this is the address of an outside service.
pub(crate) fn is_outside(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(it) if OUTSIDE.contains(&it.octets()[3]) && it == ip(it.octets()[3]))
}

/// The ports that this process publishes on the cell's loopback, each with the first replica behind it.
static PUBLISHED: Mutex<BTreeMap<u16, SocketAddr>> = Mutex::new(BTreeMap::new());

pub(crate) fn note_published(port: u16, behind: SocketAddr) {
    PUBLISHED.locked().insert(port, behind);
}

/// The address to which this process forwards the connections to a published port.
pub(crate) fn behind_published(address: SocketAddr) -> Option<SocketAddr> {
    address.ip().is_loopback().then(|| PUBLISHED.locked().get(&address.port()).copied())?
}

/// An address of a node in a subnet that the target has chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub ip: Ipv4Addr,
    /// The length of the subnet's prefix in bits.
    pub prefix: u8,
}

impl Address {
    /// Whether `other` is in the subnet of this address.
    pub fn covers(self, other: Ipv4Addr) -> bool {
        (self.ip.to_bits() ^ other.to_bits()).leading_zeros() >= u32::from(self.prefix)
    }
}

/// A node as its target wants it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeLayout {
    /// The name by which users know the node.
    pub name: String,
    /// The node's number, from 1. A number above [`NODES_MAX`] belongs to a temporary node for a job.
    pub number: u8,
    /// Addresses in addition to those that the node has by its number.
    pub addresses: Vec<Address>,
    /// The numbers of the nodes that this one cannot reach.
    pub separated_from: Vec<u8>,
}

impl NodeLayout {
    /// A node that reaches all others.
    pub fn new(name: impl Into<String>, number: u8) -> NodeLayout {
        NodeLayout { name: name.into(), number, ..NodeLayout::default() }
    }

    /// Whether the node exists only while a job runs on it, and is not a member of the cluster.
    pub fn is_temporary(&self) -> bool {
        usize::from(self.number) > NODES_MAX
    }

    /// All addresses, beginning with the one to which clients connect.
    pub(crate) fn ips(&self) -> impl Iterator<Item = IpAddr> {
        let chosen = self.addresses.iter().map(|address| address.ip);
        chosen.chain([ip(self.number)]).map(IpAddr::from).chain([ip6(self.number).into()])
    }
}

/// The layouts of all nodes of a local cluster. It is empty for any other cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wiring(pub(crate) Vec<NodeLayout>);

impl Wiring {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any node has further addresses, or cannot reach another.
    pub fn has_networks(&self) -> bool {
        self.0.iter().any(|node| !node.addresses.is_empty() || !node.separated_from.is_empty())
    }

    pub(crate) fn node(&self, number: u8) -> Option<&NodeLayout> {
        self.0.iter().find(|node| node.number == number)
    }

    /// The node that is called `n1`, `n2` and so on by its number.
    pub(crate) fn node_numbered(&self, name: &str) -> Option<&NodeLayout> {
        self.0.iter().find(|node| numbered(node.number) == name)
    }

    /// The name of the node with this number.
    pub fn name(&self, number: u8) -> String {
        self.node(number).map_or_else(|| numbered(number), |node| node.name.clone())
    }

    /// The addresses that a node has in addition to those of its number.
    fn addresses(&self, number: u8) -> &[Address] {
        self.node(number).map_or(&[], |node| &node.addresses)
    }

    /// The number of the node, or of the controller, that has this address.
    pub fn owner(&self, address: IpAddr) -> Option<u8> {
        let last = match address {
            IpAddr::V4(address) => address.octets()[3],
            IpAddr::V6(address) => address.octets()[15],
        };
        if address == ip(last) || address == ip6(last) {
            return Some(last);
        }
        self.0.iter().find(|node| node.ips().any(|own| own == address)).map(|node| node.number)
    }

    /// The source address of a connection from one node to an address of another, unless there is no route.
    pub fn source(&self, from: u8, to: IpAddr) -> Option<IpAddr> {
        let node = self.node(from);
        let owner = self.owner(to)?;
        if node.is_some_and(|node| node.separated_from.contains(&owner)) {
            return None;
        }
        match to {
            IpAddr::V6(_) => Some(ip6(from).into()),
            // The controller has a route to every address.
            IpAddr::V4(to) if to == ip(owner) || node.is_none() => Some(ip(from).into()),
            IpAddr::V4(to) => self.addresses(from).iter().find(|own| own.covers(to)).map(|own| own.ip.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_leaves_from_the_address_in_the_subnet_of_its_destination() {
        let fixed = |last| Address { ip: Ipv4Addr::new(172, 28, 0, last), prefix: 24 };
        let node = |number, addresses, separated_from| NodeLayout {
            addresses,
            separated_from,
            ..NodeLayout::new("a", number)
        };
        let wiring = Wiring(vec![
            node(1, vec![fixed(9)], vec![3]),
            node(2, vec![fixed(1)], vec![]),
            node(3, vec![], vec![1]),
        ]);
        assert_eq!(wiring.owner(fixed(1).ip.into()), Some(2));
        let source = |from, to: Ipv4Addr| wiring.source(from, to.into());
        assert_eq!(source(1, fixed(1).ip), Some(fixed(9).ip.into()));
        assert_eq!(source(3, ip(2)), Some(ip(3).into()));
        assert_eq!(source(254, fixed(1).ip), Some(CONTROLLER_IP.into()));
        assert_eq!([source(3, fixed(1).ip), source(3, ip(1)), source(1, fixed(5).ip)], [None; 3]);
    }
}
