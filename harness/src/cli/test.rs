//! `squall test` and `squall demo`: one run, from the arguments to the printed summary.

use std::time::Duration;

use anyhow::Result;
use squall_checkers::Judge;
use squall_results::{RunData, Store, seed_hex};

use super::args::DemoArgs;
use super::{BadArgument, Ended, create_results_dir, deterministic, runtime};
use crate::controller::key_cleanup::OwnKeys;
use crate::environment::Feature;
use crate::exit::Exit;
use crate::outcome::Document;
use crate::output::summary::tell;
use crate::run::{self, Options, Plan, Shortcuts, find_bug};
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
    let ended = test(squall, &spec, store, Mode::new(json, quiet, false))?;
    if let (Some(bug), Ended::Exit(Exit::Valid)) = (&args.bug, &ended) {
        eprintln!(
            "warning  the bug {bug} was switched on but not detected: try again, or look longer with squall hunt"
        );
    }
    Ok(ended)
}

/// Runs a test as a child process of the runner. An error is also reported to the runner, as a JSON document.
pub(super) fn child(squall: &Squall, flags: &[String], store: &Store, shortcuts: Shortcuts) -> Result<Ended> {
    let run = Options { quiet: true, hold: false, shortcuts };
    let mode = Mode { json: shortcuts.hold_at.is_none(), is_child: true, run };
    let spec = TestSpec::from_flags(flags).map_err(|error| BadArgument(error.to_string()).into());
    spec.and_then(|spec| test(squall, &spec, store, mode)).or_else(|error| {
        Document::failed(&error).print()?;
        Err(error)
    })
}

/// How a test is run and printed.
#[derive(Clone, Copy)]
pub(super) struct Mode {
    json: bool,
    /// Whether the runner has started this process.
    is_child: bool,
    run: Options,
}

impl Mode {
    pub(super) fn new(json: bool, quiet: bool, hold: bool) -> Mode {
        Mode { json, is_child: false, run: Options { quiet: quiet || json, hold, ..Options::default() } }
    }
}

/// Plans a test, and reports every mistake that can be found without a cluster. `--dry-run` refuses the same tests.
pub(super) fn plan(squall: &Squall, spec: &TestSpec, store: &Store, hold: bool) -> Result<Plan> {
    let plan = run::plan(squall, spec, store, spec.seed.unwrap_or_else(seed::fresh))?;
    if hold {
        plan.system.environment.require(Feature::Hold)?;
    }
    long_run::bytes_max()?;
    Ok(plan)
}

/// `squall test`.
pub(super) fn test(squall: &Squall, spec: &TestSpec, store: &Store, mode: Mode) -> Result<Ended> {
    run::fetch_to_plan(squall, spec)?;
    let plan = plan(squall, spec, store, mode.run.hold)?;
    create_results_dir(store)?;
    if spec.deterministic && !mode.is_child {
        return deterministic::test(
            squall,
            spec.clone().seed(plan.config.seed),
            store,
            mode.json,
            mode.run.quiet,
        )
        .map(Ended::Exit);
    }
    plan.programs.try_out().map_err(|error| plan.system.failed_early(error.into()))?;
    if let Some(code) = plan.enter(mode.run.shortcuts.shows_progress)? {
        return Ok(Ended::Code(code));
    }
    introduce(squall, &plan, spec, store, mode.run.quiet)?;
    let print = |data: &RunData, report, after_healing| tell(data, report, after_healing, mode.json);
    Ok(Ended::Exit(match runtime()?.block_on(run::run(squall, plan, mode.run, store, &print))? {
        run::Ended::Judged(exit) => exit,
        run::Ended::Released => Exit::Valid,
        run::Ended::Stopped { id, why, exit } => {
            eprintln!("stopped before it began: {why}");
            if mode.json {
                Document::Stopped { id, stopped: why }.print()?;
            }
            exit
        }
    }))
}

/// Prints the seed, what the run will do, and warnings about it.
fn introduce(squall: &Squall, plan: &Plan, spec: &TestSpec, store: &Store, quiet: bool) -> Result<()> {
    eprintln!("seed     {}", seed_hex(plan.config.seed));
    if let Some(changed) = plan.system.changed_variables() {
        eprintln!("note     {changed}");
    }
    if let Some(running) = plan.system.environment.running() {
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
    let forecast = plan.forecast(spec.time_limit);
    forecast.never.iter().for_each(|never| eprintln!("note     the schedule never reaches {never}"));
    if !quiet && !plan.config.nemeses.is_empty() {
        forecast.brief().iter().for_each(|line| eprintln!("schedule {line}"));
        if let Some(length) = plan.schedule.length().filter(|&length| length > spec.time_limit) {
            let [length, limit] = [length, spec.time_limit].map(humantime::format_duration);
            eprintln!("schedule is cut short: it lasts {length}, the clients run for {limit} (--time-limit)");
        }
    }
    if let Some(rate) = plan.lowered_rate().filter(|_| !quiet) {
        eprintln!(
            "note     The rate is {rate} ops/s, so that the set stays small enough to read; --rate sets another."
        );
    }
    Ok(())
}
