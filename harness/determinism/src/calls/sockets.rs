//! The calls that create, address and configure TCP sockets. Reads and writes go to the Unix socket that stands for a
//! TCP socket: see [`network`](crate::network).

use std::net::{IpAddr, SocketAddr};

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;

use super::descriptors::{CREATION_FLAGS, blocks, copy, create_stand_in, drain, ready, wait_for};
use super::{Entry, Handled, Interruption, Outcome, Wait, entries};
use crate::chance::mix;
use crate::network::{SendContext, SocketId, Stage, wildcard};
use crate::state::{Call, World};
use crate::tracee::{Descriptor, Tid};

pub(super) const CALLS: &[Entry] = entries! {
    SYS_socket => socket,
    SYS_bind => bind,
    SYS_listen => |world, call| on_socket(world, call, listen),
    SYS_accept | SYS_accept4 => accept,
    SYS_connect => |world, call| on_socket(world, call, connect),
    SYS_getsockname | SYS_getpeername => |world, call| on_socket(world, call, name),
    SYS_setsockopt => |world, call| on_socket(world, call, set_option),
    SYS_getsockopt => |world, call| on_socket(world, call, get_option),
};

/// The simulated TCP socket that a call's first argument refers to. `None` for other descriptors.
fn find(world: &World, call: &Call) -> nix::Result<Option<SocketId>> {
    Ok(match call.thread.descriptor(call.args()[0] as i32)? {
        Descriptor::Socket(inode) => world.network.find(inode),
        _ => None,
    })
}

/// Runs `handler` for a TCP socket, and leaves other descriptors to the kernel.
fn on_socket(world: &mut World, call: &Call, handler: fn(&mut World, &Call, SocketId) -> Handled) -> Handled {
    find(world, call)?.map_or(Ok(Outcome::Pass), |id| handler(world, call, id))
}

/// Replaces a call by one that creates the descriptor of this socket.
fn create_descriptor(call: &Call, flags: u64, id: SocketId) -> Outcome {
    create_stand_in(call, flags, move |world, _, theirs| world.network.attach(id, theirs))
}

fn socket(world: &mut World, call: &Call) -> Handled {
    let [family, kind, protocol, ..] = call.args();
    if ![libc::AF_INET, libc::AF_INET6].contains(&(family as i32))
        || (kind & !CREATION_FLAGS) as i32 != libc::SOCK_STREAM
    {
        return Ok(Outcome::Pass);
    }
    if ![0, libc::IPPROTO_TCP].contains(&(protocol as i32)) {
        return Err(Errno::EPROTONOSUPPORT);
    }
    let process = world.process_of(call.thread);
    process.sockets += 1;
    let (host, key) = (process.host, mix(process.key.rotate_left(32), process.sockets));
    let id = world.network.create(host, key, family as i32 == libc::AF_INET6);
    Ok(create_descriptor(call, kind, id))
}

/// Reads the `sockaddr_in` or `sockaddr_in6` that is a call's second argument.
fn read_address(call: &Call) -> nix::Result<SocketAddr> {
    let [_, address, length, ..] = call.args();
    let bytes = call.thread.read(address, (length as u32).min(24) as usize)?;
    let (&[low, high, port @ ..], rest) = bytes.split_first_chunk::<4>().ok_or(Errno::EINVAL)?;
    let ip = match i32::from(u16::from_ne_bytes([low, high])) {
        libc::AF_INET => rest.first_chunk::<4>().map(|&ip| IpAddr::from(ip)),
        libc::AF_INET6 => rest.get(4..).and_then(<[u8]>::first_chunk::<16>).map(|&ip| IpAddr::from(ip)),
        _ => return Err(Errno::EAFNOSUPPORT),
    };
    Ok(SocketAddr::new(ip.ok_or(Errno::EINVAL)?.to_canonical(), u16::from_be_bytes(port)))
}

