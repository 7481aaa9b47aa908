//! Gives a network namespace the addresses and routes of a [`Wiring`].

use std::io;

use super::neighbours::mac;
use super::rtnl::Rtnl;
use super::tolerate_no_ipv6;
use crate::wiring::{UNUSED_IP, Wiring, ip, ip6};

/// Adds the further addresses of the node with this number, and makes the nodes of other networks unreachable.
pub(crate) fn of_node(wiring: &Wiring, number: u8) -> io::Result<()> {
    let Some(node) = wiring.node(number) else { return Ok(()) };
    let mut links = Rtnl::open()?;
    for address in &node.addresses {
        links.add_address("eth0", address.ip.into(), address.prefix)?;
    }
    for &other in &node.separated_from {
        links.add_route(ip(other).into(), None)?;
        tolerate_no_ipv6(links.add_route(ip6(other).into(), None))?;
    }
    add_neighbours(&mut links, "eth0", wiring, number).map(drop)
}

/// Adds a default route that leads nowhere. Programs find their own address by it, and connections still fail at once.
pub(crate) fn default_to_nowhere() -> io::Result<()> {
    let mut links = Rtnl::open()?;
    links.add_default_route(UNUSED_IP)?;
    links.keep_tcp_from_default_route()
}

/// Lets the controller reach every further address through the bridge.
pub(crate) fn of_controller(wiring: &Wiring, bridge: &str) -> io::Result<()> {
    let mut links = Rtnl::open()?;
    let index = add_neighbours(&mut links, bridge, wiring, 0)?;
    let mut addresses = wiring.0.iter().flat_map(|node| &node.addresses);
    addresses.try_for_each(|address| links.add_route(address.ip.into(), Some(index)))
}

/// Enters the further addresses of all nodes except `own` as neighbours. Returns the index of the interface.
fn add_neighbours(links: &mut Rtnl, interface: &str, wiring: &Wiring, own: u8) -> io::Result<u32> {
    let index = links.index(interface)?;
    for node in wiring.0.iter().filter(|node| node.number != own) {
        for address in &node.addresses {
            links.add_neighbour(index, address.ip.into(), mac(ip(node.number).into()))?;
        }
    }
    Ok(index)
}
