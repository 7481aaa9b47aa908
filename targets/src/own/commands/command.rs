//! One command, and one run of it on a node or on the controller.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::{Value, json};
use squall_history::Rule;
use squall_history::text::shortened;
use squall_node::agent::logs;
use tokio::process::Child;
use tokio::time::{sleep, timeout};

use crate::agent::{CommandEnd, CommandRequest, Spawn};
use crate::cluster::NodeHandle;
use crate::own::sdk::Sdk;
use crate::own::tail::Tail;

/// The shortest and the longest pause between two looks at a running command.
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_millis(100);

/// How long a killed command may take to end.
const KILL_MAX: Duration = Duration::from_secs(10);

/// The number of last lines that describe a failure, and the length at which each is cut.
const LINES: usize = 3;
const LINE_CHARS: usize = 300;

/// The most reads of a command's output at a time, since it may never end.
const READS_MAX: usize = 16;

/// The most commands whose files stay open for the processes that they have left behind, and their number so far.
const FOLLOWED_MAX: u64 = 32;
static FOLLOWED: AtomicU64 = AtomicU64::new(0);

/// When a command runs. All but the last are the prefixes of test commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    First,
    Parallel,
    Serial,
    Singleton,
    Anytime,
    Eventually,
    Finally,
    /// This many copies run all the time.
    Load(usize),
}

/// Where a command runs.
#[derive(Clone)]
pub(crate) enum Place {
    /// On its node, beside the process of this name.
    Beside(String),
    /// On the controller, in this folder.
    Controller(PathBuf),
}

#[derive(Clone)]
pub(crate) struct Command {
    /// The name of its operations.
    pub(crate) name: String,
    pub(crate) role: Role,
    /// The node on which it runs or, on the controller, to which it is pointed.
    pub(crate) node: NodeHandle,
    pub(crate) place: Place,
    pub(crate) argv: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    /// The rule that it breaks if it fails.
    pub(crate) rule: Option<Rule>,
}

pub(crate) enum Outcome {
    /// Its process is down or paused, so it was not started.
    NodeIsDown,
    KilledByFault,
    /// It was killed because its time was up.
    Stopped,
    /// It ended by itself, after printing these last lines.
    Ended(ExitStatus, String),
}

/// The output of a running command.
struct Output {
    tail: Tail,
    log: File,
    name: String,
    last: VecDeque<String>,
}

/// A running command. Dropping one of the controller kills it with its children.
enum Running<'a> {
    OnNode(&'a NodeHandle, i32),
    OnController(Child, Pid),
}

impl Command {
    /// The value of its operations.
    pub(super) fn value(&self) -> Value {
        match &self.place {
            Place::Beside(process) if process == self.node.name() => json!({ "in": process }),
            Place::Beside(process) => json!({ "in": process, "node": self.node.name() }),
            Place::Controller(_) => json!({ "node": self.node.name() }),
        }
    }

    /// Runs the command until it ends, or kills it when `stop` completes. The nodes' logs are in `logs`.
    ///
    /// # Errors
    /// The command cannot be started, or its agent does not answer.
    pub(crate) async fn run(
        &self,
        sdk: &Sdk,
        logs: &Path,
        stop: impl Future<Output = ()>,
    ) -> Result<Outcome> {
        let is_on_node = matches!(self.place, Place::Beside(_));
        let connection = is_on_node.then(|| sdk.connect(self.node.name())).transpose()?;
        let mut env = self.env.clone();
        env.extend(connection.iter().flat_map(|connection| connection.env.clone()));
        let log = logs.join(self.node.name()).join(if is_on_node {
            "test-commands.log"
        } else {
            "client-load.log"
        });
        let (mut output, path) =
            Output::new(&self.name, connection.as_ref().map_or(logs, |it| &it.folder), &log)?;
        let started = self.start(env, &path).await;
        fs::remove_file(&path)?;
        let ended = match started {
            Ok(Some(running)) => running.wait(&mut output, stop).await.map(Some),
            other => other.map(|_| None),
        };
        output.copy(true);
        let has_survivors = matches!(ended, Ok(Some((CommandEnd { has_survivors: true, .. }, _))));
        let last = Vec::from(std::mem::take(&mut output.last)).join("\n");
        match connection {
            Some(_) if has_survivors && FOLLOWED.fetch_add(1, Ordering::Relaxed) < FOLLOWED_MAX => {
                tokio::spawn(output.follow());
            }
            Some(connection) => sdk.disconnect(&connection.local),
            None => {}
        }
        let Some((end, is_stopped)) = ended? else { return Ok(Outcome::NodeIsDown) };
        Ok(match end.status() {
            _ if is_stopped => Outcome::Stopped,
            _ if end.is_forced => Outcome::KilledByFault,
            status => Outcome::Ended(status, last),
        })
    }

