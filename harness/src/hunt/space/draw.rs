//! Generates the next run of a hunt.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{Load, ScheduleSpec, Symptom, Theme};
use squall_results::{Coverage, seed_hex};

use super::calls::PlannedFault;
use super::clients::{Clients, Conditions};
use super::pairs::Card;
use super::script::{SETTLING, Script, Step, has_room, recovering, time};
use super::{Kind, MEMBERS, Pending, Shape, SingleNode, Space, absence, damage, points};
use crate::spec::{SWARM, TestSpec};

/// At most this many runs are under full load at a time. They take all the processor time that they get.
const FULL_LOADS_MAX: usize = 2;

/// The loads for runs whose faults need no particular load.
const LOADS: [Load; 5] = [Load::Light, Load::Busy, Load::Busy, Load::Crowd, Load::Impatient];

/// Operations per key under full load. Short-lived keys provoke races between inserts; long-lived keys, between
/// updates.
const OPS_PER_KEY: [u32; 3] = [8, 40, 200];

/// The minimum length of a run that lasts a number of fault intervals, or in which a node is kept absent.
const RUN_MIN: Duration = Duration::from_secs(4);

/// The length of the run that measures latency and rate.
const SPEED_TIME: Duration = Duration::from_secs(3);

/// The minimum lengths of runs of commands. Each command is a process, so a run gets far fewer of them than operations.
const COMMAND_SECONDS: [u64; 3] = [6, 12, 30];

/// The most operations per second in a run at calls.
const CALLS_RATE_MAX: f64 = 40.0;

/// The workload that checks whether a system answers again after a surge.
const OVERLOAD: &str = "overload";

/// The upgrade of one node, for which no other fault has to wait.
const NEXT_UPGRADE: &str = "upgrade:next";

/// The faults of a run.
pub(super) enum Faults {
    /// The faults that the flags name.
    Given,
    None,
    /// The schedule that `-n swarm` generates from the run's seed.
    Swarm(ScheduleSpec),
    Written(ScheduleSpec),
}

/// A run before its clients are chosen.
pub(super) struct Outline {
    pub(super) kind: Kind,
    pub(super) nodes: usize,
    /// The number of further nodes, which are no members at first.
    pub(super) newcomers: usize,
    pub(super) seed: u64,
    pub(super) faults: Faults,
    pub(super) cards: Vec<Card>,
    pub(super) calls: Vec<PlannedFault>,
    pub(super) interval: Duration,
    pub(super) time_limit: Duration,
    /// The client load; `None` means as many operations as the system can handle.
    pub(super) load: Option<Load>,
    pub(super) symptom: Option<Symptom>,
    /// Whether the run uses the target's default workload and options, so that it can measure the system.
    pub(super) is_plain: bool,
    /// The workload, or `None` to choose one in turn.
    pub(super) workload: Option<String>,
    /// The target's options, or `None` to choose them in turn.
    pub(super) options: Option<Vec<String>>,
}

impl Outline {
    /// Adds a fault that comes and goes at this mean interval throughout the run.
    fn mix_in(&mut self, fault: &str, interval: Duration) {
        let mut schedule = match std::mem::replace(&mut self.faults, Faults::None) {
            Faults::Swarm(schedule) | Faults::Written(schedule) => schedule,
            Faults::Given | Faults::None => ScheduleSpec::default(),
        };
        schedule.mix_in(&fault.into(), time(interval.as_secs_f64()));
        self.faults = Faults::Written(schedule);
    }
}

