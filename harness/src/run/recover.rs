//! The phases after the time limit: heal the faults, wait until the cluster has recovered, and do the final reads.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Error, Result};
use squall_checkers::history::{FinalRecovery, Process, Subject};
use squall_checkers::{Checker as _, History, Judge, Op, Recovered, Recovery, Type, Valid};
use squall_nemeses::{Chaos, RECOVER, forgotten};
use squall_targets::user_test::program::ACTIONS;
use squall_workloads::Generator;
use squall_workloads::generator::{GeneratorExt as _, clients, nemesis, once, sleep};
use squall_workloads::interpreter::Event;

use super::cluster::not_healed;
use super::drive::Driver;
use super::{final_reads, stuck};
use crate::controller::event_queue::Flusher;
use crate::controller::own_operations::TIMEOUT;
use crate::controller::readiness::{NemesisClient, RecoveryWait};
use crate::controller::{late_removals, write_probe};

/// How long an action or a load that has stopped working is tried again, in a run without faults.
const RETRIES_MAX: Duration = Duration::from_secs(5);

/// A run that only lists calls goes on for this many time-outs of an operation, until every action has succeeded.
const SURVEY_TIMEOUTS: u32 = 3;

/// How long a test program may take for an action that has timed out, in a run without faults.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// A bound above the time that any health check may ask for.
const HEALTH_MAX: Duration = Duration::from_secs(3600);

const HANGS: &str = "so either it or the system hangs: give its requests a time-out";

/// Leaves the faults in force for a hold. Returns the means to heal them later.
pub(super) async fn leave_faults(driver: &mut Driver<'_>) -> (Chaos, RecoveryWait) {
    driver.sink.event(Event::Phase("violation found"));
    read_journal(driver).await;
    (driver.nemesis.chaos.clone(), driver.nemesis.recovery_wait.clone())
}

/// Heals all faults, however the main phase ended; healing a fault a second time does nothing. Returns the faults that
/// could not be healed.
pub(super) async fn heal(driver: &mut Driver<'_>, is_intact: bool) -> Vec<(String, Error)> {
    let is_violated = driver.ending.is_violated();
    let is_found = is_violated && !driver.run.ledger.has_test_error();
    driver.sink.event(Event::Phase(if is_found { "violation found, healing" } else { "healing" }));
    let NemesisClient { chaos, recovery_wait, .. } = &mut driver.nemesis;
    let unhealed = recovery_wait.heal(chaos, is_intact && !is_violated).await;
    driver.record.notes.extend(unhealed.iter().map(not_healed));
    read_journal(driver).await;
    unhealed
}

async fn read_journal(driver: &mut Driver<'_>) {
    driver.record.faults = driver.nemesis.chaos.events().await;
    driver.record.lacking = driver.nemesis.chaos.lacking().await;
}

/// Waits for the cluster to recover, and reads its final state, unless the run has ended early.
pub(super) async fn recover(
    driver: &mut Driver<'_>,
    unhealed: &[(String, Error)],
    reads: Option<Box<dyn Generator>>,
    recorder: &Flusher,
) -> Result<()> {
    if driver.ending.is_stopped() || driver.ending.is_violated() {
        return Ok(());
    }
    if driver.monitors.watches_calls() && !driver.has_faults {
        driver.owed.operations.await_first_successes();
        repeat_due(driver, SURVEY_TIMEOUTS * driver.run.system.spec.op_timeout).await?;
    }
    let (silent, is_violation) = await_recovery(driver, unhealed).await?;
    if is_violation && driver.run.options.shortcuts.ends_unrecovered {
        return Ok(());
    }
    if let Some(reads) = reads {
        final_reads::perform(driver, reads, recorder, silent.is_empty()).await?;
    }
    if let Some(program) = driver.clients.program.clone().filter(|_| !driver.has_faults) {
        // After a fault, a call may wait for ever on a connection that the other side has forgotten.
        let limit = driver.run.system.spec.op_timeout.max(ANSWER_MAX);
        if !record_during(driver, program.all_answered(), limit).await? && !*driver.ending.now.borrow() {
            driver.run.ledger.test_error(format!("an action of the test program never returned, {HANGS}"));
        }
    }
    if !driver.rules.is_empty() {
        driver.sink.event(Event::Phase("checking the rules"));
        let (rules, system) = (driver.rules.clone(), &driver.run.system);
        record_during(driver, rules.conclude(system.eventually_within(), &silent), 2 * system.rules_max())
            .await?;
    }
    if let Some(count) = driver.run.system.target.messages_between_servers().await {
        driver.monitors.observe(Judge::messages_event(count));
    }
    Ok(())
}

