//! `squall test` and `squall demo`: one run, from the arguments to the last line.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use clap::Parser as _;
use squall_checkers::{Budget, Judge, Unknown, Valid, Verdict};
use squall_nemeses::{Schedule, Setting, journal};
use squall_refkv::catalog::BUGS;
use squall_results::{Figures, Run, RunConfig, Store, Timestamp, seed_hex};
use squall_targets::cluster::local::{self, Place};
use squall_targets::target::TargetOptions;
use squall_targets::{Target, systems};
use squall_workloads::workload::Options;
use tokio::sync::watch;

use super::args::{Cli, DemoArgs, RECIPE, TestArgs, parse_concurrency};
use super::{BadArgument, Ended, dry_run};
use crate::controller::environment::Environment;
use crate::controller::key_cleanup::OwnKeys;
use crate::controller::run::{Plan, Ran, run};
use crate::exit::Exit;
use crate::output::summary::tell;
use crate::signals::Signals;
use crate::{Squall, seed};

/// How long the history of a run is judged, as `squall check` does: it may take longer.
const JUDGE_MAX: Duration = Duration::from_secs(600);

/// How long the clients of a demo run.
const DEMO_TIME: &str = "10s";

/// The same with a bug, some of which need luck.
const DEMO_BUG_TIME: &str = "40s";

/// `squall demo`: the reference KV, under everything or under what brings its bug out.
pub(super) fn demo(
    squall: &Squall,
    args: &DemoArgs,
    store: &Store,
    json: bool,
    quiet: bool,
) -> Result<Ended> {
    let nodes;
    let mut words = vec!["squall", "test", "--time-limit"];
    match &args.bug {
        None => words.extend([DEMO_TIME, "-n", "partition,kill,pause", "--interval", "1500ms"]),
        Some(name) => {
            let bug = find_bug(name)?;
            nodes = bug.nodes.to_string();
            let checkers = squall_checkers::registry::of_workload(bug.workload).unwrap_or_default();
            words.extend([
                if Judge::new(checkers).judges_only_the_end() { DEMO_TIME } else { DEMO_BUG_TIME },
                "-w",
                bug.workload,
                "-n",
                RECIPE,
                "--bug",
                bug.name,
                "--nodes",
                &nodes,
            ]);
            words.extend(bug.test_args());
        }
    }
    // A squall.toml has no say in a demo.
    let super::Command::Test(mut test_args) = Cli::try_parse_from(words)?.command else {
        unreachable!("a demo is a test")
    };
    test_args.seed = args.seed;
    // `quorum` stands for `quorum-sloppy`, too, with a bug of that design.
    let of_bug = args.bug.as_deref().map(find_bug).transpose()?.map(|bug| bug.design);
    let family = of_bug.and_then(|design| design.split('-').next());
    let design = args.design.as_deref().filter(|&design| Some(design) != family);
    test_args.option.extend(design.map(|design| format!("design={design}")));
    let ended = perform(squall, &test_args, store, json, quiet)?;
    if let (Some(bug), Ended::Exit(Exit::Valid)) = (&args.bug, &ended) {
        eprintln!(
            "warning  the bug {bug} was switched on and did not show: try again, or look longer with squall hunt"
        );
    }
    Ok(ended)
}

/// `squall test`.
pub(super) fn test(
    squall: &Squall,
    args: &TestArgs,
    store: &Store,
    json: bool,
    quiet: bool,
) -> Result<Ended> {
    perform(squall, args, store, json, quiet)
}

/// What a target lacks that cannot tell its primaries.
const PRIMARIES: &str = "this target does not say which nodes lead (in a target file, [primaries] does)";

