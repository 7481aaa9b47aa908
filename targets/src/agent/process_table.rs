//! Reads the process table from `/proc`.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid, getsid};

/// One process in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) pid: i32,
    pub(super) parent: i32,
    pub(super) session: i32,
    state: char,
}

impl Entry {
    pub(super) fn is_zombie(self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }
}

/// Sessions of processes that faults leave alone.
static SPARED: Mutex<BTreeSet<i32>> = Mutex::new(BTreeSet::new());

fn spared() -> MutexGuard<'static, BTreeSet<i32>> {
    SPARED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Excludes the processes of this session from the [`target`] from now on.
pub(super) fn spare(session: i32) {
    spared().insert(session);
}

/// Includes all spared processes in the [`target`] again.
pub(super) fn spare_none() {
    spared().clear();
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
pub(super) fn target() -> Vec<Entry> {
    if let Some(roots) = ADOPTED.get() {
        return family(&roots());
    }
    let spared = spared().clone();
    started().into_iter().filter(|entry| !spared.contains(&entry.session)).collect()
}

/// All processes of the system under test: the agent's descendants, including zombies but excluding the helpers of
/// faults, which are in the agent's session. Processes of `squall shell` appear in session 0, because their session is
/// outside the pid namespace.
pub(super) fn started() -> Vec<Entry> {
    let own = getsid(None).unwrap_or(getpid()).as_raw();
    let all = all();
    let ours = if getpid() == Pid::from_raw(1) { None } else { Some(descendants(&all, getpid().as_raw())) };
    let is_ours = |entry: &Entry| match &ours {
        Some(ours) => ours.contains(&entry.pid),
        // Processes of `squall shell` (session 0) are excluded, except for orphaned zombies, which init must reap.
        None => entry.session != 0 || entry.is_zombie() && entry.parent == 1,
    };
    all.into_iter().filter(|entry| entry.session != own && is_ours(entry)).collect()
}

/// All descendants of this process, zombies included.
pub(super) fn offspring() -> Vec<Entry> {
    let all = all();
    let ours = descendants(&all, getpid().as_raw());
    all.into_iter().filter(|entry| ours.contains(&entry.pid)).collect()
}

/// The live processes among `roots` and their descendants, excluding those in the agent's session.
pub(super) fn family(roots: &[i32]) -> Vec<Entry> {
    let own = getsid(None).unwrap_or(getpid()).as_raw();
    let all = all();
    let mut family: BTreeSet<i32> = roots.iter().copied().collect();
    roots.iter().for_each(|&root| family.extend(descendants(&all, root)));
    let is_one = |entry: &Entry| family.contains(&entry.pid) && entry.session != own && !entry.is_zombie();
    all.into_iter().filter(is_one).collect()
}

/// Whether a process exists and is not a zombie.
pub(super) fn lives(pid: i32) -> bool {
    entry(pid).is_some_and(|entry| !entry.is_zombie())
}

/// A process and all its ancestors.
pub(super) fn above(pid: i32) -> BTreeSet<i32> {
    let mut found = BTreeSet::new();
    let mut next = Some(pid);
    while let Some(pid) = next.filter(|&pid| found.insert(pid)) {
        next = entry(pid).map(|entry| entry.parent);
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
    let stopped = |entry: &Entry| entry.state == 'T' && entry.session == session && entry.parent == own;
    for entry in all().into_iter().filter(stopped) {
        let _ = kill(Pid::from_raw(entry.pid), Signal::SIGCONT);
    }
}

/// The command lines of the target's live processes, with their ids.
pub(super) fn target_commands() -> Vec<(i32, Vec<String>)> {
    let command = |pid: i32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let line = line.strip_suffix(b"\0").unwrap_or(&line);
        Some((pid, line.split(|&byte| byte == 0).map(|arg| String::from_utf8_lossy(arg).into()).collect()))
    };
    target_pids().into_iter().filter_map(command).collect()
}

fn all() -> Vec<Entry> {
    let Ok(directory) = fs::read_dir("/proc") else { return Vec::new() };
    let pids = directory.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut table: Vec<Entry> = pids.filter_map(entry).collect();
    table.sort_unstable_by_key(|entry| entry.pid);
    table
}

/// Reads the table entry of a process. `None` if the process no longer exists.
fn entry(pid: i32) -> Option<Entry> {
    parse(pid, &fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Parses the format of proc_pid_stat(5). The name, in parentheses, may itself contain spaces and parentheses.
fn parse(pid: i32, stat: &str) -> Option<Entry> {
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace();
    let state = fields.next()?.chars().next()?;
    let parent = fields.next()?.parse().ok()?;
    let _group = fields.next()?;
    let session = fields.next()?.parse().ok()?;
    Some(Entry { pid, parent, session, state })
}

fn descendants(all: &[Entry], root: i32) -> BTreeSet<i32> {
    let mut found = BTreeSet::from([root]);
    loop {
        let before = found.len();
        found.extend(
            all.iter().filter(|entry| found.contains(&entry.parent)).map(|e| e.pid).collect::<Vec<_>>(),
        );
        if found.len() == before {
            found.remove(&root);
            return found;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_blanks_and_parentheses_does_not_shift_the_fields() {
        let entry = parse(7, "7 (a) R (b) Z 3 4 5 0 -1 4194560 0").unwrap();
        assert_eq!(entry, Entry { pid: 7, parent: 3, session: 5, state: 'Z' });
    }

    #[test]
    fn descendants_are_found_at_any_depth_and_in_any_order() {
        let entry = |pid, parent| Entry { pid, parent, session: 0, state: 'S' };
        let all = [entry(2, 9), entry(5, 1), entry(7, 5), entry(9, 7), entry(11, 3)];
        assert_eq!(descendants(&all, 5), BTreeSet::from([2, 7, 9]));
    }
}
