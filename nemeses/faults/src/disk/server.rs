//! The process that serves a node's file system, and the agent's connection to it.
//!
//! The server is a separate process. A process that accesses a file system that it serves itself can deadlock when it
//! is killed, waiting for its own reply.

use std::fs::{self, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use fuser::{BackgroundSession, Config, Session, SessionACL};
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::stat::{major, minor};
use serde::{Deserialize, Serialize};
use squall_node::Unavailable;
use squall_node::agent::helper;
use squall_node::cluster::local::SHARED_DISKS;
use squall_node::procfs;
use squall_node::supervision::{self, Request};

use super::content::Lost;
use super::fs::Fs;
use super::profile::Profile;
use super::state::{Counts, Disk};
use super::tree::Attributes;

/// How long the server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The number of calls that the server handles concurrently.
pub(super) const THREADS: usize = 2;
/// The major and minor device numbers of `/dev/fuse`, from the kernel's device list.
const FUSE: (u64, u64) = (10, 229);
const REMEDY: &str = "load the module (sudo modprobe fuse) and let this user open the device (sudo chmod 666 \
    /dev/fuse); in a container, start it with --device /dev/fuse --security-opt seccomp=unconfined \
    --security-opt apparmor=unconfined (no capability is needed)";

/// A request from the agent to the server.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum ServerRequest {
    /// Mount the file system at this path. Always the first request.
    Mount(PathBuf),
    /// Fail or delay calls according to `profile` from now on.
    Set { profile: Profile, seed: u64 },
    /// Report the counts under the current profile.
    Count,
    /// Report whether anything is not durable.
    HasUnsaved,
    /// Make everything durable.
    SaveAll,
    /// The power is about to fail.
    Fade,
    /// Discard unsaved data. With a seed, a random part of it survives, as in a torn write.
    Lose { tearing: Option<u64> },
}

/// A reply from the server.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Answer {
    Mounted,
    /// The counts under the profile until now.
    Was(Counts),
    HasUnsaved(bool),
    Saved,
    Fades,
    Lost(Lost),
    Unavailable(Unavailable),
    Error(String),
}

/// The connection to a server. Dropping it stops the server and unmounts the file system.
pub(super) struct Server {
    child: Child,
    line: Option<BufReader<UnixStream>>,
}

impl Server {
    /// Starts a server that mounts an empty file system at `data`.
    pub(super) fn start(kind: &str, data: &Path) -> Result<Server> {
        let (own, its) = UnixStream::pair()?;
        own.set_read_timeout(Some(ANSWER_MAX))?;
        let child = helper(kind)
            .stdin(Stdio::from(OwnedFd::from(its)))
            .spawn()
            .context("starting the file system")?;
        let mut server = Server { child, line: Some(BufReader::new(own)) };
        if supervision::is_active() {
            // In a deterministic run, the server must be scheduled once to ask the supervisor to stop scheduling it.
            // Outside of the nodes, a program takes longer to start.
            let start_ms = if data.starts_with(SHARED_DISKS) { 500 } else { 10 };
            std::thread::sleep(Duration::from_millis(start_ms));
        }
        match server.ask(&ServerRequest::Mount(data.to_owned()))? {
            Answer::Mounted => Ok(server),
            other => bail!("the file system answered {other:?}"),
        }
    }