    async fn start(&self, env: BTreeMap<String, String>, output: &Path) -> Result<Option<Running<'_>>> {
        match &self.place {
            Place::Beside(process) => {
                let spawn = Spawn { name: process.clone(), argv: self.argv.clone(), env };
                let pid =
                    self.node.command::<Option<i32>>(CommandRequest::Start { spawn, output: output.into() });
                Ok(pid.await?.map(|pid| Running::OnNode(&self.node, pid)))
            }
            Place::Controller(folder) => {
                let (program, arguments) = self.argv.split_first().context("the command is empty")?;
                let output = File::options().append(true).open(output)?;
                let mut command = tokio::process::Command::new(program);
                command.args(arguments).envs(env).current_dir(folder).process_group(0);
                command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
                let child = command.spawn().with_context(|| format!("starting {program}"))?;
                let group = Pid::from_raw(child.id().context("it has no pid")? as i32);
                Ok(Some(Running::OnController(child, group)))
            }
        }
    }
}

impl Running<'_> {
    /// The end of the command, and whether it was killed because of `stop`.
    async fn wait(
        mut self,
        output: &mut Output,
        stop: impl Future<Output = ()>,
    ) -> Result<(CommandEnd, bool)> {
        let (began, mut stop) = (Instant::now(), pin!(stop));
        loop {
            let pause = (began.elapsed() / 8).clamp(POLL_MIN, POLL_MAX);
            let is_stopped = timeout(pause, &mut stop).await.is_ok();
            output.copy(false);
            if let Some(end) = self.poll().await? {
                return Ok((end, false));
            } else if is_stopped {
                return self.kill().await.map(|end| (end, true));
            }
        }
    }

    async fn poll(&mut self) -> Result<Option<CommandEnd>> {
        match self {
            Running::OnNode(node, pid) => node.command(CommandRequest::Poll { pid: *pid }).await,
            Running::OnController(child, _) => Ok(child.try_wait()?.map(|status| CommandEnd {
                status: status.into_raw(),
                is_forced: false,
                has_survivors: false,
            })),
        }
    }

    async fn kill(&mut self) -> Result<CommandEnd> {
        let since = Instant::now();
        loop {
            match self {
                Running::OnNode(node, pid) => node.command::<()>(CommandRequest::Kill { pid: *pid }).await?,
                Running::OnController(_, group) => killpg(*group, Signal::SIGKILL)?,
            }
            sleep(POLL_MIN).await;
            if let Some(end) = self.poll().await? {
                return Ok(CommandEnd { is_forced: true, ..end });
            }
            anyhow::ensure!(since.elapsed() < KILL_MAX, "it still runs after SIGKILL");
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Running::OnController(_, group) = self {
            // The group is usually empty by now.
            let _ = killpg(*group, Signal::SIGKILL);
        }
    }
}

impl Output {
    /// Creates the file in `folder` to which the command writes, and returns its path too.
    fn new(name: &str, folder: &Path, log: &Path) -> Result<(Output, PathBuf)> {
        static FILES: AtomicU64 = AtomicU64::new(0);
        let path = folder.join(format!(".output-{}", FILES.fetch_add(1, Ordering::Relaxed)));
        log.parent().map_or(Ok(()), fs::create_dir_all)?;
        let log = File::options().create(true).append(true).open(log).context("opening the command's log")?;
        let tail = Tail::of_file(&path).context("making a file for the command's output")?;
        Ok((Output { tail, log, name: name.to_owned(), last: VecDeque::new() }, path))
    }

    /// Copies new lines to the log, each after the command's name.
    fn copy(&mut self, has_ended: bool) {
        let Output { tail, log, name, last } = self;
        for _ in 0..READS_MAX {
            let mut text = Vec::new();
            let mut add = |line: &[u8]| text.extend([name.as_bytes(), b": ", line, b"\n"].concat());
            let has_read = tail.read(&mut add);
            if has_ended && !has_read {
                tail.flush(&mut add);
            }
            if !text.is_empty() {
                let lines = Vec::from_iter(text[..text.len() - 1].rsplit(|&byte| byte == b'\n').take(LINES));
                for line in lines.into_iter().rev().map(|line| line.get(name.len() + 2..).unwrap_or_default())
                {
                    last.push_back(shortened(&String::from_utf8_lossy(line), LINE_CHARS).to_string());
                }
                last.drain(..last.len().saturating_sub(LINES));
                // A failure to write a log does not change a verdict.
                let _ = log.write_all(&text).and_then(|()| logs::reopen(log)).map(|log| logs::trim(&log));
            }
            if !has_read {
                break;
            }
        }
    }

    /// Keeps copying the output of the processes that a command has left behind, until the run ends.
    async fn follow(mut self) {
        loop {
            sleep(5 * POLL_MAX).await;
            self.copy(false);
        }
    }
}
