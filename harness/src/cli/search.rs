//! The commands `squall hunt`, `rerun` and `shrink`: their arguments and output.

use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures_util::future::join_all;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use squall_base::shell::shell_quoted;
use squall_checkers::history::Subject;
use squall_checkers::history::text::count;
use squall_results::hunt::{Header, Hunt, HuntRun, Ordinary, Sought};
use squall_results::{Reruns, Run, Store, Timestamp, seed_hex};

use super::args::{HuntArgs, RerunArgs, ShrinkArgs};
use super::{BadArgument, Ended, create_results_dir, deterministic, known};
use crate::environment::{Environment, Feature};
use crate::exit::Exit;
use crate::hunt::outputs::Outputs;
use crate::hunt::{
    self, Candidate, Capacity, Clock, Plan, Planner, Series, Shrink, Space, Table, Tally, Until,
};
use crate::output::{ci, summary};
use crate::run::{Shortcuts, plan};
use crate::runner::{Caller, Runner};
use crate::spec::{Faults, TestSpec};
use crate::{Squall, seed, shard};

/// Parallel local runs per processor. A cluster under faults spends most of its time waiting.
const RUNS_A_PROCESSOR: usize = 3;

/// A hunt raises its number of parallel runs by up to this factor while the machine has spare capacity.
const GROWTH: usize = 4;

/// The most runs that are repeated after the end of a hunt.
const REPEATED_MAX: usize = 5;

/// How often a hunt draws its table and measures the machine.
const TICK: Duration = Duration::from_millis(200);

/// `squall hunt`.
pub(super) fn hunt(squall: &Squall, args: HuntArgs, store: &Store, json: bool, quiet: bool) -> Result<Ended> {
    let HuntArgs { max, jobs, keep_runs, trials, without, strategies, stored, test, given } = args;
    let mut base = test.spec();
    if matches!(base.faults, Faults::Replay(_)) || test.dry_run {
        let what = "hunt generates its own runs: it takes neither --replay nor --dry-run";
        return Err(BadArgument(what.to_owned()).into());
    }
    if test.hold {
        let what = "hunt takes no --hold: add it to the `again` command of a finding";
        return Err(BadArgument(what.to_owned()).into());
    }
    let (given_seed, keep_going) = (base.seed.take(), std::mem::take(&mut base.keep_going));
    // These names concern only the hunt, so they stay out of the commands of its runs.
    let mut accepted =
        Vec::from_iter(base.accept.extract_if(.., |name| name.subject == Subject::Inconclusive));
    let environment = Environment::of(&base)?;
    if jobs.is_some_and(|jobs| jobs > 1) {
        environment.require(Feature::ParallelRuns).context("--jobs")?;
    }
    let least = side_by_side(jobs, &base)?;
    let grows = jobs.is_none() && environment.has(Feature::ParallelRuns);
    let capacity = Capacity::new(least..=if grows { GROWTH * least } else { least });
    let command = hunt_command(&base, &given, &without, &strategies);
    crate::run::fetch_to_plan(squall, &base)?;
    // Report invalid arguments once, before the first run.
    let space = Space::new(squall, store, base, given, &without)?;
    let (target, project) = (space.target_name().to_owned(), space.project());
    accepted.extend_from_slice(&space.accepted);
    let planner = Planner::new(space, &strategies)?;
    let mut known = known::entries(squall, stored.known.as_deref())?.unwrap_or_default();
    known.retain(|known| known.applies_to(&target));
    let header = Header {
        target,
        project,
        command,
        seed: seed_hex(given_seed.unwrap_or_else(seed::fresh)),
        started: Timestamp::now(),
        shard: shard::resolve(stored.shard.as_deref())?,
        job: shard::job(),
        keep_per_finding: (!keep_runs).then_some(stored.keep_per_finding as usize),
        known,
        accepted,
        fail_on_gaps: stored.fail_on_gaps,
        ..Header::default()
    };
    create_results_dir(store)?;
    let (junit, summary) = (stored.junit.as_deref(), stored.summary.as_deref());
    ci::check_writable(junit, summary)?;
    let resumed = stored
        .resume
        .then(|| Tally::resume(store, &header, given_seed.is_some(), max, keep_going))
        .transpose();
    let mut tally = match resumed.map_err(|error| BadArgument(format!("--resume: {error:#}")))?.flatten() {
        Some(tally) => tally,
        None => Tally::begin(store, header)?,
    };
    let hunt = &tally.stored.hunt;
    if !quiet && !json {
        introduce(hunt, stored.resume);
    }
    let more = if grows { " or more" } else { "" };
    let title = format!("hunting in {}, {}{more} side by side", hunt.header.name(), count(least, "run"));
    let mut table = Table::new(title, max, quiet || json);
    let seed = u64::from_str_radix(&hunt.header.seed, 16).context("the stored hunt has no seed")?;
    // The runs on a running cluster share its state, so one proves nothing about another.
    let trials = if environment.running().is_some() { 0 } else { trials };
    let follows_previous = given_seed.is_none();
    let plan = Plan { planner, seed, max, capacity, keep_going, keep_runs, trials, follows_previous };
    let is_local = environment.is_local();
    hunt::settle_abandoned(&mut tally, store, is_local)?;
    let signalled = super::runtime()?.block_on(async {
        let runner = Runner::new(squall, store, Caller::Search(plan.shortcuts(&tally)))?;
        let clock = Clock::start(Duration::try_from_secs_f64(tally.stored.hunt.header.elapsed_s)?, TICK);
        let signalled = hunt::hunt(plan, &mut tally, &runner, clock, &mut table).await;
        runner.close_stacks().await;
        signalled
    });
    // Look again: the runs of a killed hunt may still have been healing when this hunt began.
    hunt::settle_abandoned(&mut tally, store, is_local)?;
    table.finish();
    if matches!(signalled, Ok(None)) {
        super::runtime()?.block_on(repeat_examples(squall, store, &tally, quiet || json))?;
    }
    let outputs = Outputs { store, known: stored.known.as_deref(), junit, summary, json };
    Ok(Ended::Exit(outputs.report(&tally.stored, Some(tally.behaviour.len()), signalled?)?))
}

