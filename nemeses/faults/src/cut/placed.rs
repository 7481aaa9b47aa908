//! Places filters in the agent's network namespace, or in that of the target's container.

use anyhow::{Context as _, Result};
use squall_node::Unavailable;
use squall_node::agent::Network;

use super::nft::Nft;
use super::{At, Filter, Shared};

/// A filter and its location.
pub(super) struct Placed {
    pub(super) at: At,
    /// The target's network namespace, if it differs from the agent's.
    pub(super) network: Option<Network>,
    pub(super) filter: Shared,
}

impl Placed {
    /// Whether the filter is at this location. `network` is `None`, and not compared, while the target is down.
    pub(super) fn is(&self, at: At, network: Option<&Network>) -> bool {
        let same = |network: &Network| self.network.as_ref().is_some_and(|own| own.is(network));
        self.at == at && network.is_none_or(same)
    }
}

/// Opens a filter in another network namespace. No sweep runs there after an agent is killed, so the kernel must be
/// able to remove the table itself.
pub(super) fn open_within(network: &Network, at: At) -> Result<Box<dyn Filter>> {
    let opened = network.within(|| Nft::open(at)).and_then(|nft| nft);
    match opened
        .and_then(|nft| nft.is_owner().then_some(nft).context("the nft table would outlive the agent"))
    {
        Ok(nft) => Ok(Box::new(nft)),
        Err(error) => Err(Unavailable::new(
            format!("packets cannot be dropped in the network of the container (nft: {error:#})"),
            "install nftables 1.0 or later on that machine, and run as root",
        )
        .into()),
    }
}
