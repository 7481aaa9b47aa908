//! The crate's only unsafe code: operations for which neither the standard library nor `nix` has a safe interface.

pub(crate) mod container;
#[cfg(target_arch = "x86_64")]
pub(crate) mod sdk_code;

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicI32, Ordering};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl, open};
use nix::libc;
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::sys::stat::Mode;
use nix::unistd::{ForkResult, Gid, Uid, fork, getegid, geteuid, getpid, getppid, read, setsid, write};

use crate::procfs::Process;

/// Forks a single-threaded process. With more threads it returns an error, because a lock that another thread holds
/// would stay locked in the child forever.
pub(crate) fn fork_single_threaded() -> io::Result<ForkResult> {
    let threads = Process::own().threads()?.len();
    if threads != 1 {
        return Err(io::Error::other(format!("cannot fork a process that has {threads} threads")));
    }
    // SAFETY: this is the only thread, so the child inherits no lock that another thread holds.
    Ok(unsafe { fork() }?)
}

/// The number of bytes in a pipe that have not been read. Either end may be asked.
pub(crate) fn unread_bytes(pipe: BorrowedFd<'_>) -> io::Result<usize> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: FIONREAD writes one int, to a variable that outlives the call.
    Errno::result(unsafe { libc::ioctl(pipe.as_raw_fd(), libc::FIONREAD, &raw mut bytes) })?;
    Ok(bytes as usize)
}

/// Ignores a signal.
pub(crate) fn ignore(signal: Signal) -> io::Result<()> {
    set_handler(signal, SigHandler::SigIgn)
}

/// Gives a signal its default action.
pub(crate) fn default(signal: Signal) -> io::Result<()> {
    set_handler(signal, SigHandler::SigDfl)
}

fn set_handler(signal: Signal, handler: SigHandler) -> io::Result<()> {
    let action = SigAction::new(handler, SaFlags::SA_RESTART, SigSet::empty());
    // SAFETY: the handler is `SIG_IGN`, `SIG_DFL`, or `note_signal`, which is async-signal-safe.
    unsafe { sigaction(signal, &action) }?;
    Ok(())
}

/// The signals that an agent handles.
pub(crate) const AGENT_SIGNALS: [Signal; 4] =
    [Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGINT];

static NOTES: AtomicI32 = AtomicI32::new(-1);

extern "C" fn note_signal(signal: libc::c_int) {
    let byte = signal as u8;
    // SAFETY: write(2) is async-signal-safe, the buffer is one live byte, and the descriptor is never closed. A full
    // pipe drops the byte, but then the bytes already in it wake the reader.
    unsafe {
        let errno = *libc::__errno_location();
        libc::write(NOTES.load(Ordering::Relaxed), std::ptr::from_ref(&byte).cast(), 1);
        *libc::__errno_location() = errno;
    }
}

/// Installs handlers that write each signal's number as one byte to the returned pipe. A signalfd would need the
/// signals blocked, and children would inherit that mask. Call this once per process. Both ends are non-blocking.
pub(crate) fn signals_as_bytes(signals: &[Signal]) -> io::Result<File> {
    let (reader, writer) = nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC | nix::fcntl::OFlag::O_NONBLOCK)?;
    NOTES.store(writer.into_raw_fd(), Ordering::Relaxed);
    for &signal in signals {
        set_handler(signal, SigHandler::Handler(note_signal))?;
    }
    Ok(File::from(reader))
}

/// Makes the child of `command` send its pid over the socket, as four bytes, and wait for one byte in reply before it
/// does anything else. The child is killed when the calling thread exits. This must be the command's first `pre_exec`
/// step, and the command must be spawned with all signals blocked.
pub(crate) fn announce(command: &mut Command, socket: OwnedFd) {
    let parent = getpid();
    // SAFETY: the closure makes system calls and touches no memory but its own.
    unsafe {
        command.pre_exec(move || {
            prctl::set_pdeathsig(Signal::SIGKILL)?;
            let pid = match getppid().as_raw() {
                // The child is in another pid namespace, but still has its parent's `/proc`.
                0 => {
                    let mut digits = [0_u8; 16];
                    Errno::result(libc::readlink(c"/proc/self".as_ptr(), digits.as_mut_ptr().cast(), 15))?;
                    libc::atoi(digits.as_ptr().cast())
                }
                found if found == parent.as_raw() => getpid().as_raw(),
                _ => return Err(Errno::ESRCH.into()),
            };
            write(&socket, &pid.to_ne_bytes())?;
            loop {
                match read(&socket, &mut [0]) {
                    Ok(1) => return Ok(()),
                    Ok(_) => return Err(Errno::EPIPE.into()),
                    Err(Errno::EINTR) => {}
                    Err(errno) => return Err(errno.into()),
                }
            }
        });
    }
}

