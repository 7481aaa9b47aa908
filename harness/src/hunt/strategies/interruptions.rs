//! Rounds in which one fault begins a change in the cluster, such as an election, and random faults interrupt it.
//!
//! Scenarios have the orders of faults that are known to do harm. These rounds look for others: the faults, their
//! nodes and their times are all drawn, but the times lie within the change, where random faults seldom fall.

use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{Aim, Effects, FaultSpec, NodeChoice, Place, Trigger};

use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::cards::{Card, Cards};
use crate::hunt::space::dealer::Dealer;
use crate::hunt::space::outline::{Faults, Outline};
use crate::hunt::space::script::{Allowed, SETTLING, Script, Step, has_room, name_of, settling};

/// The effects with which a node is away for exactly as long as the fault lasts.
const AWAY: Effects = Effects::CUTS_NETWORK.union(Effects::PAUSES).union(Effects::KEEPS_DOWN);

/// The effects of requests to the cluster.
const REQUESTS: Effects = Effects::CHANGES_MEMBERS.union(Effects::MOVES_LEADER);

pub(super) struct Interruptions;

impl Strategy for Interruptions {
    fn name(&self) -> &'static str {
        "interruptions"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        are_possible(space).then(|| 5.0 / space.calibration.slowness())
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let nodes = turn.nodes;
        let outline = turn.outline(nodes);
        let interval = outline.interval.as_secs_f64();
        let room = turn.space.room(outline.time_limit).as_secs_f64();
        let deck = turn.space.cards.get(&nodes)?;
        let has_leader = turn.space.has_leader();
        let mut events: Vec<_> =
            turn.space.log_events().iter().map(|&line| Trigger::Log(line.to_owned())).collect();
        events.extend(has_leader.then_some(Trigger::Leader));

        let mut drawn = Rounds {
            deck,
            interval,
            events,
            allowed: &|fault| turn.space.allows(nodes, fault),
            dealer: turn.dealer,
            rng: turn.rng,
            cards: Vec::new(),
        };
        let mut rounds = Vec::new();
        let mut used = 0.0;
        while has_room(used, rounds.len(), room + 1.0)
            && let Some(mut script) = drawn.next()
        {
            script.follows_leader &= has_leader;
            used += script.length.unwrap_or_default() + SETTLING * interval;
            rounds.push(script.round());
        }
        let cards = drawn.cards;
        // A cluster that does not settle gets no further round, which might hide that it was stuck.
        let time_limit = Duration::from_secs_f64(used.ceil());
        let workload = turn.workload_for_rounds();
        let faults = (!rounds.is_empty()).then(|| Faults::Written(settling(rounds, used.max(room))))?;
        Some(Outline { faults, cards, time_limit, workload, ..outline })
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.can_time_faults()
    }
}

/// A change that a cluster goes through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Election,
    /// A follower returns and catches up.
    Return,
    Members,
    Handover,
    /// Nodes handle an error of their disks.
    DiskError,
}

/// Each change with its weight. A run has either changes of members or disk errors, so these come less often anyway.
const CHANGES: [(Change, f64); 5] = [
    (Change::Election, 3.0),
    (Change::Return, 1.5),
    (Change::Members, 2.0),
    (Change::Handover, 1.5),
    (Change::DiskError, 2.5),
];

/// The time of an interruption, relative to the fault that begins the change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// Just before it, so that the change happens under the interruption.
    Before,
    During,
    /// Around its healing.
    End,
    /// When a node is elected or logs a rare event.
    Event,
}

const MOMENTS: [Moment; 4] = [Moment::Before, Moment::During, Moment::End, Moment::Event];

impl Change {
    fn begins_with(self, card: &Card) -> bool {
        match self {
            Change::Election => card.effects.intersects(AWAY) && card.aim == Aim::Leader,
            Change::Return => card.effects.intersects(AWAY) && card.aim == Aim::Follower,
            Change::Members => card.effects.contains(Effects::CHANGES_MEMBERS),
            Change::Handover => card.effects.contains(Effects::MOVES_LEADER),
            Change::DiskError => card.is_disk_error(),
        }
    }

    /// The moments at which the cluster is busy with the change. The first interruption comes at one of them.
    fn moments(self) -> &'static [Moment] {
        match self {
            Change::Election => &[Moment::During],
            Change::Return => &[Moment::End, Moment::Event],
            Change::Members | Change::Handover => &[Moment::Before, Moment::During],
            Change::DiskError => &MOMENTS,
        }
    }
}

