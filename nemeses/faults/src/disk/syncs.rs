//! sync(2) and syncfs(2) on the faulty disk. The kernel does not pass them on to a FUSE server, so the agent intercepts
//! the target's system calls.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, Weak};

use anyhow::{Context as _, Result};
use nix::libc;
use nix::unistd::syncfs;
use squall_history::parallel::Locked;
use squall_node::agent::calls::{Answer, Answers, Call, Watched};
use squall_node::cluster::local::SHARED_DISKS;
use squall_node::containers::save;
use squall_node::procfs::Process;

use super::server::{Server, ServerRequest};

/// Saves everything on the disk at `data`, and on the shared disks, before the kernel executes such a call. Faults do
/// not affect these calls.
#[derive(Clone)]
pub(super) struct Syncs {
    pub(super) data: PathBuf,
    pub(super) server: Weak<Mutex<Server>>,
}

/// Makes the kernel pass the data that was written through memory maps to the file system.
pub(super) fn flush_maps(data: &Path) -> Result<()> {
    let root = File::open(data).with_context(|| format!("opening {}", data.display()))?;
    syncfs(&root).context("collecting what was written through memory maps")
}

impl Syncs {
    fn save_all(&self, disk: &Path) -> Result<()> {
        // Another agent has the server of a shared disk.
        if disk != self.data {
            return Ok(save(disk)?);
        }
        flush_maps(&self.data)?;
        self.server.upgrade().context("the disk is gone")?.locked().ask(&ServerRequest::SaveAll).map(drop)
    }
}

impl Answers for Syncs {
    fn watched(&self) -> Vec<Watched> {
        vec![Watched::every(libc::SYS_sync), Watched::every(libc::SYS_syncfs)]
    }

    fn answer(&self, call: &Call<'_>) -> Answer {
        let device = |path: &Path| fs::metadata(path).map(|file| file.dev()).ok();
        let file = Process::of(call.thread).path(format_args!("fd/{}", call.args[0] as i32));
        let shared = fs::read_dir(SHARED_DISKS).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut disks = Vec::from_iter(shared.chain([self.data.clone()]));
        if call.number == libc::SYS_syncfs {
            disks.retain(|disk| device(disk) == device(&file));
        }
        if disks.is_empty() {
            return Answer::Pass;
        }
        let syncs = self.clone();
        Answer::PassAfter(Box::new(move || {
            for disk in disks {
                syncs.save_all(&disk).unwrap_or_else(|error| eprintln!("sync: {error:#}"));
            }
        }))
    }
}
