//! A schedule as a value. Generators build it, the reducer edits it, and only this module reads and writes its TOML.
//!
//! The value does not depend on a cluster. Its faults, nodes and times are checked when it becomes a
//! [`Schedule`](super::Schedule).

mod edit;
mod parse;
mod print;
mod tables;
#[cfg(test)]
mod tests;

use std::time::Duration;

use squall_targets::agent::points::Recording;

pub use self::edit::Mention;
pub(super) use self::parse::{Mistake, Position};
use super::trigger::Trigger;
use crate::injection::Place;
use crate::spec::FaultSpec;

/// The contents of a schedule file: see `harness/docs/reference/SCHEDULE-FILE.md`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScheduleSpec {
    /// Whether faults that are unavailable are skipped.
    pub skips_unavailable: bool,
    /// The crash points that a run records even if no step waits for one.
    pub points: Option<Recording>,
    /// Whether faults at calls pass over the calls of an action that has had one.
    pub once_per_action: bool,
    /// How often the phases are run.
    pub repeat: Repeat,
    /// The faults outside of any phase. Beside phases it has only the default interval and the swarm that they share.
    pub top: Injections,
    /// The phases, in order.
    pub phases: Vec<PhaseSpec>,
}

/// How often the phases of a schedule are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeat {
    /// This many times.
    Times(u32),
    /// Until the run ends.
    Forever,
}

impl Default for Repeat {
    fn default() -> Repeat {
        Repeat::Times(1)
    }
}

/// A section of a schedule. All its faults are healed when it ends.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PhaseSpec {
    /// Its name in the history and the report.
    pub name: Option<String>,
    /// The node name that is an alias for whichever node leads when the phase begins.
    pub leader: Option<String>,
    /// How long it lasts.
    pub length: Length,
    /// Its faults.
    pub injections: Injections,
}

/// How long a phase lasts.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Length {
    /// To the end of the run.
    #[default]
    Endless,
    /// For a fixed time.
    For(Duration),
    /// Until every node answers again.
    Recovered {
        /// The longest wait.
        within: Duration,
        /// Whether the cluster must also have settled and accepted a write.
        settled: bool,
    },
}

/// The faults of a phase, or of a schedule without phases.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Injections {
    /// The mean interval of `mix` and `swarm`.
    pub interval: Option<Duration>,
    /// Faults that are injected and healed at random.
    pub mix: Vec<FaultSpec>,
    /// Faults of which the seed picks some to run like those of `mix`. `all` stands for every kind.
    pub swarm: Vec<FaultSpec>,
    /// Whether a phase runs the swarm of the schedule's top level in place of its own.
    pub shares_swarm: bool,
    /// Faults at given times or events.
    pub steps: Vec<StepSpec>,
}

/// Faults that begin together.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StepSpec {
    /// The offset from the start of the phase.
    pub at: Duration,
    /// The event that the step waits for.
    pub when: Option<Trigger>,
    /// The time from the event to the injection.
    pub delay: Duration,
    /// Empty if the step only holds a call.
    pub faults: Vec<FaultSpec>,
    /// How many of the faults are injected each time; `None` means all.
    pub pick: Option<u32>,
    /// The choice of nodes that the faults share.
    pub nodes: Option<Place>,
    /// `None` means until the phase ends.
    pub lasts: Option<Duration>,
    /// How long the call at the step's crash point is held.
    pub hold: Option<Duration>,
    /// The interval at which the step repeats.
    pub every: Option<Duration>,
    /// The most repetitions.
    pub times: Option<u32>,
}

impl ScheduleSpec {
    /// A schedule that runs these phases once, and skips the faults that are unavailable.
    pub fn of_phases(phases: Vec<PhaseSpec>) -> ScheduleSpec {
        ScheduleSpec { skips_unavailable: true, phases, ..ScheduleSpec::default() }
    }

    /// Like `of_phases`, for rounds that repeat until the run ends. A `recovery` of this length follows each round.
    pub fn of_rounds(rounds: Vec<PhaseSpec>, recovery: Length) -> ScheduleSpec {
        let wait = PhaseSpec { name: Some("recovery".to_owned()), length: recovery, ..PhaseSpec::default() };
        let phases = rounds.into_iter().flat_map(|round| [round, wait.clone()]).collect();
        ScheduleSpec { repeat: Repeat::Forever, ..ScheduleSpec::of_phases(phases) }
    }

    /// The faults that the schedule names, once for each mention.
    pub fn faults(&self) -> impl Iterator<Item = &FaultSpec> {
        self.phases.iter().flat_map(|phase| phase.injections.faults()).chain(self.top.faults())
    }
}

impl PhaseSpec {
    /// A phase of steps. With `follows_leader`, `n1` stands for the node that leads when the phase begins.
    pub fn round(name: &str, length: Length, follows_leader: bool, steps: Vec<StepSpec>) -> PhaseSpec {
        PhaseSpec {
            name: Some(name.to_owned()),
            leader: follows_leader.then(|| "n1".to_owned()),
            length,
            injections: Injections { steps, ..Injections::default() },
        }
    }

    /// Whether the phase only waits for the cluster to recover.
    pub(super) fn is_recovery(&self) -> bool {
        matches!(self.length, Length::Recovered { .. })
    }
}

impl Injections {
    /// The faults, once for each mention.
    pub fn faults(&self) -> impl Iterator<Item = &FaultSpec> {
        self.steps.iter().flat_map(|step| &step.faults).chain(&self.mix).chain(&self.swarm)
    }

    fn is_empty(&self) -> bool {
        self.steps.is_empty() && self.mix.is_empty() && self.swarm.is_empty() && !self.shares_swarm
    }
}
