//! The crate's only unsafe code: what neither the standard library nor nix can offer safely.

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, IntoRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicI32, Ordering};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::libc;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::sys::stat::Mode;
use nix::unistd::{
    ForkResult, Gid, Uid, chdir, fork, getegid, geteuid, getpid, getppid, pivot_root, read, setsid, write,
};

/// Forks a process that has one thread; with more it is an error, since a lock that another thread holds would stay
/// locked in the child for ever.
pub(crate) fn fork_single_threaded() -> io::Result<ForkResult> {
    let threads = fs::read_dir("/proc/self/task")?.count();
    if threads != 1 {
        return Err(io::Error::other(format!("cannot fork a process that has {threads} threads")));
    }
    // SAFETY: this thread is the only one, so the child has everything that the parent has.
    Ok(unsafe { fork() }?)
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
    // SAFETY: the handler is a disposition, or `note_signal`, which is async-signal-safe.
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
    // pipe loses the byte, but then there are others to wake the reader.
    unsafe {
        let errno = *libc::__errno_location();
        libc::write(NOTES.load(Ordering::Relaxed), std::ptr::from_ref(&byte).cast(), 1);
        *libc::__errno_location() = errno;
    }
}

/// From now on each of these signals is a byte, its number, in the pipe returned. A handler rather than a blocked mask
/// and a signalfd, since children inherit a mask. Once in a process. Both ends are non-blocking.
pub(crate) fn signals_as_bytes(signals: &[Signal]) -> io::Result<File> {
    let (reader, writer) = nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC | nix::fcntl::OFlag::O_NONBLOCK)?;
    NOTES.store(writer.into_raw_fd(), Ordering::Relaxed);
    for &signal in signals {
        set_handler(signal, SigHandler::Handler(note_signal))?;
    }
    Ok(File::from(reader))
}

