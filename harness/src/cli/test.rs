//! `squall test` and `squall demo`: one run, from the arguments to the printed summary.

use std::time::Duration;

use anyhow::Result;
use squall_checkers::{Budget, History, Judge, Valid, Verdict, read_file};
use squall_results::{Evidence, Run, RunConfig, RunData, Store, seed_hex};
use squall_targets::cluster::local::Place;
use squall_targets::supervision;

use super::args::DemoArgs;
use super::{BadArgument, Ended, create_results_dir, enter_cell};
use crate::controller::environment::{Environment, supervised};
use crate::controller::hold::{Held, Released};
use crate::controller::key_cleanup::OwnKeys;
use crate::controller::open_cluster::{OpenCluster, store_baseline, store_evidence};
use crate::controller::plan::{JUDGE_MAX, find_bug, plan};
use crate::controller::run::{Plan, Ran, run};
use crate::exit::Exit;
use crate::outcome::Document;
use crate::output::summary::tell;
use crate::runner::Shortcuts;
use crate::signals::{SecondSignal, Stop};
use crate::spec::{Faults, RECIPE, TestSpec};
use crate::{Squall, long_run, seed};

/// How long the clients of a demo run.
const DEMO_TIME: Duration = Duration::from_secs(10);

/// How long the clients of a demo with a bug run: longer, because some bugs appear only by chance.
const DEMO_BUG_TIME: Duration = Duration::from_secs(40);

/// `squall demo`: tests the reference KV under partitions, kills and pauses, or under the faults that expose `--bug`.
pub(super) fn demo(
    squall: &Squall,
    args: &DemoArgs,
    store: &Store,
    json: bool,
    quiet: bool,
) -> Result<Ended> {
    let bug = args.bug.as_deref().map(find_bug).transpose()?;
    let spec = TestSpec { seed: args.seed, bugs: Vec::from_iter(args.bug.clone()), ..TestSpec::default() };
    let mut spec = match bug {
        None => {
            spec.time_limit(DEMO_TIME).nemesis("partition,kill,pause").interval(Duration::from_millis(1500))
        }
        Some(bug) => {
            let checkers = squall_checkers::registry::of_workload(bug.workload).unwrap_or_default();
            let at_the_end = Judge::new(checkers).judges_only_the_end();
            let spec = spec.time_limit(if at_the_end { DEMO_TIME } else { DEMO_BUG_TIME });
            spec.workload(bug.workload).nemesis(RECIPE).nodes(bug.nodes).with_flags(bug.test_args())?
        }
    };
    // Accept `--design quorum` for a bug of `quorum-sloppy`, and keep the bug's own design in that case.
    let family = bug.and_then(|bug| bug.design.split('-').next());
    if let Some(design) = args.design.as_deref().filter(|&design| Some(design) != family) {
        spec = spec.option("design", design);
    }
    let ended = test(squall, &spec, store, Mode { json, quiet, ..Mode::default() })?;
    if let (Some(bug), Ended::Exit(Exit::Valid)) = (&args.bug, &ended) {
        eprintln!(
            "warning  the bug {bug} was switched on but not detected: try again, or look longer with squall hunt"
        );
    }
    Ok(ended)
}

/// Runs a test as a child process of the runner. An error is also reported to the runner, as a JSON document.
pub(super) fn child(squall: &Squall, flags: &[String], store: &Store, shortcuts: Shortcuts) -> Result<Ended> {
    let mode =
        Mode { json: shortcuts.hold_at.is_none(), quiet: true, hold: false, is_child: true, shortcuts };
    let spec = TestSpec::from_flags(flags).map_err(|error| BadArgument(error.to_string()).into());
    spec.and_then(|spec| test(squall, &spec, store, mode)).or_else(|error| {
        Document::failed(&error).print()?;
        Err(error)
    })
}

/// The message for a target that cannot report its primaries.
const PRIMARIES: &str = "this target does not say which nodes lead (in a target file, [primaries] does)";

/// The flags of `squall test` that do not affect the test itself, and so are left out of the command that repeats it.
#[derive(Clone, Copy, Default)]
pub(super) struct Mode {
    pub(super) json: bool,
    pub(super) quiet: bool,
    pub(super) hold: bool,
    /// Whether the runner has started this process.
    pub(super) is_child: bool,
    pub(super) shortcuts: Shortcuts,
}

