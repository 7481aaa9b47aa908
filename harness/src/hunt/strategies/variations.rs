//! Experiment: varies the schedules whose runs have reached new blocks of the server's code.
//!
//! Empty the file /opt/covered, and hunt with `--deterministic --pauses covered`.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use squall_nemeses::{Length, StepSpec};

use super::{Observed, Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::outline::{Additions, Faults, Outline};

#[derive(Default)]
pub(super) struct Variations {
    reached: BTreeSet<u64>,
    runs: u32,
    /// Each run with its weight. A block that is first reached late is rare.
    corpus: Vec<(Outline, f64)>,
}

impl Strategy for Variations {
    fn name(&self) -> &'static str {
        "variations"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        (space.base.pauses == ["covered"]).then_some(20.0)
    }

    fn learn(&mut self, run: &Observed<'_>, space: &mut Space<'_>) {
        if self.share(space).is_none() {
            return;
        }
        let before = self.reached.len();
        self.reached.extend(run.folder.pauses().reached.into_values().flatten());
        self.runs += 1;
        let new = self.reached.len() - before;
        eprintln!("covered\t{}\t{}\t{new}", self.runs, run.drawn.strategy);
        if new > 0 {
            let bytes = Vec::from_iter(self.reached.iter().flat_map(|point| point.to_le_bytes()));
            let _ = std::fs::write("/opt/covered.new", bytes);
            let _ = std::fs::rename("/opt/covered.new", "/opt/covered");
            let outline = &run.drawn.outline;
            if outline.measures.is_none() && !steps(outline).is_empty() {
                self.corpus.push((outline.clone(), f64::from(self.runs) * (1.0 + new as f64).ln()));
            }
        }
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let at =
            *Vec::from_iter(0..self.corpus.len()).choose_weighted(turn.rng, |&at| self.corpus[at].1).ok()?;
        self.corpus[at].1 *= 0.6;
        let parent = self.corpus[at].0.clone();
        let (Faults::Written(mut schedule) | Faults::Swarm(mut schedule)) = parent.faults.clone() else {
            return None;
        };
        let alike = self.corpus.iter().filter(|(other, _)| other.nodes == parent.nodes);
        let mut donors = Vec::from_iter(alike.flat_map(|(other, _)| steps(other)));
        let harmless = ["kill", "restart", "pause", "partition", "packets", "leader", "clock", "power"];
        donors.retain(|step| {
            step.when.is_none() && step.faults.len() == 1 && harmless.contains(&step.faults[0].kind())
        });
        let ms =
            |time: Duration, by: f64| Duration::from_millis((time.as_millis() as f64 * by).ceil() as u64);
        for phase in &mut schedule.phases {
            let Length::For(length) = phase.length else { continue };
            let steps = &mut phase.injections.steps;
            for step in steps.iter_mut().filter(|step| step.every.is_none()) {
                if turn.rng.random_bool(0.5) {
                    step.at = ms(step.at, turn.rng.random_range(0.8..1.25));
                    step.lasts = step.lasts.map(|lasts| ms(lasts, turn.rng.random_range(0.7..1.4)));
                }
            }
            if let Some(&donor) = donors.choose(turn.rng)
                && !steps.iter().flat_map(|step| &step.faults).any(|it| it.kind() == donor.faults[0].kind())
            {
                steps.push(StepSpec { at: ms(length, turn.rng.random()), ..donor.clone() });
            }
            let ends =
                steps.iter().map(|step| step.at + step.lasts.unwrap_or_default() + Duration::from_millis(10));
            phase.length = Length::For(ends.fold(length, Duration::max));
        }
        Some(Outline {
            seed: turn.outline(parent.nodes).seed,
            faults: Faults::Written(schedule),
            workload: turn.workload_for_rounds(),
            additions: Additions { maintenance: 0.0, ..parent.additions },
            ..parent
        })
    }
}

fn steps(outline: &Outline) -> Vec<&StepSpec> {
    let (Faults::Written(schedule) | Faults::Swarm(schedule)) = &outline.faults else { return Vec::new() };
    schedule.phases.iter().flat_map(|phase| &phase.injections.steps).collect()
}