/// Whether the system has elections, and some fault can begin one.
fn are_possible(space: &Space<'_>) -> bool {
    let nodes = space.usual_size();
    nodes > 2 && space.cards.get(&nodes).is_some_and(|deck| deck.has(|card| card.effects.intersects(AWAY)))
}

fn restarts_voters(card: &Card) -> bool {
    card.effects.contains(Effects::KEEPS_DOWN) && card.aim != Aim::Leader
}

fn interrupts(card: &Card) -> bool {
    card.effects.intersects(AWAY | REQUESTS) && !card.effects.contains(Effects::WIPES)
}

/// Whether the fault crashes the nodes on which `cause` has failed the disks.
fn crashes_after(cause: &Card, card: &Card) -> bool {
    // Two random majorities would differ.
    let aim = if cause.aim == Aim::Majority { Aim::All } else { cause.aim };
    cause.is_disk_error() && card.is_kill() && card.aim == aim
}

/// Draws the rounds of one run. Times are in seconds.
struct Rounds<'a> {
    deck: &'a Cards,
    interval: f64,
    /// The events that a step can wait for.
    events: Vec<Trigger>,
    allowed: Allowed<'a>,
    dealer: &'a mut Dealer,
    rng: &'a mut ChaCha8Rng,
    /// The faults of the rounds so far.
    cards: Vec<Card>,
}

