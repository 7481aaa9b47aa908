//! The final reads of a run. If data is missing that the system promises only eventually, they are repeated until a
//! deadline.

use std::time::{Duration, Instant};

use anyhow::Result;
use squall_checkers::{Budget, Judge, final_round_event, read_file};
use squall_workloads::Generator;
use squall_workloads::generator::{GeneratorExt as _, clients, sleep};
use squall_workloads::interpreter::Event;

use super::JUDGE_MAX;
use super::drive::Driver;
use crate::controller::event_queue::Flusher;
use crate::long_run;

/// How long one round of final reads may take.
const ROUND_MAX: Duration = Duration::from_secs(30);

/// The pause after the first round. Each later pause is as long as all rounds and pauses before it.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The earliest default deadline if the run did not wait for the cluster to settle, because a node does not answer.
const UNSETTLED_MIN: Duration = Duration::from_secs(3);

/// `all_answer` says whether every node has recovered.
pub(super) async fn perform(
    driver: &mut Driver<'_>,
    reads: Box<dyn Generator>,
    recorder: &Flusher,
    all_answer: bool,
) -> Result<()> {
    let (run, began) = (driver.run, Instant::now());
    let mut within = run.system.eventually_within();
    if !all_answer && run.system.target.settling().is_some() && run.system.spec.eventually_within.is_none() {
        within = within.max(UNSETTLED_MIN);
    }
    driver.sink.event(Event::Phase("final reads"));
    driver.interpreter.return_to_nodes()?;
    if !driver.clients.are_pinned {
        driver.interpreter.renew_clients()?;
        // Ignore the error: if no client is ready, the final reads report the reason.
        let (mut nodes, members) =
            (driver.clients.nodes.clone(), driver.nemesis.recovery_wait.cluster.members());
        nodes.retain(|node| members.node(&node.name).is_some());
        let _ = driver.clients.pool.refill(&nodes, run.config.concurrency).await;
    }
    let mut next = reads.next_round();
    round(driver, reads).await?;
    let mut last_began = Duration::ZERO;
    for rounds in 1.. {
        let may_help = !within.is_zero() && run.judge.needs_final_reads() && !is_over(driver);
        let Some(again) = next.filter(|_| may_help) else { break };
        next = again.next_round();
        recorder.flush().await;
        if !misses_data(driver).await {
            break;
        } else if last_began >= within {
            driver.monitors.observe(Judge::deadline_event(within.as_secs_f64(), rounds));
            break;
        } else if rounds == 1 {
            driver.sink.event(Event::Phase("data is missing, reading again"));
        }
        let pause = began.elapsed().max(PAUSE_MIN).min(within.saturating_sub(began.elapsed()));
        driver.interpreter.run(&mut clients(sleep(pause)), driver.sink).await?;
        if is_over(driver) {
            break;
        }
        last_began = began.elapsed();
        round(driver, again).await?;
    }
    Ok(())
}

fn is_over(driver: &Driver<'_>) -> bool {
    driver.ending.is_stopped() || driver.ending.is_violated()
}

async fn round(driver: &mut Driver<'_>, reads: Box<dyn Generator>) -> Result<()> {
    if driver.run.judge.needs_final_reads() {
        driver.monitors.observe(final_round_event());
        driver.interpreter.record_observed(driver.sink);
    }
    driver.interpreter.run(&mut clients(reads.time_limit(ROUND_MAX)), driver.sink).await
}

/// Whether the history on disk has violations that further reads could refute. A history that cannot be read back
/// has none: that failure is reported when the run is judged.
async fn misses_data(driver: &mut Driver<'_>) -> bool {
    let (judge, folder, config) =
        (driver.run.judge.clone(), driver.run.folder.clone(), driver.run.config.clone());
    let judged = tokio::task::spawn_blocking(move || {
        let budget = Budget::default().time(JUDGE_MAX);
        anyhow::Ok(match long_run::judge(&judge, &folder, &config, false, &budget)? {
            Some((verdict, _)) => judge.misses_data_in(&verdict),
            None => judge.misses_data(&read_file(folder.history_path())?.history, &budget),
        })
    });
    matches!(judged.await, Ok(Ok(true)))
}
