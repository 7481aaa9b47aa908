//! Prepares a process for its start: its files, its initial data, its user and its program folder.

pub(super) mod files;

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use nix::libc::{CLD_DUMPED, CLD_EXITED, CLD_KILLED};
use nix::unistd::{User, getpid};

use self::files::path_in;
use super::calls::{Answers, Calls, ImitatedUsers, one_user_filter};
use super::logs::log;
use super::logs::output::Output;
use super::protocol::DATA_DIR;
use super::{Prepare, Spawn};
use crate::containers::Root;
use crate::isolation::disk::{save, sync};
use crate::isolation::rights::HOW_TO_ASK;
use crate::unavailable::Unavailable;
use crate::{inherited, programs, sys};

/// Time limit of a command that sets up data, below the 30 s for which the controller waits.
const INIT_MAX: Duration = Duration::from_secs(28);

/// The output of the last health check, in the node's own `/run`.
const CHECK_OUTPUT: &str = "/run/health-check";

/// The most bytes that [`output`] reads from each stream.
const OUTPUT_MAX: u64 = 64 << 10;

/// The mode of generated files. Some hold secrets, and programs reject such files if other users can read them.
const OWN: u32 = 0o600;

/// The settings for starting a process, in addition to its [`Spawn`].
#[derive(Default)]
pub(super) struct SpawnSettings {
    user: Option<User>,
    path: String,
    /// Whether faults skip the process.
    pub(super) spared: bool,
    /// The image in which the process runs.
    pub(super) root: Option<Root>,
    /// The capabilities that the process keeps, as a mask. `None` on a node that is not local.
    pub(super) capabilities: Option<u64>,
    /// Whether its syncs succeed without waiting for the disk.
    pub(super) skips_syncs: bool,
}

impl SpawnSettings {
    pub(super) fn new(capabilities: Option<u64>, skips_syncs: bool) -> SpawnSettings {
        SpawnSettings { capabilities, skips_syncs, ..SpawnSettings::default() }
    }

    /// Builds a command for `program`, which is looked up in the process's configured search path before `PATH`.
    pub(super) fn command(&self, program: &str) -> Command {
        if let Some(root) = &self.root {
            return root.command(program);
        }
        let found = programs::find_in(&self.path, program);
        let mut command = match &found {
            _ if program == "squall" => Command::new("/proc/self/exe"),
            Some(path) => Command::new(path),
            None => Command::new(program),
        };
        command.env_clear().envs(inherited::variables());
        // The program may start other programs from the same folder.
        let folder = found.and_then(|path| Some(path.parent()?.to_owned()));
        let folders =
            folder.into_iter().chain(programs::folders(&self.path)).filter(|folder| folder.is_dir());
        let first: String = folders.map(|folder| format!("{}:", folder.display())).collect();
        if !first.is_empty() {
            command.env("PATH", first + &std::env::var("PATH").unwrap_or_default());
        }
        command
    }

    /// Explains why `program` did not start. A program that the node's machine lacks is [`Unavailable`].
    pub(super) fn not_started(&self, program: &str, error: anyhow::Error) -> anyhow::Error {
        let cause = error.downcast_ref::<io::Error>();
        // The kernel refuses a program whose file has capabilities that the process may not get.
        if self.capabilities.is_some() && cause.and_then(io::Error::raw_os_error) == Some(nix::libc::EPERM) {
            return error.context(format!("starting {program} ({HOW_TO_ASK})"));
        }
        let is_missing = cause.is_some_and(|it| it.kind() == ErrorKind::NotFound);
        if !is_missing || self.root.is_some() {
            return error.context(format!("starting {program}"));
        }
        let is_hidden =
            getpid().as_raw() == 1 && (program.starts_with("/tmp/") || program.starts_with("/run/"));
        let hint = if is_hidden { " (a local node has a /tmp and a /run of its own)" } else { "" };
        Unavailable::new(format!("starting {program}{hint}: {error:#}"), "install it there").into()
    }

