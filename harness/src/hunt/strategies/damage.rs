//! Runs in which files are damaged: those of the leader while it serves clients, or those of a node that is restarted.
//!
//! A restart gives a node the chance to notice damage and to repair it from the others. Without one, a system that
//! trusts its leader's disk returns or spreads the damaged data.

use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{FaultSpec, Load, Place, Symptom};

use super::pairs::Rounds;
use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::outline::{Faults, Outline};
use crate::hunt::space::script::{Allowed, Script, Step};

/// How often the damage is injected: each injection hits one file, and a node has several.
const DAMAGES: usize = 8;

/// The time for clients to write data before the damage, and the time for them to read it afterwards.
const WRITING_S: f64 = 1.5;
const READING_S: f64 = 2.0;

pub(super) struct DamagedFiles;

impl Strategy for DamagedFiles {
    fn name(&self) -> &'static str {
        "damaged files"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        space.cards.get(&space.usual_size())?.damage().map(|_| 3.0)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let nodes = *turn.space.sizes.first()?;
        let victims = [("leader", 2.0 * f64::from(turn.space.has_leader())), ("any", 1.0)];
        let (victim, _) =
            turn.dealer.deal("damaged nodes", victims, |&(name, weight)| (name.into(), weight), turn.rng)?;
        let of_leader = if victim == "leader" { damaged_leader(turn, nodes) } else { None };
        of_leader.or_else(|| restarted_node(turn, nodes))
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.can_time_faults()
    }
}

/// Damage needs many restarts, and those are quicker without a second fault.
fn restarted_node(turn: &mut Turn<'_>, nodes: usize) -> Option<Outline> {
    let mut run = Rounds::new(turn.outline(nodes));
    let deck = turn.space.cards.get(&nodes)?;
    run.add(vec![deck.card(deck.damage()?, turn.dealer, turn.rng)?], turn)?;
    Some(run.finish(turn))
}

fn damaged_leader(turn: &mut Turn<'_>, nodes: usize) -> Option<Outline> {
    let deck = turn.space.cards.get(&nodes)?;
    let card = deck.card(deck.damage()?, turn.dealer, turn.rng)?;
    let script = script(&card.unaimed(), &|fault| turn.space.allows(nodes, fault), turn.rng)?;
    Some(Outline {
        time_limit: Duration::from_secs_f64(script.steps.last()?.end() + 1.0),
        faults: Faults::Written(script.schedule()),
        cards: vec![card],
        load: Some(Load::Light),
        symptom: Some(Symptom::LostWrite),
        ..turn.outline(nodes)
    })
}

/// One round with this damage, such as `files:bitflip`. The round is not repeated, because another node may be the
/// leader by then, and a majority must stay undamaged.
fn script(damage: &FaultSpec, allowed: Allowed<'_>, rng: &mut ChaCha8Rng) -> Option<Script> {
    let fault = Some(damage.on(Place::numbered(0))).filter(allowed)?;
    let apart = rng.random_range(0.2..0.5);
    let mut steps: Vec<Step> =
        (0..DAMAGES).map(|nth| Step::new(WRITING_S + nth as f64 * apart, 0.02, fault.clone())).collect();
    let at = steps.last()?.end() + READING_S;
    steps.extend(Some(fault.with_kind("kill")).filter(allowed).map(|kill| Step::new(at, 0.05, kill)));
    Some(Script { name: format!("{fault} while it leads"), steps, follows_leader: true, ..Script::default() })
}
