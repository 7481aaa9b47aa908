//! Detects new behaviour in the runs of a search, from the logs of their nodes.

use std::collections::HashSet;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::path::Path;

use squall_results::{Run, line_kind, target_logs};

/// A log longer than this is read no further.
const LINES_MAX: usize = 20_000;

/// The kinds of log lines that were seen, and which kind followed which on a node.
#[derive(Default)]
pub(crate) struct Behaviour(HashSet<u64>);

impl Behaviour {
    /// Reads the logs of a run. Returns the number of line kinds and transitions that had not been seen before.
    pub(crate) fn add(&mut self, run: &Run) -> usize {
        let before = self.0.len();
        // A named node also has a link by its number.
        for node in entries(&run.dir().join("nodes")).into_iter().filter(|node| !node.is_symlink()) {
            for log in target_logs(&node) {
                let text = fs::read(&log).unwrap_or_default();
                self.read(&String::from_utf8_lossy(&text));
            }
        }
        self.0.len() - before
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    fn read(&mut self, log: &str) {
        let mut last = 0;
        for line in log.lines().take(LINES_MAX) {
            let kind = u64::from(line_kind(line));
            // Consecutive lines of the same kind count as one event.
            if kind != last {
                self.0.insert(kind);
                self.0.insert(hash(&(last, kind)));
                last = kind;
            }
        }
    }
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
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
}
