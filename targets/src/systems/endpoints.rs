//! Where the nodes of a cluster that runs already answer clients.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use squall_workloads::Node;

/// Addresses by the names of nodes. A node that has none answers at its own address and the usual port. Clones share
/// them.
#[derive(Clone, Debug, Default)]
pub(super) struct Endpoints(Arc<RwLock<Places>>);

#[derive(Debug, Default)]
struct Places {
    addresses: BTreeMap<String, SocketAddr>,
    /// The hosts as the user names them.
    hosts: BTreeMap<String, String>,
}

impl Endpoints {
    fn places(&self) -> RwLockReadGuard<'_, Places> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set(&self, nodes: &[(Node, SocketAddr)]) {
        let all = nodes.iter().map(|(node, address)| (node.name.clone(), *address)).collect();
        self.0.write().unwrap_or_else(PoisonError::into_inner).addresses = all;
    }

    /// Names the hosts of nodes, for their certificates.
    pub(super) fn name(&self, hosts: &[(String, String)]) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).hosts = hosts.iter().cloned().collect();
    }

    /// Whether the cluster runs already.
    pub(super) fn are_given(&self) -> bool {
        !self.places().addresses.is_empty()
    }

    /// The address of a node, if it is another one than usual.
    pub(super) fn given(&self, node: &Node) -> Option<SocketAddr> {
        self.places().addresses.get(&node.name).copied()
    }

    /// The host for which the certificate of a node must be.
    pub(super) fn host(&self, node: &Node) -> String {
        let named = self.places().hosts.get(&node.name).cloned();
        named.unwrap_or_else(|| self.given(node).map_or(node.ip, |address| address.ip()).to_string())
    }

    /// The address of a node whose clients usually use this port.
    pub(super) fn of(&self, node: &Node, usual: u16) -> SocketAddr {
        self.given(node).unwrap_or(SocketAddr::new(node.ip, usual))
    }
}
