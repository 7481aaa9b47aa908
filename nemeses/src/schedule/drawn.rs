//! Generates the schedule for `-n swarm`: a few kinds of fault, chosen by the seed.
//!
//! A run with few kinds of fault finds bugs that are masked in a run with all kinds (Groce et al., "Swarm Testing",
//! ISSTA 2012). Most consistency violations need a partition or a crash, so every schedule has one of those. Random
//! faults rarely occur in the order that some bugs need, so there are also ordered schedules:
//!
//! - Some repeat a [scenario](super::patterns).
//! - Some inject a fault on each new leader as soon as it is elected, while only a few logs hold the entries that it
//!   has just acknowledged, or that its predecessor had not.
//! - Some repeat a random sequence on nodes that are chosen once. In half of these, the last fault waits for an event.

use std::ops::Range;
use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

use super::pattern::intervals;
use super::spec::{Injections, ScheduleSpec, StepSpec};
use super::theme::{Style, Theme};
use super::trigger::Trigger;
use crate::entry::{Entry, Setting};
use crate::injection::Place;
use crate::nodes::NodeChoice;
use crate::spec::FaultSpec;
use crate::streams::stream;

/// The main faults, with their weights. Every schedule has one of them.
const MAIN: [(&str, u32); 11] = [
    ("partition", 5),
    ("partition:primaries", 4),
    ("partition:one", 1),
    ("kill", 2),
    ("kill:primaries", 1),
    ("restart:all", 2),
    ("power:all", 2),
    ("pause:primaries", 1),
    ("membership", 2),
    ("clock:hour@one", 1),
    ("rolling", 1),
];

/// Additional faults, with their weights. File damage is rare, because it is permanent and a cluster tolerates little
/// of it. `replace` is left out: few systems tolerate a node that returns empty under its old name.
const BESIDE: [(&str, u32); 15] = [
    ("partition", 4),
    ("kill", 3),
    ("restart", 2),
    ("pause", 2),
    ("packets", 2),
    ("power", 2),
    ("leader", 2),
    ("membership", 2),
    ("flags", 1),
    ("clock", 1),
    ("disk", 1),
    ("slow", 1),
    ("crash-loop", 1),
    ("term", 1),
    ("files", 1),
];

/// The faults that take one node out at the start of a sequence, while the others keep working.
const APART: [&str; 4] = ["partition", "kill", "pause", "power"];

/// The faults that follow when that node returns, or just before.
const THEN: [&str; 10] = [
    "partition:primaries",
    "kill:primaries",
    "restart:all",
    "power:all",
    "leader",
    "restart",
    "pause:primaries",
    "kill:followers",
    "membership",
    "partition",
];

/// The faults for the node that an event came from.
const AT_EVENT: [&str; 4] = ["kill@event", "partition@event", "pause@event", "power@event"];

impl ScheduleSpec {
    /// The schedule that `-n swarm` stands for in a run with this seed.
    pub fn drawn(seed: u64, setting: &Setting, known: &[Entry], log_events: &[&str]) -> ScheduleSpec {
        let rng = &mut stream(seed, "swarm");
        let mut mix = Vec::from_iter(weighted(MAIN, &[], setting, known, rng));
        for _ in 0..rng.random_range(0..=2) {
            mix.extend(weighted(own(known).chain(BESIDE), &mix, setting, known, rng));
        }
        let partition = FaultSpec::from("partition");
        if rng.random_bool(0.6)
            && mix.iter().all(|fault| fault.kind() != partition.kind())
            && partition.suits(setting, known)
        {
            mix.push(partition);
        }
        let top = Injections { interval: Some(intervals(setting.interval, 1.0)), ..Injections::default() };
        let style = if setting.nodes > 2 { Theme::of(seed).style() } else { Style::Mix };
        let steps = match style {
            Style::Succession if setting.primaries => {
                // Keep at most one other fault, and not the main one: this schedule removes leaders often enough.
                mix = mix.into_iter().skip(1).take(1).collect();
                succession(setting, rng)
            }
            Style::Succession | Style::Sequence => {
                // Keep only one other fault, or the sequence would never run to completion.
                mix.truncate(1);
                let event = Event::draw(seed, setting, log_events);
                sequence(setting, rng, event.as_ref(), known)
            }
            Style::Pattern(pattern) => match pattern.schedule(setting, rng, known) {
                Some(schedule) => return ScheduleSpec { top, ..schedule },
                None => Vec::new(),
            },
            Style::Mix => Vec::new(),
        };
        ScheduleSpec {
            skips_unavailable: true,
            top: Injections { mix, steps, ..top },
            ..ScheduleSpec::default()
        }
    }
}

