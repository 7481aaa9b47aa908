//! Detects new behaviour in the runs of a search, from the logs of their nodes.

use std::collections::HashSet;
use std::fs;
use std::path::Path;

use squall_results::hunt::HuntRun;
use squall_results::{Run, line_kind, target_logs};

/// A log longer than this is read no further.
const LINES_MAX: usize = 20_000;

/// No more runs are read once this many kinds are known. Logs with random words would otherwise fill the hunt's record.
const KINDS_MAX: usize = 200_000;

/// The kinds of log lines that were seen, and which kind followed which on a node.
#[derive(Default)]
pub(crate) struct Behaviour(HashSet<u32>);

impl Behaviour {
    /// The behaviour that the earlier runs of a hunt recorded.
    pub(crate) fn of(runs: &[HuntRun]) -> Behaviour {
        Behaviour(runs.iter().flat_map(|run| run.behaviour.iter().flatten().copied()).collect())
    }

    /// Reads the logs of a run. Returns the line kinds and transitions that had not been seen before, or `None` if too
    /// many are known already.
    pub(crate) fn add(&mut self, run: &Run) -> Option<Vec<u32>> {
        if self.len() >= KINDS_MAX {
            return None;
        }
        let mut new = Vec::new();
        // A named node also has a link by its number.
        for node in entries(&run.dir().join("nodes")).into_iter().filter(|node| !node.is_symlink()) {
            for log in target_logs(&node) {
                let text = fs::read(&log).unwrap_or_default();
                new.extend(self.read(&String::from_utf8_lossy(&text)));
            }
        }
        Some(new)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    fn read(&mut self, log: &str) -> Vec<u32> {
        let (mut new, mut last) = (Vec::new(), 0);
        for line in log.lines().take(LINES_MAX) {
            let kind = line_kind(line);
            // Consecutive lines of the same kind count as one event.
            if kind != last {
                new.extend([kind, transition(last, kind)].into_iter().filter(|&it| self.0.insert(it)));
                last = kind;
            }
        }
        new
    }
}

/// The hash of two consecutive kinds. It is stored, so it cannot be the standard library's, which may change.
fn transition(from: u32, to: u32) -> u32 {
    (from.rotate_left(13) ^ !to).wrapping_mul(0x9e37_79b1)
}

fn entries(dir: &Path) -> Vec<std::path::PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_differ_in_numbers_are_the_same_behaviour_and_their_order_counts() {
        let mut behaviour = Behaviour::default();
        behaviour.read("10:01 n1 leads term 4\n10:02 n1 leads term 5\n10:03 steps down\n");
        let seen = behaviour.len();
        behaviour.read("11:07 n2 leads term 9\n12:00 steps down\n");
        assert_eq!(behaviour.len(), seen);
        behaviour.read("steps down\nn3 leads term 1");
        assert_eq!(behaviour.len(), seen + 2, "it begins with the one, and then the other follows");
    }

    #[test]
    fn a_resumed_hunt_remembers_the_behaviour_of_its_earlier_runs() {
        let earlier =
            HuntRun { behaviour: Some(Behaviour::default().read("up\ndown")), ..HuntRun::default() };
        let mut resumed = Behaviour::of(&[earlier, HuntRun::default()]);
        assert_eq!((resumed.len(), resumed.read("up\ndown").len()), (4, 0));
        assert_eq!(resumed.read("up\ndown\nup").len(), 1);
    }
}
