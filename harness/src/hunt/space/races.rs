//! The pause points of a deterministic hunt: which runs use them, in which files, and how many were reached.

use std::collections::{BTreeMap, BTreeSet};

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::history::pauses::{Choice, PauseLog};
use squall_results::Coverage;

use super::{Kind, Space};

/// The chance that a run with faults has pauses too.
const WITH_FAULTS: f64 = 0.25;

/// The points of each file that the runs so far have reached, and those at which they have paused.
#[derive(Default)]
pub(super) struct Races(BTreeMap<String, [BTreeSet<u64>; 2]>);

impl Races {
    pub(super) fn add(&mut self, log: &PauseLog, coverage: &mut Coverage) {
        let paused = Vec::from_iter(log.points_before(u64::MAX).into_iter().flat_map(str::parse::<Choice>));
        for (file, reached) in &log.reached {
            let own = paused.iter().filter_map(|point| match point {
                Choice::Point(name, address) if name == file => Some(*address),
                _ => None,
            });
            let [all_reached, all_paused] = self.0.entry(file.clone()).or_default();
            let counts = coverage.expect(Coverage::PAUSES, file);
            counts.tried += reached.iter().filter(|&&point| all_reached.insert(point)).count() as u64;
            counts.reached += own.filter(|&point| all_paused.insert(point)).count() as u64;
        }
    }
}

impl Space<'_> {
    /// Whether the hunt chooses pause points.
    pub(super) fn has_races(&self) -> bool {
        self.base.deterministic && !self.is_given("pauses")
    }

    /// A warning if the hunt was told where to pause, and no run has reached a point there.
    pub(crate) fn unused_pauses(&self) -> Option<String> {
        (self.base.has_pauses() && self.coverage.items(Coverage::PAUSES).next().is_none()).then(|| {
            let given = self.base.pauses.join(",");
            format!("--pauses {given}: no run reached a pause point; check the names, or leave the flag out")
        })
    }

    /// The value of `--pauses` for a run. Half of the runs that have any pause everywhere. The others take one file, so
    /// that a small library gets as many pauses as a large interpreter, and prefer files with untried points.
    pub(super) fn deal_pauses(&mut self, kind: Kind, rng: &mut ChaCha8Rng) -> Option<String> {
        let has_faults =
            kind != Kind::Races && !(kind == Kind::Given && self.base.faults.list() == Some("none"));
        if !self.has_races() || has_faults && !rng.random_bool(WITH_FAULTS) {
            return None;
        }
        let card = |(file, [reached, paused]): &(&String, &[BTreeSet<u64>; 2])| {
            ((*file).clone(), 1.25 - paused.len() as f64 / reached.len() as f64)
        };
        let file =
            rng.random_bool(0.5).then(|| self.dealer.deal("files with pauses", &self.races.0, card, rng));
        Some(file.flatten().map_or(Choice::ALL, |(file, _)| file).to_owned())
    }
}
