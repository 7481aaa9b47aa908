//! The calls that create, address and connect TCP sockets. Reads and writes go to the Unix socket that stands for a
//! TCP socket: see [`network`](crate::network).

use std::net::SocketAddr;

use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use nix::poll::PollFlags;
use nix::sys::socket::{getsockopt, sockopt};
use squall_node::agent::points::{address_bytes, socket_address};

use super::descriptors::{
    CREATION_FLAGS, blocks, copy, create_stand_in, drain, is_detached, kind_of, progress_of, ready,
    stand_in_registers, wait_for,
};
use super::{Entry, Handled, Next, Outcome, Then, entries, restarted};
use crate::chance::mix;
use crate::network::{SocketId, Stage, wildcard};
use crate::state::{Call, World};
use crate::tracee::{Descriptor, Tid};

pub(super) const CALLS: &[Entry] = entries! {
    SYS_socket => socket,
    SYS_bind => bind,
    SYS_listen => |world, call| on_socket(world, call, listen),
    SYS_accept | SYS_accept4 => accept,
    SYS_connect => |world, call| on_socket(world, call, connect),
    SYS_getsockname | SYS_getpeername => |world, call| on_socket(world, call, name),
    SYS_shutdown => |world, call| on_socket(world, call, shutdown),
};

/// The simulated TCP socket behind a descriptor. `None` for other descriptors.
pub(super) fn find(world: &World, kind: Descriptor) -> Option<SocketId> {
    let Descriptor::Socket(inode) = kind else { return None };
    world.network.find(inode)
}

/// Whether a call is on a TCP socket that has never been asked to connect.
pub(super) fn is_new(world: &mut World, call: &Call) -> bool {
    let id = kind_of(world, call).ok().and_then(|kind| find(world, kind));
    id.is_some_and(|id| world.network.sockets[id].stage == Stage::New)
}

/// Runs `handler` for a TCP socket, and leaves other descriptors to the kernel.
pub(super) fn on_socket(
    world: &mut World,
    call: &Call,
    handler: fn(&mut World, &Call, SocketId) -> Handled,
) -> Handled {
    let kind = kind_of(world, call)?;
    find(world, kind).map_or(Ok(Outcome::Pass), |id| handler(world, call, id))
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
    let &[low, high, ..] = bytes.first_chunk::<4>().ok_or(Errno::EINVAL)?;
    let is_internet = [libc::AF_INET, libc::AF_INET6].contains(&u16::from_ne_bytes([low, high]).into());
    socket_address(&bytes).ok_or(if is_internet { Errno::EINVAL } else { Errno::EAFNOSUPPORT })
}

/// Writes a value and its length to the program's memory, truncating the value to the buffer as socket calls do.
pub(super) fn write_sized(thread: Tid, [address, length_at]: [u64; 2], value: &[u8]) -> nix::Result<()> {
    let room = usize::try_from(thread.read_int(length_at)?).map_err(|_| Errno::EINVAL)?;
    thread.write(address, &value[..value.len().min(room)])?;
    thread.write(length_at, &(value.len() as u32).to_ne_bytes())
}

/// Stores an address at a call's second and third arguments, in the form of the socket's family.
fn write_address(call: &Call, address: SocketAddr, is_ipv6: bool) -> nix::Result<()> {
    write_sized(call.thread, [call.args()[1], call.args()[2]], &address_bytes(address, is_ipv6))
}

fn bind(world: &mut World, call: &Call) -> Handled {
    let kind = kind_of(world, call)?;
    if let Some(id) = find(world, kind) {
        let address = read_address(call)?;
        return world
            .on_network(|network, around| network.bind(id, address, around))
            .map(|()| Outcome::Return(0));
    }
    // No fault acts on loopback, where the resolver of a compose stack listens.
    let is_exposed = |address: &SocketAddr| address.port() != 0 && !address.ip().is_loopback();
    if let Some(address) = read_address(call).ok().filter(is_exposed) {
        let program = world.process_of(call.thread).program.clone();
        world.udp_ports.insert((program.to_string(), address.port()));
    }
    Ok(Outcome::Pass)
}

fn listen(world: &mut World, call: &Call, id: SocketId) -> Handled {
    let theirs = copy(world, call.thread, call.args()[0] as i32)?;
    world.on_network(|network, around| network.listen(id, &theirs, around)).map(|()| Outcome::Return(0))
}

fn shutdown(world: &mut World, _: &Call, id: SocketId) -> Handled {
    if matches!(world.network.sockets[id].stage, Stage::New | Stage::Closed) {
        return Err(Errno::ENOTCONN);
    }
    world.network.note_write(id);
    Ok(Outcome::Pass)
}

