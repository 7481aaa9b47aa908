//! The workload `commands` in a run: test commands and loads, and their requests to stop the faults.

use std::time::Instant;

use anyhow::{Result, bail};
use serde_json::json;
use squall_checkers::{Op, Process, Type};
use squall_nemeses::Chaos;
use squall_targets::Cluster;
use squall_targets::user_test::commands::{COMMANDS, Session};
use squall_workloads::Workload;
use squall_workloads::generator::nothing;
use tokio::sync::{mpsc, watch};

use super::Context;
use super::system::{System, system};
use crate::Squall;
use crate::exit::{BadArgument, NothingRan};
use crate::spec::TestSpec;

/// Fetches the images of a test now, if its workload depends on their content. The process must be single-threaded.
pub(crate) fn fetch_to_plan(squall: &Squall, spec: &TestSpec) -> Result<()> {
    let may_depend =
        spec.workload.is_none() && squall_targets::systems::file::is_compose(spec.target.as_ref());
    // Planning reports the errors.
    let Some(system) = may_depend.then(|| system(squall, spec).ok()).flatten() else { return Ok(()) };
    let System { target, test, .. } = &system;
    if test.program.is_some() || !test.declared.as_ref().is_some_and(|it| it.depends_on_missing_images()) {
        return Ok(());
    }
    match target.fetch() {
        // Without a client, the advice on how to get one is the more useful error.
        Err(error) if !target.op_sets().is_empty() => Err(system.failed_early(error)),
        _ => Ok(()),
    }
}

/// If the test runs commands, returns their workload. Its operations are known only once the target has started.
pub(super) fn workload(system: &mut System) -> Result<Option<Workload>, BadArgument> {
    let (declared, wanted) = (system.test.declared.as_ref(), &mut system.spec.workload);
    let has_only_rules = system.test.program.is_some() && system.target.op_sets().is_empty();
    if wanted.is_none() && declared.is_some_and(|declared| has_only_rules || declared.prefers_commands()) {
        *wanted = Some(COMMANDS.to_owned());
    }
    match (wanted.as_deref() == Some(COMMANDS), declared) {
        (false, _) => Ok(None),
        (true, Some(_)) => Ok(Some(Workload::new(COMMANDS, nothing()))),
        (true, None) => {
            Err(BadArgument(format!("the workload {COMMANDS} needs a compose file or a target file")))
        }
    }
}

/// Waits until the target is set up and runs its `first_` command, if the run has this workload.
pub(super) async fn begin(run: &Context, cluster: &Cluster, serving: &Cluster) -> Result<Option<Session>> {
    let Some(declared) = run.system.test.declared.as_ref().filter(|_| run.op_set == COMMANDS) else {
        return Ok(None);
    };
    let logs = run.logs();
    tokio::select! {
        session = declared.begin_commands(cluster, serving, run.config.seed, &logs) => {
            Ok(Some(session.map_err(|error| NothingRan(format!("{error:#}")))?))
        }
        () = run.stop.requested() => bail!("interrupted while the test commands waited for the set-up"),
    }
}

/// Prepares the user's loads, if the run has another workload.
pub(super) async fn begin_beside(
    run: &Context,
    cluster: &Cluster,
    serving: &Cluster,
) -> Result<Option<Session>> {
    let is_beside = run.op_set != COMMANDS && !run.is_scenario();
    let Some(declared) = run.system.test.declared.as_ref().filter(|it| is_beside && it.has_loads()) else {
        return Ok(None);
    };
    let session = declared.begin_loads(cluster, serving, run.config.seed, &run.logs()).await;
    Ok(Some(session.map_err(|error| NothingRan(format!("{error:#}")))?))
}

/// The number of clients that those loads need.
pub(super) fn threads_of_loads(run: &Context) -> u32 {
    run.system.test.declared.as_ref().map_or(0, |declared| declared.threads_min()) as u32
}

/// Heals all faults and keeps new ones away, whenever a process asks for that.
pub(super) async fn stop_faults(
    mut requests: watch::Receiver<Option<Instant>>,
    chaos: Chaos,
    events: mpsc::UnboundedSender<Op>,
) {
    requests.mark_changed();
    while requests.changed().await.is_ok() {
        let Some(until) = *requests.borrow_and_update() else { continue };
        let for_s = until.saturating_duration_since(Instant::now()).as_millis() as f64 / 1e3;
        // A fault that cannot be healed now is healed again, and reported, at the end of the run.
        let healed = Vec::from_iter(
            chaos.keep_quiet(until).await.into_iter().filter(|it| it.1.is_ok()).map(|it| it.0),
        );
        let event = Op::new("stop-faults").value(json!({ "for_s": for_s, "kinds": healed }));
        // The receiver lives as long as the interpreter.
        let _ = events.send(event.process(Process::Nemesis).kind(Type::Info));
    }
}