/// Draws one of the faults that suit the setting, and that are of another kind than those in `mix`.
fn weighted(
    among: impl IntoIterator<Item = (&'static str, u32)>,
    mix: &[FaultSpec],
    setting: &Setting,
    known: &[Entry],
    rng: &mut ChaCha8Rng,
) -> Option<FaultSpec> {
    let mut able = Vec::new();
    for (text, weight) in among {
        let fault = FaultSpec::from(text);
        if mix.iter().all(|other| other.kind() != fault.kind()) && fault.suits(setting, known) {
            able.push((fault, weight));
        }
    }
    let (fault, _) = able.choose_weighted(rng, |(_, weight)| *weight).ok()?;
    Some(fault.clone())
}

/// A random time in this range of mean intervals.
fn time(setting: &Setting, range: Range<f64>, rng: &mut ChaCha8Rng) -> Duration {
    intervals(setting.interval, rng.random_range(range))
}

/// A step that injects one fault again and again.
fn repeated(fault: FaultSpec, at: Duration, lasts: Duration, every: Duration) -> StepSpec {
    StepSpec { at, faults: vec![fault], lasts: Some(lasts), every: Some(every), ..StepSpec::default() }
}

/// The user's custom nemeses, with their weights.
fn own(known: &[Entry]) -> impl Iterator<Item = (&'static str, u32)> {
    let own = known
        .iter()
        .filter(|entry| crate::registry::BUILT_IN.iter().all(|built_in| built_in.name != entry.name));
    own.map(|entry| (entry.name, 4))
}

/// An event for which the last fault of a sequence waits.
struct Event {
    when: Trigger,
    /// The fault for the node that the event came from. `None` keeps the sequence's own last fault.
    fault: Option<&'static str>,
}

impl Event {
    /// Draws an event for half of the sequences. Uses a separate random stream, so that the rest of the schedule is the
    /// same with or without the event.
    fn draw(seed: u64, setting: &Setting, log_events: &[&str]) -> Option<Event> {
        let rng = &mut stream(seed, "swarm/event");
        let mut events = vec![Trigger::Recovered];
        events.extend(setting.primaries.then_some(Trigger::Leader));
        events.extend(log_events.iter().map(|&line| Trigger::Log(line.to_owned())));
        let when = events.choose(rng)?.clone();
        let fault = AT_EVENT.choose(rng).copied();
        let waits: bool = rng.random();
        let is_injected_there: bool = rng.random();
        waits.then_some(Event { when, fault: if is_injected_there { fault } else { None } })
    }
}

/// A sequence that takes one node out for a while, with one or two more faults around the time that it returns.
fn sequence(
    setting: &Setting,
    rng: &mut ChaCha8Rng,
    event: Option<&Event>,
    known: &[Entry],
) -> Vec<StepSpec> {
    let mut node = Place::numbered(rng.random_range(0..setting.nodes));
    if event.is_some_and(|event| event.when == Trigger::Leader) {
        // Aim the fault at the leader: a new leader is elected only if the old one is lost.
        node = NodeChoice::Primaries.into();
    }
    let apart = *APART.choose(rng).expect("not empty");

    let length = time(setting, 0.8..2.0, rng);
    let mut steps = vec![(Duration::ZERO, length, FaultSpec::new(apart, node.to_string()))];
    let mut at = length.saturating_sub(time(setting, 0.0..0.6, rng)) + time(setting, 0.0..0.6, rng);
    let mut then = THEN.map(FaultSpec::from).to_vec();
    then.retain(|fault| fault.suits(setting, known));
    for _ in 0..rng.random_range(1..=2) {
        let Some(fault) = then.choose(rng) else { break };
        let lasts = time(setting, 0.4..1.2, rng);
        steps.push((at, lasts, fault.clone()));
        at += time(setting, 0.1..1.2, rng);
    }
    let every = at + time(setting, 1.0..2.0, rng) + length;
    let begin = time(setting, 0.2..1.0, rng);
    let mut steps: Vec<StepSpec> =
        steps.into_iter().map(|(at, lasts, fault)| repeated(fault, begin + at, lasts, every)).collect();
    if let (Some(event), [_, .., last]) = (event, &mut steps[..]) {
        // The event may occur while the node is still out.
        last.at = begin;
        last.when = Some(event.when.clone());
        if let Some(fault) = event.fault {
            last.faults = vec![fault.into()];
        }
    }
    steps
}

/// Steps that take out the leader, and then each successor as soon as it is elected.
fn succession(setting: &Setting, rng: &mut ChaCha8Rng) -> Vec<StepSpec> {
    const FIRST: [(&str, u32); 3] =
        [("partition:primaries", 4), ("kill:primaries", 1), ("pause:primaries", 1)];
    const NEXT: [(&str, u32); 3] = [("partition@event", 4), ("kill@event", 1), ("pause@event", 1)];
    let [first, next] = [FIRST, NEXT].map(|among| {
        FaultSpec::from(among.choose_weighted(rng, |(_, weight)| *weight).expect("not empty").0)
    });
    let begin = time(setting, 0.2..1.0, rng);
    let length = time(setting, 2.0..4.0, rng);
    let every = length + time(setting, 0.5..1.5, rng);
    let again = time(setting, 0.4..1.4, rng);
    let lasts = Duration::from_millis(again.as_millis() as u64 * 4 / 5);
    vec![
        repeated(first, begin, length, every),
        StepSpec { when: Some(Trigger::Leader), ..repeated(next, begin, lasts, again) },
    ]
}

#[cfg(test)]
mod tests {
    use super::super::Schedule;
    use super::super::patterns::PATTERNS;
    use super::*;
    use crate::registry::BUILT_IN;

    /// The text of a schedule. Asserts that it parses to the same value, and can be run.
    fn printed(spec: &ScheduleSpec, setting: &Setting) -> String {
        let text = spec.to_string();
        assert_eq!(&ScheduleSpec::parse("drawn.toml", &text).unwrap(), spec);
        let schedule = Schedule::of_file("drawn.toml", &text, setting, BUILT_IN);
        assert!(schedule.is_ok(), "{:#}\n{text}", schedule.err().unwrap());
        text
    }

    #[test]
    fn drawn_schedules_can_be_read_for_any_cluster_and_pace() {
        for (nodes, interval_ms, primaries) in
            [(1, 1000, true), (3, 1, true), (3, 1000, false), (5, 5000, true)]
        {
            let setting =
                Setting { primaries, ..Setting::of(None, nodes, Duration::from_millis(interval_ms)) };
            for seed in 0..300 {
                printed(&ScheduleSpec::drawn(seed, &setting, BUILT_IN, &["a \u{1b}[1mline"]), &setting);
            }
        }
    }

    #[test]
    fn each_round_of_a_hunt_can_be_read_and_its_delays_follow_the_interval() {
        let round = |theme: Theme, seed, interval_ms| {
            let setting = Setting::of(None, theme.nodes().unwrap(), Duration::from_millis(interval_ms));
            let round = theme.round(seed, &setting, BUILT_IN, &["a \"line\""]).unwrap();
            printed(&ScheduleSpec::of_phases(vec![round]), &setting)
        };
        let all = |interval_ms| -> String {
            Theme::patterns()
                .flat_map(|theme| (0..10).map(move |seed| round(theme, seed, interval_ms)))
                .collect()
        };
        for (interval_ms, delay) in
            [(300, "delay=60ms@n1>n2"), (1000, "delay=200ms@n1>n2"), (9000, "delay=600ms@n1>n2")]
        {
            assert!(all(interval_ms).contains(delay), "{interval_ms}");
        }
    }

    /// Regression: faults with `@event` were considered unsuitable, so scenarios that use them were never chosen.
    #[test]
    fn each_pattern_is_drawn_on_the_cluster_that_it_is_made_for() {
        for (theme, pattern) in Theme::all().zip(PATTERNS) {
            let setting = Setting::of(None, pattern.nodes, Duration::from_secs(1));
            let text = Schedule::drawn(theme.seed_near(1000), &setting, BUILT_IN, &[]);
            assert!(text.contains(pattern.name), "{}\n{text}", pattern.name);
        }
    }
}
