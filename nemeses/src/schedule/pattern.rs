//! Turns a scenario (an ordered pattern of faults) into a schedule. Times and faults vary with the seed.

use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_history::node_names::numbered;

use super::load::{Load, Symptom};
use super::spec::{Length, PhaseSpec, ScheduleSpec, StepSpec};
use super::trigger::Trigger;
use crate::entry::{Entry, Setting};
use crate::spec::FaultSpec;

/// A range of times, in multiples of the mean interval.
pub(super) type Span = (f64, f64);

/// The longest wait for recovery after a round, in mean intervals. Without the wait, the next round could free a stuck
/// node and hide the bug.
const RECOVERY: f64 = 5.0;

/// The time that a round allows for an awaited event, in mean intervals.
const EVENT: f64 = 0.7;

/// A scenario: an ordered pattern of faults.
pub(super) struct Pattern {
    /// The name of its phase in the history and the report.
    pub(super) name: &'static str,
    /// The minimum number of nodes.
    pub(super) nodes: usize,
    pub(super) load: Load,
    pub(super) symptom: Option<Symptom>,
    pub(super) beats: &'static [ScenarioStep],
}

/// One fault of a scenario.
pub(super) struct ScenarioStep {
    pub(super) from: From,
    /// The duration of the fault; `None` means until the round ends.
    pub(super) lasts: Option<Span>,
    /// Alternatives, of which one is injected. Faults joined by ` & ` are injected together. `n1` is the leader at the
    /// start of the round, and `rest` means all other nodes.
    pub(super) faults: &'static [&'static str],
    /// The repeat interval within the round, if the fault repeats.
    pub(super) again: Option<Span>,
}

/// When a fault is injected.
pub(super) enum From {
    /// This long after the previous fault was injected.
    Begin(Span),
    /// This long after the previous fault ends; a negative time means before it ends.
    End(Span),
    /// As soon as a new leader is elected.
    Elected,
    /// As soon as a node logs a rare event, once the previous fault has ended.
    Logged,
}

impl Pattern {
    /// A schedule that repeats the scenario. `None` if it does not suit the target or the cluster.
    pub(super) fn schedule(
        &self,
        setting: &Setting,
        rng: &mut ChaCha8Rng,
        known: &[Entry],
    ) -> Option<ScheduleSpec> {
        let round = self.round(setting, 1.0, &[], rng, known)?;
        let recovery = Length::Recovered { within: intervals(setting.interval, RECOVERY), settled: false };
        Some(ScheduleSpec::of_rounds(vec![round], recovery))
    }

    /// The phase of one round, in which packet delays are multiplied by `stretch`. `log_events` are parts of the
    /// lines that nodes log at rare events.
    pub(super) fn round(
        &self,
        setting: &Setting,
        stretch: f64,
        log_events: &[&str],
        rng: &mut ChaCha8Rng,
        known: &[Entry],
    ) -> Option<PhaseSpec> {
        let mut steps = Vec::new();
        let mut begin = 0.0;
        let mut end = 0.0;
        let mut last = 0.0_f64;
        for beat in self.beats {
            let faults = beat.able(setting, stretch, known).choose(rng)?.clone();
            let events = match beat.from {
                From::Begin(span) => {
                    begin += draw(span, rng);
                    vec![None]
                }
                From::End(span) => {
                    begin = f64::max(end + draw(span, rng), 0.0);
                    vec![None]
                }
                From::Elected if !setting.primaries => return None,
                From::Elected => vec![Some(Trigger::Leader)],
                From::Logged if log_events.is_empty() => return None,
                From::Logged => {
                    begin = end;
                    log_events.iter().map(|&line| Some(Trigger::Log(line.to_owned()))).collect()
                }
            };
            let lasts = beat.lasts.map(|span| draw(span, rng));
            let every = beat.again.map(|span| intervals(setting.interval, draw(span, rng)));
            let step = StepSpec {
                at: intervals(setting.interval, begin),
                faults,
                lasts: lasts.map(|lasts| intervals(setting.interval, lasts)),
                every,
                ..StepSpec::default()
            };
            steps.extend(events.into_iter().map(|when| StepSpec { when, ..step.clone() }));
            let wait = if matches!(beat.from, From::Elected | From::Logged) { EVENT } else { 0.0 };
            end = begin + wait + lasts.unwrap_or(0.0);
            last = last.max(end);
        }
        let length = Length::For(intervals(setting.interval, last + draw((0.2, 0.5), rng)));
        Some(PhaseSpec::round(self.name, length, setting.primaries, steps))
    }
}

impl ScenarioStep {
    /// The alternatives that suit the setting, each a list of faults.
    fn able(&self, setting: &Setting, stretch: f64, known: &[Entry]) -> Vec<Vec<FaultSpec>> {
        let mut able = Vec::new();
        for alternative in self.faults {
            let faults = alternative.split(" & ").map(|text| filled_in(text, setting.nodes, stretch));
            let faults: Vec<FaultSpec> = faults.collect();
            if faults.iter().all(|fault| fault.suits(setting, known)) {
                able.push(faults);
            }
        }
        able
    }
}

fn draw((least, most): Span, rng: &mut ChaCha8Rng) -> f64 {
    rng.random_range(least..=most)
}

/// The fault for a text of a scenario on this many nodes. Its packet delay, if it has one, is multiplied by `stretch`.
fn filled_in(text: &str, nodes: usize, stretch: f64) -> FaultSpec {
    let rest: Vec<String> = (1..nodes).map(numbered).collect();
    let rest = rest.join(if text.contains('{') { "," } else { "+" });
    let fault = FaultSpec::from(text.replace("rest>", &format!("{rest}>")).as_str());
    let Some(ms) = delay_ms(&fault) else { return fault };
    let delayed = FaultSpec::new(fault.kind(), format!("delay={}ms", (ms * stretch).ceil()));
    match fault.nodes() {
        Some(nodes) => delayed.on(nodes),
        None => delayed,
    }
}

/// The delay of a fault that only delays packets.
fn delay_ms(fault: &FaultSpec) -> Option<f64> {
    fault.settings().strip_prefix("delay=")?.strip_suffix("ms")?.parse().ok()
}

/// `factor` mean intervals in whole milliseconds. An interval counts as at least 100 ms, so that distinct times stay
/// distinct.
pub(super) fn intervals(interval: Duration, factor: f64) -> Duration {
    Duration::from_millis((interval.as_secs_f64().max(0.1) * 1000.0 * factor).ceil().max(1.0) as u64)
}
