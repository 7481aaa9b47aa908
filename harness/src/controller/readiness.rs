//! Waits for a target to become ready: at the start of a run, and again after all faults are healed.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, Result, bail};
use async_trait::async_trait;
use futures_util::future::{TryFutureExt as _, join_all};
use squall_checkers::history::{Doubt, Remark, Subject};
use squall_checkers::history::{Expected, Fault, FinalRecovery, JournalEffects, Silence, faults, node_names};
use squall_checkers::{FaultEvent, Op, Phase, Recovery, Type};
use squall_nemeses::{
    AWAITS_RESTART, Chaos, Effects, RECOVER, await_ready, awaiting_restart, damaged, ended, recovery,
};
use squall_results::{RunConfig, target_logs};
use squall_targets::agent::logs::error_line;
use squall_targets::cluster::ForcedStop;
use squall_targets::systems::file::StartTimeout;
use squall_targets::{BroughtUp, Cluster, NodeHandle, Target, bring_up};
use squall_workloads::{Client, Completion, Node};
use tokio::sync::watch;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

use super::write_probe::Operations;
use crate::exit::NothingRan;

/// The longest time between two checks whether the cluster has settled.
const ASK_EVERY: Duration = Duration::from_millis(200);

/// The shortest time between two such checks.
const SETTLED_EVERY: Duration = Duration::from_millis(20);

/// After this long without an answer, squall prints which nodes it is waiting for.
const LONG: Duration = Duration::from_secs(3);

/// A node that had exited and was restarted must stay up this long. A node that cannot read its own data exits at once,
/// but possibly only after its first answer.
const STAYS_UP: Duration = Duration::from_secs(1);

/// How long an interrupted start waits to learn why nodes are not ready.
const LAST_PROBE_MAX: Duration = Duration::from_secs(2);

/// How long a start that has timed out waits for the reason. A built-in client tries to log in for 4 s.
const REASON_MAX: Duration = Duration::from_secs(6);

/// The minimum number of attempts to heal.
const HEAL_TRIES: usize = 4;

/// The pause before each further attempt.
const HEAL_EVERY: Duration = Duration::from_millis(500);

/// Starts the target on all nodes and waits until each answers. Logs of nodes are in `<logs>/<node>`.
///
/// # Errors
/// A node does not answer, or another server answers there before the target is started.
pub(crate) async fn start_target(target: &dyn Target, cluster: &Cluster, logs: &Path) -> Result<()> {
    for node in &cluster.nodes {
        if let Some(what) = target.occupied(node).await {
            bail!(NothingRan(format!(
                "{what} answers on {} before the target was started there, so that clients would talk to \
                 another system: end that one, or let the target use other ports",
                node.name()
            )));
        }
    }
    let members = &cluster.members();
    let starting = members.nodes.iter().map(|node| async {
        let started = target.start(cluster, node).await;
        started.with_context(|| format!("the target could not be started on {}", node.name()))
    });
    let started = async {
        join_all(starting).await.into_iter().collect::<Result<()>>()?;
        tokio::select! {
            biased;
            answered = target.unite(cluster).and_then(|()| await_all(target, members, logs)) => answered?,
            never = print_pending_nodes(target, members) => match never {},
        }
        target.set_up(cluster).await
    };
    started.await.map_err(|error| match error.is::<StartTimeout>() {
        true => NothingRan(format!("{error:#}")).into(),
        false => error,
    })
}

/// Prints warnings that no verdict will show.
pub(crate) fn print_warnings(warnings: &[String]) {
    warnings.iter().for_each(|warning| eprintln!("warning  {warning}"));
}

/// Records the server's version in the run's configuration. Returns a remark if it is unknown.
pub(crate) async fn record_version(
    target: &dyn Target,
    cluster: &Cluster,
    config: &mut RunConfig,
) -> Option<Remark> {
    match target.version(cluster).await {
        Ok(version) => config.set_server_version(version),
        Err(error) => return Some(Remark::not_stored("the server's version", error)),
    }
    None
}

/// Waits until each node answers.
async fn await_all(target: &dyn Target, cluster: &Cluster, logs: &Path) -> Result<()> {
    for node in &cluster.nodes {
        let answered = tokio::select! {
            ready = await_ready(target, node, target.ready_within()) => ready,
            () = ended(node) => Err(anyhow::anyhow!("it has ended")),
        };
        if let Err(mut error) = answered {
            // The deadline cuts the last probe short, before it can report a reason such as a refused login.
            if error.is::<Elapsed>()
                && let Ok(Err(reason)) = timeout(REASON_MAX, target.ready(node)).await
            {
                error = reason;
            }
            let output = output(node, logs).await.concat();
            bail!(NothingRan(format!("the target on {} does not answer: {error:#}; {output}", node.name())));
        }
        node.is_well().await?;
    }
    Ok(())
}