/// Tests whether the deterministic runs that a hunt is about to report come out the same again.
async fn repeat_examples(squall: &Squall, store: &Store, tally: &Tally, quiet: bool) -> Result<()> {
    let shortcuts = Shortcuts { discarded: true, ..Shortcuts::default() };
    let runner = Runner::new(squall, store, Caller::Search(shortcuts))?;
    let repeat = async |(run, spec): (Run, TestSpec)| {
        if !quiet {
            eprintln!("checking whether {} repeats exactly", run.id());
        }
        if let Err(error) = runner.repeat(&run, spec).await {
            eprintln!("warning  {} could not be repeated: {error:#}", run.id());
        }
    };
    join_all(tally.deterministic_examples().take(REPEATED_MAX).map(repeat)).await;
    Ok(())
}

/// The hunt's command line, limited to the flags that determine its search space, with secrets redacted.
fn hunt_command(base: &TestSpec, given: &[String], without: &[String], strategies: &[String]) -> String {
    let given = Vec::from_iter(given.iter().map(|id| id.replace('_', "-")));
    let named = given.iter().map(String::as_str).chain(["target"]);
    let mut words = base.redacted(|_| false).words(&Vec::from_iter(named));
    for (flag, names) in [("--without", without), ("--strategies", strategies)] {
        if !names.is_empty() {
            words.extend([flag.to_owned(), names.join(",")]);
        }
    }
    format!("squall hunt {}", Vec::from_iter(words.iter().map(|word| shell_quoted(word))).join(" "))
}

/// Prints the first lines of a hunt's output.
fn introduce(hunt: &Hunt, was_asked_to_resume: bool) {
    let header = &hunt.header;
    if header.resumed > 0 {
        eprintln!(
            "resumed  {} after {} in {:.0} s",
            hunt.id(),
            HuntRun::counted(&hunt.runs),
            header.elapsed_s
        );
    } else if was_asked_to_resume {
        eprintln!("resumed  nothing: no hunt with these flags is left to continue, so a new one begins");
    }
    eprintln!("seed     {}", header.seed);
    if let Some(shard) = &header.shard {
        eprintln!("shard    {shard}");
    }
}

/// The number of parallel runs: `jobs` if given, otherwise the default for the environment.
fn side_by_side(jobs: Option<u32>, spec: &TestSpec) -> Result<usize> {
    let processors = available_parallelism().map_or(1, usize::from);
    Ok(match jobs {
        Some(jobs) => jobs as usize,
        None if !Environment::of(spec)?.has(Feature::ParallelRuns) => 1,
        // Such a run hardly ever waits.
        None if spec.deterministic => processors + 1,
        None => RUNS_A_PROCESSOR * processors,
    })
}

/// The test spec of a stored run. A schedule that was generated from the seed is written to a file, so that a run with
/// another seed has the same kinds of fault.
fn spec_of(run: &Run) -> Result<TestSpec> {
    let config = run.repeatable_config()?;
    let unknown = || format!("{}: its run.toml does not say how it was started", run.id());
    let spec = TestSpec::of_run(&config).with_context(unknown)?;
    if matches!(spec.faults, Faults::Replay(_)) || config.schedule.is_empty() {
        return Ok(spec);
    }
    let path = run.schedule_path();
    std::fs::write(&path, &config.schedule).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(spec.schedule(path))
}

/// Refuses a repetition that lacks a variable or a secret, before every run fails. Names the variables that differ.
fn check_variables(squall: &Squall, spec: &TestSpec) -> Result<()> {
    if let Some(changed) = crate::run::system(squall, spec)?.changed_variables() {
        eprintln!("note     {changed}");
    }
    Ok(())
}

