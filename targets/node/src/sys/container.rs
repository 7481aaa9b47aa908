//! The steps that turn a forked child into the process of a container.

use std::ffi::{CStr, CString};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::ptr;

use nix::errno::Errno;
use nix::libc;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SigSet, SigmaskHow};
use nix::unistd::{ForkResult, Gid, Uid, chdir, fork, pivot_root, setgid, setgroups, setuid};
use serde::{Deserialize, Serialize};

use super::{CAPABILITIES_V3, filter_thread};

/// A bind mount.
#[derive(Serialize, Deserialize)]
pub(crate) struct Bind {
    pub(crate) source: PathBuf,
    pub(crate) at: PathBuf,
    pub(crate) is_read_only: bool,
}

/// Gives the child of `command` a private mount namespace, with a `/proc` of its pid namespace, these bind mounts, and
/// `root` as its root, which may be read-only. Unlike after chroot(2), it can still create a user namespace.
pub(crate) fn enter_root(command: &mut Command, root: (&Path, bool), binds: &[Bind], workdir: &Path) {
    // A path with a zero byte becomes an empty one, which the kernel refuses.
    let text = |path: &Path| CString::new(path.as_os_str().as_bytes()).unwrap_or_default();
    let binds = Vec::from_iter(binds.iter().map(|it| (text(&it.source), text(&it.at), it.is_read_only)));
    let proc = text(&root.0.join("proc"));
    let (root, is_read_only, workdir) = (text(root.0), root.1, text(workdir));
    let protect = |at: &CStr| {
        let flags = MsFlags::MS_BIND | MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(None::<&str>, at, None::<&str>, flags | MsFlags::MS_REMOUNT, None::<&str>)
    };
    // SAFETY: the closure makes system calls and touches no memory but its own, which was made before the fork.
    unsafe {
        command.pre_exec(move || {
            unshare(CloneFlags::CLONE_NEWNS)?;
            let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
            mount(Some(c"proc"), &*proc, Some(c"proc"), flags, None::<&str>)?;
            for (source, at, is_read_only) in &binds {
                let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
                mount(Some(&**source), &**at, None::<&str>, flags, None::<&str>)?;
                is_read_only.then(|| protect(at)).transpose()?;
            }
            is_read_only.then(|| protect(&root)).transpose()?;
            chdir(&*root)?;
            pivot_root(c".", c".")?;
            umount2(c".", MntFlags::MNT_DETACH)?;
            Ok(chdir(&*workdir)?)
        });
    }
}

/// Gives the child of `command` these soft and hard limits.
pub(crate) fn limit(command: &mut Command, limits: Vec<(Resource, [u64; 2])>) {
    // SAFETY: the closure makes system calls and touches no memory but its own, which was made before the fork.
    unsafe {
        command.pre_exec(move || {
            Ok(limits.iter().try_for_each(|&(resource, [soft, hard])| setrlimit(resource, soft, hard))?)
        });
    }
}

/// Gives the child of `command` this user and these groups. Unlike [`Command::uid`], it acts after the earlier steps.
pub(crate) fn change_user(command: &mut Command, uid: Uid, gid: Gid, groups: Vec<Gid>) {
    // SAFETY: the closure makes system calls and touches no memory but its own, which was made before the fork.
    unsafe {
        command.pre_exec(move || {
            Ok(setgroups(&groups).and_then(|()| setgid(gid)).and_then(|()| setuid(uid))?)
        });
    }
}

/// Makes the standard input of the child of `command` its controlling terminal. The child must lead a session by then.
pub(crate) fn take_terminal(command: &mut Command) {
    // SAFETY: the closure makes one system call, which takes only numbers.
    unsafe {
        command.pre_exec(|| Ok(Errno::result(libc::ioctl(0, libc::TIOCSCTTY, 0)).map(drop)?));
    }
}

/// Installs a filter without a listener in the child of `command`, which must have `CAP_SYS_ADMIN` by then.
pub(crate) fn filter_child(command: &mut Command, filter: Vec<libc::sock_filter>) {
    // SAFETY: the closure makes one system call and touches no memory but its own, which was made before the fork.
    unsafe {
        command.pre_exec(move || filter_thread(&filter));
    }
}

/// Like [`filter_child`], but the program also starts where seccomp is forbidden.
pub(crate) fn filter_child_if_possible(command: &mut Command, filter: Vec<libc::sock_filter>) {
    // SAFETY: the closure makes one system call and touches no memory but its own, which was made before the fork.
    unsafe {
        command.pre_exec(move || filter_thread(&filter).or(Ok(())));
    }
}

/// Whether two processes have the same address space, as after vfork(2).
pub(crate) fn share_memory(one: i32, other: i32) -> bool {
    const KCMP_VM: libc::c_long = 1;
    // SAFETY: the call takes only numbers.
    unsafe { libc::syscall(libc::SYS_kcmp, one, other, KCMP_VM, 0, 0) == 0 }
}

/// Makes the child of `command` an init like Docker's: it runs the program as its own child, passes signals on, reaps
/// orphans, and exits as the program did. This must be the last `pre_exec` step.
pub(crate) fn under_init(command: &mut Command, is_root: bool) {
    const CAP_KILL: u32 = 1 << 5;
    // With more capabilities than the program, its entries in `/proc` would be closed to the program.
    let kept = if is_root { CAP_KILL } else { 0 };
    // SAFETY: the closure's process has one thread, and only makes system calls on memory of its own stack. It never
    // returns after it has closed the descriptors that others own.
    unsafe {
        command.pre_exec(move || {
            let all = SigSet::all();
            let mask = all.thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
            let ForkResult::Parent { child } = fork()? else { return Ok(mask.thread_set_mask()?) };
            let (mut header, sets) = ([CAPABILITIES_V3, 0], [[kept, kept, 0], [0; 3]]);
            libc::syscall(libc::SYS_capset, &raw mut header, &raw const sets);
            let _ = (prctl::set_dumpable(true), prctl::set_name(c"docker-init"));
            libc::syscall(libc::SYS_close_range, 3, u32::MAX, 0);
            loop {
                let (signal, mut status) = (libc::sigwaitinfo(all.as_ref(), ptr::null_mut()), 0);
                // Faults stop and resume each process by itself.
                if signal > 0 && ![libc::SIGCHLD, libc::SIGCONT].contains(&signal) {
                    libc::kill(child.as_raw(), signal);
                }
                while let ended @ 1.. = libc::waitpid(-1, &raw mut status, libc::WNOHANG) {
                    if ended == child.as_raw() {
                        let by_signal = libc::WIFSIGNALED(status).then(|| 128 + libc::WTERMSIG(status));
                        libc::_exit(by_signal.unwrap_or(libc::WEXITSTATUS(status)));
                    }
                }
            }
        });
    }
}

/// Returns the soft limit of the process of a thread on file locks, and replaces it if a `new` one is given.
pub(crate) fn limit_on_locks(thread: i32, new: Option<u64>) -> nix::Result<u64> {
    let new = new.map(|soft| libc::rlimit { rlim_cur: soft, rlim_max: libc::RLIM_INFINITY });
    let mut old = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    let new = new.as_ref().map_or(ptr::null(), ptr::from_ref);
    // SAFETY: both structures live on this stack for the call.
    Errno::result(unsafe { libc::prlimit(thread, libc::RLIMIT_LOCKS, new, &raw mut old) })?;
    Ok(old.rlim_cur)
}