/// After [`LONG`], prints which nodes do not answer and why, since a port or an address may be wrong.
async fn print_pending_nodes(target: &dyn Target, cluster: &Cluster) -> Infallible {
    sleep(LONG).await;
    for awaited in node_names::first_texts(unready(target, cluster).await, str::to_owned) {
        eprintln!("waiting  up to {} s for {awaited}", target.ready_within().as_secs());
    }
    pending().await
}

/// The nodes that are not ready: each node's name, and a message made of that name and the reason.
async fn unready<'a>(target: &dyn Target, cluster: &'a Cluster) -> Vec<(&'a str, String)> {
    let asked = cluster.nodes.iter().map(|node| async move { (node.name(), target.ready(node).await) });
    let answers = join_all(asked).await.into_iter();
    answers.filter_map(|(name, answer)| Some((name, format!("{name}: {:#}", answer.err()?)))).collect()
}

/// For a start that was interrupted: how many nodes are not ready, and why the first is not.
pub(crate) async fn why_not_started(target: &dyn Target, cluster: &Cluster) -> Option<String> {
    let unready = timeout(LAST_PROBE_MAX, unready(target, cluster)).await.ok()?;
    let (_, first) = unready.first()?;
    Some(match cluster.nodes.len() - unready.len() {
        0 => format!("no node became ready ({first})"),
        ready => format!("only {ready} of {} nodes became ready ({first})", cluster.nodes.len()),
    })
}

/// Checks that the target is still running. No fault has been injected yet, so it must be.
///
/// # Errors
/// The target has exited on some node.
pub(crate) async fn still_runs(cluster: &Cluster, logs: &Path) -> Result<()> {
    for node in &cluster.nodes {
        if node.has_ended().await? {
            let output = output(node, logs).await.concat();
            bail!(NothingRan(format!("the target on {} ended before the run began: {output}", node.name())));
        }
    }
    Ok(())
}

/// A line with the location of the target's output on a node, its last error and any advice on missing rights; and a
/// continuation with the earlier errors.
async fn output(node: &NodeHandle, logs: &Path) -> [String; 2] {
    let logs = logs.join(node.name());
    if let Err(error) = node.fetch_logs().await {
        eprintln!("warning  {error:#}");
    }
    let files = target_logs(&logs);
    if files.is_empty() {
        return ["squall has no log of it".to_owned(), String::new()];
    }
    let lines: Vec<String> = files.iter().flat_map(|log| error_line::of_start(log)).collect();
    let mut text = format!("its output is in {}", logs.display());
    let Some((last, earlier)) = lines.split_last() else { return [text, String::new()] };
    text += &format!(", and says: {last}");
    if let Some(advice) = squall_node::advice_on_denial(&lines) {
        text += &format!("; note that {advice}");
    }
    [
        text,
        if earlier.is_empty() {
            String::new()
        } else {
            format!("; before that:\n  {}", earlier.join("\n  "))
        },
    ]
}

/// Waits for recovery, between phases of a schedule and after the last healing, unless the run is told to stop.
#[derive(Clone)]
pub(crate) struct RecoveryWait {
    pub(crate) target: Arc<dyn Target>,
    pub(crate) cluster: Cluster,
    pub(crate) stop: watch::Receiver<bool>,
    /// The folder of the nodes' logs.
    pub(crate) logs: PathBuf,
    /// How long nodes may take to answer again after the last healing. After that, the final reads run regardless.
    pub(crate) within: Duration,
    /// Whether a failure to recover is only a warning.
    pub(crate) allow_unrecovered: bool,
    /// The nodes that exited by themselves and were restarted, each with its output.
    pub(crate) restarted: Vec<(String, String)>,
    /// The doubts about the nodes that squall could not start.
    pub(crate) doubts: Vec<Doubt>,
}

impl RecoveryWait {
    /// Waits up to `within` for every node to answer. `None` if the run is told to stop.
    pub(crate) async fn recovery(&mut self, within: Duration) -> Option<Recovery> {
        tokio::select! {
            recovery = recovery(self.target.as_ref(), &self.cluster, within) => Some(recovery),
            _ = self.stop.wait_for(|&stop| stop) => None,
        }
    }

