//! Decides which cases want a trial, and whose comes first.

use std::time::Duration;

use squall_results::hunt::HuntWriter;

use super::case::Case;
use super::experiments::Part;
use super::sequels::Sequel;
use super::{Basis, Cases, Examined, Question};

/// A violation gets this many trials in a row before another has its turn. They suffice for a simple bug.
const TURN: usize = 6;

/// This many trials on a violation with a fault in its trace, or on a suspected race, come before all others.
const QUICK: usize = 3;

/// The first trials on guesses may take this many times as long as the search. The inverse applies to spare ones.
const TRIALS_RATIO: u32 = 3;

/// The worth of a trial, the greatest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::hunt) enum Urgency {
    /// It is likely to settle its case.
    Quick,
    /// It is among the first on a finding whose cause is a guess.
    First,
    /// It is a later one, or may split a finding.
    Usual,
    /// It can only leave options and operations out of a test whose cause is known.
    Spare,
}

impl Urgency {
    /// The least urgency with which a trial comes before the search, if the two have had these times.
    pub(in crate::hunt) fn needed(searched: Duration, tried: Duration) -> Urgency {
        if tried * TRIALS_RATIO <= searched {
            Urgency::Spare
        } else if tried <= searched {
            Urgency::Usual
        } else if tried <= searched * TRIALS_RATIO {
            Urgency::First
        } else {
            Urgency::Quick
        }
    }
}

impl Examined {
    /// A trace mostly settles its case in a trial or two, and so does full load if the cause is a race. Few leads
    /// show anything.
    fn is_quick(&self) -> bool {
        let is_traced = self.cause.is_traced() || self.case.experiments.has_suspect_in_trace();
        self.trials() < QUICK
            && !self.is_lead
            && !self.case.experiments.is_established()
            && (is_traced || self.case.is_burst_next())
    }

    /// Whether its cause is established, and is one fault or none. An anomaly without faults ends most runs, and the
    /// search can avoid it only once trials have found its operation or option. Runs go on after a broken rule.
    fn is_explained(&self) -> bool {
        let experiments = &self.case.experiments;
        let is_harmless = self.cause.signature.rule().is_some() && !self.is_known;
        experiments.is_established()
            && match experiments.fault_count() {
                0 => is_harmless,
                faults => faults == 1,
            }
    }

    /// The urgency of its next trial, and its turn among the equally urgent ones.
    fn rank(&self, stored: &HuntWriter) -> (Urgency, usize) {
        let experiments = &self.case.experiments;
        let (delay, turn) = (self.delay(stored), self.trials() / TURN);
        // A violation that has recurred is worth a second turn.
        let is_early = turn <= usize::from(experiments.has_hit());
        let urgency = if self.is_quick() {
            Urgency::Quick
        } else if self.is_explained() {
            Urgency::Spare
        } else if delay == 0 && is_early && !experiments.is_established() {
            Urgency::First
        } else {
            Urgency::Usual
        };
        (urgency, delay + turn)
    }

    /// The number of turns by which it yields to other cases. Guessed findings come first, and so do findings without
    /// faults. Then come the smallest tests of established findings, and last the further runs that may split one.
    fn delay(&self, HuntWriter { hunt, findings, .. }: &HuntWriter) -> usize {
        let Some(own) = self.record(hunt) else { return 0 };
        let finding =
            findings.iter().find(|finding| finding.inquiries(hunt).any(|record| record.origin == own.origin));
        let first = finding
            .filter(|finding| finding.is_established)
            .and_then(|finding| finding.inquiries(hunt).next());
        match first {
            Some(first) if first.origin != own.origin => 4,
            Some(first) => 2 * usize::from(!first.needs.is_empty()),
            None => 0,
        }
    }

    /// Whether it is open, and has come down to the trial that has established why the system gets stuck.
    fn follows_from(&self, other: &Examined) -> bool {
        !self.case.experiments.is_established()
            && other.case.experiments.is_established()
            && self.cause.may_follow_from(&other.cause)
            && self.smallest().zip(other.smallest()).is_some_and(|(own, others)| own.run == others.run)
    }
}

