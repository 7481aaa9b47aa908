//! `squall test` and `squall rerun` for deterministic runs. Such a run is always a child process without a terminal, so
//! that it behaves identically whichever command starts it.

use std::time::Duration;

use anyhow::{Context as _, Result};
use squall_checkers::Valid;
use squall_results::hunt::Symptom;
use squall_results::{Run, Store};

use super::{BadArgument, runtime};
use crate::exit::Exit;
use crate::hunt::Series;
use crate::output::summary;
use crate::runner::{self, Caller, RunError, Runner, Terms};
use crate::{Squall, TestSpec};

/// Runs a test, repeats it if it is invalid, and prints its summary.
pub(super) fn test(squall: &Squall, spec: TestSpec, store: &Store, json: bool, quiet: bool) -> Result<Exit> {
    let (child, signal) = runtime()?.block_on(async {
        let runner = Runner::new(squall, store, Caller::Command { quiet })?;
        anyhow::Ok((runner.run(spec).await?, runner.stop.signal()))
    })?;
    let judged = child.run.as_ref().filter(|run| run.verdict_path().exists());
    match (judged, &child.outcome) {
        (Some(run), outcome) => {
            let report = run.report_path().exists().then(|| run.report_path().display().to_string());
            let after_healing = outcome.iter().find_map(|outcome| outcome.after_healing.clone());
            summary::tell(&run.load()?, report, after_healing, json)?;
            if let Err(error @ RunError::TimedOut(_)) = outcome {
                return Err(error.clone()).context("the run was ended");
            }
        }
        // The child has printed the reason.
        (None, Err(RunError::Failed(..) | RunError::Stopped) | Ok(_)) => {}
        (None, Err(error)) => return Err(error.clone()).context("the run has no verdict"),
    }
    Ok(signal.or(child.exit).unwrap_or(Exit::Internal))
}

/// Repeats a deterministic run with its own seed. Returns the result if the steps were the same. Otherwise prints where
/// they differ, and returns `None`.
pub(super) fn rerun(
    squall: &Squall,
    run: &Run,
    spec: &TestSpec,
    sought: Option<&Symptom>,
    store: &Store,
) -> Result<Option<Series>> {
    let (child, signalled) = runtime()?.block_on(async {
        let runner = Runner::new(squall, store, Caller::Batch)?;
        anyhow::Ok((runner.run_once(spec.clone(), &Terms::default()).await?, runner.stop.signal()))
    })?;
    if signalled.is_some() {
        child.forget();
        return Ok(Some(Series { signalled, ..Series::default() }));
    }
    if let Some(difference) = child.difference_from(run) {
        eprintln!("differs  with the same seed, {difference}");
        if let (Some(anomaly), Some(second)) = (child.anomaly(), &child.run) {
            eprintln!(
                "         That run is invalid too ({}): {}",
                anomaly.kind,
                second.report_path().display()
            );
        } else {
            child.forget();
        }
        eprintln!("         The next runs have fresh seeds.");
        return Ok(None);
    }
    let steps = run.config()?.determinism().map(|determinism| determinism.steps);
    let mut series = Series { exact_steps: steps, needed: Some(Default::default()), ..Series::default() };
    if let Some(second) = child.verdict(Valid::False).and(child.run.as_ref()) {
        runner::note_repetition(second, None)?;
    }
    series.add(child, sought);
    Ok(Some(series))
}

/// Replaces this process by a run that stops its target at this time.
pub(super) fn hold(run: &Run, spec: &TestSpec, at: Duration, store: &Store) -> Result<Exit> {
    check_moment(run, spec, "--hold-at", at)?;
    Err(runner::become_held_child(spec, at, store)).context("cannot start the run")
}

/// Rejects a flag's time unless a deterministic run has it in its history.
pub(super) fn check_moment(run: &Run, spec: &TestSpec, flag: &str, at: Duration) -> Result<(), BadArgument> {
    if !spec.deterministic {
        let id = run.id();
        return Err(BadArgument(format!(
            "{flag} needs a run that was made with --deterministic, and {id} was not"
        )));
    }
    let end = run.totals().map_or(spec.time_limit, |totals| Duration::from_nanos(totals.duration_ns));
    if at < end {
        Ok(())
    } else {
        Err(BadArgument(format!("{flag}: the run ended at {:.3}s", end.as_secs_f64())))
    }
}
