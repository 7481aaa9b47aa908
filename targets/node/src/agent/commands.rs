//! Commands that run beside a process of the target, with its image and its user. Faults act on them too, but their
//! exits are results rather than crashes.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use super::process_table;
use crate::procfs;

/// How a command has ended.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct CommandEnd {
    /// The status as wait(2) gives it.
    pub status: i32,
    /// Whether it ended while squall was stopping it or its node.
    pub is_forced: bool,
    /// Whether processes that it started are still running.
    pub has_survivors: bool,
}

impl CommandEnd {
    /// The status, decoded.
    pub fn status(&self) -> ExitStatus {
        ExitStatus::from_raw(self.status)
    }
}

/// The commands whose end the controller has not fetched yet, by pid.
#[derive(Default)]
pub(super) struct Commands(BTreeMap<i32, Option<CommandEnd>>);

impl Commands {
    pub(super) fn started(&mut self, pid: i32) {
        self.0.insert(pid, None);
    }

    /// Records the exit of a process, and returns whether it belonged to a command.
    pub(super) fn reaped(&mut self, process: &procfs::Stat, status: ExitStatus, is_forced: bool) -> bool {
        if let Some(end) = self.0.get_mut(&process.pid) {
            let is_survivor = |other: &procfs::Stat| other.session == process.pid && !other.is_zombie();
            let has_survivors = process_table::started().iter().any(is_survivor);
            *end = Some(CommandEnd { status: status.into_raw(), is_forced, has_survivors });
        }
        self.0.contains_key(&process.session)
    }

    pub(super) fn poll(&mut self, pid: i32) -> Option<CommandEnd> {
        self.0.get(&pid)?.as_ref()?;
        self.0.remove(&pid)?
    }

    pub(super) fn kill(&self, pid: i32) {
        if self.0.contains_key(&pid) {
            let session = process_table::started().into_iter().filter(|entry| entry.session == pid);
            for entry in process_table::family(&Vec::from_iter(session.map(|entry| entry.pid))) {
                // The process may have exited meanwhile.
                let _ = kill(Pid::from_raw(entry.pid), Signal::SIGKILL);
            }
        }
    }
}
