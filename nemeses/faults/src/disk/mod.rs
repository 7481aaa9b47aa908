//! Disk faults: an in-memory file system, mounted on a node's data directory, that tracks which data was fsynced.
//!
//! It is used only in runs that request it, because it slows file operations down. It is mounted, empty, before the
//! target starts.
//!
//! File data is durable after fsync, fdatasync, or a write with O_SYNC or O_DSYNC. Names, attributes, truncations and
//! allocations become durable as on ext4 (see [`Tree`](tree::Tree)), and [sync(2) and syncfs(2)](syncs) save
//! everything. Memory maps work, and msync(2) makes their data durable. O_DIRECT alone does not, because a disk has its
//! own cache. Locks work.
//!
//! Reads that the page cache answers never reach the disk, so they neither fail nor wait.
//!
//! Where the file system cannot be mounted, fsyncs can still be failed or delayed by intercepting [system
//! calls](fsyncs).

mod content;
mod fs;
mod fsyncs;
mod profile;
mod server;
mod state;
mod syncs;
mod tree;
mod waiting;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::{Context as _, Result, bail};
use nix::unistd::{Pid, getpid};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_history::Receipt;
use squall_history::parallel::Locked;
use squall_history::text::{count, thousands};
use squall_node::Unavailable;
use squall_node::agent::NodeFault;
use squall_node::agent::calls::{Answers, Calls};
pub use squall_node::cluster::local::DISK;
use squall_node::cluster::local::SHARED_DISKS;

use self::content::Lost;
use self::fsyncs::Fsyncs;
pub use self::profile::Profile as DiskProfile;
use self::server::{Answer, Server, ServerRequest};
use self::state::Counts;
use self::syncs::{Syncs, flush_maps};

/// The probe argument that requires the FUSE file system. A null argument only requires that some disk fault works.
pub const FUSE: &str = "fuse";

/// The argument that announces a power failure to the disk, so that no fsync in progress succeeds. Otherwise a process
/// that is killed during an fsync would wait for it to complete, and no data would be lost.
pub const ANNOUNCE_POWER_FAILURE: &str = "fade";

/// The arguments of a disk fault.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskArgs {
    /// Fail or delay calls according to `profile`, until healed.
    Fail {
        /// Which calls fail or are delayed.
        profile: DiskProfile,
        /// Decides which calls fail.
        seed: u64,
    },
    /// Immediately discard all data that was not fsynced. All processes of the target must have exited.
    Lose {
        /// A seed that decides which unsaved data is kept or torn. With `None`, all of it is lost.
        tearing: Option<u64>,
    },
}

/// Injects disk faults on one node. The module documentation describes the file system.
#[derive(Default)]
pub struct Disk {
    data: PathBuf,
    means: Option<Means>,
    profile: DiskProfile,
    /// The number of errors that calls got under earlier profiles.
    earlier_errors: u64,
    /// Whether the target's `sync` and `syncfs` calls reach the file system.
    sees_syncs: bool,
}

/// The mechanism for disk faults, in a run that requested them.
enum Means {
    /// The FUSE file system.
    Fuse(Arc<Mutex<Server>>),
    /// Intercepted system calls, and the reason why FUSE is unavailable.
    Calls(Arc<Fsyncs>, Unavailable),
    /// No mechanism, and the reason why FUSE is unavailable.
    Nothing(Unavailable),
}

impl Means {
    /// Picks the best available mechanism.
    fn find(data: &Path) -> Result<Means> {
        let lacks = match has_own_mounts(data).and_then(|()| Server::start(DISK, data)) {
            Ok(server) => return Ok(Means::Fuse(Arc::new(Mutex::new(server)))),
            Err(error) => error.downcast::<Unavailable>()?,
        };
        eprintln!("no file system for disk faults: {lacks}");
        Ok(match Calls::probe() {
            Ok(()) => Means::Calls(Arc::new(Fsyncs::new(data)), lacks),
            Err(_) => Means::Nothing(lacks),
        })
    }

    /// Checks that the mechanism supports `args`: any fault for null, every fault for [`FUSE`], or else the given
    /// fault.
    fn suffice(&self, args: &Value) -> Result<()> {
        let lacks = match self {
            Means::Fuse(_) => return Ok(()),
            Means::Nothing(lacks) => return Err(lacks.clone().into()),
            Means::Calls(_, lacks) => lacks,
        };
        if args.is_null() {
            return Ok(());
        }
        if args == FUSE {
            return Err(lacks.clone().into());
        }
        match DiskArgs::deserialize(args).context("the arguments of a disk fault")? {
            DiskArgs::Fail { profile, .. } if profile.is_of_fsyncs() => Ok(()),
            DiskArgs::Fail { .. } => Err(only_fsyncs(lacks).into()),
            DiskArgs::Lose { .. } => Err(lacks.clone().into()),
        }
    }
}