/// Makes the child of `command` the leader of a new session, with no signal blocked and the agent's handlers reset.
pub(crate) fn detach(command: &mut Command) {
    // SAFETY: the closure makes system calls and touches no memory but its own.
    unsafe {
        command.pre_exec(|| {
            setsid()?;
            // Reset the inherited handlers: until the exec, they would report the child's signals as the agent's own.
            for signal in AGENT_SIGNALS {
                default(signal)?;
            }
            SigSet::empty().thread_set_mask()?;
            Ok(())
        });
    }
}

/// Makes the child of `command` appear to itself as this user, in a new user namespace. For files and other processes
/// it keeps the identity of the calling process.
pub(crate) fn appear_as(command: &mut Command, uid: Uid, gid: Gid) {
    let maps = [
        (c"/proc/self/setgroups", "deny".to_owned()),
        (c"/proc/self/uid_map", format!("{uid} {} 1", geteuid())),
        (c"/proc/self/gid_map", format!("{gid} {} 1", getegid())),
    ];
    // SAFETY: the closure makes system calls and touches no memory but its own, which was made before the fork.
    unsafe {
        command.pre_exec(move || {
            unshare(CloneFlags::CLONE_NEWUSER)?;
            for (file, map) in &maps {
                write(&open(*file, OFlag::O_WRONLY, Mode::empty())?, map.as_bytes())?;
            }
            Ok(())
        });
    }
}

/// The version of the structures of capget(2).
const CAPABILITIES_V3: u32 = 0x2008_0522;

/// Makes the program of `command`, and all that it starts, lose the capabilities whose bits are not in `kept`. Later
/// `pre_exec` steps still have them.
pub(crate) fn limit_capabilities(command: &mut Command, kept: u64) {
    const INHERITABLE: usize = 2;
    // SAFETY: the closure makes system calls on memory of its own stack, which has the layout of capget(2).
    unsafe {
        command.pre_exec(move || {
            for number in (0..libc::c_ulong::from(u64::BITS)).filter(|number| kept >> number & 1 == 0) {
                match Errno::result(libc::prctl(libc::PR_CAPBSET_DROP, number, 0_u64, 0_u64, 0_u64)) {
                    // The kernel has no capability with this number or a higher one.
                    Err(Errno::EINVAL) => break,
                    dropped => dropped?,
                };
            }
            // An inheritable capability would survive the exec despite the bounding set.
            let (mut header, mut sets) = ([CAPABILITIES_V3, 0], [[0_u32; 3]; 2]);
            Errno::result(libc::syscall(libc::SYS_capget, &raw mut header, &raw mut sets))?;
            sets[0][INHERITABLE] &= kept as u32;
            sets[1][INHERITABLE] &= (kept >> 32) as u32;
            Errno::result(libc::syscall(libc::SYS_capset, &raw mut header, &raw const sets))?;
            Ok(())
        });
    }
}

/// Lets the program of `command` inherit this file, and returns the path by which the program reaches it.
pub(crate) fn pass_on(command: &mut Command, file: File) -> String {
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    // SAFETY: the closure makes one system call and touches no memory.
    unsafe {
        command.pre_exec(move || Ok(fcntl(&file, FcntlArg::F_SETFD(FdFlag::empty())).map(drop)?));
    }
    path
}

/// How a traced thread is resumed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Resume {
    /// Until its next stop.
    Run,
    /// For one instruction.
    Step,
}

