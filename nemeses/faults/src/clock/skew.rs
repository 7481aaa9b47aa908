//! The description of a clock skew.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use squall_history::Unknown;

use crate::settings;

/// How a clock differs from the true one. Text: `offset=-2s`, `drift=500ppm+clock=both`, `strobe=200ms/1s`,
/// `offset=1h+machine`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Skew {
    /// How far the clock is ahead; negative if it is behind.
    pub offset_ns: i64,
    /// How much faster the clock runs, in parts per million: -1,000,000 stops the clock.
    pub drift_ppm: i64,
    /// How far the clock jumps ahead in every other strobe period.
    pub strobe_ns: i64,
    /// The period of the strobe.
    pub strobe_period_ns: i64,
    /// The clocks to skew.
    pub clocks: Clocks,
    /// Whether to skew the clock of the whole machine, rather than only for the target's processes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub machine: bool,
}

/// The clocks of a system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Clocks {
    /// The wall clock: CLOCK_REALTIME.
    #[default]
    Real,
    /// The time since boot: CLOCK_MONOTONIC.
    Monotonic,
    /// Both clocks.
    Both,
}

impl Clocks {
    const NAMES: [(&'static str, Clocks); 3] =
        [("real", Clocks::Real), ("monotonic", Clocks::Monotonic), ("both", Clocks::Both)];

    /// Whether the real-time clock and the monotonic clock are selected, in that order.
    pub(crate) fn each(self) -> [bool; 2] {
        [self != Clocks::Monotonic, self != Clocks::Real]
    }

    fn name(self) -> &'static str {
        Clocks::NAMES.iter().find(|(_, clocks)| *clocks == self).map_or("", |(name, _)| name)
    }
}

/// The skews of the real-time clock and of the monotonic clock.
#[cfg(target_arch = "x86_64")]
pub(super) type Skews = [Option<Skew>; 2];

/// The time that is allowed for a change of the skew to reach every process.
#[cfg(target_arch = "x86_64")]
const SWITCH_NS: i64 = 200_000_000;

/// The longest time that a skew accepts: 200 years.
const NS_MAX: f64 = 200.0 * 365.25 * 86_400e9;

/// The shortest period of a strobe.
const STROBE_PERIOD_MIN_NS: i64 = 1_000_000;

/// The setting that has no value.
const MACHINE: &str = "machine";

const SETTINGS: [(&str, &str); 4] = [
    ("offset", "a time, such as 2s, -250ms or 1h"),
    ("drift", "a rate, such as 500ppm or -1000000ppm, which is a stopped clock"),
    ("strobe", "a jump and a period, such as 200ms/1s"),
    ("clock", "real, monotonic or both"),
];

impl FromStr for Skew {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Skew> {
        let mut skew = Skew::default();
        let (machine, settings): (Vec<&str>, Vec<&str>) = text.split('+').partition(|item| *item == MACHINE);
        settings::each(&settings.join("+"), &SETTINGS, |name, value| skew.set(name, value))?;
        skew.machine = !machine.is_empty();
        let nothing = Skew { clocks: skew.clocks, machine: skew.machine, ..Skew::default() };
        ensure!(skew != nothing, "{text} changes nothing");
        ensure!(
            !skew.machine || skew.clocks == Clocks::Real,
            "{text}: a machine's monotonic clock cannot be set"
        );
        Ok(skew)
    }
}

impl Skew {
    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        match name {
            "offset" => self.offset_ns = nanos(value)?,
            "drift" => {
                self.drift_ppm = settings::quantity(value, &[("ppm", 1.0)])?.round() as i64;
                ensure!(
                    (-1_000_000..=10_000_000).contains(&self.drift_ppm),
                    "{value} is outside the range -1000000 to 10000000 ppm"
                );
            }
            "strobe" => {
                let (jump, period) = value.split_once('/').context("expected JUMP/PERIOD")?;
                (self.strobe_ns, self.strobe_period_ns) = (nanos(jump)?, nanos(period)?);
                ensure!(
                    self.strobe_period_ns >= STROBE_PERIOD_MIN_NS,
                    "the period must be {} or longer: shorter jumps cannot be told apart",
                    time(STROBE_PERIOD_MIN_NS)
                );
            }
            _ => {
                let known = Clocks::NAMES.iter().find(|(name, _)| *name == value);
                let unknown = || Unknown::new("clock", value, Clocks::NAMES.map(|(name, _)| name));
                self.clocks = known.ok_or_else(unknown)?.1;
            }
        }
        Ok(())
    }

    /// How far this skew sets a monotonic clock ahead when it begins. That clock never goes back, so it ignores a
    /// negative offset, and a strobe is a single jump ahead.
    pub(crate) fn monotonic_jump_ns(&self) -> i64 {
        self.offset_ns.max(0).saturating_add(self.strobe_ns.abs())
    }

