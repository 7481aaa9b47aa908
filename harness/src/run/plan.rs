//! Turns a [`TestSpec`] into the plan of a run. Every error that can be detected without a cluster is reported here.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use squall_checkers::Judge;
use squall_checkers::history::Origin;
use squall_nemeses::{Forecast, Remainder, Schedule, Setting, journal};
use squall_refkv::catalog::BUGS;
use squall_results::{Run, RunConfig, Store};
use squall_targets::agent::points::Recording;
use squall_targets::user_test::commands::COMMANDS;
use squall_targets::user_test::program::ACTIONS;
use squall_workloads::Workload;
use squall_workloads::generator::{GeneratorExt as _, nothing};
use squall_workloads::workload::Options;

use super::JUDGE_MAX;
use super::system::{System, find_bug, system};
use crate::Squall;
use crate::controller::large_values;
use crate::environment::{Feature, supervised};
use crate::exit::BadArgument;
use crate::programs::{Names, Programs};
use crate::spec::values::parse_concurrency;
use crate::spec::{Faults, RECIPE, SWARM, TestSpec};

/// Time for the steps of a run that neither the spec nor the target limits: copying the agent to ssh nodes, starting
/// clients, the final reads, removing keys and writing the report.
const OVERHEAD_MAX: Duration = Duration::from_secs(300);

/// The operations per second of a test that names no rate.
const RATE_HZ: f64 = 300.0;

/// A longer test of a set has only as many operations as one of this length, unless it names a rate.
const SET_GROWS_FOR: Duration = Duration::from_secs(30 * 60);

const NO_PRIMARIES: &str = "a fault is aimed at the primaries, but this target does not say which nodes lead: add \
                            [primaries] to its file, or aim at `one`, which is a random node";

/// The clients of the target cannot perform the operations of the workload. Exit code 254.
#[derive(Debug)]
pub(crate) struct UnsupportedWorkload(String);

impl fmt::Display for UnsupportedWorkload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UnsupportedWorkload {}

/// Everything needed to perform one run.
pub(crate) struct Plan {
    pub(crate) system: System,
    /// The configuration that is stored so that the run can be repeated.
    pub(crate) config: RunConfig,
    /// The operations that the clients perform.
    pub(crate) workload: Workload,
    /// The operations as `--actions` lists them. Empty if none can be left out.
    pub(crate) actions: Vec<String>,
    /// The checkers of the workload, adapted to the model that the target promises.
    pub(crate) judge: Arc<Judge>,
    /// The user's model and checkers, which the judge includes.
    pub(crate) programs: Programs,
    /// The faults and their timing.
    pub(crate) schedule: Schedule,
    /// Whether the run goes past its time limit until the schedule is over, as a replay does.
    pub(super) overtime: bool,
}

/// The parts of a test that decide how its stack starts. The runs on one stack must agree in them.
#[derive(Clone, PartialEq)]
pub(crate) struct StackKind(TestSpec, Vec<String>);

impl Plan {
    /// `None` if the run cannot share its stack. The checkers of built-in workloads expect empty keys, the assertions
    /// of an SDK report only once in a process, and a deterministic run must follow from its seed alone.
    pub(crate) fn stack_kind(&self) -> Option<StackKind> {
        let System { spec, environment, test, .. } = &self.system;
        let can_share = self.workload.op_set == ACTIONS
            && environment.is_local()
            && self.schedule.recording().is_some_and(|recording| recording < Recording::All)
            && test.declared.as_ref().is_none_or(|declared| !declared.uses_sdk())
            && !(spec.deterministic || spec.allow_unrecovered);
        let mut of_stack = TestSpec { faults: TestSpec::default().faults, ..spec.clone() };
        (of_stack.actions, of_stack.concurrency, of_stack.sticky, of_stack.rate) = Default::default();
        (of_stack.interval, of_stack.seed, of_stack.time_limit, of_stack.keep_going) = Default::default();
        can_share.then(|| StackKind(of_stack, self.schedule.preparations(self.config.seed)))
    }

