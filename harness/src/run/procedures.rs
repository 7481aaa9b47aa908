//! The parts that an operator's procedures add to a run: checks of its plan, the first members, and the record of each
//! node's versions and absences.

use std::future::pending;
use std::time::Instant;

use anyhow::{Error, Result, bail};
use squall_nemeses::Effects;
use squall_results::Standing;
use squall_targets::Cluster;
use squall_targets::cluster::Standing as OfNode;
use squall_targets::target::Gate;
use squall_workloads::op_set::{Clients, OpSet};

use super::{Context, System};
use crate::controller::secrets::hidden;
use crate::exit::{BadArgument, NothingRan};

/// A step that has failed this often and never succeeded is taken to be wrong. Fewer failures may be due to faults.
const ATTEMPTS_MIN: u64 = 3;

/// The data is gone because a restore has failed, so the run has no verdict.
#[derive(Debug)]
pub(super) struct NotRestored;

impl std::fmt::Display for NotRestored {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the data is gone")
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
        Some(roster) => {
            Ok(roster.verify().await.map_err(|error| NothingRan(hidden(format!("{error:#}"))))?)
        }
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

/// Why the run cannot count as valid: a step of a procedure seems to be wrong.
pub(super) fn doubt(run: &Context) -> Option<String> {
    let least = if run.faults.len() == 1 { 1 } else { ATTEMPTS_MIN };
    let failed = run.system.target.facts().failed_steps.into_iter().find(|step| step.attempts >= least)?;
    Some(hidden(format!("the {}", failed.sentence)))
}

/// A warning if the run was given versions, and has no fault that uses them.
pub(super) fn unused(run: &Context) -> Option<String> {
    let is_given = run.system.target.versions().is_some() && run.system.options.last("versions").is_some();
    let warning = "Only the first of the versions was tested: add -n upgrade.";
    (is_given && !has(&run.faults, Effects::UPGRADES)).then(|| warning.to_owned())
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
            version: labels.as_ref().map(|labels| hidden(labels[standing.version].clone())),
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
