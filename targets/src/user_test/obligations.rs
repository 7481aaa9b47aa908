//! Collects what a run owes and what it has shown.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use squall_history::parallel::Locked as _;
use squall_history::{Doubt, DoubtName, Obligation, Subject};

/// The obligations of one run. Each is unmet until it is shown, and stays met from then on. Clones share them.
#[derive(Clone, Default)]
pub struct Obligations(Arc<Mutex<BTreeMap<DoubtName, Obligation>>>);

impl Obligations {
    /// Notes that the run needs evidence of something.
    pub fn owe(&self, subject: Subject, name: &str) {
        self.update(DoubtName::new(subject, name), |_| {});
    }

    /// Notes that the run has that evidence.
    pub fn show(&self, subject: Subject, name: &str) {
        self.update(DoubtName::new(subject, name), |owed| owed.missing = None);
    }

    /// Says what is missing, unless it has been shown.
    pub fn raise(&self, doubt: Doubt) {
        self.update(doubt.name, |owed| {
            if owed.missing.is_some() {
                owed.missing = Some(doubt.sentence);
            }
        });
    }

    /// Short for [`raise`](Obligations::raise) with a new doubt.
    pub fn lack(&self, subject: Subject, name: &str, sentence: &str) {
        self.raise(Doubt::new(subject, name, sentence));
    }

    /// All obligations. The lack of one is accepted only if the user has `accepted` its name.
    pub fn all(&self, accepted: &[DoubtName]) -> Vec<Obligation> {
        let mut all = Vec::new();
        for (name, owed) in self.0.locked().iter() {
            let mut owed = owed.clone();
            owed.accepted = owed.missing.is_some() && name.is_among(accepted);
            all.push(owed);
        }
        all
    }

    fn update(&self, name: DoubtName, change: impl FnOnce(&mut Obligation)) {
        let new = Obligation::new(name.subject, &name.which);
        change(self.0.locked().entry(name).or_insert(new));
    }
}
