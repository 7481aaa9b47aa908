//! `squall shrink`: the trials of a hunt with a larger budget, which also reduce nodes, clients and keys.
//!
//! It repeats the run, names its pauses, makes the trials, counts how often the smallest test shows the violation, and
//! for a deterministic run finds the moment that decided it.
//!
//! An ordinary test with fewer nodes, clients, keys or repetitions must show the violation twice, or a much rarer test
//! would often be accepted. Each test gets the seed of the last trial with the violation, and then fresh ones. A
//! smaller deterministic test gets at least eight, because its history differs from the first fault that it lacks. A
//! trial that ends at another violation decides nothing, and later trials go on after their first violation.

mod branches;
mod pauses;
mod summary;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::history::text::count;
use squall_results::Store;
use squall_results::hunt::{Inquiry, Symptom};
use squall_targets::agent::points::Recording;

use self::summary::Shrunk;
use super::case::{Case, Origin};
use super::experiments::Budget;
use super::moment::seen_ns;
use super::series::{Hit, Others, Series, Until, runner, series};
use crate::exit::{Exit, NothingRan, Signalled};
use crate::hunt::candidate::Candidate;
use crate::hunt::tally::record;
use crate::run::plan;
use crate::runner::RunError;
use crate::spec::Faults;
use crate::{Squall, TestSpec};

/// The violation must reproduce within this many runs, or there is nothing to shrink.
const FIRST_RUNS: usize = 40;

/// The time limit of a smaller run, as a multiple of the time that the violation took to appear.
const SLACK: f64 = 2.0;

/// The last fifth of the time, but at most this long, is reserved for measuring how often the smallest run reproduces
/// the violation.
const COUNTING_MAX: Duration = Duration::from_secs(15);

/// For a deterministic run, the last third is reserved instead, for its branches.
const SHARE_OF_BRANCHES: u32 = 3;

/// The parameters and the state of `squall shrink`.
pub(crate) struct Shrink<'a> {
    pub(crate) squall: &'a Squall,
    pub(crate) store: &'a Store,
    pub(crate) symptom: Symptom,
    /// The folder of the run, into which the schedules are written.
    pub(crate) folder: &'a Path,
    pub(crate) jobs: usize,
    pub(crate) deadline: Instant,
    pub(crate) rng: ChaCha8Rng,
    /// Called with a description of each step.
    pub(crate) progress: &'a dyn Fn(&str),
    /// The exit code of the signal that has ended the search, if one has.
    pub(crate) signalled: Option<Exit>,
    pub(crate) others: Others,
}

/// A test, and runs of it of which at least one shows the violation.
struct Shown {
    test: Candidate,
    series: Series,
}

impl Shown {
    /// The test with the seed of its first hit, and no more time than its hits have needed.
    fn shortened(&self, test: &Candidate) -> Candidate {
        let longest = self.series.hits.iter().map(decided_ns).max().unwrap_or_default();
        let seconds = (longest as f64 / 1e9 * SLACK).ceil().max(1.0);
        let mut test = test.clone();
        test.spec.time_limit = test.spec.time_limit.min(Duration::from_secs_f64(seconds));
        test.spec.seed = self.series.hits[0].child.spec.seed;
        test
    }

    fn replace(&mut self, smaller: Shown) {
        std::mem::replace(self, smaller).series.forget();
    }
}

