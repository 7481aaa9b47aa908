//! Classifies the errors of failed operations, and explains reads that observed the write of a failed operation.

use std::collections::HashMap;

use crate::{History, OpRef, Sentence, Type, sentence};

/// The error of a cas that failed because it found a different value.
pub const CAS_MISMATCH: &str = "cas-mismatch";

/// The beginning of the error that the harness records when a client's answer is malformed.
pub const CLIENT_MISTAKE: &str = "mistake in the client: ";

/// The explanation for a cas that failed with [`CAS_MISMATCH`] but still took effect.
pub const COMPARED_TWICE: &str =
    "it was compared twice, with different results: on two replicas, or because it was sent again";

/// The fact about the object that the error of a failed operation proves. Most errors prove nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A compare-and-set found another value.
    Mismatch,
    /// A removal or a peek found no element.
    Empty,
}

impl Refusal {
    /// Classifies a client's error message. Use this function everywhere, so that all checkers agree on what it means.
    ///
    /// The whole error must be a known phrase, apart from case, punctuation and the object's name. A word inside
    /// another message ("connection pool exhausted") is not enough: a wrong guess would cause a false alarm.
    pub fn of(error: &str) -> Option<Refusal> {
        const OBJECT: [&str; 8] = ["the", "cas", "value", "queue", "stack", "is", "was", "old"];
        const PHRASES: [(&str, Refusal); 6] = [
            ("mismatch", Refusal::Mismatch),
            ("no match", Refusal::Mismatch),
            ("did not match", Refusal::Mismatch),
            ("does not match", Refusal::Mismatch),
            ("empty", Refusal::Empty),
            ("exhausted", Refusal::Empty),
        ];
        // Details may follow the two errors that the manual recommends: `cas-mismatch: found 3`, `empty: no messages`.
        let error = error
            .split_once(':')
            .map(|(head, _)| head)
            .filter(|head| [CAS_MISMATCH, "empty"].contains(head))
            .unwrap_or(error);
        let error = error.to_lowercase();
        let words = error
            .split(|c: char| !c.is_alphanumeric())
            .filter(|word| !word.is_empty() && !OBJECT.contains(word));
        PHRASES.iter().find(|(phrase, _)| words.clone().eq(phrase.split(' '))).map(|&(_, refusal)| refusal)
    }
}

impl OpRef<'_> {
    /// Whether this event completes a compare-and-set that found a different value. That is a definite answer from the
    /// object, however the client words it: `cas-mismatch`, `no match`, `did not match` …
    pub fn is_mismatch(&self) -> bool {
        self.f() == "cas" && self.refusal() == Some(Refusal::Mismatch)
    }

    /// The fact about the object that this event's error proves, if the event is a `fail`.
    pub fn refusal(&self) -> Option<Refusal> {
        self.error().filter(|_| self.kind() == Type::Fail).and_then(Refusal::of)
    }
}

impl History {
    /// The most frequent client error among the functions that match `wanted`, with its count.
    pub fn usual_error(&self, wanted: impl Fn(&str) -> bool) -> Option<(&str, u64)> {
        let mut errors: HashMap<&str, u64> = HashMap::new();
        for events in self.event_counts().filter(|events| wanted(events.f)) {
            events.error.iter().for_each(|error| *errors.entry(error).or_default() += events.count as u64);
        }
        errors.into_iter().max_by_key(|&(error, count)| (count, std::cmp::Reverse(error)))
    }

    /// The advice to print when a read in this witness saw the write of a failed operation: the client should probably
    /// have recorded `info`. If a cas failed with a mismatch, the client is not at fault, and the text says so instead.
    pub fn blame(&self, witness: &[usize]) -> Sentence {
        match self.compared(witness) {
            true => sentence!(
                "the cas was refused with {CAS_MISMATCH} and took effect all the same; {COMPARED_TWICE}"
            ),
            false => sentence!(
                "recorded as info instead of fail, the history would be valid: check that the client \
                 reports fail only for operations that cannot have taken effect"
            ),
        }
    }

    /// Whether one of these operations is a cas that failed because it found a different value.
    pub fn compared(&self, events: &[usize]) -> bool {
        let pairs = self.pairs();
        let whole = events.iter().flat_map(|&event| [Some(event), pairs.of(event)]).flatten();
        whole.map(|at| self.get(at)).any(|op| op.refusal() == Some(Refusal::Mismatch))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_phrases_prove_an_empty_container_or_another_value() {
        for error in [
            "empty",
            ":exhausted",
            "Queue is empty.",
            "empty-queue",
            "EMPTY",
            "[\"empty\"]",
            "empty: no messages",
        ] {
            assert_eq!(Refusal::of(error), Some(Refusal::Empty), "{error}");
        }
        for error in
            [CAS_MISMATCH, "cas-mismatch: found 3", "CAS_MISMATCH", "no match", "the value did not match"]
        {
            assert_eq!(Refusal::of(error), Some(Refusal::Mismatch), "{error}");
        }
    }

    #[test]
    fn the_same_words_in_other_errors_prove_nothing() {
        let errors = [
            "connection pool exhausted",
            "RESOURCE_EXHAUSTED",
            "retries exhausted",
            "exhausted: connection pool",
            "empty reply from server",
            "queue is not empty",
            "IP address mismatch",
            "version mismatch",
            "cas-mismatch-unknown",
            "no matching host",
            "match",
            "queue",
            "",
        ];
        for error in errors {
            assert_eq!(Refusal::of(error), None, "{error}");
        }
    }
}
