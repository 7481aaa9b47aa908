//! Executes a schedule, as the generator of the nemesis operations.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde_json::{Value, json};
use squall_history::{Op, Process, Type};
use squall_workloads::generator::Threads;
use squall_workloads::{Context, Generator, Next};

use super::lane::{Act, Lane, nanos};
use super::swarm::Drawn;
use super::trigger::Seen;
use super::{Length, Phase, ScheduleData};
use crate::nodes::Exchange;
use crate::recovery::RECOVER;
use crate::runner::at_point::{AT_POINT, AtPoint, HeldCall, MISSED};
use crate::runner::chaos::{heal_only, ids_of};
use crate::runner::roles::FIND_LEADER;
use crate::runner::values::{TOGETHER, Together};
use crate::streams::stream;

/// How often the player is polled while it waits for an event, and how often if each event has it polled anyway.
const LOOK_EVERY_NS: u64 = 5_000_000;
const FOLLOWED_EVERY_NS: u64 = 1_000_000_000;

/// How often the player checks whether a crash point is due to be armed.
const ARM_EVERY_NS: u64 = 1_000_000;

/// Plays a schedule: the generator of a run's nemesis.
///
/// Steps run at their planned offsets from the start of the phase, however long earlier operations take. A fault's
/// duration counts from the completion of its injection. A phase begins at the planned end of the previous one or,
/// after a wait for recovery or for a leader, when that wait is over.
pub(super) struct Player {
    plot: Arc<ScheduleData>,
    seed: u64,
    round: u32,
    /// The index of the next phase.
    next_phase: usize,
    current: Option<Current>,
    /// The start time of the next phase. The first phase starts with the run.
    begin_ns: u64,
    /// The operations that are already due, in order. The last operation of a lane's `Act` carries the lane's index.
    queue: VecDeque<(Op, Option<usize>)>,
    /// The lane whose `Act` is finished by the operation in progress.
    acting: Option<usize>,
    /// The number of faults in force, per kind.
    open: Vec<u32>,
    /// For each lane, the value with which its last injection completed. It has the ids of the faults.
    injected: BTreeMap<usize, Value>,
    /// No operation is due before this time.
    idle_until_ns: u64,
    /// The number of reported events at the last check; `None` forces a new check.
    heeded: Option<u64>,
    /// Whether this is a forecast without a cluster. Each awaited event then occurs once, as early as possible.
    foresees: bool,
    /// The time of the next check whether a crash point is due to be armed.
    arm_ns: u64,
    /// The trigger index and the arm id of each pending operation at a crash point.
    at_points: VecDeque<(usize, u64)>,
    /// The faults of each pending injection.
    injecting: VecDeque<Vec<usize>>,
}

/// The current phase.
struct Current {
    phase: usize,
    begun_ns: u64,
    lanes: Vec<Lane>,
    /// The alias for the leader, while the phase waits to learn which node is leader.
    awaited: Option<String>,
    /// The swap between the alias and the leader's real name.
    exchange: Option<Exchange>,
}

impl Player {
    /// Creates a player, and arms the crash points of the steps at time zero, so that agents can receive them before
    /// the first client starts.
    pub(super) fn new(plot: Arc<ScheduleData>, seed: u64) -> Player {
        let first = plot.phases.first().filter(|phase| phase.leader.is_none());
        let steps = first.iter().flat_map(|phase| &phase.steps).filter(|step| step.at.is_zero());
        for when in steps.filter_map(|step| step.when) {
            plot.triggers.arm(when, 0);
        }
        let player = Player::unarmed(plot, seed);
        player.watch_next_phases();
        player
    }

    /// Has the nodes watched for the events of the phase that is due, and of the one after it. Events that are noticed
    /// late then still get a time before their phase.
    fn watch_next_phases(&self) {
        if !self.foresees {
            let next = self.plot.phases.iter().cycle().skip(self.next_phase).take(2);
            self.plot.triggers.turn_to(next.flat_map(|phase| &phase.steps).filter_map(|step| step.when));
        }
    }

