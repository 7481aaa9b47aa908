//! The workload `commands`: the commands of a test template, and the user's loads. Each run of one is an operation.

mod command;
mod generator;
mod templates;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use squall_history::parallel::Locked as _;
use squall_history::{Evaluation, Fault, Op, Truth};
use squall_workloads::{Client, Completion, Generator, Node, Workload};
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until};

pub(crate) use self::command::{Command, Role};
use self::generator::{Ending, Last, Main};
pub(crate) use self::templates::{TEMPLATES, Templates};
use super::sdk::Sdk;
use crate::step::Outcome;

/// The name of the workload and of its op set.
pub const COMMANDS: &str = squall_history::Origin::COMMANDS;

/// The time limit of a `first_`, `eventually_` or `finally_` command.
pub(super) const ALONE_MAX: Duration = Duration::from_secs(240);

/// How long after the time limit the commands may take to end, in a run that is to end with a `finally_` command.
const DRAIN_MAX: Duration = Duration::from_secs(20);

/// A load that fails within this time after a fault may have failed because of it.
const AFTERMATH_NS: u64 = 2_000_000_000;

/// A load that was killed after this time, and after twice the time of its failures, was working.
const WORKING_MIN: Duration = Duration::from_secs(1);

/// The most failures of a load that are remembered.
const FAILURES_MAX: usize = 1000;

/// The exit codes with which a shell reports that it could not start a program.
const NOT_STARTED: [i32; 2] = [126, 127];

/// The commands of one run. Clones share them.
#[derive(Clone)]
pub struct Session(Arc<State>);

struct State {
    commands: Vec<Command>,
    /// The nodes that have commands, in the order of the cluster.
    nodes: Vec<String>,
    sdk: Sdk,
    logs: PathBuf,
    seed: u64,
    /// Whether the test commands may end by themselves after the time limit.
    drains: bool,
    /// When the main phase has ended.
    ended: watch::Sender<Option<Instant>>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// The `first_` command and its completion.
    first: Option<(usize, Completion)>,
    /// Whether a test command was killed.
    is_cut_short: bool,
    by_name: BTreeMap<String, Results>,
}

/// The results of the commands of one name.
#[derive(Default)]
struct Results {
    has_started: bool,
    has_succeeded: bool,
    /// The longest run that had to be killed.
    longest_killed: Duration,
    /// For a load: the start, the duration and the error of each failure.
    failures: Vec<(Instant, Duration, String)>,
}

impl Session {
    /// Runs the `first_` command, if there is one. `all` has the names of all nodes, in order.
    pub(crate) async fn begin(
        commands: Vec<Command>,
        all: Vec<String>,
        sdk: Sdk,
        logs: PathBuf,
        mut rng: StdRng,
    ) -> Session {
        let has = |role| commands.iter().any(|command| command.role == role);
        let drains = has(Role::Finally) && (!has(Role::Eventually) || rng.random_bool(0.5));
        let is_used = |node: &String| {
            commands.is_empty() || commands.iter().any(|command| command.task.node.name() == node)
        };
        let (nodes, seed) = (all.into_iter().filter(is_used).collect(), rng.random());
        for rule in commands.iter().filter_map(|command| command.rule.clone()) {
            sdk.ledger().record(Evaluation::new(rule, Truth::Declared));
        }
        let (ended, progress) = Default::default();
        let state = State { commands, nodes, sdk, logs, seed, drains, ended, progress };
        if let Some(&first) = state.with_roles(&[Role::First]).choose(&mut rng) {
            let completion = state.perform(&state.commands[first]).await;
            state.progress.locked().first = Some((first, completion));
        }
        Session(Arc::new(state))
    }

    /// The names of the nodes to which the history assigns the clients.
    pub fn nodes(&self) -> &[String] {
        &self.0.nodes
    }

    /// The operations for this many threads.
    pub fn workload(&self, threads: usize) -> Workload {
        let main = Main::new(self.0.clone(), threads, &mut StdRng::seed_from_u64(self.0.seed));
        let workload = Workload::new(COMMANDS, main);
        match self.0.with_roles(&[Role::Eventually, Role::Finally]).is_empty() {
            true => workload,
            false => workload.finally(Last(Some(self.0.clone()))),
        }
    }

    /// Makes the running commands end when `main`, which has the time limit, is done.
    pub fn ending_with(&self, main: Box<dyn Generator>) -> Box<dyn Generator> {
        Box::new(Ending(main, self.clone()))
    }

    /// Reports a load that has never worked although no fault was active, as a failure of the test. The times of the
    /// faults count from `start`.
    pub fn finish(&self, faults: &[Fault], start: Instant) {
        let ns = |time: Instant| time.saturating_duration_since(start).as_nanos() as u64;
        let is_unexplained = |(began, took, _): &&(Instant, Duration, String)| {
            let (from_ns, to_ns) = (ns(*began).saturating_sub(AFTERMATH_NS), ns(*began + *took));
            !faults.iter().any(|fault| fault.overlaps(from_ns, to_ns))
        };
        for (name, results) in self.0.progress.locked().by_name.iter().filter(|(_, it)| !it.has_succeeded) {
            let is_working = |took: Duration| results.longest_killed > WORKING_MIN.max(2 * took);
            match (results.failures.iter().find(is_unexplained), results.failures.first()) {
                (Some((_, took, _)), _) if is_working(*took) => {}
                (Some((_, _, error)), _) => self.0.sdk.ledger().test_error(format!(
                    "the load {name} never succeeded, and failed while no fault was active: {error}"
                )),
                (None, Some((_, _, error))) => {
                    self.0.sdk.warn(format!("The load {name} never succeeded: {error}."))
                }
                (None, None) => {}
            }
        }
    }
}

