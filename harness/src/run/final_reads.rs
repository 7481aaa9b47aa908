//! The final reads of a run. If data is missing that the system promises only eventually, they are repeated until a
//! deadline. A written key that they do not show to be intact is a doubt.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use squall_checkers::history::Subject;
use squall_checkers::history::text::count;
use squall_checkers::parallel::Locked as _;
use squall_checkers::{Budget, History, Judge, Type, Verdict, final_round_event, read_file};
use squall_results::is_loss;
use squall_workloads::Generator;
use squall_workloads::generator::{Coverage, Gaps, GeneratorExt as _, clients, sleep};
use squall_workloads::interpreter::Event;

use super::JUDGE_MAX;
use super::drive::Driver;
use crate::controller::event_queue::Flusher;
use crate::long_run;

/// How long one round of final reads may take. A longer run has more keys, so a round may take as long as the run.
const ROUND_MAX: Duration = Duration::from_secs(30);

/// The pause after the first round. Each later pause is as long as all rounds and pauses before it.
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The earliest default deadline if the run did not wait for the cluster to settle, because a node does not answer.
const UNSETTLED_MIN: Duration = Duration::from_secs(3);

/// The default deadline for reading the keys that have failed or were empty.
const GAPS_MAX: Duration = Duration::from_secs(10);

/// The name of the doubts about the final reads.
const DOUBT: &str = "final-reads";

/// The results of the operations in all rounds.
#[derive(Default)]
struct Results {
    has_ok: bool,
    last_error: Option<String>,
}

/// The rounds of final reads of a run.
struct Rounds {
    /// `None` unless the workload has numbered keys.
    keys: Option<Box<dyn Coverage>>,
    results: Arc<Mutex<Results>>,
}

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
    driver.owed.answers.begin_final_reads();
    driver.interpreter.return_to_nodes()?;
    if !driver.clients.are_pinned {
        driver.interpreter.renew_clients()?;
        // Ignore the error: if no client is ready, the final reads report the reason.
        let (mut nodes, members) =
            (driver.clients.nodes.clone(), driver.nemesis.recovery_wait.cluster.members());
        nodes.retain(|node| members.node(&node.name).is_some());
        let _ = driver.clients.pool.refill(&nodes, run.config.concurrency).await;
    }
    let all = Rounds { keys: reads.written_keys(), results: Arc::default() };
    let mut next = reads.next_round();
    all.perform(driver, reads).await?;
    let mut last_began = Duration::ZERO;
    for rounds in 1.. {
        let may_help = !within.is_zero() && run.judge.needs_final_reads() && !is_over(driver);
        let Some(again) = next.filter(|_| may_help) else { break };
        next = again.next_round();
        if !misses_data(driver, recorder).await {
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
        all.perform(driver, again).await?;
    }
    if all_answer {
        all.fill_gaps(driver).await?;
    }
    let is_excused = !all_answer && run.system.spec.allow_unrecovered;
    if let Some(sentence) = all.shortfall(driver).filter(|_| !is_excused && !is_over(driver)) {
        run.ledger.obligations().lack(Subject::Recovery, DOUBT, &sentence);
    }
    Ok(())
}

fn is_over(driver: &Driver<'_>) -> bool {
    driver.ending.is_stopped() || driver.ending.is_violated()
}

impl Rounds {
    async fn perform(&self, driver: &mut Driver<'_>, reads: Box<dyn Generator>) -> Result<()> {
        // The check of a long history finds the final reads of each key by this event.
        if driver.run.judge.needs_final_reads() || self.keys.is_some() {
            driver.monitors.observe(final_round_event());
            driver.interpreter.record_observed(driver.sink);
        }
        let results = self.results.clone();
        let reads = reads.on_update(move |event| match event.kind {
            Type::Invoke => {}
            Type::Ok => results.locked().has_ok = true,
            Type::Fail | Type::Info => {
                results.locked().last_error = Some(event.error.clone().unwrap_or_else(|| "none".to_owned()));
            }
        });
        let limit = ROUND_MAX.max(driver.nemesis.time_limit);
        driver.interpreter.run(&mut clients(reads.time_limit(limit)), driver.sink).await
    }

