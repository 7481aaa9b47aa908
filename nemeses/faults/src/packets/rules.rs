//! The iptables rules that send the packets from selected senders to a netfilter queue.

use std::net::IpAddr;

use anyhow::Result;

use super::super::chain::Chain;

/// Rules in a custom chain. They let packets pass if no process serves the queue.
pub(super) struct Rules(Chain);

const CHAIN: &str = "squall-packets";
/// Excludes the loopback device, on which duplicates arrive, so that they are not queued again.
const HOOK: &[&str] = &["INPUT", "!", "-i", "lo"];

impl Rules {
    /// Removes the rules that a killed agent left behind. Returns whether there were any.
    pub(super) fn sweep() -> bool {
        Chain::sweep(CHAIN, HOOK)
    }

    /// Rules that send nothing to a queue yet.
    pub(super) fn open() -> Result<Rules> {
        let chain = Chain::open(CHAIN, HOOK)?;
        chain.engage(true)?;
        Ok(Rules(chain))
    }

    /// Sends the packets from exactly these addresses to the given queue.
    pub(super) fn set(&self, queue: u16, sources: &[IpAddr]) -> Result<()> {
        self.0.set(|v4| {
            let of_version = sources.iter().filter(|source| source.is_ipv4() == v4);
            of_version
                .map(|from| format!("-s {from} -j NFQUEUE --queue-num {queue} --queue-bypass"))
                .collect()
        })
    }

    /// How many addresses the kernel has rules for.
    pub(super) fn count(&self) -> Result<usize> {
        Ok(self.0.rules()?.iter().filter(|rule| rule.contains("NFQUEUE")).count())
    }
}
