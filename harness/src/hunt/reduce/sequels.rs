//! Takes up the findings whose cause the previous hunt has left open.
//!
//! The system may have changed since, so only the smallest test carries over. If that shows the violation again, it
//! is a finding of this hunt, and its trials begin with that test.

use squall_results::hunt::{Hunt, Status};

use crate::TestSpec;
use crate::hunt::candidate::Candidate;
use crate::hunt::space::Space;

/// How often a test is repeated until it shows a violation.
const TRIES: usize = 3;

/// The most findings that are taken up.
const FINDINGS_MAX: usize = 8;

/// The smallest test of one such finding.
pub(super) struct Sequel {
    pub(super) test: Candidate,
    /// The number of its runs that have begun.
    pub(super) begun: usize,
    /// Whether one of them is under way, or has shown a violation.
    pub(super) is_taken: bool,
}

impl Sequel {
    pub(super) fn all(previous: &Hunt, space: &Space<'_>) -> Vec<Sequel> {
        let mut sequels = Vec::new();
        for finding in previous.findings().iter().filter(|it| it.status == Status::New && !it.is_established)
        {
            let config = finding.example(previous).and_then(|(run, _)| previous.kept(run)?.config().ok());
            let test =
                config.and_then(|it| Candidate::with_schedule(TestSpec::of_run(&it)?, &it.schedule).ok());
            sequels.extend(test.filter(|test| is_allowed(test, space)).map(|test| Sequel {
                test,
                begun: 0,
                is_taken: false,
            }));
        }
        sequels.truncate(FINDINGS_MAX);
        sequels
    }

    pub(super) fn is_due(&self) -> bool {
        !self.is_taken && self.begun < TRIES
    }
}

/// Whether this hunt could have drawn a test. The user may since have edited a schedule, or left out a fault.
fn is_allowed(test: &Candidate, space: &Space<'_>) -> bool {
    !space.is_given("schedule")
        && test.entries().iter().all(|entry| space.allows(test.nodes(), &entry.fault))
        && test.spec.workload.iter().all(|name| !space.exclusions.names(name))
}
