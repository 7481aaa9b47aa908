//! Runs around an operator's procedure: an upgrade, a change of members, or a restore from a backup.
//!
//! A procedure takes as long as the system needs, so these runs are longer than others. Faults come before it, so that
//! it meets the data that they leave behind; sometimes during it; and always after it, since a cluster of mixed
//! versions, or one with a new member, must survive what any other does.

use std::time::Duration;

use rand::Rng as _;
use squall_nemeses::{Effects, PhaseSpec};

use super::{Strategy, Turn, pairs};
use crate::hunt::space::cards::Card;
use crate::hunt::space::outline::{Faults, Outline};
use crate::hunt::space::script::{SETTLING, Script, Step, recovering};
use crate::hunt::space::{MEMBERS, Space};
use crate::run::plan;

/// The share of these runs in a hunt with several versions, and in any other. The user who gives versions wants those
/// tested.
const SHARE_OF_UPGRADES: f64 = 24.0;
const SHARE: f64 = 2.0;

/// The chance that a change of members begins with a cluster that has yet to grow.
const GROWS: f64 = 0.35;

/// The workload that shows any write that a restore has lost.
const SET: &str = "set";

pub(super) struct Procedures;

impl Strategy for Procedures {
    fn name(&self) -> &'static str {
        "procedures"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        let all = procedures(space);
        let has_upgrades = all.iter().any(|card| card.effects.contains(Effects::UPGRADES));
        (!all.is_empty()).then_some(if has_upgrades { SHARE_OF_UPGRADES } else { SHARE })
    }

    fn share_in_application(&self, space: &Space<'_>) -> Option<f64> {
        self.share(space)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let nodes = turn.space.usual_size();

        let card = turn.dealer.deal(
            "procedures",
            procedures(turn.space),
            |card| (card.fault(nodes).to_string(), weight(card)),
            turn.rng,
        )?;
        let mut run = Outline { cards: vec![card.clone()], ..turn.outline(nodes) };
        run.additions.upgrade = None;
        let interval = run.interval.as_secs_f64();
        let mut fault = card.fault(nodes);
        let is_leave =
            card.effects.contains(Effects::CHANGES_MEMBERS) && !card.effects.contains(Effects::WIPES);
        if is_leave && turn.rng.random_bool(GROWS) && can_grow(turn.space, nodes, card.kind) {
            run.newcomers = 1;
            fault = card.kind.into();
        }
        let mut rounds = Vec::new();
        if turn.rng.random_bool(0.4) {
            rounds.extend(round_beside(turn, &mut run));
        }
        let mut steps = vec![Step::new(1.0, interval, fault.clone())];
        steps.extend(hindrance(turn, &mut run, &card));
        let script =
            Script { name: fault.to_string(), steps, length: Some(1.1 + interval), ..Script::default() };
        let each_node = turn.space.calibration.shortest_run().as_secs_f64() / 2.0 + SETTLING * interval;
        rounds.push((script.round(), 1.1 + interval + nodes as f64 * each_node));
        rounds.extend((0..2).filter_map(|_| round_beside(turn, &mut run)));
        let (rounds, lengths): (Vec<_>, Vec<f64>) = rounds.into_iter().unzip();
        run.time_limit = Duration::from_secs_f64(lengths.iter().sum());
        run.faults = Faults::Written(recovering(rounds, 3.0 * interval + each_node));
        if card.effects.contains(Effects::RESTORES) {
            let Space { workloads, coverage, .. } = turn.space;
            run.workload = workloads.usable(SET, coverage).or(workloads.usual().map(str::to_owned));
        }
        Some(run)
    }
}

fn weight(card: &Card) -> f64 {
    if card.effects.contains(Effects::UPGRADES) { 3.0 } else { 1.0 }
}

/// The procedures on a cluster of the usual size. Those of refkv's members are as quick as any other fault.
fn procedures(space: &Space<'_>) -> Vec<Card> {
    let Some(cards) = space.cards.get(&space.usual_size()) else { return Vec::new() };
    let mut procedures: Vec<Card> = cards.procedures().cloned().collect();
    if space.target.roster().is_none() {
        procedures.retain(|card| !card.effects.contains(Effects::CHANGES_MEMBERS));
    }
    procedures
}

/// Whether a node can be added to a cluster of this size.
fn can_grow(space: &Space<'_>, nodes: usize, fault: &str) -> bool {
    let spec = space.base.clone().nodes(nodes + 1).nemesis(fault).option(MEMBERS, nodes);
    !space.has_given_size && plan(space.squall, &spec, space.store, 0).is_ok()
}

/// A round of faults that go with those of the run so far, and its length in seconds.
fn round_beside(turn: &mut Turn<'_>, run: &mut Outline) -> Option<(PhaseSpec, f64)> {
    let cards = turn.space.cards.get(&run.nodes)?.deal(&run.cards, turn.dealer, turn.rng)?;
    let (round, length) = pairs::round(cards, run, turn)?;
    Some((round, length + SETTLING * run.interval.as_secs_f64()))
}

/// A fault that is in force when the procedure begins. A backup is taken only without any.
fn hindrance(turn: &mut Turn<'_>, run: &mut Outline, card: &Card) -> Option<Step> {
    if card.effects.contains(Effects::RESTORES) || !turn.rng.random_bool(0.3) {
        return None;
    }
    let other = turn.space.cards.get(&run.nodes)?.any("hindrances", &hinders, turn.dealer, turn.rng)?;
    let step = Step::new(turn.rng.random_range(0.5..1.0), run.interval.as_secs_f64(), other.fault(run.nodes));
    run.cards.push(other);
    Some(step)
}

fn hinders(card: &Card) -> bool {
    card.effects.hinders_until_healed() && !card.causes_latent_damage()
}
