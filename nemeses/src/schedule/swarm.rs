//! Swarm testing: the seed chooses a subset of the faults and their frequencies.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::Rng as _;

use super::fault::Fault;
use crate::streams::stream;

/// A list of faults from which the seed chooses a subset, and the frequency of each.
///
/// Each fault is enabled with probability 1/2, and at least one is: a run with few kinds of fault finds bugs that are
/// masked in a run with all kinds (Groce et al., "Swarm Testing", ISSTA 2012). A fault's mean interval is log-uniform
/// between half and twice that of the schedule.
pub(super) struct Swarm {
    pub(super) of: Vec<usize>,
    /// The faults that are unavailable here. Excluding them does not change the choice or the times of the others.
    pub(super) cannot: BTreeSet<usize>,
    /// Whether the choice is made once for the run, rather than each time that a phase begins.
    pub(super) once: bool,
}

/// The enabled faults, with their mean intervals.
pub(super) type Drawn = Vec<(usize, Duration)>;

impl Swarm {
    /// A swarm of these faults.
    pub(super) fn new(of: Vec<usize>, once: bool) -> Swarm {
        Swarm { of, once, cannot: BTreeSet::new() }
    }

    /// The faults that are available here.
    pub(super) fn able(&self) -> impl Iterator<Item = &usize> {
        self.of.iter().filter(|fault| !self.cannot.contains(fault))
    }

    /// The faults that the seed enables for this phase of this round.
    pub(super) fn draw(&self, faults: &[Fault], seed: u64, round: u32, phase: usize) -> Drawn {
        let rng = &mut match self.once {
            true => stream(seed, "swarm"),
            false => stream(seed, &format!("swarm/{round}/{phase}")),
        };
        let mut on = Vec::new();
        for &fault in &self.of {
            if rng.random() {
                on.push(fault);
            }
        }
        if on.is_empty() && !self.of.is_empty() {
            on.push(self.of[rng.random_range(0..self.of.len())]);
        }
        let mut drawn = Vec::new();
        for fault in on {
            // Draw even for an unavailable fault, so that the others keep their intervals.
            let exponent: f64 = rng.random_range(-1.0..1.0);
            if !self.cannot.contains(&fault) {
                drawn.push((fault, faults[fault].interval.mul_f64(exponent.exp2())));
            }
        }
        drawn
    }

    /// The choice in words: `swarm of kill (mean 3.2 s), pause (mean 8.0 s); without partition`.
    pub(super) fn told(&self, drawn: &Drawn, faults: &[Fault]) -> String {
        let on: Vec<String> = drawn
            .iter()
            .map(|(fault, interval)| {
                format!("{} (mean {:.1} s)", faults[*fault].spec, interval.as_secs_f64())
            })
            .collect();
        let off: Vec<String> = self
            .of
            .iter()
            .filter(|fault| drawn.iter().all(|(on, _)| on != *fault))
            .map(|&fault| faults[fault].spec.to_string())
            .collect();
        let without = if off.is_empty() { String::new() } else { format!("; without {}", off.join(", ")) };
        format!("swarm of {}{without}", on.join(", "))
    }
}
