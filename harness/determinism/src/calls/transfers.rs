//! Reads and writes.

use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc::{self, user_regs_struct};
use nix::poll::PollFlags;
use nix::sys::socket::{MsgFlags, recv};

use super::descriptors::{blocks, copy, wait_for};
use super::{Entry, Handled, Interruption, Next, Outcome, Then, Wait, entries, notifiers, restarted};
use crate::state::{Call, PartialWrite, World};
use crate::sys;
use crate::tracee::{Descriptor, Tid};

/// The most bytes that one call receives from a random device.
const RANDOM_MAX: u64 = 1 << 20;

/// A read with `MSG_WAITALL` waits for at most this many bytes (they fit a socket's buffer), polling every
/// `WAIT_ALL_NS`.
const WAIT_ALL_MAX: u64 = 1 << 16;
const WAIT_ALL_NS: u64 = 100_000;

pub(super) const CALLS: &[Entry] = entries! {
    SYS_read | SYS_readv | SYS_recvfrom | SYS_recvmsg | SYS_recvmmsg => read,
    SYS_write | SYS_writev | SYS_sendto | SYS_sendmsg | SYS_sendmmsg | SYS_sendfile => write,
    SYS_getrandom => |world, call| fill_randomly(world, call, call.args()[0], call.args()[1]),
};

fn fill_randomly(world: &mut World, call: &Call, address: u64, length: u64) -> Handled {
    let bytes = world.thread(call.thread).random.take(length.min(RANDOM_MAX) as usize);
    call.thread.write(address, &bytes)?;
    Ok(Outcome::Return(bytes.len() as i64))
}

/// The `MSG_` flags of a call.
fn message_flags(call: &Call) -> i32 {
    match call.number() {
        libc::SYS_recvmsg | libc::SYS_sendmsg => call.args()[2] as i32,
        libc::SYS_recvfrom | libc::SYS_sendto | libc::SYS_recvmmsg | libc::SYS_sendmmsg => {
            call.args()[3] as i32
        }
        _ => 0,
    }
}

/// A copy of a call's descriptor, if the call can block on it.
fn blocking_descriptor(world: &mut World, call: &Call, kind: Descriptor) -> nix::Result<Option<OwnedFd>> {
    if matches!(kind, Descriptor::File | Descriptor::Random) || message_flags(call) & libc::MSG_DONTWAIT != 0
    {
        return Ok(None);
    }
    let descriptor = copy(world, call.thread, call.args()[0] as i32)?;
    Ok(blocks(&descriptor)?.then_some(descriptor))
}

/// The pending error of a connection that was reset or refused. The next read or write reports and clears it.
fn pending_error(world: &mut World, kind: Descriptor) -> Option<&mut Option<Errno>> {
    let Descriptor::Socket(inode) = kind else { return None };
    let id = world.network.find(inode)?;
    Some(&mut world.network.sockets[id].error)
        .filter(|error| error.is_some_and(|errno| errno != Errno::EPIPE))
}

/// The number of bytes that can be read from a socket, up to `most`.
fn available(socket: &OwnedFd, most: u64) -> u64 {
    let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
    recv(socket.as_raw_fd(), &mut vec![0; most as usize], flags).unwrap_or_default() as u64
}

fn read(world: &mut World, call: &Call) -> Handled {
    let [number, address, length, ..] = call.args();
    let kind = call.thread.descriptor(number as i32)?;
    match kind {
        Descriptor::Random if call.number() == libc::SYS_read => {
            return fill_randomly(world, call, address, length);
        }
        Descriptor::Socket(inode) if world.notifiers.contains_key(&inode) => {
            return notifiers::read(world, call, inode);
        }
        _ => {}
    }
    if pending_error(world, kind).is_some() && available(&copy(world, call.thread, number as i32)?, 1) == 0 {
        return Err(pending_error(world, kind).and_then(Option::take).unwrap_or(Errno::ECONNRESET));
    }
    let Some(descriptor) = blocking_descriptor(world, call, kind)? else { return Ok(Outcome::Pass) };
    if call.number() == libc::SYS_recvfrom && message_flags(call) & libc::MSG_WAITALL != 0 {
        let (wanted, has_ended) = (length.min(WAIT_ALL_MAX), sys::poll(&descriptor, libc::POLLRDHUP) != 0);
        match available(&descriptor, wanted) {
            0 => {}
            there if there < wanted && !has_ended => {
                let (until_ns, interruption) = (Some(world.now_ns + WAIT_ALL_NS), Interruption::Restartable);
                return Ok(Outcome::Wait(Wait { until_ns, interruption, ..Wait::default() }));
            }
            _ => return without_blocking(call.registers, descriptor, |_, _, _| Next::Resume),
        }
    }
    Ok(wait_for(world, call, descriptor, PollFlags::POLLIN)?.map_or(Outcome::Pass, Outcome::Wait))
}

