//! Runs around an operator's procedure: an upgrade, a change of members, or a restore from a backup.
//!
//! A procedure takes as long as the system needs, so these runs are longer than others. Faults come before it, so that
//! it meets the data that they leave behind; sometimes during it; and always after it, since a cluster of mixed
//! versions, or one with a new member, must survive what any other does.

use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{Effects, PhaseSpec};

use super::draw::{Faults, Outline};
use super::pairs::{Card, Cards};
use super::script::{SETTLING, Script, Step, recovering};
use super::{Kind, MEMBERS, Space};
use crate::run::plan;

/// The share of these runs in a hunt with several versions, and in any other. The user who gives versions wants those
/// tested.
const SHARE_OF_UPGRADES: f64 = 24.0;
const SHARE: f64 = 4.0;

/// The chance that a change of members begins with a cluster that has yet to grow.
const GROWS: f64 = 0.35;

/// The workload that shows any write that a restore has lost.
const SET: &str = "set";

impl Space<'_> {
    /// The procedures on a cluster of the usual size. Those of refkv's members are as quick as any other fault.
    fn procedures(&self) -> Vec<Card> {
        let is_slow =
            |card: &&Card| self.target.roster().is_some() || !card.effects.contains(Effects::CHANGES_MEMBERS);
        self.cards
            .get(&self.usual_size())
            .into_iter()
            .flat_map(Cards::procedures)
            .filter(is_slow)
            .cloned()
            .collect()
    }

    /// The share of the runs around procedures, if the target has any.
    pub(super) fn share_of_procedures(&self) -> Option<(Kind, f64)> {
        let all = self.procedures();
        let has_upgrades = all.iter().any(|card| card.effects.contains(Effects::UPGRADES));
        (!all.is_empty()).then_some((Kind::Procedure, if has_upgrades { SHARE_OF_UPGRADES } else { SHARE }))
    }

    /// Whether a node can be added to a cluster of this size.
    fn can_grow(&self, nodes: usize, fault: &str) -> bool {
        let spec = self.base.clone().nodes(nodes + 1).nemesis(fault).option(MEMBERS, nodes);
        !self.has_given_size && plan(self.squall, &spec, self.store, 0).is_ok()
    }

    /// A round of faults that go with those of the run so far, and its length in seconds.
    fn round_beside(&mut self, run: &mut Outline, rng: &mut ChaCha8Rng) -> Option<(PhaseSpec, f64)> {
        let (deck, interval) = (self.cards.get(&run.nodes)?, run.interval.as_secs_f64());
        let cards = deck.deal(&run.cards, &mut self.dealer, rng)?;
        let mut script = deck.script(&cards, interval, &|fault| self.allows(run.nodes, fault), rng);
        script.follows_leader &= self.target.primaries().is_some();
        run.cards.extend(cards);
        Some((script.round(), script.length.unwrap_or_default() + SETTLING * interval))
    }

    /// A fault that is in force when the procedure begins. A backup is taken only without any.
    fn hindrance(&mut self, run: &mut Outline, card: &Card, rng: &mut ChaCha8Rng) -> Option<Step> {
        let is_due = !card.effects.contains(Effects::RESTORES) && rng.random_bool(0.3);
        let fits =
            |other: &Card| is_due && other.effects.hinders_until_healed() && !other.causes_latent_damage();
        let other = self.cards.get(&run.nodes)?.any("hindrances", &fits, &mut self.dealer, rng)?;
        let step = Step::new(rng.random_range(0.5..1.0), run.interval.as_secs_f64(), other.text(run.nodes));
        run.cards.push(other);
        Some(step)
    }

    pub(super) fn around_procedure(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let nodes = self.usual_size();
        let weight = |card: &Card| if card.effects.contains(Effects::UPGRADES) { 3.0 } else { 1.0 };
        let card =
            self.dealer.deal("procedures", self.procedures(), |it| (it.text(nodes), weight(it)), rng)?;
        let mut run = Outline { cards: vec![card.clone()], ..self.outline(Kind::Procedure, nodes, rng) };
        let (interval, mut fault) = (run.interval.as_secs_f64(), card.text(nodes));
        let is_leave =
            card.effects.contains(Effects::CHANGES_MEMBERS) && !card.effects.contains(Effects::WIPES);
        if is_leave && rng.random_bool(GROWS) && self.can_grow(nodes, card.kind) {
            (run.newcomers, fault) = (1, card.kind.to_owned());
        }
        let mut rounds =
            Vec::from_iter(rng.random_bool(0.4).then(|| self.round_beside(&mut run, rng)).flatten());
        let mut steps = vec![Step::new(1.0, interval, &fault)];
        steps.extend(self.hindrance(&mut run, &card, rng));
        let script = Script { name: fault, steps, length: Some(1.1 + interval), ..Script::default() };
        let each_node = self.calibration.shortest_run().as_secs_f64() / 2.0 + SETTLING * interval;
        rounds.push((script.round(), 1.1 + interval + nodes as f64 * each_node));
        rounds.extend((0..2).filter_map(|_| self.round_beside(&mut run, rng)));
        let (rounds, lengths): (Vec<_>, Vec<f64>) = rounds.into_iter().unzip();
        run.time_limit = Duration::from_secs_f64(lengths.iter().sum());
        run.faults = Faults::Written(recovering(rounds, 3.0 * interval + each_node));
        if card.effects.contains(Effects::RESTORES) {
            run.workload =
                self.workloads.usable(SET, &self.coverage).or(self.workloads.usual().map(str::to_owned));
        }
        Some(run)
    }
}
