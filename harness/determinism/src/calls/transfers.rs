//! Reads and writes.
//!
//! A blocking call that must transfer all of its bytes is executed in steps that do not block. After each step the
//! thread repeats the call, and the supervisor points it at the remaining bytes.

use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc::{self, user_regs_struct};
use nix::poll::PollFlags;
use nix::sys::socket::{MsgFlags, SockType, getsockopt, recv, sockopt};
use nix::unistd::{Whence, lseek};

use super::buffers::buffers_of;
use super::descriptors::{is_detached, kind_of, open_file, progress_of, wait_for};
use super::{
    Entry, Handled, Interruption, Next, Outcome, Then, Wait, entries, notifiers, refuse, restarted, sockets,
};
use crate::state::{Call, Progress, World};
use crate::tracee::{Descriptor, Tid};
use crate::{statistics, sys};

/// The most bytes that one call receives from a random device.
const RANDOM_MAX: u64 = 1 << 25;

/// The most bytes that the supervisor itself reads or writes at a time. They fit a socket's buffer.
const PART_MAX: u64 = 1 << 16;

/// The interval at which a read with `MSG_PEEK` and `MSG_WAITALL` looks for more bytes.
const PEEK_EVERY_NS: u64 = 100_000;

pub(super) const CALLS: &[Entry] = entries! {
    SYS_read | SYS_readv | SYS_recvfrom | SYS_recvmsg | SYS_recvmmsg => read,
    SYS_pread64 | SYS_preadv | SYS_preadv2 => |world, call| match kind_of(world, call)? {
        Descriptor::Random => fill_randomly(world, call, &Buffers::of(call)?),
        _ => transfer_at_offset(world, call),
    },
    SYS_pwritev2 => transfer_at_offset,
    SYS_write | SYS_writev | SYS_sendto | SYS_sendmsg | SYS_sendmmsg | SYS_sendfile => write,
    SYS_getrandom => |world, call| fill_randomly(world, call, &Buffers(vec![[call.args()[0], call.args()[1]]])),
};

/// The files of a run are in memory, which refuses `RWF_NOWAIT`. A disk may always reply that the call would wait.
fn transfer_at_offset(world: &mut World, call: &Call) -> Handled {
    let has_flags = [libc::SYS_preadv2, libc::SYS_pwritev2].contains(&call.number());
    let must_not_wait = has_flags && call.args()[5] & libc::RWF_NOWAIT as u64 != 0;
    if must_not_wait && matches!(kind_of(world, call)?, Descriptor::File) {
        return Err(Errno::EAGAIN);
    }
    Ok(Outcome::Pass)
}

/// The address and the length of each buffer of a call.
struct Buffers(Vec<[u64; 2]>);

impl Buffers {
    /// Calls with several messages have none, because they may end after any message.
    fn of(call: &Call) -> nix::Result<Buffers> {
        Ok(Buffers(match call.number() {
            libc::SYS_recvmmsg | libc::SYS_sendmmsg => Vec::new(),
            libc::SYS_sendfile => vec![[0, call.args()[3]]],
            number => buffers_of(number, call.args(), |address, length| call.thread.read(address, length))?,
        }))
    }

    fn total(&self) -> u64 {
        self.0.iter().fold(0, |total, [_, length]| total.saturating_add(*length))
    }

    /// The rest of the buffer that holds the byte after the first `done`.
    fn rest(&self, mut done: u64) -> Option<[u64; 2]> {
        self.0.iter().find_map(|&[address, length]| {
            let rest = (done < length).then(|| [address.wrapping_add(done), length - done]);
            done = done.saturating_sub(length);
            rest
        })
    }

    /// Copies bytes into the buffers, after the first `done`.
    fn fill(&self, thread: Tid, mut done: u64, mut bytes: &[u8]) -> nix::Result<()> {
        while let Some([address, length]) = self.rest(done).filter(|_| !bytes.is_empty()) {
            let (part, later) = bytes.split_at(bytes.len().min(length as usize));
            thread.write(address, part)?;
            (done, bytes) = (done + part.len() as u64, later);
        }
        Ok(())
    }
}

fn fill_randomly(world: &mut World, call: &Call, buffers: &Buffers) -> Handled {
    let bytes = world.random_bytes(call.thread, buffers.total().min(RANDOM_MAX) as usize);
    buffers.fill(call.thread, 0, &bytes).map(|()| Outcome::Return(bytes.len() as i64))
}

