//! The search space of a hunt: every flag of `squall test` that the user did not give is chosen here.
//!
//! The first runs measure the system ([`calibration`]), and show whether it is an [`application`]. After that the kinds
//! of run take turns in fixed proportions ([`draw`], [`scenarios`]), and each finished run updates the coverage
//! ([`learn`]).
//!
//! To *deal* is to choose in turn, so that every item gets its share ([`dealer`]). A [`Card`] is a fault that can be
//! chosen this way, with its setting and its target nodes.

mod absence;
mod application;
mod calibration;
mod calls;
mod clients;
mod damage;
mod dealer;
mod draw;
mod exclusions;
mod failovers;
mod interruptions;
mod learn;
mod options;
mod pairs;
mod points;
mod procedures;
mod races;
mod rounds;
mod scenarios;
mod script;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use squall_checkers::history::node_names::FEW;
use squall_nemeses::registry::items;
use squall_nemeses::{Effects, FaultSpec, Setting};
use squall_results::{Coverage, Store};
use squall_targets::Target;
use squall_targets::own::commands::COMMANDS;
use squall_targets::systems::test_program::ACTIONS;
use squall_targets::target::HuntHints;

use self::calibration::Calibration;
use self::calls::{Calls, PlannedFault};
use self::clients::Workloads;
use self::dealer::Dealer;
use self::exclusions::Exclusions;
use self::options::Variations;
use self::pairs::{Card, Cards};
use self::points::Points;
use self::races::Races;
use crate::Squall;
use crate::environment::Environment;
use crate::exit::BadArgument;
use crate::run::{Plan, plan};
use crate::spec::{SWARM, TestSpec};

/// The sizes of the replicated clusters that a hunt chooses from. A repeated size is chosen more often.
const SIZES: [usize; 3] = [3, 3, 5];

/// The option for the number of first members.
const MEMBERS: &str = "members";

/// The kinds of run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A run that measures how long a failover takes.
    Failover,
    /// A run with the faults that the user has named.
    Given,
    /// A run with a random schedule of `-n swarm`, or with sequences of faults that systems are known to mishandle.
    Scenario,
    /// A run in which random faults interrupt elections and other changes.
    Interruption,
    /// A run with two kinds of fault on several nodes.
    Pair,
    /// A run that keeps one node absent while the others continue.
    Absence,
    /// A run that damages the files of the running leader, or those of a node that is then restarted.
    Damage,
    /// A run with no faults, but a continuous series of maintenance operations.
    Maintenance,
    /// A run with faults on a single-node cluster.
    SingleNode,
    /// A run with faults at crash points.
    Points,
    /// A run with no faults, and as many operations as the system can handle.
    FullLoad,
    /// A run without faults that lists the calls between services.
    Survey,
    /// A run with faults at single calls between services.
    Calls,
    /// A run that takes away one service of an application after another.
    Outage,
    /// A run with faults around an upgrade, a change of members or a restore.
    Procedure,
    /// A deterministic run with no faults, in which threads are paused.
    Races,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Failover => "calibration",
            Kind::Given => "given faults",
            Kind::Scenario => "scenarios",
            Kind::Interruption => "interruptions",
            Kind::Pair => "pairs of faults",
            Kind::Absence => "absences",
            Kind::Damage => "damaged files",
            Kind::Maintenance => "maintenance",
            Kind::SingleNode => "single node",
            Kind::Points => "crash points",
            Kind::FullLoad => "full load",
            Kind::Survey => "survey of calls",
            Kind::Calls => "single calls",
            Kind::Outage => "outages of services",
            Kind::Procedure => "procedures",
            Kind::Races => "paused threads",
        }
    }
}

/// A run that was drawn and has not ended yet.
struct Pending {
    kind: Kind,
    nodes: usize,
    is_full_load: bool,
    cards: Vec<Card>,
    calls: Vec<PlannedFault>,
    /// The options that were drawn.
    options: Vec<String>,
    /// The file of its schedule, if one was written.
    schedule: Option<PathBuf>,
    began: Instant,
}

/// Whether the system works with one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SingleNode {
    /// Not known yet. A run without faults will test it.
    Untried,
    Works,
    /// The system does not work with one node, or the hunt may not choose the number of nodes.
    Never,
}

/// The kind of system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// Its calls have yet to be surveyed.
    Unknown,
    /// No service of the user's calls another, or the calls cannot be seen.
    Store,
    /// An application in which some service is replicated.
    Replicated,
    /// An application without replication. It has no leader.
    Application,
}

