//! Begins the trials on a violation that an overdue run is likely to have, before that run has its verdict.
//!
//! An overdue trial likewise counts as a hit at once, so that the next can begin. All these runs still wait for their
//! whole limit. Nothing is recorded of a case until they have their verdicts, and a verdict may take a hit back.

use squall_results::hunt::{Cause, Hunt, HuntRun, HuntWriter, Sighting};
use tracing::debug;

use super::opening::{EXAMINED_MAX, Violation};
use super::{Basis, Cases, Examined, Question, Trial};
use crate::TestSpec;

impl Cases<'_> {
    /// Opens a case for each violation that the overdue run with this number would have, unless another covers it.
    pub(in crate::hunt) fn suspect(&mut self, number: usize, spec: &TestSpec, run: &HuntRun, hunt: &Hunt) {
        for cause in &run.causes {
            if self.trials_max == 0 || self.covers(run, cause, number, hunt) {
                continue;
            }
            let violation = Violation { run, cause, spec: Some(spec) };
            let case = self.case(hunt, violation, None, None, Basis::Suspicion(number));
            debug!(
                run = run.id,
                anomaly = cause.signature.anomaly,
                is_examined = case.is_some(),
                "suspected"
            );
            self.cases.extend(case);
        }
    }

    fn covers(&self, run: &HuntRun, cause: &Cause, number: usize, hunt: &Hunt) -> bool {
        let open = self.cases.iter().filter(|it| it.basis != Basis::Cleared);
        let alike = Vec::from_iter(open.filter(|it| it.case.symptom.is_shown_by(cause)));
        let is_apart = |other: &&Examined| {
            // A log line identifies its defect, so one case with a cause is enough.
            let may_differ =
                cause.signature.log.is_empty() || other.is_done && !other.case.experiments.is_established();
            let has_own_suspects = self.has_own_suspects(run, cause, other);
            self.splits && may_differ && other.basis != Basis::Suspicion(number) && has_own_suspects
        };
        hunt.header.known.iter().any(|known| known.signature().matches(cause))
            || alike.len() >= EXAMINED_MAX
            || !alike.iter().all(is_apart)
    }

    /// Learns from a trial that is overdue, and would be this run.
    pub(in crate::hunt) fn suspect_hit(&mut self, trial: &Trial, run: &HuntRun) {
        if let Question::Case(at, nth) = trial.of {
            let valid_ops = self.valid_ops(&self.cases[at]);
            self.cases[at].case.learn_early(nth, run, valid_ops);
        }
    }

    /// Whether an overdue trial has yet to confirm its hit, or a finding awaits the trials of silent connections.
    pub(in crate::hunt) fn awaits_verdict(&self) -> bool {
        let is_unconfirmed = |it: &Examined| it.basis != Basis::Cleared && !it.case.is_confirmed();
        self.cases.iter().any(is_unconfirmed) || self.has_awaited_silence()
    }

    /// Records the cases on the run with this number, which has ended, if it has their violations. Stops the others.
    /// `run` is `None` unless it was recorded. Returns whether there were any.
    pub(in crate::hunt) fn settle(
        &mut self,
        number: usize,
        run: Option<&HuntRun>,
        stored: &mut HuntWriter,
    ) -> bool {
        self.settle_silences(number, run.is_some());
        let was_suspected = self.cases.iter().any(|it| it.basis == Basis::Suspicion(number));
        for at in 0..self.cases.len() {
            let examined = &mut self.cases[at];
            if examined.basis != Basis::Suspicion(number) {
                continue;
            }
            let cause = run.and_then(|run| examined.case.symptom.position_in(&run.causes));
            let Some((run, cause)) = run.zip(cause) else {
                debug!(anomaly = examined.cause.signature.anomaly, "a suspicion is cleared");
                examined.basis = Basis::Cleared;
                examined.stop.request();
                continue;
            };
            let origin = Sighting { run: run.id.clone(), cause };
            let inquiries = &mut stored.hunt.header.inquiries;
            examined.basis = Basis::Record(inquiries.len());
            inquiries.push(examined.first_record(origin));
            self.update_record(at, &mut stored.hunt.header);
            stored.findings = stored.hunt.findings();
        }
        was_suspected
    }
}
