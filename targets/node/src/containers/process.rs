//! The settings of a container's process other than its files: groups, resource limits, kernel settings and standard
//! streams.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::process::Command;
use std::{io, thread};

use anyhow::{Context as _, Result};
use nix::pty::openpty;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::stat::{Mode, fchmod};
use nix::sys::termios::{OutputFlags, SetArg, tcgetattr, tcsetattr};
use nix::unistd::{Gid, Uid};
use serde::{Deserialize, Serialize};

use super::imitation::Credentials;
use super::memory::MemoryLimit;
use crate::procfs::Process;
use crate::sys::container;
use crate::{supervision, sys};

/// The resources that `ulimits` can name.
const RESOURCES: [(&str, Resource); 16] = [
    ("as", Resource::RLIMIT_AS),
    ("core", Resource::RLIMIT_CORE),
    ("cpu", Resource::RLIMIT_CPU),
    ("data", Resource::RLIMIT_DATA),
    ("fsize", Resource::RLIMIT_FSIZE),
    ("locks", Resource::RLIMIT_LOCKS),
    ("memlock", Resource::RLIMIT_MEMLOCK),
    ("msgqueue", Resource::RLIMIT_MSGQUEUE),
    ("nice", Resource::RLIMIT_NICE),
    ("nofile", Resource::RLIMIT_NOFILE),
    ("nproc", Resource::RLIMIT_NPROC),
    ("rss", Resource::RLIMIT_RSS),
    ("rtprio", Resource::RLIMIT_RTPRIO),
    ("rttime", Resource::RLIMIT_RTTIME),
    ("sigpending", Resource::RLIMIT_SIGPENDING),
    ("stack", Resource::RLIMIT_STACK),
];

/// The settings of the process of a compose service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessSettings {
    /// Supplementary groups.
    pub groups: Vec<u32>,
    /// The soft and the hard limit of each resource, by its name in `ulimits`.
    pub limits: BTreeMap<String, [u64; 2]>,
    pub sysctls: BTreeMap<String, String>,
    /// Whether the standard streams are a terminal.
    pub has_terminal: bool,
    /// Whether standard input stays open instead of being empty.
    pub has_input: bool,
    /// The signal that asks the process to stop, if it is not SIGTERM.
    pub stop_signal: Option<i32>,
    /// Whether an init is process 1, and the program its child.
    pub has_init: bool,
    pub memory: Option<MemoryLimit>,
}

/// The limit on open files under Docker.
const OPEN_FILES: u64 = 1 << 20;

fn resource(name: &str) -> Option<Resource> {
    RESOURCES.iter().find(|(known, _)| *known == name).map(|(_, resource)| *resource)
}

impl ProcessSettings {
    /// Applies the kernel settings, and reduces the others to what a process can get here. Returns the
    /// compose keys that are not applied in full.
    pub(super) fn settle(&mut self) -> Vec<String> {
        let mut unmet = Vec::new();
        for (name, wanted) in &mut self.limits {
            let own = resource(name).and_then(|it| Some((it, getrlimit(it).ok()?)));
            // The process inherits the agent's hard limit, so raise that one.
            let is_met = own.is_some_and(|(resource, (soft, hard))| {
                let is_met = wanted[1] <= hard || setrlimit(resource, soft, wanted[1]).is_ok();
                *wanted = if is_met { *wanted } else { [wanted[0].min(hard), hard] };
                is_met
            });
            unmet.extend((!is_met).then(|| format!("ulimits.{name}")));
        }
        if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
            self.limits.entry("nofile".to_owned()).or_insert([hard.min(OPEN_FILES); 2]);
        }
        for (name, value) in &self.sysctls {
            // Other settings than those of the node's network would change the machine.
            let path = name.strip_prefix("net.").map(|it| format!("/proc/sys/net/{}", it.replace('.', "/")));
            if path.is_none_or(|path| fs::write(path, value).is_err()) {
                unmet.push(format!("sysctls.{name}"));
            }
        }
        unmet
    }

    fn groups_with(&self, gid: u32) -> impl Iterator<Item = u32> {
        BTreeSet::from_iter(self.groups.iter().copied().chain([gid])).into_iter()
    }

    /// Makes the process begin with imitated credentials.
    pub(super) fn imitate(&mut self, uid: u32, gid: u32) -> Result<()> {
        let credentials = Credentials::new(uid, gid, self.groups_with(gid).collect());
        let limit = match supervision::is_active() {
            true => supervision::ask(&supervision::Request::Imitate(serde_json::to_value(credentials)?))?,
            false => credentials.register(),
        };
        self.limits.insert("locks".to_owned(), [limit, u64::MAX]);
        Ok(())
    }

    /// Gives the child of `command` its limits, its user and its groups.
    pub(super) fn apply(&self, command: &mut Command, uid: u32, gid: u32, has_users: bool) {
        let limits = self.limits.iter().filter_map(|(name, limits)| Some((resource(name)?, *limits)));
        container::limit(command, limits.collect());
        let groups = self.groups_with(gid).map(Gid::from_raw).collect();
        let (uid, gid) = (Uid::from_raw(uid), Gid::from_raw(gid));
        if has_users {
            container::change_user(command, uid, gid, groups);
        } else if !uid.is_root() {
            sys::appear_as(command, uid, gid);
        }
    }

    /// Connects the standard streams of a command, whose output goes to `log`, as the service asks.
    pub(crate) fn connect(&self, command: &mut Command, log: &File) -> Result<()> {
        // The kernel passes a terminal's data on at a time of its own choosing, which no seed could repeat.
        if self.has_terminal && !supervision::is_active() {
            let terminal = terminal(log.try_clone()?).context("making a terminal")?;
            command.stdin(terminal.try_clone()?).stdout(terminal.try_clone()?).stderr(terminal);
            container::take_terminal(command);
        } else if self.has_terminal || self.has_input {
            // A pipe that its reader also has open for writing never ends.
            let (reader, _writer) = io::pipe()?;
            let path = Process::own().path(format_args!("fd/{}", reader.as_raw_fd()));
            command.stdin(File::options().read(true).write(true).open(path)?);
        }
        Ok(())
    }
}

/// A terminal whose output is appended to `log` until its last user has closed it.
fn terminal(mut log: File) -> Result<OwnedFd> {
    let ends = openpty(None, None)?;
    // Unlike the descriptors of `openpty`, their copies are closed at an exec.
    let (mut master, slave) = (File::from(ends.master.try_clone()?), ends.slave.try_clone()?);
    // Any user of the container may open it again, as `/dev/stderr`.
    fchmod(&slave, Mode::from_bits_truncate(0o666))?;
    let mut settings = tcgetattr(&slave)?;
    settings.output_flags.remove(OutputFlags::ONLCR);
    tcsetattr(&slave, SetArg::TCSANOW, &settings)?;
    thread::Builder::new().name("terminal".into()).spawn(move || io::copy(&mut master, &mut log))?;
    Ok(slave)
}
