//! Runs tests in child processes, so that a crash or a hang of one cannot hurt the others. This is the only place
//! where the harness starts other runs.
//!
//! A child runs the hidden command `squall child` with the flags of a [`TestSpec`]. It ignores `squall.toml` and the
//! `SQUALL_` environment variables for flags, and prints a [`Document`]. It heals and exits when its parent dies.

mod child_run;
mod hunt;
mod process;
mod repetition;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use futures_util::future::join_all;
use squall_checkers::Valid;
use squall_results::{Determinism, Run, Store};

pub(crate) use self::child_run::ChildRun;
use self::child_run::ProcessEnd;
pub use self::child_run::RunError;
pub(crate) use self::hunt::{ChildHunt, HuntCommand};
use self::process::Process;
pub(crate) use self::repetition::note_repetition;
use crate::exit::BadArgument;
use crate::run::{Notice, Plan, Shortcuts, StackKind, plan};
use crate::signals::{SecondSignal, Stop};
use crate::spec::values::parse_duration;
use crate::{Squall, TestSpec};

/// The variable that replaces the time limit of every child.
const TIMEOUT: &str = "SQUALL_RUN_TIMEOUT";

/// The time limit of a child whose spec fails to plan in this process. The child is expected to report the same error.
const REFUSAL_MAX: Duration = Duration::from_secs(3600);

/// When a runner winds down, it lets a run go on whose clients have at most this much of their time left.
const REST_MAX: Duration = Duration::from_secs(15);

const CANNOT_RUN: &str = "cannot run squall test";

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

/// The terms on which a hunt has a test run.
#[derive(Clone, Default)]
pub(crate) struct Terms {
    /// Whether the run may take over the stack of an earlier one, and leave it to a later one.
    pub(crate) shares_stack: bool,
    /// Whether the only question is whether the system recovers.
    pub(crate) tests_recovery: bool,
    /// Whether the run is the control of one that waits. Like that run, it goes on when the runner winds down.
    pub(crate) only_passes_time: bool,
    /// Whether the run begins although the runner winds down, to use the time for which others wait.
    pub(crate) fills_wait: bool,
    /// Stops the run when it is no longer wanted.
    pub(crate) stop: Rc<Stop>,
    /// Gets the notices about the run's waits. A deterministic run has none, since it waits in virtual time.
    pub(crate) listener: Option<Rc<dyn Fn(Notice)>>,
}

