//! Runs a command that may last long, and copies its output to a log.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::ExitStatus;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, killpg};
use squall_history::text::shortened;
use squall_node::agent::logs;
use tokio::process::Child;
use tokio::time::{sleep, timeout};

use super::command::{Command, Group, Place};
use super::tail::Tail;
use crate::agent::{CommandEnd, CommandRequest};
use crate::cluster::{NodeHandle, TestCalls};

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

/// The part of a command's output that counts as its response.
const RESPONSE_MAX: usize = 1 << 20;

/// The words in which Python, Node, Java, Ruby, Perl and Go report that a program's own code cannot be loaded.
const CANNOT_RUN: [&str; 13] = [
    "ModuleNotFoundError: ",
    "ImportError: ",
    ": No module named ",
    "NameError: ",
    "SyntaxError: ",
    "IndentationError: ",
    "ReferenceError: ",
    "Error: Cannot find module ",
    "[ERR_MODULE_NOT_FOUND]",
    "Could not find or load main class ",
    "(LoadError)",
    " in @INC ",
    "no required module provides package ",
];

fn line_of_mistake(output: &str) -> Option<&str> {
    // JavaScript also reports a response that is no JSON as a SyntaxError.
    let is_of_runtime =
        |line: &str| CANNOT_RUN.iter().any(|words| line.contains(words)) && !line.contains("JSON");
    // In a pipeline, the shell's exit code does not show a missing program.
    let is_of_shell = |line: &str| {
        line.contains("sh: ") && (line.ends_with(": not found") || line.ends_with(": command not found"))
    };
    output.lines().find(|line| is_of_runtime(line) || is_of_shell(line))
}

/// The destination of a command's output.
pub(crate) struct Log {
    /// The word before each line.
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    /// A folder for a temporary file, which the command can reach.
    pub(crate) scratch: PathBuf,
    /// Set if the command has left processes behind, whose output is still copied.
    pub(crate) is_followed: bool,
}

/// The end of an attempt of a step.
pub(crate) enum Outcome {
    /// Its process is down or paused, so it was not started.
    NodeIsDown,
    KilledByFault,
    /// It was killed because its time was up.
    Stopped,
    /// A command ended without success, after printing these last lines.
    Failed(ExitStatus, String),
    /// The step succeeded, with this response.
    Succeeded(String),
    /// The response is not the expected one. The text quotes it.
    Unexpected(String),
    /// A request or a query failed, or the step's own time limit passed.
    Unanswered(anyhow::Error),
}

impl Outcome {
    /// The line in which a command that has failed says that its own code is at fault.
    pub(crate) fn cannot_run(&self) -> Option<&str> {
        if let Outcome::Failed(_, last) = self { line_of_mistake(last) } else { None }
    }
}

/// The output of a running command.
struct Output {
    tail: Tail,
    log: File,
    name: String,
    last: VecDeque<String>,
    response: Vec<u8>,
}

/// A running command. Dropping one of the controller kills it with its children.
enum Running<'a> {
    OnNode(&'a NodeHandle, i32),
    OnController(Group, Child),
}

/// Runs a command until it ends, or kills it when `stop` completes.
pub(super) async fn run(
    command: Command<'_>,
    test_calls: Option<&TestCalls>,
    log: &mut Log,
    stop: impl Future<Output = ()>,
) -> Result<Outcome> {
    let (mut output, path) = Output::new(&log.name, &log.scratch, &log.path)?;
    let started = start(&command, test_calls, &path).await;
    fs::remove_file(&path)?;
    let ended = match started {
        Ok(Some(running)) => running.wait(&mut output, stop).await.map(Some),
        other => other.map(|_| None),
    };
    output.copy(true);
    let has_survivors = matches!(ended, Ok(Some((CommandEnd { has_survivors: true, .. }, _))));
    let last = Vec::from(std::mem::take(&mut output.last)).join("\n");
    let text = String::from_utf8_lossy(&output.response).into_owned();
    log.is_followed = has_survivors && FOLLOWED.fetch_add(1, Ordering::Relaxed) < FOLLOWED_MAX;
    if log.is_followed {
        tokio::spawn(output.follow());
    }
    let Some((end, is_stopped)) = ended? else { return Ok(Outcome::NodeIsDown) };
    Ok(match end.status() {
        _ if is_stopped => Outcome::Stopped,
        _ if end.is_forced => Outcome::KilledByFault,
        status if status.success() => Outcome::Succeeded(text),
        status => match line_of_mistake(&text).filter(|_| line_of_mistake(&last).is_none()) {
            Some(line) => Outcome::Failed(status, format!("{}\n{last}", shortened(line, LINE_CHARS))),
            None => Outcome::Failed(status, last),
        },
    })
}

async fn start<'a>(
    command: &Command<'a>,
    test_calls: Option<&TestCalls>,
    output: &Path,
) -> Result<Option<Running<'a>>> {
    if let Place::Beside(node, process) = command.place {
        let request = CommandRequest::Start { spawn: command.beside(process), output: output.into() };
        return Ok(node.command::<Option<i32>>(request).await?.map(|pid| Running::OnNode(node, pid)));
    }
    let output = File::options().append(true).open(output)?;
    let mut process = command.on_controller();
    if let Some(test_calls) = test_calls {
        test_calls.watch(process.as_std_mut())?;
    }
    let child = process.process_group(0).stdout(output.try_clone()?).stderr(output).spawn();
    let child = child.with_context(|| format!("starting {}", command.program()))?;
    Ok(Some(Running::OnController(Group::of(&child)?, child)))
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
            Running::OnController(_, child) => Ok(child.try_wait()?.map(|status| CommandEnd {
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
                Running::OnController(group, _) => killpg(group.0, Signal::SIGKILL)?,
            }
            sleep(POLL_MIN).await;
            if let Some(end) = self.poll().await? {
                return Ok(CommandEnd { is_forced: true, ..end });
            }
            anyhow::ensure!(since.elapsed() < KILL_MAX, "it still runs after SIGKILL");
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
        Ok((Output { tail, log, name: name.to_owned(), last: VecDeque::new(), response: Vec::new() }, path))
    }

    /// Copies new lines to the log, each after the command's name.
    fn copy(&mut self, has_ended: bool) {
        let Output { tail, log, name, last, response } = self;
        for _ in 0..READS_MAX {
            let mut text = Vec::new();
            let mut add = |line: &[u8]| {
                text.extend([name.as_bytes(), b": ", line, b"\n"].concat());
                if response.len() < RESPONSE_MAX {
                    response.extend(line.iter().chain(b"\n"));
                }
            };
            let has_read = tail.read(&mut add);
            if has_ended && !has_read {
                tail.flush(&mut add);
            }
            if !text.is_empty() {
                let lines: Vec<_> =
                    text[..text.len() - 1].rsplit(|&byte| byte == b'\n').take(LINES).collect();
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
