//! Collects crashes from the nodes during a run, and decides which of them are explained by a fault.

mod exits;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use squall_checkers::history::{Crash, Remark, faults, node_names};
use squall_checkers::{FaultEvent, Op};
use squall_nemeses::{Effects, excuse, journal};
use squall_targets::Cluster;
use squall_targets::cluster::CrashRules;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::sleep;

pub(crate) use self::exits::Exits;
use super::results_disk;

/// The interval at which each node is polled. Large clusters use a multiple of it.
const INTERVAL: Duration = Duration::from_millis(100);

/// The maximum number of crashes of one [`kind`] that are recorded, and the maximum number of kinds of logged crashes.
const PER_KIND_MAX: usize = 10;
const KINDS_MAX: usize = 1000;

/// The maximum number of expected restarts of one kind that are recorded.
const RESTARTS_MAX: usize = 500;

/// Turns the crashes of a run into events of its history.
pub(crate) struct CrashWatch {
    pub(crate) cluster: Cluster,
    pub(crate) rules: CrashRules,
    /// The processes that could have a restart policy, and have none.
    pub(crate) without_policy: Vec<String>,
    pub(crate) journal: PathBuf,
    /// The last healing of an earlier run on the same stack.
    pub(crate) earlier: Option<FaultEvent>,
    /// The folder to which the nodes write their logs, if they are local.
    pub(crate) logs: Option<PathBuf>,
    /// The kinds of fault in the run, with their effects.
    pub(crate) effects: Vec<(String, Effects)>,
    /// When the run began.
    pub(crate) start: Instant,
    /// Whether a node is allowed to fail to restart after a fault.
    pub(crate) allow_unrecovered: bool,
    /// If set, used to end the run at the first crash that no fault excuses.
    pub(crate) found: Option<watch::Sender<bool>>,
    /// Takes the exits that are no violations.
    pub(crate) exits: Exits,
    pub(crate) events: mpsc::UnboundedSender<Op>,
}

/// Tells every agent to search its logs for crashes. Errors are ignored: the run then merely detects fewer crashes.
pub(crate) async fn watch_logs(cluster: &Cluster, rules: &CrashRules) {
    join_all(cluster.nodes.iter().map(|node| node.watch_logs(rules))).await;
}

/// The properties by which crashes are counted, so that the repetitions of one cannot displace another.
fn kind(crash: &Crash) -> (String, bool, bool, Vec<u32>) {
    // A Rust panic has its message on the second line.
    let lines = if crash.log.first().is_some_and(|line| line.ends_with(':')) { 2 } else { 1 };
    let kinds = crash
        .log
        .iter()
        .take(lines)
        .chain(&crash.cause)
        .map(|line| squall_results::line_kind(line))
        .collect();
    (crash.node.clone(), crash.excused.is_some(), crash.is_exit(), kinds)
}

impl CrashWatch {
    /// Polls for crashes until `end`, polls one last time, and returns remarks.
    pub(crate) async fn watch(self, mut end: oneshot::Receiver<()>) -> Vec<Remark> {
        let interval = INTERVAL * self.cluster.nodes.len().div_ceil(node_names::FEW) as u32;
        let (mut recorded, mut trimmed) = (BTreeMap::<_, usize>::new(), BTreeSet::new());
        let (mut is_last, mut remarks) = (false, BTreeSet::new());
        while !is_last {
            is_last = tokio::select! { () = sleep(interval) => false, _ = &mut end => true };
            let nodes = &self.cluster.nodes;
            let now = || self.start.elapsed();
            let replies = join_all(nodes.iter().map(|node| node.crashes(&self.rules, is_last, now))).await;
            for (node, reply) in nodes.iter().zip(replies) {
                // Other requests report an agent that is gone.
                let Ok((crashes, logs)) = reply else { continue };
                trimmed.extend(logs.iter().map(|process| format!("{}/{process}.log", node.name())));
                for crash in crashes {
                    let journal = journal::read(&self.journal).unwrap_or_default();
                    let crash = self.with_excuse(crash, &journal);
                    self.note_exit(&crash, &journal);
                    let is_restart = crash.restart.is_some() && crash.excused.is_some();
                    remarks.extend(self.advice(&crash));
                    let has_room = recorded.len() < KINDS_MAX || crash.is_exit();
                    let count = recorded.entry(kind(&crash)).or_default();
                    *count += 1;
                    if has_room && *count <= if is_restart { RESTARTS_MAX } else { PER_KIND_MAX } {
                        let _ = self.events.send(crash.event());
                    }
                    if let Some(found) = self.found.as_ref().filter(|_| crash.excused.is_none()) {
                        found.send_replace(true);
                    }
                }
            }
        }
        if !trimmed.is_empty() {
            remarks.insert(Remark::LogsCut { logs: node_names::brief(&Vec::from_iter(&trimmed), ", ") });
        }
        remarks.into_iter().collect()
    }

    /// Points to restart policies, if one might have made this exit no finding.
    fn advice(&self, crash: &Crash) -> Option<Remark> {
        let Crash { process, excused, .. } = crash;
        let could_help =
            excused.is_none() && crash.is_ordinary_exit() && self.without_policy.contains(process);
        could_help.then(|| Remark::PolicyAdvised { process: process.clone() })
    }

    /// Passes on an exit that is excused. Many systems exit when their node is removed, which is no doubt either.
    fn note_exit(&self, crash: &Crash, journal: &[FaultEvent]) {
        let changes_members =
            self.effects.iter().any(|(_, effects)| effects.contains(Effects::CHANGES_MEMBERS));
        if crash.excused.is_some() && (crash.restart.is_some() || !changes_members) {
            let mut all = faults(self.earlier.as_slice(), 0);
            all.extend(faults(journal, u64::MAX));
            self.exits.note(crash, &all);
        }
    }

    fn with_excuse(&self, mut crash: Crash, faults: &[FaultEvent]) -> Crash {
        let is_after_fault = faults.iter().any(|fault| fault.nodes.contains(&crash.node));
        let is_allowed = self.allow_unrecovered
            && is_after_fault
            && (crash.exit_code.is_some() || crash.has_vanished)
            && crash.trap().is_none();
        let excused = crash.excused.take().or_else(|| excuse(faults, &self.effects, &crash));
        let is_full =
            || self.logs.as_deref().into_iter().chain(squall_node::data_folder()).any(results_disk::is_full);
        crash.excused = excused
            .or_else(|| excuse(self.earlier.as_slice(), &[], &crash))
            .or_else(|| is_allowed.then(|| "with --allow-unrecovered".to_owned()))
            .or_else(|| is_full().then(|| "when the disk of the results was full".to_owned()));
        crash
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: after ten harmless lines, the death of the node was not recorded.
    #[test]
    fn only_repetitions_of_a_crash_count_against_its_limit() {
        let of = |message: &str, exit_code| {
            let mut crash = Crash::default();
            (crash.log, crash.exit_code) = (vec!["panicked at a.rs:7:".into(), message.into()], exit_code);
            kind(&crash)
        };
        assert_eq!(of("gauge is 1", None), of("gauge is 2", None));
        assert_ne!(of("gauge is 1", None), of("torn page 1", None));
        assert_ne!(of("gauge is 1", None), of("gauge is 1", Some(101)));
    }
}
