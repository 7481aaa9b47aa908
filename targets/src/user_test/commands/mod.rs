//! The workload `commands`: the commands of a test template, and the user's loads. Each run of one is an operation.

mod assertions;
mod command;
mod generator;
mod results;
mod suite;
mod templates;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use squall_history::parallel::Locked as _;
use squall_history::{Evaluation, Op, Subject, Truth};
use squall_workloads::{Client, Completion, Generator, Node, Workload};
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until};

use self::assertions::Assertions;
pub(crate) use self::command::{Command, Role};
pub use self::generator::Retry;
use self::generator::{Ending, Last, Main, Retries};
use self::results::{LAST, Results};
pub(super) use self::suite::timing as suite_timing;
pub(crate) use self::templates::{TEMPLATES, Templates};
use super::sdk::Sdk;
use crate::cluster::TestCalls;
use crate::step::Outcome;

/// The name of the workload and of its op set.
pub const COMMANDS: &str = squall_history::Origin::COMMANDS;

/// The time limit of a `first_`, `eventually_` or `finally_` command.
pub(super) const ALONE_MAX: Duration = Duration::from_secs(240);

/// The error of an operation whose command was still running when the main phase had ended.
pub const KILLED_AT_END: &str = "killed at the end of the run";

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
    /// Whether all test commands may end by themselves after the time limit. Otherwise only those without a result may.
    drains: bool,
    /// The time that they get for that.
    finish_within: Duration,
    /// When the main phase has ended.
    ended: watch::Sender<Option<Instant>>,
    progress: Mutex<Progress>,
    /// The number of passes that suites have begun.
    passes: AtomicUsize,
}

#[derive(Default)]
struct Progress {
    /// The `first_` command and its completion.
    first: Option<(usize, Completion)>,
    /// Whether a test command was killed.
    is_cut_short: bool,
    /// The time for the recovery, once the loads are tried again.
    recover_within: Option<Duration>,
    by_name: BTreeMap<String, Results>,
    /// The judge of each suite, once it has run without faults.
    assertions: BTreeMap<String, Assertions>,
    /// The watcher of a suite's requests, if squall can see them and nothing else acts on the system.
    suite_calls: Option<TestCalls>,
}

