//! Ports on loopback for servers that tests start.

use std::fs::read_to_string;
use std::net::UdpSocket;

/// A port that stays free for the caller until this process ends, also while its server is down.
///
/// Binding to port 0 cannot guarantee that: once the port is released, the kernel may give it to any other socket. The
/// ports returned here are outside the kernel's ephemeral range, and a test in any process claims one by holding the
/// UDP port with the same number.
pub fn reserve() -> u16 {
    // Do not probe by listening: a child that another thread forks at that moment would inherit the socket.
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| read_to_string(path).unwrap_or_default());
    let is_ours = |&port: &u16| {
        !tables.iter().any(|table| table.contains(&format!(":{port:04X} ")))
            && UdpSocket::bind(("127.0.0.1", port)).map(std::mem::forget).is_ok()
    };
    let range = read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    candidates(&range).find(is_ours).expect("a free port")
}

/// The ports to try, given the text of `ip_local_port_range`. Ports in that range come last, as a fallback for machines
/// on which it covers every port.
fn candidates(range: &str) -> impl Iterator<Item = u16> {
    let mut bounds = range.split_whitespace().filter_map(|bound| bound.parse().ok());
    let assigned = bounds.next().unwrap_or(32_768)..=bounds.next().unwrap_or(60_999);
    // Services that may start at any time mostly have ports below 20,000.
    let all = (20_000..=u16::MAX).chain((1024..20_000).rev());
    let (inside, outside): (Vec<u16>, Vec<u16>) = all.partition(|port| assigned.contains(port));
    outside.into_iter().chain(inside)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_lie_outside_the_range_that_the_kernel_assigns() {
        for (range, first) in [
            ("32768\t60999\n", 20_000),
            ("10000 60999", 61_000),
            ("15000 65535", 14_999),
            ("1024 65535", 20_000),
        ] {
            assert_eq!(candidates(range).next(), Some(first), "{range}");
        }
        assert_ne!(reserve(), reserve());
    }
}
