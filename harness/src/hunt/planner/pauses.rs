//! The pause points of a deterministic hunt: in which files a run pauses, and how many were reached.

use std::collections::{BTreeMap, BTreeSet};

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::history::pauses::{Choice, PauseLog};
use squall_results::Coverage;

use crate::hunt::space::dealer::Dealer;

/// The points of each file that the runs so far have reached, and those at which they have paused.
#[derive(Default)]
pub(super) struct Pauses(BTreeMap<String, [BTreeSet<u64>; 2]>);

impl Pauses {
    pub(super) fn add(&mut self, log: &PauseLog, coverage: &mut Coverage) {
        let paused: Vec<_> = log.points_before(u64::MAX).into_iter().flat_map(str::parse::<Choice>).collect();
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

    /// The value of `--pauses` for a run. Half of the runs that have any pause everywhere. The others take one file, so
    /// that a small library gets as many pauses as a large interpreter, and prefer files with untried points.
    pub(super) fn deal(&self, dealer: &mut Dealer, rng: &mut ChaCha8Rng) -> String {
        let card = |(file, [reached, paused]): &(&String, &[BTreeSet<u64>; 2])| {
            ((*file).clone(), 1.25 - paused.len() as f64 / reached.len() as f64)
        };
        let file = rng.random_bool(0.5).then(|| dealer.deal("files with pauses", &self.0, card, rng));
        file.flatten().map_or(Choice::ALL, |(file, _)| file).to_owned()
    }
}