impl Session {
    /// Runs the `first_` command, if there is one. `all` has the names of all nodes, in order.
    pub(crate) async fn begin(
        commands: Vec<Command>,
        all: Vec<String>,
        sdk: Sdk,
        logs: PathBuf,
        finish_within: Duration,
        mut rng: StdRng,
    ) -> Session {
        let has = |role| commands.iter().any(|command| command.role == role);
        let drains = has(Role::Finally) && (!has(Role::Eventually) || rng.random_bool(0.5));
        if has(Role::Finally) || has(Role::Eventually) {
            sdk.ledger().obligations().owe(Subject::Command, LAST);
        }
        let is_used = |node: &String| {
            commands.is_empty() || commands.iter().any(|command| command.task.node.name() == node)
        };
        let (nodes, seed) = (all.into_iter().filter(is_used).collect(), rng.random());
        for rule in commands.iter().filter_map(|command| command.rule.clone()) {
            sdk.ledger().record(Evaluation::new(rule, Truth::Declared));
        }
        let (ended, progress, passes) = Default::default();
        let state =
            State { commands, nodes, sdk, logs, seed, drains, finish_within, ended, progress, passes };
        if let Some(&first) = state.with_roles(&[Role::First]).choose(&mut rng) {
            let completion = state.perform(&state.commands[first]).await;
            state.progress().first = Some((first, completion));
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

    /// After the main phase: repeats each of these loads until it works. `within` is the time for the recovery.
    pub fn retries(&self, loads: Vec<Retry>, within: Duration) -> Box<dyn Generator> {
        self.0.progress().recover_within = Some(within);
        for load in &loads {
            self.0.progress().by_name.entry(load.name.clone()).and_modify(Results::forget_hangs);
        }
        Box::new(Retries::new(self.0.clone(), loads))
    }
}

impl State {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.locked()
    }

    fn is_endless(&self, load: &str) -> bool {
        self.progress().by_name.get(load).is_some_and(Results::is_endless)
    }

    fn with_roles(&self, roles: &[Role]) -> Vec<usize> {
        (0..self.commands.len()).filter(|&at| roles.contains(&self.commands[at].role)).collect()
    }

    /// The `first_` command that has run, and whether it succeeded.
    fn first(&self) -> Option<(usize, bool)> {
        self.progress().first.as_ref().map(|(at, completion)| (*at, completion.error.is_none()))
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
        let is_whole = self.drains && !self.progress().is_cut_short;
        let eventual = self.with_roles(&[Role::Eventually]);
        match self.first() {
            Some((_, false)) => Vec::new(),
            _ if is_whole || eventual.is_empty() => self.with_roles(&[Role::Finally]),
            _ => eventual,
        }
    }

    /// The time limit of a command that starts now, unless it runs in the main phase.
    fn limit(&self, command: &Command) -> Option<Duration> {
        if command.role.runs_alone() {
            return Some(ALONE_MAX);
        }
        let mut progress = self.progress();
        let within = progress.recover_within?;
        let results = progress.by_name.entry(command.task.name.clone()).or_default();
        Some(results.retry_limit(within))
    }

    /// Completes when a command is to be killed.
    async fn time_is_up(&self, command: &Command, limit: Option<Duration>) {
        if let Some(limit) = limit {
            return sleep(limit).await;
        }
        let ended = self.ended.subscribe().wait_for(Option::is_some).await.ok().and_then(|ended| *ended);
        let has_result =
            self.progress().by_name.get(&command.task.name).is_some_and(|results| results.has_ended);
        if command.is_suite {
            // A test that is killed does not clean up, and its leftovers could make it fail ever after.
            let patience = self.progress().by_name.get(&command.task.name).map(Results::patience_with_suite);
            sleep(patience.unwrap_or_default()).await;
        } else if !command.role.is_load() && (self.drains || !has_result) {
            sleep_until((ended.unwrap_or_else(Instant::now) + self.finish_within).into()).await;
        }
    }

    async fn perform(&self, command: &Command) -> Completion {
        let (began, limit) = (Instant::now(), self.limit(command));
        let stop = self.time_is_up(command, limit);
        let (outcome, pass) = match command.is_suite {
            true => self.run_as_load(&command.task, stop).await,
            false => (command.task.run(&self.sdk, &self.logs, stop).await, None),
        };
        // Enter the command's assertions before its exit, which they may explain.
        self.sdk.drain();
        let (ledger, name) = (self.sdk.ledger(), &command.task.name);
        let (is_load, took) = (command.role.is_load(), began.elapsed());
        let Progress { is_cut_short, by_name, .. } = &mut *self.progress();
        let results = by_name.entry(name.clone()).or_default();
        let not_started = |error: String| {
            if !results.has_started {
                ledger.test_error(format!("the command {name} cannot be started: {error}"));
            }
            (Completion::info(error), None)
        };
        let mistake = outcome.as_ref().ok().and_then(Outcome::cannot_run).filter(|_| !results.has_started);
        let (mut completion, mut truth) = match &outcome {
            Ok(Outcome::Failed(_, last)) if mistake.is_some() => not_started(last.clone()),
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
            Ok(Outcome::Stopped) => match limit {
                Some(limit) => {
                    (Completion::info(format!("it did not end within {} s", limit.as_secs())), None)
                }
                None => (Completion::info(KILLED_AT_END), None),
            },
            Ok(Outcome::Succeeded(_)) => (Completion::ok(), Some(Truth::True)),
            Ok(Outcome::Unexpected(answer)) => (Completion::info(answer.clone()), Some(Truth::False)),
            Ok(Outcome::Unanswered(error)) => (Completion::info(format!("{error:#}")), Some(Truth::False)),
            Ok(Outcome::Failed(status, last)) => {
                let error = if last.is_empty() { status.to_string() } else { format!("{status}: {last}") };
                (Completion::info(error), Some(Truth::False))
            }
        };
        if command.role == Role::Finally && *is_cut_short && truth == Some(Truth::False) {
            // Such a command may rely on every other one having completed its work.
            let error = completion.error.take().unwrap_or_default();
            (completion, truth) =
                (Completion::info(format!("it failed after another command was killed: {error}")), None);
        }
        let is_killed = matches!(outcome, Ok(Outcome::Stopped | Outcome::KilledByFault));
        *is_cut_short |= is_killed && !is_load;
        results.must_succeed = command.rule.is_some();
        results.has_started |= is_killed || truth.is_some();
        results.has_ended |= truth.is_some();
        results.longest_success = results.longest_success.max((truth == Some(Truth::True)).then_some(took));
        results.last_error = completion.error.clone().unwrap_or_default();
        if matches!(outcome, Ok(Outcome::Stopped)) {
            results.was_stopped = true;
            results.keeps_running |= limit.is_some() || took > results.patience();
        }
        if let Some(rule) = &command.rule
            && let Some(truth) = truth.or(command.role.runs_alone().then_some(Truth::Unknown))
        {
            let mut evaluation = Evaluation::new(rule.clone(), truth);
            (evaluation.node, evaluation.details) =
                (Some(command.task.node.name().into()), completion.error.clone().into());
            ledger.record(evaluation);
        } else if truth == Some(Truth::False) && results.failures.len() < FAILURES_MAX {
            results.failures.push((began, took, results.last_error.clone()));
        }
        pass.and_then(|pass| suite::completion(command.value(), &pass.tests)).unwrap_or(completion)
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
            return self.0.progress().first.clone().map(|(_, it)| it).context("it has not run");
        }
        Ok(self.0.perform(command).await)
    }
}