    /// Heals every fault, and returns those that could not be healed. An exited node or another fault can block
    /// healing, so with `patient` this retries for as long as the cluster is allowed to take to recover.
    pub(crate) async fn heal(&mut self, chaos: &Chaos, patient: bool) -> Vec<(String, Error)> {
        let began = Instant::now();
        for tried in 1.. {
            let healed = chaos.heal_all().await.into_iter();
            let failed: Vec<_> =
                healed.filter_map(|(fault, receipt)| Some((fault, receipt.err()?))).collect();
            let is_late = !patient || *self.stop.borrow() || began.elapsed() > self.within;
            if failed.is_empty() || (tried >= HEAL_TRIES && is_late) {
                return failed;
            } else if tried >= HEAL_TRIES {
                sleep(HEAL_EVERY).await;
            }
            for node in self.cluster.nodes.clone() {
                // Ignore errors: the start is retried after the last healing, and a failure is reported then.
                let _ = self.start(&node).await;
            }
        }
        unreachable!("it tries until it returns")
    }

    /// The requirements on the cluster after these faults.
    pub(crate) fn expected(&self, faults: &[FaultEvent]) -> Expected {
        Expected {
            within_s: self.within.as_secs_f64(),
            since: since(faults),
            excused: damaged(faults),
            write_error: None,
            allowed: self.allow_unrecovered,
        }
    }

    /// After the last healing: starts the target wherever it is not running, and waits until every node answers and a
    /// write succeeds. The result also records what was expected of each node. `None` if the run is told to stop.
    pub(crate) async fn last(
        &mut self,
        operations: &Operations,
        faults: &[FaultEvent],
        unhealed: &[(String, Error)],
    ) -> Option<FinalRecovery> {
        let mut expected = self.expected(faults);
        let (mut last_start, mut awaiting) = (None, awaiting_restart(faults));
        for node in self.cluster.nodes.clone() {
            let name = node.name().to_owned();
            let started = self.start(&node).await;
            node.let_run_for_all();
            // A fault that could not be healed held the node down. The hold has just been lifted, so try again.
            let started =
                if let Ok(BroughtUp::HeldDown(_)) = started { self.start(&node).await } else { started };
            match started {
                Ok(BroughtUp::Started) => {
                    awaiting.remove(&name);
                    expected.since.insert(name, STARTED.to_owned());
                    last_start = Some(Instant::now());
                }
                Ok(_) => {}
                Err(error) => {
                    let why = format!("it could not be started: {error:#}");
                    if !expected.excused.contains_key(&name) {
                        self.doubts.push(Doubt::new(
                            Subject::Recovery,
                            &format!("start of {name}"),
                            format!("{name} is down, because {why}"),
                        ));
                    }
                    expected.excused.insert(name, why);
                }
            }
        }
        let has_disk_faults = faults.iter().any(|event| event.effects().contains(Effects::FAILS_DISK));
        for node in self.cluster.nodes.iter().filter(|_| has_disk_faults) {
            if awaiting.contains(node.name()) || node.has_met_io_error().await.unwrap_or(false) {
                expected.excused.entry(node.name().to_owned()).or_insert_with(|| AWAITS_RESTART.to_owned());
            }
        }
        // A member that does not rejoin is the system's failure. Any other unhealed fault is squall's, and excuses
        // every node.
        let is_of_system = |kind: &str| {
            faults.iter().any(|event| event.fault == kind && event.effects().intersects(OF_THE_SYSTEM))
        };
        let unhealed_by_squall = unhealed.iter().find(|(fault, _)| !is_of_system(fault));
        let why = unhealed_by_squall.map(|(fault, _)| format!("the {fault} fault could not be healed"));
        // A procedure that is written wrongly may have left the cluster in any state.
        let mut failed = self.target.facts().failed_steps.into_iter();
        let failed = failed.find(|step| !step.is_maintenance && !unhealed.is_empty());
        if let Some(why) = why.or(failed.map(|step| format!("the {}", step.sentence))) {
            expected.excused.extend(self.cluster.names().into_iter().map(|name| (name, why.clone())));
        }
        let mut recovery = self.recovery(self.within).await?;
        for (_, error) in unhealed.iter().filter(|(fault, _)| is_of_system(fault)) {
            let error = format!("{error:#}");
            let absent = self.cluster.only(|node| has_left(faults, node)).names();
            recovery.silent.extend(absent.into_iter().map(|name| (name, error.clone())));
        }
        if let Some(started) = last_start {
            sleep(STAYS_UP.saturating_sub(started.elapsed())).await;
            self.mark_exited_nodes(&mut recovery, |_| false).await;
        }
        if recovery.nodes.is_empty() {
            operations.give_up();
        }
        if recovery.silent.is_empty()
            && let Some(why) = self.settle(self.within, true).await
        {
            // If a node has exited meanwhile, that is the real cause, and the node may have an excuse such as damaged
            // files.
            self.mark_exited_nodes(&mut recovery, |node| expected.excused.contains_key(node)).await;
            if recovery.silent.is_empty() {
                let first = self.cluster.nodes[0].name();
                recovery.nodes.remove(first);
                recovery.silent.insert(first.to_owned(), format!("{}{why}", Recovery::UNSETTLED));
            }
        }
        self.excuse_forced_stops(&recovery, &mut expected);
        Some(FinalRecovery { recovery, expected: Some(expected) })
    }

