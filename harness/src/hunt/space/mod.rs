//! The search space of a hunt: the faults, workloads, options and cluster sizes that it may choose, and the facts that
//! it has measured about the system. The modules are the tools that strategies share.
//!
//! To *deal* is to choose in turn, so that every item gets its share ([`dealer`]). A *card* is a fault that can be
//! chosen this way, with its setting and its target nodes.

pub(super) mod calibration;
pub(super) mod cards;
pub(super) mod clients;
pub(super) mod dealer;
mod exclusions;
pub(super) mod failovers;
mod flags;
mod options;
pub(super) mod outline;
pub(super) mod pace;
mod rounds;
pub(super) mod script;
pub(super) mod services;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::History;
use squall_checkers::history::DoubtName;
use squall_checkers::history::text::list;

use squall_nemeses::{ANY_CALL, CallAct, Effects, FaultSpec, NodeChoice, Place, Schedule, Setting, Theme};
use squall_results::{Coverage, Store};
use squall_targets::Target;
use squall_targets::target::HuntHints;
use squall_targets::user_test::commands::COMMANDS;
use squall_targets::user_test::program::ACTIONS;

use self::calibration::Calibration;
use self::cards::Cards;
use self::clients::Workloads;
use self::exclusions::Exclusions;
use self::options::Variations;
use self::pace::Pace;
use self::services::Services;
use crate::Squall;
use crate::controller::large_values;
use crate::run::plan;
use crate::spec::{SWARM, TestSpec};

/// The option for the number of first members.
pub(super) const MEMBERS: &str = "members";

/// The effects that test how a database keeps its files.
const ON_FILES: Effects =
    Effects::DAMAGES_FILES.union(Effects::FAILS_DISK).union(Effects::LOSES_UNSYNCED).union(Effects::WIPES);

/// Whether the system works in some way, such as with one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Support {
    /// Not known yet. A run without faults will test it.
    Untried,
    Works,
    /// It does not, or the hunt may not choose that way.
    Never,
}

/// The kind of system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// Its calls have yet to be surveyed.
    Unknown,
    /// No service of the user's calls another, or the calls cannot be seen.
    Store,
    /// An application in which some service is replicated, or a store whose test may hold an application.
    Replicated,
    /// An application without replication. It has no leader.
    Application,
}

/// The runs that a hunt may make, and what it has learnt from those that it has made.
pub(crate) struct Space<'a> {
    pub(super) squall: &'a Squall,
    pub(super) store: &'a Store,
    /// The flags that were given; the others are drawn.
    pub(super) base: TestSpec,
    /// The names of the flags that were given.
    given: Vec<String>,
    name: String,
    pub(super) target: Arc<dyn Target>,
    pub(super) hints: HuntHints,
    pub(super) is_running: bool,
    /// Whether the user has chosen the nodes.
    pub(super) has_given_size: bool,
    /// The cluster sizes for all runs except single-node runs. Empty if the target supports only one node.
    pub(super) sizes: Vec<usize>,
    pub(super) single_node: Support,
    pub(super) large_values: Support,
    /// Whether the target has maintenance operations that the hunt may use.
    pub(super) has_maintenance: bool,
    pub(super) exclusions: Exclusions<'a>,
    pub(super) workloads: Workloads,
    pub(super) variations: Variations,
    /// The available faults, by cluster size.
    pub(super) cards: BTreeMap<usize, Cards>,
    pub(super) shape: Shape,
    /// Whether a load runs existing tests.
    has_suite: bool,
    pub(super) services: Services,
    /// The ways in which a call may be made to fail. Empty unless the system is an application.
    pub(super) acts: Vec<CallAct>,
    pub(super) calibration: Calibration,
    /// Whether the run that measures latency and rate has not finished yet.
    pub(super) awaits_speed: bool,
    pub(super) pace: Pace,
    pub(super) coverage: Coverage,
    /// The coverage of the previous hunt with the same command.
    pub(super) earlier: Coverage,
    /// Facts that keep the hunt from being a pass.
    pub(super) warnings: Vec<String>,
    /// The doubts that the flags and the target's file accept.
    pub(crate) accepted: Vec<DoubtName>,
    /// The names of the test's handlers for outside services.
    pub(super) handlers: Vec<String>,
    /// The index of this shard from 0, and the number of shards.
    pub(super) shard: (usize, usize),
    /// The time until the hunt's limit.
    pub(super) time_left: Duration,
    /// The longest wait of a run for a caller to give up a silent connection.
    pub(super) give_up_within: Duration,
}

