//! What should run on a node: the one place that knows.

use std::collections::{BTreeMap, BTreeSet};

/// The holder's name where a node was killed by somebody who gave none.
const UNNAMED: &str = "another fault";

/// Whether the target should run on a node, and how. It should, unless a fault holds it down.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    holders: BTreeSet<String>,
    flags: Vec<String>,
    /// The pids of the processes that were started last, by their names.
    spawned: BTreeMap<String, i32>,
    /// The names of those that ran when the node was known to be well.
    standing: BTreeSet<String>,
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

    /// The names of the faults that hold the node down.
    pub(super) fn holders(&self) -> Vec<String> {
        self.holders.iter().cloned().collect()
    }

    pub(super) fn set_flags(&mut self, flags: Vec<String>) {
        self.flags = flags;
    }

    pub(super) fn flags(&self) -> Vec<String> {
        self.flags.clone()
    }

    /// A process was started. Who killed the node without a name has no other way to say that this is over.
    pub(super) fn spawned(&mut self, name: String, pid: i32) {
        self.holders.remove(UNNAMED);
        self.spawned.insert(name, pid);
    }

    pub(super) fn was_started(&self) -> bool {
        !self.spawned.is_empty()
    }

    /// The node is well, and these are its processes.
    pub(super) fn is_well(&mut self, pids: &[i32]) {
        let lives = |(name, pid): (&String, &i32)| pids.contains(pid).then(|| name.clone());
        self.standing = self.spawned.iter().filter_map(lives).collect();
    }

    /// Whether the process of this name ran when the node was well.
    pub(super) fn is_standing(&self, name: &str) -> bool {
        self.standing.contains(name)
    }

    /// Whether all that should run is among these processes: something at least, and whatever ran when the node was
    /// well.
    pub(super) fn is_whole(&self, pids: &[i32]) -> bool {
        let lives = |name: &String| self.spawned.get(name).is_some_and(|pid| pids.contains(pid));
        !pids.is_empty() && self.standing.iter().all(lives)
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
    fn a_node_is_whole_while_all_run_that_ran_when_it_was_well() {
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
