//! Records the history of a run while its clients and faults act: on disk, in the log, on the display and for the live
//! checker.

use anyhow::Result;
use squall_checkers::Remark;
use squall_nemeses::network;
use squall_workloads::interpreter::{All, Sink};

use super::cluster::OpenCluster;
use super::drive::Driver;
use super::procedures::NotRestored;
use super::scenario::Scenario;
use super::start::Ready;
use super::{Context, Record, procedures, recover};
use crate::controller::ending::Ending;
use crate::controller::hold::{self, Released};
use crate::controller::live_check::LiveCheck;
use crate::controller::recorder::Recorder;
use crate::controller::results_disk;
use crate::controller::run_log::RunLog;
use crate::environment::{Feature, supervised};
use crate::secrets::Hiding;

/// Runs the phases that make the history. A failure in one of them is put into [`Record::broken`].
///
/// # Errors
/// There is no history to judge.
pub(super) async fn record(
    run: &Context,
    open: &mut OpenCluster<'_>,
    ready: Ready,
    scenario: Option<&mut Scenario<'_>>,
    record: &mut Record,
) -> Result<()> {
    let (folder, cluster) = (&run.folder, &open.cluster);
    let is_bounded = run.system.environment.has(Feature::BoundedMemory);
    let bytes_max = if is_bounded { crate::long_run::bytes_max()? } else { usize::MAX };
    let mut recorder = Recorder::create(&folder.history_path(), ready.config.origin())?;
    let log = open.log.insert(RunLog::create(&folder.log_path())?);
    let (of_switch, of_disk) =
        (network::switch_failure(cluster.clone()), results_disk::failure(run.local_logs()));
    let of_restore = procedures::failure(procedures::gate(run).cloned());
    let failure = async {
        tokio::select! { biased; error = of_switch => error, error = of_disk => error, error = of_restore => error }
    };
    let (mut ending, flusher) = (Ending::new(run.stop.subscribe(), failure), recorder.flusher());
    let mut live_check = match run.system.spec.keep_going {
        true => None,
        false => LiveCheck::new(&run.judge, ending.now.clone()),
    };
    let mut answers = ready.owed.answers.clone();
    let mut sinks = All(vec![&mut recorder, log, &mut open.display, &mut answers]);
    sinks.0.extend(live_check.as_mut().map(|live_check| live_check as &mut dyn Sink));
    let mut sinks = Hiding { sink: sinks, keeps_values: run.has_own_checkers() };
    let phases = async {
        let (mut driver, generators) = Driver::new(run, cluster, ready, &ending, &mut sinks, record).await?;
        let driven = match scenario {
            Some(scenario) => scenario.drive(&mut driver).await,
            None => driver.drive(generators.main).await,
        };
        if driven.is_ok() && run.options.hold && ending.is_violated() {
            open.unhealed = Some(recover::leave_faults(&mut driver).await);
            return driver.finish().await;
        }
        let driven = match driven {
            Ok(()) if generators.final_reads.is_some() => {
                recover::resume_at_loss(&mut driver, &flusher).await
            }
            driven => driven,
        };
        let unhealed = recover::heal(&mut driver, driven.is_ok()).await;
        driven?;
        let recovered = recover::recover(&mut driver, &unhealed, generators.final_reads, &flusher).await;
        driver.finish().await.and(recovered)
    };
    let ended = tokio::select! {
        biased;
        held = supervised::hold_after(run.options.shortcuts.hold_at) => {
            held?;
            hold::hold_stopped(cluster, folder, ending.stop.clone()).await?;
            return Err(Released.into());
        }
        ended = phases => ended,
    };
    record.remarks.extend(live_check.and_then(|live_check| live_check.remark()));
    record.remarks.extend(run.system.target.remarks());
    record.remarks.extend(network::lost_packets(cluster).await);
    record.remarks.extend(procedures::forced_stops(cluster));
    let mut failure = ending.failure();
    let not_restored = failure.take_if(|error| error.is::<NotRestored>());
    record.doubt = not_restored.map(|error| procedures::doubt(run, &error)).or(record.doubt.take());
    record.is_interrupted = ending.is_stopped() || failure.is_some() || ended.is_err();
    if record.is_interrupted {
        record.remarks.push(Remark::Interrupted);
    }
    // A run that ends at a violation has no final reads either.
    let recorded = recorder.finish(record.is_interrupted || ending.is_violated(), bytes_max)?;
    if let Some(history) = &recorded.history {
        record.remarks.extend(supervised::finish(folder, history)?);
    }
    // A failure to store the history also breaks the run: a verdict that cannot be rechecked is of little use.
    record.broken = failure.or(ended.err()).or(recorded.on_disk.err());
    record.history = recorded.history;
    Ok(())
}