    /// Excuses the nodes that have not answered since an upgrade killed them.
    fn excuse_forced_stops(&self, recovery: &Recovery, expected: &mut Expected) {
        for node in self.cluster.nodes.iter().filter(|node| recovery.silent.contains_key(node.name())) {
            if node.forced_stop().is_some_and(|stop| stop != ForcedStop::Survived) {
                node.set_forced_stop(ForcedStop::Refused);
                expected.excused.insert(node.name().to_owned(), ForcedStop::EXCUSE.to_owned());
            }
        }
    }

    /// Waits until the target has settled and, with `must_stay`, has stayed settled for its quiet time. Nodes can
    /// answer while a failover is still pending, and reads made then would miss the writes that the failover loses. If
    /// the target has not settled after `within`, returns the reason.
    async fn settle(&mut self, within: Duration, must_stay: bool) -> Option<String> {
        let target = self.target.clone();
        let settling = target.settling()?;
        let quiet = if must_stay { settling.quiet() } else { Duration::ZERO };
        let (began, mut since) = (Instant::now(), None);
        loop {
            let asked = Instant::now();
            match settling.settled(&self.cluster.members()).await {
                Ok(()) if since.get_or_insert_with(Instant::now).elapsed() >= quiet => return None,
                Ok(()) => {}
                Err(error) if began.elapsed() > within => return Some(format!("{error:#}")),
                Err(_) => since = None,
            }
            tokio::select! {
                () = sleep((5 * asked.elapsed()).max(began.elapsed() / 20).clamp(SETTLED_EVERY, ASK_EVERY)) => {}
                _ = self.stop.wait_for(|&stop| stop) => return None,
            }
        }
    }

    /// Reclassifies as silent the nodes that answered but have exited since. For a node that `may_be_partial`, the exit
    /// of one of its processes suffices.
    async fn mark_exited_nodes(&self, recovery: &mut Recovery, may_be_partial: impl Fn(&str) -> bool) {
        for node in &self.cluster.nodes {
            let is_partial = may_be_partial(node.name())
                && node.pids().await.is_ok_and(|pids| !pids.is_empty() && !node.is_whole(&pids));
            if (is_partial || node.is_down().await.unwrap_or(false))
                && recovery.nodes.remove(node.name()).is_some()
            {
                recovery.silent.insert(node.name().to_owned(), Recovery::ENDED.to_owned());
            }
        }
    }

    /// Starts the target on a node where it should be running but is not. Notes if it had exited by itself.
    async fn start(&mut self, node: &NodeHandle) -> Result<BroughtUp> {
        let had_ended = !node.was_killed() && node.is_down().await?;
        let output = if had_ended { Some(output(node, &self.logs).await) } else { None };
        let done = bring_up(self.target.as_ref(), &self.cluster, node).await?;
        if let Some([output, _]) = output {
            self.restarted.push((node.name().to_owned(), output));
        }
        Ok(done)
    }

    /// Remarks about nodes that were restarted or do not answer. The verdict separately reports silent nodes that
    /// have no excuse.
    pub(crate) async fn remarks(&self, last: &FinalRecovery) -> Vec<Remark> {
        let mut restarted = Vec::new();
        for (node, output) in &self.restarted {
            restarted
                .push((node.as_str(), Remark::NodeRestarted { node: node.clone(), output: output.clone() }));
        }
        let mut silent = Vec::new();
        let excused = last.expected.iter().flat_map(|expected| &expected.excused);
        let excused: BTreeMap<_, _> = excused.collect();
        let said =
            |error: &&String| !matches!(Silence::decode(error), Silence::Unsettled(_) | Silence::Unwell(_));
        for (name, error) in last.recovery.silent.iter().filter(|(_, error)| said(error)) {
            let node = self.cluster.node(name).expect("a node that was asked");
            let excuse = excused.get(name).map_or_else(String::new, |why| format!(" ({why})"));
            let ended = error == Recovery::ENDED || node.is_down().await.unwrap_or(false);
            let remark = if ended {
                let [output, _] = output(node, &self.logs).await;
                Remark::NodeEnded { node: name.clone(), excuse, output }
            } else {
                Remark::NodeSilent { node: name.clone(), excuse, within: self.within, error: error.clone() }
            };
            silent.push((name.as_str(), remark));
        }
        let first = |all| node_names::first_texts(all, |rest| Remark::MoreNodes { nodes: rest.to_owned() });
        [restarted, silent].map(first).concat()
    }
}

