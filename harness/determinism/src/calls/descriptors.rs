//! Waits for descriptors: `poll`, `select` and `epoll_wait`.

use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{self, user_regs_struct};
use nix::poll::PollFlags;
use nix::sys::epoll::EpollFlags;
use nix::sys::socket::{MsgFlags, getsockopt, recv, sockopt};
use nix::sys::time::TimeValLike as _;

use super::time::{deadline, read_time, split};
use super::{Entry, Handled, Interruption, Next, Outcome, Then, Wait, entries, unsupported};
use crate::open_files::OpenFile;
use crate::state::{Call, Progress, World};
use crate::sys;
use crate::tracee::{Descriptor, Tid};

/// The most descriptors that one call can wait for.
const DESCRIPTORS_MAX: u64 = 1 << 20;

/// The flags that sockets, timerfds and signalfds all take at their creation, with the same values.
pub(super) const CREATION_FLAGS: u64 = (libc::O_NONBLOCK | libc::O_CLOEXEC) as u64;

pub(super) const CALLS: &[Entry] = entries! {
    SYS_poll | SYS_ppoll => poll,
    SYS_select | SYS_pselect6 => select,
    SYS_epoll_wait | SYS_epoll_pwait | SYS_epoll_pwait2 => epoll_wait,
    SYS_io_uring_setup => |world, call| unsupported(world, call, "io_uring"),
    SYS_io_setup => |world, call| unsupported(world, call, "asynchronous I/O (io_setup)"),
};

pub(super) fn copy(world: &mut World, thread: Tid, number: i32) -> nix::Result<OwnedFd> {
    sys::copy_descriptor(&world.process_of(thread).pidfd, number)
}

/// The kind of the file on which a call acts: that of its first argument when it began.
pub(super) fn kind_of(world: &mut World, call: &Call) -> nix::Result<Descriptor> {
    let current = || world.open_files.kind(call.thread, call.args()[0] as i32);
    call.progress.as_ref().map_or_else(current, |it| Ok(it.kind))
}

/// The cached facts about the file of a call that has not waited yet. Call [`kind_of`] first.
pub(super) fn open_file<'a>(world: &'a mut World, call: &Call) -> Option<&'a mut OpenFile> {
    world.open_files.get(call.thread, call.args()[0] as i32).filter(|_| call.progress.is_none())
}

/// The file on which a call acts, and the call's progress. `kind` is the result of [`kind_of`].
pub(super) fn progress_of(world: &mut World, call: &Call, kind: Descriptor) -> nix::Result<Progress> {
    match &call.progress {
        Some(progress) => Ok(progress.clone()),
        None => Ok(Progress { file: copy(world, call.thread, call.args()[0] as i32)?.into(), kind, done: 0 }),
    }
}

/// Whether the descriptor of a call was closed while the call waited. Its number may now be that of another file.
pub(super) fn is_detached(world: &mut World, call: &Call) -> bool {
    call.progress
        .as_ref()
        .is_some_and(|it| world.open_files.kind(call.thread, call.args()[0] as i32) != Ok(it.kind))
}

/// Replaces a call that creates a descriptor by one that creates a Unix socket, and passes a copy of that to `adopt`.
pub(super) fn create_stand_in(
    call: &Call,
    flags: u64,
    adopt: impl FnOnce(&mut World, Tid, &OwnedFd) -> nix::Result<()> + 'static,
) -> Outcome {
    let entry = call.registers;
    let finish = move |world: &mut World, thread: Tid, returned: user_regs_struct| {
        let adopted = |number| copy(world, thread, number).and_then(|theirs| adopt(world, thread, &theirs));
        let rax = match Some(returned.rax as i32).filter(|&number| number >= 0).map(adopted) {
            Some(Err(errno)) => -(errno as i64) as u64,
            _ => returned.rax,
        };
        thread.set_registers(user_regs_struct { rax, ..entry });
        Next::Resume
    };
    Outcome::Execute(stand_in_registers(entry, flags).into(), Then::new(finish))
}

/// The registers of a call that creates a Unix socket.
pub(super) fn stand_in_registers(entry: user_regs_struct, flags: u64) -> user_regs_struct {
    let (orig_rax, rdi) = (libc::SYS_socket as u64, libc::AF_UNIX as u64);
    let rsi = libc::SOCK_STREAM as u64 | flags & CREATION_FLAGS;
    user_regs_struct { orig_rax, rdi, rsi, rdx: 0, ..entry }
}

/// Discards the bytes that the supervisor wrote to make a program's substitute Unix socket readable.
pub(super) fn drain(theirs: &OwnedFd) {
    while recv(theirs.as_raw_fd(), &mut [0; 1024], MsgFlags::MSG_DONTWAIT).is_ok_and(|length| length > 0) {}
}

