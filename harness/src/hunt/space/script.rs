//! Rounds of faults while their times are being drawn, in seconds. A schedule has them in whole milliseconds.

use std::time::Duration;

use squall_nemeses::{FaultSpec, Length, PhaseSpec, ScheduleSpec, StepSpec, Trigger};
use squall_targets::agent::points::Recording;

/// The usual time from the end of a round until the cluster has settled, in intervals.
pub(crate) const SETTLING: f64 = 0.5;

/// The most different rounds that are drawn for a run. A longer run repeats them.
const ROUNDS_MAX: usize = 8;

/// Whether `room` seconds leave time for another round like those that have `used` a part of them.
pub(crate) fn has_room(used: f64, rounds: usize, room: f64) -> bool {
    rounds < ROUNDS_MAX && used + used / rounds.max(1) as f64 <= room
}

/// Whether a fault may be injected into the cluster of a run.
pub(crate) type Allowed<'a> = &'a dyn Fn(&FaultSpec) -> bool;

/// The name of a round with these faults.
pub(crate) fn name_of<'a>(faults: impl IntoIterator<Item = &'a FaultSpec>) -> String {
    faults.into_iter().map(FaultSpec::to_string).collect::<Vec<_>>().join(", ")
}

/// Faults that start together in a round. Times are in seconds.
#[derive(Clone, Default)]
pub(crate) struct Step {
    pub(crate) at: f64,
    /// `None` means until the end of the round.
    pub(crate) lasts: Option<f64>,
    /// The event that the step waits for.
    pub(crate) when: Option<Trigger>,
    /// The time from that event to the faults.
    pub(crate) delay: f64,
    /// How long the call at a crash point is held.
    pub(crate) hold: Option<f64>,
    /// The interval at which the step repeats, and how often it comes at most.
    pub(crate) repeats: Option<(f64, u32)>,
    pub(crate) faults: Vec<FaultSpec>,
}

impl Step {
    pub(crate) fn new(at: f64, lasts: f64, fault: FaultSpec) -> Step {
        Step { at, lasts: Some(lasts), faults: vec![fault], ..Step::default() }
    }

    pub(crate) fn end(&self) -> f64 {
        self.at + self.lasts.unwrap_or(0.0)
    }

    fn spec(&self) -> StepSpec {
        let (every, times) = self.repeats.unzip();
        StepSpec {
            at: time(self.at),
            when: self.when.clone(),
            delay: if self.delay > 0.0 { time(self.delay) } else { Duration::ZERO },
            faults: self.faults.clone(),
            lasts: self.lasts.map(time),
            hold: self.hold.map(time),
            every: every.map(time),
            times,
            ..StepSpec::default()
        }
    }
}

/// A time of a schedule.
pub(crate) fn time(seconds: f64) -> Duration {
    Duration::from_millis((seconds * 1e3).ceil().max(1.0) as u64)
}

/// A round of steps.
#[derive(Clone, Default)]
pub(crate) struct Script {
    /// The name of the round in the history and the report.
    pub(crate) name: String,
    pub(crate) steps: Vec<Step>,
    /// The length of a round; `None` is one round that lasts for the whole run.
    pub(crate) length: Option<f64>,
    /// The longest wait for recovery between two rounds.
    pub(crate) recovery: f64,
    /// Whether `n1` stands for the node that leads when a round begins.
    pub(crate) follows_leader: bool,
    /// The crash points that the run records.
    pub(crate) points: Option<Recording>,
}

impl Script {
    /// The round as a phase of a schedule.
    pub(crate) fn round(&self) -> PhaseSpec {
        let length = self.length.map(time).map_or(Length::Endless, Length::For);
        PhaseSpec::round(&self.name, length, self.follows_leader, self.steps.iter().map(Step::spec).collect())
    }

    pub(crate) fn schedule(&self) -> ScheduleSpec {
        let schedule = match self.length {
            Some(_) => recovering(vec![self.round()], self.recovery),
            None => ScheduleSpec::of_phases(vec![self.round()]),
        };
        ScheduleSpec { points: self.points, ..schedule }
    }
}

/// A schedule that repeats these rounds. After each it waits at most `within` seconds until all nodes answer.
pub(crate) fn recovering(rounds: Vec<PhaseSpec>, within: f64) -> ScheduleSpec {
    ScheduleSpec::of_rounds(rounds, Length::Recovered { within: time(within), settled: false })
}

/// Like `recovering`, but the cluster must also have settled.
pub(crate) fn settling(rounds: Vec<PhaseSpec>, within: f64) -> ScheduleSpec {
    ScheduleSpec::of_rounds(rounds, Length::Recovered { within: time(within), settled: true })
}
