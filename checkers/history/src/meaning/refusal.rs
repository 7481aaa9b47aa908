//! Compare-and-sets that were refused, and who is to blame when what a failed operation wrote was read.

use std::collections::HashMap;

use crate::{History, OpRef, Type};

/// The error of a failed cas that proves a different value.
pub const CAS_MISMATCH: &str = "cas-mismatch";

/// What is known of a cas that was refused with [`CAS_MISMATCH`] and took effect all the same.
#[doc(hidden)]
pub const COMPARED_TWICE: &str =
    "it was compared twice, with different results: on two replicas, or because it was sent again";

impl OpRef<'_> {
    /// Whether it completes a compare-and-set that found another value. The object has answered, whatever its client
    /// calls that: `cas-mismatch`, `no match`, `did not match` …
    pub fn is_mismatch(&self) -> bool {
        let says_so = |error: &str| error.to_ascii_lowercase().contains("match");
        self.kind() == Type::Fail && self.f() == "cas" && self.error().is_some_and(says_so)
    }
}

impl History {
    /// The most frequent error of clients in the functions that are wanted, and how often it came.
    pub fn usual_error(&self, wanted: impl Fn(&str) -> bool) -> Option<(&str, u64)> {
        let mut errors: HashMap<&str, u64> = HashMap::new();
        for event in self.iter().filter(|event| event.is_client() && wanted(event.f())) {
            event.error().into_iter().for_each(|error| *errors.entry(error).or_default() += 1);
        }
        errors.into_iter().max_by_key(|&(error, count)| (count, std::cmp::Reverse(error)))
    }

    /// What is to be said where a read in this witness saw what a failed operation wrote, and the history would be
    /// valid had that operation been recorded as `info`. A cas that was compared is no mistake of the client.
    #[doc(hidden)]
    pub fn blame(&self, witness: &[usize]) -> String {
        match self.compared(witness) {
            true => format!(
                "the cas was refused with {CAS_MISMATCH} and took effect all the same; {COMPARED_TWICE}"
            ),
            false => "recorded as info instead of fail, the history would be valid: does the client know \
                that it failed?"
                .to_owned(),
        }
    }

    /// Whether one of these operations is a cas that was refused because it found another value.
    #[doc(hidden)]
    pub fn compared(&self, events: &[usize]) -> bool {
        let pairs = self.pairs();
        let whole = events.iter().flat_map(|&event| [Some(event), pairs.of(event)]).flatten();
        whole.map(|at| self.get(at)).any(|op| op.kind() == Type::Fail && op.error() == Some(CAS_MISMATCH))
    }
}