    fn unarmed(plot: Arc<ScheduleData>, seed: u64) -> Player {
        let open = vec![0; plot.kinds.len()];
        Player {
            plot,
            seed,
            round: 0,
            next_phase: 0,
            current: None,
            begin_ns: 0,
            queue: VecDeque::new(),
            acting: None,
            open,
            injected: BTreeMap::new(),
            idle_until_ns: 0,
            heeded: None,
            foresees: false,
            arm_ns: 0,
            at_points: VecDeque::new(),
            injecting: VecDeque::new(),
        }
    }

    /// A player for a forecast.
    pub(super) fn foreseeing(plot: Arc<ScheduleData>, seed: u64) -> Player {
        Player { foresees: true, ..Player::unarmed(plot, seed) }
    }

    pub(super) fn plot(&self) -> &ScheduleData {
        &self.plot
    }

    /// Begins the next phase, unless there is none.
    fn begin(&mut self, begun_ns: u64) {
        let plot = self.plot.clone();
        if self.next_phase == plot.phases.len() {
            self.next_phase = 0;
            self.round += 1;
        }
        if plot.rounds.is_some_and(|rounds| self.round >= rounds) {
            return;
        }
        let index = self.next_phase;
        self.next_phase += 1;
        let phase = &plot.phases[index];
        let drawn = phase.swarm.as_ref().map(|swarm| swarm.draw(&plot.faults, self.seed, self.round, index));
        self.announce(phase, drawn.as_ref());
        if let Length::Recovered { within, settled } = phase.length {
            let mut value = json!({ "within_s": within.as_secs_f64() });
            if settled {
                value["settled"] = true.into();
            }
            self.push(Op::new(RECOVER).value(value));
        }
        let lanes = plot.lanes(self.seed, self.round, index, &drawn.unwrap_or_default());
        if let Some(leader) = &phase.leader {
            self.push(Op::new(FIND_LEADER).value(json!(leader)));
        }
        let awaited = phase.leader.clone();
        self.current = Some(Current { phase: index, begun_ns, lanes, awaited, exchange: None });
        self.await_events(phase);
    }

    /// Makes the steps of a new phase wait for their events.
    fn await_events(&mut self, phase: &Phase) {
        self.heeded = None;
        let Some(Current { begun_ns, lanes, .. }) = &mut self.current else { return };
        for lane in lanes {
            let Lane::Step(stepping) = lane else { continue };
            let step = &phase.steps[stepping.place()];
            let Some(when) = step.when else { continue };
            if self.foresees {
                let time_ns = begun_ns.saturating_add(nanos(step.at));
                let seen = Seen::foreseen(self.plot.triggers.trigger(when), time_ns);
                stepping.offer_event(Arc::new(seen), *begun_ns, step);
            } else {
                self.plot.triggers.begin(when);
            }
        }
    }

    /// Triggers the steps whose events were reported since the last check.
    fn heed_events(&mut self) {
        let triggers = &self.plot.triggers;
        let events = Some(triggers.events());
        if std::mem::replace(&mut self.heeded, events) == events {
            return;
        }
        let Some(Current { phase, begun_ns, lanes, awaited: None, .. }) = &mut self.current else {
            return;
        };
        for lane in lanes {
            let Lane::Step(stepping) = lane else { continue };
            let step = &self.plot.phases[*phase].steps[stepping.place()];
            let Some(when) = step.when else { continue };
            let Some(seen) = triggers.last(when) else { continue };
            if stepping.offer_event(seen, *begun_ns, step) {
                // A crash point counts as reached only once the agent confirms that it still holds the call.
                if !triggers.is_point(when) {
                    triggers.meet(when);
                    if step.every.is_none() && self.plot.rounds == Some(1) {
                        triggers.finish(when);
                    }
                }
                self.idle_until_ns = 0;
            }
        }
    }