/// Keeps the history and the display going while waiting for `work`. Returns whether it was done before the `limit`
/// and before the run was ended.
async fn record_during(
    driver: &mut Driver<'_>,
    work: impl Future<Output = ()>,
    limit: Duration,
) -> Result<bool> {
    let mut idle = clients(sleep(limit));
    tokio::select! {
        biased;
        ended = driver.interpreter.run(&mut idle, driver.sink) => ended.map(|()| false),
        () = work => Ok(true),
    }
}

/// Waits until every node answers and the operations succeed again, and records the result in the history. Returns the
/// nodes that do not answer, and whether the result is a violation.
async fn await_recovery(
    driver: &mut Driver<'_>,
    unhealed: &[(String, Error)],
) -> Result<(Vec<String>, bool)> {
    let Driver { run, sink, record, interpreter, has_faults, .. } = driver;
    let NemesisClient { recovery_wait, operations, start, .. } = &mut driver.nemesis;
    let healed_ns = start.elapsed().as_nanos() as i64;
    sink.event(Event::Phase("waiting for recovery"));
    let mut probe = operations.probe(if *has_faults { recovery_wait.within } else { Duration::ZERO });
    let (target, cluster) = (recovery_wait.target.clone(), recovery_wait.cluster.clone());
    let mut added_again = BTreeSet::new();
    let recovered = async {
        tokio::join!(
            recovery_wait.last(operations, &record.faults, unhealed),
            interpreter.run(&mut probe, *sink)
        )
    };
    let (last, probed) = tokio::select! {
        biased;
        both = recovered => both,
        never = late_removals::undo(target.as_ref(), &cluster, &record.faults, &mut added_again) => match never {},
    };
    record.notes.extend(added_again);
    probed?;
    let Some(mut last) = last else { return Ok((Vec::new(), false)) };
    record.notes.extend(recovery_wait.notes(&last).await);
    record.notes.extend(forgotten(&record.faults, recovery_wait.cluster.nodes.len()));
    if let Some(expected) = &mut last.expected {
        expected.write_error = operations.end_probe().filter(|_| *has_faults);
        if run.op_set == ACTIONS && expected.write_error.as_deref() == Some(TIMEOUT) {
            run.ledger
                .test_error(format!("the test program did not answer after the faults were healed, {HANGS}"));
        }
    }
    await_health(driver, &mut last.recovery).await?;
    let failing =
        if last.is_complete() { retry(driver, &mut last, healed_ns as u64).await? } else { Vec::new() };
    let Driver { run, sink, record, interpreter, nemesis: NemesisClient { recovery_wait, .. }, .. } = driver;
    if !driver.has_faults {
        return Ok((Vec::new(), false));
    }
    let mut value = serde_json::to_value(&last)?;
    let first_ns = record.faults.first().map_or(healed_ns, |first| first.time_ns as i64);
    let errors = stuck::errors(run, &recovery_wait.cluster, &last, [first_ns, healed_ns]).await;
    if !errors.is_empty() {
        value[FinalRecovery::LOGGED] = serde_json::to_value(errors)?;
    }
    if !failing.is_empty() {
        value[FinalRecovery::FAILING] = failing.into();
    }
    let line = Op::new(RECOVER).kind(Type::Info).value(value);
    let verdict = Recovered.check(&History::from_iter([line.clone().process(Process::Nemesis)]));
    interpreter.run(&mut nemesis(once(line)), *sink).await?;
    Ok((last.recovery.silent.into_keys().collect(), verdict.valid == Valid::False))
}

