//! `squall suite`: tests with the verdicts that they must come to. A wrong verdict, either way, is a failure.
//!
//! Suites come from three places: the designs and bugs of the reference KV ([`reference_kv`]), what is known of real
//! systems ([`track_record`]), and files of the user's ([`file`]). All are run here, and told in the same ways.

mod case;
mod file;
mod log;
mod outputs;
mod reference_kv;
mod track_record;
mod trials;

use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result};
use rand::{RngCore as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use squall_results::{Run, Store, SuiteRecord, TestRecord, Timestamp, Trend, seed_hex, shell_quoted};

use self::case::Case;
use self::log::{Before, Log};
use self::trials::{Runner, side_by_side};
use crate::cli::args::{SuiteArgs, SuiteOutputs, SuiteTable, TestArgs};
use crate::exit::Exit;

/// Tests that belong together.
pub(crate) struct Suite {
    /// Part of a file name.
    name: String,
    /// What a person calls it.
    title: String,
    /// Columns of its table: `test` for the name, others from [`Case::about`].
    columns: Vec<&'static str>,
    cases: Vec<Case>,
}

/// How a suite is run.
struct How<'a> {
    jobs: u32,
    seed: Option<u64>,
    outputs: &'a SuiteOutputs,
    results: &'a Path,
    json: bool,
    /// Whether the caller prints the results.
    is_silent: bool,
}

/// `squall suite`, in all its forms. `check` looks at the arguments of a test before any is run.
///
/// # Errors
/// A suite that is none, and what keeps tests from being started.
pub(crate) fn suite(
    args: &SuiteArgs,
    results: &Path,
    json: bool,
    check: &dyn Fn(&TestArgs) -> Result<()>,
) -> Result<Exit> {
    if let Some(SuiteTable::TrackRecord(args)) = &args.table {
        return track_record::run(args, results, json);
    }
    let (suite, shares_cluster) = match &args.file {
        Some(path) => file::read(path, check)?,
        None => (reference_kv::suite(args), false),
    };
    let jobs = if shares_cluster { 1 } else { args.jobs };
    if jobs < args.jobs {
        eprintln!("jobs     one test at a time: on a shared cluster, tests would meet each other's faults");
    }
    let how = How { jobs, seed: args.seed, outputs: &args.outputs, results, json, is_silent: false };
    Ok(run(&suite, &how)?.1)
}

/// Runs the tests of a suite, some side by side, and tells what came of them.
fn run(suite: &Suite, how: &How<'_>) -> Result<(Vec<TestRecord>, Exit)> {
    let How { outputs, results, .. } = how;
    if outputs.dry_run {
        for case in &suite.cases {
            let words: Vec<String> = case.words.iter().map(|word| shell_quoted(word)).collect();
            println!("{:<9} squall test {}", case.expected(), words.join(" "));
        }
        return Ok((Vec::new(), Exit::Valid));
    }
    // The outputs may lie in this folder.
    std::fs::create_dir_all(results).with_context(|| format!("cannot create {}", results.display()))?;
    outputs::check_writable(outputs)?;
    let before = if outputs.resume { Before::load(results, &suite.name) } else { Before::default() };
    let seed = how.seed.or(before.seed).unwrap_or_else(crate::seed::fresh);
    let kept: Vec<(&Case, TestRecord)> =
        suite.cases.iter().filter_map(|case| Some((case, before.result(case)?))).collect();
    let mut log = Log::begin(results, &suite.name, seed, &kept)?;
    let tells = !how.json && !how.is_silent;
    if tells {
        println!("# {}, seed {}\n", suite.title, seed_hex(seed));
        print!("{}", outputs::head(suite));
    } else {
        eprintln!("seed     {}", seed_hex(seed));
    }
    let runner = Runner::listen()?;
    let try_case = |at: usize, case: &Case| match before.result(case) {
        Some(done) => Ok(Some(done)),
        None => try_case(case, &runner, results, derived_seed(seed, at)),
    };
    let annotates = std::env::var_os("GITHUB_ACTIONS").is_some_and(|value| value == "true");
    let mut all: Vec<TestRecord> = suite.cases.iter().map(Case::not_run).collect();
    let told = |at: usize, done: &TestRecord| {
        all[at] = done.clone();
        if tells {
            print!("{}", outputs::row(suite, done));
        }
        if annotates && done.is_wrong() {
            eprintln!("{}", outputs::annotation(suite, done));
        }
        let case = &suite.cases[at];
        if before.result(case).is_none() { log.add(case, done) } else { Ok(()) }
    };
    let done = side_by_side(&suite.cases, how.jobs, try_case, told)?;
    let stopped = runner.signalled();
    let trend = if stopped.is_none() { keep(suite, seed, &done, results) } else { None };
    if how.json && !how.is_silent {
        println!("{}", serde_json::to_string_pretty(&all)?);
    } else if tells {
        for change in trend.iter().flat_map(|trend| &trend.changes) {
            println!("changed  {}: {}", change.test, change.sentence);
        }
        print!("\n{}", outputs::end(&all));
    }
    // An error of one file does not keep the other from being written.
    let junit = outputs.junit.as_ref().map(|path| outputs::write_junit(path, suite, &all));
    let summary =
        outputs.summary.as_ref().map(|path| outputs::write_summary(path, suite, &all, trend.as_ref()));
    junit.into_iter().chain(summary).collect::<Result<()>>()?;
    if let Some(exit) = stopped {
        eprintln!("{} of {} tests are done; --resume goes on from here", done.len(), suite.cases.len());
        return Ok((done, exit));
    }
    log.end();
    let exit = exit(&done);
    Ok((done, exit))
}