    /// Arms the crash points of the steps that have begun to wait by `now_ns`.
    fn arm_points(&mut self, now_ns: u64) {
        let Some(Current { phase, begun_ns, lanes, awaited: None, .. }) = &self.current else { return };
        self.arm_ns = now_ns.saturating_add(ARM_EVERY_NS);
        for lane in lanes {
            if let Lane::Step(stepping) = lane
                && let Some(when) = self.plot.phases[*phase].steps[stepping.place()].when
                && stepping.waits_at(now_ns.saturating_sub(*begun_ns))
            {
                self.plot.triggers.arm(when, now_ns);
            }
        }
    }

    /// If a lane has just queued an injection at a crash point, wraps it in an `at-point` operation, which first checks
    /// that the system call is still held.
    fn inject_at_point(&mut self, lane: usize) -> Option<()> {
        let Current { phase, lanes, .. } = self.current.as_ref()?;
        let Lane::Step(stepping) = &lanes[lane] else { return None };
        let step = &self.plot.phases[*phase].steps[stepping.place()];
        let when = step.when?;
        let seen = stepping.cause()?;
        let armed = seen.held?;
        let call = HeldCall {
            node: seen.node.clone(),
            arm: armed.id,
            pattern: self.plot.triggers.pattern(when)?.to_string(),
            armed_ns: armed.since_ns,
            hold_ms: nanos(step.hold).div_ceil(1_000_000),
        };
        let once_per_action = self.plot.once_per_action;
        let (op, _) = self.queue.back_mut()?;
        *op = Op::new(AT_POINT).value(json!(AtPoint {
            call,
            f: op.f.to_string(),
            value: op.value.take(),
            once_per_action
        }));
        self.at_points.push_back((when, armed.id));
        Some(())
    }

    /// Disarms the crash point of a completed operation. If the call was no longer held, the step waits again.
    fn completed_at_point(&mut self, event: &Op) {
        let Some((when, arm)) = self.at_points.pop_front() else { return };
        self.plot.triggers.disarm(|armed| armed.id == arm);
        if event.value.get(MISSED).is_none() {
            return self.plot.triggers.meet(when);
        }
        if let Some((current, lane)) = self.current.as_mut().zip(self.acting.take())
            && let Lane::Step(stepping) = &mut current.lanes[lane]
        {
            let act = stepping.missed();
            self.carry_out(act, lane);
        }
    }

    /// Logs the phase and the randomly enabled faults to the history, if there is anything worth logging.
    fn announce(&mut self, phase: &Phase, drawn: Option<&Drawn>) {
        let mut words = Vec::new();
        if self.plot.phases.len() > 1 || phase.name.is_some() {
            words
                .push(format!("phase {}", phase.name.clone().unwrap_or_else(|| self.next_phase.to_string())));
            if self.plot.rounds != Some(1) {
                words.push(format!("round {}", self.round + 1));
            }
        }
        if let (Some(swarm), Some(drawn)) = (&phase.swarm, drawn) {
            words.push(swarm.told(drawn, &self.plot.faults));
        }
        if !words.is_empty() {
            self.push(Op::new("log").value(words.join(", ")).kind(Type::Info));
        }
    }

