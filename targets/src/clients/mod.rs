//! The ways to talk to a system: built-in clients, their transports, and client programs.

use std::net::IpAddr;

pub(crate) mod attempts;
pub mod big_integers;
pub(crate) mod drivers;
pub(crate) mod endpoints;
pub(crate) mod http;
pub(crate) mod login;
pub(crate) mod messages;
pub(crate) mod program;
pub(crate) mod stream;
pub(crate) mod timeouts;
pub(crate) mod tls;

/// Formats an IP address for use in `host:port`, with brackets for IPv6.
pub(crate) fn host(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    }
}