/// `squall test`.
pub(super) fn test(squall: &Squall, spec: &TestSpec, store: &Store, mode: Mode) -> Result<Ended> {
    let Mode { json, quiet, hold, is_child, shortcuts: Shortcuts { ends_at_crash, hold_at, .. } } = mode;
    let seed = spec.seed.unwrap_or_else(seed::fresh);
    // Report mistakes in the arguments before the cluster's namespaces are created.
    let plan = Plan { hold, hold_at, ends_at_crash, ..plan(squall, spec, store, seed, quiet || json)? };
    if hold && matches!(plan.environment, Environment::Running(_)) {
        let what = "--hold would leave faults in force on a cluster that squall did not start: leave it out";
        return Err(BadArgument(what.to_owned()).into());
    }
    if hold && spec.deterministic {
        let what =
            "--deterministic takes no --hold: run without it, and then use squall rerun RUN --hold-at TIME";
        return Err(BadArgument(what.to_owned()).into());
    }
    long_run::bytes_max()?;
    create_results_dir(store)?;
    if spec.deterministic && !is_child {
        return super::deterministic::test(squall, spec.clone().seed(seed), store, json).map(Ended::Exit);
    }
    if let Environment::Local(_) = plan.environment
        && let Place::Outside { code } = enter_cell(plan.target.as_ref())?
    {
        return Ok(Ended::Code(u8::try_from(code).unwrap_or(Exit::Internal as u8)));
    }
    if spec.deterministic && !supervision::is_active() {
        let code = supervised::supervise(&plan.config, plan.schedule.records_points())?;
        return Ok(Ended::Code(u8::try_from(code).unwrap_or(Exit::Internal as u8)));
    }
    eprintln!("seed     {}", seed_hex(seed));
    if let Environment::Running(running) = &plan.environment {
        eprintln!("cluster  {}", running.acts());
        OwnKeys::warn_of_those_left_on(store, running.addresses());
    }
    if let Faults::Replay(run) = &spec.faults
        && squall.follows_leader(&store.find(run)?.config()?)
    {
        eprintln!(
            "warning  a replay hits the same nodes, and another one may lead now: squall rerun {run} \
             follows the leader"
        );
    }
    if plan.schedule.aims_at_primaries() && plan.config.nodes.len() > 1 && plan.target.primaries().is_none() {
        eprintln!("warning  random nodes are used as primaries: {PRIMARIES}");
    }
    let forecast = plan.forecast(spec.time_limit);
    forecast.never.iter().for_each(|never| eprintln!("warning  the schedule never reaches {never}"));
    if !quiet && !json && !plan.schedule.kinds(seed).is_empty() {
        forecast.brief().iter().for_each(|line| eprintln!("schedule {line}"));
        if let Some(length) = plan.schedule.length().filter(|&length| length > spec.time_limit) {
            let [length, limit] = [length, spec.time_limit].map(humantime::format_duration);
            eprintln!("schedule is cut short: it lasts {length}, the clients run for {limit} (--time-limit)");
        }
    }
    let exit = super::runtime()?.block_on(run_and_judge(squall, plan, store, mode))?;
    Ok(Ended::Exit(exit))
}

/// The name of the verdict part that records that the run was aborted, in which case it cannot be valid.
pub(super) const BROKEN: &str = "run";

