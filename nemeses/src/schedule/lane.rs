//! A sequence of faults within a phase, drawn from its own random stream.

use std::sync::Arc;
use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;

use super::fault::Occasion;
use super::trigger::Seen;
use super::{ScheduleData, Step};
use crate::injection::Place;
use crate::nodes::Exchange;
use crate::runner::values::InjectValue;

/// One sequence of operations within a phase. Values are drawn lazily from the lane's own random stream, so they depend
/// only on the seed.
pub(super) enum Lane {
    /// A fault that is injected and healed repeatedly.
    Mix(Mix),
    /// A step of the schedule: faults at given times, or after an event.
    Step(Stepping),
}

/// The next operation of a lane.
#[derive(Debug, PartialEq)]
pub(super) enum Act {
    /// Injects a fault with this value.
    Inject(usize, InjectValue),
    /// Injects faults at the same moment.
    Together {
        /// The shared nodes, if any. In that case the values in `faults` are only the settings.
        nodes: Option<Place>,
        faults: Vec<(usize, InjectValue)>,
        /// The event that triggered the faults, if they share nodes.
        after: Option<String>,
    },
    /// Heals these faults of the lane.
    Heal(Vec<usize>),
}

/// Alternates between injecting and healing. Every interval, including the first, is 0.5 to 1.5 times the mean. It
/// starts when the previous operation completes, so both the faults and the gaps between them always last a while.
pub(super) struct Mix {
    fault: usize,
    interval_ns: u64,
    due_ns: u64,
    healthy: bool,
    rng: ChaCha8Rng,
}

pub(super) struct Stepping {
    /// The index of the step in its phase.
    step: usize,
    due_ns: u64,
    /// The time at which the last injection was due.
    began_ns: u64,
    /// The number of injections so far.
    injections: u32,
    /// The step's faults that are in force.
    open: Vec<usize>,
    /// The time from which the awaited event triggers the step. `None` if the step is not waiting.
    waits_ns: Option<u64>,
    /// The event that triggered the step.
    seen: Option<Arc<Seen>>,
    rng: ChaCha8Rng,
}

impl Lane {
    pub(super) fn mix(fault: usize, interval: Duration, mut rng: ChaCha8Rng) -> Lane {
        let interval_ns = nanos(interval);
        let due_ns = pause(interval_ns, &mut rng);
        Lane::Mix(Mix { fault, interval_ns, due_ns, healthy: true, rng })
    }

    /// The lane of the step with this index.
    pub(super) fn step(index: usize, step: &Step, rng: ChaCha8Rng) -> Lane {
        let at_ns = nanos(step.at);
        let waits_ns = step.when.is_some().then_some(at_ns);
        let due_ns = if waits_ns.is_some() { u64::MAX } else { at_ns };
        Lane::Step(Stepping {
            step: index,
            due_ns,
            began_ns: due_ns,
            injections: 0,
            open: Vec::new(),
            waits_ns,
            seen: None,
            rng,
        })
    }

    /// The time of the next operation, from the start of the phase. `u64::MAX` means never, or unknown until the
    /// previous operation completes.
    pub(super) fn due_ns(&self) -> u64 {
        match self {
            Lane::Mix(mix) => mix.due_ns,
            Lane::Step(step) => step.due_ns,
        }
    }

    /// The time from which a step waits for its event, from the start of the phase.
    pub(super) fn waits_ns(&self) -> Option<u64> {
        if let Lane::Step(step) = self { step.waits_ns } else { None }
    }

    /// Records that the previous operation completed, which may determine the time of the next one.
    pub(super) fn completed(&mut self, now_ns: u64, steps: &[Step]) {
        match self {
            Lane::Mix(mix) => mix.due_ns = now_ns.saturating_add(pause(mix.interval_ns, &mut mix.rng)),
            Lane::Step(stepping) => stepping.completed(now_ns, &steps[stepping.step]),
        }
    }

    /// Returns the operation that is due, and advances the lane. `exchange` swaps the leader with its alias.
    pub(super) fn act(&mut self, plot: &ScheduleData, steps: &[Step], exchange: Option<&Exchange>) -> Act {
        match self {
            Lane::Mix(mix) => mix.act(plot, exchange),
            Lane::Step(stepping) => stepping.act(plot, &steps[stepping.step], exchange),
        }
    }
}

impl Mix {
    pub(super) fn fault(&self) -> usize {
        self.fault
    }

