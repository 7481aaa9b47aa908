//! What only the operating system can do.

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

/// Makes the command's process get SIGTERM when this thread ends, in whatever way: then it heals and ends too.
pub(crate) fn kill_with_parent(command: &mut Command) {
    use std::os::unix::process::CommandExt as _;
    // SAFETY: between fork and exec the closure makes one system call and neither allocates nor locks.
    unsafe {
        command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGTERM)?));
    }
}

/// The memory that this process uses now; 0 if `/proc` does not say.
pub(crate) fn resident_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kib =
        status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.trim().strip_suffix(" kB")?.parse().ok());
    kib.unwrap_or(0_usize) << 10
}