/// Resumes a stopped thread that we ptrace, and delivers `signal` unless it is 0. `nix` is not used, because it cannot
/// represent real-time signals.
pub(crate) fn resume(thread: i32, how: Resume, signal: i32) -> io::Result<()> {
    let request = match how {
        Resume::Run => libc::PTRACE_CONT,
        Resume::Step => libc::PTRACE_SINGLESTEP,
    };
    let (address, signal) = (std::ptr::null_mut::<libc::c_void>(), libc::c_long::from(signal));
    // SAFETY: the request takes only integer arguments, so the kernel dereferences no pointer.
    Errno::result(unsafe { libc::ptrace(request, thread, address, signal) }).map(drop).map_err(Into::into)
}

/// Replaces the signal mask of a stopped thread that we ptrace. Returns the old mask.
pub(crate) fn swap_signal_mask(thread: i32, mask: u64) -> io::Result<u64> {
    let (mut old, size) = (0_u64, size_of::<u64>());
    // SAFETY: the request writes `size` bytes to an integer of that size on this stack.
    Errno::result(unsafe { libc::ptrace(libc::PTRACE_GETSIGMASK, thread, size, &raw mut old) })?;
    // SAFETY: the request reads `size` bytes from an integer of that size on this stack.
    Errno::result(unsafe { libc::ptrace(libc::PTRACE_SETSIGMASK, thread, size, &raw const mask) })?;
    Ok(old)
}

/// The `si_code` and `si_status` from waitid(2) for a child or tracee that has stopped or exited; `None` if it is
/// running. The state is not consumed (`WNOWAIT`), so a later wait still sees it.
pub(crate) fn child_state(pid: i32) -> io::Result<Option<(i32, i32)>> {
    let options = libc::WEXITED | libc::WSTOPPED | libc::WNOHANG | libc::WNOWAIT | libc::__WALL;
    // SAFETY: the structure has only integer fields, so all zeros is a valid value.
    let mut info: libc::siginfo_t = unsafe { std::mem::zeroed() };
    // SAFETY: the structure lives on this stack for the call.
    Errno::result(unsafe { libc::waitid(libc::P_PID, pid as libc::id_t, &raw mut info, options) })?;
    // SAFETY: waitid fills in these fields, or leaves them zero.
    let (found, status) = unsafe { (info.si_pid(), info.si_status()) };
    Ok((found != 0).then_some((info.si_code, status)))
}

/// A `prctl` call for the supervisor of a deterministic run, which may read and write the buffer.
pub(crate) fn call_supervisor(option: i32, operation: u64, buffer: &mut [u8]) -> io::Result<usize> {
    // SAFETY: the kernel rejects the option, and the supervisor accesses at most the buffer.
    let result = unsafe { libc::prctl(option, operation, buffer.as_mut_ptr(), buffer.len(), 0) };
    Ok(Errno::result(result)? as usize)
}

/// Makes the child of `command` call the supervisor of a deterministic run, with an operation that has no data.
pub(crate) fn be_observed(command: &mut Command, option: i32, operation: u64) {
    // SAFETY: the closure makes one system call and touches no memory.
    unsafe {
        command.pre_exec(move || call_supervisor(option, operation, &mut []).map(drop));
    }
}

/// One descriptor in the ancillary data of a message (cmsg(3)).
#[repr(C)]
struct Descriptor {
    header: libc::cmsghdr,
    descriptor: libc::c_int,
}

impl Descriptor {
    fn new(descriptor: libc::c_int) -> Descriptor {
        // SAFETY: the structure has only integer fields, so all zeros is a valid value.
        let mut header: libc::cmsghdr = unsafe { std::mem::zeroed() };
        (header.cmsg_level, header.cmsg_type) = (libc::SOL_SOCKET, libc::SCM_RIGHTS);
        header.cmsg_len = (size_of::<libc::cmsghdr>() + size_of::<libc::c_int>()) as _;
        Descriptor { header, descriptor }
    }

    /// A message header with `data` as payload and this descriptor attached. It is valid as long as both are alive.
    fn message(&mut self, data: &mut libc::iovec) -> libc::msghdr {
        // SAFETY: the structure has only integer and raw pointer fields, so all zeros is a valid value.
        let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
        (message.msg_iov, message.msg_iovlen) = (data, 1);
        (message.msg_control, message.msg_controllen) =
            (std::ptr::from_mut(self).cast(), size_of::<Descriptor>() as _);
        message
    }
}