/// Has the process that `command` will start say its pid through the socket, as four bytes, and wait there for a byte
/// before it does anything else. It ends when the calling thread ends. Must be the first that is asked of the command,
/// and called with all signals blocked.
pub(crate) fn announce(command: &mut Command, socket: OwnedFd) {
    let parent = getpid();
    // SAFETY: the closure makes system calls and touches no memory but its own.
    unsafe {
        command.pre_exec(move || {
            prctl::set_pdeathsig(Signal::SIGKILL)?;
            if getppid() != parent {
                return Err(Errno::ESRCH.into());
            }
            write(&socket, &getpid().as_raw().to_ne_bytes())?;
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

/// Makes the process that `command` will start the leader of a session of its own, with no signal blocked and none
/// handled as this process does.
pub(crate) fn detach(command: &mut Command) {
    // SAFETY: the closure makes system calls and touches no memory but its own.
    unsafe {
        command.pre_exec(|| {
            setsid()?;
            // Until exec a signal to the child would count as one to the agent.
            for signal in AGENT_SIGNALS {
                default(signal)?;
            }
            SigSet::empty().thread_set_mask()?;
            Ok(())
        });
    }
}

/// Makes the process that `command` will start see itself as this user, in a user namespace of its own. To files and to
/// other processes it stays what this process is.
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

/// Gives the process that `command` will start its own mounts, with these binds and with `root` as its root.
/// Unlike after chroot(2), it can still make a user namespace.
pub(crate) fn enter_root(command: &mut Command, root: &Path, binds: &[(PathBuf, PathBuf)], workdir: &Path) {
    // A path with a zero byte becomes an empty one, which the kernel refuses.
    let text = |path: &Path| CString::new(path.as_os_str().as_bytes()).unwrap_or_default();
    let binds = Vec::from_iter(binds.iter().map(|(source, at)| (text(source), text(at))));
    let (root, workdir) = (text(root), text(workdir));
    // SAFETY: the closure makes system calls and touches no memory but its own, which was made before the fork.
    unsafe {
        command.pre_exec(move || {
            unshare(CloneFlags::CLONE_NEWNS)?;
            for (source, at) in &binds {
                mount(
                    Some(&**source),
                    &**at,
                    None::<&str>,
                    MsFlags::MS_BIND | MsFlags::MS_REC,
                    None::<&str>,
                )?;
            }
            chdir(&*root)?;
            pivot_root(c".", c".")?;
            umount2(c".", MntFlags::MNT_DETACH)?;
            Ok(chdir(&*workdir)?)
        });
    }
}

/// How a traced thread goes on.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Resume {
    /// Until something happens.
    Run,
    /// For one instruction.
    Step,
}

/// Lets a thread go on that stands and is traced by this one, with a signal if it is not 0. `nix` has no names for
/// real-time signals.
pub(crate) fn resume(thread: i32, how: Resume, signal: i32) -> io::Result<()> {
    let request = match how {
        Resume::Run => libc::PTRACE_CONT,
        Resume::Step => libc::PTRACE_SINGLESTEP,
    };
    let (address, signal) = (std::ptr::null_mut::<libc::c_void>(), libc::c_long::from(signal));
    // SAFETY: the request takes two numbers.
    Errno::result(unsafe { libc::ptrace(request, thread, address, signal) }).map(drop).map_err(Into::into)
}

/// Replaces the mask of blocked signals of a thread that stands and is traced by this one. Returns the old one.
pub(crate) fn swap_signal_mask(thread: i32, mask: u64) -> io::Result<u64> {
    let (mut old, size) = (0_u64, size_of::<u64>());
    // SAFETY: the request writes as many bytes as it is told to a number on this stack.
    Errno::result(unsafe { libc::ptrace(libc::PTRACE_GETSIGMASK, thread, size, &raw mut old) })?;
    // SAFETY: the request reads as many bytes as it is told from a number on this stack.
    Errno::result(unsafe { libc::ptrace(libc::PTRACE_SETSIGMASK, thread, size, &raw const mask) })?;
    Ok(old)
}

/// What waitid(2) says of a child or a traced thread that has stopped or ended, as `si_code` and `si_status`; `None` if
/// it runs. Takes nothing away from who waits for it.
pub(crate) fn child_state(pid: i32) -> io::Result<Option<(i32, i32)>> {
    let options = libc::WEXITED | libc::WSTOPPED | libc::WNOHANG | libc::WNOWAIT | libc::__WALL;
    // SAFETY: an integer-only structure, for which zeros are a value.
    let mut info: libc::siginfo_t = unsafe { std::mem::zeroed() };
    // SAFETY: the structure lives on this stack for the call.
    Errno::result(unsafe { libc::waitid(libc::P_PID, pid as libc::id_t, &raw mut info, options) })?;
    // SAFETY: waitid fills in these fields, or leaves them zero.
    let (found, status) = unsafe { (info.si_pid(), info.si_status()) };
    Ok((found != 0).then_some((info.si_code, status)))
}

/// A socket to the kernel's routing and link tables, bound to the network namespace of this moment.
pub(crate) fn netlink_route_socket() -> io::Result<File> {
    // SAFETY: plain system call; the descriptor is checked before it is owned, and nobody else has it.
    unsafe {
        let fd = libc::socket(libc::AF_NETLINK, libc::SOCK_RAW | libc::SOCK_CLOEXEC, libc::NETLINK_ROUTE);
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(File::from_raw_fd(fd))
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
        // SAFETY: an integer-only structure, for which zeros are a value.
        let mut header: libc::cmsghdr = unsafe { std::mem::zeroed() };
        (header.cmsg_level, header.cmsg_type) = (libc::SOL_SOCKET, libc::SCM_RIGHTS);
        header.cmsg_len = (size_of::<libc::cmsghdr>() + size_of::<libc::c_int>()) as _;
        Descriptor { header, descriptor }
    }

    /// A message of one byte that carries it, for as long as both live.
    fn message(&mut self, data: &mut libc::iovec) -> libc::msghdr {
        // SAFETY: as above.
        let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
        (message.msg_iov, message.msg_iovlen) = (data, 1);
        (message.msg_control, message.msg_controllen) =
            (std::ptr::from_mut(self).cast(), size_of::<Descriptor>() as _);
        message
    }
}

/// The unused fourth argument of the `sendmsg` that hands over a listener. A filter must let that call pass, since
/// no process can answer it yet.
pub(crate) const OWN_SEND: u32 = 0x5371_616c;

/// A copy of a descriptor of another process (Linux 5.6).
pub(crate) fn copy_descriptor(process: i32, descriptor: i32) -> io::Result<OwnedFd> {
    let owned = |result: libc::c_long| {
        // SAFETY: both calls below return a new descriptor, which nobody else owns.
        Errno::result(result).map(|descriptor| unsafe { OwnedFd::from_raw_fd(descriptor as i32) })
    };
    // SAFETY: the call takes only numbers.
    let process = owned(unsafe { libc::syscall(libc::SYS_pidfd_open, process, 0) })?;
    // SAFETY: the call takes only numbers.
    Ok(owned(unsafe { libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), descriptor, 0) })?)
}

/// Sends a descriptor; neither allocates nor locks.
fn send_descriptor(socket: &OwnedFd, descriptor: libc::c_int) -> io::Result<()> {
    let (mut byte, mut carried) = (0_u8, Descriptor::new(descriptor));
    let mut data = libc::iovec { iov_base: (&raw mut byte).cast(), iov_len: 1 };
    let message = carried.message(&mut data);
    // SAFETY: all that the message points to lives on this stack for the call.
    let sent =
        unsafe { libc::syscall(libc::SYS_sendmsg, socket.as_raw_fd(), &raw const message, 0, OWN_SEND) };
    if sent == 1 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Waits for a descriptor; `None` when nobody can send one any more.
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
    // SAFETY: the kernel has just made it for this process, and nobody else knows of it.
    Ok(Some(unsafe { OwnedFd::from_raw_fd(carried.descriptor) }))
}

/// Makes the process that `command` will start, and its children, wait with those system calls that the filter selects
/// until they are answered. The listener for them is sent through the socket before the program starts.
pub(crate) fn be_filtered(command: &mut Command, filter: Vec<libc::sock_filter>, socket: OwnedFd) {
    // SAFETY: the closure makes system calls and touches no memory but its own, which was made before the fork.
    unsafe {
        command.pre_exec(move || {
            let listener = install_filter(&filter)?;
            send_descriptor(&socket, listener)
        });
    }
}

/// Returns the listener. Who is not root where it lives must give up setuid programs for it. Neither allocates nor
/// locks.
fn install_filter(filter: &[libc::sock_filter]) -> io::Result<libc::c_int> {
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut() };
    let install = |flags: libc::c_ulong| {
        let mode = libc::SECCOMP_SET_MODE_FILTER;
        // SAFETY: the program lives on this stack and points to the borrowed filter, which the kernel only reads.
        let listener = unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) };
        Errno::result(listener).map(|listener| listener as libc::c_int)
    };
    let plain = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    // So that an interruption does not begin a call anew that is being answered; since Linux 5.19.
    let steady = plain | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    let (mut flags, mut may_gain_rights) = (steady, true);
    loop {
        match install(flags) {
            // An older kernel looks at the flags before it looks at rights.
            Err(Errno::EINVAL) if flags == steady => flags = plain,
            Err(Errno::EACCES) if may_gain_rights => {
                prctl::set_no_new_privs()?;
                may_gain_rights = false;
            }
            installed => return Ok(installed?),
        }
    }
}