/// Performs a read as if the file had these contents.
fn read_instead(call: &Call, file: &OwnedFd, contents: &[u8]) -> Handled {
    let rest = contents.get(lseek(file, 0, Whence::SeekCur)? as usize..).unwrap_or_default();
    let buffers = Buffers::of(call)?;
    let length = buffers.total().min(rest.len() as u64) as i64;
    buffers.fill(call.thread, 0, rest)?;
    lseek(file, length, Whence::SeekCur).map(|_| Outcome::Return(length))
}

/// The `MSG_` flags of a call. `None` if the call is not one of those for sockets.
fn message_flags(call: &Call) -> Option<i32> {
    match call.number() {
        libc::SYS_recvmsg | libc::SYS_sendmsg => Some(call.args()[2] as i32),
        libc::SYS_recvfrom | libc::SYS_sendto | libc::SYS_recvmmsg | libc::SYS_sendmmsg => {
            Some(call.args()[3] as i32)
        }
        _ => None,
    }
}

fn has_flag(call: &Call, flags: i32) -> bool {
    message_flags(call).is_some_and(|all| all & flags != 0)
}

/// The number of bytes that can be read from a socket, up to `most`.
fn available(socket: &OwnedFd, most: u64) -> u64 {
    let flags = MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT;
    recv(socket.as_raw_fd(), &mut vec![0; most as usize], flags).unwrap_or_default() as u64
}

/// Ends a call with an error, or with the number of bytes that it has transferred, if there are any.
fn fail(call: &Call, error: impl FnOnce() -> Errno) -> Handled {
    match &call.progress {
        Some(Progress { done: done @ 1.., .. }) => Ok(Outcome::Return(*done as i64)),
        _ => Err(error()),
    }
}

/// Whether an error is that of a connection that was reset or refused. The next read or write reports and clears it.
fn is_pending(error: Option<Errno>) -> bool {
    error.is_some_and(|errno| errno != Errno::EPIPE)
}

fn read(world: &mut World, call: &Call) -> Handled {
    let kind = kind_of(world, call)?;
    match kind {
        Descriptor::Random if message_flags(call).is_none() => {
            return fill_randomly(world, call, &Buffers::of(call)?);
        }
        Descriptor::Statistics(file)
            if message_flags(call).is_none() && !world.process_of(call.thread).is_squall =>
        {
            return read_instead(call, &progress_of(world, call, kind)?.file, file.text().as_bytes());
        }
        Descriptor::Mounts if message_flags(call).is_none() && !world.process_of(call.thread).is_squall => {
            let file = &progress_of(world, call, kind)?.file;
            return read_instead(call, file, &statistics::padded_mounts(file)?);
        }
        Descriptor::Socket(inode) if world.notifiers.contains_key(&inode) => {
            return notifiers::read(world, call, inode);
        }
        _ => {}
    }
    if let Some(id) = sockets::find(world, kind) {
        if world.network.sockets[id].is_unconnected() {
            return Err(Errno::ENOTCONN);
        }
        if is_pending(world.network.sockets[id].error)
            && available(&progress_of(world, call, kind)?.file, 1) == 0
        {
            return fail(call, || world.network.sockets[id].error.take().unwrap_or(Errno::ECONNRESET));
        }
    }
    transfer(world, call, kind, PollFlags::POLLIN)
}

fn write(world: &mut World, call: &Call) -> Handled {
    // The process that reads the controller's output is not supervised, so let the write block in real time.
    if call.args()[0] <= 2 && world.threads[&call.thread].process == world.controller {
        return Ok(Outcome::Pass);
    }
    let kind = kind_of(world, call)?;
    if let Some(id) = sockets::find(world, kind) {
        let socket = &mut world.network.sockets[id];
        if socket.is_unconnected() {
            return Err(Errno::EPIPE);
        } else if is_pending(socket.error) {
            return fail(call, || socket.error.take().unwrap_or(Errno::ECONNRESET));
        } else if has_flag(call, libc::MSG_OOB) {
            return refuse(world, call, "urgent data (MSG_OOB)", Errno::EOPNOTSUPP);
        }
        world.network.note_write(id);
    }
    transfer(world, call, kind, PollFlags::POLLOUT)
}

