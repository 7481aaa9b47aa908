//! Schedules: which fault is injected when, as a function of the seed alone.
//!
//! A schedule is a list of [`Phase`]s. A `-n` list becomes a single endless phase in which each fault is injected and
//! healed at random intervals. A file ([`Schedule::of_file`]) can express any schedule.

mod builder;
mod drawn;
mod evidence;
mod fault;
mod file;
mod forecast;
mod further_tries;
mod journal;
mod lane;
mod load;
mod manual;
mod never;
mod pattern;
mod patterns;
mod player;
mod remainder;
mod spec;
mod swarm;
mod theme;
mod trigger;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use squall_faults::DISK;
use squall_history::{Effects, Op, Remark};
use squall_targets::agent::points::Recording;
use squall_targets::{Target, Unavailable};
use squall_workloads::Generator;
use squall_workloads::generator::{nemesis, ops};

use self::builder::Builder;
use self::evidence::Turns;
pub use self::evidence::{Fate, Part, Parts};
use self::fault::{Fault, Source};
pub use self::forecast::{ActKind, Forecast, Foreseen};
pub use self::further_tries::FurtherTries;
pub use self::load::{Load, Symptom};
pub use self::manual::ManualFault;
use self::player::Player;
pub use self::remainder::Remainder;
pub use self::spec::{Injections, Length, Mention, PhaseSpec, Repeat, ScheduleSpec, StepSpec};
use self::swarm::Swarm;
pub use self::theme::Theme;
pub use self::trigger::{Trigger, Triggers};
use crate::entry::{Entry, Setting};
use crate::injection::{Injection, Place};
use crate::nemesis::{Nemesis, Ops, Overlap, Scene};
use crate::nodes::NodeNames;
use crate::spec::FaultSpec;

/// The timing of faults, and the nemeses that inject them.
pub struct Schedule {
    /// One nemesis per fault, built for that fault's parameter. Each is probed, but only the first of a kind injects.
    nemeses: Vec<Box<dyn Nemesis>>,
    plot: Arc<ScheduleData>,
    /// The crash points that are recorded even if no step waits for one.
    points: Option<Recording>,
    /// Whether the nodes are prepared for disk faults even if there is none.
    prepares_disks: bool,
}

/// The contents of a schedule (its phases, faults and triggers), without the nemeses.
struct ScheduleData {
    /// The kinds of fault, in the order in which they are healed.
    kinds: Vec<Kind>,
    /// The faults that phases name.
    faults: Vec<Fault>,
    phases: Vec<Phase>,
    /// How many times the phases are run; `None` means forever.
    rounds: Option<u32>,
    /// Whether unavailable faults are skipped instead of causing an error.
    skips: bool,
    /// Whether faults at calls pass over the calls of an action that has had one.
    once_per_action: bool,
    /// The events for which steps wait.
    triggers: Triggers,
    turns: Turns,
    /// The names of the nodes for which the schedule was built.
    names: NodeNames,
}

/// A kind of fault.
struct Kind {
    name: String,
    ops: Ops,
    effects: Effects,
    overlap: Overlap,
    /// The node faults that must be prepared before the target starts.
    prepare: BTreeSet<&'static str>,
}

/// A section of a schedule. All its faults are healed when it ends.
#[derive(Default)]
struct Phase {
    name: Option<String>,
    /// The node name that is an alias for whichever node is leader when the phase begins.
    leader: Option<String>,
    length: Length,
    /// Faults that are injected and healed repeatedly, each at its own intervals.
    mix: Vec<usize>,
    /// A list of faults from which the seed picks some to run like those in `mix`.
    swarm: Option<Swarm>,
    steps: Vec<Step>,
}

/// Faults at given times.
struct Step {
    /// The offset from the start of the phase. If the step waits for an event, only events from then on count.
    at: Duration,
    /// How long the faults last after injection; `None` means until the phase ends.
    lasts: Option<Duration>,
    /// The minimum duration of the injection. In a replay, this is how long it took in the original run.
    took: Duration,
    /// The repeat interval, which is a minimum if the step waits for an event; `None` means no repetition.
    every: Option<Duration>,
    /// The maximum number of injections.
    times: Option<u32>,
    faults: Vec<usize>,
    /// How many of the faults are injected each time.
    pick: usize,
    /// The choice of nodes that the faults share.
    nodes: Option<Place>,
    /// The index of the event that the step waits for, if any.
    when: Option<usize>,
    /// The time from the step's event to its injection.
    delay: Duration,
    /// How long the system call at the step's crash point stays held after the faults are in force.
    hold: Duration,
}

