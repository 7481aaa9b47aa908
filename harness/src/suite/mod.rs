//! `squall suite`: tests with expected verdicts. An unexpected verdict, whether valid or invalid, is a failure.
//!
//! Suites come from four places: the designs and bugs of the reference KV ([`reference_kv`]), the known behaviour of
//! real systems ([`track_record`]), published bugs that hunts must find ([`known_bugs`]), and the user's files
//! ([`file`]). This module runs and reports all of them.

mod bug_hunts;
mod case;
pub(crate) mod file;
pub(crate) mod known_bugs;
mod log;
mod names;
mod outputs;
pub(crate) mod reference_kv;
pub(crate) mod shards;
pub(crate) mod track_record;

use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result};
use futures_util::stream::{self, StreamExt as _};
use rand::{RngCore as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use squall_base::shell::shell_quoted;
use squall_results::hunt::Shard;
use squall_results::{Run, Store, SuiteRecord, TestRecord, Timestamp, Trend, seed_hex};

use self::case::Case;
use self::log::{Before, Log};
use self::outputs::Screen;
use crate::exit::{BadArgument, Exit};
use crate::output::ci;
use crate::output::table::paragraph;
use crate::runner::{Caller, Runner};
use crate::{Squall, TestSpec};

/// Tests that belong together.
pub(crate) struct Suite {
    /// The name used in file names.
    name: String,
    /// The display name.
    title: String,
    /// The columns of the suite's table: `test` for the name, others from [`Case::about`].
    columns: Vec<&'static str>,
    cases: Vec<Case>,
}

/// Reads the flags of a test as `squall test` does, with the defaults of `squall.toml` and the environment.
pub(crate) type Parse = fn(&[String]) -> Result<TestSpec, BadArgument>;

/// How a suite is run, and where its results go.
pub(crate) struct Options<'a> {
    pub(crate) squall: &'a Squall,
    pub(crate) store: &'a Store,
    pub(crate) parse: Parse,
    pub(crate) jobs: usize,
    pub(crate) seed: Option<u64>,
    pub(crate) junit: Option<&'a Path>,
    pub(crate) summary: Option<&'a Path>,
    /// Run only the tests of this shard.
    pub(crate) shard: Option<&'a Shard>,
    pub(crate) resume: bool,
    pub(crate) dry_run: bool,
    pub(crate) json: bool,
    /// Whether the caller prints the results.
    pub(crate) is_silent: bool,
}

