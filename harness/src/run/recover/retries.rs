//! After the recovery: repeats the user's actions and loads, to see that they work as well as before the faults.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Result;
use squall_targets::user_test::commands::Session;
use squall_workloads::Generator;
use squall_workloads::generator::{GeneratorExt as _, clients};

use crate::controller::own_operations::{Broken, OwnOperations};
use crate::controller::write_probe;
use crate::run::drive::Driver;

/// How long an action or a load that has stopped working is tried again, in a run without faults.
const RETRIES_MAX: Duration = Duration::from_secs(5);

/// A bound above the time that a pass of a load may take.
const PASS_MAX: Duration = Duration::from_secs(3600);

/// The clients that perform some operations.
#[derive(Clone, Copy)]
pub(super) enum Performer {
    Workload,
    /// The loads beside the workload.
    Loads,
}

impl Performer {
    fn operations(self, driver: &Driver<'_>) -> OwnOperations {
        match self {
            Performer::Workload => driver.owed.operations.clone(),
            Performer::Loads => driver.owed.loads.clone(),
        }
    }

    /// The commands, unless the operations are actions.
    fn commands(self, driver: &Driver<'_>) -> Option<Session> {
        match self {
            Performer::Workload => driver.clients.commands.clone(),
            Performer::Loads => driver.commands().cloned(),
        }
    }

    async fn perform(
        self,
        driver: &mut Driver<'_>,
        operations: Box<dyn Generator>,
        within: Duration,
    ) -> Result<()> {
        let mut limited = clients(operations.time_limit(within)).boxed();
        let Some(mut loads) = driver.loads.take_if(|_| matches!(self, Performer::Loads)) else {
            return driver.interpreter.run(limited.as_mut(), driver.sink).await;
        };
        let performed = driver.record_during(loads.perform(limited), within + PASS_MAX).await;
        driver.loads = Some(loads);
        performed?.unwrap_or(Ok(()))
    }
}

/// Repeats each action and load until it has succeeded again, and then until it does so about as often as before the
/// faults. If a node is down with an excuse, so that the cluster `is_whole` no more, one success suffices. Returns
/// those that the faults have broken.
pub(super) async fn retry(driver: &mut Driver<'_>, healed_ns: u64, is_whole: bool) -> Result<Broken> {
    let journal = &driver.record.faults;
    let faults_ns = journal.first().zip(journal.last()).map(|(first, last)| first.time_ns..last.time_ns);
    let within = if faults_ns.is_some() { driver.nemesis.recovery_wait.within } else { RETRIES_MAX };
    let mut broken = Broken::default();
    for performer in [Performer::Workload, Performer::Loads] {
        let own = performer.operations(driver);
        own.begin_retries(faults_ns.as_ref(), healed_ns);
        repeat_due(driver, performer, within).await?;
        let has_all = is_whole && own.due().is_empty();
        if let Some(faults_ns) = faults_ns.as_ref().filter(|_| is_whole) {
            compare(driver, performer, faults_ns).await?;
        }
        if *driver.ending.now.borrow() {
            return Ok(Broken::default());
        }
        own.conclude(faults_ns.as_ref(), &driver.run.ledger.obligations(), &mut broken);
        if let Some(faults_ns) = faults_ns.as_ref().filter(|_| has_all && broken.error.is_none()) {
            retry_on_replicas(driver, performer, faults_ns.start).await?;
        }
    }
    Ok(broken)
}

/// Repeats the operations that are due, until they have succeeded or the time is over.
pub(super) async fn repeat_due(
    driver: &mut Driver<'_>,
    performer: Performer,
    within: Duration,
) -> Result<()> {
    let own = performer.operations(driver);
    let due = own.due();
    let retries = match performer.commands(driver) {
        _ if due.is_empty() => return Ok(()),
        Some(commands) => own.watching(commands.retries(due, within)),
        None => own.retrying(driver.nemesis.operations.clone().rate(write_probe::RATE_HZ)).boxed(),
    };
    performer.perform(driver, retries, within).await
}

/// Continues the workload for this long, and then gives each load the time for one pass.
pub(super) async fn keep_busy(driver: &mut Driver<'_>, time: Duration) -> Result<()> {
    let within = driver.nemesis.recovery_wait.within;
    if driver.clients.commands.is_none() {
        let operations = driver.nemesis.operations.clone().rate(driver.run.config.rate_hz.unwrap_or(0.0));
        Performer::Workload.perform(driver, operations.boxed(), time).await?;
    }
    let performer = if driver.loads.is_some() { Performer::Loads } else { Performer::Workload };
    let Some(commands) = performer.commands(driver) else { return Ok(()) };
    let passes = commands.retries(performer.operations(driver).all(), within);
    performer.perform(driver, passes, time).await
}

/// Continues the operations, at the rate that they had before the faults, until each is as successful as it was then,
/// or the time for the recovery is over.
async fn compare(driver: &mut Driver<'_>, performer: Performer, faults_ns: &Range<u64>) -> Result<()> {
    let own = performer.operations(driver);
    own.begin_comparisons(faults_ns, &driver.run.system.accepted());
    let within = driver.nemesis.recovery_wait.within;
    if own.being_compared().is_empty() {
        return Ok(());
    }
    let Some(commands) = performer.commands(driver) else {
        // Clients leave a replica that fails, and would then see only the others.
        if own.has_replicas(faults_ns.start)
            && driver.nemesis.recovery_wait.cluster.nodes.iter().all(|it| it.is_member())
        {
            driver.interpreter.return_to_nodes()?;
        }
        let actions = driver.nemesis.operations.clone().rate(driver.run.config.rate_hz.unwrap_or(0.0));
        return performer.perform(driver, own.comparing(actions).boxed(), within).await;
    };
    let deadline = Instant::now() + within;
    while let Some(left) = deadline.checked_duration_since(Instant::now()) {
        let loads = own.being_compared();
        if loads.is_empty() || *driver.ending.now.borrow() {
            break;
        }
        performer.perform(driver, own.watching(commands.retries(loads, within)), left).await?;
    }
    Ok(())
}

/// Repeats the operations on each node where they have worked before the faults, and failed since.
async fn retry_on_replicas(driver: &mut Driver<'_>, performer: Performer, first_fault_ns: u64) -> Result<()> {
    let own = performer.operations(driver);
    let wait = &driver.nemesis.recovery_wait;
    let within = wait.within;
    let Some(replicas) = own.replicas.get().filter(|_| wait.cluster.nodes.iter().all(|it| it.is_member()))
    else {
        return Ok(());
    };
    replicas.begin_retries(first_fault_ns);
    if !own.due().is_empty() {
        driver.interpreter.return_to_nodes()?;
        repeat_due(driver, performer, within).await?;
        replicas.conclude(&driver.run.ledger.obligations());
    }
    Ok(())
}
