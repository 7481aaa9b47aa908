//! The phases after the time limit: heal the faults, wait until the cluster has recovered, and do the final reads.

mod loops;
mod overdue;
mod retries;
mod stuck;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Error, Result};
use squall_checkers::history::{DeadLoop, Doubt, Expected, FinalRecovery, Subject};
use squall_checkers::{Checker as _, History, Judge, Recovered, Recovery, Remark, Valid};
use squall_nemeses::{Chaos, forgotten};
use squall_results::CallFault;
use squall_targets::user_test::program::ACTIONS;
use squall_workloads::Generator;
use squall_workloads::generator::{nemesis, nothing, once};
use squall_workloads::interpreter::Event;
use tokio::sync::watch;

use self::overdue::{AtLimit, Lookout, recovery_event};
pub(crate) use self::overdue::{Notice, Outlook, Wait};
use self::retries::Performer;
use super::drive::Driver;
use super::final_reads;
use crate::controller::event_queue::Flusher;
use crate::controller::late_removals;
use crate::controller::own_operations::{Broken, TIMEOUT};
use crate::controller::readiness::{NemesisClient, RecoveryWait};

/// A run that only lists calls goes on for this many time-outs of an operation, until every action has succeeded.
const SURVEY_TIMEOUTS: u32 = 3;

/// How long a test program may take for an action that has timed out, in a run without faults.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// A bound above the time that any health check may ask for.
const HEALTH_MAX: Duration = Duration::from_secs(3600);

/// How often to look whether the callers have given up their silent connections.
const LOOK_EVERY: Duration = Duration::from_millis(500);

const HANGS: &str = "so either it or the system hangs: give its requests a time-out";

/// Leaves the faults in force for a hold. Returns the means to heal them later.
pub(super) async fn leave_faults(driver: &mut Driver<'_>) -> (Chaos, RecoveryWait) {
    driver.sink.event(Event::Phase("violation found"));
    read_journal(driver).await;
    (driver.nemesis.chaos.clone(), driver.nemesis.recovery_wait.clone())
}

/// Goes on with a run that a violation has ended, if data seems to be lost: the reads that missed it may only have been
/// stale, and the final reads tell.
pub(super) async fn resume_at_loss(driver: &mut Driver<'_>, recorder: &Flusher) -> Result<()> {
    if !driver.ending.is_violated() || !final_reads::seems_lost(driver, recorder).await {
        return Ok(());
    }
    driver.sink.event(Event::Phase("violation found, going on to the final reads"));
    driver.ending.resume();
    // The operations that were left open must end first, since one of them may still inject a fault.
    driver.interpreter.run(&mut nothing(), driver.sink).await
}

/// Heals all faults, however the main phase ended; healing a fault a second time does nothing. Returns the faults that
/// could not be healed.
pub(super) async fn heal(driver: &mut Driver<'_>, is_intact: bool) -> Vec<(String, Error)> {
    let is_violated = driver.ending.is_violated();
    let is_found = is_violated && !driver.run.ledger.has_test_error();
    driver.sink.event(Event::Phase(if is_found { "violation found, healing" } else { "healing" }));
    let NemesisClient { chaos, recovery_wait, .. } = &mut driver.nemesis;
    let unhealed = recovery_wait.heal(chaos, is_intact && !is_violated).await;
    for (fault, error) in &unhealed {
        let sentence = format!("a {fault} could not be healed, so the recovery was not tested: {error:#}");
        driver.record.doubts.push(Doubt::new(Subject::Recovery, &format!("healing of {fault}"), sentence));
    }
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
        let within = SURVEY_TIMEOUTS * driver.run.system.spec.op_timeout;
        retries::repeat_due(driver, Performer::Workload, within).await?;
    }
    let lookout = Lookout { run: driver.run, recorder, points: driver.monitors.points.clone() };
    let at_calls = CallFault::all(&driver.record.faults);
    let still_waiting = async || {
        let callers = lookout.points.as_ref()?.patient_callers().await;
        let is_on_caller = |fault: &&CallFault| fault.nodes.iter().any(|node| callers.contains(&&**node));
        Some(AtLimit::StillWaiting(at_calls.iter().filter(is_on_caller).cloned().collect()))
    };
    lookout.watch(Wait::TimeOuts, await_time_outs(driver), still_waiting).await?;
    let (silent, is_violation) = await_recovery(driver, unhealed, &lookout).await?;
    if is_violation && driver.run.options.shortcuts.ends_unrecovered {
        return Ok(());
    }
    await_endless_loads(driver).await?;
    if let Some(reads) = reads {
        let read = final_reads::perform(driver, reads, recorder, silent.is_empty());
        lookout.watch(Wait::Settling, read, async || Some(AtLimit::Unchanged)).await?;
    }
    if let Some(program) = driver.clients.program.clone().filter(|_| !driver.has_faults) {
        // After a fault, a call may wait for ever on a connection that the other side has forgotten.
        let limit = driver.run.system.spec.op_timeout.max(ANSWER_MAX);
        if driver.record_during(program.all_answered(), limit).await?.is_none()
            && !*driver.ending.now.borrow()
        {
            driver.run.ledger.test_error(format!("an action of the test program never returned, {HANGS}"));
        }
    }
    if !driver.rules.is_empty() {
        driver.sink.event(Event::Phase("checking the rules"));
        let (rules, system) = (driver.rules.clone(), &driver.run.system);
        let concluded = rules.conclude(system.eventually_within(), &silent);
        let concluded = driver.record_during(concluded, 2 * system.rules_max());
        lookout.watch(Wait::Settling, concluded, async || Some(AtLimit::RulesBroken)).await?;
    }
    if let Some(count) = driver.run.system.target.messages_between_servers().await {
        driver.monitors.observe(Judge::messages_event(count));
    }
    Ok(())
}