/// Executes a call with these registers while its descriptor is set not to block.
fn without_blocking(
    registers: user_regs_struct,
    descriptor: OwnedFd,
    finish: impl FnOnce(&mut World, Tid, user_regs_struct) -> Next + 'static,
) -> Handled {
    let flags = OFlag::from_bits_retain(fcntl(&descriptor, FcntlArg::F_GETFL)?);
    fcntl(&descriptor, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
    let restore = move |world: &mut World, thread, returned| {
        let _ = fcntl(&descriptor, FcntlArg::F_SETFL(flags));
        finish(world, thread, returned)
    };
    Ok(Outcome::Execute(registers.into(), Then::new(restore)))
}

fn write(world: &mut World, call: &Call) -> Handled {
    let ([number, address, length, ..], entry) = (call.args(), call.registers);
    // The process that reads the controller's output is not supervised, so let the write block in real time.
    if number <= 2 && world.threads[&call.thread].process == world.controller {
        return Ok(Outcome::Pass);
    }
    let is_same = |partial: &mut PartialWrite| (partial.address, partial.length) == (address, length);
    let partial = world.thread(call.thread).partial_write.take_if(is_same);
    let written = partial.map_or(0, |partial| partial.written);
    let kind = call.thread.descriptor(number as i32)?;
    if let Some(error) = pending_error(world, kind) {
        return error.take_if(|_| written == 0).map_or(Ok(Outcome::Return(written as i64)), Err);
    }
    let Some(descriptor) = blocking_descriptor(world, call, kind)? else {
        return Ok(if written > 0 { Outcome::Return(written as i64) } else { Outcome::Pass });
    };
    let own = descriptor.try_clone().map_err(|_| Errno::ENFILE)?;
    match (wait_for(world, call, descriptor, PollFlags::POLLOUT), written) {
        (Ok(None), _) => {}
        (Ok(Some(wait)), 0) => return Ok(Outcome::Wait(wait)),
        (Ok(Some(wait)), _) => {
            world.thread(call.thread).partial_write = partial;
            return Ok(Outcome::Wait(Wait { interruption: Interruption::None, ..wait }));
        }
        (Err(errno), 0) => return Err(errno),
        (Err(_), _) => return Ok(Outcome::Return(written as i64)),
    }
    if ![libc::SYS_write, libc::SYS_sendto].contains(&call.number()) {
        // A write of several buffers returns a partial count instead of blocking midway, as it would after a signal.
        return without_blocking(entry, own, |_, _, _| Next::Resume);
    } else if length <= libc::PIPE_BUF as u64 {
        return Ok(Outcome::Pass);
    }
    let finish = move |world: &mut World, thread: Tid, returned: user_regs_struct| {
        let more = u64::try_from(returned.rax as i64).unwrap_or_default();
        if more > 0 && written + more < length {
            world.thread(thread).partial_write =
                Some(PartialWrite { address, length, written: written + more });
            thread.set_registers(restarted(entry));
        } else {
            let rax = if written > 0 { written + more } else { returned.rax };
            thread.set_registers(user_regs_struct { rax, ..entry });
        }
        Next::Resume
    };
    without_blocking(user_regs_struct { rsi: address + written, rdx: length - written, ..entry }, own, finish)
}