pub(super) fn blocks(descriptor: &OwnedFd) -> nix::Result<bool> {
    Ok(fcntl(descriptor, FcntlArg::F_GETFL)? & libc::O_NONBLOCK == 0)
}

/// Polls a descriptor without blocking. Returns which of `events` are ready, plus any error or hang-up.
pub(super) fn ready(descriptor: &OwnedFd, events: PollFlags) -> PollFlags {
    PollFlags::from_bits_retain(sys::poll(descriptor, events.bits()))
}

/// Describes how a blocking call must wait for a descriptor. `None` if the descriptor is already ready.
///
/// # Errors
/// EAGAIN once the socket's own time-out has passed.
pub(super) fn wait_for(
    world: &World,
    call: &Call,
    progress: &Progress,
    events: PollFlags,
) -> nix::Result<Option<Wait>> {
    let descriptor = progress.file.clone();
    if !ready(&descriptor, events).is_empty() {
        return Ok(None);
    }
    let timeout = match events {
        PollFlags::POLLIN => getsockopt(&descriptor, sockopt::ReceiveTimeout),
        _ => getsockopt(&descriptor, sockopt::SendTimeout),
    };
    let timeout_ns = timeout.map_or(0, |timeout| timeout.num_microseconds() as u64).saturating_mul(1_000);
    let (until_ns, is_over) = deadline(world, call, (timeout_ns > 0).then_some(timeout_ns));
    if is_over {
        return Err(Errno::EAGAIN);
    }
    // The interruption is emulated, because the kernel cannot execute every call on a substitute Unix socket.
    let interruption = match (progress.done, until_ns) {
        (0, None) => Interruption::Restartable,
        (0, Some(_)) => Interruption::Fails { remaining_at: 0 },
        (done, _) => Interruption::Returns(done),
    };
    let (descriptors, progress) = (vec![(descriptor, for_epoll(events))], Some(progress.clone()));
    Ok(Some(Wait { until_ns, descriptors, progress, interruption, ..Wait::default() }))
}

/// Converts `poll` flags to `epoll` flags, which have the same numeric values.
fn for_epoll(events: PollFlags) -> EpollFlags {
    EpollFlags::from_bits_retain(i32::from(events.bits() as u16))
}

/// Polls a thread's descriptors. Returns the ready events of each, and a [`Wait`] that ends when any becomes ready.
fn poll_all(world: &mut World, thread: Tid, asked: &[(i32, PollFlags)]) -> (Vec<PollFlags>, Wait) {
    let mut wait = Wait::default();
    let mut poll_one = |&(number, events): &(i32, PollFlags)| match world.open_files.kind(thread, number) {
        _ if number < 0 => PollFlags::empty(),
        Ok(Descriptor::File | Descriptor::Random | Descriptor::Statistics(_) | Descriptor::Mounts) => {
            events & (PollFlags::POLLIN | PollFlags::POLLOUT)
        }
        Ok(_) => copy(world, thread, number).map_or(PollFlags::POLLNVAL, |descriptor| {
            let happened = ready(&descriptor, events);
            if happened.is_empty() {
                wait.descriptors.push((descriptor.into(), for_epoll(events)));
            }
            happened
        }),
        Err(_) => PollFlags::POLLNVAL,
    };
    (asked.iter().map(&mut poll_one).collect(), wait)
}

/// Converts a time-out from milliseconds to nanoseconds. A negative value means no time-out.
fn millis(timeout: u64) -> Option<u64> {
    u64::try_from(timeout as i32).ok().map(|ms| ms * 1_000_000)
}

fn read_mask(thread: Tid, address: u64) -> nix::Result<Option<u64>> {
    (address != 0).then(|| thread.read_words(address).map(|[mask]| mask)).transpose()
}

fn poll(world: &mut World, call: &Call) -> Handled {
    let ([address, count, timeout, mask_at, ..], thread) = (call.args(), call.thread);
    let (timeout_ns, mask) = match call.number() {
        libc::SYS_poll => (millis(timeout), None),
        _ => (read_time(thread, timeout, 1)?, read_mask(thread, mask_at)?),
    };
    if count > DESCRIPTORS_MAX {
        return Err(Errno::EINVAL);
    }
    // Each `pollfd` holds a descriptor in 4 bytes, the events asked for in 2, and the events found in 2.
    let mut bytes = thread.read(address, 8 * count as usize)?;
    let entries = bytes.as_chunks_mut::<8>().0;
    let parse = |&[a, b, c, d, e, f, ..]: &[u8; 8]| {
        (i32::from_ne_bytes([a, b, c, d]), PollFlags::from_bits_retain(i16::from_ne_bytes([e, f])))
    };
    let (found, wait) = poll_all(world, thread, &Vec::from_iter(entries.iter().map(parse)));
    let (ready, (until_ns, is_over)) =
        (found.iter().filter(|it| !it.is_empty()).count(), deadline(world, call, timeout_ns));
    if ready == 0 && !is_over {
        return Ok(Outcome::Wait(Wait { until_ns, mask, ..wait }));
    }
    entries
        .iter_mut()
        .zip(found)
        .for_each(|(entry, found)| entry[6..].copy_from_slice(&found.bits().to_ne_bytes()));
    thread.write(address, &bytes)?;
    Ok(Outcome::Return(ready as i64))
}

