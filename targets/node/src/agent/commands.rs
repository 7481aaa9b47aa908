//! Commands that run beside a process of the target, with its image and its user. Faults act on them too, but their
//! exits are results rather than crashes.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::logs::output::Output;
use super::process_table;
use crate::containers::PidNamespace;
use crate::procfs;

/// How a command has ended.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct CommandEnd {
    /// The status as wait(2) gives it.
    pub status: i32,
    /// Whether it ended while squall was stopping it or its node, or with its service.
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
pub(super) struct Commands(BTreeMap<i32, Started>);

struct Started {
    output: Arc<Output>,
    /// That of its service, whose end kills it.
    namespace: Option<PidNamespace>,
    end: Option<CommandEnd>,
}

impl Commands {
    pub(super) fn started(&mut self, pid: i32, output: Arc<Output>, namespace: Option<PidNamespace>) {
        self.0.insert(pid, Started { output, namespace, end: None });
    }

    /// Records the exit of a process, and returns whether it belonged to a command.
    pub(super) fn reaped(&mut self, process: &procfs::Stat, status: ExitStatus, is_forced: bool) -> bool {
        if let Some(Started { output, namespace, end }) = self.0.get_mut(&process.pid) {
            output.flush();
            let is_forced =
                is_forced || !status.success() && namespace.as_ref().is_some_and(|it| !it.lives());
            let is_survivor = |other: &procfs::Stat| other.session == process.pid && !other.is_zombie();
            let has_survivors = process_table::started().iter().any(is_survivor);
            *end = Some(CommandEnd { status: status.into_raw(), is_forced, has_survivors });
        }
        self.0.contains_key(&process.session)
    }

    pub(super) fn poll(&mut self, pid: i32) -> Option<CommandEnd> {
        self.0.get(&pid)?.end?;
        self.0.remove(&pid)?.end
    }

    pub(super) fn kill(&self, pid: i32) {
        if self.0.contains_key(&pid) {
            process_table::kill_session(pid);
        }
    }
}