    /// Moves to the process in which the run takes place: into the cell, and under the supervisor of a deterministic
    /// run. In the process that stays outside, returns the run's exit code.
    pub(crate) fn enter(&self, shows_progress: bool) -> Result<Option<u8>> {
        let System { environment, target, .. } = &self.system;
        match environment.enter(Some(target.as_ref())).map_err(|error| self.system.failed_early(error))? {
            None if self.system.spec.deterministic => supervised::supervise(
                (&self.system.spec, &self.config),
                self.schedule.recording(),
                shows_progress,
            ),
            entered => Ok(entered),
        }
    }

    /// The rate for a long test of a set that names none.
    pub(crate) fn lowered_rate(&self) -> Option<f64> {
        lowered_rate(&self.system.spec, &self.workload.op_set)
    }

    /// The scheduled nemesis operations of a run with this time limit. For a replay, includes those after the limit.
    pub(crate) fn forecast(&self, limit: Duration) -> Forecast {
        if !self.overtime {
            return self.schedule.forecast(self.config.seed, limit);
        }
        let whole = self.schedule.forecast(self.config.seed, self.duration_max());
        let last_s = whole.acts.last().map_or(0.0, |act| act.at_s.ceil());
        Forecast { until_s: last_s.max(limit.as_secs_f64()), ..whole }
    }

    /// The time after which a run counts as hung. It exceeds the sum of all waits that the run is allowed.
    pub(crate) fn duration_max(&self) -> Duration {
        // Faults may be tried again for as long as the clients' run time, and the time to store and report a history
        // grows with its length.
        let clients = 3.0 * self.config.time_limit_s + 10.0 * self.system.spec.op_timeout.as_secs_f64();
        // Nodes are awaited one by one at the start, and then all together while they form a cluster, heal and recover,
        // and while a test program sets up.
        let each = self.system.target.ready_within() + self.system.target.facts().stop_grace;
        let nodes = (self.config.nodes.len() + 5) as f64 * each.as_secs_f64();
        // The final healing, the wait for the nodes to answer, the wait for them to settle and to stay up, and the
        // retries and comparisons of the actions and of the loads may each take `recover_within`, and so may a
        // loop. The callers of silent connections have six times as long.
        let recovery = 19.0 * self.system.recover_within().as_secs_f64();
        let rereads = self.system.eventually_within().as_secs_f64() + self.system.rules_max().as_secs_f64();
        // Test commands may outlast the time limit, and a load gets four times its length after the faults.
        let declared = self.system.test.declared.as_ref();
        let declared = declared.filter(|test| self.config.workload == COMMANDS || test.has_loads());
        let commands =
            declared.map_or(0.0, |test| test.finish_within().as_secs_f64() + 4.0 * self.config.time_limit_s);
        let seconds =
            commands + clients + nodes + recovery + rereads + (JUDGE_MAX + OVERHEAD_MAX).as_secs_f64();
        Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
    }
}

