//! The cell: namespaces that hold a whole local cluster and vanish with it.
//!
//! Three processes are involved. The *keeper* is the process that the user started; it waits outside the cell. The
//! *init* is PID 1 of the new pid namespace: it reaps orphans, and when it exits the kernel kills everything inside.
//! When the keeper or the controller dies for any reason, the init kills the others, deletes their data and exits. The
//! *controller* is the init's child, and the only process in which [`enter`] returns `Inside`.

use std::io::{PipeReader, pipe};
use std::os::fd::AsFd;
use std::process::exit;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, bail};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, getppid, setpgid};

use super::rtnl::Rtnl;
use super::{disk, mounts, namespaces};
use crate::procfs::Process;
use crate::sys;

static INSIDE: AtomicBool = AtomicBool::new(false);

/// The signal that the init gets when the keeper dies. After SIGKILL it could not delete the data on the disk.
const KEEPER_DIED: Signal = Signal::SIGUSR1;

/// The process in which [`enter`] returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// In the original process, after everything in the cell is gone. Exit with this code, which is the controller's
    /// exit code, or 128 plus the signal that killed the controller.
    Outside {
        /// The exit code.
        code: i32,
    },
    /// In the cell. Continue with the program.
    Inside,
}

/// Creates the cell and continues inside it. Call this first in `main`, while the process is single-threaded.
///
/// SIGINT, SIGTERM and SIGHUP are forwarded from the outer process to the inner one, unless they were ignored at the
/// start. The inner process is in a separate process group, so it gets a Ctrl-C only once, through this forwarding.
///
/// # Errors
/// [`Unavailable`](crate::cluster::Unavailable) if the machine forbids the namespaces. Nothing is left behind.
pub fn enter() -> anyhow::Result<Place> {
    if inside() {
        return Ok(Place::Inside);
    }
    let forwarded = not_ignored([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP])?;
    let mut awaited: SigSet = forwarded.iter().copied().collect();
    awaited.add(Signal::SIGCHLD);
    sys::default(Signal::SIGCHLD)?;
    let mask = awaited.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;

    let (parent, ends_with_parent) = (getppid(), prctl::get_pdeathsig()?);
    namespaces::unshare_cell()?;
    // Restore the parent-death signal, which the kernel clears when the credentials change.
    prctl::set_pdeathsig(ends_with_parent)?;
    if ends_with_parent.is_some() && getppid() != parent {
        bail!("the process that started this one was killed while the cell was made");
    }
    let (lifeline, keeper_lives) = pipe()?;
    if let ForkResult::Parent { child } = sys::fork_single_threaded()? {
        let code = supervise_child(child, &awaited, child)?;
        mask.thread_set_mask()?;
        return Ok(Place::Outside { code });
    }
    drop(keeper_lives);
    become_init(&lifeline)?;
    drop(lifeline);
    awaited.add(KEEPER_DIED);
    awaited.thread_block()?;
    prctl::set_pdeathsig(KEEPER_DIED)?;
    if let ForkResult::Parent { child } = sys::fork_single_threaded()? {
        let code = supervise_child(child, &awaited, Pid::from_raw(-1)).unwrap_or(255);
        end_cell();
        exit(code);
    }
    mask.thread_set_mask()?;
    INSIDE.store(true, Ordering::Relaxed);
    Ok(Place::Inside)
}

/// Whether this process is in a cell.
pub(crate) fn inside() -> bool {
    // In a deterministic run, the supervisor creates the cell and starts the controller in it as a new program.
    INSIDE.load(Ordering::Relaxed) || crate::supervision::is_active()
}

fn become_init(lifeline: &PipeReader) -> anyhow::Result<()> {
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    let mut ends = [PollFd::new(lifeline.as_fd(), PollFlags::empty())];
    if poll(&mut ends, PollTimeout::ZERO)? > 0 {
        bail!("the process that waits for the cell was killed while the cell was made");
    }
    setpgid(Pid::from_raw(0), Pid::from_raw(0))?;
    // The cell is now a background process group, whose writes to the terminal may stop it unless it ignores SIGTTOU.
    sys::ignore(Signal::SIGTTOU)?;
    sys::ignore(Signal::SIGTTIN)?;
    mounts::private()?;
    mounts::proc()?;
    mounts::run()?;
    Rtnl::open().and_then(|mut links| links.up("lo")).context("setting the loopback interface up")
}

/// In the init: kills and reaps all other processes of the cell, and then deletes their data.
fn end_cell() {
    // This fails only if no process is left.
    let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
    while matches!(waitpid(None, Some(WaitPidFlag::__WALL)), Ok(_) | Err(Errno::EINTR)) {}
    disk::sweep();
}

/// Forwards signals to `child` and reaps the processes that `reaps` selects (as in waitpid(2)), until the child exits.
/// Returns the child's exit code.
pub(crate) fn supervise_child(child: Pid, awaited: &SigSet, reaps: Pid) -> anyhow::Result<i32> {
    loop {
        let signal = awaited.wait()?;
        if signal != Signal::SIGCHLD {
            // This fails only if the child has just exited, which the next iteration notices.
            let _ = kill(child, if signal == KEEPER_DIED { Signal::SIGKILL } else { signal });
            continue;
        }
        loop {
            match waitpid(reaps, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::Exited(pid, code)) if pid == child => return Ok(code),
                Ok(WaitStatus::Signaled(pid, signal, _)) if pid == child => return Ok(128 + signal as i32),
                Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => break,
                Ok(_) | Err(Errno::EINTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
    }
}

/// The subset of `signals` that this process does not ignore. Under nohup, for example, SIGHUP is ignored.
fn not_ignored<const N: usize>(signals: [Signal; N]) -> anyhow::Result<Vec<Signal>> {
    let status = Process::own().status().context("reading this process's status in /proc")?;
    Ok(signals.into_iter().filter(|&signal| !status.has_signal("SigIgn", signal)).collect())
}