impl Cases<'_> {
    /// Whether a case wants another trial. It wants none once it has come down to faults that are established for its
    /// symptom, unless both are injected at crash points, which may differ.
    fn is_due(&self, examined: &Examined) -> bool {
        let own = &examined.case.experiments;
        let confirms = |Examined { cause, case: Case { experiments: other, .. }, .. }: &Examined| {
            other.is_established()
                && examined.case.symptom.is_shown_by(cause)
                && other.essential() == own.essential()
                && other.needed().all(|part| !matches!(part, Part::Action(_)) || own.has(part))
                && !(other.waits() && own.waits())
        };
        // Of two established cases, only the earlier one goes on.
        let others = self.cases.iter().take_while(|it| !own.is_established() || !std::ptr::eq(*it, examined));
        let mut others = others.filter(|it| it.has_verdicts());
        let mut is_confirmed = || own.rate().0 > 0 && others.any(confirms);
        // Further trials would tell how to avoid a rule that breaks without faults, but this hunt stops at it.
        let is_plain =
            || examined.cause.signature.rule().is_some() && own.is_established() && own.needs().is_empty();
        (self.splits || examined.is_known || !is_plain())
            && !examined.is_done
            && examined.basis != Basis::Cleared
            // A lead is dropped unless its first trial shows the violation.
            && (!examined.is_lead || own.is_untried() || own.rate().0 > 0)
            && examined.trials() < self.trials_max
            && !examined.lacks_load()
            && !self.awaits_others(examined)
            && !is_confirmed()
            && !self.cases.iter().any(|other| examined.follows_from(other))
            && own.next().is_some()
    }

    /// Whether a case learns from the trials of others for now, and makes none. Those of a stuck system show whether a
    /// rule of the same run breaks only with it, unless the system does not get stuck again.
    fn awaits_others(&self, examined: &Examined) -> bool {
        let is_untried = |stuck: &Examined| stuck.trials() < TURN && !examined.case.experiments.has_hit();
        let may_explain = |stuck: &Examined| {
            stuck.origin == examined.origin
                && examined.cause.may_follow_from(&stuck.cause)
                && !(stuck.case.experiments.is_established() && stuck.case.is_confirmed())
                && (is_untried(stuck) || stuck.case.experiments.has_hit())
                && self.is_active(stuck)
        };
        let is_open_rule = examined.cause.signature.rule().is_some()
            && examined.takes_trials()
            && !examined.case.experiments.is_established();
        self.awaits_silences(examined) || is_open_rule && self.cases.iter().any(may_explain)
    }

    /// Whether a trial is due or under way.
    pub(in crate::hunt) fn is_busy(&self) -> bool {
        self.cases.iter().any(|case| self.is_active(case))
    }

    pub(super) fn is_active(&self, examined: &Examined) -> bool {
        let is_pending = examined.case.experiments.is_pending()
            || !examined.case.is_confirmed()
            || self.awaits_others(examined);
        is_pending && examined.basis != Basis::Cleared || self.is_due(examined)
    }

    /// The question of the most urgent trial that is due. The trial of a silent connection takes minutes, mostly
    /// without the processors, so it comes first.
    pub(super) fn most_urgent(&self, stored: &HuntWriter) -> Option<(Urgency, Question)> {
        if let Some(at) = self.due_silence() {
            return Some((Urgency::Quick, Question::Silence(at)));
        }
        let due = self.cases.iter().enumerate().filter(|(_, case)| self.is_due(case));
        let first = due.map(|(at, examined)| (examined.rank(stored), at)).min();
        let of_case = first
            .map(|((urgency, _), at)| (urgency, Question::Case(at, self.cases[at].case.experiments.begun())));
        let sequel = self.sequels.iter().position(Sequel::is_due);
        let of_sequel = sequel.map(|at| (Urgency::Usual, Question::Sequel(at)));
        of_case.into_iter().chain(of_sequel).min_by_key(|(urgency, _)| *urgency)
    }
}
