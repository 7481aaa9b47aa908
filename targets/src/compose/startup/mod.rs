//! Brings a compose stack up: starts each replica after its dependencies, restarts it as its policy says, and decides
//! when the stack is up.

mod clients;
mod unit;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use futures_util::future::try_join_all;
use squall_history::parallel::Locked;
use squall_history::{Crash, text};
use squall_history::{Doubt, Effects, Remark, Subject};
use squall_node::restart::{Backoff, Restart};
use tokio::time::sleep;

use self::unit::{LISTENS_WITHIN, STARTING, Stage, State, Unit};
use super::{Composition, Replica, health, volumes};
use crate::cluster::{Cluster, NodeHandle};
use crate::compose::launcher::Launcher;
use crate::interface::{Exemption, StartTimeout, TRY_EVERY};
use crate::spec::service::{Condition, Dependency};

/// The interval between two looks at a replica.
const POLL: Duration = Duration::from_millis(50);

/// How long a stack with restart policies must stay up before an exit needs a fault that explains it.
const STAYS_UP: Duration = Duration::from_secs(1);

/// The longest wait before a restart while the stack comes up.
const DELAY_MAX: Duration = Duration::from_secs(2);

/// A service that is always restarted no longer delays the stack if it has exited with 0 after this many restarts.
const JOB_AFTER_RESTARTS: u32 = 3;

/// Compose's interval between health checks.
const HEALTH_INTERVAL: Duration = Duration::from_secs(30);

fn ending(exit: &Crash) -> String {
    match (&exit.signal, exit.exit_code) {
        (Some(signal), _) => format!("was ended by {signal}"),
        (None, code) => format!("exited with code {}", code.unwrap_or_default()),
    }
}

