//! `squall hunt`: makes short concurrent runs on fresh clusters, each generated from its own seed, until one produces a
//! new finding.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use squall_results::Store;
use squall_results::hunt::{State, Status};

use super::capacity::Capacity;
use super::space::Space;
use super::table::Table;
use super::tally::Tally;
use super::under_way;
use crate::Squall;
use crate::exit::Exit;
use crate::run::Shortcuts;
use crate::runner::{Caller, Runner};

/// How often the table is drawn and the machine is measured.
const TICK: Duration = Duration::from_millis(200);

/// How often the header and the page of the hunt are written. Each run is written when it ends.
const SAVE_EVERY: Duration = Duration::from_secs(5);

/// The search ends after this many consecutive runs without a verdict, which indicate a problem with the machine or the
/// arguments.
const ERRORS_IN_A_ROW_MAX: usize = 5;

/// The parameters of a hunt.
pub(crate) struct Plan<'a> {
    pub(crate) space: Space<'a>,
    /// The seed of all random choices.
    pub(crate) seed: u64,
    /// The time limit, including the time before a resume. At the limit no new run starts and active runs are stopped.
    pub(crate) max: Duration,
    /// Limits the number of concurrent runs.
    pub(crate) capacity: Capacity,
    /// Whether the hunt continues after the first new finding.
    pub(crate) keep_going: bool,
    /// Whether to keep the folders of runs without a finding.
    pub(crate) keep_runs: bool,
}

/// Searches until something new is found or the time is up. Returns the exit code of a signal that ended the search.
pub(crate) async fn hunt(
    mut plan: Plan<'_>,
    tally: &mut Tally,
    squall: &Squall,
    store: &Store,
    table: &mut Table,
) -> Result<Option<Exit>> {
    let header = &tally.stored.hunt.header;
    // If the hunt continues after a crash, the rest of the crashed run may reveal another finding.
    let ends_at_crash = !plan.keep_going && header.known.is_empty();
    let shortcuts = Shortcuts { discarded: !plan.keep_runs, ends_at_crash, hold_at: None };
    let runner = Runner::new(squall, store, Caller::Search(shortcuts))?;
    plan.space.store_schedules_in(tally.stored.hunt.schedules_dir(), plan.keep_runs);
    plan.space.resume(&header.coverage);
    if let Some(shard) = &header.shard {
        plan.space.shard(shard.index - 1, shard.count);
    }
    let mut rng = ChaCha8Rng::seed_from_u64(plan.seed);
    // A resumed hunt must not draw the runs of its earlier sessions again.
    rng.set_stream(header.resumed.into());
    let (earlier, began) = (Duration::try_from_secs_f64(header.elapsed_s)?, Instant::now());
    let elapsed = || earlier + began.elapsed();
    let (mut children, mut troubled, mut saved) = (FuturesUnordered::new(), 0, began);
    let mut tick = tokio::time::interval(TICK);
    // After an error the runs under way still heal their faults.
    let mut result = Ok(());
    loop {
        let is_found = !plan.keep_going && new_findings(tally) > 0 && !plan.space.is_narrowing();
        if is_found || elapsed() >= plan.max || troubled >= ERRORS_IN_A_ROW_MAX || result.is_err() {
            runner.stop.request();
        }
        if plan.space.is_application() {
            plan.capacity.expect_heavy_runs();
        }
        while !runner.stop.is_requested() && result.is_ok() && plan.capacity.admits(children.len()) {
            match plan.space.draw(&mut rng) {
                Ok(Some(spec)) => {
                    under_way::begin(&tally.stored.hunt, &spec);
                    children.push(runner.run(spec));
                }
                Ok(None) => break,
                Err(error) => result = Err(error),
            }
        }
        tokio::select! {
            ended = children.next() => match ended {
                Some(Ok(child)) if plan.space.learn(&child) => {
                    troubled = if child.outcome.is_err() { troubled + 1 } else { 0 };
                    // A run that cannot be recorded stays under way, so that a resumed hunt finds it.
                    let before = new_findings(tally);
                    let added = tally.add(&child, elapsed(), plan.keep_runs);
                    if new_findings(tally) > before {
                        plan.space.narrow();
                    }
                    result = result.and(added.map(|()| under_way::end(&tally.stored.hunt, &child.spec)));
                }
                Some(Ok(child)) => {
                    child.forget();
                    under_way::end(&tally.stored.hunt, &child.spec);
                }
                Some(Err(error)) => result = result.and(Err(error)),
                None => break,
            },
            _ = tick.tick() => plan.capacity.look(),
        }
        if saved.elapsed() >= SAVE_EVERY {
            result = result.and(save(tally, &plan.space, elapsed(), State::Running));
            saved = Instant::now();
        }
        table.draw(tally, elapsed());
    }
    let signalled = runner.stop.signal();
    let state = if signalled.is_some() || result.is_err() { State::Interrupted } else { State::Finished };
    if state == State::Finished {
        tally.warn_if_nothing_began();
    }
    result.and(save(tally, &plan.space, elapsed(), state)).map(|()| signalled)
}

fn new_findings(tally: &Tally) -> usize {
    tally.seen().filter(|finding| finding.status == Status::New).count()
}

fn save(tally: &mut Tally, space: &Space<'_>, elapsed: Duration, state: State) -> Result<()> {
    let header = &mut tally.stored.hunt.header;
    (header.elapsed_s, header.state) = (elapsed.as_millis() as f64 / 1e3, state);
    header.coverage.clone_from(space.coverage());
    header.calibration = space.calibration().or(header.calibration.take());
    tally.stored.save()
}
