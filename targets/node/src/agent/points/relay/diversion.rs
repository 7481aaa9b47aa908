//! Leads the TCP connections of watched processes through the relay, without their noticing.
//!
//! At a `connect`, the agent first connects a socket of its own to the callee. It then connects the caller's socket to
//! an [`Entrance`] that answers as the callee has. From then on it answers the caller's questions about addresses.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::{fs, io, thread};

use nix::libc;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Socket, Type};
use squall_history::parallel::Locked as _;
use squall_wire::Sides;

use super::entrance::{Entrance, Greeting};
use super::link::{Link, Origin};
use super::links::Links;
use super::socket::{
    Foreign, address_bytes, begin_connect, connected, copy_time_outs, in_family, inode, is_in_use,
    local_address, socket_address,
};
use crate::agent::calls::{Call, Observed, Release, Watched};
use crate::agent::points::request::Route;
use crate::agent::points::site::process_of;
use crate::procfs::Process;
use crate::sys;

/// A `connect` call is held for this many milliseconds while the callee has not answered: first together with the
/// other calls of its process, and then alone.
const PROMPT_MS: u16 = 1;
const HELD_MS: u16 = 20;
/// How often to check whether a caller still waits for its connection.
const CHECK_EVERY_MS: u16 = 50;
/// The addresses of at least this many connections are kept after their end.
const ENDED_MIN: u64 = 4096;

/// The system calls that a diversion must see.
pub(in crate::agent::points) fn watched() -> Vec<Watched> {
    let options = |level: i32, names: &[i32]| {
        let names = Vec::from_iter(names.iter().map(|&name| name as u32));
        Watched::every(libc::SYS_setsockopt).only(1, u32::MAX, &[level as u32]).only(2, u32::MAX, &names)
    };
    let of_tcp = [libc::TCP_KEEPIDLE, libc::TCP_KEEPINTVL, libc::TCP_KEEPCNT, libc::TCP_USER_TIMEOUT];
    let always = [libc::SYS_connect, libc::SYS_getsockname, libc::SYS_getpeername].map(Watched::every);
    [&always[..], &[options(libc::SOL_SOCKET, &[libc::SO_KEEPALIVE]), options(libc::IPPROTO_TCP, &of_tcp)]]
        .concat()
}

pub(in crate::agent::points) struct Diversion {
    pub(in crate::agent::points) links: Arc<Links>,
    /// By their greetings, and by whether they are for IPv6.
    entrances: Mutex<BTreeMap<(Greeting, bool), Entrance>>,
    /// The callers' sockets by inode number.
    diverted: Mutex<BTreeMap<u64, Diverted>>,
    /// The callees that did not answer the last handshake at once. No `connect` is held for them.
    silent: Mutex<BTreeSet<SocketAddr>>,
}

#[derive(Clone, Copy)]
struct Diverted {
    link: u64,
    /// The addresses of the real connection.
    addresses: Sides<SocketAddr>,
    /// Whether its handshake has failed. The next `connect` reports that, and a later one begins anew.
    has_failed: bool,
}

/// A connection that is being made.
struct Attempt {
    origin: Origin,
    caller: Foreign,
    blocks: bool,
    /// Our socket to the callee.
    outgoing: Socket,
}

impl Diversion {
    pub(in crate::agent::points) fn new(links: Arc<Links>) -> Arc<Diversion> {
        Arc::new(Diversion {
            links,
            entrances: Mutex::default(),
            diverted: Mutex::default(),
            silent: Mutex::default(),
        })
    }

    /// Handles a call if it is one of the [`watched`], and concerns a connection that can be relayed.
    pub(in crate::agent::points) fn observe(self: &Arc<Self>, call: &Call<'_>) -> Option<Observed> {
        let address =
            || socket_address(&call.read_bytes(call.args[1], (call.args[2] as u32).min(24) as usize)?);
        let peer = if call.number == libc::SYS_connect { Some(address()?) } else { None };
        // Most servers make no connections.
        (peer.is_some() || !self.diverted.locked().is_empty()).then_some(())?;
        let (caller @ Foreign { inode, .. }, copy) =
            Foreign::open(process_of(call.thread)?, call.args[0] as i32)?;
        let known = self.diverted.locked().get(&inode).copied();
        match (call.number, known) {
            (libc::SYS_connect, None) => self.connect(call, caller, copy, peer?),
            (libc::SYS_connect, Some(Diverted { has_failed: true, .. })) => {
                self.diverted.locked().remove(&inode).and(None)
            }
            (libc::SYS_getsockname, Some(known)) => tell_address(call, known.addresses.client),
            (libc::SYS_getpeername, Some(known)) => {
                copy.peer_addr().ok()?;
                tell_address(call, known.addresses.server)
            }
            (libc::SYS_setsockopt, Some(known)) => {
                let value = u32::from_ne_bytes(call.read(call.args[3]).ok()?);
                // A link that is still being set up copies the options of the caller's socket later.
                set_option(call, &copy, value).ok()?;
                self.links.change(known.link, |link| match call.args[1] as i32 {
                    // The periods of the probes may have been set before they were switched on.
                    libc::SOL_SOCKET => _ = copy_time_outs(&copy, &link.ends.server.socket),
                    _ => _ = set_option(call, &link.ends.server.socket, value),
                });
                None
            }
            _ => None,
        }
    }

