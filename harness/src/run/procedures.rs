//! The parts that an operator's procedures add to a run: checks of its plan, the first members, and the record of each
//! node's versions and absences.

use std::future::pending;
use std::time::Instant;

use anyhow::{Error, Result, bail};
use futures_util::FutureExt as _;
use squall_checkers::history::{
    Doubt, Fault, FaultEvent, JournalEffects, Remark, Subject, faults, node_names,
};
use squall_nemeses::Effects;
use squall_results::Standing;
use squall_targets::Cluster;
use squall_targets::cluster::{ForcedStop, Standing as OfNode};
use squall_targets::target::{FailedStep, Gate};
use squall_workloads::op_set::{Clients, OpSet};

use super::{Context, System};
use crate::exit::{BadArgument, NothingRan};

/// A step that has failed this often and never succeeded is taken to be wrong. Fewer failures may be due to faults.
const ATTEMPTS_MIN: u64 = 3;

/// A restore has failed, so the run has no verdict.
#[derive(Debug)]
pub(super) struct NotRestored;

impl std::fmt::Display for NotRestored {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the run cannot go on")
    }
}

fn has(faults: &[(String, Effects)], effect: Effects) -> bool {
    faults.iter().any(|(_, effects)| effects.contains(effect))
}

/// Checks that the target's procedures suit the nodes, the faults and the workload of a run.
pub(super) fn check(system: &System, faults: &[(String, Effects)], op_set: &str) -> Result<()> {
    if let Some(roster) = system.target.roster() {
        roster.newcomers(system.environment.names().len()).map_err(BadArgument::of)?;
    }
    if has(faults, Effects::RESTORES) && OpSet::find(op_set).is_none_or(|it| it.clients != Clients::Leave) {
        bail!(BadArgument(format!(
            "restore cannot judge the workload {op_set}, whose clients remember what the restore may undo: choose one \
             such as set, register or append"
        )));
    }
    Ok(())
}

/// Marks the nodes that are no members at first.
pub(super) fn leave_out_newcomers(system: &System, cluster: &Cluster) -> Result<()> {
    let newcomers = system.target.roster().map(|roster| roster.newcomers(cluster.nodes.len())).transpose()?;
    newcomers.into_iter().flatten().for_each(|at| cluster.nodes[at].set_member(false));
    Ok(())
}

/// Checks that the members can be listed, if the run changes them.
pub(super) async fn verify(run: &Context) -> Result<()> {
    match run.system.target.roster().filter(|_| has(&run.faults, Effects::CHANGES_MEMBERS)) {
        Some(roster) => Ok(roster.verify().await.map_err(|error| NothingRan(format!("{error:#}")))?),
        None => Ok(()),
    }
}

/// The gate for the clients, if the run restores backups.
pub(super) fn gate(run: &Context) -> Option<&Gate> {
    Some(run.system.target.backups().filter(|_| has(&run.faults, Effects::RESTORES))?.gate())
}

/// Returns when a restore has failed.
pub(super) async fn failure(gate: Option<Gate>) -> Error {
    let Some(gate) = gate else { return pending().await };
    gate.failure().await.context(NotRestored)
}

/// The doubt that keeps the history of a run whose restore has failed from being valid by itself.
pub(super) fn failed_restore(run: &Context) -> Option<Doubt> {
    let failure = failure(gate(run).cloned()).now_or_never()?;
    Some(Doubt::new(Subject::Procedure, "restore", doubt(run, &failure)))
}

/// Why a run has no verdict that ended with this failure of a restore.
pub(super) fn doubt(run: &Context, failure: &Error) -> String {
    let step = wrong_steps(run, &[]).into_iter().find(|step| !step.is_maintenance);
    step.map_or_else(|| format!("{failure:#}"), |step| format!("the {}", step.sentence))
}

/// The steps and maintenance operations that seem to be written wrongly.
fn wrong_steps(run: &Context, faults: &[Fault]) -> Vec<FailedStep> {
    let mut failed = run.system.target.facts().failed_steps;
    // A maintenance operation goes to a random node, which may rightly refuse it.
    let is_fair = |step: &FailedStep| !step.is_maintenance || faults.iter().all(|fault| !fault.confirmed);
    failed.retain(|step| step.attempts >= ATTEMPTS_MIN || run.faults.len() == 1 && is_fair(step));
    failed.retain(|step| step.has_error || !step.is_maintenance);
    failed
}

/// Reports the evidence that the procedures of a run lack.
pub(super) fn report(run: &Context, cluster: &Cluster, journal: &[FaultEvent]) {
    let (obligations, faults) = (run.ledger.obligations(), faults(journal, 0));
    for step in wrong_steps(run, &faults) {
        obligations.lack(Subject::Procedure, &step.name, &format!("the {}", step.sentence));
    }
    for node in cluster.only(|node| node.forced_stop() == Some(ForcedStop::Refused)).names() {
        let sentence = format!("{node} did not start on the other version, but {}", ForcedStop::EXCUSE);
        obligations.lack(Subject::Procedure, &format!("upgrade of {node}"), &sentence);
    }
    let has_versions =
        run.system.target.versions().is_some() && run.system.options.last("versions").is_some();
    if has_versions && !has(&run.faults, Effects::UPGRADES) {
        obligations.lack(
            Subject::Fault,
            "upgrade",
            "only the first of the versions was tested: add -n upgrade",
        );
    }
    let effects = JournalEffects::new(journal);
    if faults.iter().any(|fault| fault.confirmed && effects.of(fault).contains(Effects::RESTORES)) {
        let sentence =
            "no read has shown that the data was gone before the restore: use a workload such as set";
        obligations.lack(Subject::Procedure, "wipe", sentence);
        if gate(run).is_some_and(Gate::has_seen_wipe) {
            obligations.show(Subject::Procedure, "wipe");
        }
    }
}

/// A remark if an upgrade had to kill nodes.
pub(super) fn forced_stops(cluster: &Cluster) -> Option<Remark> {
    let nodes = cluster.only(|node| node.forced_stop().is_some()).names();
    (!nodes.is_empty()).then(|| Remark::StopForced { nodes: node_names::brief(&nodes, ", ") })
}

/// Stores the versions and the absences of the nodes in a run that began at `start`.
pub(super) fn store_standings(run: &Context, cluster: &Cluster, start: Instant) -> Result<()> {
    let (versions, mut all) = (run.system.target.versions(), Vec::new());
    for node in &cluster.nodes {
        let labels = versions.filter(|versions| versions.upgrades(node)).map(|versions| versions.labels());
        let first = labels.is_some().then_some((start, OfNode::FIRST));
        all.extend(first.into_iter().chain(node.standings()).map(|(at, standing)| Standing {
            time_ns: at.saturating_duration_since(start).as_nanos() as u64,
            node: node.name().to_owned(),
            member: standing.is_member,
            version: labels.as_ref().map(|labels| labels[standing.version].clone()),
        }));
    }
    if all.is_empty() {
        return Ok(());
    }
    all.sort_by_key(|standing| standing.time_ns);
    let mut config = run.stored_config();
    config.set_standings(&all);
    run.folder.write_config(&config)
}
