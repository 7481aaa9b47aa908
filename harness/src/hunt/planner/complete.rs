//! Completes the outline of a run: chooses its workload, options and clients, and sets every flag that was not given.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_results::seed_hex;

use super::Planner;
use crate::hunt::space::MEMBERS;
use crate::hunt::space::cards::Card;
use crate::hunt::space::clients::{Clients, Conditions};
use crate::hunt::space::outline::{Faults, Measurement, Outline};
use crate::hunt::space::pace::BURST;
use crate::hunt::strategies::Drawn;
use crate::spec::values::parse_concurrency;
use crate::spec::{SWARM, TestSpec};

/// Operations per key under full load. Short-lived keys provoke races between inserts; long-lived keys, between
/// updates.
const OPS_PER_KEY: [u32; 3] = [8, 40, 200];

/// Only the last value of a register shows a lost write or a lost delete for long, so other runs use many of them.
const OPS_PER_REGISTER: [u32; 2] = [16, 60];

/// The minimum lengths of runs of commands. Each command is a process, so a run gets far fewer of them than operations.
const COMMAND_SECONDS: [u64; 3] = [6, 12, 30];

/// The workload that checks whether a system answers again after a surge.
const OVERLOAD: &str = "overload";

/// The upgrade of one node, for which no other fault has to wait.
const NEXT_UPGRADE: &str = "upgrade:next";

/// The mean interval of maintenance operations that come back to back, and the least one otherwise.
const CONTINUOUSLY: Duration = Duration::from_millis(100);
const MAINTENANCE_INTERVAL_MIN: Duration = Duration::from_millis(300);