/// The `nth` seed below a seed. Neighbours differ in their first digits too, which name a run.
fn derived_seed(seed: u64, nth: usize) -> u64 {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(nth as u64);
    rng.next_u32().into()
}

/// Keeps the results for the next time. Returns the trend, unless this is the first time.
fn keep(suite: &Suite, seed: u64, done: &[TestRecord], results: &Path) -> Option<Trend> {
    let store = Store::open(results);
    let record = SuiteRecord {
        suite: suite.name.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ended: Timestamp::now(),
        seed: seed_hex(seed),
        tests: done.to_vec(),
    };
    let mut records = store.suites().unwrap_or_default();
    records.retain(|earlier| earlier.suite == record.suite);
    if let Err(error) = store.keep_suite(&record) {
        eprintln!("warning  the results are not kept for comparison: {error:#}");
    }
    records.push(record);
    (records.len() > 1).then(|| Trend::of_suite(&records))
}

/// Runs a test as often as it takes. `None` if a signal came before it was over.
fn try_case(case: &Case, runner: &Runner, results: &Path, seed: u64) -> Result<Option<TestRecord>> {
    let began = Instant::now();
    let mut done = case.begin();
    while case.skipped.is_none() && !case.is_over(&done) {
        let mut words = case.words.clone();
        if !words.iter().any(|word| word == "--seed") {
            words.extend(["--seed".to_owned(), seed_hex(derived_seed(seed, done.runs))]);
        }
        words.extend(["--results".to_owned(), results.display().to_string()]);
        let Some(output) = runner.test(&words)? else { return Ok(None) };
        case.add(&output, &mut done);
    }
    done.took_s = began.elapsed().as_secs_f64();
    let run = Run::at(results.join(&done.run));
    (done.p99_ns, done.recovery_ns) =
        (run.figures().and_then(|figures| figures.p99_ns), run.worst_recovery_ns());
    Ok(Some(done))
}

/// A wrong verdict counts more than a machine that could not do it.
fn exit(done: &[TestRecord]) -> Exit {
    let wrong = || done.iter().filter(|done| done.is_wrong());
    match () {
        () if wrong().any(|done| !done.unable) => Exit::Invalid,
        () if wrong().next().is_some() => Exit::Environment,
        () if done.iter().all(|done| done.skipped.is_some()) => Exit::NothingRan,
        () => Exit::Valid,
    }
}
