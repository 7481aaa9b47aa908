//! Runs in which independent lanes of faults overlap, and nothing waits for the cluster.
//!
//! Deep bugs need a fault in a half-repaired state, which a pause for recovery would erase. Each run has a random
//! subset of the lanes, since one kind of fault can mask another. Times are in seconds.

use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use squall_nemeses::NodeChoice::{self, All, Majority, Minority, One, Primaries};
use squall_nemeses::{Aim, Effects, FaultSpec, Place, Repeat, ScheduleSpec, Trigger};

use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::calibration::FAILOVERS;
use crate::hunt::space::cards::Card;
use crate::hunt::space::clients::SET_READS;
use crate::hunt::space::outline::{Faults, Outline};
use crate::hunt::space::script::{Script, Step, name_of};

/// The range of lengths and gaps, in failovers. They are log-uniform, because a bug's window may have any width.
const SHORTEST: f64 = 1.0 / 40.0;
const LONGEST: f64 = 6.0;

/// The length of a run in failovers, and in seconds at most, unless a few failovers take longer.
const RUN_FAILOVERS: f64 = 24.0;
const RUN_MAX: f64 = 30.0;

/// The workloads, with their weights. Only lists and sets show a write that was applied twice.
const WORKLOADS: [(&str, f64); 4] = [("append", 2.0), ("register", 2.0), (SET_READS, 1.0), ("", 1.0)];

/// The effects with which a node is away for exactly as long as the fault lasts.
const AWAY: Effects = Effects::CUTS_NETWORK.union(Effects::PAUSES).union(Effects::KEEPS_DOWN);

/// A sequence of faults of one kind, with one setting.
struct Lane {
    fits: fn(&Card) -> bool,
    /// The chance that a run has the lane.
    chance: f64,
    /// The nodes of each fault, where `None` leaves the choice to the nemesis.
    nodes: &'static [Option<NodeChoice>],
}

const LEADER_OR_ANY: &[Option<NodeChoice>] = &[Some(Primaries), Some(One)];

const CUTS: Lane = Lane {
    fits: |card| card.effects == Effects::CUTS_NETWORK && card.aim != Aim::Default,
    chance: 0.7,
    nodes: &[Some(Primaries), Some(Primaries), Some(One), Some(Minority), None],
};

const CRASHES: Lane = Lane {
    fits: Card::is_kill,
    chance: 0.6,
    nodes: &[Some(Primaries), Some(Primaries), Some(One), Some(One), Some(Majority), Some(All)],
};

const LANES: [Lane; 8] = [
    CUTS,
    CRASHES,
    Lane { chance: 0.2, ..CUTS },
    Lane { fits: |card| card.effects == Effects::PAUSES, chance: 0.25, nodes: LEADER_OR_ANY },
    Lane { fits: Card::only_asks_for_handover, chance: 0.3, nodes: &[None] },
    Lane { fits: |card| card.effects == Effects::SKEWS_CLOCKS, chance: 0.15, nodes: LEADER_OR_ANY },
    Lane { fits: |card| card.effects == Effects::CUSTOM, chance: 0.6, nodes: &[None] },
    // Last, since it must know when the other lanes leave the cluster alone.
    Lane { fits: Card::only_changes_members, chance: 0.25, nodes: LEADER_OR_ANY },
];

pub(super) struct Dense;

impl Strategy for Dense {
    fn name(&self) -> &'static str {
        "dense faults"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        let nodes = space.usual_size();
        let can_take_away = space.cards.get(&nodes)?.has(|card| card.effects.intersects(AWAY));
        // Such a run costs twice as much as one of scenarios. A larger share has lowered the yield of short hunts.
        (nodes > 2 && can_take_away).then(|| 4.0 / space.calibration.slowness())
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let outline = turn.outline(turn.nodes);
        let failover = outline.interval.as_secs_f64() / FAILOVERS;
        let length = (RUN_FAILOVERS * failover).min(RUN_MAX).max(outline.time_limit.as_secs_f64()).round();
        let workload = turn.workload("workloads under dense faults", &WORKLOADS);
        let mut run =
            Run { turn, nodes: outline.nodes, failover, length, cards: Vec::new(), steps: Vec::new() };
        run.draw_lanes();
        let Run { cards, mut steps, .. } = run;
        if steps.is_empty() {
            return None;
        }
        // Trials halve the steps in this order.
        steps.sort_by(|one, other| (one.at + one.delay).total_cmp(&(other.at + other.delay)));
        let name = name_of(&Vec::from_iter(cards.iter().map(Card::unaimed)));
        let round = Script { name, steps, length: Some(length), ..Script::default() }.round();
        let schedule = ScheduleSpec { repeat: Repeat::Forever, ..ScheduleSpec::of_phases(vec![round]) };
        let time_limit = Duration::from_secs_f64(length);
        Some(Outline { faults: Faults::Written(schedule), cards, time_limit, workload, ..outline })
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.can_time_faults()
    }
}

