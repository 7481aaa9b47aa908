//! Renders a scenario (an ordered pattern of faults) as schedule text. Times and faults vary with the seed.

use std::fmt::Write as _;
use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_history::node_names::numbered;

use super::load::{Load, Symptom};
use crate::entry::Setting;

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
    /// The scenario's phases as schedule text. `None` if the scenario does not suit the target or the cluster.
    pub(super) fn phases(
        &self,
        setting: &Setting,
        rng: &mut ChaCha8Rng,
        suits: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        let (round, within) =
            (self.round(setting, 1.0, &[], rng, suits)?, millis(setting.interval, RECOVERY));
        Some(format!(
            "repeat = true\n\n{round}\n[[phase]]\nname = \"recovery\"\nuntil = \"recovered\"\nwithin = \"{within}ms\"\n"
        ))
    }

    /// The phase of one round, in which packet delays are multiplied by `stretch`. `log_events` are parts of the
    /// lines that nodes log at rare events.
    pub(super) fn round(
        &self,
        setting: &Setting,
        stretch: f64,
        log_events: &[&str],
        rng: &mut ChaCha8Rng,
        suits: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        let draw = |(least, most): Span, rng: &mut ChaCha8Rng| rng.random_range(least..=most);
        let time = |key: &str, factor| format!("{key} = \"{}ms\"\n", millis(setting.interval, factor));
        let when = |event: &str| format!("when = {}\n", toml::Value::from(event));
        let (mut steps, mut begin, mut end, mut last) = (String::new(), 0.0, 0.0, 0.0_f64);
        for beat in self.beats {
            let faults = beat.able(setting, stretch, suits).choose(rng)?.clone();
            let events = match beat.from {
                From::Begin(span) => {
                    begin += draw(span, rng);
                    vec![String::new()]
                }
                From::End(span) => {
                    begin = f64::max(end + draw(span, rng), 0.0);
                    vec![String::new()]
                }
                From::Elected => vec![setting.primaries.then(|| when("leader"))?],
                From::Logged if log_events.is_empty() => return None,
                From::Logged => {
                    begin = end;
                    log_events.iter().map(|line| when(&format!("log:{line}"))).collect()
                }
            };
            let lasts = beat.lasts.map(|span| draw(span, rng));
            let mut times = time("at", begin);
            times.extend(lasts.map(|lasts| time("for", lasts)));
            times.extend(beat.again.map(|span| time("every", draw(span, rng))));
            for event in &events {
                let _ = write!(steps, "\n[[phase.step]]\nfaults = {faults:?}\n{event}{times}");
            }
            let wait = if matches!(beat.from, From::Elected | From::Logged) { EVENT } else { 0.0 };
            end = begin + wait + lasts.unwrap_or(0.0);
            last = last.max(end);
        }
        let leader = if setting.primaries { "leader = \"n1\"\n" } else { "" };
        let length = time("for", last + draw((0.2, 0.5), rng));
        Some(format!("[[phase]]\nname = {:?}\n{leader}{length}{steps}", self.name))
    }
}

impl ScenarioStep {
    /// The alternatives that suit the setting, each a list of faults.
    fn able(&self, setting: &Setting, stretch: f64, suits: &dyn Fn(&str) -> bool) -> Vec<Vec<String>> {
        let rest = Vec::from_iter((1..setting.nodes).map(numbered));
        let named = |fault: &str| {
            let rest = rest.join(if fault.contains('{') { "," } else { "+" });
            stretched(fault, stretch).replace("rest>", &(rest + ">"))
        };
        let all = self.faults.iter().map(|faults| faults.split(" & ").map(named).collect::<Vec<_>>());
        all.filter(|faults| faults.iter().all(|fault| suits(&fault.replace("@event", "@n1")))).collect()
    }
}

/// The fault with its packet delay, if it has one, multiplied by `factor`.
fn stretched(fault: &str, factor: f64) -> String {
    let delayed = || {
        let (ms, nodes) = fault.strip_prefix("packets:delay=")?.split_once("ms")?;
        Some(format!("packets:delay={}ms{nodes}", (ms.parse::<f64>().ok()? * factor).ceil()))
    };
    delayed().unwrap_or_else(|| fault.to_owned())
}

/// `factor` mean intervals in milliseconds. An interval counts as at least 100 ms, so that distinct times stay
/// distinct.
pub(super) fn millis(interval: Duration, factor: f64) -> u64 {
    (interval.as_secs_f64().max(0.1) * 1000.0 * factor).ceil().max(1.0) as u64
}
