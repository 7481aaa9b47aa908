//! A node as clients and other nodes see it.

use std::net::IpAddr;

/// A node's name and address.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    /// The node's name in the cluster, such as `n1`.
    pub name: String,
    /// The address at which clients and other nodes reach the node.
    pub ip: IpAddr,
    /// Additional addresses at which other nodes may reach the node.
    pub other_ips: Vec<IpAddr>,
}

impl Node {
    /// A node with one address.
    pub fn new(name: impl Into<String>, ip: impl Into<IpAddr>) -> Node {
        Node { name: name.into(), ip: ip.into(), other_ips: Vec::new() }
    }

    /// All its addresses.
    pub fn ips(&self) -> impl Iterator<Item = IpAddr> + '_ {
        std::iter::once(self.ip).chain(self.other_ips.iter().copied())
    }
}

/// The position of the node that a client process talks to. Threads are assigned to nodes round-robin, and each new
/// process of a thread moves on to the next node.
///
/// # Panics
/// Panics if `concurrency` or `nodes` is zero.
pub fn client_node(process: u32, concurrency: u32, nodes: usize) -> usize {
    let (thread, generation) = (process % concurrency, process / concurrency);
    (thread as usize + generation as usize) % nodes
}