    /// Makes the command run with the configured rights, and as the configured user or in the image. Call this last
    /// when building the command.
    pub(super) fn apply(&self, command: &mut Command) {
        self.apply_in(command, None);
    }

    /// The handler of the calls that set and read ids, if the process's users are imitated.
    pub(super) fn imitation(&self) -> Option<Arc<dyn Answers>> {
        self.root.as_ref().filter(|root| !root.has_users).map(|_| Arc::new(ImitatedUsers) as _)
    }

    /// Starts a command to which the settings were applied: the main process, or one beside it.
    pub(super) fn spawn(&self, command: &mut Command, is_main: bool) -> io::Result<Child> {
        match &self.root {
            Some(root) => root.spawn(command, is_main),
            None => command.spawn(),
        }
    }

    /// Applies the settings to a command that no fault acts on, and starts it.
    fn start_helper(&self, mut command: Command, workdir: Option<&Path>) -> Result<Child> {
        Calls::observed(self.imitation(), None, false, self.skips_syncs)?.watch(&mut command)?;
        self.apply_in(&mut command, workdir);
        Ok(self.spawn(&mut command, false)?)
    }

    /// Like `apply`. In an image, `workdir` replaces the working directory.
    fn apply_in(&self, command: &mut Command, workdir: Option<&Path>) {
        if let Some(kept) = self.capabilities {
            sys::limit_capabilities(command, kept);
        }
        if let Some(root) = &self.root {
            if !root.has_users {
                sys::container::filter_child(command, one_user_filter(false));
            }
            root.enter(command, workdir);
        } else if let Some(user) = &self.user {
            sys::appear_as(command, user.uid, user.gid);
        }
    }
}

/// Creates any missing files and initial data below `data`, and updates the settings for starting the process.
pub(super) fn prepare(manner: &mut SpawnSettings, wanted: &Prepare, data: &Path, logs: &File) -> Result<()> {
    let place = data.to_string_lossy();
    for (name, text) in &wanted.files {
        make(data, name, &text.replace(DATA_DIR, &place)).with_context(|| format!("making {name}"))?;
    }
    let user = match &wanted.user {
        None => None,
        Some(name) => {
            let known = User::from_name(name).with_context(|| format!("looking for the user {name}"))?;
            Some(known.with_context(|| format!("there is no user {name} on this machine"))?)
        }
    };
    let usual = SpawnSettings::new(manner.capabilities, manner.skips_syncs);
    *manner = SpawnSettings { user, path: wanted.path.clone(), spared: wanted.spared, ..usual };
    let done = data.join(format!(".{}-is-set-up", wanted.name));
    if !wanted.init.is_empty() && !done.exists() {
        let argv: Vec<String> = wanted.init.iter().map(|word| word.replace(DATA_DIR, &place)).collect();
        set_up_data(manner, wanted, &argv, data, logs)?;
        File::create(&done)?;
        // The initial data counts as written long before the run, so a power failure must not remove it.
        save(data).context("saving what was set up")?;
    }
    Ok(())
}

fn set_up_data(
    manner: &SpawnSettings,
    wanted: &Prepare,
    argv: &[String],
    data: &Path,
    logs: &File,
) -> Result<()> {
    let [program, arguments @ ..] = argv else { return Ok(()) };
    let (pipe, output) = Output::to(log(logs, &wanted.name)?)?;
    let mut command = manner.command(program);
    command
        .args(arguments)
        .env("HOME", data)
        .envs(wanted.env.iter().map(|(name, value)| (name, value.replace(DATA_DIR, &data.to_string_lossy()))))
        .current_dir(data)
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output);
    let child = manner.start_helper(command, None).map_err(|error| manner.not_started(program, error))?;
    let status = wait_within(child, INIT_MAX)?;
    pipe.flush();
    match status {
        Some(status) if status.success() => Ok(()),
        Some(status) => {
            bail!("{program}, which sets up the data, failed ({status}): see {}.log", wanted.name)
        }
        None => bail!("{program}, which sets up the data, took more than {} s", INIT_MAX.as_secs()),
    }
}