/// A run whose faults are being drawn.
struct Run<'a, 't> {
    turn: &'a mut Turn<'t>,
    nodes: usize,
    failover: f64,
    length: f64,
    cards: Vec<Card>,
    steps: Vec<Step>,
}

impl Run<'_, '_> {
    fn draw_lanes(&mut self) {
        let lanes = Vec::from_iter(LANES.iter().filter(|lane| self.turn.rng.random_bool(lane.chance)));
        let lanes = Vec::from_iter(lanes.into_iter().filter_map(|lane| Some((lane, self.card(lane.fits)?))));
        let away = self.cards.iter().filter(|card| card.effects.intersects(AWAY)).count();
        let has_returns = away == 0 || self.turn.rng.random_bool(0.5);
        // However many lanes take nodes away, the cluster must sometimes accept writes, or no loss could show.
        let spacing = (away + usize::from(has_returns)) as f64;
        if has_returns {
            self.returns(spacing);
        }
        for (lane, card) in lanes {
            let faults = lane.nodes.iter().map(|nodes| match nodes {
                Some(nodes) => card.unaimed().on(nodes.clone()),
                None => card.unaimed(),
            });
            self.lane(faults.collect(), spacing);
        }
        // A delay makes each step of a protocol long enough to be interrupted, so it has hardly any gaps.
        if self.turn.rng.random_bool(0.7) {
            let delays = self.delays();
            self.lane(delays, 0.05);
        }
    }

    /// The run's fault of this sort. Partitions overlap only if they have the same setting.
    fn card(&mut self, fits: fn(&Card) -> bool) -> Option<Card> {
        if let Some(card) = self.cards.iter().find(|card| fits(card)) {
            return Some(card.clone());
        }
        let suits = |card: &Card| fits(card) && card.goes_with(&self.cards);
        let card = self.turn.space.cards.get(&self.nodes)?.any(
            "dense faults",
            &suits,
            self.turn.dealer,
            self.turn.rng,
        )?;
        self.cards.push(card.clone());
        Some(card)
    }

    /// A log-uniform time of at most this many failovers.
    fn time(&mut self, longest: f64) -> f64 {
        self.failover * self.turn.rng.random_range(SHORTEST.ln()..longest.ln()).exp()
    }

    /// Adds faults from this list until the run ends. `spacing` stretches the gaps.
    fn lane(&mut self, mut faults: Vec<FaultSpec>, spacing: f64) {
        let space = self.turn.space;
        faults.retain(|fault| space.allows(self.nodes, fault));
        faults.retain(|fault| space.has_leader() || fault.nodes() != Some(Primaries.into()));
        let mut at = self.failover.min(1.0) + spacing * self.time(LONGEST) / 2.0;
        while let Some(fault) = faults.choose(self.turn.rng) {
            at = self.next_chance(fault, at);
            if at + 0.01 >= self.length {
                break;
            }
            // Nothing happens while a majority is down.
            let is_wide = [Majority, All].map(|nodes| Some(nodes.into())).contains(&fault.nodes());
            let is_outage = is_wide && self.effects_of(fault).intersects(AWAY);
            let lasts = self.time(if is_outage { 0.5 } else { LONGEST });
            let end = self.next_chance(fault, at + lasts);
            self.steps.push(Step::new(at, end - at, fault.clone()));
            at = end + spacing * self.time(LONGEST);
        }
    }

    fn effects_of(&self, fault: &FaultSpec) -> Effects {
        self.turn.space.cards[&self.nodes].effects_of(fault)
    }