/// Waits until every node answers and the operations succeed again, and records the result in the history. Returns the
/// nodes that do not answer, and whether the result is a violation.
async fn await_recovery(
    driver: &mut Driver<'_>,
    unhealed: &[(String, Error)],
    lookout: &Lookout<'_>,
) -> Result<(Vec<String>, bool)> {
    let starts = driver.clients.starts.clone();
    let Driver { run, sink, record, interpreter, has_faults, .. } = driver;
    let NemesisClient { recovery_wait, operations, start, .. } = &mut driver.nemesis;
    let healed_ns = start.elapsed().as_nanos() as i64;
    sink.event(Event::Phase("waiting for recovery"));
    let mut probe =
        operations.probe(if *has_faults { recovery_wait.within } else { Duration::ZERO }, &starts);
    let (target, cluster) = (recovery_wait.target.clone(), recovery_wait.cluster.clone());
    let mut added_again = BTreeSet::new();
    let first_ns = record.faults.first().map_or(healed_ns, |first| first.time_ns as i64);
    let expected = recovery_wait.expected(&record.faults);
    let at_limit = async || {
        let expected = Expected { write_error: Some(operations.probe_error()?), ..expected.clone() };
        // Only the operations are in question. A node that stays silent is left to the verdict.
        let nodes = cluster.names().into_iter().map(|name| (name, 0.0)).collect();
        let last =
            FinalRecovery { recovery: Recovery { nodes, ..Recovery::default() }, expected: Some(expected) };
        stuck::explained(run, &cluster, &last, [first_ns, healed_ns]).await.ok().map(AtLimit::Recovery)
    };
    let recovered = async {
        tokio::join!(
            recovery_wait.last(operations, &record.faults, unhealed),
            interpreter.run(&mut probe, *sink)
        )
    };
    let (last, probed) = tokio::select! {
        biased;
        both = lookout.watch(Wait::Recovery, recovered, at_limit) => both,
        never = late_removals::undo(target.as_ref(), &cluster, &record.faults, &mut added_again) => match never {},
    };
    record.remarks.extend(added_again);
    probed?;
    let Some(mut last) = last else { return Ok((Vec::new(), false)) };
    record.remarks.extend(recovery_wait.remarks(&last).await);
    record.remarks.extend(forgotten(&record.faults, recovery_wait.cluster.nodes.len()));
    if let Some(expected) = &mut last.expected {
        expected.write_error = operations.end_probe().filter(|_| *has_faults);
        if let Some(why) = starts.failure().filter(|_| expected.write_error.is_some()) {
            expected.write_error = None;
            let sentence = format!("the recovery was not tested, because the client could not start: {why}");
            record.doubts.push(Doubt::new(Subject::Client, "start", sentence));
        }
        if run.op_set == ACTIONS && expected.write_error.as_deref() == Some(TIMEOUT) {
            run.ledger
                .test_error(format!("the test program did not answer after the faults were healed, {HANGS}"));
        }
    }
    await_health(driver, &mut last.recovery).await?;
    let mut broken = Broken::default();
    if serves(&last) {
        await_steadiness(driver).await?;
        broken = retries::retry(driver, healed_ns as u64, last.is_complete()).await?;
        if let Some(expected) = &mut last.expected {
            expected.write_error = broken.error;
        }
    }
    let dead_loops = if last.is_complete() { await_loops(driver, &last, lookout).await? } else { Vec::new() };
    let Driver { run, sink, record, interpreter, nemesis: NemesisClient { recovery_wait, .. }, .. } = driver;
    if !driver.has_faults {
        // Without faults, a running cluster has no agents that would report a crash.
        let is_unwatched = run.system.environment.running().is_some() && !recovery_wait.allow_unrecovered;
        for (node, error) in last.recovery.silent.iter().filter(|_| is_unwatched) {
            let sentence =
                format!("{node} does not answer any more, without any fault, so it may have died: {error}");
            record.doubts.push(Doubt::new(Subject::Exit, node, sentence));
        }
        return Ok((Vec::new(), false));
    }
    let mut value = stuck::explained(run, &recovery_wait.cluster, &last, [first_ns, healed_ns]).await?;
    if !dead_loops.is_empty() {
        value[DeadLoop::KEY] = serde_json::to_value(dead_loops)?;
    }
    if !broken.failing.is_empty() {
        value[FinalRecovery::FAILING] = broken.failing.into();
    } else if !broken.degraded.is_empty() {
        value[FinalRecovery::DEGRADED] = broken.degraded.join("; ").into();
    }
    let line = recovery_event(value);
    let verdict = Recovered.check(&History::from_iter([line.clone()]));
    if verdict.valid == Valid::True && !serves(&last) {
        let sentence = format!("the run shows nothing after its faults: {}", verdict.summary.as_str());
        record.doubts.push(Doubt::new(Subject::Recovery, "the cluster", sentence));
    }
    interpreter.run(&mut nemesis(once(line)), *sink).await?;
    Ok((last.recovery.silent.into_keys().collect(), verdict.valid == Valid::False))
}

