//! Counts nodes by their addresses, for receipts, and matches ports.

use std::net::IpAddr;

use squall_node::wiring::Wiring;

/// Whether a fault on the `listed` ports applies to a packet with these two ports, or with none. An empty list stands
/// for all packets.
pub(super) fn has_port(listed: &[u16], ports: Option<[u16; 2]>) -> bool {
    listed.is_empty() || ports.iter().flatten().any(|port| listed.contains(port))
}

/// The number of nodes that these addresses stand for, given that a node may appear once for each IP version.
pub(super) fn count_nodes<'a>(wiring: &Wiring, addresses: impl IntoIterator<Item = &'a IpAddr>) -> usize {
    let mut counts = [0, 0];
    addresses.into_iter().for_each(|address| counts[usize::from(address.is_ipv6())] += 1);
    // A node with several IPv4 addresses still has one IPv6 address.
    if wiring.has_networks() {
        return counts[1];
    }
    counts[0].max(counts[1])
}
