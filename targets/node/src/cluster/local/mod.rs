//! The local environment: a cluster of namespaces on this machine that cannot outlive its controller.
//!
//! [`enter`] moves the program into a *cell* of namespaces; [`LocalCluster::start`] makes nodes inside it. No root is
//! needed where unprivileged user namespaces are allowed; [`probe`] reports what is missing.
//!
//! On Linux 6.15 and later, TCP's retransmission timeout is capped at [`TCP_RTO_MAX_MS`] in the nodes and in the cell,
//! so connections recover quickly after a partition. On older kernels the back-off may outlast a long partition by many
//! seconds.
//!
//! Interfaces in the cell: the bridge [`BRIDGE`], which has the controller's addresses, and one port for each node,
//! named after its number (`n1`). A node sees `lo` and `eth0`.

pub mod forward;
mod ports;
mod probe;
mod start;
mod visit;
mod volumes;

use std::env;

use super::NodeHandle;
pub use crate::isolation::TCP_RTO_MAX_MS;
pub use crate::isolation::cell::{Place, enter};
pub use crate::isolation::node::LocalNode;
pub use crate::wiring::NodeLayout;
pub use crate::wiring::{CONTROLLER_IP, CONTROLLER_IP6, NODES_MAX, ip, ip6};
pub use ports::Port;
pub use probe::{Probe, probe};
pub(crate) use start::BRIDGE;
pub use start::LocalCluster;
pub use visit::visit;

/// The kind of the node fault that simulates a disk.
#[doc(hidden)]
pub const DISK: &str = "disk";

/// The folder below which the simulated disks of shared volumes are mounted.
#[doc(hidden)]
pub const SHARED_DISKS: &str = "/run/shared/disks";

/// A simulated disk with one volume that several nodes mount. It has an agent of its own, without any process.
#[doc(hidden)]
#[derive(Clone)]
pub struct SharedDisk {
    /// The agent, which is named after the volume.
    pub agent: NodeHandle,
    /// The nodes that must lose their power before the disk can.
    pub nodes: Vec<String>,
}

/// `PATH` plus the system folders, because `nft` and similar tools may not be on an ordinary user's path.
pub(crate) fn path_with_sbin() -> String {
    const SYSTEM: &str = "/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin";
    match env::var("PATH") {
        Ok(path) if !path.is_empty() => format!("{path}:{SYSTEM}"),
        _ => SYSTEM.to_owned(),
    }
}