/// Runs the plan, then judges, stores and prints the result, however the run ended.
async fn run_and_judge(squall: &Squall, plan: Plan, store: &Store, mode: Mode) -> Result<Exit> {
    let json = mode.json;
    let is_held_at = plan.hold_at.is_some();
    let next = if is_held_at { "ending the cluster" } else { "healing faults and saving the run" };
    // Handle signals before creating the run's folder, so that a signal cannot leave an unexplained folder behind.
    let stop = Stop::on_signal(next, SecondSignal::Exit)?;
    let dir = store.create(&plan.config)?;
    // Lock the folder, so that listings show the run as running. Ignore a file system that has no locks.
    let _running = dir.hold().ok();
    let (judge, hold, prepared) =
        (plan.judge.clone(), plan.hold, plan.schedule.preparations(plan.config.seed));
    let planned = plan.config.clone();
    let (mut ran, open) = match (run(plan, &dir, stop.subscribe()).await, stop.signal()) {
        (Err(error), _) if error.is::<Released>() || (is_held_at && stop.signal().is_some()) => {
            std::fs::remove_dir_all(dir.dir()).unwrap_or_else(|error| warn(error.into()));
            return Ok(Exit::Valid);
        }
        (Err(error), Some(exit)) => {
            eprintln!("stopped before it began: {error:#}");
            if json {
                Document::Stopped { id: dir.id().to_owned(), stopped: format!("{error:#}") }.print()?;
            }
            return Ok(exit);
        }
        (Err(error), None) => {
            // Ignore a failure to store the error: it is printed in any case.
            let _ = dir.refuse(&format!("{error:#}"));
            return Err(error);
        }
        (Ok(ran), _) => ran,
    };
    // Judge on a separate thread, so that a second signal is handled while a long history is checked.
    let (history, stored) = (ran.history.take(), (dir.clone(), planned.clone()));
    let judging = move || judge_run(&judge, history, &stored.0, &stored.1);
    let (mut judging, mut open) = (tokio::task::spawn_blocking(judging), Some(open));
    // The cluster stays up for the verdict, unless the run was told to stop.
    let mut stopped = stop.subscribe();
    let judged = tokio::select! {
        biased;
        _ = stopped.wait_for(|&stop| stop), if !ran.is_interrupted => None,
        judged = &mut judging, if !ran.is_interrupted => Some(judged),
        else => None,
    };
    if judged.is_none() {
        close(&mut open, &mut ran).await;
    }
    let (mut verdict, history) = if let Some(judged) = judged { judged } else { judging.await }?;
    ran.history = Some(history);
    if let Some(error) = ran.broken.as_ref().filter(|_| verdict.valid != Valid::False) {
        verdict.parts.insert(0, Verdict::unknown(BROKEN, format!("the run was aborted: {error}")));
        verdict = Verdict::compose(verdict.checker, verdict.parts);
    }
    let mut config = dir.config().unwrap_or(planned);
    let (mut told, mut evidence, mut was_touched) = (None, Evidence::default(), false);
    let worst = verdict.all_anomalies().first().copied().filter(|_| verdict.valid == Valid::False);
    if let Some((open, worst)) = open.as_mut().zip(worst) {
        if hold {
            open.end_progress();
            config.set_held();
            dir.write_config(&config).unwrap_or_else(warn);
            told = Some(keep(&dir, &mut ran, &verdict, true, |data, report| tell(data, report, None, json)));
            let OpenCluster { cluster, target, environment, unhealed, .. } = &*open;
            let (nemeses, of_run) = (&squall.nemeses, unhealed.as_ref().map(|(chaos, _)| chaos));
            let held = Held { cluster, target, environment, run: &dir, nemeses, prepared: &prepared, of_run };
            was_touched = held.hold(stop.subscribe()).await.map_err(warn).unwrap_or(false);
            heal(open, &mut ran).await;
        }
        tokio::select! {
            examined = open.examine(&config, ran.history.get_or_insert_default(), worst) => evidence = examined,
            _ = stopped.wait_for(|&stop| stop), if !hold => {}
        }
    }
    close(&mut open, &mut ran).await;
    if let Some(after) = evidence.after_healing.as_mut().filter(|_| was_touched) {
        after.sentence += " (faults or commands of the user during the hold may have caused this)";
    }
    if let Some((after, history)) = evidence.after_healing.as_mut().zip(ran.history.as_ref()) {
        after.witness.iter_mut().for_each(|event| *event = history.index_in_run(*event));
    }
    let after_healing = evidence.after_healing.as_ref().map(|after| after.sentence.clone());
    match verdict.valid {
        Valid::False => store_evidence(&dir, &config, evidence).unwrap_or_else(warn),
        Valid::True => store_baseline(&dir, &config).unwrap_or_else(warn),
        Valid::Unknown => {}
    }
    let was_held = told.is_some();
    let has_report = !mode.shortcuts.discarded || verdict.valid == Valid::False || ran.broken.is_some();
    let told = keep(&dir, &mut ran, &verdict, has_report, |data, report| match told {
        None => tell(data, report, after_healing, json),
        Some(told) => {
            after_healing.iter().for_each(|sentence| eprintln!("after healing, {sentence}"));
            told
        }
    });
    if let Some(error) = ran.broken {
        let error = error.context("the run was aborted; what was recorded until then has been judged");
        // A violation that was found is reported despite the error.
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
        // A violation takes precedence over the other outcomes.
        Valid::False => Exit::Invalid,
        _ if !ran.lacking.is_empty() => Exit::Environment,
        valid => valid.into(),
    };
    // A held cluster normally ends with a signal, so in that case the verdict decides the exit code.
    Ok(stop.signal().filter(|_| !was_held).unwrap_or(judged))
}

