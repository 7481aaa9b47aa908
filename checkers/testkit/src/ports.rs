//! Ports on loopback for servers that tests start.

use std::net::UdpSocket;

/// A port that stays free for the caller until this process ends, also while its server is down.
///
/// A port from binding to 0 does not: once released, the kernel may give it to any other socket. These lie below the
/// kernel's own range, and tests in all processes claim one by holding the UDP port of the same number.
pub fn reserve() -> u16 {
    // A trial listener would live on in a child that another thread forks just then.
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| std::fs::read_to_string(path).unwrap_or_default());
    let is_ours = |&port: &u16| {
        !tables.iter().any(|table| table.contains(&format!(":{port:04X} ")))
            && UdpSocket::bind(("127.0.0.1", port)).map(std::mem::forget).is_ok()
    };
    (20_000..32_768).find(is_ours).expect("a free port")
}
