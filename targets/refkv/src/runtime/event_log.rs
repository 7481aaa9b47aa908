//! The node's event log, written to standard error.

use crate::protocol::Milestone;
use std::collections::HashMap;
use std::io::Write as _;
use std::time::{Duration, Instant};

/// Shortest time between two lines about frequent events of one kind.
const BETWEEN: Duration = Duration::from_secs(1);

/// Writes a line for each milestone. Frequent ones are limited to one line per kind per second.
#[derive(Debug)]
pub(crate) struct EventLog {
    id: String,
    last: HashMap<&'static str, Instant>,
}

impl EventLog {
    pub(crate) fn new(id: &str) -> EventLog {
        EventLog { id: id.to_owned(), last: HashMap::new() }
    }

    pub(crate) fn write(&mut self, milestones: &[Milestone]) {
        for milestone in milestones {
            if self.is_due(milestone, Instant::now()) {
                // A log that cannot be written must not stop the node.
                let _ = writeln!(std::io::stderr(), "refkv {}: {}", self.id, milestone.text);
            }
        }
    }

    fn is_due(&mut self, milestone: &Milestone, now: Instant) -> bool {
        let Some(kind) = milestone.frequent else { return true };
        if self.last.get(&kind).is_some_and(|last| now.duration_since(*last) < BETWEEN) {
            return false;
        }
        self.last.insert(kind, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_events_are_written_once_a_second_and_elections_always() {
        let mut log = EventLog::new("n1");
        let begin = Instant::now();
        let mut due = |milestone, after_ms| log.is_due(&milestone, begin + Duration::from_millis(after_ms));
        let frequent = |kind| Milestone { text: String::new(), frequent: Some(kind) };
        assert!(due(frequent("snapshot"), 0));
        assert!(!due(frequent("snapshot"), 999));
        assert!(due(frequent("install"), 999), "each kind for itself");
        assert!(due(frequent("snapshot"), 1000));
        assert!(due(Milestone::rare("leads"), 1000) && due(Milestone::rare("leads"), 1001));
    }
}
