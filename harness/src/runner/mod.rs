//! Runs tests in child processes, so that a crash or a hang of one cannot hurt the others. This is the only place
//! where the harness starts other runs.
//!
//! A child runs the hidden command `squall child` with the flags of a [`TestSpec`]. It ignores `squall.toml` and the
//! `SQUALL_` environment variables for flags, and prints a [`Document`]. It heals and exits when its parent dies.

mod child_run;
mod hunt;
mod repetition;
#[cfg(test)]
mod tests;

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_node::procfs::Process;
use squall_results::Store;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Child;
use tokio::time::{sleep, timeout};

pub(crate) use self::child_run::ChildRun;
pub use self::child_run::RunError;
pub(crate) use self::hunt::{ChildHunt, HuntCommand};
use crate::exit::BadArgument;
use crate::run::{Shortcuts, plan};
use crate::signals::{SecondSignal, Stop};
use crate::spec::values::parse_duration;
use crate::{Squall, TestSpec};

/// The variable that replaces the time limit of every child.
const TIMEOUT: &str = "SQUALL_RUN_TIMEOUT";

/// The time limit of a child whose spec fails to plan in this process. The child is expected to report the same error.
const REFUSAL_MAX: Duration = Duration::from_secs(3600);

/// The caller of a runner, which decides how signals are handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// `hunt`, `rerun` and `shrink`. They discard runs that are stopped, so they do not wait long for them.
    Search(Shortcuts),
    /// `suite` and `compare`. They keep runs that are stopped.
    Batch,
    /// `test --deterministic`. Like `Batch`, but it shares standard error with the child.
    Command { quiet: bool },
    /// A test written in Rust. The process keeps its own signal handlers, and shares standard error with the child.
    Library,
}

/// Runs any number of tests in parallel.
pub(crate) struct Runner<'a> {
    squall: &'a Squall,
    store: &'a Store,
    caller: Caller,
    /// When this stop is requested, all children heal their faults and exit.
    pub(crate) stop: Stop,
}

impl<'a> Runner<'a> {
    /// A runner that stores its runs in `store`. Call it inside a tokio runtime.
    pub(crate) fn new(squall: &'a Squall, store: &'a Store, caller: Caller) -> io::Result<Runner<'a>> {
        let stop = match caller {
            Caller::Search(_) => {
                Stop::on_signal("healing faults and ending the active runs", SecondSignal::Ignore)?
            }
            // Print no message: the child prints its own when it gets the signal.
            Caller::Command { .. } => Stop::on_signal("", SecondSignal::Exit)?,
            Caller::Batch => Stop::on_signal("healing faults and saving the runs", SecondSignal::Exit)?,
            Caller::Library => Stop::default(),
        };
        Ok(Runner { squall, store, caller, stop })
    }

    /// Runs a test until it ends, exceeds its time limit, or is stopped. An invalid deterministic run is then repeated,
    /// and records whether the second run was the same.
    ///
    /// # Errors
    /// The process could not be started. A test without a verdict is a [`ChildRun`] with a [`RunError`].
    pub(crate) async fn run(&self, mut spec: TestSpec) -> Result<ChildRun> {
        if spec.deterministic {
            spec.seed.get_or_insert_with(crate::seed::fresh);
        }
        let mut first = self.run_once(spec).await?;
        if let Some(run) =
            first.run.as_ref().filter(|_| first.spec.deterministic && first.anomaly().is_some())
        {
            let second = self.start(first.spec.clone(), false).await?;
            // A second run without a verdict does not show whether the run is reproducible.
            if !self.stop.is_requested() && second.outcome.is_ok() {
                let noted = first.note_repetition(second.difference_from(run))?;
                first.outcome.iter_mut().for_each(|outcome| outcome.determinism.clone_from(&noted));
            }
            first.cpu = first.cpu.map(|cpu| cpu + second.cpu.unwrap_or_default());
            second.forget();
        }
        Ok(first)
    }

    /// Like [`run`](Runner::run), without a second run.
    pub(crate) async fn run_once(&self, spec: TestSpec) -> Result<ChildRun> {
        self.start(spec, matches!(self.caller, Caller::Command { .. } | Caller::Library)).await
    }

    async fn start(&self, spec: TestSpec, shares_errors: bool) -> Result<ChildRun> {
        let mut shortcuts =
            if let Caller::Search(shortcuts) = self.caller { shortcuts } else { Shortcuts::default() };
        // Do not end a deterministic run early: the command that repeats it would run on, and so differ.
        shortcuts.ends_at_crash &= !spec.deterministic;
        shortcuts.shows_progress = shares_errors && self.caller == Caller::Command { quiet: false };
        let mut command = child_command(&spec, self.store, shortcuts)?;
        if self.caller != Caller::Library {
            // Use a separate process group, so that Ctrl-C reaches only this process, which forwards it once.
            command.process_group(0);
        }
        if !shares_errors {
            command.stderr(Stdio::piped());
        }
        let grace = Duration::from_secs(if matches!(self.caller, Caller::Search(_)) { 20 } else { 120 });
        let ended = supervise(command, self.time_limit(&spec)?, grace, &self.stop).await;
        Ok(ChildRun::new(spec, self.store, ended.context("cannot run squall test")?))
    }

    fn time_limit(&self, spec: &TestSpec) -> Result<Duration, BadArgument> {
        match std::env::var(TIMEOUT) {
            Ok(text) => parse_duration(&text).map_err(|why| BadArgument(format!("{TIMEOUT}={text}: {why}"))),
            // No time limit: the user can see and stop this run, and virtual time can be much slower than real time.
            Err(_) if matches!(self.caller, Caller::Command { .. }) => Ok(Duration::MAX),
            Err(_) => {
                Ok(plan(self.squall, spec, self.store, 0).map_or(REFUSAL_MAX, |plan| plan.duration_max()))
            }
        }
    }
}

