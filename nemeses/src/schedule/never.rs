//! Finds the parts of a schedule that a run is too short for.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::lane::Lane;
use super::{Length, ScheduleData, Step};

/// A part of a schedule that never happens.
struct Missed {
    what: String,
    /// The time at which it would have happened.
    at: Duration,
    over: Over,
}

/// Whether the run or the phase ends first, and when.
#[derive(Clone, Copy)]
enum Over {
    Run(Duration),
    Phase(Duration),
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Round to milliseconds: drawn times are more precise than is useful to show.
        let at = humantime::format_duration(Duration::from_millis(self.at.as_millis() as u64));
        write!(f, "{} at {at}: ", self.what)?;
        match self.over {
            Over::Run(limit) => write!(f, "the run is over after {}", humantime::format_duration(limit)),
            Over::Phase(end) => write!(f, "its phase is over at {}", humantime::format_duration(end)),
        }
    }
}

/// The recurring faults, by phase and fault index: why each has not been injected yet, or `None` if it has.
type Mixed = BTreeMap<(usize, usize), Option<Missed>>;

/// A phase that begins in a run.
struct Begun {
    round: u32,
    /// The index of the phase.
    phase: usize,
    at: Duration,
    /// The end time. `over` says whether the phase or the run ends then.
    end: Duration,
    over: Over,
}

impl ScheduleData {
    /// Describes, in one sentence each, the phases, steps and recurring faults that never happen because a run with
    /// this seed, or a phase, is too short. Assumes that waits for recovery take no time.
    pub(super) fn never(&self, seed: u64, limit: Duration) -> Vec<String> {
        let mut never = Vec::new();
        let mut mixed = Mixed::new();
        let mut begin = Duration::ZERO;
        let late = |what: String, at: Duration| Missed { what, at, over: Over::Run(limit) };
        for round in 0..self.rounds.unwrap_or(u32::MAX) {
            if round > 0 && begin >= limit {
                let rounds = self.rounds.map(|rounds| format!("round {} of {rounds}", round + 1));
                never.extend(rounds.map(|what| late(what, begin)));
                break;
            }
            let mut missed = Vec::new();
            for (at, phase) in self.phases.iter().enumerate() {
                let end = begin.saturating_add(phase.length.known());
                let over = if end <= limit { Over::Phase(end) } else { Over::Run(limit) };
                if begin < limit {
                    let begun = Begun { round, phase: at, at: begin, end: end.min(limit), over };
                    missed.extend(phase.steps.iter().filter_map(|step| self.misses(step, &begun)));
                    self.mix(seed, &begun, &mut mixed);
                } else {
                    let name = phase.name.clone().unwrap_or_else(|| (at + 1).to_string());
                    missed.push(late(format!("phase {name}"), begin));
                }
                begin = end;
            }
            if round > 0 {
                // Steps that a phase is too short for were already reported for the first round.
                missed.retain(|missed| matches!(missed.over, Over::Run(_)) && self.rounds.is_some());
                missed.iter_mut().for_each(|missed| missed.what += &format!(" in round {}", round + 1));
            }
            never.append(&mut missed);
            if self.rounds.is_none() && mixed.values().all(Option::is_none) {
                break;
            }
        }
        never.extend(mixed.into_values().flatten());
        never.iter().map(Missed::to_string).collect()
    }

    /// The first injection of a step that falls after the end of this phase. Repetitions count only if the step has a
    /// fixed number of them and waits for no event.
    fn misses(&self, step: &Step, begun: &Begun) -> Option<Missed> {
        let faults: Vec<String> =
            step.faults.iter().map(|&fault| self.faults[fault].spec.to_string()).collect();
        let what = faults.join(", ");
        let first = begun.at.saturating_add(step.at);
        let over = begun.over;
        let Some(left) = begun.end.checked_sub(first).filter(|left| !left.is_zero()) else {
            return Some(Missed { what, at: first, over });
        };
        let (every, times) = step.every.zip(step.times).filter(|_| step.when.is_none())?;
        let come = u32::try_from(left.as_nanos().div_ceil(every.as_nanos())).unwrap_or(u32::MAX);
        let at = first.saturating_add(every.saturating_mul(come));
        (come < times).then(|| Missed { what: format!("{what} ({} of {times})", come + 1), at, over })
    }

    /// Records which of the recurring faults are injected in this phase.
    fn mix(&self, seed: u64, begun: &Begun, mixed: &mut Mixed) {
        let Begun { round, phase, .. } = *begun;
        let swarm = self.phases[phase].swarm.as_ref();
        let drawn = swarm.map(|swarm| swarm.draw(&self.faults, seed, round, phase)).unwrap_or_default();
        for lane in self.lanes(seed, round, phase, &drawn) {
            let at = begun.at.saturating_add(Duration::from_nanos(lane.due_ns()));
            let Lane::Mix(mix) = lane else { continue };
            let key = (phase, mix.fault());
            if at < begun.end {
                mixed.insert(key, None);
                continue;
            }
            mixed.entry(key).or_insert_with(|| {
                let interval = Duration::from_millis(mix.interval().as_millis() as u64);
                let interval = humantime::format_duration(interval);
                let what = format!("{} (interval {interval})", self.faults[mix.fault()].spec);
                Some(Missed { what, at, over: begun.over })
            });
        }
    }
}

impl Length {
    /// The length, as far as it is known in advance.
    fn known(self) -> Duration {
        match self {
            Length::Endless => Duration::MAX,
            Length::For(length) => length,
            Length::Recovered { .. } => Duration::ZERO,
        }
    }
}