impl Space<'_> {
    /// The next run; `None` if an active run must end first.
    ///
    /// # Errors
    /// The schedule of the run cannot be written.
    pub(crate) fn draw(&mut self, rng: &mut ChaCha8Rng) -> Result<Option<TestSpec>> {
        let rng = &mut ChaCha8Rng::seed_from_u64(rng.random());
        rng.set_stream(self.shard.0 as u64);
        let outline = self.measurement(rng).or_else(|| self.search(rng));
        outline.map(|outline| self.complete(outline, rng)).transpose()
    }

    /// Forgets a run that was drawn, so that another can take its place. Returns `false` if the run has to be made,
    /// because it measures the system.
    pub(crate) fn discard(&mut self, spec: &TestSpec) -> bool {
        let seed = spec.seed.unwrap_or_default();
        let measures = |run: &Pending| {
            matches!(run.kind, Kind::Failover | Kind::Survey)
                || self.awaits_speed
                || run.nodes == 1 && self.single_node == SingleNode::Untried
        };
        if self.pending.get(&seed).is_some_and(measures) {
            return false;
        }
        // A leftover file is harmless.
        let _ = self.pending.remove(&seed).and_then(|run| run.schedule).map(std::fs::remove_file);
        true
    }

    pub(super) fn is_under_way(&self, is_meant: impl Fn(&Pending) -> bool) -> bool {
        self.pending.values().any(is_meant)
    }

    /// A run that measures the system, if one is due.
    fn measurement(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let nodes = self.usual_size();
        if self.awaits_speed && !self.is_under_way(|run| run.kind == Kind::FullLoad) {
            let outline = self.outline(Kind::FullLoad, nodes, rng);
            return Some(Outline { load: None, time_limit: SPEED_TIME, is_plain: true, ..outline });
        }
        if self.shape == Shape::Unknown {
            let is_due = !self.is_under_way(|run| run.kind == Kind::Survey);
            return is_due.then(|| self.at_calls(Kind::Survey, Vec::new(), rng));
        }
        if let Some(cut) = self.calibration.next_cut()
            && !self.is_under_way(|run| run.kind == Kind::Failover)
        {
            let (fault, cut) = (self.fault_for_failover()?, cut.as_secs_f64());
            // If the leader is unknown, try several nodes.
            let targets =
                match self.target.primaries().map(|_| "primaries").or(self.calibration.needed_node()) {
                    Some(target) => vec![target.to_owned()],
                    None => (1..=nodes.min(3)).map(|node| format!("n{node}")).collect(),
                };
            let step =
                |(nth, target)| Step::new(1.0 + nth as f64 * (cut + 1.0), cut, format!("{fault}@{target}"));
            let steps: Vec<Step> = targets.iter().enumerate().map(step).collect();
            let time_limit = Duration::from_secs_f64(steps.last()?.end() + 1.0);
            let script = Script { name: "failover".to_owned(), steps, ..Script::default() };
            let (faults, load) = (Faults::Written(script.schedule()), Some(Load::Light));
            return Some(Outline {
                faults,
                time_limit,
                load,
                is_plain: true,
                ..self.outline(Kind::Failover, nodes, rng)
            });
        }
        if self.single_node == SingleNode::Untried
            && !self.is_on_first_pass()
            && !self.is_under_way(|run| run.nodes == 1)
        {
            let outline = self.outline(Kind::SingleNode, 1, rng);
            let (load, time_limit) = (Some(Load::Light), Duration::from_secs(1));
            return Some(Outline { load, time_limit, is_plain: true, ..outline });
        }
        None
    }

    /// A run of the kind that is furthest behind its share, among those that can be made now.
    fn search(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        if self.awaits_speed || self.shape == Shape::Unknown {
            return None;
        }
        let awaits_failover = self.calibration.is_first_attempt();
        let mut kinds = self.kinds();
        kinds.retain(|(kind, _)| match kind {
            Kind::Given | Kind::Scenario | Kind::Interruption | Kind::Pair | Kind::Absence | Kind::Damage => {
                !awaits_failover
            }
            Kind::SingleNode => self.single_node == SingleNode::Works,
            Kind::FullLoad => self.has_room_for_full_load(),
            _ => true,
        });
        if self.is_on_first_pass()
            && kinds.iter().any(|(kind, _)| *kind == Kind::Scenario)
            && let Some(outline) = self.patterns(rng)
        {
            return Some(outline);
        }
        loop {
            let card = |(kind, share): &(Kind, f64)| (kind.name().to_owned(), *share);
            let (kind, _) = self.dealer.deal(Coverage::RUNS, kinds.iter().copied(), card, rng)?;
            let nodes = self.sizes.choose(rng).copied().unwrap_or(1);
            let outline = match kind {
                Kind::Scenario => self.scenario(rng),
                Kind::Interruption => self.interruptions(nodes, rng),
                Kind::Pair => self.pair(kind, nodes, rng),
                Kind::Absence => self.absence(rng),
                Kind::Damage => self.damage(rng),
                Kind::Maintenance => self.maintenance(rng),
                Kind::SingleNode => self.pair(kind, 1, rng),
                Kind::Points => self.at_points(rng),
                Kind::FullLoad => Some(self.full_load(rng)),
                Kind::Races => {
                    let nodes = self.small_size("sizes with pauses", rng).unwrap_or(nodes);
                    Some(Outline {
                        load: Some(Load::Busy),
                        time_limit: RUN_MIN,
                        ..self.outline(kind, nodes, rng)
                    })
                }
                Kind::Calls => self.sweep(rng),
                Kind::Outage => self.outages(rng),
                Kind::Procedure => self.around_procedure(rng),
                Kind::Given | Kind::Failover | Kind::Survey => {
                    Some(Outline { faults: Faults::Given, ..self.outline(kind, nodes, rng) })
                }
            };
            if outline.is_some() {
                return outline;
            }
            self.dealer.take_back(Coverage::RUNS, kind.name());
            kinds.retain(|(other, _)| *other != kind);
        }
    }

    fn has_room_for_full_load(&self) -> bool {
        self.pending.values().filter(|run| run.is_full_load).count() < FULL_LOADS_MAX
    }

    /// A seed that selects this kind of schedule and that no other shard uses.
    pub(super) fn seed(&self, theme: Theme, rng: &mut ChaCha8Rng) -> u64 {
        let (themes, (index, shards)) = (Theme::all().count(), self.shard);
        let block = rng.random_range(0..u32::MAX as usize / themes / shards) * shards + index;
        theme.seed_near((block * themes) as u32)
    }

    /// A run without faults that lasts for several failovers.
    pub(super) fn outline(&self, kind: Kind, nodes: usize, rng: &mut ChaCha8Rng) -> Outline {
        let (interval, intervals) = match self.is_given("interval") {
            true => (self.base.interval, rng.random_range(5..=7)),
            false => {
                let usual = if nodes > 1 { self.calibration.interval() } else { Duration::from_secs(1) };
                let interval =
                    Duration::from_millis((usual.as_millis() as f64 * rng.random_range(0.8..1.25)) as u64);
                (
                    interval,
                    if usual.as_secs() < 3 { rng.random_range(5..=7) } else { rng.random_range(3..=4) },
                )
            }
        };
        Outline {
            kind,
            nodes,
            newcomers: 0,
            seed: self.seed(Theme::of(rng.random()), rng),
            faults: Faults::None,
            cards: Vec::new(),
            calls: Vec::new(),
            interval,
            time_limit: interval.saturating_mul(intervals).max(RUN_MIN),
            load: LOADS.choose(rng).copied(),
            symptom: None,
            is_plain: false,
            workload: None,
            options: None,
        }
    }

    /// The time that a run has for its rounds if it needs at least this much. After a slow start it has more.
    pub(super) fn room(&self, least: Duration) -> Duration {
        if self.is_given("time_limit") {
            self.base.time_limit
        } else {
            least.max(self.calibration.shortest_run())
        }
    }

    fn pair(&mut self, kind: Kind, nodes: usize, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let mut outline = self.outline(kind, nodes, rng);
        let deck = self.cards.get(&nodes)?;
        let (interval, mut rounds) = (outline.interval.as_secs_f64(), Vec::new());
        let (mut used, mut room) = (0.0, 0.0);
        // Each round has other faults, while there is time for one more of the usual length.
        while rounds.is_empty() || (kind != Kind::Damage && has_room(used, rounds.len(), room)) {
            let cards = match kind {
                // Damage needs many restarts, and those are quicker without a second fault.
                Kind::Damage => vec![deck.card(deck.damage()?, &mut self.dealer, rng)?],
                _ => deck.deal(&outline.cards, &mut self.dealer, rng)?,
            };
            let mut script = deck.script(&cards, interval, &|fault| self.allows(nodes, fault), rng);
            script.follows_leader &= self.target.primaries().is_some();
            let round = script.length.unwrap_or_default();
            if rounds.is_empty() {
                // Time for several short rounds, or for one long one and the recovery from it.
                let least = (round + round.min(6.0) + 2.0).max(5.0).max(2.5 * interval);
                room = self.room(Duration::from_secs_f64(least)).as_secs_f64();
            }
            used += round + SETTLING * interval;
            rounds.push(script.round());
            outline.cards.extend(cards);
        }
        outline.time_limit = Duration::from_secs_f64(room.max(used - SETTLING * interval));
        outline.faults = Faults::Written(recovering(rounds, 3.0 * interval));
        if nodes == 1 {
            // A crash reveals the most while many operations are in flight.
            outline.load =
                Some(Load::Busy).filter(|_| !self.has_room_for_full_load() || rng.random_bool(0.5));
        }
        if outline.cards.iter().any(Card::causes_latent_damage) {
            outline.symptom = Some(Symptom::LostWrite);
        }
        Some(outline)
    }

    fn damage(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let nodes = *self.sizes.first()?;
        let victims = [("leader", 2.0 * f64::from(self.target.primaries().is_some())), ("any", 1.0)];
        let (victim, _) = self.dealer.deal("damaged nodes", victims, |&(name, it)| (name.into(), it), rng)?;
        let of_leader = if victim == "leader" { self.damaged_leader(nodes, rng) } else { None };
        of_leader.or_else(|| self.pair(Kind::Damage, nodes, rng))
    }

    fn damaged_leader(&mut self, nodes: usize, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let deck = self.cards.get(&nodes)?;
        let card = deck.card(deck.damage()?, &mut self.dealer, rng)?;
        let script = damage::of_the_leader(&card.setting()?, &|fault| self.allows(nodes, fault), rng)?;
        Some(Outline {
            time_limit: Duration::from_secs_f64(script.steps.last()?.end() + 1.0),
            faults: Faults::Written(script.schedule()),
            cards: vec![card],
            load: Some(Load::Light),
            symptom: Some(Symptom::LostWrite),
            ..self.outline(Kind::Damage, nodes, rng)
        })
    }

    fn absence(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let nodes = *self.sizes.first()?;
        let outline = self.outline(Kind::Absence, nodes, rng);
        let (interval, mut dealer) = (outline.interval.as_secs_f64(), std::mem::take(&mut self.dealer));
        let script = absence::script(nodes, interval, &|fault| self.allows(nodes, fault), &mut dealer, rng);
        self.dealer = dealer;
        let script = Script { follows_leader: self.target.primaries().is_some(), ..script? };
        // Allow two rounds, so that the second starts from the terms and logs that the first has left behind.
        let time_limit = Duration::from_secs_f64(2.0 * script.length.unwrap_or_default() + 1.0).max(RUN_MIN);
        let (faults, symptom) = (Faults::Written(script.schedule()), Some(Symptom::LostWrite));
        Some(Outline { faults, time_limit, symptom, ..outline })
    }

    /// Alternates between the smallest replicated cluster and a single node, if the system supports one.
    fn small_size(&mut self, group: &str, rng: &mut ChaCha8Rng) -> Option<usize> {
        let single = (self.single_node == SingleNode::Works).then_some(1);
        self.dealer.deal_evenly(group, self.sizes.first().copied().into_iter().chain(single), rng)
    }

    /// A run in which maintenance operations race with the operations of a workload. Each op set gets an equal share of
    /// these runs, however small its share of the other runs.
    fn maintenance(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let nodes = self.small_size("sizes under maintenance", rng)?;
        let workloads = self.workloads.with_own_operations(&self.coverage);
        let workload = self.dealer.deal_evenly("workloads under maintenance", workloads, rng);
        let (load, time_limit) = (Some(Load::Busy), RUN_MIN);
        Some(Outline { workload, load, time_limit, ..self.outline(Kind::Maintenance, nodes, rng) })
    }

    fn at_points(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        // Include single nodes: there no replica can restore the data that a crash has destroyed.
        let nodes = self.small_size("sizes at points", rng)?;
        if self.points.is_empty(nodes)
            && self.is_under_way(|run| run.kind == Kind::Points && run.nodes == nodes)
        {
            return None;
        }
        let mut outline = self.outline(Kind::Points, nodes, rng);
        let interval = outline.interval.as_secs_f64();
        let mut dealer = std::mem::take(&mut self.dealer);
        let allowed = |fault: &str| self.allows(nodes, fault);
        // One run in ten injects nothing at crash points, and only discovers new ones with other options and workloads.
        let dealt =
            (!rng.random_bool(0.1)).then(|| self.points.deal(nodes, interval, &allowed, &mut dealer, rng));
        let (options, steps) = dealt.flatten().unzip();
        let length = steps.as_deref().map_or(4.0, |steps| points::length(steps, interval));
        let script = points::script(steps.unwrap_or_default(), length, &allowed);
        self.dealer = dealer;
        (outline.faults, outline.options) = (Faults::Written(script.schedule()), options);
        outline.time_limit = Duration::from_secs_f64(length);
        // Each call at a crash point costs a round trip to the agent.
        outline.load = Some(Load::Light);
        Some(outline)
    }

    fn full_load(&mut self, rng: &mut ChaCha8Rng) -> Outline {
        let nodes = self.usual_size();
        let time_limit = Duration::from_secs(if nodes == 1 { 10 } else { 4 });
        Outline { load: None, time_limit, ..self.outline(Kind::FullLoad, nodes, rng) }
    }

    /// Adds the target's maintenance operations to some runs, because they trigger most of a server's rarely used code.
    fn add_maintenance(&self, outline: &mut Outline, rng: &mut ChaCha8Rng) {
        let chance = match outline.kind {
            _ if outline.is_plain => 0.0,
            Kind::Maintenance => 1.0,
            Kind::Points => 0.9,
            Kind::FullLoad => 0.25,
            _ => 0.5,
        };
        if !self.has_maintenance || !rng.random_bool(chance) || !self.allows(outline.nodes, "maintenance") {
            return;
        }
        let interval = match outline.kind {
            Kind::Points | Kind::Maintenance => Duration::from_millis(100),
            _ => (outline.interval / 4).max(Duration::from_millis(300)),
        };
        outline.mix_in("maintenance", interval);
    }

    /// Lets the nodes of some runs be upgraded one by one between their other faults. In runs at crash points, that
    /// reaches the code with which the new version converts old data.
    fn add_upgrade(&self, outline: &mut Outline, rng: &mut ChaCha8Rng) {
        let chance = match outline.kind {
            _ if outline.is_plain || self.target.versions().is_none() || self.is_given("nemesis") => return,
            Kind::Given | Kind::Procedure => return,
            Kind::Points => 0.8,
            _ => 0.5,
        };
        if rng.random_bool(chance) && self.allows(outline.nodes, NEXT_UPGRADE) {
            outline.mix_in(NEXT_UPGRADE, outline.interval / 2);
        }
    }

    /// Chooses the clients of a run, and sets every flag that was not given.
    fn complete(&mut self, mut outline: Outline, rng: &mut ChaCha8Rng) -> Result<TestSpec> {
        self.add_upgrade(&mut outline, rng);
        self.add_maintenance(&mut outline, rng);
        let Outline { kind, nodes, seed, faults, cards, calls, interval, load, symptom, is_plain, .. } =
            outline;
        let mut spec = self.base.clone().seed(seed);
        let workload = match outline.workload {
            None if is_plain => self.workloads.usual().map(str::to_owned),
            None => self.workloads.deal(symptom, load.is_none(), &self.coverage, &mut self.dealer, rng),
            chosen => chosen,
        };
        // `overload` expects every node to answer at the end, but one with a damaged disk may stay down.
        let is_unfair = workload.as_deref() == Some(OVERLOAD) && cards.iter().any(Card::causes_latent_damage);
        let workload = if is_unfair { self.workloads.usual().map(str::to_owned) } else { workload };
        let options = match outline.options {
            Some(options) => options,
            None if is_plain => Vec::new(),
            None => self.variations.deal(&self.coverage, &mut self.dealer, rng),
        };
        spec.options.extend(options.iter().cloned());
        if !self.is_given("workload") {
            spec.workload = workload.or(spec.workload);
        }
        if outline.newcomers > 0 {
            spec = spec.nodes(nodes + outline.newcomers).option(MEMBERS, nodes);
        } else if !self.is_given("nodes") {
            spec = spec.nodes(nodes);
        }
        spec.pauses.extend((!is_plain).then(|| self.deal_pauses(kind, rng)).flatten());
        spec.interval = interval;
        if !self.is_given("time_limit") || kind == Kind::Failover {
            // A run on a cluster that is slow to start should not consist mostly of start-up.
            let shortest = if is_plain { Duration::ZERO } else { self.calibration.shortest_run() };
            let time_limit = outline.time_limit.max(shortest);
            spec.time_limit = Duration::from_secs(time_limit.as_secs_f64().round() as u64);
        }
        if !self.is_given("time_limit") && self.has_commands() {
            let seconds = self.dealer.deal_evenly("seconds of commands", COMMAND_SECONDS, rng);
            spec.time_limit = spec.time_limit.max(Duration::from_secs(seconds.unwrap_or_default()));
        }
        if !self.is_given("ops_per_key") && load.is_none() && !is_plain {
            spec.ops_per_key =
                self.dealer.deal_evenly("operations per key", OPS_PER_KEY, rng).unwrap_or(spec.ops_per_key);
        }
        self.choose_clients(&mut spec, (kind, nodes, load), rng);
        let mut schedule = None;
        spec = match faults {
            Faults::Given => spec,
            Faults::None => spec.nemesis("none"),
            Faults::Swarm(_) => spec.nemesis(SWARM),
            Faults::Written(table) => {
                let path = schedule.insert(self.schedules.join(format!("{}.toml", seed_hex(seed))));
                std::fs::create_dir_all(&self.schedules)
                    .and_then(|()| std::fs::write(&path, table.to_string()))
                    .with_context(|| format!("cannot write {}", path.display()))?;
                spec.schedule(&path)
            }
        };
        let (is_full_load, began) = (load.is_none(), Instant::now());
        self.pending
            .insert(seed, Pending { kind, nodes, is_full_load, cards, calls, options, schedule, began });
        Ok(spec)
    }

    /// Sets the flags for the clients that were not given.
    fn choose_clients(
        &self,
        spec: &mut TestSpec,
        (kind, nodes, load): (Kind, usize, Option<Load>),
        rng: &mut ChaCha8Rng,
    ) {
        let workload = spec.workload.clone().unwrap_or_default();
        let (calibration, are_processes) = (&self.calibration, self.hints.clients_are_processes);
        let fit = Conditions {
            calibration,
            workload: &workload,
            nodes,
            time_limit: spec.time_limit,
            are_processes,
        };
        let mut clients = match self.has_commands() {
            true => Clients::of_commands(self.base.op_timeout, rng),
            false => Clients::draw(load, &fit, rng),
        };
        if matches!(kind, Kind::Survey | Kind::Calls) {
            // A call has to be made, but not often, and whichever actions the seed would have left out.
            clients.rate = clients.rate.min(CALLS_RATE_MAX);
            spec.actions = spec.actions.take().filter(|actions| actions != SWARM);
        }
        if kind == Kind::Interruption && workload == "register" && !self.is_given("ops_per_key") {
            // Only the last value of a key shows a lost write or a lost delete for long, so use many keys.
            spec.ops_per_key = OPS_PER_KEY[1];
        }
        if !self.is_given("concurrency") {
            spec.concurrency = clients.concurrency;
        }
        if !self.is_given("rate") {
            spec.rate = Some(clients.rate);
        }
        // `overload` treats a time-out at the end of the run as a violation.
        if !self.is_given("op_timeout") && workload != OVERLOAD {
            spec.op_timeout = clients.op_timeout;
        }
        if !self.is_given("sticky") {
            spec.sticky = clients.sticky;
        }
    }
}