impl NodeFault for Disk {
    fn kind(&self) -> &'static str {
        DISK
    }

    fn settle(&mut self, data: &Path, needed: bool) -> Result<()> {
        data.clone_into(&mut self.data);
        if needed {
            self.means = Some(Means::find(data)?);
            self.sees_syncs = squall_node::supervision::is_active() || Calls::probe().is_ok();
        }
        Ok(())
    }

    fn calls(&self) -> Option<Arc<dyn Answers>> {
        match &self.means {
            Some(Means::Calls(fsyncs, _)) => Some(fsyncs.clone() as Arc<dyn Answers>),
            Some(Means::Fuse(server)) if self.sees_syncs => {
                Some(Arc::new(Syncs { data: self.data.clone(), server: Arc::downgrade(server) }))
            }
            _ => None,
        }
    }

    fn io_errors(&mut self) -> u64 {
        let counts = match &self.means {
            _ if self.profile.is_idle() => None,
            Some(Means::Calls(fsyncs, _)) => Some(fsyncs.counts()),
            _ => match self.ask(&ServerRequest::Count) {
                Ok(Answer::Was(counts)) => Some(counts),
                _ => None,
            },
        };
        self.earlier_errors + counts.map_or(0, |counts| counts.errors())
    }

    /// If the run did not request disk faults, probes in a temporary directory.
    fn probe(&mut self, args: &Value) -> Result<()> {
        if let Some(means) = &self.means {
            return means.suffice(args);
        }
        // Name the directory randomly, not by pid: agents in containers can have the same pid and the same /tmp.
        let unique = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ());
        let place = std::env::temp_dir().join(format!("squall-fuse-{unique:x}"));
        std::fs::create_dir_all(&place).with_context(|| format!("making {}", place.display()))?;
        let tried = Means::find(&place).and_then(|means| means.suffice(args));
        std::fs::remove_dir(&place).with_context(|| format!("removing {}", place.display()))?;
        tried
    }

    fn help(&mut self) -> Result<()> {
        server::serve()
    }

    fn inject(&mut self, args: &Value, pids: &[i32]) -> Result<Receipt> {
        if args == ANNOUNCE_POWER_FAILURE {
            return match self.ask(&ServerRequest::Fade)? {
                Answer::Fades => Ok(Receipt::confirmed("no fsync succeeds any more")),
                other => bail!("the file system answered {other:?}"),
            };
        }
        match DiskArgs::deserialize(args).context("the arguments of a disk fault")? {
            DiskArgs::Fail { profile, seed } => {
                self.set(profile, seed)?;
                let by = match &self.means {
                    Some(Means::Calls(_, lacks)) => format!(", by its system calls ({})", lacks.what),
                    _ => String::new(),
                };
                Ok(Receipt::pending(format!("{profile} on {}{by}", self.data.display())))
            }
            DiskArgs::Lose { tearing } => self.lose(tearing, pids),
        }
    }

    /// Whether a power failure would lose anything now.
    fn observe(&mut self, _: &[i32]) -> Result<Value> {
        if !matches!(self.means, Some(Means::Fuse(_))) {
            return Ok(Value::Null);
        }
        flush_maps(&self.data)?;
        match self.ask(&ServerRequest::HasUnsaved)? {
            Answer::HasUnsaved(has_unsaved) => Ok(has_unsaved.into()),
            other => bail!("the file system answered {other:?}"),
        }
    }

    fn heal(&mut self, _: &[i32]) -> Result<Receipt> {
        let profile = self.profile;
        if profile.is_idle() {
            return Ok(Receipt::unconfirmed("no disk was faulty"));
        }
        let counts = self.set(DiskProfile::default(), 0)?;
        Ok(receipt(&profile, &counts))
    }
}

/// The error for a fault that needs FUSE when only system call interception is available.
fn only_fsyncs(lacks: &Unavailable) -> Unavailable {
    let what = format!("without FUSE only fsyncs can fail or be slow ({})", lacks.what);
    Unavailable::new(what, lacks.remedy.clone())
}

impl Disk {
    fn ask(&self, request: &ServerRequest) -> Result<Answer> {
        match &self.means {
            Some(Means::Fuse(server)) => server.locked().ask(request),
            Some(Means::Calls(_, lacks) | Means::Nothing(lacks)) => Err(lacks.clone().into()),
            None => bail!("the run did not ask for disk faults, so there is no file system"),
        }
    }

    fn set(&mut self, profile: DiskProfile, seed: u64) -> Result<Counts> {
        let counts = match &self.means {
            Some(Means::Calls(_, lacks)) if !profile.is_of_fsyncs() => return Err(only_fsyncs(lacks).into()),
            Some(Means::Calls(fsyncs, _)) => fsyncs.set(profile, seed),
            _ => match self.ask(&ServerRequest::Set { profile, seed })? {
                Answer::Was(counts) => counts,
                other => bail!("the file system answered {other:?}"),
            },
        };
        (self.profile, self.earlier_errors) = (profile, self.earlier_errors + counts.errors());
        Ok(counts)
    }