fn perform(squall: &Squall, args: &TestArgs, store: &Store, json: bool, quiet: bool) -> Result<Ended> {
    let seed = args.seed.unwrap_or_else(seed::fresh);
    // Mistakes in the arguments are found out before the cell is made.
    let plan = plan(squall, args, store, seed, quiet || json)?;
    let forecast = plan.schedule.forecast(seed, args.time_limit);
    if args.dry_run {
        return dry_run::print(&forecast, &plan.environment, seed, json);
    }
    std::fs::create_dir_all(store.dir())
        .map_err(|error| BadArgument(format!("--results {}: {error}", store.dir().display())))?;
    if let Environment::Local(_) = plan.environment
        && let Place::Outside { code } = local::enter()?
    {
        return Ok(Ended::Code(u8::try_from(code).unwrap_or(Exit::Internal as u8)));
    }
    eprintln!("seed     {}", seed_hex(seed));
    if let Environment::Running(running) = &plan.environment {
        eprintln!("cluster  {}", running.acts());
        OwnKeys::warn_of_those_left_on(store, running.addresses());
    }
    if let Some(run) = &args.replay
        && store.find(run)?.config()?.schedule.contains("leader")
    {
        eprintln!(
            "warning  a replay strikes the same nodes, and another one may lead now: squall rerun {run} \
             follows the leader"
        );
    }
    let wants_primaries = args.nemesis.contains("primaries") || plan.config.schedule.contains("primaries");
    if wants_primaries && plan.config.nodes.len() > 1 && plan.target.primaries().is_none() {
        eprintln!("warning  random nodes are taken for primaries: {PRIMARIES}");
    }
    forecast.never.iter().for_each(|never| eprintln!("warning  the schedule never comes to {never}"));
    if !quiet && !json && !plan.schedule.kinds(seed).is_empty() {
        forecast.brief().iter().for_each(|line| eprintln!("schedule {line}"));
        if let Some(length) = plan.schedule.length().filter(|&length| length > args.time_limit) {
            let [length, limit] = [length, args.time_limit].map(humantime::format_duration);
            eprintln!("schedule is cut short: it lasts {length}, the clients run for {limit} (--time-limit)");
        }
    }
    let exit = super::runtime()?.block_on(run_and_judge(plan, store, json))?;
    Ok(Ended::Exit(exit))
}

/// The schedule that was asked for, and the text of its file if it has one.
fn schedule(
    squall: &Squall,
    args: &TestArgs,
    target: &dyn Target,
    setting: &Setting,
    store: &Store,
    seed: u64,
) -> Result<(Schedule, String)> {
    let bad = |error: anyhow::Error| BadArgument(format!("{error:#}"));
    if let Some(run) = &args.replay {
        let journal = journal::read(&store.find(run)?.faults_path())?;
        let schedule = squall.schedule_of_journal(&journal, setting);
        return Ok((schedule.map_err(|error| bad(error.context(format!("--replay {run}"))))?, String::new()));
    }
    if args.schedule.is_none() && args.nemesis == "swarm" {
        let text = Schedule::drawn(seed, setting, &squall.nemeses, target.log_events());
        return Ok((squall.schedule_of_file("swarm", &text, setting).map_err(bad)?, text));
    }
    if args.schedule.is_none() && args.nemesis == RECIPE {
        let [name] = args.bug.as_slice() else {
            return Err(BadArgument(format!("-n {RECIPE} brings out one bug: give it with --bug")).into());
        };
        let bug = find_bug(name)?;
        return Ok(match bug.schedule() {
            Some(text) => (squall.schedule_of_file(RECIPE, text, setting).map_err(bad)?, text.to_owned()),
            None => (squall.schedule_of_list(bug.nemesis, setting).map_err(bad)?, String::new()),
        });
    }
    let Some(path) = &args.schedule else {
        return Ok((squall.schedule_of_list(&args.nemesis, setting).map_err(bad)?, String::new()));
    };
    let name = path.display().to_string();
    let text = std::fs::read_to_string(path)
        .map_err(|error| BadArgument(format!("cannot read the schedule {name}: {error}")))?;
    Ok((squall.schedule_of_file(&name, &text, setting).map_err(bad)?, text))
}