/// Runs any number of tests in parallel.
pub(crate) struct Runner<'a> {
    squall: &'a Squall,
    store: &'a Store,
    caller: Caller,
    /// When this stop is requested, all children heal their faults and exit.
    pub(crate) stop: Stop,
    /// When this stop is requested, the children that are far from their verdict exit, and the others finish.
    pub(crate) winding_down: Stop,
    /// The children whose stacks await another test.
    warm: RefCell<Vec<(StackKind, Process)>>,
    /// Whether a test has failed on a warm stack and worked on a fresh one.
    wears_out: Cell<bool>,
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
        let (winding_down, warm, wears_out) = Default::default();
        Ok(Runner { squall, store, caller, stop, winding_down, warm, wears_out })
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
        let mut first = self.run_once(spec, &Terms::default()).await?;
        if let Some(run) =
            first.run.as_ref().filter(|_| first.spec.deterministic && first.anomaly().is_some())
            && let Some(noted) = self.repeat(run, first.spec.clone()).await?
        {
            first.outcome.iter_mut().for_each(|outcome| outcome.determinism = Some(noted.clone()));
        }
        Ok(first)
    }

    /// Repeats a deterministic run, and records in it whether the second was the same. Returns that record, unless the
    /// second run has no verdict.
    pub(crate) async fn repeat(&self, run: &Run, spec: TestSpec) -> Result<Option<Determinism>> {
        let second = self.start(spec, false, &Terms::default()).await?;
        let is_whole = !self.stop.is_requested() && second.outcome.is_ok();
        let noted = if is_whole { note_repetition(run, second.difference_from(run)) } else { Ok(None) };
        second.forget();
        noted
    }

    /// Like [`run`](Runner::run), on these terms and without a second run.
    pub(crate) async fn run_once(&self, spec: TestSpec, terms: &Terms) -> Result<ChildRun> {
        self.start(spec, self.shares_errors(), terms).await
    }

    /// Stops the stacks that await another test.
    pub(crate) async fn close_stacks(&self) {
        join_all(self.warm.take().into_iter().map(|(_, process)| process.close(self.grace()))).await;
    }

    fn shares_errors(&self) -> bool {
        matches!(self.caller, Caller::Command { .. } | Caller::Library)
    }

    /// The time that a child gets to end.
    fn grace(&self) -> Duration {
        Duration::from_secs(if matches!(self.caller, Caller::Search(_)) { 20 } else { 120 })
    }

    async fn start(&self, spec: TestSpec, shares_errors: bool, terms: &Terms) -> Result<ChildRun> {
        let plan = plan(self.squall, &spec, self.store, 0).ok();
        let limit = self.time_limit(plan.as_ref())?;
        let kind =
            plan.filter(|_| terms.shares_stack && !self.wears_out.get()).and_then(|plan| plan.stack_kind());
        let finish = async |process: Process| {
            let is_past_faults = Cell::new(false);
            let listener = |notice| {
                is_past_faults.set(true);
                if let Some(listener) = &terms.listener {
                    listener(notice);
                }
            };
            let stop = async {
                tokio::select! {
                    () = self.stop.requested() => {}
                    () = terms.stop.requested() => {}
                    () = self.too_late(&spec, &is_past_faults), if !terms.only_passes_time && !terms.fills_wait => {}
                }
            };
            let supervised = process.supervise(limit, self.grace(), stop, listener);
            let (ended, left) = supervised.await.context(CANNOT_RUN)?;
            self.warm.borrow_mut().extend(kind.clone().zip(left));
            anyhow::Ok(ChildRun::new(spec.clone(), self.store, ended))
        };
        let warm = self.warm.borrow_mut().extract_if(.., |(other, _)| Some(&*other) == kind.as_ref()).next();
        tracing::debug!(flags = ?spec.redacted(|_| false).flags(), ?limit, is_warm = warm.is_some(), "starting a run");
        let mut doubtful = None;
        if let Some((_, mut process)) = warm
            && process.send(&spec.flags()).await.is_ok()
        {
            let child = finish(process).await?;
            // No fresh run follows while the runner winds down. A violation then remains as a doubt.
            let stands = self.winding_down.is_requested() && child.verdict(Valid::False).is_none();
            if !child.may_be_worn_out() || stands {
                return Ok(child);
            }
            doubtful = Some(child);
        }
        let is_too_late = self.winding_down.is_requested() && !terms.fills_wait;
        let is_unwanted = is_too_late || self.stop.is_requested() || terms.stop.is_requested();
        let mut fresh = match is_unwanted {
            true => ChildRun::new(spec.clone(), self.store, ProcessEnd::stopped()),
            false => {
                let process = self.spawn(&spec, terms, shares_errors, kind.is_some()).context(CANNOT_RUN)?;
                finish(process).await?
            }
        };
        if let Some(doubtful) = doubtful {
            fresh.replace(&doubtful);
            self.wears_out.set(self.wears_out.get() || fresh.unconfirmed.is_some());
        }
        Ok(fresh)
    }

    /// Completes when the runner winds down, unless this run is past its faults, or soon will be.
    async fn too_late(&self, spec: &TestSpec, is_past_faults: &Cell<bool>) {
        self.winding_down.requested().await;
        let is_near_end = |so_far| spec.time_limit.saturating_sub(so_far) <= REST_MAX;
        if is_past_faults.get() || self.time_of_clients(spec).is_some_and(is_near_end) {
            std::future::pending().await
        }
    }

    /// The time since the clients of this run began, if they have.
    fn time_of_clients(&self, spec: &TestSpec) -> Option<Duration> {
        let runs = self.store.runs().unwrap_or_default();
        let configs = runs.iter().filter(|run| run.is_running()).filter_map(|run| run.config().ok());
        let zero_ns =
            configs.filter(|config| Some(config.seed) == spec.seed).find_map(|it| it.zero_unix_ns())?;
        // The clock of a deterministic run is not the machine's.
        let zero = UNIX_EPOCH + Duration::from_nanos(zero_ns);
        Some(if spec.deterministic { spec.time_limit } else { zero.elapsed().unwrap_or_default() })
    }

    fn spawn(
        &self,
        spec: &TestSpec,
        terms: &Terms,
        shares_errors: bool,
        stays_warm: bool,
    ) -> io::Result<Process> {
        let mut shortcuts =
            if let Caller::Search(shortcuts) = self.caller { shortcuts } else { Shortcuts::default() };
        // Do not end a deterministic run early: the command that repeats it would run on, and so differ.
        shortcuts.ends_at_crash &= !spec.deterministic;
        shortcuts.ends_unrecovered = terms.tests_recovery && !spec.deterministic;
        shortcuts.tells_waits = terms.listener.is_some() && !spec.deterministic;
        shortcuts.shows_progress = shares_errors && self.caller == Caller::Command { quiet: false };
        let mut command = child_command(spec, self.store, Shortcuts { stays_warm, ..shortcuts })?;
        if self.caller != Caller::Library {
            // Use a separate process group, so that Ctrl-C reaches only this process, which forwards it once.
            command.process_group(0);
        }
        if !shares_errors {
            command.stderr(Stdio::piped());
        }
        Process::start(command, if stays_warm { Stdio::piped() } else { Stdio::null() })
    }

    fn time_limit(&self, plan: Option<&Plan>) -> Result<Duration, BadArgument> {
        match std::env::var(TIMEOUT) {
            Ok(text) => parse_duration(&text).map_err(|why| BadArgument(format!("{TIMEOUT}={text}: {why}"))),
            // No time limit: the user can see and stop this run, and virtual time can be much slower than real time.
            Err(_) if matches!(self.caller, Caller::Command { .. }) => Ok(Duration::MAX),
            Err(_) => Ok(plan.map_or(REFUSAL_MAX, Plan::duration_max)),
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
    let Shortcuts {
        discarded,
        ends_at_crash,
        ends_unrecovered,
        hold_at,
        shows_progress,
        stays_warm,
        tells_waits,
    } = shortcuts;
    let mut command = own_program()?;
    command.args(["child", "--results"]).arg(store.dir());
    command.args(discarded.then_some("--discarded")).args(ends_at_crash.then_some("--ends-at-crash"));
    command
        .args(ends_unrecovered.then_some("--ends-unrecovered"))
        .args(tells_waits.then_some("--tells-waits"));
    command.args(shows_progress.then_some("--shows-progress")).args(stays_warm.then_some("--stays-warm"));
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

/// Runs a command without input: see [`Process::supervise`].
async fn supervise(
    command: Command,
    limit: Duration,
    grace: Duration,
    stop: &Stop,
) -> io::Result<ProcessEnd> {
    if stop.is_requested() {
        return Ok(ProcessEnd::stopped());
    }
    Ok(Process::start(command, Stdio::null())?.supervise(limit, grace, stop.requested(), drop).await?.0)
}
