//! Finds and ends the processes of a run.

use std::process::Child;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::squall::said;

pub(crate) fn end(child: Child) {
    let pid = Pid::from_raw(child.id() as i32);
    let _ = kill(pid, Signal::SIGKILL);
    let _ = said(child);
}

/// A process as `/proc` shows it.
pub(crate) struct Seen {
    pid: Pid,
    pub(crate) command: String,
    parent: String,
    leads_session: bool,
}

impl Seen {
    /// Whether this is an agent, its guard, or the process that cleans up after both. All three run the same program.
    pub(crate) fn is_ours(&self) -> bool {
        is_agent(&self.command)
    }

    pub(crate) fn is_guard(&self) -> bool {
        self.is_ours() && !is_agent(&self.parent)
    }

    pub(crate) fn is_agent(&self) -> bool {
        self.is_ours() && !self.is_guard() && self.leads_session
    }
}

fn is_agent(command: &str) -> bool {
    command.starts_with("/var/tmp/squall-") && command.trim_end().ends_with(" agent")
}

/// The processes for which `wanted` returns true.
pub(crate) fn processes(wanted: fn(&Seen) -> bool) -> Vec<Pid> {
    let command = |pid: &str| {
        std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default().replace('\0', " ")
    };
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Ok(pid) = name.parse() else { continue };
        let stat = std::fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        // State, parent, group, session.
        let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or_default().split(' ').collect();
        let [_, parent, _, session, ..] = fields[..] else { continue };
        let seen = Seen {
            pid: Pid::from_raw(pid),
            command: command(&name),
            parent: command(parent),
            leads_session: session == name,
        };
        if wanted(&seen) {
            found.push(seen.pid);
        }
    }
    found
}
