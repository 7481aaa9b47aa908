//! The processes that clean up after an agent on a shared machine.

use std::fs;
use std::io::{self, PipeReader, Read, pipe};
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::PathBuf;
use std::process::exit;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, setpgid};
use serde::{Deserialize, Serialize};

use super::NodeFault;
use super::adopted::{self, Adopted};
use super::process_table;
use crate::isolation::cell::supervise_child;
use crate::isolation::mounts;
use crate::procfs::Stat;
use crate::sys;
use crate::unavailable::Unavailable;

/// The abstract socket name that the agent and its guard hold as a lock, so that only one agent at a time runs in a
/// network namespace. Abstract socket names are scoped to that namespace.
const CLAIM: &[u8] = b"squall-agent";
/// How long to wait for a previous agent that is still shutting down, for example after its controller was killed.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(20);
/// How long processes may take to be gone after SIGKILL.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// Supervises an agent on a shared machine and outlives it, because nothing else would clean up there.
///
/// If permitted (as root), the agent becomes the init of a pid namespace with private mounts, so the kernel removes all
/// its processes and mounts when it exits. Otherwise orphans are reparented to the *guard*, the agent's parent, which
/// kills them. The agent dies if its guard dies. However the agent ends, the *executor*, a process in a separate
/// process group, then [sweeps](NodeFault::sweep) up after each fault and removes the scratch directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guard {
    /// The scratch directory. It is removed with all its content, including the node's logs and data.
    pub scratch: PathBuf,
    /// Keeps the scratch directory instead of removing it.
    #[serde(default)]
    pub keep: bool,
}

impl Guard {
    /// Forks this single-threaded process into guard, executor and agent. Returns only in the agent.
    pub(super) fn enter(&self, faults: &mut [Box<dyn NodeFault>], service: Option<&Adopted>) -> Result<()> {
        let claim = claim(service)?;
        // Remove leftover faults: an earlier agent may have been killed together with its guard and executor.
        sweep(faults);
        // An adopted system's processes would not be visible from a new pid namespace.
        let namespaces = service.is_none() && may_make_namespaces()?;
        let mut awaited: SigSet = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP].into_iter().collect();
        awaited.add(Signal::SIGCHLD);
        sys::default(Signal::SIGCHLD)?;
        // The executor keeps these signals blocked, so that they cannot interrupt its cleanup.
        let mask = awaited.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
        if service.is_none() {
            prctl::set_child_subreaper(true)?;
        }
        let (until_dead, agent_lives) = pipe()?;
        let executor = match sys::fork_single_threaded()? {
            ForkResult::Parent { child } => child,
            ForkResult::Child => {
                drop(agent_lives);
                self.execute(until_dead, faults, service)
            }
        };
        drop(until_dead);
        if namespaces {
            unshare(CloneFlags::CLONE_NEWPID).context("making a pid namespace")?;
        }
        let (lifeline, guard_lives) = pipe()?;
        if let ForkResult::Parent { child } = sys::fork_single_threaded()? {
            drop(agent_lives);
            let code = supervise_child(child, &awaited, Pid::from_raw(-1)).unwrap_or(255);
            if service.is_none() {
                kill_orphans(executor);
            }
            // An error means that the executor was already reaped with the other children.
            let _ = waitpid(executor, None);
            if self.scratch.exists() && !self.keep {
                // The executor was killed before it could clean up.
                self.clean(faults, service);
            }
            exit(code);
        }
        drop(guard_lives);
        // The agent keeps the lock and the executor's pipe open until it exits, so that no other agent starts before
        // this one has healed its faults.
        std::mem::forget((claim, agent_lives));
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        let mut ends = [PollFd::new(lifeline.as_fd(), PollFlags::empty())];
        if poll(&mut ends, PollTimeout::ZERO)? > 0 {
            bail!("the guard of the agent was killed");
        }
        mask.thread_set_mask()?;
        if namespaces {
            own_mounts()?;
        }
        Ok(())
    }

    /// The executor's main function: waits until the write end of the pipe is closed everywhere, then cleans up.
    fn execute(
        &self,
        mut until_dead: PipeReader,
        faults: &mut [Box<dyn NodeFault>],
        service: Option<&Adopted>,
    ) -> ! {
        let _ = setpgid(Pid::from_raw(0), Pid::from_raw(0));
        let _ = until_dead.read_to_end(&mut Vec::new());
        self.clean(faults, service);
        exit(0)
    }

    /// Cleans up after the agent. Removing the scratch directory is retried, since processes that write there
    /// may still be exiting.
    fn clean(&self, faults: &mut [Box<dyn NodeFault>], service: Option<&Adopted>) {
        sweep(faults);
        if let Some(service) = service {
            let _ = service.network().map(|network| network.within(|| sweep(faults)));
            service.clone().restore();
        }
        if self.keep {
            return;
        }
        let deadline = Instant::now() + END_TIMEOUT;
        while let Err(error) = fs::remove_dir_all(&self.scratch) {
            if error.kind() == io::ErrorKind::NotFound {
                break;
            }
            if Instant::now() > deadline {
                eprintln!("removing {}: {error}", self.scratch.display());
                return;
            }
            sleep(Duration::from_millis(50));
        }
        // Remove the run's directory too, if this was its last node on this machine.
        if let Some(run) = self.scratch.parent() {
            let _ = fs::remove_dir(run);
        }
        if service.is_some() {
            adopted::remove_program();
        }
    }
}