    /// Reads all keys again while some are unread or lack their data, which a replica may get late.
    async fn fill_gaps(&self, driver: &mut Driver<'_>) -> Result<()> {
        let Some(keys) = &self.keys else { return Ok(()) };
        let within = driver.run.system.spec.eventually_within.unwrap_or(GAPS_MAX);
        let began = Instant::now();
        while self.gaps(driver) != Gaps::default() && began.elapsed() < within && !is_over(driver) {
            let pause = began.elapsed().max(PAUSE_MIN).min(within.saturating_sub(began.elapsed()));
            driver.interpreter.run(&mut clients(sleep(pause)), driver.sink).await?;
            self.perform(driver, keys.reads()).await?;
        }
        Ok(())
    }

    /// A system that promises a weaker model than the workload's may lose whatever that model allows.
    fn gaps(&self, driver: &Driver<'_>) -> Gaps {
        let mut gaps = self.keys.as_ref().map(|keys| keys.gaps()).unwrap_or_default();
        if driver.run.config.origin().model.is_some_and(|model| Judge::is_weaker(&model)) {
            gaps.lost.clear();
        }
        gaps
    }

    /// A sentence on the data that the final reads have not shown, if there is any.
    fn shortfall(&self, driver: &Driver<'_>) -> Option<String> {
        let Gaps { unread, lost } = self.gaps(driver);
        let results = self.results.locked();
        let why = match &results.last_error {
            Some(error) => format!("the last error was: {error}"),
            None => "they took too long: raise --ops-per-key, or lower --rate".to_owned(),
        };
        if !results.has_ok && results.last_error.is_some() {
            return Some(format!("no final read has succeeded, so data may be lost; {why}"));
        }
        if let Some(first) = unread.first() {
            let keys = count(unread.len(), "written key");
            return Some(format!(
                "the final reads missed {keys}, such as {first}, so data may be lost; {why}"
            ));
        }
        let first = lost.first()?;
        Some(format!(
            "the final reads did not find the acknowledged writes of {}, such as {first}: the data is lost, or later \
             than --eventually-within, and the model of this workload allows stale reads",
            count(lost.len(), "key")
        ))
    }
}

/// Whether the history so far has violations that further reads could refute.
async fn misses_data(driver: &mut Driver<'_>, recorder: &Flusher) -> bool {
    ask_history(driver, recorder, Judge::misses_data, Judge::misses_data_in).await
}

/// Whether the history so far has a [loss](is_loss).
pub(super) async fn seems_lost(driver: &mut Driver<'_>, recorder: &Flusher) -> bool {
    let in_verdict = |_: &Judge, verdict: &Verdict| verdict.all_anomalies().into_iter().any(is_loss);
    let in_history = |judge: &Judge, history: &History, budget: &Budget| {
        judge.live_anomalies(history, budget).iter().any(is_loss)
    };
    ask_history(driver, recorder, in_history, in_verdict).await
}

/// Puts a question to the history on disk, or to its verdict if it is too long to be loaded. The answer is no if it
/// cannot be read back: that failure is reported when the run is judged.
async fn ask_history(
    driver: &mut Driver<'_>,
    recorder: &Flusher,
    of_history: fn(&Judge, &History, &Budget) -> bool,
    of_verdict: fn(&Judge, &Verdict) -> bool,
) -> bool {
    recorder.flush().await;
    let (judge, folder, config) =
        (driver.run.judge.clone(), driver.run.folder.clone(), driver.run.config.clone());
    let judged = tokio::task::spawn_blocking(move || {
        let budget = Budget::default().time(JUDGE_MAX);
        anyhow::Ok(match long_run::judge(&judge, &folder, &config, false, &budget)? {
            Some((verdict, _)) => of_verdict(&judge, &verdict),
            None => of_history(&judge, &read_file(folder.history_path())?.history, &budget),
        })
    });
    matches!(judged.await, Ok(Ok(true)))
}
