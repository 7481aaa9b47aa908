//! The client addresses of the nodes of a cluster that is already running.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use squall_workloads::Node;

/// The place at which clients reach a node of a cluster that is already running.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// The node, with the address of its agent if it has one.
    pub node: Node,
    /// The address at which it serves clients.
    pub address: SocketAddr,
    /// The host as the user gave it, or empty. The node's TLS certificate must be valid for it.
    pub host: String,
}

/// Client addresses by node name. A node without an entry is reached at its own IP address and the default port. Clones
/// share the same table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Endpoints(Arc<RwLock<Places>>);

#[derive(Debug, Default)]
struct Places {
    addresses: BTreeMap<String, SocketAddr>,
    /// The host names as the user gave them.
    hosts: BTreeMap<String, String>,
}

impl Endpoints {
    fn places(&self) -> RwLockReadGuard<'_, Places> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set(&self, endpoints: &[Endpoint]) {
        let mut places = Places::default();
        for Endpoint { node, address, host } in endpoints {
            places.addresses.insert(node.name.clone(), *address);
            let host = host.trim_matches(['[', ']']);
            if !host.is_empty() {
                places.hosts.insert(node.name.clone(), host.to_owned());
            }
        }
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = places;
    }

    /// Whether addresses were given, which means that the cluster is already running.
    pub(crate) fn are_given(&self) -> bool {
        !self.places().addresses.is_empty()
    }

    /// The address that was given for a node, if any.
    pub(crate) fn given(&self, node: &Node) -> Option<SocketAddr> {
        self.places().addresses.get(&node.name).copied()
    }

    /// The client port of a node, if `port` at its IP address is the client port of any node.
    pub(crate) fn own_port(&self, node: &Node, port: u16) -> Option<u16> {
        let own = self.given(node)?;
        let named = SocketAddr::new(own.ip(), port);
        self.places().addresses.values().any(|address| *address == named).then_some(own.port())
    }

    /// The host name for which a node's certificate must be valid.
    pub(crate) fn host(&self, node: &Node) -> String {
        let named = self.places().hosts.get(&node.name).cloned();
        named.unwrap_or_else(|| self.given(node).map_or(node.ip, |address| address.ip()).to_string())
    }

    /// A table with the host name of a node but not its address, for a connection to another of its ports.
    pub(crate) fn only_host_of(&self, node: &Node) -> Endpoints {
        let hosts = BTreeMap::from([(node.name.clone(), self.host(node))]);
        Endpoints(Arc::new(RwLock::new(Places { addresses: BTreeMap::new(), hosts })))
    }

    /// The `Host` header for a node that the user gave by name. It omits the default port of the scheme.
    pub(crate) fn authority(&self, node: &Node, port: u16, is_encrypted: bool) -> Option<String> {
        let host = Some(self.host(node)).filter(|host| host.parse::<IpAddr>().is_err())?;
        Some(if port == if is_encrypted { 443 } else { 80 } { host } else { format!("{host}:{port}") })
    }

    /// The client address of a node. `usual` is the default port.
    pub(crate) fn of(&self, node: &Node, usual: u16) -> SocketAddr {
        self.given(node).unwrap_or(SocketAddr::new(node.ip, usual))
    }
}