/// Puts a filter without a listener into the calling thread, and in all that it starts.
#[cfg(test)]
pub(crate) fn filter_thread(filter: &[libc::sock_filter]) -> io::Result<()> {
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut() };
    // SAFETY: as for `install_filter`.
    let done =
        unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, 0, &raw const program) };
    Errno::result(done).map(drop).map_err(Into::into)
}

/// Makes the process that `command` will start make a system call that fails like this, or not start at all.
pub(crate) fn rehearse_call(command: &mut Command, answer: Errno) {
    // SAFETY: the closure makes one system call, on no file.
    unsafe {
        command.pre_exec(move || match Errno::result(libc::fsync(-1)) {
            Err(errno) if errno == answer => Ok(()),
            _ => Err(Errno::ENOSYS.into()),
        });
    }
}

/// Takes the next call that waits for an answer; `None` if it does not wait any more.
pub(crate) fn next_call(listener: BorrowedFd<'_>) -> io::Result<Option<libc::seccomp_notif>> {
    // SAFETY: an integer-only structure, for which zeros are a value; the kernel wants them.
    let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
    let request = libc::SECCOMP_IOCTL_NOTIF_RECV;
    // SAFETY: the request's number says how large the structure is, which lives on this stack for the call.
    let received = unsafe { libc::ioctl(listener.as_raw_fd(), request, &raw mut call) };
    match Errno::result(received) {
        Ok(_) => Ok(Some(call)),
        Err(Errno::ENOENT | Errno::EINTR) => Ok(None),
        Err(errno) => Err(errno.into()),
    }
}

/// What the kernel shall do with a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reply {
    /// What it does anyway.
    Pass,
    /// Return this.
    Value(i64),
    /// Fail with this number.
    Error(i32),
}

/// Answers a call. One that does not wait any more needs none.
pub(crate) fn answer_call(listener: BorrowedFd<'_>, id: u64, reply: Reply) -> io::Result<()> {
    let mut response = libc::seccomp_notif_resp { id, val: 0, error: 0, flags: 0 };
    match reply {
        Reply::Pass => response.flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
        Reply::Value(value) => response.val = value,
        Reply::Error(errno) => response.error = -errno,
    }
    // SAFETY: as for receiving.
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

/// Has the kernel switch from who calls to who answers, and back, on one processor, where it can (Linux 6.6).
pub(crate) fn wake_at_once(listener: BorrowedFd<'_>) {
    const SYNC_WAKE_UP: libc::c_ulong = 1;
    // SAFETY: the argument is a number. Older kernels refuse it, and are slower.
    unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SET_FLAGS, SYNC_WAKE_UP) };
}