    /// Splits this skew into one per clock, for a node whose monotonic clock is already `lead_ns` ahead.
    #[cfg(target_arch = "x86_64")]
    pub(super) fn by_clock(&self, lead_ns: i64) -> Skews {
        let [real, monotonic] = self.clocks.each();
        let kept = Skew { offset_ns: lead_ns, clocks: Clocks::Monotonic, ..Skew::default() };
        // A slowed monotonic clock would step back when the skew reaches a process late, so give it a head start.
        let head_start_ns = -self.drift_ppm.min(0) * (SWITCH_NS / 1_000_000);
        let jump_ns = self.monotonic_jump_ns().saturating_add(head_start_ns);
        let offset_ns = lead_ns.saturating_add(jump_ns).min(lead_ns.max(NS_MAX as i64));
        let own = Skew { offset_ns, drift_ppm: self.drift_ppm, ..kept };
        [real.then_some(*self), if monotonic { Some(own) } else { (lead_ns > 0).then_some(kept) }]
    }

    /// How far ahead a monotonic clock must stay if this skew ends `after_ns` after it began.
    #[cfg(target_arch = "x86_64")]
    pub(super) fn lead_ns(&self, after_ns: i64) -> i64 {
        self.error_ns(after_ns).max(self.error_ns(after_ns + SWITCH_NS)).max(0)
    }

    /// The skewed time minus the true time, `after_ns` after the skew began.
    pub(crate) fn error_ns(&self, after_ns: i64) -> i64 {
        let drift = (i128::from(after_ns) * i128::from(self.drift_ppm) / 1_000_000) as i64;
        let strobes = self.strobe_period_ns > 0 && after_ns / self.strobe_period_ns % 2 == 1;
        self.offset_ns + drift + if strobes { self.strobe_ns } else { 0 }
    }
}

impl fmt::Display for Skew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings = [
            (self.offset_ns != 0).then(|| format!("offset={}", time(self.offset_ns))),
            (self.drift_ppm != 0).then(|| format!("drift={}ppm", self.drift_ppm)),
            (self.strobe_ns != 0)
                .then(|| format!("strobe={}/{}", time(self.strobe_ns), time(self.strobe_period_ns))),
            (self.clocks != Clocks::Real).then(|| format!("clock={}", self.clocks.name())),
            self.machine.then(|| MACHINE.to_owned()),
        ];
        f.write_str(&settings.into_iter().flatten().collect::<Vec<_>>().join("+"))
    }
}

/// Formats a time in the largest unit that needs no fraction.
pub(super) fn time(ns: i64) -> String {
    const UNITS: [(i64, &str); 4] = [(1_000_000_000, "s"), (1_000_000, "ms"), (1_000, "us"), (1, "ns")];
    let (unit_ns, unit) = UNITS.into_iter().find(|(unit_ns, _)| ns % unit_ns == 0).unwrap_or((1, "ns"));
    format!("{}{unit}", ns / unit_ns)
}

fn nanos(text: &str) -> Result<i64> {
    let ns = settings::nanos(text)?;
    ensure!(ns.abs() <= NS_MAX, "{text} is more than 200 years");
    Ok(ns.round() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skew_round_trips_through_text() {
        for text in [
            "offset=2s",
            "offset=-250ms+clock=both",
            "drift=500ppm",
            "strobe=200ms/1s+clock=monotonic",
            "offset=-2s+machine",
        ] {
            assert_eq!(text.parse::<Skew>().unwrap().to_string(), text);
        }
        assert_eq!("offset=1h".parse::<Skew>().unwrap().to_string(), "offset=3600s");
        assert_eq!("offset=1.5ms".parse::<Skew>().unwrap().to_string(), "offset=1500us");
    }

    #[test]
    fn mistakes_are_explained() {
        let error = |text: &str| format!("{:#}", text.parse::<Skew>().unwrap_err());
        for (text, part) in [
            ("offset", "expected NAME=VALUE"),
            ("ofset=5s", "did you mean `offset`?"),
            ("offset=5", "a time is written as"),
            ("offset=0s", "changes nothing"),
            ("offset=999999h", ""),
            ("offset=9999999h", "more than 200 years"),
            ("drift=5", "no unit: ppm"),
            ("drift=-1000001ppm", "outside the range"),
            ("strobe=5s", "expected JUMP/PERIOD"),
            ("strobe=5s/0s", "the period must be 1ms or longer"),
            ("strobe=1h/1ns", "the period must be 1ms or longer"),
            ("clock=both", "changes nothing"),
            ("offset=1s+clock=both+machine", "monotonic clock cannot be set"),
            ("offset=1s+clock=wall", "There are: real, monotonic, both"),
        ] {
            if part.is_empty() {
                text.parse::<Skew>().unwrap();
            } else {
                assert!(error(text).contains(part), "{text}: {}", error(text));
            }
        }
    }
}
