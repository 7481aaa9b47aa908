//! Small wrappers around operating system facilities.

use std::process::Command;

use nix::sys::prctl::set_pdeathsig;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;

/// Raises the soft limit on open files to `wanted`, as far as the hard limit allows. Returns the limit in force.
pub(crate) fn allow_open_files(wanted: u64) -> nix::Result<u64> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let soft = soft.max(wanted.min(hard));
    setrlimit(Resource::RLIMIT_NOFILE, soft, hard).map(|()| soft)
}

/// Arranges for the command's process to get SIGTERM when this thread ends for any reason, so that it heals and exits.
pub(crate) fn kill_with_parent(command: &mut Command) {
    use std::os::unix::process::CommandExt as _;
    // SAFETY: between fork and exec the closure makes one system call and neither allocates nor locks.
    unsafe {
        command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGTERM)?));
    }
}

/// Makes the allocator return large blocks to the system when they are freed. By default glibc stops doing so once such
/// a block was freed, and each thread then keeps as much memory as its largest read of a set has needed.
pub(crate) fn return_large_blocks() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call only sets a parameter of the allocator, under the allocator's lock.
    unsafe {
        nix::libc::mallopt(nix::libc::M_MMAP_THRESHOLD, 1 << 20);
    }
}

/// The resident memory of this process, in bytes; 0 if `/proc` does not report it.
pub(crate) fn resident_bytes() -> usize {
    squall_node::procfs::Process::own().status().and_then(|status| status.bytes("VmRSS")).unwrap_or(0)
        as usize
}