/// The runs that a hunt may make, and what it has learnt from those that it has made.
pub(crate) struct Space<'a> {
    squall: &'a Squall,
    store: &'a Store,
    /// The flags that were given; the others are drawn.
    base: TestSpec,
    /// The names of the flags that were given.
    given: Vec<String>,
    name: String,
    target: Arc<dyn Target>,
    hints: HuntHints,
    is_running: bool,
    /// Whether the user has chosen the nodes.
    has_given_size: bool,
    /// The cluster sizes for all runs except single-node runs. Empty if the target supports only one node.
    sizes: Vec<usize>,
    single_node: SingleNode,
    has_points: bool,
    /// Whether the target has maintenance operations that the hunt may use.
    has_maintenance: bool,
    exclusions: Exclusions<'a>,
    workloads: Workloads,
    variations: Variations,
    /// The available faults, by cluster size.
    cards: BTreeMap<usize, Cards>,
    points: Points,
    races: Races,
    shape: Shape,
    calls: Calls,
    calibration: Calibration,
    /// Whether the run that measures latency and rate has not finished yet.
    awaits_speed: bool,
    dealer: Dealer,
    coverage: Coverage,
    /// The runs under way, by their seeds.
    pending: HashMap<u64, Pending>,
    schedules: PathBuf,
    keeps_schedules: bool,
    /// The index of this shard from 0, and the number of shards.
    shard: (usize, usize),
}

