//! The system calls that may reach the kernel without the supervisor, and the refusal of all others.

use nix::errno::Errno;
use nix::libc::*;

use super::{Entry, Handled, entries, refuse};
use crate::state::{Call, World};

/// The calls that change nothing outside the caller's node.
#[rustfmt::skip]
pub(super) const NUMBERS: &[i64] = &[
    // Memory
    SYS_brk, SYS_mmap, SYS_munmap, SYS_mprotect, SYS_mremap, SYS_madvise, SYS_msync, SYS_mincore, SYS_mlock,
    SYS_mlock2, SYS_munlock, SYS_mlockall, SYS_munlockall, SYS_membarrier, SYS_memfd_create, SYS_mbind,
    SYS_get_mempolicy, SYS_set_mempolicy, SYS_pkey_alloc, SYS_pkey_free, SYS_pkey_mprotect, SYS_remap_file_pages,
    SYS_mseal,
    // Descriptors
    SYS_close, SYS_close_range, SYS_dup, SYS_dup2, SYS_dup3, SYS_fcntl, SYS_ioctl, SYS_pipe, SYS_pipe2,
    SYS_socketpair, SYS_eventfd, SYS_eventfd2, SYS_epoll_create, SYS_epoll_create1, SYS_epoll_ctl, SYS_inotify_init,
    SYS_inotify_init1, SYS_inotify_add_watch, SYS_inotify_rm_watch, SYS_splice, SYS_tee, SYS_vmsplice,
    // The contents of files
    SYS_open, SYS_openat, SYS_openat2, SYS_creat, SYS_lseek, SYS_pwrite64, SYS_pwritev, SYS_truncate,
    SYS_ftruncate, SYS_fallocate, SYS_fadvise64, SYS_readahead, SYS_copy_file_range, SYS_sync_file_range, SYS_sync,
    SYS_syncfs, SYS_pread64,
    // The names and attributes of files
    SYS_access, SYS_faccessat, SYS_faccessat2, SYS_getcwd, SYS_chdir, SYS_fchdir, SYS_chroot, SYS_getdents,
    SYS_getdents64, SYS_mkdir, SYS_mkdirat, SYS_rmdir, SYS_mknod, SYS_mknodat, SYS_link, SYS_linkat, SYS_symlink,
    SYS_symlinkat, SYS_readlink, SYS_readlinkat, SYS_unlink, SYS_unlinkat, SYS_rename, SYS_renameat, SYS_renameat2,
    SYS_chmod, SYS_fchmod, SYS_fchmodat, SYS_fchmodat2, SYS_chown, SYS_fchown, SYS_lchown, SYS_fchownat, SYS_umask,
    SYS_utime, SYS_utimes, SYS_futimesat, SYS_utimensat, SYS_statfs, SYS_fstatfs, SYS_name_to_handle_at,
    SYS_getxattr, SYS_lgetxattr, SYS_fgetxattr, SYS_setxattr, SYS_lsetxattr, SYS_fsetxattr, SYS_listxattr,
    SYS_llistxattr, SYS_flistxattr, SYS_removexattr, SYS_lremovexattr, SYS_fremovexattr,
    // Processes and threads
    SYS_clone, SYS_clone3, SYS_fork, SYS_vfork, SYS_execve, SYS_execveat, SYS_exit_group, SYS_arch_prctl,
    SYS_personality, SYS_set_tid_address, SYS_set_robust_list, SYS_get_robust_list, SYS_getpid, SYS_getppid,
    SYS_gettid, SYS_getpgid, SYS_setpgid, SYS_getpgrp, SYS_getsid, SYS_setsid, SYS_pidfd_open, SYS_getrlimit,
    SYS_setrlimit, SYS_prlimit64, SYS_getpriority, SYS_setpriority, SYS_ioprio_get, SYS_ioprio_set,
    SYS_sched_getparam, SYS_sched_setparam, SYS_sched_getscheduler, SYS_sched_setscheduler, SYS_sched_getattr,
    SYS_sched_setattr, SYS_sched_get_priority_max, SYS_sched_get_priority_min, SYS_sched_rr_get_interval,
    SYS_process_vm_readv,
    // Users
    SYS_getuid, SYS_geteuid, SYS_getresuid, SYS_getgid, SYS_getegid, SYS_getresgid, SYS_getgroups, SYS_setuid,
    SYS_setreuid, SYS_setresuid, SYS_setfsuid, SYS_setgid, SYS_setregid, SYS_setresgid, SYS_setfsgid, SYS_setgroups,
    SYS_capget, SYS_capset,
    // Signals
    SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigreturn, SYS_rt_sigpending, SYS_sigaltstack, SYS_restart_syscall,
    // System V IPC, which has a namespace on each node
    SYS_shmget, SYS_shmat, SYS_shmdt, SYS_shmctl, SYS_semget, SYS_semop, SYS_semtimedop, SYS_semctl, SYS_msgget,
    SYS_msgsnd, SYS_msgrcv, SYS_msgctl,
    // Facts about the machine
    SYS_uname, SYS_sysinfo, SYS_clock_getres,
];

/// The calls that a container is denied. Programs expect EPERM from them.
pub(super) const CALLS: &[Entry] = entries! {
    SYS_clock_settime | SYS_settimeofday | SYS_adjtimex | SYS_clock_adjtime => |world, call| {
        refuse(world, call, "control of the clock", Errno::EPERM)
    },
    SYS_reboot | SYS_kexec_load | SYS_kexec_file_load | SYS_swapon | SYS_swapoff | SYS_acct => deny,
    SYS_init_module | SYS_finit_module | SYS_delete_module | SYS_iopl | SYS_ioperm => deny,
};

fn deny(world: &mut World, call: &Call) -> Handled {
    refuse(world, call, "control of the machine", Errno::EPERM)
}

/// Handles a call that is neither simulated nor harmless. Only squall's own code may make it, to set up nodes.
pub(super) fn unknown(world: &mut World, call: &Call) -> Handled {
    if world.process_of(call.thread).is_squall {
        return Ok(super::Outcome::Pass);
    }
    refuse(world, call, &format!("system call {}", call.number()), Errno::ENOSYS)
}
