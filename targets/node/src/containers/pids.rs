//! The pid namespace of a service. Each start makes a new one, which ends with its first process.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::{Child, Command};

use nix::sched::{CloneFlags, setns, unshare};

use crate::procfs::Process;

/// The file with the pid, on the node, of the namespace's first process. `squall exec` reads it too.
pub(crate) struct PidNamespace(pub(super) PathBuf);

impl PidNamespace {
    /// Starts the first process of a new namespace.
    pub(crate) fn create(&self, command: &mut Command) -> io::Result<Child> {
        let child = spawn_after(|| unshare(CloneFlags::CLONE_NEWPID), command)?;
        fs::write(&self.0, child.id().to_string()).map(|()| child)
    }

    /// Starts a further process in the namespace, or beside it if the service does not run.
    pub(crate) fn join(&self, command: &mut Command) -> io::Result<Child> {
        match self.open() {
            Some(namespace) => spawn_after(|| setns(namespace, CloneFlags::CLONE_NEWPID), command),
            None => command.spawn(),
        }
    }

    /// Whether the first process runs, and has not begun to exit.
    pub(crate) fn lives(&self) -> bool {
        self.open().is_some()
    }

    fn open(&self) -> Option<File> {
        let first = Process::of(fs::read_to_string(&self.0).ok()?);
        let is_alive = matches!(first.status()?.numbers("NSpid")[..], [_, 1]) && !first.is_exiting();
        File::open(first.path("ns/pid")).ok().filter(|_| is_alive)
    }
}

/// `change` chooses the namespace of this thread's children. It is undone, or the thread could start no threads.
fn spawn_after(change: impl FnOnce() -> nix::Result<()>, command: &mut Command) -> io::Result<Child> {
    let of_node = File::open(Process::of(1).path("ns/pid"))?;
    change()?;
    let child = command.spawn();
    setns(of_node, CloneFlags::CLONE_NEWPID)?;
    child
}