/// The effects whose healing depends on the cooperation of the system under test.
const OF_THE_SYSTEM: Effects = Effects::CHANGES_MEMBERS.union(Effects::MOVES_LEADER);

/// Whether this node is no member after a change of members that was about it.
fn has_left(journal: &[FaultEvent], node: &NodeHandle) -> bool {
    !node.is_member() && !member_changes(journal, node.name()).is_empty()
}

/// The changes of members that were about this node.
pub(super) fn member_changes(journal: &[FaultEvent], node: &str) -> Vec<Fault> {
    let effects = JournalEffects::new(journal);
    let changes =
        faults(journal, 0).into_iter().filter(|fault| effects.of(fault).contains(Effects::CHANGES_MEMBERS));
    changes.filter(|fault| fault.nodes.iter().any(|name| name == node)).collect()
}

/// The description of the last event on a node that was restarted.
const STARTED: &str = "it was started again";

/// Describes the last event on each node that a fault affected.
fn since(faults: &[FaultEvent]) -> BTreeMap<String, String> {
    let mut since = BTreeMap::new();
    for event in faults.iter().filter(|event| event.phase == Phase::Healed) {
        let what = match event.effects() {
            effects if !effects.may_disrupt() => continue,
            effects if effects.contains(Effects::CHANGES_MEMBERS) => "it rejoined".to_owned(),
            effects if effects.contains(Effects::RESTARTS) => STARTED.to_owned(),
            effects if effects.contains(Effects::PAUSES) => "it was resumed".to_owned(),
            _ => format!("the {} fault was healed", event.fault),
        };
        since.extend(event.nodes.iter().map(|node| (node.clone(), what.clone())));
    }
    since
}

/// The client that performs the nemesis' operations: faults, and waits for recovery. A wait never blocks the healing of
/// a fault.
#[derive(Clone)]
pub(crate) struct NemesisClient {
    pub(crate) chaos: Chaos,
    pub(crate) recovery_wait: RecoveryWait,
    pub(crate) operations: Operations,
    /// When the clients began, and how long they run.
    pub(crate) start: Instant,
    pub(crate) time_limit: Duration,
}

impl NemesisClient {
    /// Waits until a write has succeeded and the target reports that it has settled, or until the run is told to stop.
    async fn until_settled(&mut self) {
        let writes = self.operations.writes();
        // A workload that has never written may never do so.
        while writes > 0 && self.operations.writes() == writes && !*self.recovery_wait.stop.borrow() {
            sleep(SETTLED_EVERY).await;
        }
        self.recovery_wait.settle(Duration::MAX, false).await;
    }
}

#[async_trait]
impl Client for NemesisClient {
    async fn open(&self, _node: &Node) -> Result<Box<dyn Client>> {
        Ok(Box::new(self.clone()))
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        if op.f != RECOVER {
            return Ok(self.chaos.perform(op).await);
        }
        let within = op.value["within_s"]
            .as_f64()
            .map_or(Ok(self.recovery_wait.within), Duration::try_from_secs_f64)?;
        let (settles, began) = (op.value["settled"] == true, Instant::now());
        // Clients stop writing at the time limit, and the last wait for recovery follows it anyway.
        let left = Some(self.time_limit.saturating_sub(self.start.elapsed()))
            .filter(|&left| settles && left < within);
        let within = left.unwrap_or(within);
        let recovery = self.recovery_wait.recovery(within).await.context("the run was told to stop")?;
        let silent: Vec<&str> = recovery.silent.keys().map(String::as_str).collect();
        let mut error = None;
        if !silent.is_empty() {
            error = Some(format!("{} did not answer", node_names::brief(&silent, ", ")));
        } else if settles
            && timeout(within.saturating_sub(began.elapsed()), self.until_settled()).await.is_err()
        {
            error = Some("the cluster did not accept a write and then settle".to_owned());
        }
        let error = error.map(|error| if left.is_some() { error + " before the time limit" } else { error });
        Ok(Completion { kind: Type::Info, value: Some(serde_json::to_value(&recovery)?), error })
    }
}