impl<'a> Space<'a> {
    /// Creates the space of runs that take the `given` flags from `base` and avoid the faults and workloads in
    /// `without`.
    ///
    /// # Errors
    /// Mistakes in the flags or in the target's `[hunt]` table.
    pub(crate) fn new(
        squall: &'a Squall,
        store: &'a Store,
        mut base: TestSpec,
        mut given: Vec<String>,
        without: &[String],
    ) -> Result<Space<'a>> {
        let is_running = Environment::of(&base)?.running().is_some();
        let is_swarm = base.faults.list() == Some(SWARM);
        let tried = |spec: &TestSpec| match is_swarm {
            true => plan(squall, &spec.clone().nemesis("none"), store, 0),
            false => plan(squall, spec, store, 0),
        };
        let mut first = tried(&base)?;
        let variations =
            Variations::new(first.system.target.as_ref(), &first.system.target.hunt_hints(), &base.options);
        let is_given = |flag: &str| given.iter().any(|given| given == flag);
        let quick = options::quick(&first.system.target.hunt_hints(), &base.options);
        if may_shorten_timeouts(&first, is_swarm, is_given) && !quick.is_empty() {
            base.options.extend(quick);
            first = tried(&base)?;
        }
        // With actions of their own, users want those tested, and not the servers behind their application.
        base.actions = base.actions.or((first.workload.op_set == ACTIONS).then(|| SWARM.to_owned()));
        first.programs.try_out()?;
        let has_one_workload = has_one_workload(&first);
        let (target, name, nodes) = (first.system.target, first.config.target, first.config.nodes.len());
        // From here on, `nodes` counts only those on which faults act.
        let nodes = nodes - target.spared_nodes();
        base.workload = Some(first.config.workload);
        let hints = hints_of(squall, target.as_ref(), first.workload.op_set == ACTIONS);
        base.environment = first.system.spec.environment;
        // Keep the cluster size if the user gave the faults: they may name nodes that a smaller cluster lacks.
        let has_members = base.options.iter().any(|option| option.split('=').next() == Some(MEMBERS));
        let has_given_size = is_running || is_given("nodes") || is_given("env") || has_members;
        let has_fixed_size =
            has_given_size || target.nodes().is_some() || tried(&base.clone().nodes(3)).is_err();
        let (sizes, single_node) = cluster_sizes(has_fixed_size.then_some(nodes));
        given.extend(has_fixed_size.then(|| "nodes".to_owned()));
        given.extend((target.serves_one_workload() || has_one_workload).then(|| "workload".to_owned()));
        let exclusions = Exclusions::new(without, &hints, squall, first.config.nodes[..nodes].to_vec())?;
        let (cards, points, calls, dealer, coverage, pending) = Default::default();
        let mut space = Space {
            workloads: served_workloads(squall, target.as_ref(), &base, &exclusions),
            variations,
            calibration: Calibration::new(&hints).with_virtual_time(base.deterministic),
            awaits_speed: false,
            has_points: !is_running,
            has_maintenance: false,
            shape: Shape::Store,
            schedules: store.dir().join("schedules"),
            keeps_schedules: false,
            shard: (0, 1),
            squall,
            store,
            base,
            given,
            name,
            target,
            hints,
            is_running,
            has_given_size,
            sizes,
            single_node,
            exclusions,
            cards,
            points,
            races: Races::default(),
            calls,
            dealer,
            coverage,
            pending,
        };
        space.check_without(without)?;
        space.check_maintenance()?;
        space.prepare();
        Ok(space)
    }

    /// Rejects a `--without` that has no effect on the faults, or that leaves no workload.
    fn check_without(&self, without: &[String]) -> Result<(), BadArgument> {
        let what = if self.has_given_faults()
            && without.iter().any(|name| self.squall.find_workload(name).is_err())
        {
            "--without only limits the faults that a hunt chooses; with -n or --schedule it chooses none"
        } else if self.workloads.names().next().is_none() && !self.is_given("workload") && !without.is_empty()
        {
            "--without leaves out every workload that the target serves"
        } else {
            return Ok(());
        };
        Err(BadArgument(what.to_owned()))
    }

    /// Reports a mistake in a maintenance operation now. Otherwise it would silently disable all of them.
    fn check_maintenance(&self) -> Result<()> {
        if !self.hints.maintenance.is_empty() {
            plan(self.squall, &self.base.clone().nemesis("maintenance"), self.store, 0)?;
        }
        Ok(())
    }

    /// Decides what to measure, and registers the items that the coverage should include.
    fn prepare(&mut self) {
        if self.base.deterministic {
            let real = self.squall.nemeses.iter().filter(|entry| entry.effects().needs_real_resources());
            real.for_each(|entry| self.exclusions.add(entry.name, "--deterministic"));
        }
        if self.has_given_faults() || self.is_given("nemesis") {
            self.has_points = false;
            if self.single_node == SingleNode::Untried {
                self.single_node = SingleNode::Never;
            }
        } else {
            self.awaits_speed = self.calibration.lacks_speed();
            let nodes = self.usual_size();
            self.has_maintenance = !self.hints.maintenance.is_empty() && self.allows(nodes, "maintenance");
            self.shuffle_cards();
        }
        if self.has_commands() {
            // The duration of a command says nothing about latency or failovers.
            self.awaits_speed = false;
            self.has_points &= self.allows(self.usual_size(), "kill@n1");
        }
        if self.is_given("interval") || self.has_commands() || self.fault_for_failover().is_none() {
            self.calibration.give_up_failover();
        }
        // The built-in targets are stores, and so is any that has a leader.
        let is_store =
            self.squall.find_target(&self.base.target).is_ok() || self.target.primaries().is_some();
        if !is_store && !self.is_running && !self.has_given_faults() && !self.is_given("nemesis") {
            self.shape = Shape::Unknown;
        }
        self.expect_runs();
    }

    /// Registers the kinds of run, the workloads and the options with the coverage.
    fn expect_runs(&mut self) {
        let sweeps = self.is_application() && !self.acts().is_empty();
        for (kind, _) in self.kinds().into_iter().filter(|(kind, _)| *kind != Kind::Calls || sweeps) {
            self.coverage.expect(Coverage::RUNS, kind.name());
        }
        if !self.is_given("workload") {
            self.workloads.names().for_each(|name| _ = self.coverage.expect(Coverage::WORKLOADS, name));
        }
        self.variations.all().for_each(|option| _ = self.coverage.expect(Coverage::OPTIONS, option));
    }

    /// Rebuilds the lists of faults that are currently allowed.
    fn shuffle_cards(&mut self) {
        let single = (self.single_node != SingleNode::Never).then_some(1);
        let is_stack = self.target.is_stack();
        let cards = |nodes| {
            (nodes, Cards::new(nodes, is_stack, &self.squall.nemeses, &|fault| self.allows(nodes, fault)))
        };
        self.cards = self.sizes.iter().copied().chain(single).map(cards).collect();
        self.cards.values().for_each(|cards| cards.expect(&mut self.coverage));
        self.exclusions.described().for_each(|fault| _ = self.coverage.expect(Coverage::LEFT_OUT, &fault));
    }

    /// The name of the target.
    pub(crate) fn target_name(&self) -> &str {
        &self.name
    }

    /// Sets the folder for the schedules that the hunt writes. The schedule of a valid run is removed unless `keep_all`
    /// is set.
    pub(crate) fn store_schedules_in(&mut self, dir: PathBuf, keep_all: bool) {
        (self.schedules, self.keeps_schedules) = (dir, keep_all);
    }

    /// Makes this the shard `index` (from 0) of `count`. No two shards have a run in common.
    pub(crate) fn shard(&mut self, index: usize, count: usize) {
        self.shard = (index, count.max(1));
    }

    /// Restores the coverage of an earlier part of the same hunt.
    pub(crate) fn resume(&mut self, coverage: &Coverage) {
        self.coverage.merge(coverage);
        for (group, items) in coverage.groups() {
            items.iter().for_each(|(item, reach)| self.dealer.skip(group, item, reach.tried));
        }
    }

    /// The target's options that the hunt varies.
    pub(crate) fn options(&self) -> Vec<String> {
        self.variations.all().cloned().collect()
    }

    /// The coverage of the runs so far.
    pub(crate) fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// The figures of the system that are known by now: `start-up 1.2 s, latency 9 ms, …`.
    pub(crate) fn calibration(&self) -> Option<String> {
        self.calibration.describe()
    }

    /// The smallest cluster size, apart from that of single-node runs.
    fn usual_size(&self) -> usize {
        self.sizes.first().copied().unwrap_or(1)
    }

    /// Whether the user has given the flag with this id.
    pub(super) fn is_given(&self, flag: &str) -> bool {
        self.given.iter().any(|given| given == flag)
    }

    /// Whether the runs have test commands or loads in place of clients.
    fn has_commands(&self) -> bool {
        self.base.workload.as_deref() == Some(COMMANDS)
    }

    /// Whether the user has named the faults of all runs.
    fn has_given_faults(&self) -> bool {
        (self.is_given("nemesis") || self.is_given("schedule")) && self.base.faults.list() != Some(SWARM)
    }

    fn setting(&self, nodes: usize, interval: Duration) -> Setting {
        Setting::of(Some(self.target.as_ref()), nodes + self.target.spared_nodes(), interval)
    }

    /// Whether a fault may be injected into a cluster of this size.
    fn allows(&self, nodes: usize, fault: &str) -> bool {
        let fault = FaultSpec::from(fault).with_event_on("n1");
        let Ok(parsed) = fault.resolve(&self.squall.nemeses) else { return false };
        if !self.exclusions.allow(&parsed, nodes) {
            false
        } else if self.is_running
            || (parsed.effects().contains(Effects::RESTORES) && self.target.backups().is_some())
        {
            let mut spec = self.base.clone().nemesis(fault.as_str());
            if !self.is_given("nodes") {
                spec = spec.nodes(nodes);
            }
            plan(self.squall, &spec, self.store, 0).is_ok()
        } else {
            let schedule =
                self.squall.schedule_of_list(fault.as_str(), &self.setting(nodes, Duration::from_secs(1)));
            schedule.is_ok_and(|schedule| schedule.check(self.target.as_ref(), nodes).is_ok())
        }
    }

    /// The kind of fault with which a failover is measured. Where the faults are given, it is one of those.
    fn fault_for_failover(&self) -> Option<&'static str> {
        let nodes = *self.sizes.first().filter(|&&nodes| nodes > 1)?;
        // An isolated leader may keep accepting writes, so a partition works only if the target reports its leader.
        let suitable =
            self.target.primaries().map(|_| Effects::CUTS_NETWORK).into_iter().chain(failovers::STOPS);
        let with = |effects| self.squall.nemeses.iter().filter(move |entry| entry.effects() == effects);
        suitable.flat_map(with).map(|entry| entry.name).find(|&wanted| match self.has_given_faults() {
            true => self
                .base
                .faults
                .list()
                .is_some_and(|list| items(list).any(|fault| FaultSpec::kind_of(fault) == wanted)),
            false => self.allows(nodes, &format!("{wanted}@n1")),
        })
    }

    /// The kinds of run that this hunt makes, each with its share.
    fn kinds(&self) -> Vec<(Kind, f64)> {
        if self.has_given_faults() {
            return vec![(Kind::Given, 1.0)];
        } else if self.is_given("nemesis") {
            return vec![(Kind::Scenario, 1.0)];
        }
        if self.shape == Shape::Application {
            let is_made = |(kind, _): &(Kind, f64)| *kind != Kind::Points || self.has_points;
            return application::SHARES
                .into_iter()
                .filter(is_made)
                .chain(self.share_of_procedures())
                .chain(self.has_races().then_some((Kind::Races, 3.0)))
                .collect();
        }
        let has_cards =
            |nodes: &usize| self.cards.get(nodes).is_some_and(|cards| cards.kinds().next().is_some());
        let is_replicated = self.sizes.iter().any(has_cards);
        // A scenario lasts for several failovers, so a system that is slow to fail over gets fewer of them.
        let interval = self.calibration.interval().as_secs_f64();
        let slowness = interval.min(interval.sqrt());
        let has_transactions = self.workloads.names().any(|name| name == "append");
        let nodes = self.usual_size();
        let can_damage = self.cards.get(&nodes).and_then(Cards::damage).is_some();
        let can_interrupt = nodes > 2 && self.cards.get(&nodes).is_some_and(Cards::can_interrupt);
        let shares = [
            (Kind::Scenario, is_replicated, if can_interrupt { 6.0 } else { 10.0 } / slowness),
            (Kind::Interruption, can_interrupt, 4.0 / slowness),
            (Kind::Pair, is_replicated, 6.0),
            (Kind::Absence, is_replicated && nodes > 2, 2.0),
            (Kind::Damage, can_damage, 3.0),
            (Kind::Maintenance, self.has_maintenance, 2.0),
            (Kind::SingleNode, self.single_node != SingleNode::Never && has_cards(&1), 2.5),
            (Kind::Points, self.has_points, 2.5),
            (Kind::Calls, self.shape == Shape::Replicated, 8.0),
            (Kind::Races, self.has_races(), if is_replicated { 7.0 } else { 12.0 }),
            (Kind::FullLoad, !self.has_races(), if has_transactions && !is_replicated { 5.0 } else { 1.0 }),
        ];
        let made =
            shares.into_iter().filter(|(_, is_made, _)| *is_made).map(|(kind, _, share)| (kind, share));
        made.chain(self.share_of_procedures()).collect()
    }
}