    /// The first time from `from` on at which the fault can begin or end. A change of members waits for a leader and
    /// holds up all other faults meanwhile, so no node may have been away for a failover.
    fn next_chance(&self, fault: &FaultSpec, mut from: f64) -> f64 {
        if !self.effects_of(fault).contains(Effects::CHANGES_MEMBERS) {
            return from;
        }
        let away = self.steps.iter().filter(|step| self.effects_of(&step.faults[0]).intersects(AWAY));
        let is_in_the_way = |step: &Step, time: f64| (step.at..step.end() + self.failover).contains(&time);
        while let Some(step) = away.clone().find(|step| is_in_the_way(step, from)) {
            from = step.end() + self.failover;
        }
        from
    }

    /// Faults that delay the packets on various links, or all fsyncs.
    fn delays(&mut self) -> Vec<FaultSpec> {
        let mut faults = Vec::new();
        for links in ["all", "all", "one", "primaries", "n1>n2", "n2>n3", "n3>n1"] {
            let milliseconds = (1e3 * self.time(1.0)).ceil();
            faults.push(FaultSpec::new("packets", format!("delay={milliseconds}ms")).on(Place::from(links)));
        }
        if !self.cards.iter().any(Card::is_disk_error) && self.turn.rng.random_bool(0.2) {
            let milliseconds = (1e3 * self.time(0.2)).ceil().min(50.0);
            faults.push(FaultSpec::new("disk", format!("slow-fsync={milliseconds}ms")).on(All));
        }
        faults
    }

    /// Adds bursts of faults on one node, each during or just after the last. A burst begins on a random node, or at an
    /// event on that event's node.
    fn returns(&mut self, spacing: f64) {
        let crash = self.card(CRASHES.fits);
        self.card(CUTS.fits);
        let away = Vec::from_iter(self.cards.iter().filter(|card| card.effects.intersects(AWAY)).cloned());
        let wants_error = crash.is_some() && self.turn.rng.random_bool(0.3);
        let disk_error = wants_error.then(|| self.card(Card::is_disk_error)).flatten();
        let space = self.turn.space;
        let mut events = Vec::from_iter(space.log_events().iter().map(|&line| Trigger::Log(line.to_owned())));
        events.extend(space.has_leader().then_some(Trigger::Leader));
        let mut at = self.failover.min(1.0) + self.time(LONGEST);
        while at < self.length {
            let count = self.turn.rng.random_range(2..=4);
            let mut cards = Vec::from_iter((0..count).filter_map(|_| away.choose(self.turn.rng)));
            let mut when = events.choose(self.turn.rng).filter(|_| self.turn.rng.random()).cloned();
            let mut node = Place::numbered(self.turn.rng.random_range(0..self.nodes));
            if let Some((error, crash)) = disk_error.as_ref().zip(crash.as_ref()) {
                // The error may do lasting damage, so it always hits the same node. The crash reveals that damage.
                cards.splice(..2, [error, crash]);
                (when, node) = (None, Place::numbered(self.nodes - 1));
            }
            let place = if when.is_some() { Place::Event } else { node };
            at += self.burst(at, when, cards.iter().map(|card| card.unaimed().on(place.clone())));
            at += self.failover + spacing * self.time(LONGEST);
        }
    }

    /// Adds a burst that begins at this time, or at the first event after it. Returns its length.
    fn burst(&mut self, at: f64, when: Option<Trigger>, faults: impl Iterator<Item = FaultSpec>) -> f64 {
        let mut offset = 0.0;
        let mut length = 0.0_f64;
        for fault in faults {
            let lasts = self.time(LONGEST / 2.0);
            let (at, delay) = if when.is_some() { (at, offset) } else { (at + offset, 0.0) };
            if at + 0.01 < self.length && self.turn.space.allows(self.nodes, &fault) {
                self.steps.push(Step { when: when.clone(), delay, ..Step::new(at, lasts, fault) });
            }
            length = length.max(offset + lasts);
            let is_during = self.turn.rng.random_bool(0.4);
            offset += if is_during { lasts * self.turn.rng.random::<f64>() } else { lasts + self.time(1.0) };
        }
        length
    }
}