    /// Reads everything that a socket has sent so far, so that the send that this thread is about to make stays apart.
    /// Returns the socket's real peer, if it is relayed.
    pub(in crate::agent::points) fn before_send(&self, thread: i32, socket: &Path) -> Option<SocketAddr> {
        let Diverted { link, addresses, .. } = *self.diverted.locked().get(&inode(socket)?)?;
        self.links.with(link, |link| link.ends.client.is_readable = true);
        self.links.change(link, |link| link.origin.thread = thread);
        Some(addresses.server)
    }

    /// Takes over a connection of the test that needs no diversion, because this process has both of its ends.
    pub(in crate::agent::points) fn adopt(&self, peer: SocketAddr, sockets: Sides<Socket>) -> io::Result<()> {
        let thread = std::process::id().cast_signed();
        let (caller, _) =
            Foreign::open(thread, sockets.client.as_raw_fd()).ok_or(io::ErrorKind::Unsupported)?;
        let origin = Origin { link: self.links.next_number(), route: Route { peer, is_test: true }, thread };
        self.links.add(Link::new(origin, caller, sockets)?)
    }

    fn connect(
        self: &Arc<Self>,
        call: &Call<'_>,
        caller: Foreign,
        copy: Socket,
        peer: SocketAddr,
    ) -> Option<Observed> {
        let is_plain =
            copy.r#type().ok()? == Type::STREAM && copy.peer_addr().is_err() && copy.device().ok()?.is_none();
        is_plain.then_some(())?;
        // Without a route, the caller's own attempt fails in the same way.
        let outgoing = dial(&copy, call.thread, peer).ok()?;
        let origin = Origin {
            link: self.links.next_number(),
            route: Route { peer, is_test: call.is_test },
            thread: call.thread,
        };
        let attempt = Attempt { origin, caller, blocks: !copy.nonblocking().ok()?, outgoing };
        let diversion = self.clone();
        let divert = move |attempt, outcome| {
            diversion.divert(attempt, &copy, outcome).unwrap_or_else(|error| {
                diversion.links.warn(&origin, &format!("a connection could not be relayed: {error}"));
                Release::Pass
            })
        };
        Some(match connected(&attempt.outgoing, PROMPT_MS) {
            None if !self.silent.locked().contains(&peer) => Observed::Later(Box::new(move || {
                let outcome = connected(&attempt.outgoing, HELD_MS);
                divert(attempt, outcome)
            })),
            outcome => Observed::Now(divert(attempt, outcome)),
        })
    }

