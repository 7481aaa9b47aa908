//! The kinds of schedule that `-n swarm` draws. The seed names one, so that a search can go through all before it
//! repeats any.

use super::load::{Load, Symptom};
use super::ordeal::Ordeal;
use super::ordeals::{FOR_HUNTS, ORDEALS};
use crate::entry::{Entry, Setting, suits};
use crate::streams::stream;

/// The packet delays of ordeals are meant for an interval of a second. They grow with the interval up to this factor.
const STRETCH_MAX: f64 = 3.0;

/// A kind of drawn schedule, with the cluster and the clients that suit it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Theme(usize);

/// The way in which a theme orders its faults.
#[derive(Clone, Copy)]
pub(super) enum Pattern {
    /// Each comes and goes at random.
    Mix,
    /// A random sequence, again and again.
    Sequence,
    /// Each leader is struck as soon as it is elected.
    Succession,
    Ordeal(&'static Ordeal),
}

use Pattern::{Mix, Sequence, Succession};

/// Themes beside the ordeals. They reach what no ordeal foresees.
const RANDOM: [Pattern; 9] = [Mix, Mix, Mix, Mix, Sequence, Sequence, Sequence, Succession, Succession];

const COUNT: u64 = (ORDEALS.len() + RANDOM.len()) as u64;

impl Theme {
    /// Every theme.
    pub fn all() -> impl Iterator<Item = Theme> {
        (0..COUNT).map(Theme::of)
    }

    /// Every theme that is an order of faults, including those that no seed names.
    #[doc(hidden)]
    pub fn ordeals() -> impl Iterator<Item = Theme> {
        (0..COUNT as usize + FOR_HUNTS.len()).map(Theme).filter(|theme| theme.ordeal().is_some())
    }

    /// The text of one `[[phase]]` with its order of faults, for an interval that just leaves time for a failover.
    /// `None` if it has no such order, or if that does not suit the setting.
    #[doc(hidden)]
    pub fn round(self, seed: u64, setting: &Setting, known: &[Entry], log_events: &[&str]) -> Option<String> {
        let stretch = setting.interval.as_secs_f64().min(STRETCH_MAX);
        self.ordeal()?.round(setting, stretch, log_events, &mut stream(seed, "round"), &|fault| {
            suits(fault, setting, known)
        })
    }

    /// The theme of a run with this seed.
    pub fn of(seed: u64) -> Theme {
        Theme((seed % COUNT) as usize)
    }

    /// A seed near this one that has this theme.
    pub fn seed_near(self, seed: u32) -> u64 {
        u64::from(seed) / COUNT * COUNT + self.0 as u64
    }

    /// The number of nodes that it is made for, if any.
    pub fn nodes(self) -> Option<usize> {
        self.ordeal().map(|ordeal| ordeal.nodes)
    }

    /// The load that it is made for, if any.
    pub fn load(self) -> Option<Load> {
        self.ordeal().map(|ordeal| ordeal.load)
    }

    /// The symptom to look for, if it has a usual one.
    pub fn symptom(self) -> Option<Symptom> {
        self.ordeal()?.symptom
    }

    pub(super) fn pattern(self) -> Pattern {
        self.ordeal().map_or_else(|| RANDOM[self.0 - ORDEALS.len()], Pattern::Ordeal)
    }

    fn ordeal(self) -> Option<&'static Ordeal> {
        ORDEALS.get(self.0).or_else(|| FOR_HUNTS.get(self.0.checked_sub(COUNT as usize)?))
    }
}
