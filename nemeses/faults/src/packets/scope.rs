//! Limits a packet fault to some ports, while other faults still act on all packets.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{Flow, Shaper};
use crate::addresses::has_port;

/// The packets to which the flows of a mechanism apply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Scope {
    /// The flows apply only to TCP and UDP from or to these ports, or to all packets if there are none.
    pub(super) ports: Vec<u16>,
    /// The flows for all other packets.
    pub(super) others: Vec<Flow>,
    pub(super) seed: u64,
}

/// Selects the shaper of each packet by a [`Scope`]. The default selects the sender's own.
#[derive(Default)]
pub(crate) struct Selector {
    ports: Vec<u16>,
    others: BTreeMap<IpAddr, Shaper>,
}

impl Selector {
    pub(crate) fn new(scope: &Scope) -> Selector {
        Selector {
            ports: scope.ports.clone(),
            others: Shaper::of_flows(&scope.others, !scope.seed).collect(),
        }
    }

    /// The shaper for a packet with these ports, from the sender whose flow has the shaper `own`. `None` if the packet
    /// passes untouched.
    pub(crate) fn shaper<'a>(
        &'a mut self,
        from: IpAddr,
        ports: Option<[u16; 2]>,
        own: &'a mut Shaper,
    ) -> Option<&'a mut Shaper> {
        if has_port(&self.ports, ports) { Some(own) } else { self.others.get_mut(&from) }
    }
}