impl Launcher<'_> {
    /// Starts all replicas, and returns when the stack is up.
    pub(crate) async fn bring_stack_up(&self, stack: &Composition, cluster: &Cluster) -> Result<()> {
        let local = cluster.local().context("a compose stack starts on local nodes only")?;
        let mut units = Vec::new();
        let mut users = Vec::new();
        for replica in &stack.replicas {
            let image = self.image_of(&replica.process, None)?;
            let health = health::of(&replica.process, &image);
            let node = cluster.nodes.get(usize::from(replica.node.number) - 1);
            units.push(Unit { replica, cluster: local, node, health, state: Mutex::default() });
            let mortal_node = node.map(NodeHandle::name).filter(|_| self.can_lose_power(replica));
            users.push(volumes::User { service: replica.service(), image, mortal_node });
        }
        let created = volumes::create(&users, local).await;
        *self.containers.volumes.locked() = created.map_err(|error| StartTimeout(format!("{error:#}")))?;
        let (units, newcomers): (Vec<_>, Vec<_>) =
            units.into_iter().partition(|it| it.node.is_none_or(NodeHandle::is_member));
        if let Err(error) = local.resolve(self.names_for(stack, "")) {
            let sentence = format!("clients cannot resolve the names of services: {error:#}");
            self.containers.doubt_setup("names", &sentence);
        }
        let tended = try_join_all(units.iter().map(|unit| self.tend(unit, &units)));
        let mut serving = tokio::select! {
            biased;
            failed = tended => return failed.map(drop),
            serving = self.await_stack(stack, &units) => serving?,
        };
        for unit in &units {
            let (state, name) = (unit.state(), unit.name());
            if let Some(node) = unit.node.filter(|_| unit.may_be_job()) {
                node.may_finish(&unit.replica.process.name);
            }
            if let Some(node) = unit.node.filter(|_| !unit.replica.service().must_finish) {
                node.set_policy(&unit.replica.process.name, unit.replica.process.restart).await?;
            }
            if state.restarts > 0 {
                self.containers
                    .remark(Remark::RestartedAtStart { service: name.to_owned(), times: state.restarts });
            }
        }
        // A replica that starts later gets clients if those of the same image do.
        let is_served = |new: &&Unit<'_>| {
            units
                .iter()
                .any(|it| serving.contains(&it.id()) && it.replica.process.image == new.replica.process.image)
        };
        serving.extend(Vec::from_iter(newcomers.iter().filter(is_served).map(Unit::id)));
        *self.containers.serving.locked() = Some(serving);
        self.containers.handles.locked().clone_from(&cluster.nodes);
        Ok(())
    }

    fn can_lose_power(&self, replica: &Replica) -> bool {
        let exempt = Exemption::nodes(&self.containers.exemptions(), Effects::KILL);
        !self.deployment.spec.spared_nodes.contains(&replica.node.number.into())
            && !exempt.contains(&replica.node.name)
    }

    /// Runs a replica, and keeps its state up to date. Returns only an error.
    async fn tend(&self, unit: &Unit<'_>, all: &[Unit<'_>]) -> Result<Infallible> {
        let (Replica { process, node: layout, .. }, service) = (unit.replica, unit.replica.service());
        for dependency in &service.depends_on {
            unit.state.locked().why = format!("it waits for {}", dependency.service);
            for other in all.iter().filter(|other| other.replica.service().name == dependency.service) {
                await_dependency(unit, dependency, other).await?;
            }
        }
        let node = match unit.node {
            Some(node) => node.clone(),
            None => unit.cluster.start_temporary(layout.number).await?,
        };
        let mut backoff = Backoff::default();
        let stage = loop {
            let started = self.start_container(process, &[], &node).await;
            started.map_err(|error| unit.failure(&format!("cannot start: {error:#}")))?;
            let exit = self.watch(unit, &node).await?;
            let (restarts, is_success) = (unit.state().restarts, exit.exit_code == Some(0));
            let is_done = is_success && (restarts >= JOB_AFTER_RESTARTS || service.must_finish);
            let is_restarted = process.restart.covers(is_success, restarts) && !is_done;
            let delay = backoff.after(unit.state().uptime().unwrap_or_default()).min(DELAY_MAX);
            // An exit at this stage is no finding, and neither is what the process has logged before it.
            node.crashes(&self.deployment.spec.crashes, true, Duration::default).await?;
            if !is_restarted {
                let mut on_it = self.containers.dependencies_on(&service.name).peekable();
                let is_optional =
                    unit.node.is_none() && on_it.peek().is_some() && on_it.all(|it| !it.is_required);
                break match (is_success, is_optional) {
                    (true, _) => Stage::Finished,
                    (false, true) => Stage::Failed,
                    (false, false) => bail!(unit.failure(&ending(&exit))),
                };
            }
            let why =
                format!("it {}, and was restarted {}", ending(&exit), text::count(restarts + 1, "time"));
            *unit.state.locked() =
                State { stage: Stage::Restarting, restarts: restarts + 1, listens: Vec::new(), why };
            sleep(delay).await;
        };
        if stage == Stage::Failed {
            self.containers.remark(Remark::OptionalServiceFailed { service: unit.name().to_owned() });
        }
        node.may_finish(&process.name);
        node.need_not_stay_up(&process.name);
        if unit.node.is_none() {
            node.close().await;
        }
        unit.state.locked().stage = stage;
        pending().await
    }

    /// Follows a replica that was just started until it exits.
    async fn watch(&self, unit: &Unit<'_>, node: &NodeHandle) -> Result<Crash> {
        let process = &unit.replica.process;
        let (began, mut checked) = (Instant::now(), None::<Instant>);
        let mut asked = began;
        unit.state.locked().stage = Stage::Started(began);
        loop {
            sleep(POLL).await;
            if let Some(exit) = node.exit_of(&process.name).await? {
                return Ok(exit);
            }
            // A replica that is up matters only if it may still open the port of the clients.
            if unit.pending().is_none()
                && (unit.state().serves(self.sought_port()) || asked.elapsed() < TRY_EVERY)
            {
                continue;
            }
            asked = Instant::now();
            let mut sockets = node.observe("signal").await?;
            unit.state.locked().listens = serde_json::from_value(sockets["at"].take()).unwrap_or_default();
            let state = unit.state();
            let is_due = checked.is_none_or(|at| at.elapsed() >= TRY_EVERY);
            if !unit.has_check() || state.stage != Stage::Started(began) || !is_due {
                continue;
            }
            // The images of databases first run a server that only they can reach, to create the data. It may pass a
            // check that Compose, which checks less often, would not have run yet.
            let interval = unit.health.interval.unwrap_or(HEALTH_INTERVAL).min(LISTENS_WITHIN);
            let is_early =
                began.elapsed() < if sockets["listens"] == true { HEALTH_INTERVAL } else { interval };
            if unit.replica.driver.is_some() && !state.serves(None) && is_early {
                unit.state.locked().why = STARTING.to_owned();
                continue;
            }
            match self.check_health(process, node).await {
                Ok(()) => unit.state.locked().stage = Stage::Healthy(began),
                Err(error) => unit.state.locked().why = format!("{error:#}"),
            }
            checked = Some(Instant::now());
        }
    }

    /// Waits until the stack is up, and returns the numbers of the nodes that get clients.
    async fn await_stack(&self, stack: &Composition, units: &[Unit<'_>]) -> Result<BTreeSet<usize>> {
        let of_checks = units.iter().filter(|_| !stack.has_own_limit).map(|unit| unit.health.patience());
        let (within, began) = (of_checks.fold(self.deployment.ready_within(), Duration::max), Instant::now());
        let has_policy = units.iter().any(|unit| unit.replica.process.restart != Restart::Never);
        let (mut up_since, mut served_since) = (None, None);
        loop {
            sleep(POLL).await;
            let is_late = began.elapsed() > within;
            let mut pending = Vec::from_iter(units.iter().filter_map(|unit| Some((unit, unit.pending()?))));
            if is_late {
                pending.retain(|(unit, why)| !self.is_dispensable(unit, why));
                // A replica that waits is not the cause.
                pending.sort_by_key(|(unit, _)| unit.state().stage == Stage::Waiting);
                if let Some((unit, why)) = pending.first() {
                    bail!(unit.failure(&format!("is not up after {} s: {why}", within.as_secs())));
                }
            }
            let serving = self.find_servers(units, &mut served_since, &mut pending, is_late)?;
            let reasons = pending.iter().map(|(unit, why)| (unit.replica.node.name.clone(), why.clone()));
            *self.containers.pending.locked() = reasons.collect();
            if !pending.is_empty() {
                up_since = None;
            } else if !has_policy
                || is_late
                || up_since.get_or_insert_with(Instant::now).elapsed() >= STAYS_UP
            {
                return Ok(serving);
            }
        }
    }

    /// Whether the stack counts as up although the time for this replica is over. Compose does not mind a service that
    /// is unhealthy, unless another waits for it.
    fn is_dispensable(&self, unit: &Unit<'_>, why: &str) -> bool {
        let (state, service) = (unit.state(), unit.replica.service());
        let is_steady = state.restarts == 0 || state.uptime() > Some(LISTENS_WITHIN);
        if !matches!(state.stage, Stage::Started(_)) || !is_steady || service.must_finish {
            return false;
        }
        let gets_clients = match self.sought_port() {
            Some(port) => state.serves(Some(port)),
            None => self.has_clients() && self.serves_clients(unit.id() - 1),
        };
        let is_awaited = self
            .containers
            .dependencies_on(&service.name)
            .any(|it| it.is_required && it.condition == Condition::Healthy);
        let is_needed = gets_clients || is_awaited;
        if unit.has_check() && !is_needed {
            let sentence =
                format!("{} did not become healthy: {why}; mend it or its health check", unit.name());
            let process = (unit.replica.node.name.clone(), unit.replica.process.name.clone());
            self.containers
                .unhealthy
                .locked()
                .insert(process, Doubt::new(Subject::Health, unit.name(), sentence));
        }
        !unit.has_check() || !is_needed
    }
}

