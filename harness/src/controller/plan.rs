//! Turns a [`TestSpec`] into the plan of a run. Every error that can be detected without a cluster is reported here.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use squall_checkers::{Judge, Unknown};
use squall_nemeses::{Forecast, Remainder, Schedule, Setting, journal};
use squall_refkv::catalog::BUGS;
use squall_results::{Run, RunConfig, Store};
use squall_targets::systems::file::{IN_PLACE, is_compose};
use squall_targets::target::TargetOptions;
use squall_targets::{Target, systems};
use squall_workloads::workload::Options;

use super::environment::{Environment, supervised};
use super::key_cleanup::OwnKeys;
use super::run::Plan;
use crate::Squall;
use crate::exit::BadArgument;
use crate::spec::values::parse_concurrency;
use crate::spec::{Faults, RECIPE, SWARM, TestSpec};

/// The time limit for checking a run's history. It equals the default of `squall check`, where the user can raise it.
pub(crate) const JUDGE_MAX: Duration = Duration::from_secs(600);

/// Time for the steps of a run that neither the spec nor the target limits: copying the agent to ssh nodes, starting
/// clients, the final reads, removing keys and writing the report.
const OVERHEAD_MAX: Duration = Duration::from_secs(300);

/// The operations per second of a test that names no rate.
const RATE_HZ: f64 = 300.0;

/// A longer test of a set has only as many operations as one of this length, unless it names a rate.
const SET_GROWS_FOR: Duration = Duration::from_secs(30 * 60);

/// The clients of the target cannot perform the operations of the workload. Exit code 254.
#[derive(Debug)]
pub(crate) struct UnsupportedWorkload(String);

impl fmt::Display for UnsupportedWorkload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UnsupportedWorkload {}

impl Plan {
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
        // Allow twice the clients' run time, because the time to store and report a history grows with its length.
        let clients = 2.0 * self.config.time_limit_s + 10.0 * self.op_timeout.as_secs_f64();
        // Nodes are awaited one by one at the start, and then all together while they form a cluster, heal and recover.
        let nodes = (self.config.nodes.len() + 4) as f64 * self.target.ready_within().as_secs_f64();
        // The final healing, the wait for the nodes to answer and the wait for them to settle may each take
        // `recover_within`.
        let recovery = 3.0 * self.recover_within.as_secs_f64();
        let seconds = clients + nodes + recovery + (JUDGE_MAX + OVERHEAD_MAX).as_secs_f64();
        Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
    }
}

