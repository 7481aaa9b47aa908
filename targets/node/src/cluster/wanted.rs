//! The desired state of a node: the single source of truth for what should be running there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::standing::{ForcedStop, Standings};
use crate::agent::crashes::CrashReport;
use crate::restart::Tended;

/// The name recorded as keeping a node down when the caller that killed the node did not identify itself.
const UNNAMED: &str = "another fault";

/// The name recorded as keeping a node down that is no member.
const OUTSIDE: &str = "its absence from the cluster";

/// Whether the target should run on a node, and with which flags. It should run unless a fault
/// requires it to stay down.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    holders: BTreeSet<String>,
    flags: Vec<String>,
    /// The latest pid of each spawned process, by name.
    spawned: BTreeMap<String, i32>,
    /// The names of the processes that were running when the node was last known to be healthy.
    expected_running: BTreeSet<String>,
    /// The names of the processes that have finished when they exit with 0.
    pub(super) jobs: BTreeSet<String>,
    /// The jobs that have finished since the node was last known to be healthy.
    pub(super) late_jobs: Vec<String>,
    /// How often the node's processes were killed or terminated.
    pub(super) kills: u64,
    /// Whether the agent may restart a process by itself.
    pub(super) may_restart: bool,
    /// The names of the processes that had finished before the run began.
    pub(super) brief_jobs: BTreeSet<String>,
    pub(super) stop_grace: Option<Duration>,
    pub(super) standings: Standings,
    pub(super) forced_stop: Option<ForcedStop>,
    /// The crashes that were fetched from the agent and not passed on yet, with the time of each report.
    pub(super) reports: Vec<(Instant, CrashReport)>,
}

impl Wanted {
    pub(super) fn hold(&mut self, by: Option<&str>) {
        self.holders.insert(by.unwrap_or(UNNAMED).to_owned());
    }

    pub(super) fn release(&mut self, by: &str) {
        self.holders.remove(by);
    }

    pub(super) fn release_all(&mut self) {
        self.holders.clear();
    }

    /// The names of the faults that require the node to stay down.
    pub(super) fn holders(&self) -> Vec<String> {
        let outside = (!self.standings.now().is_member).then(|| OUTSIDE.to_owned());
        self.holders.iter().cloned().chain(outside).collect()
    }

    pub(super) fn set_flags(&mut self, flags: Vec<String>) {
        self.flags = flags;
    }

    pub(super) fn flags(&self) -> Vec<String> {
        self.flags.clone()
    }

    /// Records a started process. If an unnamed caller kept the node down, that ends here: it has no
    /// other way to undo it.
    pub(super) fn spawned(&mut self, name: String, pid: i32) {
        self.holders.remove(UNNAMED);
        self.spawned.insert(name, pid);
    }

    /// Records the pids of processes that the agent may have restarted.
    pub(super) fn follow(&mut self, tended: &[Tended]) {
        self.spawned.extend(tended.iter().map(|it| (it.name.clone(), it.pid)));
    }

    pub(super) fn process_names(&self) -> Vec<String> {
        self.spawned.keys().cloned().collect()
    }

    pub(super) fn was_started(&self) -> bool {
        !self.spawned.is_empty()
    }

    /// Records that the node is healthy with these processes.
    pub(super) fn is_well(&mut self, pids: &[i32]) {
        let lives = |(name, pid): (&String, &i32)| pids.contains(pid).then(|| name.clone());
        self.expected_running = self.spawned.iter().filter_map(lives).collect();
    }

    /// Records that a process has exited with this code, and returns whether it is missed: it was running when the node
    /// was last healthy, and is not a job that has finished.
    pub(super) fn misses(&mut self, name: &str, code: Option<i32>) -> bool {
        if code == Some(0) && self.jobs.contains(name) && self.expected_running.remove(name) {
            self.late_jobs.push(name.to_owned());
        }
        self.expected_running.contains(name)
    }

    /// Whether `pids` is not empty and includes every process that was running when the node was last healthy.
    pub(super) fn is_whole(&self, pids: &[i32]) -> bool {
        let lives = |name: &String| self.spawned.get(name).is_some_and(|pid| pids.contains(pid));
        !pids.is_empty() && self.expected_running.iter().all(lives)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_held_down_until_the_last_fault_lets_it_run() {
        let mut wanted = Wanted::default();
        wanted.hold(Some("kill"));
        wanted.hold(Some("term"));
        wanted.hold(None);
        wanted.release("kill");
        assert_eq!(wanted.holders(), [UNNAMED, "term"]);
        wanted.spawned("db".to_owned(), 7);
        assert_eq!(wanted.holders(), ["term"], "a start by hand is no word of term's");
        wanted.release("term");
        assert!(wanted.holders().is_empty());
    }

    #[test]
    fn a_node_is_whole_while_all_processes_of_its_healthy_state_run() {
        let mut wanted = Wanted::default();
        assert!(wanted.is_whole(&[7]) && !wanted.is_whole(&[]));
        for (name, pid) in [("setup", 5), ("db", 7), ("proxy", 8)] {
            wanted.spawned(name.to_owned(), pid);
        }
        wanted.is_well(&[7, 8, 9]);
        assert!(wanted.is_whole(&[7, 8]), "the setup had ended");
        assert!(!wanted.is_whole(&[7, 9]));
        wanted.spawned("proxy".to_owned(), 11);
        assert!(wanted.is_whole(&[7, 11]));
    }
}
