//! Finds the listening sockets on a node: those of the target, and those of processes that squall did not start.

mod diag;

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};

use serde_json::{Value, json};
use squall_node::agent::points::is_entrance;
use squall_node::procfs::Process;
use squall_node::supervision::{self, Request};

/// Reports whether any of `pids` is listening, whether any other process listens on TCP, and the TCP addresses of both
/// groups.
pub(super) fn observe(pids: &[i32]) -> Value {
    // The sockets of a deterministic run are known to its supervisor, not to the kernel.
    if supervision::is_active() {
        let mut at: Vec<SocketAddr> = supervision::ask(&Request::Listeners).unwrap_or_default();
        at.retain(|&address| !is_entrance(address));
        return json!({ "listens": !at.is_empty(), "at": at, "others_listen": false, "others_at": [] });
    }
    let own: BTreeSet<String> = pids.iter().flat_map(|pid| sockets_of(*pid)).collect();
    // The processes may be in a separate network namespace.
    let net = pids.first().map_or_else(Process::own, Process::of);
    let is_own = |socket: &Socket| own.contains(&socket.inode);
    let (ours, others): (Vec<_>, Vec<_>) =
        tcp_listeners(&net).into_iter().filter(|it| !it.address.is_some_and(is_entrance)).partition(is_own);
    // proc_pid_net(5): a listening Unix socket has this flag. Any UDP socket counts.
    let has_unix = || sockets(&net, "unix", 6, |row| row[3] == "00010000").iter().any(is_own);
    let has_udp = |table| sockets(&net, table, 9, |_| true).iter().any(is_own);
    let listens = !ours.is_empty() || !own.is_empty() && (has_unix() || has_udp("udp") || has_udp("udp6"));
    let addresses = |all: &[Socket]| all.iter().filter_map(|socket| socket.address).collect::<Vec<_>>();
    json!({
        "listens": listens, "at": addresses(&ours),
        "others_listen": !others.is_empty(), "others_at": addresses(&others),
    })
}

/// The listening TCP sockets in the network namespace of a process.
fn tcp_listeners(process: &Process) -> Vec<Socket> {
    let namespace = |process: &Process| fs::read_link(process.path("ns/net")).ok();
    if namespace(process) == namespace(&Process::of("thread-self"))
        && let Ok(listeners) = diag::tcp_listeners()
    {
        return listeners;
    }
    listeners_in_tables(process)
}

/// Each read of these tables takes milliseconds, because the kernel walks the hash table of all the machine's
/// connections. They are needed for another namespace, and for a kernel without `tcp_diag`.
fn listeners_in_tables(process: &Process) -> Vec<Socket> {
    ["tcp", "tcp6"].iter().flat_map(|table| sockets(process, table, 9, |row| row[3] == "0A")).collect()
}

struct Socket {
    inode: String,
    /// `None` for a Unix socket.
    address: Option<SocketAddr>,
}

/// Parses `0100007F:1F90`: the IP address is in words of 32 bits, each in the machine's byte order.
fn address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let word = |at: usize| Some(u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let bytes = (0..ip.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let ip = match bytes[..] {
        [a, b, c, d] => IpAddr::from([a, b, c, d]),
        _ => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

/// The inode numbers of the sockets that a process has open.
fn sockets_of(pid: i32) -> Vec<String> {
    let open = fs::read_dir(Process::of(pid).path("fd")).into_iter().flatten().flatten();
    let socket = |target: std::path::PathBuf| {
        Some(target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned())
    };
    open.filter_map(|entry| socket(fs::read_link(entry.path()).ok()?)).collect()
}

/// The sockets whose rows match `wished`, in a `/proc/PID/net` table. `column` holds the inode number.
fn sockets(process: &Process, table: &str, column: usize, wished: fn(&[&str]) -> bool) -> Vec<Socket> {
    let text = process.read(&format!("net/{table}")).unwrap_or_default();
    let rows = text.lines().skip(1).map(|line| line.split_ascii_whitespace().collect::<Vec<_>>());
    rows.filter(|row| row.len() > column && wished(row))
        .map(|row| Socket { inode: row[column].to_owned(), address: address(row[1]) })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use nix::errno::Errno;

    use super::*;

    #[test]
    fn sock_diag_reports_the_same_listeners_as_the_tables() {
        // This many need several datagrams. A machine may lack IPv6.
        let places = ["127.0.0.1:0", "[::1]:0", "[::ffff:127.0.0.1]:0"].repeat(50);
        let listeners: Vec<_> = places.iter().flat_map(TcpListener::bind).collect();
        let ports: Vec<_> = listeners.iter().flat_map(TcpListener::local_addr).map(|at| at.port()).collect();
        let _connection = TcpStream::connect(("127.0.0.1", ports[0])).unwrap();
        let reported = match diag::tcp_listeners() {
            Err(Errno::ENOENT | Errno::EPROTONOSUPPORT) => return squall_testkit::skip("needs tcp_diag"),
            reported => reported.unwrap(),
        };
        let own = sockets_of(std::process::id() as i32);
        let ours = |all: Vec<Socket>| -> BTreeSet<_> {
            let sockets = all.into_iter().map(|socket| (socket.inode, socket.address.unwrap()));
            sockets.filter(|(inode, at)| own.contains(inode) && ports.contains(&at.port())).collect()
        };
        let reported = ours(reported);
        assert_eq!(reported.len(), listeners.len());
        assert_eq!(reported, ours(listeners_in_tables(&Process::own())));
    }

    #[test]
    fn a_listening_process_is_distinguished_from_one_that_does_not_listen() {
        let own = std::process::id() as i32;
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(observe(&[own])["listens"], true);
        let address = json!(listener.local_addr().unwrap());
        let has = |pids: &[i32], list: &str| observe(pids)[list].as_array().unwrap().contains(&address);
        assert!(has(&[own], "at") && !has(&[own], "others_at") && has(&[], "others_at"));
        assert!(observe(&[])["listens"] == false && observe(&[])["others_listen"] == true);
    }
}