/// Whether the target's time-outs may be shortened. The user's own faults are timed for the default time-outs. Over a
/// real network, or among many nodes on one machine, short time-outs would expire without any fault.
fn may_shorten_timeouts(plan: &Plan, is_swarm: bool, is_given: impl Fn(&str) -> bool) -> bool {
    let has_own_times = is_given("interval") || (!is_swarm && (is_given("nemesis") || is_given("schedule")));
    plan.system.environment.is_local() && plan.config.nodes.len() <= FEW && !has_own_times
}

/// Whether the test is written for the operations of one workload, as a model or a checker of the user's is.
fn has_one_workload(plan: &Plan) -> bool {
    [ACTIONS, COMMANDS].contains(&&*plan.workload.op_set)
        || plan.system.spec.actions.is_some()
        || !plan.programs.names.is_empty()
}

/// The target's hints, with those that follow from the kind of test.
fn hints_of(squall: &Squall, target: &dyn Target, has_actions: bool) -> HuntHints {
    let mut hints = target.hunt_hints();
    // Each call takes a thread of the test program.
    hints.clients_are_processes |= has_actions;
    if hints.survives.is_none() && target.commands().is_some_and(|commands| commands.are_for_antithesis()) {
        let at_call = Effects::CUTS_NETWORK | Effects::DELAYS_CALL;
        let mild = [Effects::CUTS_NETWORK, Effects::DEGRADES_NETWORK, Effects::PAUSES, at_call];
        let mild =
            squall.nemeses.iter().filter(|entry| mild.contains(&entry.effects()) && !entry.needs_stack());
        hints.survives = Some(mild.map(|entry| entry.name.to_owned()).collect());
    }
    hints
}

/// The sizes of the replicated clusters, and whether single nodes are tried, if the size is `fixed` or not.
fn cluster_sizes(fixed: Option<usize>) -> (Vec<usize>, SingleNode) {
    match fixed {
        Some(1) => (Vec::new(), SingleNode::Works),
        Some(nodes) => (vec![nodes], SingleNode::Never),
        None => (SIZES.to_vec(), SingleNode::Untried),
    }
}

/// The workloads that the target serves and that are not left out.
fn served_workloads(
    squall: &Squall,
    target: &dyn Target,
    base: &TestSpec,
    exclusions: &Exclusions<'_>,
) -> Workloads {
    let serves = |workload: &&crate::WorkloadEntry| {
        // Skip `staleness` if the target promises only a weaker model, since those put no bound on the age of reads.
        let promise = base.model.as_deref().or(target.promises(workload.op_set));
        target.op_sets().contains(&workload.op_set)
            && !exclusions.names(workload.name)
            && !(workload.name == "staleness" && promise.is_some_and(squall_checkers::Judge::is_weaker))
    };
    Workloads::new(
        squall.workloads.iter().filter(serves).map(|workload| (workload.name, workload.op_set)).collect(),
    )
}