/// The requested schedule, and the text of its file if it has one.
fn schedule(
    squall: &Squall,
    spec: &TestSpec,
    system: &System,
    setting: &Setting,
    store: &Store,
    seed: u64,
) -> Result<(Schedule, String)> {
    let bad = BadArgument::of::<anyhow::Error>;
    let of_list = |list| Ok((squall.schedule_of_list(list, setting).map_err(bad)?, String::new()));
    let of_file =
        |name: &str, text: String| Ok((squall.schedule_of_file(name, &text, setting).map_err(bad)?, text));
    match &spec.faults {
        Faults::Replay(run) => {
            let recorded = store.find(run)?;
            let journal = journal::read(&recorded.faults_path())?;
            let play = |remainder| Schedule::of_journal(&journal, remainder, setting, &squall.nemeses);
            // With another target or fewer nodes, the journal may still apply although the rest of the schedule does
            // not.
            let remainder = remainder(squall, &recorded, system, setting, store);
            let schedule = play(remainder.as_ref()).or_else(|_| play(None));
            Ok((schedule.map_err(|error| bad(error.context(format!("--replay {run}"))))?, String::new()))
        }
        Faults::List(list) if list == SWARM => {
            system.environment.require(Feature::Swarm)?;
            let mut nemeses = squall.nemeses.clone();
            if !system.environment.has(Feature::ResourceFaults) {
                nemeses.retain(|entry| !entry.effects().needs_real_resources());
            }
            of_file(SWARM, Schedule::drawn(seed, setting, &nemeses, system.target.log_events()))
        }
        Faults::List(list) if list == RECIPE => {
            let [name] = spec.bugs.as_slice() else {
                return Err(BadArgument(format!(
                    "-n {RECIPE} triggers a specific bug: choose the bug with --bug"
                ))
                .into());
            };
            let bug = find_bug(name)?;
            bug.schedule().map_or_else(|| of_list(bug.nemesis), |text| of_file(RECIPE, text.to_owned()))
        }
        Faults::List(list) => of_list(list),
        Faults::File(path) => {
            let name = path.display().to_string();
            let text = std::fs::read_to_string(path)
                .map_err(|error| BadArgument(format!("cannot read the schedule {name}: {error}")))?;
            of_file(&name, text)
        }
    }
}

/// The unplayed rest of the schedule of a run that ended early. `None` if the run was complete or its schedule cannot
/// be rebuilt.
fn remainder(
    squall: &Squall,
    run: &Run,
    system: &System,
    setting: &Setting,
    store: &Store,
) -> Option<Remainder> {
    let config = run.config().ok()?;
    if run.totals().is_some_and(|totals| totals.duration_ns as f64 >= config.time_limit_s * 1e9) {
        return None;
    }
    let spec = TestSpec::of_run(&config)?;
    let setting = &Setting { interval: spec.interval, ..setting.clone() };
    let original = match config.schedule.as_str() {
        "" => schedule(squall, &spec, system, setting, store, config.seed).ok()?.0,
        text => squall.schedule_of_file(run.id(), text, setting).ok()?,
    };
    Some(Remainder::of(&original, config.seed, spec.time_limit))
}

/// Whether a test replays a run, and has at least that run's time limit.
fn replays_whole_run(spec: &TestSpec, store: &Store) -> bool {
    let Faults::Replay(run) = &spec.faults else { return false };
    let config = store.find(run).and_then(|run| run.config());
    config.is_ok_and(|config| config.time_limit_s <= spec.time_limit.as_secs_f64())
}

/// The rate for a long test of a set that names none. A read returns the whole set, so only a bound on the set's size
/// can bound the controller's memory and the time that the final reads take.
fn lowered_rate(spec: &TestSpec, op_set: &str) -> Option<f64> {
    let applies = op_set == "set" && spec.rate.is_none() && spec.time_limit > SET_GROWS_FOR;
    applies.then(|| (RATE_HZ * SET_GROWS_FOR.div_duration_f64(spec.time_limit)).floor().max(1.0))
}

/// Builds the plan for one run of this test.
///
/// # Errors
/// The spec is invalid, as far as can be determined without a cluster.
pub(crate) fn plan(squall: &Squall, spec: &TestSpec, store: &Store, seed: u64) -> Result<Plan> {
    plan_on(system(squall, spec)?, squall, spec, store, seed)
}

