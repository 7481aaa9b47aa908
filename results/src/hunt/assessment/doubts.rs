//! The doubts of a hunt that more runs would not remove: those of its runs, and those about all runs together.

use std::collections::BTreeMap;

use squall_history::text::{count, thousands};
use squall_history::{Doubt, DoubtName, Subject};

use super::{Hunt, HuntRun};

/// The most doubts of runs that a hunt names.
const NAMED_MAX: usize = 10;

impl Hunt {
    /// These doubts, none of them accepted yet.
    pub(super) fn lasting_doubts(&self) -> Vec<Doubt> {
        let mut doubts: Vec<Doubt> = Vec::new();
        for doubt in &self.header.doubts {
            if doubts.iter().all(|earlier| earlier.name != doubt.name) {
                doubts.push(doubt.clone());
            }
        }
        doubts.extend(self.header.unanswered.iter().map(|text| Doubt::new(Subject::Outside, "", text)));
        doubts.extend(self.doubts_of_runs());
        doubts.extend(self.failed_maintenance());
        doubts.extend(self.unfaulted_links());
        doubts
    }

    /// One doubt for each name, with the sentence of a run that had it. The open ones come first.
    fn doubts_of_runs(&self) -> Vec<Doubt> {
        let mut by_name: BTreeMap<&DoubtName, Vec<(&HuntRun, &Doubt)>> = BTreeMap::new();
        for run in self.searched() {
            for doubt in &run.missed {
                by_name.entry(&doubt.name).or_default().push((run, doubt));
            }
        }
        by_name.retain(|name, _| !self.has_shown(name));
        for run in self.searched() {
            for doubt in &run.doubts {
                by_name.entry(&doubt.name).or_default().push((run, doubt));
            }
        }
        let all = count(self.searched().count(), "run");
        let mut doubts = Vec::new();
        for (name, runs) in by_name {
            let (run, doubt) = runs[0];
            let example =
                if self.kept(run).is_some() { format!(", such as {}", run.id) } else { String::new() };
            let sentence = format!("in {} of {all}{example}: {}", thousands(runs.len()), doubt.sentence);
            doubts.push(Doubt::new(name.subject, &name.which, sentence));
        }
        doubts.sort_by_key(|doubt| doubt.name.is_among(&self.header.accepted));
        doubts.truncate(NAMED_MAX);
        doubts
    }

    /// Whether a run has the evidence that another has missed. The runs that measure the system have faults of their
    /// own.
    fn has_shown(&self, name: &DoubtName) -> bool {
        self.searched().any(|run| {
            let has_faults = run.faults > 0 && run.strategy != HuntRun::CALIBRATION;
            let has_missed = run.missed.iter().any(|doubt| doubt.name == *name);
            run.is_clean() && !has_missed && (has_faults || name.subject != Subject::Fault)
        })
    }

    /// A doubt for each maintenance operation that was started but never succeeded in any run.
    fn failed_maintenance(&self) -> Vec<Doubt> {
        let mut errors: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, error) in self.runs.iter().flat_map(|run| &run.maintenance) {
            errors.entry(name).or_default().push(error);
        }
        let mut doubts = Vec::new();
        for (name, errors) in errors {
            if let Some(last) = errors.last().filter(|_| !errors.contains(&"")) {
                let sentence = format!(
                    "the maintenance operation {name} never succeeded in {}, so mend or remove it; the last error \
                     was: {last}",
                    count(errors.len(), "run")
                );
                doubts.push(Doubt::new(Subject::Procedure, name, sentence));
            }
        }
        doubts
    }

    /// A doubt for each link that could not be read, if a call on it was missed by all the faults aimed at it.
    fn unfaulted_links(&self) -> Vec<Doubt> {
        let mut doubts = Vec::new();
        for (link, calls) in self.header.coverage.unread_links() {
            let unfaulted = calls.values().filter(|faults| {
                faults.values().any(|reach| reach.tried > 0)
                    && faults.values().all(|reach| reach.reached == 0)
            });
            if let number @ 1.. = unfaulted.count() {
                let sentence = format!(
                    "the calls on {link} could not be read, and no fault met {number} of them by its position; if \
                     that is because of TLS, `squall test --points` gives the remedy"
                );
                doubts.push(Doubt::new(Subject::Setup, &link, sentence));
            }
        }
        doubts
    }
}
