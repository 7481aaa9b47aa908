//! Linux namespaces for local clusters: those that enclose a whole run (the *cell*), and those of each node. Both the
//! controller and the agent use this module.

pub(crate) mod cache;
pub(crate) mod cell;
pub(crate) mod disk;
pub(crate) mod ids;
pub(crate) mod mounts;
pub(crate) mod namespaces;
pub(crate) mod neighbours;
pub(crate) mod node;
pub(crate) mod rights;
pub(crate) mod routes;
pub(crate) mod rtnl;

use std::{fs, io};

use anyhow::Context;
use nix::errno::Errno;

/// Ignores the errors that mean IPv6 is unavailable, so that such a machine gets an IPv4-only cluster.
pub(crate) fn tolerate_no_ipv6(result: io::Result<()>) -> io::Result<()> {
    const OFF: [Errno; 4] = [Errno::EOPNOTSUPP, Errno::EAFNOSUPPORT, Errno::EACCES, Errno::EPERM];
    match result {
        Err(error) if OFF.iter().any(|&errno| error.raw_os_error() == Some(errno as i32)) => Ok(()),
        other => other,
    }
}

/// The longest time between TCP retransmissions, in milliseconds, where the kernel lets it be set.
pub const TCP_RTO_MAX_MS: u32 = 1_000;

/// Caps the TCP retransmission back-off in this network namespace. Does nothing on kernels without the setting.
///
/// With the cap, the usual 15 retransmissions would end a silent connection after 16 s in place of 15 minutes, and so
/// rescue a client without a time-out. The most that the kernel allows last for over four minutes.
pub(crate) fn recover_fast() -> anyhow::Result<()> {
    match fs::write("/proc/sys/net/ipv4/tcp_rto_max_ms", TCP_RTO_MAX_MS.to_string()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other.context("setting net.ipv4.tcp_rto_max_ms")?,
    }
    fs::write("/proc/sys/net/ipv4/tcp_retries2", u8::MAX.to_string()).context("setting net.ipv4.tcp_retries2")
}
