//! Decides which cases want a trial, and whose comes first.

use std::ops::Mul;

use squall_results::hunt::{HuntWriter, Inquiry};

use super::case::Case;
use super::experiments::Part;
use super::sequels::Sequel;
use super::{Basis, Cases, Examined, Question};

/// The trials of one turn. They suffice for a simple bug.
const TURN: usize = 6;

/// The second turn is as urgent as the first if one in this many trials of the smallest test has hit.
const RARE: usize = 3;

/// This many trials on a violation with a fault in its trace, or on a suspected race, come before all others.
const QUICK: usize = 3;

/// The first trials on guesses may take this many times as much as the search. The inverse applies to spare ones.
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
    /// The least urgency with which a trial comes before the search, if the two have these times or places.
    pub(in crate::hunt) fn needed<T: Copy + Ord + Mul<u32, Output = T>>(searched: T, tried: T) -> Urgency {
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

/// The facts of a case that decide when its next trial comes.
#[derive(Clone, Copy, Default)]
struct Claim {
    /// The trials that have begun.
    trials: usize,
    /// The hits of its smallest test, and the trials of that test with an answer.
    rate: (usize, usize),
    /// Whether a trace names a fault, or a trial under full load is next. Either mostly settles a case at once.
    has_hint: bool,
    is_lead: bool,
    /// The number of faults in its smallest test, if its cause is established.
    established: Option<usize>,
    /// Whether its violation is known, or has ended several runs of the search. If it needs no fault, the search can
    /// avoid it only once trials have found its operation or option.
    hinders_search: bool,
    /// Whether another case has established the cause of its finding.
    is_further: bool,
}

impl Claim {
    /// The urgency of its next trial, and its place among the equally urgent ones.
    fn rank(self) -> (Urgency, impl Ord) {
        let (hits, runs) = self.rate;
        // The cases of one run repeat the same test, and must not each get their own turns for that.
        let turn = self.trials.max(runs) / TURN;
        let is_early = turn == 0 || turn == 1 && hits > 0 && hits * RARE >= runs;
        let (urgency, delay) = match self.established {
            // Few leads show anything, but one trial tells.
            None if self.is_lead && self.trials == 0 => (Urgency::Usual, 0),
            None if self.has_hint && self.trials < QUICK && !self.is_lead => (Urgency::Quick, 0),
            None if is_early && !self.is_further => (Urgency::First, 0),
            Some(0) if self.hinders_search => (Urgency::Usual, 0),
            Some(0 | 1) => (Urgency::Spare, 0),
            _ if self.is_further => (Urgency::Usual, 4),
            Some(_) => (Urgency::Usual, 2),
            None => (Urgency::Usual, 0),
        };
        (urgency, (delay + turn, self.trials > 0))
    }
}

impl Examined {
    fn claim(&self, HuntWriter { hunt, findings, .. }: &HuntWriter) -> Claim {
        let experiments = &self.case.experiments;
        let is_own = |record: &Inquiry| self.record(hunt).is_some_and(|own| own.origin == record.origin);
        let finding = findings.iter().find(|finding| finding.inquiries(hunt).any(is_own));
        let searched = finding.iter().flat_map(|it| it.runs(hunt)).filter(|(run, _)| !run.trial).count();
        // Runs go on after a broken rule.
        let ends_runs = self.cause.signature.rule().is_none() && searched > 1;
        let first = finding.filter(|it| it.is_established).and_then(|it| it.inquiries(hunt).next());
        Claim {
            trials: self.trials(),
            rate: experiments.rate(),
            has_hint: self.cause.is_traced()
                || experiments.has_suspect_in_trace()
                || self.case.is_burst_next(),
            is_lead: self.is_lead,
            established: experiments.is_established().then(|| experiments.fault_count()),
            hinders_search: ends_runs || self.is_known,
            is_further: first.is_some_and(|first| !is_own(first)),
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
        let first = due.map(|(at, examined)| (examined.claim(stored).rank(), at)).min();
        let of_case = first
            .map(|((urgency, _), at)| (urgency, Question::Case(at, self.cases[at].case.experiments.begun())));
        let sequel = self.sequels.iter().position(Sequel::is_due);
        let of_sequel = sequel.map(|at| (Urgency::Usual, Question::Sequel(at)));
        of_case.into_iter().chain(of_sequel).min_by_key(|(urgency, _)| *urgency)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trials_that_are_likeliest_to_settle_a_finding_come_first() {
        let guess = |trials, rate| Claim { trials, rate, ..Claim::default() };
        let further = Claim { is_further: true, ..guess(0, (0, 0)) };
        let established = |faults| Claim { established: Some(faults), ..guess(3, (3, 3)) };
        let in_order = [
            ("a further run with a trace", Urgency::Quick, Claim { has_hint: true, ..further }),
            ("an untried guess", Urgency::First, guess(0, (0, 0))),
            ("a guess in its first turn", Urgency::First, guess(5, (0, 2))),
            ("a guess that recurs", Urgency::First, guess(6, (1, 3))),
            ("a lead", Urgency::Usual, Claim { is_lead: true, has_hint: true, ..further }),
            ("a frequent race", Urgency::Usual, Claim { hinders_search: true, ..established(0) }),
            ("a rare guess", Urgency::Usual, guess(6, (1, 4))),
            ("a guess that the trials of others have missed", Urgency::Usual, guess(1, (0, 12))),
            ("a test with needless faults", Urgency::Usual, Claim { trials: 6, ..established(5) }),
            ("a further run", Urgency::Usual, further),
            ("a rare race", Urgency::Spare, established(0)),
        ];
        for (name, urgency, claim) in in_order {
            assert_eq!(claim.rank().0, urgency, "{name}");
        }
        for [(name, _, one), (other_name, _, other)] in in_order.array_windows() {
            assert!(one.rank() < other.rank(), "{name} must come before {other_name}");
        }
    }
}
