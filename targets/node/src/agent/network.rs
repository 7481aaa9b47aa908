//! The network namespace of the system under test, if it differs from the agent's, as it does for most containers.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, Result, anyhow};
use nix::sched::{CloneFlags, setns};

use super::process_table::{is_adopted, target_pids};
use crate::procfs::Process;

/// A network namespace that the agent is not in.
#[derive(Clone, Debug)]
pub struct Network {
    /// Held open, so that the namespace can be entered after its processes have exited.
    namespace: Arc<File>,
    /// The kernel's name for the namespace, such as `net:[4026531840]`.
    name: PathBuf,
}

impl PartialEq for Network {
    fn eq(&self, other: &Network) -> bool {
        self.is(other)
    }
}

impl Eq for Network {}

impl Network {
    /// The namespace of the system under test; `None` if it is the agent's. A container gets a new one at each start.
    pub fn of_target() -> Option<Network> {
        if !is_adopted() {
            return None;
        }
        Network::of(*target_pids().first()?)
    }

    /// The namespace of a process; `None` if it is the agent's.
    pub(super) fn of(pid: i32) -> Option<Network> {
        let namespace = File::open(Process::of(pid).path("ns/net")).ok()?;
        let name = fs::read_link(format!("/proc/self/fd/{}", namespace.as_raw_fd())).ok()?;
        let is_other = fs::read_link("/proc/self/ns/net").ok().as_ref() != Some(&name);
        is_other.then(|| Network { namespace: Arc::new(namespace), name })
    }

    /// The inode number of the namespace, as a string.
    pub(super) fn name(&self) -> String {
        self.name.to_string_lossy().chars().filter(char::is_ascii_digit).collect()
    }

    /// Whether both are the same namespace, regardless of the process through which each was found.
    pub fn is(&self, other: &Network) -> bool {
        self.name == other.name
    }

    /// Runs `act` inside the namespace. Processes that `act` starts stay in the namespace.
    ///
    /// # Errors
    /// If this process is not permitted to enter the namespace.
    pub fn within<T: Send>(&self, act: impl FnOnce() -> T + Send) -> Result<T> {
        let done = thread::scope(|scope| {
            // Only this thread enters the namespace.
            let inside = scope.spawn(|| setns(&self.namespace, CloneFlags::CLONE_NEWNET).map(|()| act()));
            inside.join()
        });
        done.map_err(|_| anyhow!("a thread panicked"))?.context("entering the network of the system")
    }
}