fn select(world: &mut World, call: &Call) -> Handled {
    const ASKED: [PollFlags; 3] = [PollFlags::POLLIN, PollFlags::POLLOUT, PollFlags::POLLPRI];
    const ALSO: [PollFlags; 3] =
        [PollFlags::POLLHUP.union(PollFlags::POLLERR), PollFlags::POLLERR, PollFlags::empty()];
    let ([count, reads, writes, exceptions, timeout_at, masks_at], thread) = (call.args(), call.thread);
    let (count, addresses) =
        (u64::from(count as u32).min(DESCRIPTORS_MAX) as usize, [reads, writes, exceptions]);
    let (unit_ns, mask) = match call.number() {
        libc::SYS_select => (1_000, None),
        _ => (1, read_mask(thread, read_mask(thread, masks_at)?.unwrap_or_default())?),
    };
    let length = 8 * count.div_ceil(64);
    let mut asked = Vec::new();
    for (set, address) in addresses.into_iter().enumerate().filter(|it| it.1 != 0) {
        let bits = thread.read(address, length)?;
        asked.extend(
            (0..count).filter(|number| bits[number / 8] >> (number % 8) & 1 == 1).map(|number| (set, number)),
        );
    }
    let polled = Vec::from_iter(asked.iter().map(|&(set, number)| (number as i32, ASKED[set])));
    let (found, wait) = poll_all(world, thread, &polled);
    if found.contains(&PollFlags::POLLNVAL) {
        return Err(Errno::EBADF);
    }
    let ready =
        asked.iter().zip(found).filter(|((set, _), found)| found.intersects(ASKED[*set] | ALSO[*set]));
    let ready = Vec::from_iter(ready.map(|(asked, _)| *asked));
    let (until_ns, is_over) = deadline(world, call, read_time(thread, timeout_at, unit_ns)?);
    if ready.is_empty() && !is_over {
        let interruption = Interruption::ByKernelWithRemainder { address: timeout_at, unit_ns };
        return Ok(Outcome::Wait(Wait { until_ns, mask, interruption, ..wait }));
    }
    for (set, address) in addresses.into_iter().enumerate().filter(|it| it.1 != 0) {
        let mut bits = vec![0; length];
        ready.iter().filter(|it| it.0 == set).for_each(|(_, number)| bits[number / 8] |= 1 << (number % 8));
        thread.write(address, &bits)?;
    }
    thread.write_words(
        timeout_at,
        &split(until_ns.unwrap_or_default().saturating_sub(world.now_ns), unit_ns),
    )?;
    Ok(Outcome::Return(ready.len() as i64))
}

fn epoll_wait(world: &mut World, call: &Call) -> Handled {
    let ([_, _, _, timeout, mask_at, _], thread) = (call.args(), call.thread);
    let (timeout_ns, mask) = match call.number() {
        libc::SYS_epoll_wait => (millis(timeout), None),
        libc::SYS_epoll_pwait => (millis(timeout), read_mask(thread, mask_at)?),
        _ => (read_time(thread, timeout, 1)?, read_mask(thread, mask_at)?),
    };
    if timeout_ns == Some(0) {
        return Ok(Outcome::Pass);
    }
    let kind @ Descriptor::Pollable(_) = kind_of(world, call)? else { return Err(Errno::EINVAL) };
    let progress = if let Some(file) = open_file(world, call).and_then(|open| open.epoll.clone()) {
        Progress { file, kind, done: 0 }
    } else {
        let progress = progress_of(world, call, kind)?;
        if let Some(open) = open_file(world, call) {
            open.epoll = Some(progress.file.clone());
        }
        progress
    };
    Ok(match deadline(world, call, timeout_ns) {
        _ if !ready(&progress.file, PollFlags::POLLIN).is_empty() => Outcome::Pass,
        (_, true) => Outcome::Return(0),
        (until_ns, false) => Outcome::Wait(Wait {
            until_ns,
            mask,
            descriptors: vec![(progress.file.clone(), EpollFlags::EPOLLIN)],
            progress: Some(progress),
            ..Wait::default()
        }),
    })
}