/// Handles a read if `events` is `POLLIN`, and a write if it is `POLLOUT`.
fn transfer(world: &mut World, call: &Call, kind: Descriptor, events: PollFlags) -> Handled {
    let (is_read, is_tcp) = (events == PollFlags::POLLIN, sockets::find(world, kind).is_some());
    let never_blocks = match kind {
        Descriptor::File | Descriptor::Random | Descriptor::Statistics(_) | Descriptor::Mounts => true,
        Descriptor::Pollable(_) => message_flags(call).is_some(),
        Descriptor::Socket(_) => has_flag(call, libc::MSG_DONTWAIT | libc::MSG_ERRQUEUE | libc::MSG_OOB),
    };
    if never_blocks || open_file(world, call).is_some_and(|it| it.never_blocks) {
        return Ok(execute(call, is_tcp));
    }
    let progress = progress_of(world, call, kind)?;
    let flags = OFlag::from_bits_retain(fcntl(&progress.file, FcntlArg::F_GETFL)?);
    if let Some(open) = open_file(world, call) {
        open.never_blocks = flags.contains(OFlag::O_NONBLOCK);
    }
    let wrong_mode = if is_read { OFlag::O_WRONLY } else { OFlag::O_RDONLY };
    if call.progress.is_none()
        && (flags.contains(OFlag::O_NONBLOCK) || flags & OFlag::O_ACCMODE == wrong_mode)
    {
        return Ok(execute(call, is_tcp));
    }
    // The kernel rejects invalid buffers, and transfers no bytes, without blocking.
    let buffers = Buffers::of(call).ok().filter(|it| it.total() > 0 || message_flags(call).is_some());
    let Some(buffers) = buffers else { return Ok(Outcome::Pass) };
    match wait_for(world, call, &progress, events) {
        Ok(None) => {}
        Ok(Some(wait)) => return Ok(Outcome::Wait(wait)),
        Err(errno) => return fail(call, || errno),
    }
    let is_stream = || getsockopt(&progress.file, sockopt::SockType) == Ok(SockType::Stream);
    let mut is_whole = !is_read || has_flag(call, libc::MSG_WAITALL) && is_stream();
    if is_whole && has_flag(call, libc::MSG_PEEK) {
        let wanted = buffers.total().min(PART_MAX);
        if available(&progress.file, wanted) < wanted && sys::poll(&*progress.file, libc::POLLRDHUP) == 0 {
            let (until_ns, interruption) = (Some(world.now_ns + PEEK_EVERY_NS), Interruption::Restartable);
            return Ok(Outcome::Wait(Wait { until_ns, interruption, ..Wait::default() }));
        }
        is_whole = false;
    }
    let transfer = Transfer { progress, flags, buffers, is_read, is_whole };
    // A pipe or a socket that is writable has room for this many bytes.
    let is_small = !is_read && (1..=libc::PIPE_BUF as u64).contains(&transfer.buffers.total());
    if is_detached(world, call) {
        transfer.by_supervisor(world, call)
    } else if transfer.progress.done == 0
        && (is_small || is_read && !has_flag(call, libc::MSG_WAITALL))
        && call.number() != libc::SYS_recvmmsg
    {
        Ok(execute(call, is_tcp))
    } else {
        transfer.step(call, is_tcp)
    }
}

/// A TCP socket ignores the address of a message and returns none, but the Unix socket that stands for it does not.
/// This is the length of the address that a call must see when it returns, and the place of that length.
#[derive(Clone, Copy)]
struct HiddenAddress(u64, u32);

impl HiddenAddress {
    /// Hides a call's address from the kernel. `None` if the call has none.
    fn hide(call: &Call, registers: &mut user_regs_struct) -> Option<HiddenAddress> {
        let [_, header, _, _, address, length_at] = call.args();
        match call.number() {
            libc::SYS_sendto | libc::SYS_recvfrom if address != 0 => {
                (registers.r8, registers.r9) = (0, 0);
                Some(HiddenAddress(if call.number() == libc::SYS_recvfrom { length_at } else { 0 }, 0))
            }
            libc::SYS_sendmsg | libc::SYS_recvmsg => {
                let [_, length] = call.thread.read_words(header).ok().filter(|[name, _]| *name != 0)?;
                call.thread.write(header + 8, &[0; 4]).ok()?;
                Some(HiddenAddress(
                    header + 8,
                    if call.number() == libc::SYS_sendmsg { length as u32 } else { 0 },
                ))
            }
            _ => None,
        }
    }

    fn restore(self, thread: Tid) {
        // This fails only for the null address, which stands for no length.
        let _ = thread.write(self.0, &self.1.to_ne_bytes());
    }
}

/// Has the kernel execute a call that will not block.
fn execute(call: &Call, is_tcp: bool) -> Outcome {
    let (entry, mut registers) = (call.registers, call.registers);
    let Some(hidden) = is_tcp.then(|| HiddenAddress::hide(call, &mut registers)).flatten() else {
        return Outcome::Pass;
    };
    let finish = move |_: &mut World, thread: Tid, returned: user_regs_struct| {
        hidden.restore(thread);
        thread.set_registers(user_regs_struct { rax: returned.rax, ..entry });
        Next::Resume
    };
    Outcome::Execute(registers.into(), Then::new(finish))
}