/// `squall rerun`.
pub(super) fn rerun(
    squall: &Squall,
    args: &RerunArgs,
    store: &Store,
    json: bool,
    quiet: bool,
) -> Result<Exit> {
    let run = store.find(&args.run)?;
    let (symptom, needed) = Sought::of(&run)?.map(|sought| (sought.symptom, sought.needed)).unzip();
    let was_invalid = symptom.is_some();
    let mut test = spec_of(&run)?;
    check_variables(squall, &test)?;
    if let Some(at) = args.hold_at {
        return deterministic::hold(&run, &test, at, store);
    }
    let was_deterministic = test.deterministic;
    args.from.map(|at| deterministic::check_moment(&run, &test, "--from", at)).transpose()?;
    if args.ordinary {
        test = test.ordinary();
    }
    let is_repeatable = test.deterministic && args.seed.is_none() && args.from.is_none();
    let exact = is_repeatable
        .then(|| deterministic::rerun(squall, &run, &test, symptom.as_ref(), store))
        .transpose()?
        .flatten();
    test.deterministic |= args.deterministic;
    // Report a test that cannot be deterministic once, instead of in every run.
    if args.deterministic {
        plan(squall, &test, store, 0)?;
    }
    let until = Until {
        // The share of branches that fail needs all of them.
        hits: if args.from.is_some() { args.runs } else { args.hits } as usize,
        from: args.from,
        runs: args.runs as usize,
        deadline: None,
        first_seed: None,
        jobs: side_by_side(args.jobs, &test)?,
    };
    let mut rng = ChaCha8Rng::seed_from_u64(args.seed.unwrap_or_else(seed::fresh));
    let progress = |series: &Series| {
        if !quiet && !json {
            eprintln!("invalid in {} of {}", series.hits.len(), count(series.runs, "run"));
        }
    };
    // Branches are asked for their share of violations, whichever faults they get.
    let needed = args.from.is_none().then(|| needed.unwrap_or_default());
    let series = hunt::series(&test, (symptom.as_ref(), needed), until, &mut rng, squall, store, progress);
    let series = exact.map_or_else(|| super::runtime()?.block_on(series), Ok)?;
    if was_invalid && series.runs > 0 && args.from.is_none() {
        // The run's folder may be read-only.
        let _ = note_reruns(&run, &series, was_deterministic, test.deterministic);
    }
    let ordinary = (was_invalid && was_deterministic).then(|| Ordinary::of_run(&run));
    if json {
        let mut document = series.document();
        if let Some(ordinary) = ordinary {
            document["seen_in_ordinary_run"] = ordinary.is_seen().into();
        }
        println!("{}", serde_json::to_string_pretty(&document)?);
    } else {
        let name = format!("{}{}", summary::name(run.dir()), if args.ordinary { " --ordinary" } else { "" });
        let line = ordinary.map(|ordinary| summary::ordinary_line(&ordinary, Some(run.dir())));
        print!("{}{}", series.text(&name, was_invalid), line.unwrap_or_default());
    }
    Ok(series.signalled.filter(|_| series.hits.is_empty()).unwrap_or(series.valid().into()))
}

/// Stores the result of the reruns of an invalid run: for `squall export --to issue`, and as evidence of whether a
/// deterministic finding also occurs in ordinary runs.
fn note_reruns(run: &Run, series: &Series, was_deterministic: bool, are_deterministic: bool) -> Result<()> {
    let reruns = Reruns { runs: series.runs, invalid: series.hits.len() };
    if was_deterministic && !are_deterministic {
        return run.add_ordinary_reruns(reruns);
    }
    if are_deterministic && !was_deterministic {
        for hit in series.hits.iter().filter_map(|hit| hit.child.run.as_ref()) {
            hit.add_ordinary_reruns(Reruns { runs: 1, invalid: 1 })?;
        }
    }
    run.add_reruns(reruns)
}

/// `squall shrink`.
pub(super) fn shrink(
    squall: &Squall,
    args: &ShrinkArgs,
    store: &Store,
    json: bool,
    quiet: bool,
) -> Result<Exit> {
    let run = store.find(&args.run)?;
    let Some(Sought { symptom, trials, .. }) = Sought::of(&run)? else {
        return Err(BadArgument(format!("{} is not invalid: there is nothing to shrink", run.id())).into());
    };
    let test_of = |run: &Run| {
        let mut test = Candidate::new(spec_of(run)?)?;
        test.spec.deterministic |= args.deterministic;
        anyhow::Ok(test)
    };
    let before = test_of(&run)?;
    check_variables(squall, &before.spec)?;
    let earlier = trials.and_then(|(trials, smallest)| Some((trials, test_of(&smallest).ok()?)));
    let progress = |step: &str| {
        if !quiet && !json {
            eprintln!("{step}");
        }
    };
    let search = Shrink {
        squall,
        store,
        symptom,
        folder: run.dir(),
        jobs: side_by_side(args.jobs, &before.spec)?,
        deadline: Instant::now() + args.max,
        rng: ChaCha8Rng::seed_from_u64(args.seed.unwrap_or_else(seed::fresh)),
        progress: &progress,
        signalled: None,
        others: Default::default(),
    };
    let shrunk = super::runtime()?.block_on(search.run(before, earlier))?;
    if json {
        println!("{}", serde_json::to_string_pretty(&shrunk.document())?);
    } else {
        print!("{}", shrunk.text());
    }
    Ok(shrunk.series.signalled.unwrap_or(Exit::Invalid))
}