/// Replaces this process by a child run that is held at this time. Returns only if that fails.
pub(crate) fn become_held_child(spec: &TestSpec, at: Duration, store: &Store) -> io::Error {
    match child_command(spec, store, Shortcuts { hold_at: Some(at), ..Shortcuts::default() }) {
        Ok(mut command) => command.exec(),
        Err(error) => error,
    }
}

/// The command `squall child` for this test.
fn child_command(spec: &TestSpec, store: &Store, shortcuts: Shortcuts) -> io::Result<Command> {
    let Shortcuts { discarded, ends_at_crash, hold_at, shows_progress } = shortcuts;
    let mut command = own_program()?;
    command.args(["child", "--results"]).arg(store.dir());
    command.args(discarded.then_some("--discarded")).args(ends_at_crash.then_some("--ends-at-crash"));
    command.args(shows_progress.then_some("--shows-progress"));
    command.args(hold_at.map(|at| format!("--hold-at={}ns", at.as_nanos())));
    command.arg("--").args(spec.flags());
    Ok(command)
}

/// A command that starts this program again.
fn own_program() -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.envs([squall_node::containers::Build::variable_of_children()]);
    Ok(command)
}

/// How a process ended.
#[derive(Default)]
struct ProcessEnd {
    /// `None` if the process had to be killed.
    output: Option<Output>,
    /// The CPU time of the process and its descendants; `None` if it had to be killed.
    cpu: Option<Duration>,
    /// Why the process was told to terminate, if it was.
    cut_short: Option<RunError>,
}

/// Runs a command. After `limit`, or on `stop`, the process gets SIGTERM, and SIGKILL if it outlasts `grace` as well.
async fn supervise(
    mut command: Command,
    limit: Duration,
    grace: Duration,
    stop: &Stop,
) -> io::Result<ProcessEnd> {
    if stop.is_requested() {
        return Ok(ProcessEnd { output: None, cpu: None, cut_short: Some(RunError::Stopped) });
    }
    crate::sys::kill_with_parent(&mut command);
    let mut command = tokio::process::Command::from(command);
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let pid = child.id().map(|pid| Pid::from_raw(pid.cast_signed()));
    let mut output = std::pin::pin!(output_and_cpu(child));
    let mut stopped = stop.subscribe();
    let why = tokio::select! {
        // A result that is ready wins over a limit that passed while this process was suspended.
        biased;
        ended = &mut output => return ended,
        () = sleep(limit) => RunError::TimedOut(limit),
        _ = stopped.wait_for(|&stop| stop) => RunError::Stopped,
    };
    // This fails only if the process has just ended.
    let _ = pid.map(|pid| kill(pid, Signal::SIGTERM));
    let ended = timeout(grace, output).await.ok().transpose()?.unwrap_or_default();
    Ok(ProcessEnd { cut_short: Some(why), ..ended })
}

/// Waits for a process. Its CPU time is read once it has closed its output, because reaping removes it from `/proc`.
async fn output_and_cpu(mut child: Child) -> io::Result<ProcessEnd> {
    let (stdout, stderr) = tokio::try_join!(read_all(child.stdout.take()), read_all(child.stderr.take()))?;
    let stat = child.id().and_then(|pid| Process::of(pid).stat());
    let cpu = stat.map(|stat| Duration::from_millis(10 * (stat.cpu_ticks + stat.reaped_ticks)));
    Ok(ProcessEnd {
        output: Some(Output { status: child.wait().await?, stdout, stderr }),
        cpu,
        cut_short: None,
    })
}

async fn read_all(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        pipe.read_to_end(&mut bytes).await?;
    }
    Ok(bytes)
}