/// Everything that a run with these arguments is made of.
///
/// # Errors
/// Mistakes in the arguments, as far as they can be known before a cluster is there.
pub(super) fn plan(squall: &Squall, args: &TestArgs, store: &Store, seed: u64, quiet: bool) -> Result<Plan> {
    let bad = |error: &dyn std::fmt::Display| BadArgument(error.to_string());
    // Mistakes in it are told first.
    let running = match args.place()? {
        Environment::Running(running) => Some(running),
        Environment::Local(_) | Environment::Ssh(_) => None,
    };
    let args = &match &running {
        Some(running) => TestArgs { target: running.target_of(&args.target)?, ..args.clone() },
        None => args.clone(),
    };
    if let Some(workload) = &args.workload {
        squall.find_workload(workload).map_err(|error| bad(&error))?;
    }
    let mut target_options = TargetOptions::parse(&args.option).map_err(|error| bad(&error))?;
    for name in &args.bug {
        let bug = find_bug(name)?;
        target_options.push("bug", bug.name);
        if target_options.last("design").is_none() {
            target_options.push("design", bug.design);
        }
        bug.args.iter().for_each(|arg| target_options.push("flag", *arg));
    }
    if args.target == "refkv" {
        check_design(&target_options, &args.bug).map_err(|error| bad(&error))?;
    }
    let made = squall.make_target(&args.target, &target_options);
    let (target_name, target) = made.map_err(|error| bad(&format!("{error:#}")))?;
    let (target, args, environment): (Arc<dyn Target>, _, _) = match running {
        Some(running) => {
            let target = systems::running::Running::new(target, running.addresses().to_vec());
            let target = target.named(&running.hosts());
            (Arc::new(target), args.clone(), Environment::Running(running))
        }
        None => {
            let environment = args.environment.suited_to(target.as_ref())?;
            let args = TestArgs { environment, ..args.clone() };
            let environment = Environment::new(&args.environment)?;
            (Arc::from(target), args, environment)
        }
    };
    let wanted = args.workload.clone().unwrap_or_else(|| usual_workload(squall, &args.bug, target.op_sets()));
    let args = &TestArgs { workload: Some(wanted.clone()), ..args };
    let nodes = environment.names();
    let concurrency = parse_concurrency(&args.concurrency, nodes.len()).map_err(|error| bad(&error))?;
    let promised =
        |op_set: &str| args.model.as_deref().or_else(|| target.promises(op_set)).map(str::to_owned);
    let mut entry = squall.find_workload_for(&wanted, target.op_sets()).map_err(|error| bad(&error))?;
    if promised(entry.op_set).as_deref().is_some_and(Judge::is_weaker) {
        // Checkers of weaker models tell writes apart by their values, and a delete has none.
        entry = squall.find_workload(&wanted).map_err(|error| bad(&error))?;
    }
    let options = Options { concurrency, nodes: nodes.clone(), ops_per_key: args.ops_per_key as usize };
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
        return Err(BadArgument(format!(
            "target {}{design} does not know the operations of workload {} ({}); it knows {knows}",
            args.target, workload.name, workload.op_set,
        ))
        .into());
    }
    let setting = Setting::of(Some(target.as_ref()), nodes.len(), args.interval);
    let (schedule, schedule_text) = schedule(squall, args, target.as_ref(), &setting, store, seed)?;
    let environment = match environment {
        Environment::Running(_) if args.nemesis == "swarm" => {
            return Err(bad(&"name the faults for a cluster that runs already: -n partition,kill").into());
        }
        Environment::Running(running) => {
            Environment::Running(Box::new(running.for_faults(&schedule.kinds(seed))?))
        }
        other => other,
    };
    let config = RunConfig {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        argv: args.argv(),
        seed,
        started: Timestamp::now(),
        target: target_name,
        workload: wanted,
        nemeses: schedule.kinds(seed),
        target_options: args.options_table(),
        nodes,
        concurrency: concurrency as u32,
        schedule: schedule_text,
        rate_hz: (args.rate > 0.0).then_some(args.rate),
        time_limit_s: args.time_limit.as_secs_f64(),
        extra: recorded(&environment, promise),
        ..RunConfig::default()
    }
    .with_moving_clients();
    let own_keys = match &environment {
        Environment::Running(running) => Some(OwnKeys::new(
            &args.target,
            &args.option,
            &workload.op_set,
            (running.addresses(), running.hosts()),
        )),
        Environment::Local(_) | Environment::Ssh(_) => None,
    };
    Ok(Plan {
        config,
        own_keys,
        environment,
        target,
        workload,
        judge,
        schedule,
        op_timeout: args.op_timeout,
        sticky: args.sticky,
        keep_going: args.keep_going,
        allow_unrecovered: args.allow_unrecovered,
        quiet,
    })
}

/// The workload of runs that do not name one.
const USUAL: &str = "register";

/// The workload that shows the bug, or the usual one, or the first that clients with these op sets know.
pub(super) fn usual_workload(squall: &Squall, bugs: &[String], op_sets: &[&str]) -> String {
    let bug = BUGS.iter().find(|bug| bugs.iter().any(|name| name == bug.name)).map(|bug| bug.workload);
    let usual = || squall.find_workload_for(USUAL, op_sets).ok();
    let all = || usual().into_iter().chain(&squall.workloads).chain(&squall.maelstrom);
    let served = || all().find(|entry| op_sets.contains(&entry.op_set)).map(|entry| entry.name);
    bug.or_else(served).unwrap_or(USUAL).to_owned()
}

/// Looks whether there is such a design of the reference KV, and whether the bugs are its own.
fn check_design(options: &TargetOptions, bugs: &[String]) -> Result<(), String> {
    let Some(design) = options.last("design") else { return Ok(()) };
    let names = || squall_refkv::catalog::DESIGNS.iter().map(|design| design.name);
    if !names().any(|name| name == design) {
        return Err(Unknown::new("design", design, names()).to_string());
    }
    let other = BUGS.iter().find(|bug| bugs.iter().any(|name| name == bug.name) && bug.design != design);
    match other {
        Some(bug) => Err(format!("bug {} is one of design {}, not of {design}", bug.name, bug.design)),
        None => Ok(()),
    }
}

