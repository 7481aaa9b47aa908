//! Collects what a run owes and what it has shown.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use squall_history::parallel::Locked as _;
use squall_history::text::one_line;
use squall_history::{Obligation, Subject};

/// The length at which the sentence on an unmet obligation is cut.
const SENTENCE_CHARS: usize = 600;

/// The obligations of one run. Each is unmet until it is shown, and stays met from then on. Clones share them.
#[derive(Clone, Default)]
pub struct Obligations(Arc<Mutex<BTreeMap<(Subject, String), Obligation>>>);

impl Obligations {
    /// Notes that the run needs evidence of something.
    pub fn owe(&self, subject: Subject, name: &str) {
        self.update(subject, name, |_| {});
    }

    /// Notes that the run has that evidence.
    pub fn show(&self, subject: Subject, name: &str) {
        self.update(subject, name, |owed| (owed.missing, owed.waived) = (None, false));
    }

    /// Says what is missing. That `is_waived` if the run had no fair chance to show it.
    pub fn explain(&self, subject: Subject, name: &str, sentence: &str, is_waived: bool) {
        self.update(subject, name, |owed| {
            if owed.missing.is_some() {
                (owed.missing, owed.waived) = (Some(one_line(sentence, SENTENCE_CHARS)), is_waived);
            }
        });
    }

    /// Says why the run cannot be valid.
    pub fn lack(&self, subject: Subject, name: &str, sentence: &str) {
        self.explain(subject, name, sentence, false);
    }

    /// Says what is missing, as a warning.
    pub fn waive(&self, subject: Subject, name: &str, sentence: &str) {
        self.explain(subject, name, sentence, true);
    }

    pub fn all(&self) -> Vec<Obligation> {
        self.0.locked().values().cloned().collect()
    }

    fn update(&self, subject: Subject, name: &str, change: impl FnOnce(&mut Obligation)) {
        change(
            self.0
                .locked()
                .entry((subject, name.to_owned()))
                .or_insert_with(|| Obligation::new(subject, name)),
        );
    }
}
