//! The local environment: a cluster of namespaces on this machine that cannot outlive its controller.
//!
//! [`enter`] moves the program into a *cell* of namespaces; [`LocalCluster::start`] makes nodes inside it. No root is
//! needed where unprivileged user namespaces are allowed; [`probe`] says what is missing.
//!
//! After a cut TCP waits up to [`TCP_RTO_MAX_MS`] between retransmissions where the kernel can be told so (Linux 6.15
//! and later), in the nodes and in the cell. Elsewhere the back-off of a long cut may outlast it by many seconds.
//!
//! Interfaces in the cell: the bridge [`BRIDGE`], with the controller's own addresses, and one port for each node,
//! named as the node is. A node sees `lo` and `eth0`.

mod ports;
mod probe;
mod start;
mod visit;

use std::env;

pub use crate::isolation::TCP_RTO_MAX_MS;
pub use crate::isolation::cell::{Place, enter};
pub use crate::isolation::node::LocalNode;
#[doc(hidden)]
pub use ports::Port;
pub use probe::{Probe, probe};
pub use start::{BRIDGE, CONTROLLER_IP, CONTROLLER_IP6, LocalCluster, NODES_MAX, ip, ip6};
#[doc(hidden)]
pub use visit::run_in_node;

/// `nft` and its like lie where the path of an ordinary user may not lead.
pub(crate) fn path_with_sbin() -> String {
    const SYSTEM: &str = "/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin";
    match env::var("PATH") {
        Ok(path) if !path.is_empty() => format!("{path}:{SYSTEM}"),
        _ => SYSTEM.to_owned(),
    }
}
