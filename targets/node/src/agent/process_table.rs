//! Decides which processes belong to the target, and which of them faults act on.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Mutex, OnceLock};

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid, getsid};
use squall_history::parallel::Locked;

use crate::procfs::{self, Process, Stat};

/// Sessions of processes that faults leave alone.
static SPARED: Mutex<BTreeSet<i32>> = Mutex::new(BTreeSet::new());

/// Excludes the processes of this session from the [`target`] from now on.
pub(super) fn spare(session: i32) {
    SPARED.locked().insert(session);
}

/// Includes all spared processes in the [`target`] again.
pub(super) fn spare_none() {
    SPARED.locked().clear();
}

/// Returns the root processes of the adopted system, if there is one.
static ADOPTED: OnceLock<fn() -> Vec<i32>> = OnceLock::new();

/// Makes faults act on the processes that `roots` returns and on their descendants, even if the agent did not start
/// them.
pub(super) fn act_on(roots: fn() -> Vec<i32>) {
    let _ = ADOPTED.set(roots);
}

/// Whether the target is an adopted system, which the agent did not start.
pub(super) fn is_adopted() -> bool {
    ADOPTED.get().is_some()
}

/// The processes that faults act on: the [`started`] processes that are not exempt from faults, or else the processes
/// of an adopted system.
pub(super) fn target() -> Vec<Stat> {
    if let Some(roots) = ADOPTED.get() {
        return family(&roots());
    }
    let spared = SPARED.locked().clone();
    started().into_iter().filter(|entry| !spared.contains(&entry.session)).collect()
}

/// All processes of the system under test: the agent's descendants, including zombies but excluding the helpers of
/// faults, which are in the agent's session. Processes of `squall shell` appear in session 0, because their session is
/// outside the pid namespace.
pub(super) fn started() -> Vec<Stat> {
    let own = getsid(None).unwrap_or(getpid()).as_raw();
    let all = procfs::table();
    let ours = if getpid() == Pid::from_raw(1) { None } else { Some(descendants(&all)) };
    let is_ours = |entry: &Stat| match &ours {
        Some(ours) => ours.contains(&entry.pid),
        // Processes of `squall shell` (session 0) are excluded, except for orphaned zombies, which init must reap.
        None => entry.session != 0 || entry.is_zombie() && entry.parent == 1,
    };
    all.into_iter().filter(|entry| entry.session != own && is_ours(entry)).collect()
}

/// All descendants of this process, zombies included.
pub(super) fn offspring() -> Vec<Stat> {
    let all = procfs::table();
    let ours = descendants(&all);
    all.into_iter().filter(|entry| ours.contains(&entry.pid)).collect()
}

/// The live processes among `roots` and their descendants, excluding those in the agent's session.
pub(super) fn family(roots: &[i32]) -> Vec<Stat> {
    let own = getsid(None).unwrap_or(getpid()).as_raw();
    let all = procfs::table();
    let family = procfs::family(&all, roots.iter().copied());
    let is_one = |entry: &Stat| family.contains(&entry.pid) && entry.session != own && !entry.is_zombie();
    all.into_iter().filter(is_one).collect()
}

/// Kills the processes of a session, and their descendants.
pub(super) fn kill_session(session: i32) {
    let members = started().into_iter().filter(|entry| entry.session == session);
    for entry in family(&Vec::from_iter(members.map(|entry| entry.pid))) {
        // The process may have exited meanwhile.
        let _ = kill(Pid::from_raw(entry.pid), Signal::SIGKILL);
    }
}

/// Whether a process exists and is not a zombie.
pub(super) fn lives(pid: i32) -> bool {
    Process::of(pid).stat().is_some_and(|entry| !entry.is_zombie())
}

/// A process and all its ancestors.
pub(super) fn above(pid: i32) -> BTreeSet<i32> {
    let mut found = BTreeSet::new();
    let mut next = Some(pid);
    while let Some(pid) = next.filter(|&pid| found.insert(pid)) {
        next = Process::of(pid).stat().map(|entry| entry.parent);
    }
    found
}

/// The pid of the process that is being started, or 0 if there is none.
static STARTING: AtomicI32 = AtomicI32::new(0);

/// Marks a process as starting, from its fork until this value is dropped, which hides it from faults that watch the
/// target. A fault that stopped it before its exec would deadlock: the fault would wait for the agent, and the agent
/// for the exec.
pub(super) struct Starting;

impl Starting {
    pub(super) fn new(pid: i32) -> Starting {
        STARTING.store(pid, Ordering::Release);
        Starting
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        STARTING.store(0, Ordering::Release);
    }
}

/// The pids of the target's live processes, for faults that watch them. Excludes a process that is still starting.
pub fn target_pids() -> Vec<i32> {
    let live = target().into_iter().filter(|entry| !entry.is_zombie()).map(|entry| entry.pid);
    live.filter(|&pid| pid != STARTING.load(Ordering::Acquire)).collect()
}

/// Resumes any stopped helper processes of the agent. The target's processes are not affected.
pub(super) fn wake_helpers() {
    let (session, own) = (getsid(None).unwrap_or(getpid()).as_raw(), getpid().as_raw());
    let stopped = |entry: &Stat| entry.state == 'T' && entry.session == session && entry.parent == own;
    for entry in procfs::table().into_iter().filter(stopped) {
        let _ = kill(Pid::from_raw(entry.pid), Signal::SIGCONT);
    }
}

/// The command lines of the target's live processes, with their ids.
pub(super) fn target_commands() -> Vec<(i32, Vec<String>)> {
    let command = |pid| Some((pid, Process::of(pid).words("cmdline")?));
    target_pids().into_iter().filter_map(command).collect()
}

/// The descendants of this process.
fn descendants(all: &[Stat]) -> BTreeSet<i32> {
    let own = getpid().as_raw();
    procfs::family(all, all.iter().filter(|entry| entry.parent == own).map(|entry| entry.pid))
}
