//! Derives the space of a hunt from its flags and its target, before any run.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use squall_checkers::history::Subject;
use squall_checkers::history::node_names::FEW;
use squall_nemeses::Effects;
use squall_results::{Coverage, Store};
use squall_targets::Target;
use squall_targets::target::HuntHints;
use squall_targets::user_test::UserTest;
use squall_targets::user_test::commands::COMMANDS;
use squall_targets::user_test::program::ACTIONS;

use super::calibration::Calibration;
use super::clients::Workloads;
use super::exclusions::Exclusions;
use super::options::{self, Variations};
use super::pace::Pace;
use super::services::Services;
use super::{MEMBERS, Shape, Space, Support, has_any};
use crate::Squall;
use crate::controller::large_values;
use crate::environment::Environment;
use crate::exit::BadArgument;
use crate::run::{Plan, action_name, plan};
use crate::spec::{SWARM, TestSpec};

/// The sizes of the replicated clusters that a hunt chooses from. A repeated size is chosen more often.
const SIZES: [usize; 3] = [3, 3, 5];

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
        let mut first = try_out(squall, &base, store)?;
        let variations =
            Variations::new(first.system.target.as_ref(), &first.system.target.hunt_hints(), &base.options);

        let quick = options::quick(&first.system.target.hunt_hints(), &base.options);
        if may_shorten_timeouts(&first, is_swarm, &given) && !quick.is_empty() {
            base.options.extend(quick);
            first = try_out(squall, &base, store)?;
        }
        // With actions of their own, users want those tested, and not the servers behind their application.
        base.actions = base.actions.or((first.workload.op_set == ACTIONS).then(|| SWARM.to_owned()));
        first.programs.try_out()?;
        let names = first.actions.iter().map(|action| action_name(action).to_owned());
        let pace = Pace::new(names.collect(), first.system.shortest_within());
        let has_one_workload = has_one_workload(&first);
        let accepted = first.system.accepted();
        let owed = first.system.test.subjects().into_iter();
        let handlers =
            owed.filter(|(subject, _)| *subject == Subject::Outside).map(|(_, name)| name.to_owned());
        let handlers = Vec::from_iter(handlers);
        let has_suite = first.system.test.has_suite();
        let give_up_within = first.system.give_up_within();
        let target = first.system.target;
        let name = first.config.target;
        let nodes = first.config.nodes.len();
        // From here on, `nodes` counts only those on which faults act.
        let nodes = nodes - target.spared_nodes();
        base.workload = Some(first.config.workload);
        let hints = hints_of(squall, target.as_ref(), &first.system.test, first.workload.op_set == ACTIONS);
        base.environment = first.system.spec.environment;
        // Keep the cluster size if the user gave the faults: they may name nodes that a smaller cluster lacks.
        let has_members = base.options.iter().any(|option| option.split('=').next() == Some(MEMBERS));
        let has_given_size = is_running || has_any(&given, &["nodes", "env"]) || has_members;
        let has_fixed_size = has_given_size
            || target.nodes().is_some()
            || try_out(squall, &base.clone().nodes(3), store).is_err();
        let (sizes, single_node) = cluster_sizes(has_fixed_size.then_some(nodes));
        given.extend(has_fixed_size.then(|| "nodes".to_owned()));
        given.extend((target.serves_one_workload() || has_one_workload).then(|| "workload".to_owned()));
        let exclusions = Exclusions::new(without, &hints, squall, first.config.nodes[..nodes].to_vec())?;
        let mut space = Space {
            workloads: served_workloads(squall, target.as_ref(), &base, &exclusions),
            variations,
            calibration: Calibration::new(&hints).with_virtual_time(base.deterministic),
            awaits_speed: false,
            has_maintenance: false,
            shape: Shape::Store,
            has_suite,
            shard: (0, 1),
            time_left: Duration::MAX,
            give_up_within,
            services: Services::new(target.facts().exemptions),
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
            large_values: Support::Never,
            exclusions,
            cards: BTreeMap::new(),
            acts: Vec::new(),
            pace,
            coverage: Coverage::default(),
            earlier: Coverage::default(),
            warnings: Vec::new(),
            accepted,
            handlers,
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
            for entry in real {
                self.exclusions.add(entry.name.into(), "--deterministic");
            }
        }
        if self.has_given_faults() || self.is_given("nemesis") {
            if self.single_node == Support::Untried {
                self.single_node = Support::Never;
            }
        } else {
            self.awaits_speed = self.calibration.lacks_speed();
            let nodes = self.usual_size();
            self.has_maintenance =
                !self.hints.maintenance.is_empty() && self.allows(nodes, &"maintenance".into());
            // A cluster that is already running may serve others, and must not be filled.
            let may_age = !(self.is_running || self.base.deterministic || self.is_given("value_size"));
            if may_age && self.workload_for_large_values().is_some() {
                self.large_values = Support::Untried;
            }
            self.shuffle_cards();
        }
        if self.has_commands() {
            // The duration of a command says nothing about latency or failovers.
            self.awaits_speed = false;
        }
        if self.is_given("interval") || self.has_commands() || self.fault_for_failover().is_none() {
            self.calibration.give_up_failover();
        }
        // The built-in targets are stores, and so is any that has a leader.
        let is_store = self.squall.find_target(&self.base.target).is_ok() || self.has_leader();
        if !is_store && !self.is_running && !self.has_given_faults() && !self.is_given("nemesis") {
            self.shape = Shape::Unknown;
            // The calls of spared nodes count as those of the test, and must get no faults.
            self.services.includes_test =
                (self.has_actions() || self.has_commands()) && self.target.spared_nodes() == 0;
        }
    }
}