/// What `run.toml` holds besides: the environment, and what the run is judged by.
fn recorded(environment: &Environment, promise: Option<String>) -> toml::Table {
    let mut table = environment.table();
    table.extend(promise.map(|promise| (RunConfig::MODEL.to_owned(), promise.into())));
    table
}

fn find_bug(name: &str) -> Result<&'static squall_refkv::catalog::Bug> {
    let unknown = || BadArgument(Unknown::new("bug", name, BUGS.iter().map(|bug| bug.name)).to_string());
    Ok(BUGS.iter().find(|bug| bug.name == name).ok_or_else(unknown)?)
}

/// Runs the plan, and whatever came of it is judged, written down and told.
async fn run_and_judge(plan: Plan, store: &Store, json: bool) -> Result<Exit> {
    // Before there is a folder, so that none is left without a word.
    let signals = Signals::listen()?;
    let dir = store.create(&plan.config)?;
    // For lists, which show that it is running. A file system without locks does without.
    let _running = dir.hold().ok();
    let (stop, stopped) = watch::channel(false);
    let signalled = Arc::new(OnceLock::new());
    tokio::spawn(stop_on_signal(signals, stop, signalled.clone()));
    let judge = plan.judge.clone();
    let mut ran = match (run(plan, &dir, stopped).await, signalled.get()) {
        (Err(error), Some(&exit)) => {
            eprintln!("stopped before it began: {error:#}");
            if json {
                println!("{}", serde_json::json!({ "id": dir.id(), "stopped": format!("{error:#}") }));
            }
            return Ok(exit);
        }
        (Err(error), None) => {
            // The error is printed in any case.
            let _ = dir.refuse(&format!("{error:#}"));
            return Err(error);
        }
        (Ok(ran), _) => ran,
    };
    // On a thread of its own, so that a second signal is heard while a long history is judged.
    let history = std::mem::take(&mut ran.history);
    let judging = move || (judge.judge(&history, &Budget::default().time(JUDGE_MAX)), history);
    let (verdict, history) = tokio::task::spawn_blocking(judging).await?;
    ran.history = history;
    let told = keep_and_tell(&dir, &mut ran, &verdict, json);
    if let Some(error) = ran.broken {
        let error = error.context("the run broke off; what was recorded until then has been judged");
        // What was proven stays proven.
        if verdict.valid != Valid::False {
            return Err(error);
        }
        eprintln!("warning  {error:#}");
    }
    told?;
    for (nemesis, lacks) in &ran.lacking {
        eprintln!("error: the nemesis {nemesis} never acted: {lacks}");
    }
    let judged = match verdict.valid {
        // What was proven stays proven.
        Valid::False => Exit::Invalid,
        _ if !ran.lacking.is_empty() => Exit::Environment,
        valid => valid.into(),
    };
    Ok(signalled.get().copied().unwrap_or(judged))
}

/// Writes verdict and report, and prints the last lines. What cannot be written changes no verdict.
fn keep_and_tell(dir: &Run, ran: &mut Ran, verdict: &Verdict, json: bool) -> Result<()> {
    let warn = |error: anyhow::Error| eprintln!("warning  {error:#}");
    dir.write_verdict_with(verdict, Figures::of(&ran.history, &ran.faults)).unwrap_or_else(warn);
    let mut data = dir.load_without_history().unwrap_or_default();
    // What is on disk may be less.
    data.history = std::mem::take(&mut ran.history);
    data.faults = std::mem::take(&mut ran.faults);
    data.verdict = Some(verdict.clone());
    // Somebody may have judged it while it went on, and noted that it was cut short.
    let noted = std::mem::take(&mut data.config.notes);
    data.notes.retain(|note| !noted.contains(note));
    if !ran.notes.is_empty() || !noted.is_empty() {
        data.config.notes.clone_from(&ran.notes);
        dir.write_config(&data.config).unwrap_or_else(warn);
        data.notes.append(&mut ran.notes);
    }
    let report = dir.write_report_of(&data).map_err(warn).ok().map(|path| path.display().to_string());
    tell(&data, report, json)
}

/// The first signal ends the run early, which heals and judges; the second ends the program, and the cell with it.
async fn stop_on_signal(mut signals: Signals, stop: watch::Sender<bool>, signalled: Arc<OnceLock<Exit>>) {
    loop {
        let exit = signals.next().await;
        if signalled.set(exit).is_err() {
            std::process::exit(exit as i32);
        }
        eprintln!("\nstopping: healing faults and saving the run (Ctrl-C again to stop at once)");
        let _ = stop.send(true);
    }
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
}