/// A marker in the unused fourth argument of the `sendmsg` that hands over a seccomp listener. A filter must let that
/// call pass, because no process can answer it yet.
pub(crate) const OWN_SEND: u32 = 0x5371_616c;

/// Whether a thread belongs to a process.
pub(crate) fn has_thread(process: i32, thread: i32) -> bool {
    // SAFETY: the call takes only numbers, and signal 0 is not sent.
    unsafe { libc::syscall(libc::SYS_tgkill, process, thread, 0) == 0 }
}

/// The number that identifies the network namespace of a socket (Linux 5.14).
pub(crate) fn network_of(socket: BorrowedFd<'_>) -> Option<u64> {
    const SO_NETNS_COOKIE: i32 = 71;
    let (mut cookie, mut length) = (0_u64, 8);
    // SAFETY: the kernel writes at most `length` bytes.
    let result = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            SO_NETNS_COOKIE,
            (&raw mut cookie).cast(),
            &raw mut length,
        )
    };
    (result == 0).then_some(cookie)
}

/// A copy of a descriptor of another process (Linux 5.6).
pub(crate) fn copy_descriptor(process: i32, descriptor: i32) -> io::Result<OwnedFd> {
    let owned = |result: libc::c_long| {
        // SAFETY: both calls below return a new descriptor that has no other owner.
        Errno::result(result).map(|descriptor| unsafe { OwnedFd::from_raw_fd(descriptor as i32) })
    };
    // SAFETY: the call takes only numbers.
    let process = owned(unsafe { libc::syscall(libc::SYS_pidfd_open, process, 0) })?;
    // SAFETY: the call takes only numbers.
    Ok(owned(unsafe { libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), descriptor, 0) })?)
}

/// Sends a descriptor; neither allocates nor locks.
pub(crate) fn send_descriptor(socket: &OwnedFd, descriptor: libc::c_int) -> io::Result<()> {
    let (mut byte, mut carried) = (0_u8, Descriptor::new(descriptor));
    let mut data = libc::iovec { iov_base: (&raw mut byte).cast(), iov_len: 1 };
    let message = carried.message(&mut data);
    // SAFETY: all that the message points to lives on this stack for the call.
    let sent =
        unsafe { libc::syscall(libc::SYS_sendmsg, socket.as_raw_fd(), &raw const message, 0, OWN_SEND) };
    if sent == 1 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Receives a descriptor, blocking until one arrives. `None` if the peer closed the socket without sending one.
pub(crate) fn receive_descriptor(socket: &OwnedFd) -> io::Result<Option<OwnedFd>> {
    let (mut byte, mut carried) = (0_u8, Descriptor::new(-1));
    let mut data = libc::iovec { iov_base: (&raw mut byte).cast(), iov_len: 1 };
    let mut message = carried.message(&mut data);
    loop {
        // SAFETY: all that the message points to lives on this stack for the call.
        match unsafe { libc::recvmsg(socket.as_raw_fd(), &raw mut message, libc::MSG_CMSG_CLOEXEC) } {
            1 if carried.descriptor >= 0 => break,
            -1 if Errno::last() == Errno::EINTR => {}
            -1 => return Err(io::Error::last_os_error()),
            _ => return Ok(None),
        }
    }
    // SAFETY: the kernel has just created the descriptor for this process, so it has no other owner.
    Ok(Some(unsafe { OwnedFd::from_raw_fd(carried.descriptor) }))
}

/// Installs a seccomp filter in the child of `command`. In the child and its descendants, each selected system call
/// blocks until it is answered. The listener descriptor is sent over the socket before the program starts.
pub(crate) fn be_filtered(command: &mut Command, filter: Vec<libc::sock_filter>, socket: OwnedFd) {
    // SAFETY: the closure makes system calls and touches no memory but its own, which was made before the fork.
    unsafe {
        command.pre_exec(move || {
            let listener = install_filter(&filter)?;
            send_descriptor(&socket, listener)
        });
    }
}

/// Installs the filter and returns the listener. An unprivileged caller gets `no_new_privs` set, which disables setuid
/// programs. Neither allocates nor locks.
fn install_filter(filter: &[libc::sock_filter]) -> io::Result<libc::c_int> {
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut() };
    let install = |flags: libc::c_ulong| {
        let mode = libc::SECCOMP_SET_MODE_FILTER;
        // SAFETY: the program lives on this stack and points to the borrowed filter, which the kernel only reads.
        let listener = unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) };
        Errno::result(listener).map(|listener| listener as libc::c_int)
    };
    let plain = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    // This flag (Linux 5.19) keeps a signal from restarting a call that is being answered.
    let steady = plain | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    let (mut flags, mut may_gain_rights) = (steady, true);
    loop {
        match install(flags) {
            // An older kernel rejects the unknown flag before it checks privileges.
            Err(Errno::EINVAL) if flags == steady => flags = plain,
            Err(Errno::EACCES) if may_gain_rights => {
                prctl::set_no_new_privs()?;
                may_gain_rights = false;
            }
            installed => return Ok(installed?),
        }
    }
}

