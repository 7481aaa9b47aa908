//! The strategies of a hunt. Each draws one kind of run, and has its share, its ranges and its state in one file.

mod absences;
mod calls;
mod commits;
mod damage;
mod dense;
mod full_load;
mod given;
mod maintenance;
mod outages;
mod pairs;
mod points;
mod procedures;
mod races;
mod scenarios;
mod single_node;
mod stalls;
mod swarms;

use std::collections::HashMap;
use std::path::PathBuf;

use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::FaultEvent;
use squall_results::hunt::Cause;
use squall_results::{Coverage, CrashPoint, Run};

use crate::TestSpec;
use crate::hunt::space::dealer::Dealer;
use crate::hunt::space::outline::Outline;
use crate::hunt::space::{Space, Support};
use crate::runner::ChildRun;

/// At most this many runs are under full load at a time. They take all the processor time that they get.
const FULL_LOADS_MAX: usize = 2;

/// One way to draw runs.
pub(super) trait Strategy {
    /// The name in a hunt's coverage, in its records of runs, and for `--strategies`.
    fn name(&self) -> &'static str;

    /// The share of the runs, relative to those of the other strategies; `None` if it does not suit the system.
    fn share(&self, space: &Space<'_>) -> Option<f64>;

    /// Replaces `share` for an application without replication.
    fn share_in_application(&self, _: &Space<'_>) -> Option<f64> {
        None
    }

    /// The next run; `None` passes the turn to another strategy.
    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline>;

    /// Sets the flags of its run that an outline cannot express.
    fn adjust(&self, _: &mut TestSpec) {}

    /// Whether it can draw now. If not, it waits for an active run to end.
    fn is_ready(&self, _: &Turn<'_>) -> bool {
        true
    }

    /// Whether its next run comes before all others, and does not count towards its share.
    fn is_urgent(&self, _: &Turn<'_>) -> bool {
        false
    }

    /// Learns from a run that was judged, whichever strategy drew it.
    fn learn(&mut self, _: &Observed<'_>, _: &mut Space<'_>) {}

    /// A line on its progress, if it works through a list.
    fn progress(&self, _: &Space<'_>) -> Option<String> {
        None
    }

    /// Whether a run of its own has only shown that such runs are impossible here. That run does not count.
    fn rejects(&mut self, _: &ChildRun, _: &Outline, _: &mut Coverage) -> bool {
        false
    }
}

/// The strategies that the user's flags leave to a hunt.
pub(super) fn available(space: &Space<'_>) -> Vec<Box<dyn Strategy>> {
    if space.has_given_faults() {
        return vec![Box::new(given::GivenFaults)];
    } else if space.is_given("nemesis") {
        return vec![Box::new(swarms::Swarms)];
    }
    vec![
        Box::new(scenarios::Scenarios),
        Box::new(dense::Dense),
        Box::new(pairs::Pairs),
        Box::new(absences::Absences),
        Box::new(damage::DamagedFiles),
        Box::new(maintenance::Maintenance),
        Box::new(single_node::OnSingleNode),
        Box::new(points::Points::new(space)),
        Box::new(stalls::Stalls::default()),
        Box::new(outages::Outages),
        Box::new(calls::SingleCalls::default()),
        Box::new(races::PausedThreads),
        Box::new(full_load::FullLoad),
        Box::new(procedures::Procedures),
        Box::new(commits::PausedCommits::default()),
    ]
}

/// A run that was drawn.
pub(super) struct Drawn {
    /// The name of its strategy.
    pub(super) strategy: &'static str,
    pub(super) outline: Outline,
    /// The target's options that were chosen.
    pub(super) options: Vec<String>,
    /// The file of its schedule, if one was written.
    pub(super) schedule: Option<PathBuf>,
}

/// A run that was judged.
pub(super) struct Observed<'a> {
    pub(super) folder: &'a Run,
    pub(super) drawn: &'a Drawn,
    pub(super) is_invalid: bool,
    pub(super) causes: &'a [Cause],
    pub(super) journal: &'a [FaultEvent],
    pub(super) points: &'a [CrashPoint],
}

/// The inputs from which one run is drawn.
pub(super) struct Turn<'a> {
    pub(super) space: &'a Space<'a>,
    /// The runs that have not ended yet, by their seeds.
    pub(super) active: &'a HashMap<u64, Drawn>,
    pub(super) dealer: &'a mut Dealer,
    pub(super) rng: &'a mut ChaCha8Rng,
    /// A random cluster size, for a strategy that needs no particular one.
    pub(super) nodes: usize,
}

impl Turn<'_> {
    /// A run without faults that lasts for several failovers.
    pub(super) fn outline(&mut self, nodes: usize) -> Outline {
        Outline::new(self.space, nodes, self.rng)
    }

    /// One of the sizes of replicated clusters, or 1 if there are none.
    pub(super) fn any_size(&mut self) -> usize {
        self.space.sizes.choose(self.rng).copied().unwrap_or(1)
    }

    /// Alternates between the smallest replicated cluster and a single node, if the system supports one.
    fn small_size(&mut self, group: &str) -> Option<usize> {
        let single = (self.space.single_node == Support::Works).then_some(1);
        self.dealer.deal_evenly(group, self.space.sizes.first().copied().into_iter().chain(single), self.rng)
    }

    /// The next of a strategy's weighted workloads; `None` if any will do, for which an empty name stands.
    fn workload(&mut self, group: &str, workloads: &[(&str, f64)]) -> Option<String> {
        let (name, _) =
            self.dealer.deal(group, workloads, |&&(name, weight)| (name.into(), weight), self.rng)?;
        self.space.workloads.usable(name, &self.space.coverage)
    }

    /// Whether a run of this strategy is active.
    pub(super) fn is_active(&self, strategy: &str) -> bool {
        self.active.values().any(|run| run.strategy == strategy)
    }

    /// The number of runs of a strategy that have ended or are active.
    fn runs_of(&self, strategy: &str) -> usize {
        let active = self.active.values().filter(|run| run.strategy == strategy).count();
        self.space.coverage.get(Coverage::RUNS, strategy).tried as usize + active
    }

    /// Whether a strategy is still on its first pass through these items of a dealer's group.
    fn is_first_pass(&self, strategy: &str, group: &str, items: &[String]) -> bool {
        // A resumed hunt does not remember which items it has tried, only how many runs it has made.
        self.space.coverage.get(Coverage::RUNS, strategy).tried < items.len() as u64
            && items.iter().any(|item| !self.dealer.has_dealt(group, item))
    }

    fn has_room_for_full_load(&self) -> bool {
        self.active.values().filter(|run| run.outline.load.is_none()).count() < FULL_LOADS_MAX
    }
}