/// Writes a value and its length to the program's memory, truncating the value to the buffer as socket calls do.
fn write_sized(thread: Tid, [address, length_at]: [u64; 2], value: &[u8]) -> nix::Result<()> {
    let room = usize::try_from(thread.read_int(length_at)?).map_err(|_| Errno::EINVAL)?;
    thread.write(address, &value[..value.len().min(room)])?;
    thread.write(length_at, &(value.len() as u32).to_ne_bytes())
}

/// Stores an address at a call's second and third arguments, in the form of the socket's family.
fn write_address(call: &Call, address: SocketAddr, is_ipv6: bool) -> nix::Result<()> {
    let (family, rest) = match address.ip() {
        IpAddr::V4(ip) if !is_ipv6 => (libc::AF_INET, [&ip.octets()[..], &[0; 8]].concat()),
        IpAddr::V4(ip) => (libc::AF_INET6, [&[0; 4][..], &ip.to_ipv6_mapped().octets(), &[0; 4]].concat()),
        IpAddr::V6(ip) => (libc::AF_INET6, [&[0; 4][..], &ip.octets(), &[0; 4]].concat()),
    };
    let bytes = [&(family as u16).to_ne_bytes()[..], &address.port().to_be_bytes(), &rest].concat();
    write_sized(call.thread, [call.args()[1], call.args()[2]], &bytes)
}

fn bind(world: &mut World, call: &Call) -> Handled {
    if let Some(id) = find(world, call)? {
        return world.network.bind(id, read_address(call)?).map(|()| Outcome::Return(0));
    }
    if let Some(address) = read_address(call).ok().filter(|address| address.port() != 0) {
        let (program, port) = (&world.process_of(call.thread).program, address.port());
        let warning = format!(
            "{program} uses UDP port {port}. A deterministic run applies network faults only to TCP."
        );
        world.warnings.insert(warning);
    }
    Ok(Outcome::Pass)
}

fn listen(world: &mut World, _: &Call, id: SocketId) -> Handled {
    world.network.listen(id).map(|()| Outcome::Return(0))
}

fn accept(world: &mut World, call: &Call) -> Handled {
    let [number, address, _, flags, ..] = call.args();
    let (listener, theirs) = (find(world, call)?, copy(world, call.thread, number as i32)?);
    let accepted = match listener.map(|id| &mut world.network.sockets[id].stage) {
        Some(Stage::Listening(waiting)) => waiting.pop_front(),
        Some(_) => return Err(Errno::EINVAL),
        None => None,
    };
    let (Some(listener), Some(id)) = (listener, accepted) else {
        let is_readable = !ready(&theirs, PollFlags::POLLIN).is_empty();
        return match listener {
            // No connection is waiting, so the listener is readable only because the program has shut it down.
            Some(_) if is_readable => Err(Errno::EINVAL),
            None if is_readable || !blocks(&theirs)? => Ok(Outcome::Pass),
            Some(_) if !blocks(&theirs)? => Err(Errno::EAGAIN),
            _ => wait_for(world, call, theirs, PollFlags::POLLIN)?.map(restartable).ok_or(Errno::EAGAIN),
        };
    };
    drain(&theirs);
    world.network.announce(listener);
    let socket = &world.network.sockets[id];
    if socket.stage == Stage::Closed {
        // The connection was reset while it waited to be accepted, so take the next one.
        return accept(world, call);
    }
    if let Some(remote) = socket.remote.filter(|_| address != 0) {
        write_address(call, remote, socket.is_ipv6)?;
    }
    Ok(create_descriptor(call, if call.number() == libc::SYS_accept4 { flags } else { 0 }, id))
}

/// A wait whose interruption by a signal is emulated: the kernel cannot execute this call on the substitute Unix
/// socket.
fn restartable(wait: Wait) -> Outcome {
    Outcome::Wait(Wait { interruption: Interruption::Restartable, ..wait })
}