impl Step {
    /// A fault from the beginning of its phase to the end.
    fn to_the_end(fault: usize) -> Step {
        Step {
            at: Duration::ZERO,
            lasts: None,
            took: Duration::ZERO,
            every: None,
            times: None,
            faults: vec![fault],
            pick: 1,
            nodes: None,
            when: None,
            delay: Duration::ZERO,
            hold: Duration::ZERO,
        }
    }
}

/// The nemeses and generators that a run needs to execute a schedule. Both generators use only the nemesis thread.
pub struct Composition {
    /// The nemeses, for [`Chaos`](crate::Chaos).
    pub nemeses: Vec<Box<dyn Nemesis>>,
    /// Generates the schedule's operations in the main phase.
    pub generator: Box<dyn Generator>,
    /// Heals one kind after the other, before the final phase.
    pub final_generator: Box<dyn Generator>,
}

/// The context of the error with which [`Schedule::probe`] rejects a fault.
#[derive(Debug)]
pub struct CannotRun {
    /// The kind of the fault.
    pub kind: String,
    spec: FaultSpec,
}

impl fmt::Display for CannotRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the nemesis {} cannot run here", self.spec)
    }
}

impl Schedule {
    /// Parses a list such as `partition:halves,kill,pause:one`. `known` holds the nemeses of
    /// [`BUILT_IN`](crate::registry::BUILT_IN) and any custom ones. Each fault is injected and healed indefinitely, at
    /// random intervals. `none` means no fault, and `swarm` a subset of all faults that the seed chooses.
    ///
    /// # Errors
    /// Fails if a name or a parameter is unknown (the error lists the valid ones), or if the cluster is too small.
    pub fn of_list(text: &str, setting: &Setting, known: &[Entry]) -> Result<Schedule> {
        if text != "swarm" {
            return Schedule::of_faults(&FaultSpec::list(text), setting, known);
        }
        let mut builder = Builder::new(setting, known);
        let swarm = Some(Swarm::new(builder.all(setting.interval), true));
        Ok(builder.finish(vec![Phase { swarm, ..Phase::default() }], Some(1)))
    }

    /// Like [`of_list`](Schedule::of_list), for the items of a list.
    pub fn of_faults(items: &[FaultSpec], setting: &Setting, known: &[Entry]) -> Result<Schedule> {
        let mut builder = Builder::new(setting, known);
        let mut faults: Vec<usize> = Vec::new();
        for item in items {
            if item.is("swarm") {
                bail!(
                    "swarm cannot be combined in a list: use a schedule file (swarm = \"all\", mix = [\"kill\"])"
                );
            }
            let Some(fault) = builder.fault(item, None, setting.interval)? else { continue };
            if builder.is_repeated(fault, &faults) {
                bail!("{} is given twice", builder.kind(fault));
            }
            faults.push(fault);
        }
        let (lasting, mix): (Vec<usize>, Vec<usize>) =
            faults.into_iter().partition(|&fault| builder.lasts(fault));
        let steps = lasting.into_iter().map(Step::to_the_end).collect();
        let phase = Phase { mix, steps, ..Phase::default() };
        Ok(builder.finish(vec![phase], Some(1)))
    }

    /// The text of the schedule file that `-n swarm` stands for in a run with this seed: few kinds of fault, a
    /// partition or a crash always among them, and sometimes a sequence of faults. Some sequences wait for an event,
    /// which may be a log line that contains one of `log_events`.
    pub fn drawn(seed: u64, setting: &Setting, known: &[Entry], log_events: &[&str]) -> String {
        ScheduleSpec::drawn(seed, setting, known, log_events).to_string()
    }

    /// Checks that the target has what the faults need, before a cluster is started. A fault that the schedule may skip
    /// is only checked for mistakes.
    ///
    /// # Errors
    /// The first fault that the target cannot have.
    pub fn check(&self, target: &dyn Target) -> Result<()> {
        for (fault, nemesis) in self.nemeses.iter().enumerate() {
            match nemesis.check(target) {
                Err(error) if error.is::<Unavailable>() && !self.plot.is_named(fault) => {}
                checked => checked?,
            }
        }
        Ok(())
    }