/// Like [`plan`], for the system that the test names.
pub(super) fn plan_on(
    mut system: System,
    squall: &Squall,
    spec: &TestSpec,
    store: &Store,
    seed: u64,
) -> Result<Plan> {
    let of_actions = super::actions::workload(&mut system, seed)?;
    let own = match of_actions {
        None if spec.workload.as_deref() == Some(Origin::SCENARIO) => {
            Some(Workload::new(Origin::SCENARIO, nothing()))
        }
        None => super::commands::workload(&mut system)?,
        of_actions => of_actions,
    };
    let target = system.target.clone();
    let nodes = system.environment.names();
    let usual = || usual_workload(squall, &spec.bugs, target.op_sets());
    let wanted = system.spec.workload.get_or_insert_with(usual).clone();
    let concurrency = parse_concurrency(&spec.concurrency, nodes.len()).map_err(BadArgument)?;
    system.admit_test(&wanted)?;
    let commands = system.test.declared.as_ref().filter(|_| wanted == COMMANDS);
    let concurrency = concurrency.max(commands.map_or(0, |commands| commands.threads_min()));
    let options = Options { concurrency, nodes: nodes.clone(), ops_per_key: spec.ops_per_key as usize };
    let (workload, promise) = match own {
        Some(workload) => (workload, system.spec.model_for(&wanted).map_err(BadArgument)?.map(str::to_owned)),
        None => workload(squall, &system, &wanted, &options)?,
    };
    let (mut workload, actions) = super::actions::choose(&system, workload)?;
    let programs = Programs::new(Names::of_test(spec)?, None)?;
    let checkers = std::mem::take(&mut workload.checkers);
    let judge = programs.names.judge(checkers, promise.as_deref(), programs.checkers());
    let judge = Arc::new(judge.map_err(BadArgument::of)?);
    require_op_set(squall, &system, &workload)?;
    large_values::check(spec.value_size, &workload.op_set)?;
    let setting = Setting::named(Some(target.as_ref()), nodes.clone(), spec.interval);
    let (mut schedule, schedule_text) = schedule(squall, &system.spec, &system, &setting, store, seed)?;
    if spec.fuse {
        system.environment.require(Feature::DataFaults)?;
        schedule.prepare_disks();
    }
    if spec.points {
        schedule.record_points();
    }
    if schedule.recording().is_some() {
        system.environment.require(Feature::CrashPoints)?;
    }
    system.environment.admit_faults(&schedule.effects(seed))?;
    schedule.check(target.as_ref()).map_err(BadArgument::of)?;
    if schedule.aims_at_primaries() && nodes.len() > 1 && target.primaries().is_none() {
        bail!(BadArgument(NO_PRIMARIES.to_owned()));
    }
    super::procedures::check(&system, &schedule.effects(seed), &workload.op_set)?;
    let mut extra = system.environment.table();
    extra.extend(promise.map(|promise| (RunConfig::MODEL.to_owned(), promise.into())));
    let rate = spec.rate.or(lowered_rate(spec, &workload.op_set)).unwrap_or(RATE_HZ);
    let config = RunConfig {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        argv: system.stored_spec().command_line(),
        seed,
        started: supervised::started(),
        target: system.name.clone(),
        workload: wanted,
        nemeses: schedule.kinds(seed),
        target_options: system.stored_options(),
        nodes,
        concurrency: concurrency as u32,
        schedule: schedule_text,
        rate_hz: Some(rate).filter(|&rate| rate > 0.0),
        time_limit_s: spec.time_limit.as_secs_f64(),
        extra,
        ..RunConfig::default()
    };
    let config = config.with_moving_clients().with_client_nodes(|position| target.serves_clients(position));
    // No overtime if the schedule waits for triggers: a crash point may never be reached again.
    let overtime = replays_whole_run(spec, store) && schedule.triggers().is_empty();
    Ok(Plan { system, config, workload, actions, judge, programs, schedule, overtime })
}

/// Builds the variant of a workload that suits the target. Also returns the model that the run is checked against.
fn workload(
    squall: &Squall,
    system: &System,
    name: &str,
    options: &Options,
) -> Result<(Workload, Option<String>)> {
    let mut entry = squall.find_workload_for(name, system.target.op_sets()).map_err(BadArgument::of)?;
    let model = system.spec.model_for(entry.op_set).map_err(BadArgument)?;
    let promised = |op_set: &str| model.or_else(|| system.target.promises(op_set)).map(str::to_owned);
    if promised(entry.op_set).as_deref().is_some_and(Judge::is_weaker) {
        // Checkers of weaker models identify writes by their values, so use the workload's variant without deletes.
        entry = squall.find_workload(name).map_err(BadArgument::of)?;
    }
    let mut workload = (entry.build)(options);
    let target = system.target.clone();
    let op_set = workload.op_set.clone();
    workload.generator = Box::new(workload.generator.filter(move |op| !target.lacks(&op_set, op)));
    let promise = promised(&workload.op_set);
    Ok((workload, promise))
}