    /// Connects the caller's socket to an entrance, according to the outcome of our own handshake so far.
    fn divert(
        self: &Arc<Self>,
        attempt: Attempt,
        copy: &Socket,
        outcome: Option<io::Result<()>>,
    ) -> io::Result<Release> {
        let Attempt { origin, caller, blocks, ref outgoing } = attempt;
        let (client, is_ipv6) = (local_address(outgoing)?, origin.route.peer.is_ipv6());
        let enter = |entrance: &Entrance| {
            copy.set_nonblocking(true)?;
            let begun = begin_connect(copy, in_family(entrance.address, client.is_ipv6()));
            copy.set_nonblocking(!blocks).and(begun)?;
            let server = outgoing
                .peer_addr()
                .ok()
                .and_then(|it| it.as_socket())
                .unwrap_or(in_family(origin.route.peer, client.is_ipv6()));
            self.remember(
                caller.inode,
                Diverted { link: origin.link, addresses: Sides { client, server }, has_failed: false },
            );
            local_address(copy)
        };
        if let Some(outcome) = outcome {
            let greeting = match &outcome {
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Greeting::Refuse,
                Err(error) if !was_accepted(error) => return Ok(Release::Pass),
                _ => Greeting::Accept,
            };
            let mut entrances = self.entrances.locked();
            let entrance = match entrances.entry((greeting, is_ipv6)) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(Entrance::new(greeting, is_ipv6)?),
            };
            // Two sockets that share their port cannot connect to the same address.
            let from = enter(entrance).or_else(|error| {
                if error.kind() != io::ErrorKind::AddrNotAvailable {
                    return Err(error);
                }
                *entrance = Entrance::new(greeting, is_ipv6)?;
                enter(entrance)
            })?;
            let incoming = (greeting == Greeting::Accept).then(|| entrance.accept(from)).transpose()?;
            self.finish(attempt, incoming, outcome)?;
        } else {
            let (entrance, diversion) = (Entrance::new(Greeting::Ignore, is_ipv6)?, self.clone());
            let from = enter(&entrance)?;
            self.silent.locked().insert(origin.route.peer);
            thread::Builder::new()
                .name("connect".into())
                .spawn(move || diversion.await_callee(attempt, entrance, from))?;
        }
        // For a socket that is connecting already, the kernel ignores the address and waits for the outcome.
        Ok(if blocks { Release::Pass } else { Release::Return((-libc::EINPROGRESS).into()) })
    }

    fn await_callee(&self, attempt: Attempt, entrance: Entrance, from: SocketAddr) -> Option<()> {
        let outcome = loop {
            match connected(&attempt.outgoing, CHECK_EVERY_MS) {
                Some(outcome) => break outcome,
                // The caller may have moved its socket to another descriptor.
                None if attempt.caller.copy().is_some() || is_in_use(from) => {}
                None => return None,
            }
        };
        if outcome.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
            // The caller's own handshake is about to time out, and must not be refused before.
            thread::sleep(std::time::Duration::from_secs(5));
        }
        let incoming =
            outcome.as_ref().err().is_none_or(was_accepted).then(|| entrance.admit(from).ok()).flatten();
        let link = attempt.origin.link;
        self.finish(attempt, incoming, outcome).ok()?;
        self.links.with(link, |link| link.copy_time_outs())
    }

    fn finish(&self, attempt: Attempt, incoming: Option<Socket>, outcome: io::Result<()>) -> io::Result<()> {
        let Attempt { origin, caller, blocks, outgoing } = attempt;
        self.silent.locked().remove(&origin.route.peer);
        match incoming {
            Some(client) => {
                let mut link = Link::new(origin, caller, Sides { client, server: outgoing })?;
                outcome.unwrap_or_else(|error| link.ends.server.fail(&error));
                self.links.add(link)?;
            }
            None if blocks => drop(self.diverted.locked().remove(&caller.inode)),
            None => drop(self.diverted.locked().entry(caller.inode).and_modify(|it| it.has_failed = true)),
        }
        Ok(())
    }

    fn remember(&self, inode: u64, new: Diverted) {
        let mut diverted = self.diverted.locked();
        if new.link.is_multiple_of(ENDED_MIN) {
            diverted.retain(|_, old| old.link + ENDED_MIN > new.link || self.links.has(old.link));
        }
        diverted.insert(inode, new);
    }
}

/// Whether the callee had accepted a connection before it failed in this way.
fn was_accepted(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
}

/// Begins the connection that the caller's socket would have made.
fn dial(caller: &Socket, thread: i32, peer: SocketAddr) -> io::Result<Socket> {
    let bound = local_address(caller)?;
    let socket = Socket::new(Domain::for_address(bound), Type::STREAM.nonblocking(), None)?;
    let namespace = |process: Process| fs::read_link(process.path("ns/net")).ok();
    let networks = sys::network_of(caller.as_fd()).zip(sys::network_of(socket.as_fd()));
    if networks
        .map_or_else(|| namespace(Process::of(thread)) != namespace(Process::own()), |(its, own)| its != own)
    {
        return Err(io::ErrorKind::NetworkUnreachable.into());
    }
    if bound.port() != 0 || !bound.ip().is_unspecified() {
        // Both sockets must allow the sharing of their port.
        let was_shared = caller.reuse_address()?;
        caller.set_reuse_address(true).and_then(|()| socket.set_reuse_address(true))?;
        socket.set_reuse_port(caller.reuse_port()?)?;
        socket.bind(&bound.into()).and(caller.set_reuse_address(was_shared))?;
    }
    if caller.keepalive()? || caller.tcp_user_timeout()?.is_some() {
        copy_time_outs(caller, &socket)?;
    }
    begin_connect(&socket, in_family(peer, bound.is_ipv6())).map(|()| socket)
}

/// Answers `getsockname` or `getpeername`.
fn tell_address(call: &Call<'_>, address: SocketAddr) -> Option<Observed> {
    let ([_, buffer, length, ..], bytes) = (call.args, address_bytes(address, address.is_ipv6()));
    let room = usize::try_from(i32::from_ne_bytes(call.read(length).ok()?)).ok()?;
    call.write(buffer, &bytes[..room.min(bytes.len())]).ok()?;
    call.write(length, &(bytes.len() as u32).to_ne_bytes()).ok()?;
    Some(Observed::Now(Release::Return(0)))
}

/// Does what a watched `setsockopt` is about to do.
fn set_option(call: &Call<'_>, socket: &Socket, value: u32) -> nix::Result<()> {
    match (call.args[1] as i32, call.args[2] as i32) {
        (libc::SOL_SOCKET, _) => setsockopt(socket, sockopt::KeepAlive, &(value != 0)),
        (_, libc::TCP_KEEPIDLE) => setsockopt(socket, sockopt::TcpKeepIdle, &value),
        (_, libc::TCP_KEEPINTVL) => setsockopt(socket, sockopt::TcpKeepInterval, &value),
        (_, libc::TCP_KEEPCNT) => setsockopt(socket, sockopt::TcpKeepCount, &value),
        _ => setsockopt(socket, sockopt::TcpUserTimeout, &value),
    }
}