/// Waits until the processes of the nodes that answer are healthy and stay up, and counts the other nodes as silent.
async fn await_health(driver: &mut Driver<'_>, recovery: &mut Recovery) -> Result<()> {
    let (run, wait) = (driver.run, driver.nemesis.recovery_wait.clone());
    let Some(declared) = &run.system.test.declared else { return Ok(()) };
    let (answering, mut found) =
        (wait.cluster.only(|node| recovery.nodes.contains_key(node.name())), Vec::new());
    let checks = async {
        found = declared.await_health(&answering, wait.within, run.system.test.program.is_none()).await
    };
    record_during(driver, checks, HEALTH_MAX + wait.within).await?;
    let before_s = recovery.took_s;
    for (node, health) in found {
        match health {
            Ok(Duration::ZERO) => {}
            Ok(waited) => {
                let took_s = before_s + waited.as_secs_f64();
                recovery.took_s = recovery.took_s.max(took_s);
                recovery.nodes.insert(node, took_s);
            }
            Err(why) if driver.has_faults => {
                recovery.nodes.remove(&node);
                recovery.silent.insert(node, format!("{}{why:#}", Recovery::UNWELL));
            }
            Err(why) => {
                let sentence = format!("{node} is not well, without any fault: {why:#}");
                run.ledger.obligations().explain(Subject::Recovery, &node, &sentence, wait.allow_unrecovered);
            }
        }
    }
    Ok(())
}

/// Repeats each action or load until it has succeeded again. Returns those that the faults have broken, and notes the
/// error of the first in the recovery.
async fn retry(driver: &mut Driver<'_>, last: &mut FinalRecovery, healed_ns: u64) -> Result<Vec<String>> {
    let (own, journal) = (&driver.owed.operations, &driver.record.faults);
    let faults_ns = journal.first().zip(journal.last()).map(|(first, last)| first.time_ns..last.time_ns);
    let within = if faults_ns.is_some() { driver.nemesis.recovery_wait.within } else { RETRIES_MAX };
    own.begin_retries(faults_ns.as_ref(), healed_ns);
    repeat_due(driver, within).await?;
    let own = &driver.owed.operations;
    let Some(expected) = last.expected.as_mut().filter(|_| !*driver.ending.now.borrow()) else {
        return Ok(Vec::new());
    };
    let timeout = driver.run.system.spec.op_timeout;
    let broken =
        own.conclude(faults_ns.as_ref(), expected.allowed, timeout, &driver.run.ledger.obligations());
    expected.write_error = broken.first().map(|(_, error)| error.clone());
    if let Some(faults_ns) = faults_ns.filter(|_| own.due().is_empty()) {
        retry_on_replicas(driver, faults_ns.start).await?;
    }
    Ok(broken.into_iter().map(|(name, _)| name).collect())
}

/// Repeats the actions or loads on each node where they have worked before the faults, and failed since.
async fn retry_on_replicas(driver: &mut Driver<'_>, first_fault_ns: u64) -> Result<()> {
    let (own, wait) = (driver.owed.operations.clone(), &driver.nemesis.recovery_wait);
    let (within, is_excused) = (wait.within, wait.allow_unrecovered);
    let Some(replicas) = own.replicas.get().filter(|_| wait.cluster.nodes.iter().all(|it| it.is_member()))
    else {
        return Ok(());
    };
    replicas.begin_retries(first_fault_ns);
    if !own.due().is_empty() {
        driver.interpreter.return_to_nodes()?;
        repeat_due(driver, within).await?;
        replicas.conclude(is_excused, &driver.run.ledger.obligations());
    }
    Ok(())
}

/// Repeats the actions or loads that are due, until they have succeeded or the time is over.
async fn repeat_due(driver: &mut Driver<'_>, within: Duration) -> Result<()> {
    let own = &driver.owed.operations;
    let retries = match (own.due(), &driver.clients.commands) {
        (due, _) if due.is_empty() => return Ok(()),
        (due, Some(commands)) => own.watching(commands.retries(due, within)),
        (_, None) => own.retrying(driver.nemesis.operations.clone().rate(write_probe::RATE_HZ)).boxed(),
    };
    driver.interpreter.run(&mut clients(retries.time_limit(within)), driver.sink).await?;
    Ok(())
}