    /// The kinds of fault in a run with this seed. The seed may leave out some faults of a `swarm` list.
    pub fn kinds(&self, seed: u64) -> Vec<String> {
        self.effects(seed).into_iter().map(|(kind, _)| kind).collect()
    }

    /// The [kinds](Schedule::kinds) of fault in a run with this seed, each with its effects.
    pub fn effects(&self, seed: u64) -> Vec<(String, Effects)> {
        let used = self.plot.used(seed).into_iter().map(|kind| &self.plot.kinds[kind]);
        used.map(|kind| (kind.name.clone(), kind.effects)).collect()
    }

    /// Whether a fault that the schedule requires is aimed at the `primaries`, so that the target must report them.
    pub fn aims_at_primaries(&self) -> bool {
        let shared = self.plot.phases.iter().flat_map(|phase| &phase.steps).flat_map(|step| &step.nodes);
        let mut shared = shared.cloned().map(Injection::of_nodes);
        let mut named = (0..self.plot.faults.len()).filter(|&fault| self.plot.is_named(fault));
        !self.plot.skips && shared.any(|nodes| nodes.names_primaries())
            || named.any(|fault| self.plot.faults[fault].spec.injection().names_primaries())
    }

    /// Whether a phase has an alias for the leader, or a step waits for a new leader.
    pub fn follows_leader(&self) -> bool {
        self.plot.phases.iter().any(|phase| phase.leader.is_some()) || self.plot.triggers.needs_leaders()
    }

    /// The kinds of node faults that must be prepared on the nodes before the target starts.
    pub fn preparations(&self, seed: u64) -> Vec<String> {
        let used = self.plot.used(seed).into_iter();
        let mut needs: BTreeSet<&str> =
            used.flat_map(|kind| self.plot.kinds[kind].prepare.iter().copied()).collect();
        needs.extend(self.prepares_disks.then_some(DISK));
        needs.into_iter().chain(self.recording().map(Recording::name)).map(str::to_owned).collect()
    }

    /// Has the nodes prepared for disk faults.
    pub fn prepare_disks(&mut self) {
        self.prepares_disks = true;
    }

    /// Whether the nodes of a run with this seed are prepared for disk faults.
    pub fn has_disks(&self, seed: u64) -> bool {
        self.preparations(seed).iter().any(|kind| kind == DISK)
    }

    /// Makes a run record crash points, as `points = true` in a file does.
    pub fn record_points(&mut self) {
        self.points = Some(Recording::All);
    }

    /// Makes a run record the crash points for which its nodes were prepared.
    pub fn record_prepared(&mut self, prepared: &[String]) {
        self.points = Recording::among(prepared);
    }

    /// The crash points that a run records, if any.
    pub fn recording(&self) -> Option<Recording> {
        self.points.max(self.plot.triggers.recording())
    }

    /// The key `once-per-action` of its file.
    pub fn is_once_per_action(&self) -> bool {
        self.plot.once_per_action
    }

    /// Checks that each fault of a run with this seed is available here. An unavailable fault is left out if only
    /// swarms name it or the schedule allows skipping, unless it is the last fault. Returns one remark per fault that
    /// was left out.
    ///
    /// # Errors
    /// [`Unavailable`] for the first unavailable fault that cannot be left out.
    pub async fn probe(&mut self, seed: u64, on: &Scene<'_>) -> Result<Vec<Remark>> {
        let mut left_out = Vec::new();
        let mut available: Vec<FaultSpec> = Vec::new();
        for fault in self.plot.used_faults(seed) {
            let Fault { spec, source, .. } = &self.plot.faults[fault];
            let spec = match source {
                Source::Remainder => FaultSpec::new(spec.kind(), ""),
                _ => spec.clone(),
            };
            if available.contains(&spec) {
                continue;
            }
            let nemesis = &mut self.nemeses[fault];
            let probed = async {
                nemesis.check(on.target)?;
                nemesis.probe(on).await
            };
            let Err(error) = probed.await else {
                available.push(spec);
                continue;
            };
            let kind = self.plot.kind_of(fault).name.clone();
            let error = error.context(CannotRun { kind, spec });
            // `get_mut` fails while a `Player` shares the plot, and then no fault can be left out.
            let plot = Arc::get_mut(&mut self.plot).filter(|plot| !plot.is_named(fault));
            match plot {
                Some(plot) if error.is::<Unavailable>() && plot.used_faults(seed).len() > 1 => {
                    plot.leave_out(fault);
                    left_out.push(Remark::FaultLeftOut { why: format!("{error:#}") });
                }
                _ => return Err(error),
            }
        }
        left_out.dedup();
        Ok(left_out)
    }