/// Runs the tests of a suite, up to `jobs` in parallel, and reports their results.
fn run(suite: &Suite, options: &Options<'_>) -> Result<(Vec<TestRecord>, Exit)> {
    let results = options.store.dir();
    let is_own = |&(at, _): &(usize, &Case)| options.shard.is_none_or(|shard| shards::has(shard, at));
    let cases = Vec::from_iter(suite.cases.iter().enumerate().filter(is_own));
    if options.dry_run {
        cases.iter().for_each(|(_, case)| print_command(case));
        return Ok((Vec::new(), Exit::Valid));
    }
    // Create the folder first: the output files may be in it.
    std::fs::create_dir_all(results).with_context(|| format!("cannot create {}", results.display()))?;
    ci::check_writable(options.junit, options.summary)?;
    // Shards may share one folder of results.
    let part = options.shard.map(|shard| format!("-{}of{}", shard.index, shard.count)).unwrap_or_default();
    let name = format!("{}{part}", suite.name);
    let before = if options.resume { Before::load(results, &name, &suite.cases) } else { Before::default() };
    let seed = options.seed.or(before.seed).unwrap_or_else(crate::seed::fresh);
    let kept: Vec<(&Case, TestRecord)> =
        cases.iter().filter_map(|&(_, case)| Some((case, before.result(case)?))).collect();
    let mut log = Log::begin(results, &name, seed, &kept)?;
    let screen = Screen::new(suite, suite.cases.iter().map(|case| case.name.as_str()));
    let tells = !options.json && !options.is_silent;
    if tells {
        let shard = options.shard.map(|shard| format!(", shard {shard}")).unwrap_or_default();
        println!("# {}{shard}, seed {}\n", suite.title, seed_hex(seed));
        print!("{}", screen.head());
    } else {
        eprintln!("seed     {}", seed_hex(seed));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let runner = runtime.block_on(async { Runner::new(options.squall, options.store, Caller::Batch) })?;
    let try_case = async |(at, case)| match before.result(case) {
        Some(done) => Ok((at, Some(done))),
        None => try_case(case, &runner, results, derived_seed(seed, at)).await.map(|done| (at, done)),
    };
    let mut ended = stream::iter(cases.iter().copied()).map(try_case).buffer_unordered(options.jobs);
    let mut records: Vec<Option<TestRecord>> = vec![None; suite.cases.len()];
    while let Some(next) = runtime.block_on(ended.next()) {
        let (at, Some(done)) = next? else { continue };
        let test = ci::Test::of(&done, options.store);
        if tells {
            print!("{}", screen.row(&test));
        }
        if ci::annotates() && done.is_wrong() {
            eprintln!("{}", ci::annotation(&suite.title, &test));
        }
        if before.result(&suite.cases[at]).is_none() {
            log.add(&suite.cases[at], &done)?;
        }
        records[at] = Some(done);
    }
    let done: Vec<TestRecord> = records.iter().flatten().cloned().collect();
    let all =
        records.into_iter().zip(&suite.cases).map(|(done, case)| done.unwrap_or_else(|| case.not_run()));
    let (all, stopped) = (Vec::from_iter(all), runner.stop.signal());
    let trend = match options.shard {
        Some(shard) => {
            shards::keep(suite, shard, record(suite, seed_hex(seed), &all), options.store).map(|()| None)?
        }
        None if stopped.is_none() => keep(record(suite, seed_hex(seed), &done), options.store),
        None => None,
    };
    let all = Vec::from_iter(cases.iter().map(|&(at, _)| all[at].clone()));
    report(suite, &all, trend.as_ref(), options)?;
    if let Some(exit) = stopped {
        eprintln!("{} of {} tests are done; --resume continues from here", done.len(), cases.len());
        return Ok((done, exit));
    }
    log.end();
    // A job may have more shards than the suite has tests.
    let exit = if cases.is_empty() && options.shard.is_some() { Exit::Valid } else { exit(&done) };
    Ok((done, exit))
}

/// Prints the command of a test, for `--dry-run`.
fn print_command(case: &Case) {
    if let Some(hunts) = &case.hunts {
        return println!("{}  # {}", hunts.command, case.name);
    }
    let words: Vec<String> = case.words.iter().map(|word| shell_quoted(word)).collect();
    println!("{:<9} squall test {}", case.expected(), words.join(" "));
}

/// Prints the end of a suite's results, and writes the files for CI.
fn report(suite: &Suite, all: &[TestRecord], trend: Option<&Trend>, options: &Options<'_>) -> Result<()> {
    if options.json && !options.is_silent {
        println!("{}", serde_json::to_string_pretty(all)?);
    } else if !options.is_silent {
        for change in trend.iter().flat_map(|trend| &trend.changes) {
            print!("{}", paragraph("changed  ", &format!("{}: {}", change.test, change.sentence)));
        }
        print!("\n{}", outputs::end(all));
    }
    // An error in writing one file does not prevent writing the other.
    let tests = || Vec::from_iter(all.iter().map(|done| ci::Test::of(done, options.store)));
    let junit = options.junit.map(|path| ci::write_junit(path, &suite.title, &tests()));
    let summary = options.summary.map(|path| outputs::write_summary(path, suite, all, trend));
    junit.into_iter().chain(summary).collect()
}

/// The `nth` seed derived from `seed`. Consecutive seeds also differ in their leading digits, which name a run.
fn derived_seed(seed: u64, nth: usize) -> u64 {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(nth as u64);
    rng.next_u32().into()
}

fn record(suite: &Suite, seed: String, done: &[TestRecord]) -> SuiteRecord {
    SuiteRecord {
        suite: suite.name.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ended: Timestamp::now(),
        seed,
        tests: done.to_vec(),
    }
}

/// Stores the results for later comparison. Returns the trend, unless this is the suite's first record.
fn keep(record: SuiteRecord, store: &Store) -> Option<Trend> {
    let mut records = store.suites().unwrap_or_default();
    // Shards that are merged a second time have the same end time, and replace their earlier record.
    records.retain(|earlier| earlier.suite == record.suite && earlier.ended != record.ended);
    if let Err(error) = store.keep_suite(&record) {
        eprintln!("warning  the results are not kept for comparison: {error:#}");
    }
    records.push(record);
    (records.len() > 1).then(|| Trend::of_suite(&records))
}

/// Runs a test as many times as it needs. `None` if a signal interrupted it.
async fn try_case(case: &Case, runner: &Runner<'_>, results: &Path, seed: u64) -> Result<Option<TestRecord>> {
    let began = Instant::now();
    let mut done = case.begin();
    while case.skipped.is_none() && !case.is_over(&done) {
        let seed = case.spec.seed.unwrap_or_else(|| derived_seed(seed, done.verdicts.len()));
        match &case.hunts {
            Some(hunts) => hunts.run(runner, seed, &mut done).await?,
            None => case.add(&runner.run(case.spec.clone().seed(seed)).await?, &mut done),
        }
        if runner.stop.is_requested() {
            return Ok(None);
        }
    }
    done.took_s = began.elapsed().as_secs_f64();
    let run = Run::at(results.join(&done.run));
    (done.p99_ns, done.recovery_ns) =
        (run.figures().and_then(|figures| figures.p99_ns), run.worst_recovery_ns());
    Ok(Some(done))
}

/// The suite's exit code. A wrong verdict takes precedence over a test that the machine could not run.
fn exit(done: &[TestRecord]) -> Exit {
    let wrong = || done.iter().filter(|done| done.is_wrong());
    match () {
        () if wrong().any(|done| !done.unable) => Exit::Invalid,
        () if wrong().next().is_some() => Exit::Environment,
        () if done.iter().all(|done| done.skipped.is_some()) => Exit::NothingRan,
        () => Exit::Valid,
    }
}