    /// Queues the operations that are due, and returns the time of the next poll. `None` if that depends on an event,
    /// or if nothing is left.
    fn fill(&mut self, now_ns: u64) -> Option<u64> {
        if self.foresees || self.plot.triggers.is_empty() {
            return self.fill_by_time(now_ns);
        }
        let is_armed = now_ns >= self.arm_ns;
        if is_armed {
            self.arm_points(now_ns);
        }
        self.heed_events();
        let until_ns = self.fill_by_time(now_ns);
        let look_ns = match (self.plot.triggers.is_followed(), is_armed) {
            (false, _) => now_ns.saturating_add(LOOK_EVERY_NS),
            (true, false) => self.arm_ns,
            (true, true) => {
                let waits = self.current.iter().flat_map(|Current { begun_ns, lanes, .. }| {
                    lanes.iter().filter_map(|lane| Some(begun_ns.saturating_add(lane.waits_ns()?)))
                });
                waits
                    .filter(|&from_ns| from_ns > now_ns)
                    .fold(now_ns.saturating_add(FOLLOWED_EVERY_NS), u64::min)
            }
        };
        Some(until_ns.map_or(look_ns, |until_ns| until_ns.min(look_ns)))
    }

    fn fill_by_time(&mut self, now_ns: u64) -> Option<u64> {
        let plot = self.plot.clone();
        let current = self.current.as_mut().filter(|current| current.awaited.is_none())?;
        if now_ns < self.idle_until_ns {
            return Some(self.idle_until_ns);
        }
        let phase = &plot.phases[current.phase];
        let end_ns = match phase.length {
            Length::Endless => u64::MAX,
            Length::For(length) => current.begun_ns.saturating_add(nanos(length)),
            Length::Recovered { .. } => return None,
        };
        let first = current.lanes.iter_mut().enumerate().min_by_key(|(_, lane)| lane.due_ns());
        let due_ns =
            first.as_ref().map_or(u64::MAX, |(_, lane)| current.begun_ns.saturating_add(lane.due_ns()));
        if due_ns.min(end_ns) > now_ns {
            // Cache the time, because the controller polls after every operation of every client.
            self.idle_until_ns = if due_ns.min(end_ns) < u64::MAX { due_ns.min(end_ns) } else { 0 };
            return Some(due_ns.min(end_ns)).filter(|&until| until < u64::MAX);
        }
        match first {
            Some((at, lane)) if due_ns < end_ns => {
                let act = lane.act(&plot, &phase.steps, current.exchange.as_ref());
                self.heeded = None;
                self.carry_out(act, at);
                self.inject_at_point(at);
                match self.queue.back_mut() {
                    Some((_, lane)) => *lane = Some(at),
                    // No healing was queued, because another fault of this kind is still in force.
                    None => self.completed(at, due_ns),
                }
            }
            _ => self.end(end_ns),
        }
        Some(now_ns)
    }

    fn push(&mut self, op: Op) {
        self.queue.push_back((op, None));
    }

    /// Notifies a lane that its operation has completed.
    fn completed(&mut self, lane: usize, now_ns: u64) {
        let Some(Current { phase, begun_ns, lanes, .. }) = &mut self.current else { return };
        lanes[lane].completed(now_ns.saturating_sub(*begun_ns), &self.plot.phases[*phase].steps);
        self.idle_until_ns = 0;
    }

    fn carry_out(&mut self, act: Act, lane: usize) {
        let injected = self.injected.remove(&lane).unwrap_or_default();
        let plot = self.plot.clone();
        match act {
            Act::Inject(fault, value) => {
                self.injecting.push_back(vec![fault]);
                self.open[plot.faults[fault].kind] += 1;
                self.push(Op::new(plot.kind_of(fault).ops.inject.clone()).value(json!(value)));
            }
            Act::Together { nodes, faults, after } => {
                self.injecting.push_back(faults.iter().map(|(fault, _)| *fault).collect());
                let mut named = Vec::new();
                for (fault, value) in faults {
                    self.open[plot.faults[fault].kind] += 1;
                    named.push((plot.kind_of(fault).name.clone(), value));
                }
                self.push(Op::new(TOGETHER).value(json!(Together { nodes, faults: named, after })));
            }
            Act::Heal(faults) => {
                for (at, &fault) in faults.iter().enumerate() {
                    let kind = plot.faults[fault].kind;
                    let open = &mut self.open[kind];
                    *open = open.saturating_sub(1);
                    let heal = Op::new(plot.kind_of(fault).ops.heal.clone());
                    let is_last_of_kind =
                        faults[at + 1..].iter().all(|&later| plot.faults[later].kind != kind);
                    // A fault that cannot heal alone waits for the last of its kind.
                    if *open == 0 {
                        self.push(heal);
                    } else if plot.kind_of(fault).overlap.heals_alone() && is_last_of_kind {
                        self.push(heal.value(heal_only(&injected)));
                    }
                }
            }
        }
    }

