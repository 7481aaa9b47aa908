//! The runs that strategies get on top of their shares.
//!
//! The shares suit systems in general. A strategy that has shown a new anomaly has reached a weak part of this one,
//! where a crash often has a rarer loss of data next to it.

use std::collections::{HashMap, HashSet};

use squall_results::hunt::Cause;

/// The extra turns of a strategy whose run has shown a new anomaly.
const AFTER_ANOMALY: usize = 8;

#[derive(Default)]
pub(super) struct ExtraTurns {
    /// The turns that are left, by strategy.
    left: HashMap<&'static str, usize>,
    /// The families of anomaly that the search has shown, each with its log line.
    shown: HashSet<(String, String)>,
}

impl ExtraTurns {
    /// The state of a hunt whose earlier runs had these causes, which earn no further turns.
    pub(super) fn after<'a>(earlier: impl Iterator<Item = &'a Cause>) -> ExtraTurns {
        ExtraTurns { shown: earlier.map(key).collect(), left: HashMap::new() }
    }

    pub(super) fn learn(&mut self, strategy: &'static str, causes: &[Cause]) {
        for cause in causes {
            if self.shown.insert(key(cause)) {
                self.left.insert(strategy, AFTER_ANOMALY);
            }
        }
    }

    /// Uses up a turn of this strategy. Returns whether it had one.
    pub(super) fn take(&mut self, strategy: &str) -> bool {
        self.left.get_mut(strategy).filter(|left| **left > 0).map(|left| *left -= 1).is_some()
    }
}

fn key(cause: &Cause) -> (String, String) {
    (cause.signature.anomaly.clone(), cause.signature.log.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_anomaly_from_before_a_resume_earns_no_turns() {
        let [old, new] = ["crash", "lost-write"].map(|anomaly| {
            let mut cause = Cause::default();
            cause.signature.anomaly = anomaly.to_owned();
            cause
        });
        let mut turns = ExtraTurns::after([&old].into_iter());
        turns.learn("dense faults", &[old]);
        turns.learn("scenarios", &[new]);
        assert!(!turns.take("dense faults") && turns.take("scenarios"));
    }
}
