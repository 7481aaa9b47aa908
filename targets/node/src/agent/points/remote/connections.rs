//! The outgoing TCP connections of a node, and the requests that it sends on them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{SockType, getsockopt, sockopt};
use nix::sys::uio::RemoteIoVec;

use super::socket::{Flags, Socket, swap};
use crate::agent::calls::{Call, Release, buffers_of};
use crate::agent::points::protocols::{Decoder, PREFIX_MAX, Request};
use crate::agent::points::site::{descriptor, process_of};
use crate::supervision::SocketAct;

/// Closed connections are forgotten when there are at least this many.
const SWEEP_MIN: usize = 256;

/// The system calls that send on a TCP socket.
pub(in crate::agent::points) fn sends() -> [i64; 4] {
    [libc::SYS_write, libc::SYS_writev, libc::SYS_sendto, libc::SYS_sendmsg]
}

struct Connection {
    peer: SocketAddr,
    socket: Socket,
    /// The thread that used the socket last. Another thread may belong to a process that has inherited it.
    thread: i32,
    decoder: Decoder,
    /// The last SQL statement of the current transaction that changed something.
    last_write: Option<String>,
    flags: Arc<Flags>,
}

/// The connections by the inode numbers of their sockets.
#[derive(Default)]
pub(in crate::agent::points) struct Connections {
    open: BTreeMap<u64, Connection>,
    /// The number of connections after the last sweep.
    swept: usize,
}

/// A send on an outgoing connection.
#[derive(Clone)]
pub(in crate::agent::points) struct Sent {
    pub(in crate::agent::points) peer: SocketAddr,
    /// The number of bytes.
    length: usize,
    pub(super) socket: Socket,
    pub(super) flags: Arc<Flags>,
}

impl Connections {
    /// Follows the socket of a `connect` call, if it is a TCP socket.
    pub(in crate::agent::points) fn connect(&mut self, call: &Call<'_>) -> Option<()> {
        let [number, address, length, ..] = call.args;
        let peer = socket_address(&call.read_bytes(address, (length as u32).min(24) as usize)?)?;
        let inode = inode(&descriptor(call, number as i32)?)?;
        let socket = Socket { process: process_of(call.thread)?, descriptor: number as i32, inode };
        getsockopt(&socket.copy()?, sockopt::SockType).ok().filter(|kind| *kind == SockType::Stream)?;
        if self.open.len() >= SWEEP_MIN.max(2 * self.swept) {
            self.open.retain(|_, connection| connection.socket.copy().is_some());
            self.swept = self.open.len();
        }
        let (decoder, last_write, flags) = Default::default();
        self.open.insert(inode, Connection { peer, socket, thread: call.thread, decoder, last_write, flags });
        Some(())
    }

    /// Decodes a system call on the file with this path. `None` unless it sends on an outgoing connection. Also returns
    /// the request that begins there, if any.
    pub(in crate::agent::points) fn send(
        &mut self,
        call: &Call<'_>,
        path: &Path,
    ) -> Option<(Sent, Option<Request>)> {
        let connection = self.open.get_mut(&inode(path)?)?;
        let buffers = buffers(call)?;
        let length = buffers.iter().try_fold(0_usize, |sum, buffer| sum.checked_add(buffer.len))?;
        if std::mem::replace(&mut connection.thread, call.thread) != call.thread {
            connection.socket.process = process_of(call.thread)?;
        }
        connection.socket.descriptor = call.args[0] as i32;
        let Connection { peer, socket, decoder, last_write, flags, .. } = connection;
        let is_new = length > 0 && !swap(&flags.repeats, false);
        let bytes = is_new.then(|| call.read_buffers(&buffers, length.min(PREFIX_MAX))).flatten();
        let request = bytes.and_then(|bytes| decoder.feed(&bytes, length - bytes.len()));
        let request = request.map(|request| in_transaction(request, last_write));
        Some((Sent { peer: *peer, length, socket: *socket, flags: flags.clone() }, request))
    }
}

impl Sent {
    /// The release with which the send seems to succeed, but is lost.
    pub(in crate::agent::points) fn lost(&self) -> Release {
        Release::Return(self.length as i64)
    }

    /// Whether a fault loses all sends on the connection.
    pub(in crate::agent::points) fn is_cut(&self) -> bool {
        self.flags.is_cut.load(Ordering::SeqCst)
    }

    /// Reserves the connection for one crash point. Returns `false` if another has it.
    pub(in crate::agent::points) fn take(&self) -> bool {
        !swap(&self.flags.is_taken, true)
    }

    /// Ends the reservation, and lets the caller have the bytes that were withheld.
    pub(in crate::agent::points) fn give_back(&self) {
        self.socket.try_to(SocketAct::Withhold(false));
        swap(&self.flags.is_taken, false);
    }

    /// Withholds the bytes that arrive from now on. Returns the number for [`withheld`](Sent::withheld) to exceed.
    pub(in crate::agent::points) fn withhold(&self) -> Option<u64> {
        self.socket.try_to(SocketAct::Withhold(true))
    }

    /// A number that grows whenever bytes are withheld. `None` if the connection is closed.
    pub(in crate::agent::points) fn withheld(&self) -> Option<u64> {
        self.socket.try_to(SocketAct::Look)
    }

    /// The release with which the send is made again, after a pause.
    pub(in crate::agent::points) fn restart(&self) -> Release {
        swap(&self.flags.repeats, true);
        Release::Restart
    }
}

/// Names a `COMMIT` after the last change that it commits, since otherwise all transactions would share one point.
fn in_transaction(mut request: Request, last_write: &mut Option<String>) -> Request {
    match &*request.name {
        _ if !["postgres", "mysql"].contains(&request.protocol) => {}
        "COMMIT" => match last_write.take() {
            Some(write) => request.name += &format!(" after {write}"),
            None => request.is_read_only = true,
        },
        "BEGIN" | "ROLLBACK" => *last_write = None,
        name if !request.is_read_only => *last_write = Some(name.to_owned()),
        _ => {}
    }
    request
}

/// The number in the path of a socket, `socket:[123]`.
fn inode(path: &Path) -> Option<u64> {
    path.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
}

/// Parses a `sockaddr_in` or a `sockaddr_in6`. Shared with `squall-determinism`; not stable.
pub fn socket_address(bytes: &[u8]) -> Option<SocketAddr> {
    let (&[low, high, port @ ..], rest) = bytes.split_first_chunk::<4>()?;
    let ip = match i32::from(u16::from_ne_bytes([low, high])) {
        libc::AF_INET => IpAddr::from(*rest.first_chunk::<4>()?),
        libc::AF_INET6 => IpAddr::from(*rest.get(4..)?.first_chunk::<16>()?),
        _ => return None,
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_be_bytes(port)))
}

/// The buffers of a send in the caller's memory.
fn buffers(call: &Call<'_>) -> Option<Vec<RemoteIoVec>> {
    let buffer = |[base, len]: [u64; 2]| RemoteIoVec { base: base as usize, len: len as usize };
    if !sends().contains(&call.number) {
        return None;
    }
    let read = |address, length| {
        call.read_bytes(address, length).filter(|bytes| bytes.len() == length).ok_or(Errno::EFAULT)
    };
    Some(buffers_of(call.number, call.args, read).ok()?.into_iter().map(buffer).collect())
}