    /// Ends the phase and heals its remaining faults.
    fn end(&mut self, end_ns: u64) {
        for (kind, open) in self.plot.kinds.iter().zip(&mut self.open) {
            if std::mem::take(open) > 0 {
                self.queue.push_back((Op::new(kind.ops.heal.clone()), None));
            }
        }
        self.plot.triggers.disarm(|_| true);
        self.watch_next_phases();
        self.current = None;
        self.acting = None;
        self.begin_ns = end_ns;
    }

    fn done(&self) -> bool {
        self.current.is_none() && self.queue.is_empty()
    }
}

impl ScheduleData {
    /// The lanes of a phase, including those for the faults that a swarm has drawn.
    pub(super) fn lanes(&self, seed: u64, round: u32, at: usize, drawn: &Drawn) -> Vec<Lane> {
        let phase = &self.phases[at];
        let prefix = format!("schedule/{round}/{at}");
        let mix = phase.mix.iter().map(|&fault| (fault, self.faults[fault].interval));
        let mut lanes = Vec::new();
        for (fault, interval) in mix.chain(drawn.iter().copied()) {
            let rng = stream(seed, &format!("{prefix}/{}", self.faults[fault].spec));
            lanes.push(Lane::mix(fault, interval, rng));
        }
        for (index, step) in phase.steps.iter().enumerate() {
            lanes.push(Lane::step(index, step, stream(seed, &format!("{prefix}/step {index}"))));
        }
        lanes
    }
}

impl Generator for Player {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        loop {
            if let Some((op, lane)) = self.queue.front() {
                // Log entries also wait for an idle nemesis, so that none is mistaken for the completion of a fault.
                if !ctx.free.contains(Threads::NEMESIS) {
                    return Next::Pending(None);
                }
                let op = op.clone().process(Process::Nemesis).at(ctx.time_ns);
                self.acting = *lane;
                self.queue.pop_front();
                return Next::Op(op);
            }
            if self.current.is_none() {
                self.begin(self.begin_ns);
                if self.done() {
                    return Next::Done;
                }
                continue;
            }
            match self.fill(ctx.time_ns) {
                Some(now_ns) if now_ns <= ctx.time_ns => {}
                until => return Next::Pending(until),
            }
        }
    }

    fn update(&mut self, _: &mut Context<'_>, event: &Op) {
        if event.process != Process::Nemesis || event.kind != Type::Info {
            return;
        }
        let is_injection = [AT_POINT, TOGETHER].contains(&&*event.f)
            || self.plot.kinds.iter().any(|kind| kind.ops.inject == event.f);
        if is_injection
            && let Some(faults) = self.injecting.pop_front()
            && !self.foresees
        {
            self.plot.turns.add(&faults, &ids_of(&event.value));
        }
        if event.f == AT_POINT {
            self.completed_at_point(event);
        }
        if event.f == RECOVER {
            self.end(event.time_ns);
        } else if event.f == FIND_LEADER
            && let Some(current) = &mut self.current
        {
            let names =
                current.awaited.take().zip(event.value.as_str()).filter(|(role, leader)| role != leader);
            current.exchange = names.map(|(role, leader)| Exchange([role, leader.to_owned()]));
            current.begun_ns = event.time_ns;
        } else if let Some(lane) = self.acting.take() {
            self.injected.insert(lane, event.value.clone());
            self.completed(lane, event.time_ns);
        }
    }
}
