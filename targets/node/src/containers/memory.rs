//! The memory limit of a service.
//!
//! Most users may not create a control group, so the agent measures the memory that the kernel could not reclaim, and
//! chooses the process that the kernel would kill. Runtimes size their heaps by the limit of their control group, so
//! the service finds its own limit in those files.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::statvfs::statvfs;
use serde::{Deserialize, Serialize};

use crate::procfs::{self, Process, Stat};
use crate::sys::container::share_memory;

/// The least time between two measurements. It is shorter than the agent's longest sleep.
const MEASURE_EVERY: Duration = Duration::from_millis(50);

/// The most memory that a service may use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryLimit {
    pub bytes: u64,
    /// The key of the compose file that sets it.
    pub key: String,
}

/// The files in which programs look for the memory limit of this process's control group (cgroups(7)).
pub(super) fn limit_files() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in Process::own().read("cgroup").unwrap_or_default().lines() {
        let [_, controllers, group] = Vec::from_iter(line.splitn(3, ':'))[..] else { continue };
        let (mount, name) = match controllers {
            "" => (Path::new("/sys/fs/cgroup"), "memory.max"),
            "memory" => (Path::new("/sys/fs/cgroup/memory"), "memory.limit_in_bytes"),
            _ => continue,
        };
        files.push(mount.join(name));
        files.push(mount.join(group.trim_start_matches('/')).join(name));
    }
    files.dedup();
    files.retain(|file| file.exists());
    files
}

/// Compares the memory of one start of a service with its limit.
pub(crate) struct MemoryWatch {
    limit: u64,
    /// The mount points of the service's tmpfs volumes, whose files count as its memory.
    tmpfs: Vec<PathBuf>,
    measured: Instant,
    last_victim: Option<i32>,
}

/// The finding that a service uses too much memory.
pub(crate) struct Excess {
    /// The process with the most memory.
    pub(crate) victim: i32,
    limit: u64,
}

impl fmt::Display for Excess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mib = self.limit >> 20;
        write!(f, "fatal: out of memory: killed at the service's limit of {mib} MiB (exit code 137)")
    }
}

impl MemoryWatch {
    pub(super) fn new(limit: u64, tmpfs: Vec<PathBuf>) -> MemoryWatch {
        MemoryWatch { limit, tmpfs, measured: Instant::now(), last_victim: None }
    }

    /// Measures the service whose first process has this pid, if a measurement is due.
    pub(crate) fn excess(&mut self, first: i32) -> Option<Excess> {
        if self.measured.elapsed() < MEASURE_EVERY {
            return None;
        }
        self.measured = Instant::now();
        let table = procfs::table();
        let family = procfs::family(&table, [first]);
        let mut members = Vec::from_iter(table.into_iter().filter(|it| family.contains(&it.pid)));
        members.retain(|it| !it.is_zombie() && !share_memory(it.pid, it.parent));
        if members.iter().any(|it| Some(it.pid) == self.last_victim) {
            return None;
        }
        // The first sum is cheap, but counts a page once for each process that maps it.
        self.largest_if_over(&members, "status", "RssAnon")?;
        let victim = self.largest_if_over(&members, "smaps_rollup", "Pss_Anon")?;
        self.last_victim = Some(victim);
        Some(Excess { victim, limit: self.limit })
    }

    /// The largest process, if the private memory in this field of an entry exceeds the limit, together with the files.
    /// Shared memory does not count: a mapped file of the image's writable layer looks the same.
    fn largest_if_over(&self, members: &[Stat], entry: &str, field: &str) -> Option<i32> {
        let mut sizes = Vec::new();
        for member in members {
            let Some(found) = Process::of(member.pid).fields(entry) else { continue };
            let [private, freed] = [field, "LazyFree"].map(|field| found.bytes(field).unwrap_or(0));
            sizes.push((private.saturating_sub(freed), member.pid));
        }
        let volumes = self.tmpfs.iter().filter_map(|folder| statvfs(folder).ok());
        let in_files: u64 = volumes.map(|it| (it.blocks() - it.blocks_free()) * it.fragment_size()).sum();
        let in_processes: u64 = sizes.iter().map(|(size, _)| size).sum();
        if in_processes + in_files <= self.limit {
            return None;
        }
        sizes.into_iter().max().map(|(_, pid)| pid)
    }
}