/// Plans a run with these flags. A swarm is left out, since the hunt draws its own.
fn try_out(squall: &Squall, spec: &TestSpec, store: &Store) -> Result<Plan> {
    if spec.faults.list() == Some(SWARM) {
        return plan(squall, &spec.clone().nemesis("none"), store, 0);
    }
    plan(squall, spec, store, 0)
}

/// Whether the target's time-outs may be shortened. The user's own faults are timed for the default time-outs. Over a
/// real network, or among many nodes on one machine, short time-outs would expire without any fault.
fn may_shorten_timeouts(plan: &Plan, is_swarm: bool, given: &[String]) -> bool {
    let has_own_times =
        has_any(given, &["interval"]) || (!is_swarm && has_any(given, &["nemesis", "schedule"]));
    plan.system.environment.is_local() && plan.config.nodes.len() <= FEW && !has_own_times
}

/// Whether the test is written for the operations of one workload, as a model or a checker of the user's is.
fn has_one_workload(plan: &Plan) -> bool {
    [ACTIONS, COMMANDS].contains(&&*plan.workload.op_set)
        || plan.system.spec.actions.is_some()
        || !plan.programs.names.is_empty()
}

/// The target's hints, with those that follow from the kind of test.
fn hints_of(squall: &Squall, target: &dyn Target, test: &UserTest, has_actions: bool) -> HuntHints {
    let mut hints = target.hunt_hints();
    // Each call takes a thread of the test program.
    hints.clients_are_processes |= has_actions;
    if hints.survives.is_none() && test.is_for_antithesis() {
        let at_call = Effects::CUTS_NETWORK | Effects::DELAYS_CALL;
        let mild = [Effects::CUTS_NETWORK, Effects::DEGRADES_NETWORK, Effects::PAUSES, at_call];
        let mild =
            squall.nemeses.iter().filter(|entry| mild.contains(&entry.effects()) && !entry.needs_stack());
        hints.survives = Some(mild.map(|entry| entry.name.to_owned()).collect());
    }
    hints
}

/// The sizes of the replicated clusters, and whether single nodes are tried, if the size is `fixed` or not.
fn cluster_sizes(fixed: Option<usize>) -> (Vec<usize>, Support) {
    match fixed {
        Some(1) => (Vec::new(), Support::Works),
        Some(nodes) => (vec![nodes], Support::Never),
        None => (SIZES.to_vec(), Support::Untried),
    }
}

/// The workloads that the target serves and that are not left out.
fn served_workloads(
    squall: &Squall,
    target: &dyn Target,
    base: &TestSpec,
    exclusions: &Exclusions<'_>,
) -> Workloads {
    let mut served = Vec::new();
    for workload in &squall.workloads {
        // Skip `staleness` if the target promises only a weaker model, since those put no bound on the age of reads.
        let promise = base.model.as_deref().or(target.promises(workload.op_set));
        let is_unbounded =
            workload.name == "staleness" && promise.is_some_and(squall_checkers::Judge::is_weaker);
        let has_wrong_values = base.value_size > 0 && !large_values::suits(workload.op_set);
        let is_left_out = exclusions.names(workload.name) || is_unbounded || has_wrong_values;
        if target.op_sets().contains(&workload.op_set) && !is_left_out {
            served.push((workload.name, workload.op_set));
        }
    }
    Workloads::new(served)
}
