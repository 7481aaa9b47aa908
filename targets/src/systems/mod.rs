//! The systems under test, one module each.

use std::net::IpAddr;

mod attempts;
mod drivers;
mod endpoints;
pub mod file;
mod http;
mod lines;
mod login;
pub mod maelstrom;
mod misspelt;
mod program;
pub mod refkv;
pub mod running;
mod stream;
#[doc(hidden)]
pub mod test_program;
mod timeouts;
mod tls;

/// Formats an IP address for use in `host:port`, with brackets for IPv6.
fn host(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("[{ip}]"),
    }
}
