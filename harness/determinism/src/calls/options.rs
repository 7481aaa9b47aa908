//! The options of TCP sockets. The supervisor stores the values that a program sets. It has the kernel check them and
//! read them back on a real TCP socket, which is never connected.

use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};

use super::sockets::{on_socket, write_sized};
use super::{Entry, Handled, Outcome, entries};
use crate::network::{Socket, SocketId, Stage, TIME_OUTS};
use crate::state::{Call, World};
use crate::sys;

pub(super) const CALLS: &[Entry] = entries! {
    SYS_setsockopt => |world, call| on_socket(world, call, set_option),
    SYS_getsockopt => |world, call| on_socket(world, call, get_option),
};

/// The most bytes of a value that are read.
const VALUE_MAX: usize = 1024;

/// The maximum segment size of a connection over Ethernet.
const SEGMENT_BYTES: i32 = 1448;

/// The round-trip time that `TCP_INFO` reports.
const ROUND_TRIP_US: i32 = 300;

const IPV6_ONLY: (i32, i32) = (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY);

/// A real socket with the options of a simulated one.
fn real_twin(simulated: &Socket) -> nix::Result<OwnedFd> {
    let create = |family| socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None);
    let twin = match simulated.is_ipv6 {
        true => create(AddressFamily::Inet6).or_else(|_| create(AddressFamily::Inet))?,
        false => create(AddressFamily::Inet)?,
    };
    for (&option, value) in &simulated.options {
        // Each value was checked when it was set.
        let _ = sys::set_option(&twin, option, value);
    }
    Ok(twin)
}

fn set_option(world: &mut World, call: &Call, id: SocketId) -> Handled {
    let ([_, level, option, value_at, length, _], socket) = (call.args(), &mut world.network.sockets[id]);
    let (option, length) = ((level as i32, option as i32), length as u32 as usize);
    let length = match option {
        _ if TIME_OUTS.contains(&option) => length.min(size_of::<libc::timeval>()),
        (libc::SOL_SOCKET, libc::SO_LINGER) => length.min(size_of::<libc::linger>()),
        // A longer value may hold an address in the program's memory. No such option affects the simulated network.
        _ if length > size_of::<i32>() => return Ok(Outcome::Return(0)),
        _ => length,
    };
    let value = call.thread.read(value_at, length)?;
    // The simulated network has IPv6 even if the kernel does not.
    if !(option == IPV6_ONLY && socket.is_ipv6) {
        sys::set_option(&real_twin(socket)?, option, &value)?;
    }
    socket.options.insert(option, value);
    Ok(if TIME_OUTS.contains(&option) { Outcome::Pass } else { Outcome::Return(0) })
}

fn get_option(world: &mut World, call: &Call, id: SocketId) -> Handled {
    let ([_, level, option, value_at, length_at, _], socket) = (call.args(), &mut world.network.sockets[id]);
    let option = (level as i32, option as i32);
    let room = usize::try_from(call.thread.read_int(length_at)?).map_err(|_| Errno::EINVAL)?.min(VALUE_MAX);
    let number = match option {
        (libc::SOL_SOCKET, libc::SO_ERROR) => Some(socket.error.take().map_or(0, |errno| errno as i32)),
        (libc::SOL_SOCKET, libc::SO_DOMAIN) if socket.is_ipv6 => Some(libc::AF_INET6),
        (libc::SOL_SOCKET, libc::SO_ACCEPTCONN) => Some(matches!(socket.stage, Stage::Listening(_)).into()),
        IPV6_ONLY if socket.is_ipv6 => Some(socket.has(option.0, option.1).into()),
        (libc::IPPROTO_TCP, libc::TCP_MAXSEG) if socket.stage == Stage::Connected => Some(SEGMENT_BYTES),
        _ => None,
    };
    let mut value = match number {
        Some(number) => number.to_ne_bytes().to_vec(),
        None => sys::get_option(&real_twin(socket)?, option, room)?,
    };
    if option == (libc::IPPROTO_TCP, libc::TCP_INFO) {
        value.iter_mut().zip(info(socket).chain(std::iter::repeat(0))).for_each(|(byte, own)| *byte = own);
    }
    write_sized(call.thread, [value_at, length_at], &value).map(|()| Outcome::Return(0))
}

/// The first bytes of `struct tcp_info`: the state, the segment sizes and the round-trip time. Other fields are zero.
fn info(socket: &Socket) -> impl Iterator<Item = u8> {
    let mut words = [0; 18];
    // The states of linux/tcp_states.h.
    words[0] = match socket.stage {
        Stage::Connected if socket.has_received_fin => 8,
        Stage::Connected => 1,
        Stage::Connecting(_) => 2,
        Stage::Listening(_) => 10,
        Stage::New | Stage::Closed => 7,
    };
    if socket.stage == Stage::Connected {
        (words[4], words[5], words[17]) = (SEGMENT_BYTES, SEGMENT_BYTES, ROUND_TRIP_US);
    }
    words.into_iter().flat_map(i32::to_ne_bytes)
}