/// The requested schedule, and the text of its file if it has one.
fn schedule(
    squall: &Squall,
    spec: &TestSpec,
    target: &dyn Target,
    setting: &Setting,
    store: &Store,
    seed: u64,
) -> Result<(Schedule, String)> {
    let bad = |error: anyhow::Error| BadArgument(format!("{error:#}"));
    let of_list = |list| Ok((squall.schedule_of_list(list, setting).map_err(bad)?, String::new()));
    let of_file =
        |name: &str, text: String| Ok((squall.schedule_of_file(name, &text, setting).map_err(bad)?, text));
    match &spec.faults {
        Faults::Replay(run) => {
            let recorded = store.find(run)?;
            let journal = journal::read(&recorded.faults_path())?;
            let play = |remainder| Schedule::of_journal_and(&journal, remainder, setting, &squall.nemeses);
            // With another target or fewer nodes, the journal may still apply although the rest of the schedule does
            // not.
            let remainder = remainder(squall, &recorded, target, setting, store);
            let schedule = play(remainder.as_ref()).or_else(|_| play(None));
            Ok((schedule.map_err(|error| bad(error.context(format!("--replay {run}"))))?, String::new()))
        }
        Faults::List(list) if list == SWARM => {
            let mut nemeses = squall.nemeses.clone();
            nemeses.retain(|entry| !(spec.deterministic && entry.effects().needs_real_resources()));
            of_file(SWARM, Schedule::drawn(seed, setting, &nemeses, target.log_events()))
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
    target: &dyn Target,
    setting: &Setting,
    store: &Store,
) -> Option<Remainder> {
    let config = run.config().ok()?;
    if run.totals().is_some_and(|totals| totals.duration_ns as f64 >= config.time_limit_s * 1e9) {
        return None;
    }
    let spec = TestSpec::of_run(&config)?;
    let setting = &Setting { interval: spec.interval, ..*setting };
    let original = match config.schedule.as_str() {
        "" => schedule(squall, &spec, target, setting, store, config.seed).ok()?.0,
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

/// The system of a test, and its nodes.
pub(crate) struct System {
    pub(crate) name: String,
    pub(crate) target: Arc<dyn Target>,
    pub(crate) environment: Environment,
    options: TargetOptions,
    /// The test, with the target and the number of nodes filled in.
    spec: TestSpec,
}

impl System {
    /// The options as a run stores them, without the values of secrets.
    pub(crate) fn stored_options(&self) -> toml::Table {
        options_table(&self.spec.redacted(|option| self.target.is_choice(option)))
    }

    /// The values of options that must not be stored.
    pub(crate) fn secrets(&self) -> Vec<String> {
        self.options.split(|option| !self.target.is_choice(option)).0.secrets()
    }
}

/// The system that a test names.
///
/// # Errors
/// The target, its options or its nodes are invalid.
pub(crate) fn system(squall: &Squall, spec: &TestSpec) -> Result<System> {
    let bad = |error: &dyn std::fmt::Display| BadArgument(error.to_string());
    // Report errors in the environment first.
    let running = match Environment::of(spec)? {
        Environment::Running(running) => Some(running),
        Environment::Local(_) | Environment::Ssh(_) => None,
    };
    let spec = &match &running {
        Some(running) => TestSpec { target: running.target_of(&spec.target)?, ..spec.clone() },
        None => spec.clone(),
    };
    if let Some(workload) = &spec.workload {
        squall.find_workload(workload).map_err(|error| bad(&error))?;
    }
    let mut target_options = TargetOptions::parse(&spec.options).map_err(|error| bad(&error))?;
    for name in &spec.bugs {
        let bug = find_bug(name)?;
        target_options.push("bug", bug.name);
        if target_options.last("design").is_none() {
            target_options.push("design", bug.design);
        }
        bug.args.iter().for_each(|arg| target_options.push("flag", *arg));
    }
    if is_compose(spec.target.as_ref()) && target_options.last(IN_PLACE).is_some() {
        return Err(bad(&"to test a stack in place, give --running instead of this option").into());
    }
    if running.is_some() && is_compose(spec.target.as_ref()) {
        target_options.push(IN_PLACE, "true");
    }
    if spec.target == "refkv" {
        check_design(&target_options, &spec.bugs).map_err(|error| bad(&error))?;
    }
    let made = squall.make_target(&spec.target, &target_options);
    let (target_name, target) = made.map_err(|error| bad(&format!("{error:#}")))?;
    let (target, spec, environment): (Arc<dyn Target>, _, _) = match running {
        Some(running) => (Arc::new(running.wrap(target)), spec.clone(), Environment::Running(running)),
        None => {
            let environment = spec.environment.suited_to(target.as_ref())?;
            let spec = TestSpec { environment, ..spec.clone() };
            let environment = Environment::new(&spec.environment)?;
            (Arc::from(target), spec, environment)
        }
    };
    Ok(System { name: target_name, target, environment, options: target_options, spec })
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
pub(crate) fn plan(squall: &Squall, spec: &TestSpec, store: &Store, seed: u64, quiet: bool) -> Result<Plan> {
    let bad = |error: &dyn std::fmt::Display| BadArgument(error.to_string());
    let system = system(squall, spec)?;
    let secrets = system.secrets();
    let System { name: target_name, target, environment, options: target_options, spec } = system;
    if spec.pcap && !matches!(environment, Environment::Local(_)) {
        return Err(bad(&"--pcap captures between local nodes; on other machines, use tcpdump").into());
    }
    let wanted =
        spec.workload.clone().unwrap_or_else(|| usual_workload(squall, &spec.bugs, target.op_sets()));
    let spec = &TestSpec { workload: Some(wanted.clone()), ..spec };
    let nodes = environment.names();
    let concurrency = parse_concurrency(&spec.concurrency, nodes.len()).map_err(|error| bad(&error))?;
    let mut entry = squall.find_workload_for(&wanted, target.op_sets()).map_err(|error| bad(&error))?;
    let model = spec.model_for(entry.op_set).map_err(|error| bad(&error))?;
    let promised = |op_set: &str| model.or_else(|| target.promises(op_set)).map(str::to_owned);
    if promised(entry.op_set).as_deref().is_some_and(Judge::is_weaker) {
        // Checkers of weaker models identify writes by their values, so use the workload's variant without deletes.
        entry = squall.find_workload(&wanted).map_err(|error| bad(&error))?;
    }
    let options = Options { concurrency, nodes: nodes.clone(), ops_per_key: spec.ops_per_key as usize };
    let mut workload = (entry.build)(&options);
    let promise = promised(&workload.op_set);
    let judge = Judge::new(std::mem::take(&mut workload.checkers));
    let judge = Arc::new(judge.promised(promise.as_deref()).map_err(|error| bad(&error))?);
    if !target.op_sets().contains(&workload.op_set.as_str()) {
        let served = squall.workloads.iter().filter(|entry| target.op_sets().contains(&entry.op_set));
        let served: Vec<&str> = served.map(|entry| entry.name).collect();
        let knows = match target.op_sets() {
            [] => "none, since it has no client".to_owned(),
            known => format!("{} (workloads: {})", known.join(", "), served.join(", ")),
        };
        let design =
            target_options.last("design").map(|design| format!(" with design {design}")).unwrap_or_default();
        return Err(UnsupportedWorkload(format!(
            "target {}{design} does not support the operations of workload {} ({}); it supports {knows}",
            spec.target, workload.name, workload.op_set,
        ))
        .into());
    }
    let setting = Setting::of(Some(target.as_ref()), nodes.len(), spec.interval);
    let (mut schedule, schedule_text) = schedule(squall, spec, target.as_ref(), &setting, store, seed)?;
    if spec.points {
        schedule.record_points();
    }
    if spec.deterministic {
        supervised::check(spec, &environment, &schedule.effects(seed))?;
    }
    let environment = match environment {
        Environment::Running(_) if schedule.records_points() => {
            let why =
                "crash points need a system that squall starts itself, so they do not work with --running";
            return Err(bad(&why).into());
        }
        Environment::Running(_) if spec.faults.list() == Some(SWARM) => {
            return Err(bad(&"name the faults for an already running cluster: -n partition,kill").into());
        }
        Environment::Running(running) => {
            Environment::Running(Box::new(running.for_faults(&schedule.kinds(seed))?))
        }
        other => other,
    };
    schedule.check_maintenance(target.as_ref(), nodes.len()).map_err(|error| bad(&format!("{error:#}")))?;
    let stored = spec.redacted(|option| target.is_choice(option));
    let lowered_rate = lowered_rate(spec, &workload.op_set);
    let config = RunConfig {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        argv: stored.command_line(),
        seed,
        started: supervised::started(),
        target: target_name,
        workload: wanted,
        nemeses: schedule.kinds(seed),
        target_options: options_table(&stored),
        nodes,
        concurrency: concurrency as u32,
        schedule: schedule_text,
        rate_hz: Some(spec.rate.or(lowered_rate).unwrap_or(RATE_HZ)).filter(|&rate| rate > 0.0),
        time_limit_s: spec.time_limit.as_secs_f64(),
        extra: recorded(&environment, promise),
        ..RunConfig::default()
    }
    .with_moving_clients()
    .with_client_nodes(|position| target.serves_clients(position));
    let own_keys = match &environment {
        Environment::Running(running) => {
            let in_place = target_options.last(IN_PLACE).map(|value| format!("{IN_PLACE}={value}"));
            let options = Vec::from_iter(stored.options.iter().cloned().chain(in_place));
            let all = running.addresses().iter().copied().zip(running.hosts()).enumerate();
            let (addresses, hosts): (Vec<_>, _) =
                all.filter(|(at, _)| target.serves_clients(*at)).map(|it| it.1).unzip();
            let stack = running.stack().iter().enumerate().filter(|(at, _)| target.serves_clients(*at));
            let containers = stack.map(|(_, name)| name.clone()).collect();
            Some(OwnKeys {
                containers,
                ..OwnKeys::new(&spec.target, &options, &workload.op_set, (&addresses, hosts))
            })
        }
        Environment::Local(_) | Environment::Ssh(_) => None,
    };
    Ok(Plan {
        recover_within: spec.recover_within.unwrap_or_else(|| target.ready_within() / 2),
        config,
        own_keys,
        secrets,
        environment,
        target,
        workload,
        judge,
        // No overtime if the schedule waits for triggers: a crash point may never be reached again.
        overtime: replays_whole_run(spec, store) && schedule.triggers().is_empty(),
        schedule,
        op_timeout: spec.op_timeout,
        sticky: spec.sticky,
        keep_going: spec.keep_going,
        allow_unrecovered: spec.allow_unrecovered,
        availability: spec.availability,
        quiet,
        hold: false,
        hold_at: None,
        ends_at_crash: false,
        lowered_rate,
        pcap: spec.pcap,
        data_cap: spec.data_cap,
        target_file: systems::file::file_of(&spec.target),
        program: target_options.last("bin").filter(|_| spec.target == "maelstrom").map(Into::into),
    })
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

/// Checks that the chosen design of the reference KV exists, and that the bugs belong to that design.
fn check_design(options: &TargetOptions, bugs: &[String]) -> Result<(), String> {
    let Some(design) = options.last("design") else { return Ok(()) };
    let names = || squall_refkv::catalog::DESIGNS.iter().map(|design| design.name);
    if !names().any(|name| name == design) {
        return Err(Unknown::new("design", design, names()).to_string());
    }
    let other = BUGS.iter().find(|bug| bugs.iter().any(|name| name == bug.name) && bug.design != design);
    match other {
        Some(bug) => Err(format!("bug {} belongs to design {}, not to {design}", bug.name, bug.design)),
        None => Ok(()),
    }
}

/// The extra entries of `run.toml`: the environment, and the consistency model that the run is checked against.
fn recorded(environment: &Environment, promise: Option<String>) -> toml::Table {
    let mut table = environment.table();
    table.extend(promise.map(|promise| (RunConfig::MODEL.to_owned(), promise.into())));
    table
}

/// The options of the target, as they were given.
fn options_table(spec: &TestSpec) -> toml::Table {
    let pairs = spec.options.iter().filter_map(|option| option.split_once('='));
    let mut table: toml::Table = pairs.map(|(key, value)| (key.to_owned(), value.into())).collect();
    if !spec.bugs.is_empty() {
        table.insert("bug".to_owned(), spec.bugs.join(",").into());
    }
    table
}

pub(crate) fn find_bug(name: &str) -> Result<&'static squall_refkv::catalog::Bug> {
    let unknown = || BadArgument(Unknown::new("bug", name, BUGS.iter().map(|bug| bug.name)).to_string());
    Ok(BUGS.iter().find(|bug| bug.name == name).ok_or_else(unknown)?)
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
        let rate = |spec: TestSpec| plan(&squall, &spec, &store, 0, true).unwrap().config.rate_hz;
        let rates = [1, 30, 60, 8 * 60].map(|minutes| rate(test("set", minutes)));
        assert_eq!(rates, [300.0, 300.0, 150.0, 18.0].map(Some));
        assert_eq!(rate(test("set-reads", 60)), Some(150.0));
        assert_eq!(rate(test("register", 60)), Some(300.0));
        assert_eq!([RATE_HZ, 0.0].map(|given| rate(test("set", 60).rate(given))), [Some(RATE_HZ), None]);
    }
}