impl Space<'_> {
    /// Decides the kind of system, after the run that surveyed its calls.
    pub(super) fn end_survey(&mut self) {
        // Existing tests are written for an application. Actions and loads may also be meant for their database.
        let is_for_application = self.services.has_own_services() || self.has_suite;
        let may_be_store = self.services.has_replication() || !is_for_application;
        self.shape = match (self.services.is_application(), may_be_store) {
            (false, _) => Shape::Store,
            (true, true) => Shape::Replicated,
            (true, false) => Shape::Application,
        };
        if self.has_actions() && self.services.has_own_services() || self.has_backlog() {
            self.awaits_speed = false;
        }
        if self.shape == Shape::Application {
            self.calibration.give_up_failover();
            // A list of the faults that the system survives asks for them.
            if self.services.has_third_party() && self.hints.survives.is_none() {
                for entry in self.squall.nemeses.iter().filter(|entry| entry.effects().intersects(ON_FILES)) {
                    self.exclusions.add(entry.name.into(), "third-party database");
                }
            }
            self.coverage.forget_untried();
        }
        self.shuffle_cards();
    }

    /// Names the actions that did not succeed in the survey, and goes on without them, so that runs have verdicts.
    pub(super) fn leave_out(&mut self, survey: &History, why: &str) {
        let failing = self.pace.failing(survey);
        let working = Vec::from_iter(self.pace.actions.difference(&failing).cloned());
        if !working.is_empty() && !self.is_given("actions") {
            self.base.actions = Some(working.join(","));
            self.warnings
                .push(format!("the hunt left out {}, since without any fault {why}", list(&failing)));
        }
    }

    /// Rebuilds the lists of faults that are currently allowed.
    pub(super) fn shuffle_cards(&mut self) {
        let single = (self.single_node != Support::Never).then_some(1);
        let is_stack = self.target.facts().is_stack;
        let mut cards = BTreeMap::new();
        for nodes in self.sizes.iter().copied().chain(single) {
            cards.entry(nodes).or_insert_with(|| {
                Cards::new(nodes, is_stack, &self.squall.nemeses, &|fault| self.allows(nodes, fault))
            });
        }
        self.cards = cards;
        for cards in self.cards.values() {
            cards.expect(&mut self.coverage);
        }
        for fault in self.exclusions.described() {
            self.coverage.expect(Coverage::LEFT_OUT, &fault);
        }
        if self.is_application() {
            self.acts = CallAct::all().filter(|&act| self.allows_act(act)).collect();
        }
    }

    /// Whether all nodes of a service may be killed.
    pub(super) fn may_kill(&self, service: &str) -> bool {
        self.allows(self.usual_size(), &FaultSpec::plain("kill", Place::named(service)))
    }

    fn allows_act(&self, act: CallAct) -> bool {
        let nodes = self.usual_size();
        let of_caller =
            !act.is_on_caller() || self.allows(nodes, &FaultSpec::plain(act.kind(), NodeChoice::One));
        of_caller && self.allows(nodes, &FaultSpec::at_call(act, ANY_CALL))
    }

    /// The name of the target.
    pub(crate) fn target_name(&self) -> &str {
        &self.name
    }

    /// The name of the compose project.
    pub(crate) fn project(&self) -> Option<String> {
        self.target.facts().contents.project
    }

    /// Makes this the shard `index` (from 0) of `count`. No two shards have a run in common.
    pub(crate) fn shard(&mut self, index: usize, count: usize) {
        self.shard = (index, count.max(1));
    }

    /// The target's options that the hunt varies.
    pub(crate) fn options(&self) -> Vec<String> {
        self.variations.all().cloned().collect()
    }

    /// The smallest cluster size, apart from that of single-node runs.
    pub(super) fn usual_size(&self) -> usize {
        self.sizes.first().copied().unwrap_or(1)
    }

    /// Whether the user has given the flag with this id.
    pub(super) fn is_given(&self, flag: &str) -> bool {
        has_any(&self.given, &[flag])
    }

    /// The only workload that gets large values, if one suits them. A client may treat those of another differently.
    pub(super) fn workload_for_large_values(&self) -> Option<&str> {
        let suits = |name: &&str| {
            self.squall.find_workload(name).is_ok_and(|entry| large_values::suits(entry.op_set))
        };
        if self.is_given("workload") {
            return self.base.workload.as_deref().filter(suits);
        }
        self.workloads.names().find(suits)
    }

    /// Whether the runs have test commands or loads in place of clients.
    pub(super) fn has_commands(&self) -> bool {
        self.base.workload.as_deref() == Some(COMMANDS)
    }

    /// Whether the clients perform the actions of a test program.
    pub(super) fn has_actions(&self) -> bool {
        self.base.workload.as_deref() == Some(ACTIONS)
    }

    /// Whether a rule waits for work that the actions leave behind, so that the load must be limited.
    pub(super) fn has_backlog(&self) -> bool {
        self.pace.rate_max(self.base.time_limit, false).is_some()
    }

    /// Whether the user has named the faults of all runs.
    pub(super) fn has_given_faults(&self) -> bool {
        (self.is_given("nemesis") || self.is_given("schedule")) && self.base.faults.list() != Some(SWARM)
    }

    pub(super) fn setting(&self, nodes: usize, interval: Duration) -> Setting {
        let setting = Setting::of(Some(self.target.as_ref()), nodes + self.target.spared_nodes(), interval);
        Setting { names: self.exclusions.nodes().to_vec(), ..setting }
    }

    /// Whether a fault may be injected into a cluster of this size.
    pub(super) fn allows(&self, nodes: usize, fault: &FaultSpec) -> bool {
        let fault = fault.with_event_on_first_node();
        if !self.exclusions.allow(&fault, nodes) {
            return false;
        }
        let entry = self.squall.nemeses.iter().find(|entry| entry.name == fault.kind());
        let is_restore = self.target.backups().is_some()
            && entry.is_some_and(|entry| entry.effects().contains(Effects::RESTORES));
        if self.is_running || is_restore {
            let mut spec = self.base.clone().nemesis(fault.to_string());
            if !self.is_given("nodes") {
                spec = spec.nodes(nodes);
            }
            return plan(self.squall, &spec, self.store, 0).is_ok();
        }
        let setting = self.setting(nodes, Duration::from_secs(1));
        let schedule = Schedule::of_faults(&[fault], &setting, &self.squall.nemeses);
        schedule.is_ok_and(|schedule| schedule.check(self.target.as_ref()).is_ok())
    }

    /// The kind of fault with which a failover is measured. Where the faults are given, it is one of those.
    pub(super) fn fault_for_failover(&self) -> Option<&'static str> {
        let nodes = *self.sizes.first().filter(|&&nodes| nodes > 1)?;
        // An isolated leader may keep accepting writes, so a partition works only if the target reports its leader.
        let suitable =
            self.target.primaries().map(|_| Effects::CUTS_NETWORK).into_iter().chain(failovers::STOPS);
        let given = self.base.faults.list().map(FaultSpec::list).unwrap_or_default();
        for effects in suitable {
            for entry in self.squall.nemeses.iter().filter(|entry| entry.effects() == effects) {
                let is_usable = if self.has_given_faults() {
                    given.iter().any(|fault| fault.kind() == entry.name)
                } else {
                    self.allows(nodes, &FaultSpec::plain(entry.name, Place::numbered(0)))
                };
                if is_usable {
                    return Some(entry.name);
                }
            }
        }
        None
    }

    /// Whether the system is known to be an application.
    pub(super) fn is_application(&self) -> bool {
        matches!(self.shape, Shape::Application | Shape::Replicated)
    }

    /// Whether the target reports its leader.
    pub(super) fn has_leader(&self) -> bool {
        self.target.primaries().is_some()
    }

    /// Whether any fault is allowed on a cluster of this size.
    pub(super) fn has_faults_for(&self, nodes: usize) -> bool {
        self.cards.get(&nodes).is_some_and(|cards| cards.kinds().next().is_some())
    }

    /// Whether the hunt may inject faults into a cluster of several nodes.
    pub(super) fn is_replicated(&self) -> bool {
        self.sizes.iter().any(|&nodes| self.has_faults_for(nodes))
    }

    /// Whether enough is known about failovers to choose the lengths of faults.
    pub(super) fn can_time_faults(&self) -> bool {
        !self.calibration.is_first_attempt()
    }

    /// Whether the hunt chooses pause points.
    pub(super) fn has_races(&self) -> bool {
        self.base.deterministic && !self.is_given("pauses")
    }

    /// A warning if the hunt was told where to pause, and no run has reached a point there.
    pub(crate) fn unused_pauses(&self) -> Option<String> {
        (self.base.has_pauses() && self.coverage.items(Coverage::PAUSES).next().is_none()).then(|| {
            let given = self.base.pauses.join(",");
            format!("--pauses {given}: no run reached a pause point; check the names, or leave the flag out")
        })
    }

    /// Substrings of the lines that nodes log at rare events.
    pub(super) fn log_events(&self) -> Vec<&str> {
        let hinted = self.hints.log_events.iter().map(String::as_str);
        self.target.log_events().iter().copied().chain(hinted).collect()
    }

    /// A seed that selects this kind of schedule and that no other shard uses.
    pub(super) fn seed(&self, theme: Theme, rng: &mut ChaCha8Rng) -> u64 {
        let (themes, (index, shards)) = (Theme::all().count(), self.shard);
        let block = rng.random_range(0..u32::MAX as usize / themes / shards) * shards + index;
        theme.seed_near((block * themes) as u32)
    }

    /// The time that a run has for its rounds if it needs at least this much. After a slow start it has more.
    pub(super) fn room(&self, least: Duration) -> Duration {
        if self.is_given("time_limit") {
            self.base.time_limit
        } else {
            least.max(self.calibration.shortest_run())
        }
    }
}

/// Whether one of these flags is among the `given` ones.
fn has_any(given: &[String], flags: &[&str]) -> bool {
    given.iter().any(|flag| flags.contains(&flag.as_str()))
}
