//! Ethernet addresses and neighbour tables of a local cluster.
//!
//! The kernel limits the entries that ARP and neighbour discovery make to 1,024 per IP version by default, summed over
//! all network namespaces, and only root on the host can raise that. A full mesh of 33 nodes needs more. Permanent
//! entries do not count towards the limit, so every address has a fixed MAC address and is entered in advance.

use std::io;
use std::net::IpAddr;

use super::rtnl::{Mac, Rtnl};

/// The MAC address of the interface that has this IP address. Both addresses of a node end with its number.
pub(crate) fn mac(address: IpAddr) -> Mac {
    let number = match address {
        _ if crate::wiring::is_outside(address) => crate::wiring::CONTROLLER_IP.octets()[3],
        IpAddr::V4(ip) => ip.octets()[3],
        IpAddr::V6(ip) => ip.octets()[15],
    };
    [0x02, 0x92, 0, 0, 0, number]
}

/// Adds a neighbour entry for every address in a hosts file, except loopback and the interface's own addresses.
pub(crate) fn add_all(links: &mut Rtnl, interface: &str, own: Mac, hosts: &str) -> io::Result<()> {
    let index = links.index(interface)?;
    let addresses = hosts.lines().filter_map(|line| line.split_whitespace().next()?.parse::<IpAddr>().ok());
    for address in addresses.filter(|&address| !address.is_loopback() && mac(address) != own) {
        let added = links.add_neighbour(index, address, mac(address));
        if address.is_ipv6() { super::tolerate_no_ipv6(added)? } else { added? }
    }
    Ok(())
}

/// Sets a key of `net.ipv6.conf.default`, which applies to interfaces that are created later. These settings only
/// reduce traffic, so errors are ignored.
pub(crate) fn set_ipv6_default(key: &str, value: &str) {
    let _ = std::fs::write(format!("/proc/sys/net/ipv6/conf/default/{key}"), value);
}
