//! Decides the next run of a hunt's search.
//!
//! The first runs [measure] the system. After that the [strategies] take turns in proportion to their shares. Each
//! draws an outline, which the planner [complete]s, and all [learn] from every run that ends.

mod ageing;
mod complete;
mod extra_turns;
mod learn;
mod measure;
mod pauses;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::path::PathBuf;

use anyhow::Result;
use rand::Rng as _;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::Unknown;
use squall_checkers::history::text::list;
use squall_results::Coverage;
use squall_results::hunt::{Hunt, HuntRun};

use self::extra_turns::ExtraTurns;
use self::pauses::Pauses;
use crate::exit::BadArgument;
use crate::hunt::space::dealer::Dealer;
use crate::hunt::space::outline::Outline;
use crate::hunt::space::{Shape, Space};
use crate::hunt::strategies::{self, Drawn, Strategy, Turn};
use crate::spec::TestSpec;

/// The strategies of a hunt, and its runs that have not ended yet.
pub(crate) struct Planner<'a> {
    pub(super) space: Space<'a>,
    strategies: Vec<Box<dyn Strategy>>,
    dealer: Dealer,
    extra_turns: ExtraTurns,
    pauses: Pauses,
    /// The active runs, by their seeds.
    active: HashMap<u64, Drawn>,
    schedules: PathBuf,
    keeps_schedules: bool,
}