/// Runs a health check or a hook. Returns why it failed, if it did.
pub(super) fn check(
    manner: &SpawnSettings,
    spawn: &Spawn,
    workdir: Option<&Path>,
    limit: Duration,
) -> Result<Option<String>> {
    let [program, arguments @ ..] = &spawn.argv[..] else { bail!("the command has no program") };
    let (pipe, output) = Output::to(File::create(CHECK_OUTPUT)?)?;
    let mut command = manner.command(program);
    command.args(arguments).envs(&spawn.env).stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
    let child = manner.start_helper(command, workdir).with_context(|| format!("starting {program}"))?;
    Ok(match wait_within(child, limit)? {
        Some(status) if status.success() => None,
        Some(status) => {
            pipe.flush();
            let output = fs::read(CHECK_OUTPUT)?;
            let output = String::from_utf8_lossy(&output);
            Some(format!(
                "failed ({status}): {}",
                output.trim().lines().last().unwrap_or("it printed nothing")
            ))
        }
        None => Some(format!("took more than {} s", limit.as_secs_f64())),
    })
}

/// Runs a short command with the settings of its process. Returns its standard output, followed by its standard error.
pub(super) fn output(manner: &SpawnSettings, spawn: &Spawn, data: &Path, limit: Duration) -> Result<String> {
    let fill = |word: &String| word.replace(DATA_DIR, &data.to_string_lossy());
    let [program, arguments @ ..] = &spawn.argv[..] else { bail!("the command has no program") };
    let ((stdout, to_stdout), (stderr, to_stderr)) = (UnixStream::pair()?, UnixStream::pair()?);
    let mut command = manner.command(&fill(program));
    command
        .args(arguments.iter().map(fill))
        .envs(spawn.env.iter().map(|(name, value)| (name, fill(value))))
        .current_dir(data)
        .stdin(Stdio::null())
        .stdout(OwnedFd::from(to_stdout))
        .stderr(OwnedFd::from(to_stderr));
    let status = wait_within(
        manner.start_helper(command, None).with_context(|| format!("starting {program}"))?,
        limit,
    )?;
    let status = status.with_context(|| format!("{program} took more than {} s", limit.as_secs()))?;
    let mut printed = Vec::new();
    for stream in [stdout, stderr] {
        // A child of the command may keep the other end open, so reading ends with `WouldBlock`.
        stream.set_nonblocking(true)?;
        let _ = stream.take(OUTPUT_MAX).read_to_end(&mut printed);
    }
    let printed = String::from_utf8_lossy(&printed).into_owned();
    let last = printed.trim().lines().last().unwrap_or("it printed nothing");
    ensure!(status.success(), "{program} failed ({status}): {last}");
    Ok(printed)
}

/// Waits for `child` to exit. If it exceeds `limit`, kills it and returns `None`.
fn wait_within(mut child: Child, limit: Duration) -> Result<Option<ExitStatus>> {
    let began = Instant::now();
    while began.elapsed() <= limit {
        // `try_wait` would also return a stop, while another thread of the agent traces the child.
        if let Some((CLD_EXITED | CLD_KILLED | CLD_DUMPED, _)) = sys::child_state(child.id() as i32)? {
            return Ok(Some(child.wait()?));
        }
        sleep(Duration::from_millis(5));
    }
    child.kill()?;
    child.wait()?;
    Ok(None)
}

/// Creates a file below `data`. An existing file is kept, because the process may have changed it.
fn make(data: &Path, name: &str, text: &str) -> Result<()> {
    let path = path_in(data, name)?;
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    match OpenOptions::new().write(true).create_new(true).mode(OWN).open(&path) {
        Ok(mut file) => {
            file.write_all(text.as_bytes())?;
            sync(&path)?;
            Ok(path.parent().map_or(Ok(()), sync)?)
        }
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error.into()),
    }
}