/// A blocking read or write whose file is ready.
struct Transfer {
    progress: Progress,
    /// The flags of the file.
    flags: OFlag,
    buffers: Buffers,
    is_read: bool,
    /// Whether the call goes on until it has transferred all of its bytes.
    is_whole: bool,
}

impl Transfer {
    fn set_blocking(&self, blocks: bool) -> nix::Result<()> {
        let flags = if blocks { self.flags } else { self.flags | OFlag::O_NONBLOCK };
        fcntl(&self.progress.file, FcntlArg::F_SETFL(flags)).map(drop)
    }

    /// Adds the result of a step. Returns the result of the call, or `None` if the call goes on.
    fn add(&mut self, result: i64) -> Option<i64> {
        self.progress.done += result.max(0) as u64;
        let goes_on = result > 0 && self.is_whole && self.progress.done < self.buffers.total();
        let result_of_call = if self.progress.done > 0 { self.progress.done as i64 } else { result };
        (!goes_on).then_some(result_of_call)
    }

    /// Has the kernel transfer as many of the remaining bytes as it can without blocking.
    fn step(mut self, call: &Call, is_tcp: bool) -> Handled {
        let (entry, mut registers, mut hidden) = (call.registers, call.registers, None);
        match self.buffers.rest(self.progress.done).filter(|_| self.progress.done > 0) {
            None => hidden = is_tcp.then(|| HiddenAddress::hide(call, &mut registers)).flatten(),
            // The kernel has advanced the position in the source file.
            Some([_, length]) if call.number() == libc::SYS_sendfile => registers.r10 = length,
            Some([rsi, rdx]) => {
                let number = match message_flags(call) {
                    Some(_) if self.is_read => libc::SYS_recvfrom,
                    Some(_) => libc::SYS_sendto,
                    None => libc::SYS_write,
                };
                let (orig_rax, r10) = (number as u64, message_flags(call).unwrap_or(0) as u64);
                registers = user_regs_struct { orig_rax, rsi, rdx, r10, r8: 0, r9: 0, ..entry };
            }
        }
        self.set_blocking(false)?;
        let finish = move |world: &mut World, thread: Tid, returned: user_regs_struct| {
            let _ = self.set_blocking(true);
            hidden.into_iter().for_each(|hidden| hidden.restore(thread));
            let is_signalled = || Some(thread.signals()).is_some_and(|it| it.interrupts(it.blocked));
            let result = self.add(returned.rax as i64).or_else(|| {
                (world.thread(thread).may_be_signalled && is_signalled()).then_some(self.progress.done as i64)
            });
            match result {
                Some(result) => thread.set_registers(user_regs_struct { rax: result as u64, ..entry }),
                None => {
                    world.thread(thread).continued = Some(self.progress);
                    thread.set_registers(restarted(entry));
                }
            }
            Next::Resume
        };
        Ok(Outcome::Execute(registers.into(), Then::new(finish)))
    }

    /// Transfers bytes through the supervisor's copy of a descriptor that the program has closed.
    fn by_supervisor(mut self, world: &World, call: &Call) -> Handled {
        let (file, done) = (self.progress.file.clone(), self.progress.done);
        let rest = self.buffers.rest(done).filter(|_| call.number() != libc::SYS_sendfile);
        let Some([address, length]) = rest else { return fail(call, || Errno::EBADF) };
        self.set_blocking(false)?;
        let moved = if self.is_read {
            let mut bytes = vec![0; (self.buffers.total() - done).min(PART_MAX) as usize];
            let read = match message_flags(call) {
                Some(flags) => recv(file.as_raw_fd(), &mut bytes, MsgFlags::from_bits_retain(flags)),
                None => nix::unistd::read(&file, &mut bytes),
            };
            read.and_then(|read| {
                self.buffers.fill(call.thread, done, &bytes[..read.min(bytes.len())]).map(|()| read)
            })
        } else {
            let bytes = call.thread.read(address, length.min(PART_MAX) as usize);
            bytes.and_then(|bytes| nix::unistd::write(&file, &bytes))
        };
        self.set_blocking(true)?;
        // Such a call returns no address.
        HiddenAddress::hide(call, &mut call.registers.clone())
            .into_iter()
            .for_each(|it| it.restore(call.thread));
        Ok(match self.add(moved.map_or_else(|errno| -(errno as i64), |moved| moved as i64)) {
            Some(result) => Outcome::Return(result),
            None => Outcome::Wait(Wait {
                until_ns: Some(world.now_ns),
                interruption: Interruption::Returns(self.progress.done),
                progress: Some(self.progress),
                ..Wait::default()
            }),
        })
    }
}