fn sweep(faults: &mut [Box<dyn NodeFault>]) {
    for fault in faults {
        match fault.sweep() {
            Ok(left) => left.iter().for_each(|left| eprintln!("removed what was left: {left}")),
            Err(error) => eprintln!("sweeping after {}: {error:#}", fault.kind()),
        }
    }
}

/// Takes the lock that keeps other agents off this network, which is the machine's or a container's. If several nodes
/// share the network, the lock covers only this node.
fn claim(service: Option<&Adopted>) -> Result<UnixListener> {
    let own = match (service.and_then(Adopted::own_name), service.and_then(Adopted::network)) {
        (Some(name), _) => format!("-node-{name}"),
        (None, Some(network)) => format!("-{}", network.name()),
        (None, None) => String::new(),
    };
    let name = SocketAddr::from_abstract_name([CLAIM, own.as_bytes()].concat())?;
    let deadline = Instant::now() + CLAIM_TIMEOUT;
    loop {
        match UnixListener::bind_addr(&name) {
            Ok(claim) => return Ok(claim),
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                return Err(error).context("claiming this machine for one agent");
            }
            Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(20)),
            Err(_) => {
                let what =
                    "another squall agent is running on this machine, and two would undo each other's faults";
                return Err(Unavailable::new(what, "wait until its run has ended").into());
            }
        }
    }
}

/// Tests whether the namespaces can be created. A child process makes the attempt, because a partial success in this
/// process could not be undone.
fn may_make_namespaces() -> Result<bool> {
    if let ForkResult::Parent { child } = sys::fork_single_threaded()? {
        return Ok(waitpid(child, None)? == WaitStatus::Exited(child, 0));
    }
    let tried = || -> Result<bool> {
        unshare(CloneFlags::CLONE_NEWPID)?;
        if let ForkResult::Parent { child } = sys::fork_single_threaded()? {
            return Ok(waitpid(child, None)? == WaitStatus::Exited(child, 0));
        }
        own_mounts()?;
        Ok(true)
    };
    exit(i32::from(!tried().unwrap_or(false)))
}

/// Gives this process a private mount namespace, with a `/proc` for its pid namespace.
fn own_mounts() -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("making a mount namespace")?;
    mounts::private()?;
    mounts::proc()
}

/// Kills the orphans that an agent without a pid namespace has left, even stopped ones. Spares `but` and its children.
fn kill_orphans(but: Pid) {
    let deadline = Instant::now() + END_TIMEOUT;
    loop {
        let is_other = |entry: &Stat| entry.pid != but.as_raw() && entry.parent != but.as_raw();
        let left: Vec<Stat> = process_table::offspring().into_iter().filter(is_other).collect();
        if left.is_empty() || Instant::now() > deadline {
            break;
        }
        for entry in left {
            let pid = Pid::from_raw(entry.pid);
            match kill(pid, Signal::SIGKILL) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(errno) => eprintln!("killing pid {pid}: {}", errno.desc()),
            }
        }
        while let Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..)) =
            waitpid(Pid::from_raw(-1), Some(WaitPidFlag::WNOHANG))
        {}
        sleep(Duration::from_millis(2));
    }
}