impl Rounds<'_> {
    fn card(&mut self, group: &str, fits: impl Fn(&Card) -> bool) -> Option<Card> {
        let card =
            self.deck.any(group, &|card| fits(card) && card.goes_with(&self.cards), self.dealer, self.rng)?;
        self.cards.push(card.clone());
        Some(card)
    }

    /// A random time between these multiples of the interval.
    fn intervals(&mut self, least: f64, most: f64) -> f64 {
        self.interval * self.rng.random_range(least..most)
    }

    /// Like `intervals`, for a time that need not grow with the time of a failover.
    fn short(&mut self, least: f64, most: f64) -> f64 {
        self.interval.min(1.0) * self.rng.random_range(least..most)
    }

    /// The time at which these steps are over, with an allowance for the events that they wait for.
    fn end(&self, steps: &[Step]) -> f64 {
        let ends =
            steps.iter().map(|step| step.end() + if step.when.is_some() { 0.7 * self.interval } else { 0.0 });
        ends.fold(0.0, f64::max)
    }

    fn next(&mut self) -> Option<Script> {
        let deck = self.deck;
        let earlier = &self.cards;
        let changes = CHANGES
            .into_iter()
            .filter(|(change, _)| deck.has(|card| change.begins_with(card) && card.goes_with(earlier)));
        let (change, _) = self.dealer.deal(
            "changes",
            changes,
            |(change, weight)| (format!("{change:?}"), *weight),
            self.rng,
        )?;
        let cause = self.card(&format!("{change:?}"), |card| change.begins_with(card))?;
        let lasts = if change == Change::DiskError { self.short(0.5, 1.5) } else { self.intervals(1.0, 1.5) };
        let mut first = Step::new(self.short(0.3, 0.6), lasts, cause.fault(deck.nodes));
        let mut steps = Vec::new();
        let mut is_typical = change != Change::DiskError;
        let mut kinds = vec![cause.kind];
        for _ in 0..usize::from(is_typical) + usize::from(self.rng.random_bool(0.5)) {
            let moment = *if is_typical { change.moments() } else { &MOMENTS }.choose(self.rng)?;
            // In an election it matters most what the voters forget.
            let is_restart = is_typical && change == Change::Election && self.rng.random_bool(0.75);
            let fits = if is_restart { restarts_voters } else { interrupts };
            // Faults of one kind would be healed together.
            let card = self.card("interruptions", |card| fits(card) && !kinds.contains(&card.kind));
            kinds.extend(card.as_ref().map(|card| card.kind));
            steps.extend(card.map(|card| self.interruption(&card, moment, (change, &first))));
            is_typical = false;
        }
        if change == Change::Members {
            // A node cannot join without a majority, and no other fault is healed while it tries.
            let overlapping = steps.iter().filter(|step: &&Step| step.at < first.end());
            first.lasts =
                Some(overlapping.map(|step| step.end() + 0.01).fold(first.end(), f64::max) - first.at);
        }
        steps.extend(self.crash_after_error(&cause, &first));
        steps.insert(0, first);
        let name = name_of(steps.iter().flat_map(|step| &step.faults));
        steps.extend(self.last_crash(self.end(&steps)));
        let length = self.end(&steps) + self.short(0.1, 0.3);
        steps.extend(self.slowness(change).map(|fault| Step::new(0.0, length, fault)));
        // A disk error may do lasting damage, so it must hit the same node in every round.
        let follows_leader = change != Change::DiskError;
        Some(Script { name, steps, length: Some(length), follows_leader, ..Script::default() })
    }

    fn interruption(&mut self, card: &Card, moment: Moment, (change, cause): (Change, &Step)) -> Step {
        let mut fault = card.fault(self.deck.nodes);
        if card.aim == Aim::Follower && self.rng.random() {
            fault = Some(fault.on(Place::numbered(1))).filter(self.allowed).unwrap_or(fault);
        }
        let is_outage = matches!(card.aim, Aim::Majority | Aim::All);
        let is_brief = is_outage || self.rng.random_bool(if card.is_crash() { 0.7 } else { 0.3 });
        let lasts = if is_brief { self.short(0.02, 0.2) } else { self.intervals(0.7, 1.2) };
        let step = Step::new(cause.at, lasts, fault.clone());
        match (moment, self.events.choose(self.rng).cloned()) {
            (Moment::Before, _) => {
                let earlier = self.short(0.01, 0.25);
                Step::new(cause.at - earlier, lasts + earlier, fault)
            }
            (Moment::Event, Some(event)) => {
                let there =
                    card.aim != Aim::Default && !is_outage && (self.allowed)(&fault.on(Place::numbered(0)));
                let faults = vec![if there { fault.on(Place::Event) } else { fault }];
                let at = if change == Change::Return { cause.end() } else { cause.at };
                Step { at, when: Some(event), faults, ..step }
            }
            (Moment::End | Moment::Event, _) => Step { at: cause.end() + self.short(-0.15, 0.4), ..step },
            // The votes are cast after a time-out, and a failover takes about two thirds of an interval.
            (Moment::During, _) if change == Change::Election => {
                let again = is_brief && card.is_crash() && self.rng.random();
                let repeats = again.then(|| (lasts + self.intervals(0.1, 0.3), 3));
                Step { at: cause.at + self.intervals(0.35, if again { 0.6 } else { 0.95 }), repeats, ..step }
            }
            // Other changes begin at once, and most of their steps are soon over.
            (Moment::During, _) => {
                let share: f64 = self.rng.random();
                Step { at: cause.at + self.intervals(0.01, 0.8) * share, ..step }
            }
        }
    }

    /// A crash of the nodes whose disks have failed, either during the errors or after the nodes have carried on.
    fn crash_after_error(&mut self, cause: &Card, errors: &Step) -> Option<Step> {
        let loses = self.rng.random_bool(0.7);
        let card = self.card("crashes", |card| {
            crashes_after(cause, card) && card.effects.contains(Effects::LOSES_UNSYNCED) == loses
        });
        let card = card.or_else(|| self.card("crashes", |card| crashes_after(cause, card)))?;
        let at = errors.end() + self.short(-0.3, 0.4);
        Some(Step::new(at, (errors.end() - at).max(0.0) + 0.02, card.fault(self.deck.nodes)))
    }

    /// Sometimes a crash of all nodes at the end, which shows whether the outcome of the change was saved.
    fn last_crash(&mut self, after: f64) -> Option<Step> {
        let is_due = self.rng.random_bool(0.3);
        let card = self.card("crashes", |card| is_due && card.is_kill() && card.aim == Aim::All)?;
        Some(Step::new(after + self.short(0.05, 0.6), 0.02, card.fault(self.deck.nodes)))
    }

    /// Usually a delay for the whole round, which makes each step of the change long enough to be interrupted.
    fn slowness(&mut self, change: Change) -> Option<FaultSpec> {
        let share = self.rng.random_range(0.15_f64..0.65).powi(2);
        let milliseconds = (1e3 * self.interval.min(3.0) * share).ceil();
        let last = self.deck.nodes;
        let links =
            ["all", "all", "all", "n1", "n2", "n1>n2", &format!("n1>n{last}"), &format!("n{last}>n1")]
                .map(Place::from)
                .choose(self.rng)?
                .clone();
        let tenth = self.rng.random_range(0..10);
        if tenth > 6 || (tenth == 6 && change == Change::DiskError) {
            return None;
        }
        let of_packets = FaultSpec::new("packets", format!("delay={milliseconds}ms")).on(links);
        let of_disks =
            FaultSpec::new("disk", format!("slow-fsync={}ms", milliseconds.min(50.0))).on(NodeChoice::All);
        let fault = if tenth < 6 { of_packets } else { of_disks };
        (self.allowed)(&fault).then_some(fault)
    }
}