    pub(super) fn ask(&mut self, ask: &ServerRequest) -> Result<Answer> {
        if !matches!(self.child.try_wait(), Ok(None)) {
            bail!("the file system process has exited: see agent.log");
        }
        let line = self.line.as_mut().context("the file system process was stopped")?;
        let mut text = serde_json::to_string(ask)?;
        text.push('\n');
        let mut said = String::new();
        let exchange = || line.get_mut().write_all(text.as_bytes()).and_then(|()| line.read_line(&mut said));
        let asked = supervision::directly(exchange)?;
        if asked.context("asking the file system")? == 0 {
            bail!("the file system process has exited: see agent.log");
        }
        match serde_json::from_str(&said).context("parsing the file system's reply")? {
            Answer::Unavailable(what) => Err(what.into()),
            Answer::Error(message) => bail!("the file system: {message}"),
            answer => Ok(answer),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The server exits when its input is closed.
        self.line = None;
        let _ = supervision::directly(|| self.child.wait());
    }
}

/// The server's main loop: answers requests until standard input closes, and then unmounts the file system.
pub(super) fn serve() -> Result<()> {
    supervision::tell(&Request::BecomeDevice)?;
    let line = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut mounted: Option<Mounted> = None;
    for ask in BufReader::new(line.try_clone()?).lines() {
        // The agent is gone.
        let Ok(ask) = ask else { break };
        let answer = answer(&mut mounted, serde_json::from_str(&ask)?).unwrap_or_else(|error| {
            match error.downcast_ref::<Unavailable>() {
                Some(what) => Answer::Unavailable(what.clone()),
                None => Answer::Error(format!("{error:#}")),
            }
        });
        let mut text = serde_json::to_string(&answer)?;
        text.push('\n');
        (&line).write_all(text.as_bytes())?;
    }
    Ok(())
}

fn answer(mounted: &mut Option<Mounted>, ask: ServerRequest) -> Result<Answer> {
    let disk = mounted.as_ref().map(|mounted| &mounted.disk).context("it is not mounted");
    Ok(match ask {
        ServerRequest::Mount(at) => {
            *mounted = Some(Mounted::new(&at, parent_id())?);
            Answer::Mounted
        }
        ServerRequest::Set { profile, seed } => Answer::Was(disk?.set(profile, seed)),
        ServerRequest::Count => Answer::Was(disk?.lock().counts),
        ServerRequest::HasUnsaved => Answer::HasUnsaved(disk?.lock().tree.has_unsaved()),
        ServerRequest::SaveAll => {
            disk?.lock().tree.save_all();
            Answer::Saved
        }
        // In a deterministic run, no fsync is in progress while the agent runs, and none may be blocked.
        ServerRequest::Fade if supervision::is_active() => Answer::Fades,
        ServerRequest::Fade => {
            disk?.fade();
            Answer::Fades
        }
        ServerRequest::Lose { tearing } => Answer::Lost(disk?.lose(tearing)),
    })
}

/// A mounted file system, which is unmounted on drop.
pub(super) struct Mounted {
    pub(super) disk: Disk,
    at: PathBuf,
    session: Option<BackgroundSession>,
}

impl Mounted {
    /// Mounts an empty file system on the directory `at`, keeping its owner and mode. The agent's own calls are exempt
    /// from faults.
    pub(super) fn new(at: &Path, agent: u32) -> Result<Mounted> {
        let root = fs::metadata(at).with_context(|| format!("looking at {}", at.display()))?;
        let attributes = Attributes::new((root.mode() & 0o7777) as u16, root.uid(), root.gid());
        let disk = Disk::new(attributes, capacity());
        let device = OpenOptions::new().read(true).write(true).open("/dev/fuse").map_err(|error| {
            Unavailable::new(format!("there is no FUSE here: opening /dev/fuse: {error}"), REMEDY)
        })?;
        // Check the device number: a container may have /dev/null at the path /dev/fuse.
        let number = device.metadata().context("looking at /dev/fuse")?.rdev();
        if (major(number), minor(number)) != FUSE {
            let what = "there is no FUSE here: /dev/fuse is not the FUSE device";
            return Err(Unavailable::new(what, REMEDY).into());
        }
        let options = format!(
            "fd={},rootmode=40000,user_id={},group_id={},allow_other,default_permissions",
            device.as_raw_fd(),
            nix::unistd::geteuid(),
            nix::unistd::getegid()
        );
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some("squall"), at, Some("fuse.squall"), flags, Some(options.as_str())).map_err(|errno| {
            match errno {
                Errno::EPERM | Errno::ENODEV => Unavailable::new(
                    format!("a FUSE file system cannot be mounted ({})", errno.desc()),
                    REMEDY,
                )
                .into(),
                errno => anyhow::Error::from(errno).context(format!("mounting on {}", at.display())),
            }
        })?;
        let mut mounted = Mounted { disk: disk.clone(), at: at.to_owned(), session: None };
        let mut config = Config::default();
        config.acl = SessionACL::All;
        config.n_threads = Some(THREADS);
        let session = Session::from_fd(Fs { disk, agent }, device.into(), SessionACL::All, config)?;
        mounted.session = Some(session.spawn()?);
        Ok(mounted)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // Processes that still use the file system get errors.
        let _ = umount2(&self.at, MntFlags::MNT_DETACH);
    }
}

/// The size of the disk: half of the available memory, where its files are kept, but at least 1 GiB.
fn capacity() -> u64 {
    const LEAST: u64 = 1 << 30;
    procfs::memory().bytes("MemAvailable").map_or(LEAST, |bytes| (bytes / 2).max(LEAST))
}