    /// The mean interval.
    pub(super) fn interval(&self) -> Duration {
        Duration::from_nanos(self.interval_ns)
    }

    fn act(&mut self, plot: &ScheduleData, exchange: Option<&Exchange>) -> Act {
        let occasion = Occasion { seen: None, exchange, names: &plot.names };
        let act = match self.healthy {
            true => Act::Inject(self.fault, plot.faults[self.fault].value(occasion, &mut self.rng)),
            false => Act::Heal(vec![self.fault]),
        };
        self.healthy = !self.healthy;
        self.due_ns = u64::MAX;
        act
    }
}

impl Stepping {
    /// The index of the step in its phase.
    pub(super) fn place(&self) -> usize {
        self.step
    }

    /// Whether the step is waiting for its event at `at_ns`, measured from the start of its phase.
    pub(super) fn waits_at(&self, at_ns: u64) -> bool {
        self.waits_ns.is_some_and(|from_ns| from_ns <= at_ns)
    }

    /// The event that triggered the step, while the step's faults are in force.
    pub(super) fn cause(&self) -> Option<&Seen> {
        if self.open.is_empty() { None } else { self.seen.as_deref() }
    }

    /// Cancels an injection that missed its crash point (the call was no longer held), and waits for the event again.
    pub(super) fn missed(&mut self) -> Act {
        self.injections -= 1;
        self.waits_ns = Some(0);
        Act::Heal(std::mem::take(&mut self.open))
    }

    /// Offers an event to the step, in a phase that began at `begun_ns`. Returns whether the event triggers it.
    pub(super) fn offer_event(&mut self, seen: Arc<Seen>, begun_ns: u64, step: &Step) -> bool {
        let Some(at_ns) = seen.time_ns.checked_sub(begun_ns) else { return false };
        if self.waits_ns.is_none_or(|from_ns| at_ns < from_ns) {
            return false;
        }
        self.due_ns = at_ns.saturating_add(nanos(step.delay));
        self.seen = Some(seen);
        self.waits_ns = None;
        true
    }

    fn completed(&mut self, now_ns: u64, step: &Step) {
        if !self.open.is_empty()
            && let Some(lasts) = step.lasts
        {
            let injected_ns = now_ns.max(self.began_ns.saturating_add(nanos(step.took)));
            self.due_ns = injected_ns.saturating_add(nanos(lasts));
        }
    }

    fn act(&mut self, plot: &ScheduleData, step: &Step, exchange: Option<&Exchange>) -> Act {
        if !self.open.is_empty() {
            let is_done = step.times.is_some_and(|times| self.injections >= times);
            let every = if is_done { None } else { step.every };
            let again_ns = every.map(|every| self.began_ns.saturating_add(nanos(every)));
            if step.when.is_some() {
                self.due_ns = u64::MAX;
                self.waits_ns = again_ns;
            } else {
                self.due_ns = again_ns.unwrap_or(u64::MAX);
            }
            return Act::Heal(std::mem::take(&mut self.open));
        }
        self.injections += 1;
        self.began_ns = self.due_ns;
        self.due_ns = u64::MAX;
        let picked = rand::seq::index::sample(&mut self.rng, step.faults.len(), step.pick);
        let mut picked: Vec<usize> = picked.into_iter().map(|at| step.faults[at]).collect();
        picked.sort_unstable();
        self.open.clone_from(&picked);
        let occasion = Occasion { seen: self.seen.as_deref(), exchange, names: &plot.names };
        let mut faults = Vec::new();
        if let Some(nodes) = &step.nodes
            && picked.len() > 1
        {
            for fault in picked {
                let settings = plot.faults[fault].spec.injection().settings().unwrap_or_default();
                faults.push((fault, InjectValue::New(settings.into())));
            }
            return Act::Together { nodes: Some(occasion.place(nodes)), faults, after: occasion.after() };
        }
        for fault in picked {
            faults.push((fault, plot.faults[fault].value(occasion, &mut self.rng)));
        }
        match faults.len() {
            1 => {
                let (fault, value) = faults.remove(0);
                Act::Inject(fault, value)
            }
            _ => Act::Together { nodes: None, faults, after: None },
        }
    }
}

fn pause(interval_ns: u64, rng: &mut ChaCha8Rng) -> u64 {
    rng.random_range(interval_ns / 2..=interval_ns.saturating_add(interval_ns / 2))
}

pub(super) fn nanos(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX / 4)
}
