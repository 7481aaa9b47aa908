//! Runs whose rounds each have two kinds of fault, overlapping or back to back.

use std::time::Duration;

use rand::Rng as _;
use squall_nemeses::{Load, PhaseSpec, Symptom};

use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::cards::Card;
use crate::hunt::space::outline::{Faults, Outline};
use crate::hunt::space::script::{SETTLING, has_room, recovering};

pub(super) struct Pairs;

impl Strategy for Pairs {
    fn name(&self) -> &'static str {
        "pairs of faults"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        space.is_replicated().then_some(2.0)
    }

    fn share_in_application(&self, _: &Space<'_>) -> Option<f64> {
        Some(1.5)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        run(turn, turn.nodes)
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.can_time_faults()
    }
}

/// A run on a cluster of this size. Each round has other faults, while there is time for one more of the usual length.
pub(super) fn run(turn: &mut Turn<'_>, nodes: usize) -> Option<Outline> {
    let mut run = Rounds::new(turn.outline(nodes));
    while has_room(run.used, run.phases.len(), run.room) {
        let cards = turn.space.cards.get(&nodes)?.deal(&run.outline.cards, turn.dealer, turn.rng)?;
        run.add(cards, turn)?;
    }
    Some(run.finish(turn))
}

/// A round with these faults, which are added to those of the run, and its length in seconds.
pub(super) fn round(cards: Vec<Card>, run: &mut Outline, turn: &mut Turn<'_>) -> Option<(PhaseSpec, f64)> {
    let (deck, interval) = (turn.space.cards.get(&run.nodes)?, run.interval.as_secs_f64());
    let mut script = deck.script(&cards, interval, &|fault| turn.space.allows(run.nodes, fault), turn.rng);
    script.follows_leader &= turn.space.has_leader();
    run.cards.extend(cards);
    Some((script.round(), script.length.unwrap_or_default()))
}

/// A run whose rounds are being drawn. Times are in seconds.
pub(super) struct Rounds {
    outline: Outline,
    phases: Vec<PhaseSpec>,
    used: f64,
    /// The time for all rounds. It follows from the length of the first.
    room: f64,
}

impl Rounds {
    pub(super) fn new(outline: Outline) -> Rounds {
        Rounds { outline, phases: Vec::new(), used: 0.0, room: 0.0 }
    }

    pub(super) fn add(&mut self, cards: Vec<Card>, turn: &mut Turn<'_>) -> Option<()> {
        let (phase, length) = round(cards, &mut self.outline, turn)?;
        let interval = self.outline.interval.as_secs_f64();
        if self.phases.is_empty() {
            // Time for several short rounds, or for one long one and the recovery from it.
            let least = (length + length.min(6.0) + 2.0).max(5.0).max(2.5 * interval);
            self.room = turn.space.room(Duration::from_secs_f64(least)).as_secs_f64();
        }
        self.used += length + SETTLING * interval;
        self.phases.push(phase);
        Some(())
    }

    pub(super) fn finish(self, turn: &mut Turn<'_>) -> Outline {
        let Rounds { mut outline, phases, used, room } = self;
        let interval = outline.interval.as_secs_f64();
        outline.time_limit = Duration::from_secs_f64(room.max(used - SETTLING * interval));
        outline.faults = Faults::Written(recovering(phases, 3.0 * interval));
        if outline.nodes == 1 {
            // A crash reveals the most while many operations are in flight.
            outline.load =
                (!turn.has_room_for_full_load() || turn.rng.random_bool(0.5)).then_some(Load::Busy);
        }
        if outline.cards.iter().any(Card::causes_latent_damage) {
            outline.symptom = Some(Symptom::LostWrite);
        }
        outline
    }
}