impl Shrink<'_> {
    /// Shrinks a test. If a hunt has made trials on it, they are continued from their smallest test.
    ///
    /// # Errors
    /// If the violation does not reproduce.
    pub(crate) async fn run(
        mut self,
        before: Candidate,
        earlier: Option<(Inquiry, Candidate)>,
    ) -> Result<Shrunk> {
        let scratch = self.scratch();
        std::fs::create_dir_all(&scratch).with_context(|| format!("cannot create {}", scratch.display()))?;
        let (earlier, start) = earlier.unwrap_or_else(|| (Inquiry::default(), before.clone()));
        let shrunk = self.shrink(before, start, &earlier).await;
        // A leftover folder is harmless.
        let _ = std::fs::remove_dir_all(scratch);
        shrunk
    }

    /// The temporary folder for the schedules of trials.
    fn scratch(&self) -> PathBuf {
        self.folder.join("shrinking")
    }

    async fn shrink(&mut self, before: Candidate, mut start: Candidate, earlier: &Inquiry) -> Result<Shrunk> {
        let (end, is_exact) = (self.deadline, start.spec.deterministic);
        let budget = if is_exact { Budget::ShrinkExactly } else { Budget::Shrink };
        let left = end.saturating_duration_since(Instant::now());
        let options = self.prepare(&mut start.spec)?;
        if earlier.trials > 0 {
            (self.progress)(&format!("continuing after the hunt's {}", count(earlier.trials, "trial")));
        }
        let mut shown = self.reproduce(start, budget).await?;
        let first_run = shown.series.hits[0].child.run.as_ref().map(|run| run.id().to_owned());
        self.deadline = end - if is_exact { left / SHARE_OF_BRANCHES } else { COUNTING_MAX.min(left / 5) };
        if let Some(named) = self.name_pauses(&shown).await? {
            shown.replace(named);
        }
        let cause = &shown.series.hits[0].cause;
        let origin = Origin { test: shown.shortened(&shown.test), cause, guess: None, options: &options };
        let mut case = Case::open(origin, self.symptom.clone(), budget, self.squall, self.store)?;
        case.experiments.assume_rate(shown.series.hits.len(), shown.series.runs);
        case.assume(earlier);
        self.reduce(&mut case, &mut shown).await?;
        self.deadline = end;

        let schedule = self.folder.join("shrunk.toml");
        let mut smallest = case.smallest();
        let is_first = first_run.as_deref() == shown.series.hits[0].child.run.as_ref().map(|run| run.id());
        if is_first && smallest.faults() == shown.test.faults() {
            (self.progress)("nothing was left out");
        } else if self.signalled.is_none() {
            if is_exact {
                smallest = shown.shortened(&smallest);
            }
            (self.progress)(&format!("repeating {}", smallest.described()));
            let series = self.repeat(&smallest, (budget.hits(), FIRST_RUNS), &schedule).await?;
            // A rare violation may not appear now. The last trial that showed it then stands for the smallest test.
            if series.hits.is_empty() {
                shown.series.runs += series.runs;
            } else {
                shown.replace(Shown { test: smallest, series });
            }
        }
        let curve = self.explain(&shown.series.hits[0]).await?;
        let has_schedule = matches!(shown.test.written_to(&schedule)?.faults, Faults::File(_));
        let mut trials = Inquiry::default();
        case.describe(&mut trials);
        Ok(Shrunk {
            before,
            after: shown.test,
            series: Series { signalled: self.signalled, ..shown.series },
            needs: (trials.is_established && case.names_all_faults).then(|| trials.needed()),
            earlier_trials: earlier.trials,
            others: std::mem::take(&mut self.others),
            schedule: has_schedule.then_some(schedule),
            curve,
        })
    }

    /// Fixes the set-up of a deterministic test. Returns the options that may be left out: without one such as
    /// `fsync=always` the system is a different one, with different violations.
    fn prepare(&self, spec: &mut TestSpec) -> Result<Vec<String>> {
        let seed = spec.seed.unwrap_or_default();
        let planned = plan(self.squall, spec, self.store, seed)?;
        if spec.deterministic {
            // With the same set-up, a smaller test has the same history up to the first fault that it lacks.
            spec.fuse = planned.schedule.has_disks(seed);
            spec.points = planned.schedule.recording() == Some(Recording::All);
        }
        let target = planned.system.target;
        let (hints, variations) = (target.hunt_hints(), target.variations());
        let is_harmless = |option: &&String| {
            hints.varies(option) || variations.iter().any(|harmless| harmless.contains(&option.as_str()))
        };
        Ok(spec.options.iter().filter(is_harmless).cloned().collect())
    }

    /// Repeats the whole test, to learn how often and how soon it shows the violation.
    async fn reproduce(&mut self, test: Candidate, budget: Budget) -> Result<Shown> {
        (self.progress)("repeating the run");
        let schedule = self.scratch().join("whole.toml");
        let series = self.repeat(&test, (budget.hits(), FIRST_RUNS), &schedule).await?;
        if !series.hits.is_empty() {
            return Ok(Shown { test, series });
        }
        let (runs, others) = (count(series.runs, "run"), format!("\n{}", self.others.text()));
        let others = others.trim_end();
        match self.signalled {
            Some(signalled) => bail!(Signalled(signalled)),
            None if self.goes_on() => {
                bail!("the violation did not reproduce in {runs}: there is nothing to shrink{others}")
            }
            None => bail!(NothingRan(format!(
                "the time was up after {runs}, none with the violation: give it more with --for{others}"
            ))),
        }
    }

    /// Makes the trials that are due, until none is or the time is up. Keeps the smallest that was a hit in `shown`.
    async fn reduce(&mut self, case: &mut Case, shown: &mut Shown) -> Result<()> {
        let runner = &runner(self.squall, self.store)?;
        let mut children = FuturesUnordered::new();
        loop {
            self.signalled = self.signalled.or(runner.stop.signal());
            if !self.goes_on() {
                runner.stop.request();
            }
            while !runner.stop.is_requested() && children.len() < self.jobs {
                let schedule = self.scratch().join(format!("{}.toml", case.experiments.begun()));
                // The seed of the last hit is the likeliest, but may miss for good in a smaller test.
                let (last, fresh) = (shown.series.hits[0].child.spec.seed, self.rng.random::<u32>());
                let seed = |is_repeated| if is_repeated { Some(fresh.into()) } else { last };
                let Some(trial) = case.begin(seed, |_| schedule.clone(), self.squall, self.store)? else {
                    break;
                };
                if !trial.is_repeated {
                    (self.progress)(&format!("trying {}", trial.test.described()));
                }
                let terms = case.terms();
                children.push(async move { (runner.run_once(trial.test.spec.clone(), &terms).await, trial) });
            }
            let ended = tokio::select! {
                ended = children.next() => ended,
                () = tokio::time::sleep_until(self.deadline.into()), if !runner.stop.is_requested() => continue,
            };
            let Some((child, trial)) = ended else { return Ok(()) };
            let child = child?;
            if matches!(child.outcome, Err(RunError::Stopped)) {
                child.forget();
                continue;
            }
            let mut run = record(&child, Duration::ZERO);
            if let Some(at) = case.learn(trial.nth, &run, 0) {
                let hits = vec![Hit { child, cause: run.causes.swap_remove(at) }];
                shown.replace(Shown {
                    test: trial.test,
                    series: Series { runs: 1, hits, ..Series::default() },
                });
            } else if !run.causes.is_empty() && self.symptom.position_in(&run.causes).is_none() {
                self.others.add(child, run.causes.swap_remove(0));
            } else {
                child.forget();
            }
        }
    }

    fn goes_on(&self) -> bool {
        self.signalled.is_none() && Instant::now() < self.deadline
    }

    /// Runs a test until it has shown the violation `hits` times, at most `runs` times.
    async fn repeat(
        &mut self,
        test: &Candidate,
        (hits, runs): (usize, usize),
        schedule: &Path,
    ) -> Result<Series> {
        let spec = test.written_to(schedule)?;
        let first_seed = spec.seed.filter(|_| spec.deterministic);
        let until =
            Until { hits, runs, deadline: Some(self.deadline), jobs: self.jobs, first_seed, from: None };
        self.series(&spec, until).await
    }

    async fn series(&mut self, spec: &TestSpec, until: Until) -> Result<Series> {
        let mut tried =
            series(spec, (Some(&self.symptom), None), until, &mut self.rng, self.squall, self.store, |_| {})
                .await?;
        self.signalled = self.signalled.or(tried.signalled);
        self.others.append(&mut tried.others);
        Ok(tried)
    }
}

/// The time by which a run had shown its violation. Only a deterministic run may go on after that.
fn decided_ns(Hit { child, cause }: &Hit) -> u64 {
    let seen = || seen_ns(&child.run.as_ref()?.load().ok()?, cause);
    child.spec.deterministic.then(seen).flatten().unwrap_or(child.totals.duration_ns)
}