fn accept(world: &mut World, call: &Call) -> Handled {
    let ([_, address, _, flags, ..], kind @ Descriptor::Socket(_)) = (call.args(), kind_of(world, call)?)
    else {
        return Err(Errno::ENOTSOCK);
    };
    let (listener, theirs) = (find(world, kind), progress_of(world, call, kind)?);
    let accepted = match listener.map(|id| &mut world.network.sockets[id].stage) {
        Some(Stage::Listening(waiting)) => waiting.pop_front(),
        Some(_) => return Err(Errno::EINVAL),
        None => None,
    };
    let (Some(listener), Some(id)) = (listener, accepted) else {
        let is_readable = !ready(&theirs.file, PollFlags::POLLIN).is_empty();
        return match listener {
            // No connection is waiting, so the listener is readable only because the program has shut it down.
            Some(_) if is_readable => Err(Errno::EINVAL),
            None if is_readable && is_detached(world, call) => Err(Errno::EBADF),
            None if is_readable || !blocks(&theirs.file)? => Ok(Outcome::Pass),
            None if getsockopt(&theirs.file, sockopt::AcceptConn) == Ok(false) => Ok(Outcome::Pass),
            Some(_) if !blocks(&theirs.file)? => Err(Errno::EAGAIN),
            _ => wait_for(world, call, &theirs, PollFlags::POLLIN)?.map(Outcome::Wait).ok_or(Errno::EAGAIN),
        };
    };
    drain(&theirs.file);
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

fn connect(world: &mut World, call: &Call, id: SocketId) -> Handled {
    let kind = kind_of(world, call)?;
    let theirs = progress_of(world, call, kind)?;
    let (is_first, blocks) = (world.network.sockets[id].stage == Stage::New, blocks(&theirs.file)?);
    if is_first {
        let address = read_address(call)?;
        world.on_network(|network, around| network.connect(id, &theirs.file, address, around))?;
    }
    let socket = &mut world.network.sockets[id];
    match socket.stage {
        _ if is_first && !blocks => Err(Errno::EINPROGRESS),
        Stage::Connecting(_) if !blocks => Err(Errno::EALREADY),
        Stage::Connecting(_) => {
            let wait = wait_for(world, call, &theirs, PollFlags::POLLOUT).map_err(|_| Errno::EINPROGRESS)?;
            wait.map(Outcome::Wait).ok_or(Errno::ECONNABORTED)
        }
        Stage::Connected if std::mem::take(&mut socket.owes_connect_result) => Ok(Outcome::Return(0)),
        Stage::Closed if std::mem::take(&mut socket.owes_connect_result) => {
            socket.may_connect_again = true;
            Err(socket.error.take().unwrap_or(Errno::ECONNABORTED))
        }
        Stage::Closed if socket.may_connect_again => connect_again(call, id),
        _ => Err(Errno::EISCONN),
    }
}

/// Replaces the Unix socket of a failed connection, which has hung up for good, and then repeats the `connect` call.
fn connect_again(call: &Call, old: SocketId) -> Handled {
    let (entry, number) = (call.registers, call.args()[0]);
    let info = call.thread.procfs().fields(&format!("fdinfo/{}", number as i32)).ok_or(Errno::EBADF)?;
    let flags = info.text("flags").and_then(|flags| u64::from_str_radix(flags.trim(), 8).ok()).unwrap_or(0);
    let finish = move |world: &mut World, thread: Tid, returned: user_regs_struct| {
        let (fresh, id) = (returned.rax, world.network.renew(old));
        if copy(world, thread, fresh as i32).and_then(|theirs| world.network.attach(id, &theirs)).is_err() {
            thread.set_registers(user_regs_struct { rax: -(Errno::ENOBUFS as i64) as u64, ..entry });
            return Next::Resume;
        }
        let duplicate = [libc::SYS_dup3 as u64, fresh, number, flags & libc::O_CLOEXEC as u64];
        world.thread(thread).inserted_calls.extend([duplicate, [libc::SYS_close as u64, fresh, 0, 0]]);
        thread.set_registers(restarted(entry));
        Next::Resume
    };
    Ok(Outcome::Execute(stand_in_registers(entry, flags).into(), Then::new(finish)))
}

fn name(world: &mut World, call: &Call, id: SocketId) -> Handled {
    let socket = &world.network.sockets[id];
    let address = match call.number() {
        libc::SYS_getsockname => socket.local.unwrap_or(wildcard(socket.is_ipv6)),
        _ if socket.stage != Stage::Connected => return Err(Errno::ENOTCONN),
        _ => socket.remote.ok_or(Errno::ENOTCONN)?,
    };
    write_address(call, address, socket.is_ipv6).map(|()| Outcome::Return(0))
}