    /// The events that the steps wait for. If there are any, the run must detect and report them.
    pub fn triggers(&self) -> Triggers {
        self.plot.triggers.clone()
    }

    /// The length of the schedule, if it is known in advance.
    pub fn length(&self) -> Option<Duration> {
        let mut round = Duration::ZERO;
        for phase in &self.plot.phases {
            let Length::For(length) = phase.length else { return None };
            round = round.saturating_add(length);
        }
        Some(round.saturating_mul(self.plot.rounds?))
    }

    /// Predicts the operations of a run with this seed and time limit.
    pub fn forecast(&self, seed: u64, limit: Duration) -> Forecast {
        let never = self.plot.never(seed, limit);
        Forecast::of(Player::foreseeing(self.plot.clone(), seed), limit, never)
    }

    /// Builds the nemeses and the generators for a run with this seed.
    pub fn compose(self, seed: u64) -> Composition {
        let used = self.plot.used(seed);
        let heal: Vec<Op> =
            used.iter().map(|&kind| Op::new(self.plot.kinds[kind].ops.heal.clone())).collect();
        let mut nemeses: BTreeMap<usize, Box<dyn Nemesis>> = BTreeMap::new();
        let faults = self.plot.used_faults(seed);
        // Pick a nemesis that has been probed, because injecting relies on the probe's results.
        for (fault, nemesis) in self.nemeses.into_iter().enumerate().filter(|(at, _)| faults.contains(at)) {
            nemeses.entry(self.plot.faults[fault].kind).or_insert(nemesis);
        }
        Composition {
            nemeses: nemeses.into_values().collect(),
            generator: Box::new(nemesis(Player::new(self.plot, seed))),
            final_generator: Box::new(nemesis(ops(heal))),
        }
    }
}

impl ScheduleData {
    fn kind_of(&self, fault: usize) -> &Kind {
        &self.kinds[self.faults[fault].kind]
    }

    /// Whether a fault is required: it appears outside of swarms, and the schedule does not skip unavailable faults.
    fn is_named(&self, fault: usize) -> bool {
        if self.skips {
            return false;
        }
        self.phases.iter().any(|phase| {
            phase.mix.contains(&fault) || phase.steps.iter().any(|step| step.faults.contains(&fault))
        })
    }

    /// Leaves a fault out.
    fn leave_out(&mut self, fault: usize) {
        for phase in &mut self.phases {
            phase.mix.retain(|&of| of != fault);
            for step in &mut phase.steps {
                step.faults.retain(|&of| of != fault);
                step.pick = step.pick.min(step.faults.len());
            }
            phase.steps.retain(|step| !step.faults.is_empty());
        }
        for swarm in self.phases.iter_mut().filter_map(|phase| phase.swarm.as_mut()) {
            swarm.cannot.extend(swarm.of.iter().filter(|&&of| of == fault));
        }
    }

    /// The kinds of fault that a run with this seed may inject, in the order in which they are healed.
    fn used(&self, seed: u64) -> BTreeSet<usize> {
        self.used_faults(seed).into_iter().map(|fault| self.faults[fault].kind).collect()
    }

    /// The faults that a run with this seed may inject.
    fn used_faults(&self, seed: u64) -> BTreeSet<usize> {
        let mut faults: BTreeSet<usize> = BTreeSet::new();
        for phase in &self.phases {
            faults.extend(&phase.mix);
            faults.extend(phase.steps.iter().flat_map(|step| &step.faults));
            match &phase.swarm {
                Some(swarm) if swarm.once => {
                    faults.extend(swarm.draw(&self.faults, seed, 0, 0).iter().map(|(fault, _)| fault));
                }
                swarm => faults.extend(swarm.iter().flat_map(|swarm| swarm.able())),
            }
        }
        faults
    }
}

#[cfg(test)]
mod tests;
