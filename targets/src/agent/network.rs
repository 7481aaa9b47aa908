//! The network of the system under test, where that is not the agent's, as for most containers.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, Result, anyhow};
use nix::sched::{CloneFlags, setns};

use super::process_table::{is_adopted, target_pids};

/// A network that the agent is not in.
#[derive(Clone, Debug)]
pub struct Network {
    /// Held open, so that it can be entered after its processes have ended.
    namespace: Arc<File>,
    /// As the kernel names it.
    name: PathBuf,
}

impl PartialEq for Network {
    fn eq(&self, other: &Network) -> bool {
        self.is(other)
    }
}

impl Eq for Network {}

impl Network {
    /// That of the system under test; nothing if it is the agent's own. A container has another one after each start.
    pub fn of_target() -> Option<Network> {
        if !is_adopted() {
            return None;
        }
        Network::of(*target_pids().first()?)
    }

    /// That of a process, if it is another one.
    pub(super) fn of(pid: i32) -> Option<Network> {
        let namespace = File::open(format!("/proc/{pid}/ns/net")).ok()?;
        let name = fs::read_link(format!("/proc/self/fd/{}", namespace.as_raw_fd())).ok()?;
        let is_other = fs::read_link("/proc/self/ns/net").ok().as_ref() != Some(&name);
        is_other.then(|| Network { namespace: Arc::new(namespace), name })
    }

    /// Its name, as a word.
    pub(super) fn name(&self) -> String {
        self.name.to_string_lossy().chars().filter(char::is_ascii_digit).collect()
    }

    /// Whether it is the same one, by whatever process it was found.
    pub fn is(&self, other: &Network) -> bool {
        self.name == other.name
    }

    /// Does something in it. What is started there stays there.
    ///
    /// # Errors
    /// If this process may not enter it.
    pub fn within<T: Send>(&self, act: impl FnOnce() -> T + Send) -> Result<T> {
        let done = thread::scope(|scope| {
            // Only this thread enters it.
            let inside = scope.spawn(|| setns(&self.namespace, CloneFlags::CLONE_NEWNET).map(|()| act()));
            inside.join()
        });
        done.map_err(|_| anyhow!("a thread panicked"))?.context("entering the network of the system")
    }
}
