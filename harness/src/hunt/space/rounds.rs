//! The scenario of a round with one or two faults. A fault that only causes latent damage is followed by one that
//! reveals it.

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{Aim, Effects, FaultSpec, NodeChoice, Place};

use super::cards::{Card, Cards};
use super::script::{Allowed, Script, Step, name_of};

/// The effects under which a node may be unable to vote.
const STOPPING: Effects = Effects::RESTARTS.union(Effects::PAUSES).union(Effects::LIMITS_MEMORY);

/// The effects under which a cluster keeps serving even if they hit every node.
const MILD: Effects = Effects::DEGRADES_NETWORK.union(Effects::SKEWS_CLOCKS);

impl Cards {
    /// A round with these faults. `interval` is the length in seconds of a fault that leaves time for a failover.
    pub(crate) fn script(
        &self,
        cards: &[Card],
        interval: f64,
        allowed: Allowed<'_>,
        rng: &mut ChaCha8Rng,
    ) -> Script {
        let mut steps: Vec<Step> = Vec::new();
        for card in cards {
            let lasts = self.length(card, interval, rng);
            // The second fault starts during the first, or just after it ends.
            let at = match steps.first_mut() {
                None => interval.min(1.0) * rng.random_range(0.3..0.8),
                Some(first) if rng.random_bool(0.6) => {
                    let at = first.at + first.lasts.unwrap_or(0.0) * rng.random_range(0.05..0.6);
                    // A fault that only slows a node down matters only in combination, so extend it until the second
                    // fault ends.
                    if cards[0].effects.intersects(MILD | Effects::FAILS_DISK | Effects::SLOWS) {
                        first.lasts = Some(first.end().max(at + lasts) - first.at);
                    }
                    at
                }
                Some(first) => first.end() + interval.min(1.0) * rng.random_range(0.0..0.3),
            };
            steps.push(Step::new(at, lasts, card.fault(self.nodes)));
        }
        for (card, step) in cards.iter().zip(steps.clone()) {
            steps.extend(self.reveal(card, &step, interval, allowed, rng));
        }
        self.leave_time_for_failover(cards, &mut steps, interval);
        let end = steps.iter().map(Step::end).fold(0.0, f64::max);
        steps.extend(self.widen_races(cards, allowed, rng).map(|fault| Step::new(0.0, end, fault)));
        let faults: Vec<FaultSpec> = cards.iter().map(|card| card.fault(self.nodes)).collect();
        Script {
            name: name_of(&faults),
            steps,
            length: Some(end + 0.1),
            recovery: 3.0 * interval,
            // File damage is permanent, so it must hit the same node in every round instead of following the leader.
            follows_leader: self.nodes > 1 && !cards.iter().any(Card::causes_latent_damage),
            points: None,
        }
    }

    /// Keeps the leader isolated for one more interval after any overlapping faults that may prevent an election.
    fn leave_time_for_failover(&self, cards: &[Card], steps: &mut [Step], interval: f64) {
        let isolating = cards
            .iter()
            .position(|card| card.effects.contains(Effects::CUTS_NETWORK) && card.aim == Aim::Leader);
        let Some(at) = isolating else { return };
        let cut = steps[at].clone();
        let others = steps.iter().enumerate().filter(|(other, step)| *other != at && step.at < cut.end());
        let outages = others.filter(|(_, step)| self.effects_of(&step.faults[0]).intersects(STOPPING));
        let end = outages.map(|(_, step)| step.end() + interval).fold(cut.end(), f64::max);
        steps[at].lasts = Some(end - cut.at);
    }

    /// Sometimes chooses a fault that slows fsyncs or messages for the whole round. On one machine they take
    /// microseconds, so a crash or a partition would seldom interrupt one.
    fn widen_races(&self, cards: &[Card], allowed: Allowed<'_>, rng: &mut ChaCha8Rng) -> Option<FaultSpec> {
        let effects: Effects = cards.iter().map(|card| card.effects).collect();
        let milliseconds = *[10, 20, 50].choose(rng)?;
        let fault = if cards.iter().any(Card::is_crash)
            && !effects.contains(Effects::FAILS_DISK)
            && rng.random_bool(if self.nodes == 1 { 0.7 } else { 0.3 })
        {
            FaultSpec::new("disk", format!("slow-fsync={milliseconds}ms"))
        } else if self.nodes > 1 && !effects.contains(Effects::DEGRADES_NETWORK) && rng.random_bool(0.2) {
            FaultSpec::new("packets", format!("delay={milliseconds}ms"))
        } else {
            return None;
        };
        Some(fault.on(NodeChoice::All)).filter(allowed)
    }