/// Returns the loops that have died.
async fn await_loops(
    driver: &mut Driver<'_>,
    last: &FinalRecovery,
    lookout: &Lookout<'_>,
) -> Result<Vec<DeadLoop>> {
    let recovery = serde_json::to_value(last)?;
    let late = watch::Sender::new(Vec::new());
    let at_limit = async || {
        let mut value = recovery.clone();
        value[DeadLoop::KEY] = serde_json::json!(*late.borrow());
        Some(AtLimit::Recovery(value))
    };
    lookout.watch(Wait::Settling, loops::await_return(driver, &late), at_limit).await
}

/// A connection that stays silent is a fault until its caller gives it up, so the recovery begins only then.
async fn await_time_outs(driver: &mut Driver<'_>) -> Result<()> {
    let Some(points) = driver.monitors.points.clone() else { return Ok(()) };
    if points.patient_callers().await.is_empty() {
        return Ok(());
    }
    driver.sink.event(Event::Phase("waiting for a caller to give up a silent connection"));
    let given_up = async {
        while !points.patient_callers().await.is_empty() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    let limit = driver.run.system.give_up_within();
    if driver.record_during(given_up, limit).await?.is_none() && !*driver.ending.now.borrow() {
        driver.record.remarks.push(Remark::CallerStillWaits { after: limit });
    }
    Ok(())
}

/// Whether data could be written, and all nodes answer except some that have an excuse.
fn serves(last: &FinalRecovery) -> bool {
    let Some(expected) = &last.expected else { return last.is_complete() };
    let Recovery { nodes, silent, .. } = &last.recovery;
    let is_excused = !nodes.is_empty() && silent.keys().all(|node| expected.excused.contains_key(node));
    expected.write_error.is_none() && (silent.is_empty() || is_excused)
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
    driver.record_during(checks, HEALTH_MAX + wait.within).await?;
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
                run.ledger.obligations().lack(Subject::Recovery, &format!("health of {node}"), &sentence);
            }
        }
    }
    Ok(())
}

/// Waits until the processes that have exited at calm moments since the faults are seen to stay up.
async fn await_steadiness(driver: &mut Driver<'_>) -> Result<()> {
    let exits = driver.monitors.exits.clone();
    let (start, within) = (driver.nemesis.start, driver.nemesis.recovery_wait.within);
    driver.record_during(exits.await_steadiness(start, within), HEALTH_MAX).await.map(drop)
}

/// Looks whether the loads that never end reach the system. Only local nodes have counters that nothing else moves,
/// and simulated connections are not counted.
async fn await_endless_loads(driver: &mut Driver<'_>) -> Result<()> {
    let is_local = driver.run.system.environment.is_local() && !driver.run.system.spec.deterministic;
    let Some(commands) = driver.commands().filter(|it| is_local && it.has_endless_loads()).cloned() else {
        return Ok(());
    };
    let (rules, within) = (driver.rules.clone(), driver.nemesis.recovery_wait.within);
    driver.record_during(rules.paused_for(commands.await_connections(within)), HEALTH_MAX).await.map(drop)
}