    fn lose(&mut self, tearing: Option<u64>, pids: &[i32]) -> Result<Receipt> {
        if !pids.is_empty() {
            bail!("pids {pids:?} still use the disk: they must exit before it loses data");
        }
        // This fails with the reason if there is no file system.
        self.ask(&ServerRequest::Count)?;
        // The kernel would otherwise write the data of memory maps back after the failure.
        flush_maps(&self.data)?;
        let begin = Instant::now();
        let answer = self.ask(&ServerRequest::Lose { tearing })?;
        let Answer::Lost(lost) = answer else { bail!("the file system answered {answer:?}") };
        let mut receipt = lost_receipt(&lost).with("us", begin.elapsed().as_micros() as u64);
        if !self.sees_syncs {
            receipt.evidence += " (sync and syncfs saved nothing: this machine has no seccomp notification)";
        }
        Ok(receipt)
    }
}

/// Checks that a mount at `data` cannot outlive the run: the agent is the init of its namespaces, or is in the cell.
fn has_own_mounts(data: &Path) -> Result<()> {
    if getpid() == Pid::from_raw(1) || data.starts_with(SHARED_DISKS) {
        return Ok(());
    }
    let what = "the agent has no private mount namespace, so a file system could outlive it";
    Err(Unavailable::new(what, "run the agent as root (with sudo)").into())
}

/// Builds the receipt of a disk fault. It is confirmed if at least one requested effect occurred, and none is missing
/// that was almost certain to occur. (Not all are required: many programs never read back their writes.)
fn receipt(profile: &DiskProfile, counts: &Counts) -> Receipt {
    let [fsyncs, reads, writes] = counts.held;
    let fail = |share: f64, of: u64| (share > 0.0).then_some(share * of as f64);
    // Calls that fail or are refused are not necessarily delayed.
    let wait = |ms: f64, eio: f64, of: u64| (ms > 0.0).then_some((1.0 - eio) * of as f64);
    let let_in = counts.writes.saturating_sub(counts.refused);
    // Per effect: the expected minimum (if requested), the call, the outcome, the calls affected, and all calls.
    let effects = [
        (fail(profile.eio_fsync, counts.fsyncs), "fsync", "failed", counts.fsyncs_failed, counts.fsyncs),
        (fail(profile.eio_read, counts.reads), "read", "failed", counts.reads_failed, counts.reads),
        (fail(profile.eio_write, counts.writes), "write", "failed", counts.writes_failed, counts.writes),
        (
            wait(profile.slow_fsync_ms, profile.eio_fsync, counts.fsyncs),
            "fsync",
            "delayed",
            fsyncs,
            counts.fsyncs,
        ),
        (wait(profile.slow_read_ms, profile.eio_read, counts.reads), "read", "delayed", reads, counts.reads),
        (wait(profile.slow_write_ms, profile.eio_write, let_in), "write", "delayed", writes, counts.writes),
        // A full disk need not refuse any write, because overwrites need no free space.
        (profile.room_mib.map(|_| 0.0), "write", "refused", counts.refused, counts.writes),
    ];
    let (mut words, mut happened, mut failed) = (Vec::new(), false, false);
    for (expected, what, how, n, of) in effects {
        let Some(expected) = expected else { continue };
        happened |= n > 0;
        failed |= n == 0 && expected >= super::EXPECTED_EFFECTS_MIN;
        words.push(format!("{} of {} {how}", thousands(n), count(of, what)));
    }
    let held: u64 = counts.held.iter().sum();
    let mean_ms = if held > 0 { counts.held_us as f64 / held as f64 / 1000.0 } else { 0.0 };
    let mut evidence = words.join(", ");
    if held > 0 {
        evidence += &format!(" by {mean_ms:.1} ms");
    }
    Receipt { confirmed: happened && !failed, ..Receipt::confirmed(evidence) }
        .with("fsyncs", counts.fsyncs)
        .with("fsyncs_failed", counts.fsyncs_failed)
        .with("reads", counts.reads)
        .with("reads_failed", counts.reads_failed)
        .with("writes", counts.writes)
        .with("writes_failed", counts.writes_failed)
        .with("refused", counts.refused)
        .with("delayed", held)
        .with("delay_ms_mean", (mean_ms * 1000.0).round() / 1000.0)
}

/// The maximum number of files listed in the receipt of a power failure.
const CHANGED_FILES_MAX: usize = 32;

/// A power failure is confirmed even if there was no unsaved data to lose.
fn lost_receipt(lost: &Lost) -> Receipt {
    let Lost { bytes, files, names, survived, oldest_ms, ref changed } = *lost;
    let mut evidence = match (bytes, names) {
        (0, 0) if survived == 0 => "nothing was lost: all data was fsynced".to_owned(),
        (0, 0) => "nothing lost".to_owned(),
        _ => {
            format!("{} of {} and {} lost", count(bytes, "byte"), count(files, "file"), count(names, "name"))
        }
    };
    if survived > 0 {
        evidence += &format!(", {} kept in whole or in part", count(survived, "unsaved change"));
    }
    let mut receipt = Receipt::confirmed(evidence);
    receipt.measured.extend(oldest_ms.map(|ms| ("oldest_ms".to_owned(), ms.into())));
    receipt
        .with("bytes", bytes)
        .with("files", files)
        .with("names", names)
        .with("survived", survived)
        .with("changed_files", serde_json::json!(changed[..changed.len().min(CHANGED_FILES_MAX)]))
}

#[cfg(test)]
mod tests;
