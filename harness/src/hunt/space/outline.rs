//! The outline of a run: the part that a strategy decides.

use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{Load, ScheduleSpec, Symptom, Theme};
use squall_targets::agent::points::Recording;

use super::Space;
use super::cards::Card;
use super::pace::MODEST_RATE;
use super::script::{Script, Step, time};

/// The loads for runs whose faults need no particular load.
const LOADS: [Load; 5] = [Load::Light, Load::Busy, Load::Busy, Load::Crowd, Load::Impatient];

/// The minimum length of most runs.
pub(crate) const RUN_MIN: Duration = Duration::from_secs(4);

/// The faults of a run.
pub(crate) enum Faults {
    /// The faults that the flags name.
    Given,
    None,
    /// The schedule that `-n swarm` generates from the run's seed.
    Swarm(ScheduleSpec),
    Written(ScheduleSpec),
}

/// A run before its clients are chosen.
pub(crate) struct Outline {
    pub(crate) nodes: usize,
    /// The number of further nodes, which are no members at first.
    pub(crate) newcomers: usize,
    pub(crate) seed: u64,
    pub(crate) faults: Faults,
    pub(crate) cards: Vec<Card>,
    pub(crate) interval: Duration,
    pub(crate) time_limit: Duration,
    /// The client load; `None` means as many operations as the system can handle.
    pub(crate) load: Option<Load>,
    pub(crate) symptom: Option<Symptom>,
    /// Whether the run uses the target's default workload and options, so that it can measure the system.
    pub(crate) is_plain: bool,
    /// The workload, or `None` to choose one in turn.
    pub(crate) workload: Option<String>,
    /// The target's options, or `None` to choose them in turn.
    pub(crate) options: Option<Vec<String>>,
    pub(crate) measures: Option<Measurement>,
    /// Ignored in a plain run.
    pub(crate) additions: Additions,
    /// The most operations per second.
    pub(crate) rate_max: f64,
    /// Whether the run also has the actions of a test program that its seed would leave out.
    pub(crate) has_all_actions: bool,
    /// Whether the run may be one of several on a stack.
    pub(crate) shares_stack: bool,
}

/// A fact about the system that a run establishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measurement {
    /// The latency and the rate under full load.
    Speed,
    /// The calls between services.
    Survey,
    /// A survey that has waited for its rules for so long that a gentle one runs beside it.
    OverdueSurvey,
    /// The time of a failover.
    Failover,
    /// Whether the system works with one node.
    OneNode,
    /// Whether the clients and the system take large values.
    LargeValues,
}

/// The chances with which a run gets things beside its own faults, if the target has them.
#[derive(Clone, Copy)]
pub(crate) struct Additions {
    /// Upgrades of one node after another. `None` if the run must not have any.
    pub(crate) upgrade: Option<f64>,
    /// Maintenance operations, which trigger most of a server's rarely used code.
    pub(crate) maintenance: f64,
    /// Whether those come back to back.
    pub(crate) maintains_continuously: bool,
    /// Pauses of threads, in a deterministic hunt.
    pub(crate) pauses: f64,
}

impl Additions {
    pub(crate) const USUAL: Additions =
        Additions { upgrade: Some(0.5), maintenance: 0.5, maintains_continuously: false, pauses: 0.25 };
}

impl Outline {
    /// A run without faults that lasts for several failovers.
    pub(crate) fn new(space: &Space<'_>, nodes: usize, rng: &mut ChaCha8Rng) -> Outline {
        let (interval, intervals) = match space.is_given("interval") {
            true => (space.base.interval, rng.random_range(5..=7)),
            false => {
                let usual = if nodes > 1 {
                    space.calibration.interval()
                } else {
                    Duration::from_secs_f64(space.calibration.pace())
                };
                let interval =
                    Duration::from_millis((usual.as_millis() as f64 * rng.random_range(0.8..1.25)) as u64);
                (
                    interval,
                    if usual.as_secs() < 3 { rng.random_range(5..=7) } else { rng.random_range(3..=4) },
                )
            }
        };
        Outline {
            nodes,
            newcomers: 0,
            seed: space.seed(Theme::of(rng.random()), rng),
            faults: Faults::None,
            cards: Vec::new(),
            interval,
            time_limit: interval.saturating_mul(intervals).max(RUN_MIN),
            load: LOADS.choose(rng).copied(),
            symptom: None,
            is_plain: false,
            workload: None,
            options: None,
            measures: None,
            additions: Additions::USUAL,
            rate_max: f64::INFINITY,
            has_all_actions: false,
            shares_stack: false,
        }
    }

    /// Makes this a run that records its calls, and has these steps.
    pub(crate) fn at_calls(self, steps: Vec<Step>, length: Duration, once_per_action: bool) -> Outline {
        let script =
            Script { name: "calls".to_owned(), steps, points: Some(Recording::Calls), ..Script::default() };
        Outline {
            faults: Faults::Written(ScheduleSpec { once_per_action, ..script.schedule() }),
            time_limit: length.max(RUN_MIN),
            is_plain: true,
            load: Some(Load::Light),
            rate_max: MODEST_RATE,
            has_all_actions: true,
            shares_stack: true,
            ..self
        }
    }

    /// Adds a fault that comes and goes at this mean interval throughout the run.
    pub(crate) fn mix_in(&mut self, fault: &str, interval: Duration) {
        let mut schedule = match std::mem::replace(&mut self.faults, Faults::None) {
            Faults::Swarm(schedule) | Faults::Written(schedule) => schedule,
            Faults::Given | Faults::None => ScheduleSpec::default(),
        };
        schedule.mix_in(&fault.into(), time(interval.as_secs_f64()));
        self.faults = Faults::Written(schedule);
    }
}