/// Checks that the target's clients can perform the operations of the workload.
fn require_op_set(squall: &Squall, system: &System, workload: &Workload) -> Result<(), UnsupportedWorkload> {
    let op_sets = &system.op_sets()[..];
    if op_sets.contains(&workload.op_set.as_str()) || [COMMANDS, Origin::SCENARIO].contains(&&*workload.name)
    {
        return Ok(());
    }
    if let Some(why) = system.target.facts().why_no_client {
        return Err(UnsupportedWorkload(why));
    }
    let served = squall.workloads.iter().filter(|entry| op_sets.contains(&entry.op_set));
    let served: Vec<&str> = served.map(|entry| entry.name).collect();
    let supported = match op_sets {
        [] => "none, since it has no client".to_owned(),
        known => format!("{} (workloads: {})", known.join(", "), served.join(", ")),
    };
    let design =
        system.options.last("design").map(|design| format!(" with design {design}")).unwrap_or_default();
    Err(UnsupportedWorkload(format!(
        "target {}{design} does not support the operations of workload {} ({}); it supports {supported}",
        system.spec.target, workload.name, workload.op_set,
    )))
}

/// The workload of runs that do not name one.
const USUAL: &str = "register";

/// The default workload: the one that exposes the bug; else [`USUAL`] if the op sets support it; else the first that
/// they support.
pub(crate) fn usual_workload(squall: &Squall, bugs: &[String], op_sets: &[&str]) -> String {
    let bug = BUGS.iter().find(|bug| bugs.iter().any(|name| name == bug.name)).map(|bug| bug.workload);
    let usual = || squall.find_workload_for(USUAL, op_sets).ok();
    let all = || usual().into_iter().chain(&squall.workloads).chain(&squall.maelstrom);
    let served = || all().find(|entry| op_sets.contains(&entry.op_set)).map(|entry| entry.name);
    bug.or_else(served).unwrap_or(USUAL).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_without_a_workload_gets_one_that_its_target_can_serve() {
        let squall = Squall::new();
        let usual = |bugs: &[&str], op_sets: &[&str]| {
            usual_workload(&squall, &bugs.iter().map(ToString::to_string).collect::<Vec<_>>(), op_sets)
        };
        assert_eq!(usual(&[], &["set", "register"]), "register");
        assert_eq!(usual(&[], &["register-delete"]), "register");
        assert_eq!(usual(&[], &["lock"]), "lock");
        assert_eq!(usual(&["delivered-is-gone"], &["queue"]), "queue", "the one that shows the bug");
        assert_eq!(usual(&[], &[]), "register", "a client that knows nothing is told so");
    }

    #[test]
    fn a_long_test_of_a_set_has_no_more_operations_than_one_of_half_an_hour() {
        let folder = tempfile::tempdir().unwrap();
        let (squall, store) = (Squall::new(), Store::open(folder.path()));
        let test = |workload, minutes: u64| {
            TestSpec::default().workload(workload).time_limit(Duration::from_secs(60 * minutes))
        };
        let rate = |spec: TestSpec| plan(&squall, &spec, &store, 0).unwrap().config.rate_hz;
        let rates = [1, 30, 60, 8 * 60].map(|minutes| rate(test("set", minutes)));
        assert_eq!(rates, [300.0, 300.0, 150.0, 18.0].map(Some));
        assert_eq!(rate(test("set-reads", 60)), Some(150.0));
        assert_eq!(rate(test("register", 60)), Some(300.0));
        assert_eq!([RATE_HZ, 0.0].map(|given| rate(test("set", 60).rate(given))), [Some(RATE_HZ), None]);
    }
}