/// Waits until `other` meets the condition under which `unit` depends on it.
async fn await_dependency(unit: &Unit<'_>, dependency: &Dependency, other: &Unit<'_>) -> Result<()> {
    let never = |why: &str| {
        let what =
            format!("{} waits until {} is healthy, but {} {why}", unit.name(), other.name(), other.name());
        if dependency.is_required { Err(StartTimeout(what).into()) } else { Ok(()) }
    };
    // Compose stops waiting for an optional service once that counts as unhealthy.
    let patience = Some(other.health.patience()).filter(|it| !it.is_zero());
    let patience = patience.unwrap_or(HEALTH_INTERVAL).min(HEALTH_INTERVAL);
    loop {
        match (dependency.condition, other.state().stage) {
            (Condition::Healthy, _) if !other.has_check() => return never("has no health check"),
            (Condition::Healthy, Stage::Finished | Stage::Failed) => return never("has exited"),
            (Condition::Healthy, Stage::Started(at))
                if !dependency.is_required && at.elapsed() > patience =>
            {
                return Ok(());
            }
            (_, Stage::Waiting) => {}
            (Condition::Started, _)
            | (Condition::Healthy, Stage::Healthy(_))
            | (_, Stage::Finished | Stage::Failed) => {
                return Ok(());
            }
            _ => {}
        }
        sleep(POLL).await;
    }
}