fn connect(world: &mut World, call: &Call, id: SocketId) -> Handled {
    let theirs = copy(world, call.thread, call.args()[0] as i32)?;
    let World { now_ns, network, faults, steps, .. } = world;
    let pending = match network.sockets[id].stage {
        Stage::New => {
            network.connect(
                id,
                &theirs,
                read_address(call)?,
                &mut SendContext { now_ns: *now_ns, faults, steps },
            )?;
            Errno::EINPROGRESS
        }
        Stage::Connecting(_) => Errno::EALREADY,
        Stage::Connected if network.sockets[id].owes_connect_result => {
            network.sockets[id].owes_connect_result = false;
            return Ok(Outcome::Return(0));
        }
        Stage::Connected | Stage::Listening(_) => return Err(Errno::EISCONN),
        Stage::Closed => return Err(network.sockets[id].error.take().unwrap_or(Errno::ECONNABORTED)),
    };
    if !blocks(&theirs)? {
        return Err(pending);
    }
    match wait_for(world, call, theirs, PollFlags::POLLOUT).map_err(|_| pending)? {
        Some(wait) => Ok(restartable(wait)),
        None => Err(world.network.sockets[id].error.take().unwrap_or(Errno::ECONNABORTED)),
    }
}

fn name(world: &mut World, call: &Call, id: SocketId) -> Handled {
    let socket = &world.network.sockets[id];
    let address = match call.number() {
        libc::SYS_getsockname => socket.local.unwrap_or(wildcard(socket.is_ipv6)),
        _ if socket.error.is_some() || matches!(socket.stage, Stage::Connecting(_)) => {
            return Err(Errno::ENOTCONN);
        }
        _ => socket.remote.ok_or(Errno::ENOTCONN)?,
    };
    write_address(call, address, socket.is_ipv6).map(|()| Outcome::Return(0))
}

/// Handles `setsockopt`. Options that are not matched here have no effect on the simulated network.
fn set_option(world: &mut World, call: &Call, id: SocketId) -> Handled {
    let [_, level, option, value_at, ..] = call.args();
    match (level as i32, option as i32) {
        (libc::SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) => return Ok(Outcome::Pass),
        (libc::SOL_SOCKET, libc::SO_REUSEPORT) => {
            world.network.sockets[id].shares_port = call.thread.read_int(value_at)? != 0;
        }
        (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY) => {
            world.network.sockets[id].is_ipv6_only = call.thread.read_int(value_at)? != 0;
        }
        _ => {}
    }
    Ok(Outcome::Return(0))
}

fn get_option(world: &mut World, call: &Call, id: SocketId) -> Handled {
    let ([_, level, option, value_at, length_at, _], socket) = (call.args(), &mut world.network.sockets[id]);
    let value = match (level as i32, option as i32) {
        (libc::SOL_SOCKET, libc::SO_ERROR) => socket.error.take().map_or(0, |errno| errno as i32),
        (libc::SOL_SOCKET, libc::SO_DOMAIN) if socket.is_ipv6 => libc::AF_INET6,
        (libc::SOL_SOCKET, libc::SO_DOMAIN) => libc::AF_INET,
        (libc::SOL_SOCKET, libc::SO_PROTOCOL) => libc::IPPROTO_TCP,
        (libc::SOL_SOCKET, libc::SO_ACCEPTCONN) => matches!(socket.stage, Stage::Listening(_)).into(),
        (libc::SOL_SOCKET, _) => return Ok(Outcome::Pass),
        (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY) => socket.is_ipv6_only.into(),
        (libc::IPPROTO_TCP, libc::TCP_NODELAY) => 1,
        // `IP_OPTIONS` returns the bytes of the socket's IP options. A simulated socket has none.
        (libc::IPPROTO_IP, libc::IP_OPTIONS) => {
            return write_sized(call.thread, [value_at, length_at], &[]).map(|()| Outcome::Return(0));
        }
        _ => 0,
    };
    write_sized(call.thread, [value_at, length_at], &value.to_ne_bytes()).map(|()| Outcome::Return(0))
}
