//! The kinds of schedule that `-n swarm` draws. The seed selects one, so that a search can cover all of them before it
//! repeats any.

use super::load::{Load, Symptom};
use super::pattern::Pattern;
use super::patterns::{FOR_HUNTS, PATTERNS};
use super::spec::PhaseSpec;
use crate::entry::{Entry, Setting};
use crate::streams::stream;

/// The packet delays of scenarios assume an interval of one second. They scale with the interval up to this factor.
const STRETCH_MAX: f64 = 3.0;

/// A kind of drawn schedule, with the cluster and the clients that suit it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Theme(usize);

/// How a schedule orders its faults.
#[derive(Clone, Copy)]
pub(super) enum Style {
    /// Each fault is injected and healed at random.
    Mix,
    /// A random sequence that repeats.
    Sequence,
    /// Each leader gets a fault as soon as it is elected.
    Succession,
    Pattern(&'static Pattern),
}

use Style::{Mix, Sequence, Succession};

/// The styles with random faults, which reach states that no fixed scenario does. Repeated entries are likelier.
const RANDOM: [Style; 9] = [Mix, Mix, Mix, Mix, Sequence, Sequence, Sequence, Succession, Succession];

const COUNT: u64 = (PATTERNS.len() + RANDOM.len()) as u64;

impl Theme {
    /// Every kind of schedule that a seed can select.
    pub fn all() -> impl Iterator<Item = Theme> {
        (0..COUNT).map(Theme::of)
    }

    /// Every fixed scenario, including those that no seed selects.
    pub fn patterns() -> impl Iterator<Item = Theme> {
        (0..COUNT as usize + FOR_HUNTS.len()).map(Theme).filter(|theme| theme.pattern().is_some())
    }

    /// One phase with this scenario, for an interval that is just long enough for a failover. `None`
    /// for a random style, or if the scenario does not suit the setting.
    pub fn round(
        self,
        seed: u64,
        setting: &Setting,
        known: &[Entry],
        log_events: &[&str],
    ) -> Option<PhaseSpec> {
        let stretch = setting.interval.as_secs_f64().min(STRETCH_MAX);
        self.pattern()?.round(setting, stretch, log_events, &mut stream(seed, "round"), known)
    }

    /// The kind of schedule for a run with this seed.
    pub fn of(seed: u64) -> Theme {
        Theme((seed % COUNT) as usize)
    }

    /// A seed near `seed` that selects this kind of schedule.
    pub fn seed_near(self, seed: u32) -> u64 {
        u64::from(seed) / COUNT * COUNT + self.0 as u64
    }

    /// The number of nodes that the scenario is designed for, if any.
    pub fn nodes(self) -> Option<usize> {
        self.pattern().map(|pattern| pattern.nodes)
    }

    /// The load that the scenario is designed for, if any.
    pub fn load(self) -> Option<Load> {
        self.pattern().map(|pattern| pattern.load)
    }

    /// The symptom to look for, if the scenario has a typical one.
    pub fn symptom(self) -> Option<Symptom> {
        self.pattern()?.symptom
    }

    pub(super) fn style(self) -> Style {
        self.pattern().map_or_else(|| RANDOM[self.0 - PATTERNS.len()], Style::Pattern)
    }

    fn pattern(self) -> Option<&'static Pattern> {
        PATTERNS.get(self.0).or_else(|| FOR_HUNTS.get(self.0.checked_sub(COUNT as usize)?))
    }
}
