//! Resets established TCP connections.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;

use super::Pair;
use crate::chain::run;

/// Resets this node's connections to the senders in `pairs`, limited to `ports` unless that is empty. Both ends get a
/// reset. Returns the number of connections.
///
/// # Errors
/// Fails if `ss` is missing or the kernel lacks `CONFIG_INET_DIAG_DESTROY`.
pub(super) fn reset(pairs: &[Pair], ports: &[u16]) -> Result<usize> {
    let peers: BTreeSet<IpAddr> = pairs.iter().map(|(from, _)| *from).collect();
    let sides = ports.iter().flat_map(|port| [format!("sport = :{port}"), format!("dport = :{port}")]);
    let sides: Vec<String> = sides.collect();
    let mut count = 0;
    for peer in peers {
        // Without brackets, `ss` takes the end of an IPv6 address for a port.
        let mut filter = format!("dst [{peer}]");
        if !sides.is_empty() {
            filter += &format!(" and ( {} )", sides.join(" or "));
        }
        count += run("ss", &["-H", "-t", "-n", "-K", &filter], "")?.lines().count();
    }
    Ok(count)
}
