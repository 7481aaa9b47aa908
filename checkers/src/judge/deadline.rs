//! The deadline for data that a system promises only eventually. A run repeats its final reads while such data is
//! missing, and the verdict names the deadline.

use serde_json::json;

use super::{Judge, run};
use crate::{Budget, Checker, History, Op, Valid, Verdict, models, sentence};

/// The `f` of the event which records that the final reads were repeated until the deadline.
const NAME: &str = "deadline";

impl Judge {
    /// Whether the verdict of some checker depends on the final reads.
    pub fn needs_final_reads(&self) -> bool {
        self.checkers.iter().any(|checker| waits(checker.as_ref()))
    }

    /// Whether the checkers that need the final reads find violations, all of which further reads could refute.
    pub fn misses_data(&self, history: &History, budget: &Budget) -> bool {
        let waiting = self.checkers.iter().filter(|checker| waits(checker.as_ref()));
        let parts = waiting.flat_map(|checker| run(std::slice::from_ref(checker), history, budget));
        are_all_late(&Vec::from_iter(parts))
    }

    /// Like [`misses_data`](Judge::misses_data), from a verdict of this judge.
    pub fn misses_data_in(&self, verdict: &Verdict) -> bool {
        let parts = self.checkers.iter().zip(&verdict.parts).filter(|(checker, _)| waits(checker.as_ref()));
        are_all_late(&Vec::from_iter(parts.map(|(_, part)| part.clone())))
    }

    /// The event which records that data was still missing at the deadline.
    pub fn deadline_event(within_s: f64, rounds: usize) -> Op {
        super::record(NAME, json!({ "within_s": within_s, "rounds": rounds }))
    }
}

/// Whether a checker's violations are certain only after the final reads.
pub(super) fn waits(checker: &dyn Checker) -> bool {
    models::properties(checker).final_reads && !checker.judges_live_prefixes()
}

fn are_all_late(parts: &[Verdict]) -> bool {
    let mut invalid = parts.iter().filter(|part| part.valid == Valid::False).peekable();
    invalid.peek().is_some() && invalid.all(is_late)
}

fn is_late(part: &Verdict) -> bool {
    // A checker that is not built in does not say which of its anomalies may pass.
    let Some(row) = models::decided_by(&part.checker) else { return true };
    part.anomalies.iter().all(|anomaly| row.may_pass.contains(&anomaly.kind.as_str()))
}

/// Adds the deadline to the sentences about missing data, if the history records one.
pub(super) fn name_in(mut part: Verdict, history: &History) -> Verdict {
    let kinds = models::decided_by(&part.checker).map_or(&[][..], |row| row.may_pass);
    if !part.anomalies.iter().any(|anomaly| kinds.contains(&anomaly.kind.as_str())) {
        return part;
    }
    let Some(within_s) = super::recorded(history, NAME, "within_s").and_then(|value| value.as_f64()) else {
        return part;
    };
    let deadline = format!("; squall read again for {within_s} s (--eventually-within)");
    for anomaly in part.anomalies.iter_mut().filter(|anomaly| kinds.contains(&anomaly.kind.as_str())) {
        let extended = sentence!("{}{deadline}", anomaly.sentence);
        part.summary.replace_once(anomaly.sentence.as_str(), &extended);
        anomaly.sentence = extended;
    }
    part
}