impl Planner<'_> {
    /// Adds upgrades and maintenance operations to some runs.
    fn add_operations(&self, outline: &mut Outline, rng: &mut ChaCha8Rng) {
        let space = &self.space;
        let additions = outline.additions;
        if space.target.versions().is_some()
            && !space.is_given("nemesis")
            && additions.upgrade.is_some_and(|chance| rng.random_bool(chance))
            && space.allows(outline.nodes, &NEXT_UPGRADE.into())
        {
            outline.mix_in(NEXT_UPGRADE, outline.interval / 2);
        }
        if space.has_maintenance
            && rng.random_bool(additions.maintenance)
            && space.allows(outline.nodes, &"maintenance".into())
        {
            let usual = (outline.interval / 4).max(MAINTENANCE_INTERVAL_MIN);
            outline
                .mix_in("maintenance", if additions.maintains_continuously { CONTINUOUSLY } else { usual });
        }
    }

    /// The test of a run, which is active from now on.
    pub(super) fn complete(
        &mut self,
        strategy: &'static str,
        mut outline: Outline,
        rng: &mut ChaCha8Rng,
    ) -> Result<TestSpec> {
        let Outline { nodes, seed, interval, load, symptom, is_plain, .. } = outline;
        if !is_plain {
            self.add_operations(&mut outline, rng);
        }
        let space = &self.space;
        let mut spec = space.base.clone().seed(seed);
        let workload = match outline.workload.clone() {
            None if is_plain => space.workloads.usual().map(str::to_owned),
            None => space.workloads.deal(symptom, load.is_none(), &space.coverage, &mut self.dealer, rng),
            chosen => chosen,
        };
        // `overload` expects every node to answer at the end, but one with a damaged disk may stay down.
        let is_unfair =
            workload.as_deref() == Some(OVERLOAD) && outline.cards.iter().any(Card::causes_latent_damage);
        let workload = if is_unfair { space.workloads.usual().map(str::to_owned) } else { workload };
        let options = match outline.options.clone() {
            Some(options) => options,
            None if is_plain => Vec::new(),
            None => space.variations.deal(&space.coverage, &mut self.dealer, rng),
        };
        spec.options.extend(options.iter().cloned());
        if !space.is_given("workload") {
            spec.workload = workload.or(spec.workload);
        }
        if outline.newcomers > 0 {
            spec = spec.nodes(nodes + outline.newcomers).option(MEMBERS, nodes);
        } else if !space.is_given("nodes") {
            spec = spec.nodes(nodes);
        }
        if !is_plain && space.has_races() && rng.random_bool(outline.additions.pauses) {
            spec.pauses.push(self.pauses.deal(&mut self.dealer, rng));
        }
        spec.interval = interval;
        if !space.is_given("time_limit") || outline.measures == Some(Measurement::Failover) {
            // A run on a cluster that is slow to start should not consist mostly of start-up.
            let shortest = if is_plain { Duration::ZERO } else { space.calibration.shortest_run() };
            let is_burst = outline.measures == Some(Measurement::Speed) && space.has_backlog();
            let time_limit = if is_burst { BURST } else { outline.time_limit.max(shortest) }
                .max(space.pace.shortest_run());
            spec.time_limit = Duration::from_secs(time_limit.as_secs_f64().round() as u64);
        }
        if !space.is_given("time_limit") && space.has_commands() {
            // The survey and the sweep know how long they need.
            let choices = if is_plain { &COMMAND_SECONDS[..1] } else { &COMMAND_SECONDS };
            let seconds = self.dealer.deal_evenly("seconds of commands", choices.iter().copied(), rng);
            spec.time_limit = spec.time_limit.max(Duration::from_secs(seconds.unwrap_or_default()));
        }
        if !space.is_given("ops_per_key") && !is_plain {
            let is_register = spec.workload.as_deref() == Some("register");
            let (group, choices): (_, &[u32]) = match load {
                None => ("operations per key", &OPS_PER_KEY),
                Some(_) => ("operations per register", if is_register { &OPS_PER_REGISTER } else { &[] }),
            };
            spec.ops_per_key =
                self.dealer.deal_evenly(group, choices.iter().copied(), rng).unwrap_or(spec.ops_per_key);
        }
        let age = self.age(&mut spec, &mut outline, rng);
        self.choose_clients(&mut spec, &outline, rng);
        if let (Some(age), Faults::Written(schedule)) = (age, &mut outline.faults) {
            schedule.begin_after(age);
            spec.time_limit += age;
        }
        if let Some(chosen) = self.strategies.iter().find(|other| other.name() == strategy) {
            chosen.adjust(&mut spec);
        }
        let mut schedule = None;
        spec = match &outline.faults {
            Faults::Given => spec,
            Faults::None => spec.nemesis("none"),
            Faults::Swarm(_) => spec.nemesis(SWARM),
            Faults::Written(written) => {
                let path = schedule.insert(self.schedules.join(format!("{}.toml", seed_hex(seed))));
                std::fs::create_dir_all(&self.schedules)
                    .and_then(|()| std::fs::write(&path, written.to_string()))
                    .with_context(|| format!("cannot write {}", path.display()))?;
                spec.schedule(&path)
            }
        };
        self.active.insert(seed, Drawn { strategy, outline, options, schedule });
        Ok(spec)
    }

    /// Sets the flags for the clients that were not given.
    fn choose_clients(&self, spec: &mut TestSpec, outline: &Outline, rng: &mut ChaCha8Rng) {
        let (space, &Outline { nodes, load, .. }) = (&self.space, outline);
        let workload = spec.workload.clone().unwrap_or_default();
        let calibration = &space.calibration;
        let are_processes = space.hints.clients_are_processes;
        let fit = Conditions {
            calibration,
            workload: &workload,
            nodes,
            time_limit: spec.time_limit,
            are_processes,
        };
        let clients = match space.has_commands() {
            true => Clients::of_commands(space.base.op_timeout, rng),
            false => Clients::draw(load, &fit, rng),
        };
        if outline.has_all_actions || space.pace.needs_all_actions {
            spec.actions = spec.actions.take().filter(|actions| actions != SWARM);
        }
        if !space.is_given("concurrency") {
            let is_survey = space.has_actions() && outline.measures == Some(Measurement::Survey);
            let most = space.pace.clients_max(is_survey, spec.op_timeout);
            let are_many = parse_concurrency(&clients.concurrency, nodes).is_ok_and(|drawn| drawn > most);
            spec.concurrency = if are_many { most.to_string() } else { clients.concurrency };
        }
        if !space.is_given("rate") {
            let rate = clients.rate.min(outline.rate_max);
            let most = space.pace.rate_max(spec.time_limit, outline.measures == Some(Measurement::Speed));
            spec.rate = Some(most.filter(|&most| rate == 0.0 || most < rate).unwrap_or(rate));
        }
        // `overload` treats a time-out at the end of the run as a violation. Only the user knows how long an action
        // may take.
        if !space.is_given("op_timeout") && workload != OVERLOAD && !space.has_actions() {
            spec.op_timeout = clients.op_timeout;
        }
        if !space.is_given("sticky") {
            spec.sticky = clients.sticky;
        }
    }
}