impl State {
    fn with_roles(&self, roles: &[Role]) -> Vec<usize> {
        (0..self.commands.len()).filter(|&at| roles.contains(&self.commands[at].role)).collect()
    }

    /// The `first_` command that has run, and whether it succeeded.
    fn first(&self) -> Option<(usize, bool)> {
        self.progress.locked().first.as_ref().map(|(at, completion)| (*at, completion.error.is_none()))
    }

    fn is_over(&self) -> bool {
        self.ended.borrow().is_some()
    }

    fn end_main_phase(&self) {
        if !self.is_over() {
            self.ended.send_replace(Some(Instant::now()));
        }
    }

    /// The commands that may end the run.
    fn last_candidates(&self) -> Vec<usize> {
        let is_whole = self.drains && !self.progress.locked().is_cut_short;
        match self.first() {
            Some((_, false)) => Vec::new(),
            _ => self.with_roles(&[if is_whole { Role::Finally } else { Role::Eventually }]),
        }
    }

    /// Completes when a command with this role is to be killed.
    async fn time_is_up(&self, role: Role) {
        let grace = match role {
            Role::First | Role::Eventually | Role::Finally => return sleep(ALONE_MAX).await,
            Role::Load(_) => Duration::ZERO,
            _ => DRAIN_MAX * u32::from(self.drains),
        };
        let ended = self.ended.subscribe().wait_for(Option::is_some).await.ok().and_then(|ended| *ended);
        sleep_until((ended.unwrap_or_else(Instant::now) + grace).into()).await;
    }

    async fn perform(&self, command: &Command) -> Completion {
        let began = Instant::now();
        let outcome = command.task.run(&self.sdk, &self.logs, self.time_is_up(command.role)).await;
        // Enter the command's assertions before its exit, which they may explain.
        self.sdk.drain();
        let (ledger, name) = (self.sdk.ledger(), &command.task.name);
        let is_load = matches!(command.role, Role::Load(_));
        let runs_alone = matches!(command.role, Role::First | Role::Eventually | Role::Finally);
        let Progress { is_cut_short, by_name, .. } = &mut *self.progress.locked();
        let results = by_name.entry(name.clone()).or_default();
        let not_started = |error: String| {
            if !results.has_started {
                ledger.test_error(format!("the command {name} cannot be started: {error}"));
            }
            (Completion::info(error), None)
        };
        let (completion, truth) = match &outcome {
            Err(error) => not_started(format!("{error:#}")),
            Ok(Outcome::Failed(status, last))
                if is_load && status.code().is_some_and(|it| NOT_STARTED.contains(&it)) =>
            {
                not_started(last.clone())
            }
            Ok(Outcome::NodeIsDown) => {
                (Completion::fail(format!("{} is down or paused", command.task.node.name())), None)
            }
            Ok(Outcome::KilledByFault) => (Completion::info("killed by a fault"), None),
            Ok(Outcome::Stopped) if runs_alone => {
                (Completion::info(format!("it did not end within {} s", ALONE_MAX.as_secs())), None)
            }
            Ok(Outcome::Stopped) => (Completion::info("killed at the end of the run"), None),
            Ok(Outcome::Succeeded(_)) => (Completion::ok(), Some(Truth::True)),
            Ok(Outcome::Unexpected(answer)) => (Completion::info(answer.clone()), Some(Truth::False)),
            Ok(Outcome::Unanswered(error)) => (Completion::info(format!("{error:#}")), Some(Truth::False)),
            Ok(Outcome::Failed(status, last)) => {
                let error = if last.is_empty() { status.to_string() } else { format!("{status}: {last}") };
                (Completion::info(error), Some(Truth::False))
            }
        };
        let is_killed = matches!(outcome, Ok(Outcome::Stopped | Outcome::KilledByFault));
        *is_cut_short |= is_killed && !is_load;
        results.has_started |= is_killed || truth.is_some();
        results.has_succeeded |= truth == Some(Truth::True);
        if is_killed {
            results.longest_killed = results.longest_killed.max(began.elapsed());
        }
        if let Some(rule) = &command.rule
            && let Some(truth) = truth.or(runs_alone.then_some(Truth::Unknown))
        {
            let mut evaluation = Evaluation::new(rule.clone(), truth);
            (evaluation.node, evaluation.details) =
                (Some(command.task.node.name().into()), completion.error.clone().into());
            ledger.record(evaluation);
        } else if truth == Some(Truth::False) && results.failures.len() < FAILURES_MAX {
            results.failures.push((began, began.elapsed(), completion.error.clone().unwrap_or_default()));
        }
        completion
    }
}

#[async_trait]
impl Client for Session {
    async fn open(&self, _node: &Node) -> Result<Box<dyn Client>> {
        Ok(Box::new(self.clone()))
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        let is_meant = |command: &&Command| command.task.name == op.f && command.value() == op.value;
        let command = self.0.commands.iter().find(is_meant).context("there is no such command")?;
        if command.role == Role::First {
            // It has run before the clock of the history, and with it the faults, began.
            return self.0.progress.locked().first.clone().map(|(_, it)| it).context("it has not run");
        }
        Ok(self.0.perform(command).await)
    }
}