    /// The duration of a fault. No failover is possible when a majority is affected, and a crash often ends before one
    /// happens.
    fn length(&self, card: &Card, interval: f64, rng: &mut ChaCha8Rng) -> f64 {
        let is_outage = matches!(card.aim, Aim::Majority | Aim::All) || self.nodes == 1;
        if card.effects.contains(Effects::DAMAGES_FILES)
            || (card.is_crash() && (is_outage || rng.random_bool(0.3)))
        {
            interval.min(1.0) * rng.random_range(0.02..0.3)
        } else if is_outage && card.causes_latent_damage() {
            interval.min(1.0) * rng.random_range(0.3..1.0)
        } else if is_outage && !card.effects.intersects(MILD) {
            interval.min(3.0) * rng.random_range(1.0..1.6)
        } else {
            interval * rng.random_range(1.0..1.6)
        }
    }

    /// The steps that reveal the latent damage of a fault.
    fn reveal(
        &self,
        card: &Card,
        planted: &Step,
        interval: f64,
        allowed: Allowed<'_>,
        rng: &mut ChaCha8Rng,
    ) -> Vec<Step> {
        let [kill, power] = ["kill", "power"].map(|kind| card.aimed(kind.into(), self.nodes));
        let mut steps = Vec::new();
        match card.effects {
            // Restart the node so that it reads the damaged files. They do harm once it leads, so also force an
            // election.
            effects if effects.contains(Effects::DAMAGES_FILES) => {
                let at = planted.at - 0.05;
                let lasts = planted.lasts.unwrap_or(0.0) + 0.1;
                let kill_all = FaultSpec::plain("kill", NodeChoice::All);
                let is_at_once = rng.random_bool(0.6) && allowed(&kill_all);
                let restart = if is_at_once { Some(kill_all) } else { Some(kill).filter(allowed) };
                steps.extend(restart.map(|fault| Step::new(at, lasts, fault)));
                // Repeat the damage, because each injection hits only one of several files.
                steps.extend([0.01, 0.02].map(|later| Step { at: planted.at + later, ..planted.clone() }));
                let at = planted.end() + interval.min(2.0) * rng.random_range(0.1..1.0);
                let node = *[0, 1].choose(rng).expect("not empty");
                if !is_at_once {
                    let faults =
                        ["kill", "partition"].map(|kind| FaultSpec::plain(kind, Place::numbered(node)));
                    steps
                        .extend(faults.into_iter().find(allowed).map(|fault| Step::new(at, interval, fault)));
                }
            }
            // Cut the power, which loses data that was acknowledged but not synced. The node restarts after the disk is
            // healed.
            effects if effects.contains(Effects::FAILS_DISK) => {
                let at = planted.at + planted.lasts.unwrap_or(0.0) * rng.random_range(0.7..1.0);
                let lasts = planted.end() - at + 0.05;
                steps
                    .extend([power, kill].into_iter().find(allowed).map(|fault| Step::new(at, lasts, fault)));
            }
            _ => {}
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_isolated_leader_stays_so_for_an_interval_after_other_nodes_are_back() {
        let cut_lasts = |other: &'static str| {
            let deck = Cards::new(3, false, &crate::Squall::new().nemeses, &|_| true);
            let card = |kind| deck.kinds().find(|card| card.kind == kind).unwrap().clone();
            let cards = [card("partition"), card(other)];
            let mut steps = [
                Step::new(1.0, 4.0, "partition@n1".into()),
                Step::new(2.0, 2.5, FaultSpec::plain(other, "n2")),
            ];
            deck.leave_time_for_failover(&cards, &mut steps, 4.0);
            steps[0].lasts
        };
        assert_eq!((cut_lasts("kill"), cut_lasts("clock")), (Some(7.5), Some(4.0)));
    }
}