impl<'a> Planner<'a> {
    /// A planner with the `selected` strategies, or with all if none is. A name has `-` in place of each space.
    ///
    /// # Errors
    /// A name is unknown.
    pub(crate) fn new(space: Space<'a>, selected: &[String]) -> Result<Planner<'a>, BadArgument> {
        let mut strategies = strategies::available(&space);
        let word = |name: &str| name.replace(' ', "-");
        let known: Vec<String> = strategies.iter().map(|strategy| word(strategy.name())).collect();
        if let Some(name) = selected.iter().find(|name| !known.contains(name)) {
            let unknown = Unknown::new("strategy", name, known.iter().map(String::as_str));
            return Err(BadArgument(format!("--strategies: {unknown}")));
        }
        strategies.retain(|strategy| selected.is_empty() || selected.contains(&word(strategy.name())));
        let mut planner = Planner {
            schedules: space.store.dir().join("schedules"),
            keeps_schedules: false,
            space,
            strategies,
            dealer: Dealer::default(),
            extra_turns: ExtraTurns::default(),
            pauses: Pauses::default(),
            active: HashMap::new(),
        };
        planner.expect_runs();
        Ok(planner)
    }

    /// Sets the folder for the schedules that the hunt writes. The schedule of a valid run is removed unless `keep_all`
    /// is set.
    pub(crate) fn store_schedules_in(&mut self, dir: PathBuf, keep_all: bool) {
        (self.schedules, self.keeps_schedules) = (dir, keep_all);
    }

    /// Restores the coverage of an earlier part of the same hunt, and the anomalies that it has shown.
    pub(super) fn resume(&mut self, hunt: &Hunt) {
        let coverage = &hunt.header.coverage;
        self.extra_turns = ExtraTurns::after(hunt.runs.iter().flat_map(|run| &run.causes));
        self.space.coverage.merge(coverage);
        for (group, items) in coverage.groups() {
            for (item, reach) in items {
                self.dealer.skip(group, item, reach.tried);
            }
        }
    }

    /// Registers the strategies, the workloads and the options with the coverage.
    fn expect_runs(&mut self) {
        for (at, _) in self.shares() {
            self.space.coverage.expect(Coverage::RUNS, self.strategies[at].name());
        }
        let space = &mut self.space;
        if !space.is_given("workload") {
            for name in space.workloads.names() {
                space.coverage.expect(Coverage::WORKLOADS, name);
            }
        }
        for option in space.variations.all() {
            space.coverage.expect(Coverage::OPTIONS, option);
        }
    }

    /// The index and the share of each strategy that suits the system.
    fn shares(&self) -> Vec<(usize, f64)> {
        let shares = self.strategies.iter().map(|strategy| match self.space.shape {
            Shape::Application => strategy.share_in_application(&self.space),
            _ => strategy.share(&self.space),
        });
        shares.enumerate().filter_map(|(at, share)| Some((at, share?))).collect()
    }

    /// The name of the next run's strategy, and its test; `None` if an active run must end first.
    ///
    /// # Errors
    /// No strategy can draw a run, or the run's schedule cannot be written.
    pub(super) fn draw(&mut self, rng: &mut ChaCha8Rng) -> Result<Option<(&'static str, TestSpec)>> {
        let rng = &mut ChaCha8Rng::seed_from_u64(rng.random());
        rng.set_stream(self.space.shard.0 as u64);
        match self.outline(rng) {
            Some((strategy, outline)) => Ok(Some((strategy, self.complete(strategy, outline, rng)?))),
            None if self.active.is_empty() => {
                let names = list(self.strategies.iter().map(|strategy| strategy.name()));
                let advice = "select other strategies, or leave out fewer faults";
                Err(BadArgument(format!("no run of {names} suits this system: {advice}")).into())
            }
            None => Ok(None),
        }
    }

    /// A measurement, or else a run of the strategy that is furthest behind its share among those that can draw now.
    fn outline(&mut self, rng: &mut ChaCha8Rng) -> Option<(&'static str, Outline)> {
        let mut shares = self.shares();
        let Planner { space, strategies, dealer, extra_turns, active, .. } = self;
        let turn = &mut Turn { space, active, dealer, rng, nodes: space.usual_size() };
        let urgent = shares.iter().map(|&(at, _)| at).find(|&at| strategies[at].is_urgent(turn));
        if let Some(outline) = measure::next(turn, urgent.is_some()) {
            return Some((HuntRun::CALIBRATION, outline));
        }
        if space.awaits_speed || space.shape == Shape::Unknown {
            return None;
        }
        if let Some(strategy) = urgent.map(|at| &mut strategies[at])
            && strategy.is_ready(turn)
            && let Some(outline) = strategy.draw(turn)
        {
            return Some((strategy.name(), outline));
        }
        shares.retain(|&(at, _)| strategies[at].is_ready(turn));
        for &(at, _) in shares.iter().filter(|_| space.shape == Shape::Store) {
            let name = strategies[at].name();
            if !turn.is_active(name)
                && extra_turns.take(name)
                && let Some(outline) = strategies[at].draw(turn)
            {
                return Some((name, outline));
            }
        }
        loop {
            let card = |&(at, share): &(usize, f64)| (strategies[at].name().to_owned(), share);
            let (at, _) = turn.dealer.deal(Coverage::RUNS, shares.iter().copied(), card, turn.rng)?;
            turn.nodes = turn.any_size();
            if let Some(outline) = strategies[at].draw(turn) {
                return Some((strategies[at].name(), outline));
            }
            turn.dealer.take_back(Coverage::RUNS, strategies[at].name());
            shares.retain(|&(other, _)| other != at);
        }
    }

    /// Whether an active run may be one of several on a stack.
    pub(super) fn shares_stack(&self, spec: &TestSpec) -> bool {
        spec.seed.and_then(|seed| self.active.get(&seed)).is_some_and(|run| run.outline.shares_stack)
    }

    /// A line on the progress of the sweep.
    pub(super) fn progress(&self) -> Option<String> {
        self.strategies.iter().find_map(|strategy| strategy.progress(&self.space))
    }

    /// Forgets a run that was drawn, so that another can take its place. Returns `false` if the run has to be made,
    /// because it measures the system.
    pub(super) fn discard(&mut self, spec: &TestSpec) -> bool {
        let seed = spec.seed.unwrap_or_default();
        if self.active.get(&seed).is_some_and(|run| run.strategy == HuntRun::CALIBRATION) {
            return false;
        }
        if let Some(schedule) = self.active.remove(&seed).and_then(|run| run.schedule) {
            // A leftover file is harmless.
            let _ = std::fs::remove_file(schedule);
        }
        true
    }
}