/// The verdict on a run, and the history to which it refers. A history that was left on disk is judged in parts if
/// possible, and an excerpt of it is returned.
fn judge_run(judge: &Judge, history: Option<History>, run: &Run, config: &RunConfig) -> (Verdict, History) {
    // The time to judge a long run grows with its length.
    let more =
        if history.is_none() { Duration::from_secs_f64(config.time_limit_s / 2.0) } else { Duration::ZERO };
    let budget = Budget::default().time(JUDGE_MAX + more);
    let whole = |history: History| (judge.judge(&history, &budget), history);
    let from_disk = || match long_run::judge(judge, run, config, false, &budget)? {
        Some(judged) => anyhow::Ok(judged),
        None => {
            budget.ask().map_err(|spent| anyhow::anyhow!("{spent}"))?;
            Ok(whole(read_file(run.history_path())?.history))
        }
    };
    history.map_or_else(from_disk, |history| Ok(whole(history))).unwrap_or_else(|error| {
        let why = Verdict::unknown(BROKEN, format!("the history could not be read back: {error:#}"));
        (Verdict::compose(&config.workload, vec![why]), History::new())
    })
}

fn warn(error: anyhow::Error) {
    eprintln!("warning  {error:#}");
}

/// Heals the faults that were left active while the cluster was held.
async fn heal(open: &mut OpenCluster, ran: &mut Ran) {
    let (warnings, journal) = open.heal().await;
    ran.notes.extend(warnings);
    ran.faults = journal.unwrap_or_else(|| std::mem::take(&mut ran.faults));
}

/// Shuts down the cluster, unless it is already closed.
async fn close(open: &mut Option<OpenCluster>, ran: &mut Ran) {
    if let Some(mut open) = open.take() {
        heal(&mut open, ran).await;
        ran.notes.extend(open.close().await);
    }
}

/// Writes the verdict and the report, and passes the run and the report's path to `then`. A write error does not change
/// the verdict.
fn keep(
    dir: &Run,
    ran: &mut Ran,
    verdict: &Verdict,
    has_report: bool,
    then: impl FnOnce(&RunData, Option<String>) -> Result<()>,
) -> Result<()> {
    let history = ran.history.take().unwrap_or_default();
    dir.write_verdict_on(verdict, &history, &ran.faults).unwrap_or_else(warn);
    let mut data = dir.load_without_history().unwrap_or_default();
    // Use the data in memory, since the files on disk may be incomplete.
    data.history = history;
    data.faults.clone_from(&ran.faults);
    data.verdict = Some(verdict.clone());
    // `squall check` may have judged the run while it was in progress, and noted that it was cut short. Drop such
    // notes.
    let noted = std::mem::take(&mut data.config.notes);
    data.notes.retain(|note| !noted.contains(note));
    if !ran.notes.is_empty() || !noted.is_empty() {
        data.config.notes.clone_from(&ran.notes);
        data.config.set_cut_off(ran.is_interrupted);
        dir.write_config(&data.config).unwrap_or_else(warn);
        data.notes.extend(ran.notes.iter().cloned());
    }
    let report = has_report.then(|| dir.write_report_of(&data).map_err(warn).ok()).flatten();
    let report = report.map(|path| path.display().to_string());
    let done = then(&data, report);
    ran.history = Some(data.history);
    done
}