/// Installs a filter without a listener in the calling thread and its descendants.
pub(crate) fn filter_thread(filter: &[libc::sock_filter]) -> io::Result<()> {
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut() };
    // SAFETY: the program lives on this stack and points to the borrowed filter, which the kernel only reads.
    let done = unsafe {
        let flags = libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    };
    Errno::result(done).map(drop).map_err(Into::into)
}

/// Makes the child of `command` issue a test system call and exit, without executing a program. The spawn fails unless
/// that call fails with `answer`.
pub(crate) fn issue_test_call(command: &mut Command, answer: Errno) {
    // SAFETY: the closure makes one system call on an invalid descriptor and exits. It touches no memory.
    unsafe {
        command.pre_exec(move || match Errno::result(libc::fsync(-1)) {
            Err(errno) if errno == answer => libc::_exit(0),
            _ => Err(Errno::ENOSYS.into()),
        });
    }
}

/// Receives the next intercepted call; `None` if that call is no longer pending.
pub(crate) fn next_call(listener: BorrowedFd<'_>) -> io::Result<Option<libc::seccomp_notif>> {
    // SAFETY: the structure has only integer fields, so all zeros is valid. The kernel requires it to be zeroed.
    let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
    let request = libc::SECCOMP_IOCTL_NOTIF_RECV;
    // SAFETY: the request number encodes the size of the structure, which lives on this stack during the call.
    let received = unsafe { libc::ioctl(listener.as_raw_fd(), request, &raw mut call) };
    match Errno::result(received) {
        Ok(_) => Ok(Some(call)),
        Err(Errno::ENOENT | Errno::EINTR) => Ok(None),
        Err(errno) => Err(errno.into()),
    }
}

/// The response to an intercepted call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reply {
    /// Execute the call normally.
    Pass,
    /// Return this value.
    Value(i64),
    /// Fail with this errno.
    Error(i32),
}

/// Answers a call. It is not an error if the call is no longer pending.
pub(crate) fn answer_call(listener: BorrowedFd<'_>, id: u64, reply: Reply) -> io::Result<()> {
    let mut response = libc::seccomp_notif_resp { id, val: 0, error: 0, flags: 0 };
    match reply {
        Reply::Pass => response.flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
        Reply::Value(value) => response.val = value,
        Reply::Error(errno) => response.error = -errno,
    }
    // SAFETY: the request number encodes the size of the structure, which lives on this stack during the call.
    let sent =
        unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut response) };
    match Errno::result(sent) {
        Ok(_) | Err(Errno::ENOENT) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

/// Whether a call still waits for its answer.
pub(crate) fn call_waits(listener: BorrowedFd<'_>, id: u64) -> bool {
    // SAFETY: the kernel reads one number, which lives on this stack for the call.
    unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &raw const id) == 0 }
}

/// Asks the kernel to switch directly between the caller and the listener on one CPU, if supported (Linux 6.6).
pub(crate) fn wake_at_once(listener: BorrowedFd<'_>) {
    const SYNC_WAKE_UP: libc::c_ulong = 1;
    // SAFETY: the argument is an integer, not a pointer. Older kernels reject the request, which only costs speed.
    unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SET_FLAGS, SYNC_WAKE_UP) };
}
