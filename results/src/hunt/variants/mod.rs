//! Gathers the new findings that the hunt's evidence attributes to one defect. One of them leads, and the others are
//! its *variants*. A variant keeps its own signature, so that a known finding never accepts more than was seen.
//!
//! There are eight cases:
//!
//! - Trials have shown that a mere delay causes the anomaly. A network fault, a pause, a kill or a change of members
//!   also makes a node late, so the findings of that anomaly which need only such faults are one. Writes that are lost
//!   after a kill stay apart.
//! - Most runs of a finding also show an earlier one with a related anomaly, and no trials have told them apart. Both
//!   show operations in a wrong order, as `lost-update` and `G-single` do, or both a value that no successful operation
//!   wrote.
//! - One fault at a call has several symptoms, such as two broken rules. The conflicts of one caller count as one
//!   fault, and so do the kills of one callee.
//! - Faults at calls have one symptom, and nothing tells them apart: they hit the same call, or they hit one service
//!   and only one is in the trace of the failing action, or one finding is a guess whose runs all had the fault of the
//!   other. If a rule also breaks without faults, only a fault in the trace is a finding of its own.
//! - Trials have come down to one fault after which the system does not recover, or a loop dies. Other loops that die
//!   and rules that break after this fault alone, and in the same run, follow from that.
//! - A rule needs only faults at calls at which a loop has died while the rule broke.
//! - Rules of the kind `eventually` break, or the system gets stuck, after connections of one service to another have
//!   stayed silent for ever. That client lacks a time-out, whichever call hangs.
//! - A guess mostly comes with a failed recovery or a dead loop, also in the simplest run of that, and no trace tells
//!   the two apart. It is enough if the guess has one run, and its smallest trial shows both. It gets no trials of its
//!   own while it is a variant.
//!
//! Other findings with a log line, a rule, a crash point or a call are never variants.

use std::collections::BTreeSet;

use squall_history::RuleKind;

use super::{Cause, Finding, Hunt, Inquiry, Need, Status};
use crate::anomalies::{LOST_WRITE, STALE_READ, are_related};
use crate::calls::only;
use crate::{CallFault, Suspicion};

impl Finding {
    /// This finding, and then its variants.
    pub fn with_variants(&self) -> impl Iterator<Item = &Finding> {
        [self].into_iter().chain(&self.variants)
    }

    pub(super) fn run_indices(&self) -> BTreeSet<usize> {
        self.hits.iter().map(|&(run, _)| run).collect()
    }

    fn shares_most_runs_with(&self, other: &Finding) -> bool {
        let runs = self.run_indices();
        2 * runs.intersection(&other.run_indices()).count() > runs.len()
    }

    /// Whether it is new, and has no log line, rule, crash point or call that tells its defect from others.
    fn is_plain(&self, hunt: &Hunt) -> bool {
        let signature = &self.signature;
        self.may_be_variant()
            && signature.point.is_empty()
            && signature.rule().is_none()
            && self.hits.first().is_some_and(|&hit| hunt.cause(hit).calls.is_empty())
    }

    /// The only fault at a call in the simplest run of a new finding that has no log line.
    fn trigger<'a>(&self, hunt: &'a Hunt) -> Option<&'a CallFault> {
        only(&hunt.cause(*self.hits.first()?).calls).filter(|_| self.may_be_variant())
    }

    fn may_be_variant(&self) -> bool {
        self.status == Status::New && self.signature.log.is_empty()
    }

    /// Whether each of its runs has had this trigger.
    fn always_follows(&self, trigger: &CallFault, hunt: &Hunt) -> bool {
        self.hits.iter().all(|&hit| hunt.cause(hit).calls.iter().any(|fault| fault.is_same_trigger(trigger)))
    }

    /// Of two findings of one defect, the one with the better evidence leads. If that is equal, a stuck system
    /// explains the other.
    fn evidence(&self, hunt: &Hunt) -> impl Ord + use<> {
        (
            self.is_established,
            self.is_stuck(hunt),
            self.is_race(hunt),
            self.trigger(hunt).map(|fault| fault.suspicion),
        )
    }

    /// Whether it is new, and its rule is known to break without faults.
    fn is_race(&self, hunt: &Hunt) -> bool {
        self.may_be_variant()
            && self.is_established
            && self.signature.rule().is_some()
            && self.needs(hunt).is_empty()
    }

    /// Whether it is a dead loop, or a failed recovery without a log line.
    fn is_stuck(&self, hunt: &Hunt) -> bool {
        self.hits.first().is_some_and(|&hit| hunt.cause(hit).is_stuck())
    }

    /// The only fault of all its established tests, if it is new. Several bugs may end one loop, each after its fault,
    /// so no trace of a loop may name another.
    fn needed_fault<'a>(&self, hunt: &'a Hunt) -> Option<&'a String> {
        let mut faults = self.inquiries(hunt).filter(|it| it.is_established).flat_map(|it| &it.faults);
        let first = faults.next()?;
        let simplest = hunt.cause(*self.hits.first()?);
        let has_others = self.hits.iter().any(|&hit| hunt.cause(hit).is_traced_apart_from(simplest));
        let is_only = faults.all(|other| other == first) && !(simplest.is_stuck() && has_others);
        (self.status == Status::New && self.is_established && is_only).then_some(first)
    }

    /// Whether it is new, and a call that never returns would explain its symptom. Any rule but one of the kind
    /// `eventually` may as well be broken by the retry after a time-out.
    fn may_hang(&self, hunt: &Hunt) -> bool {
        let kind = self.signature.rule().and_then(|name| hunt.header.rule_kind(name));
        self.status == Status::New && (kind == Some(RuleKind::Eventually) || self.is_stuck(hunt))
    }

    /// The services at the ends of a silent connection, if each of its established tests has only such a fault.
    fn needed_silence<'a>(&self, hunt: &'a Hunt) -> Option<[&'a str; 2]> {
        let link_of = |trials: &Inquiry| {
            let (_, cause) = hunt.sighted(&trials.smallest).filter(|_| trials.faults.len() == 1)?;
            only(&cause.calls)?.silent_link()
        };
        let mut links = self.inquiries(hunt).filter(|it| it.is_established).map(link_of);
        let first = links.next()??;
        (self.may_hang(hunt) && links.all(|link| link == Some(first))).then_some(first)
    }

    fn absorb(&mut self, mut other: Finding) {
        let own = self.run_indices();
        self.hits.extend(other.hits.iter().filter(|(run, _)| !own.contains(run)));
        self.inquiries.extend(&other.inquiries);
        let further = std::mem::take(&mut other.variants);
        self.variants.extend([other].into_iter().chain(further));
    }
}

impl Hunt {
    /// Turns findings into variants of earlier ones. They must be in the order of their first violations.
    pub(super) fn gather_variants(&self, findings: &mut Vec<Finding>) {
        let is_by_delay = |it: &&Finding| it.is_established && it.needs(self).iter().all(Need::only_delays);
        let by_delay = findings.iter().filter(is_by_delay).filter_map(|it| self.symptom_of_timing(it));
        let by_delay = BTreeSet::from_iter(by_delay.map(str::to_owned));
        self.gather(findings, |one, other| {
            let symptom = self.symptom_of_timing(one).filter(|symptom| by_delay.contains(*symptom));
            symptom.is_some() && symptom == self.symptom_of_timing(other)
        });
        self.gather(findings, |one, other| self.accompanies(other, one));
        for joins in [
            Hunt::has_other_trigger,
            Hunt::has_other_symptom,
            Hunt::follows_from,
            Hunt::needs_end_of_loop,
            Hunt::lacks_same_time_out,
            Hunt::mostly_comes_with,
        ] {
            self.gather(findings, |one, other| joins(self, one, other) || joins(self, other, one));
        }
    }

    /// Whether a finding has the symptom of `lead`, and its faults at calls do not tell the two apart.
    fn has_other_trigger(&self, finding: &Finding, lead: &Finding) -> bool {
        let [own, leads] = [finding, lead].map(|it| (&it.signature.anomaly, &it.signature.assertion));
        if own != leads || !finding.may_be_variant() {
            return false;
        }
        let Some(trigger) = lead.trigger(self) else {
            // A fault that is in no trace may only have made the race likelier.
            return lead.is_race(self) && finding.trigger(self).is_some_and(|own| !own.is_in_trace());
        };
        let Some(own) = finding.trigger(self) else {
            return !finding.is_established && finding.always_follows(trigger, self);
        };
        let mut traced =
            lead.hits.iter().flat_map(|&hit| &self.cause(hit).calls).filter(|it| it.is_in_trace());
        let is_beside = own.suspicion == Some(Suspicion::Near)
            && trigger.is_in_trace()
            && own.handler() == trigger.handler()
            && !own.is_on_others()
            && !trigger.is_on_others();
        is_beside
            || traced.any(|it| {
                (&it.call, it.nth) == (&own.call, own.nth) && it.meets_same_mistake(trigger) == Some(true)
            })
    }

    /// Whether the one fault that `lead` needs also causes the symptom of another finding.
    fn has_other_symptom(&self, finding: &Finding, lead: &Finding) -> bool {
        let Some((own, trigger)) = finding.trigger(self).zip(lead.trigger(self)) else { return false };
        // A race may break a rule during any trial.
        let is_likely = || {
            (finding.signature.rule().is_none() || own.suspicion.is_some())
                && finding.always_follows(trigger, self)
        };
        lead.is_established && own.is_same_trigger(trigger) && (finding.is_established || is_likely())
    }

    /// Whether a finding needs the one fault that `stuck` needs, and its smallest run shows both.
    fn follows_from(&self, finding: &Finding, stuck: &Finding) -> bool {
        let fault = finding.needed_fault(self);
        fault.is_some()
            && fault == stuck.needed_fault(self)
            && stuck.is_stuck(self)
            && (finding.is_stuck(self) || finding.signature.rule().is_some())
            && finding.hits.first().is_some_and(|(run, _)| stuck.run_indices().contains(run))
    }

    /// Whether each established test of a broken rule has one fault, at a call at which a loop has died while that rule
    /// broke. The test may be too short to know the loop, so another run may show this. A fault in the trace of the
    /// failing action may do harm without the loop, so it must be in the trace in that run too.
    fn needs_end_of_loop(&self, rule: &Finding, dead: &Finding) -> bool {
        let ends_loop = |trials: &Inquiry| {
            let Some((_, cause)) = self.sighted(&trials.smallest) else { return false };
            let Some(fault) = only(&cause.calls).filter(|_| trials.faults.len() == 1) else { return false };
            // A call that fails before it takes effect is the same to its caller, however it fails.
            let is_alike =
                |other: &CallFault| other.call == fault.call && other.is_at_reply() == fault.is_at_reply();
            let is_traced = |hit| self.cause(hit).calls.iter().any(|it| it.is_in_trace() && is_alike(it));
            let mut broken = rule.hits.iter().filter(|&&hit| !fault.is_in_trace() || is_traced(hit));
            broken.any(|(run, _)| dead.hits.iter().any(|&hit| hit.0 == *run && is_traced(hit)))
        };
        [rule, dead].iter().all(|it| it.status == Status::New)
            && rule.is_established
            && rule.signature.rule().is_some()
            && dead.is_stuck(self)
            && rule.inquiries(self).filter(|it| it.is_established).all(ends_loop)
    }

    /// Whether `lead` needs only a silent connection, and another finding needs one between the same services or, if it
    /// is a guess, suspects one in each of its runs.
    fn lacks_same_time_out(&self, finding: &Finding, lead: &Finding) -> bool {
        let Some(link) = lead.needed_silence(self) else { return false };
        let suspects_link = |&hit| {
            let cause = self.cause(hit);
            let is_on_link = |fault: &CallFault| fault.silent_link() == Some(link);
            let has_no_other = cause.earlier.len() == 1 && cause.calls.iter().all(is_on_link);
            cause.chief_suspects().any(|it| is_on_link(it) && (it.suspicion.is_some() || has_no_other))
        };
        match finding.is_established {
            true => finding.needed_silence(self) == Some(link),
            false => finding.may_hang(self) && finding.hits.iter().all(suspects_link),
        }
    }

    /// Whether the simplest run of `stuck` shows a guess, and either the system is stuck in most runs of that guess, or
    /// the trials on its only run have come down to this one. None of the other runs may point to a cause of its own,
    /// by a trace or by having no fault.
    fn mostly_comes_with(&self, guess: &Finding, stuck: &Finding) -> bool {
        let Some(&simplest) = stuck.hits.first() else { return false };
        let may_follow = |cause: &Cause| cause.may_follow_from(self.cause(simplest));
        let is_beside = guess.hits.iter().any(|&hit| hit.0 == simplest.0 && may_follow(self.cause(hit)));
        // Several bugs may each stop the system, and so break one rule.
        let runs = stuck.run_indices();
        let is_apart = |&(run, nth): &(usize, usize)| {
            let cause = self.cause((run, nth));
            let is_rule = cause.signature.rule().is_some();
            let follows_other = is_rule && self.runs[run].causes.iter().any(|it| cause.may_follow_from(it));
            !runs.contains(&run) && !follows_other
        };
        let apart = Vec::from_iter(guess.hits.iter().copied().filter(is_apart).map(|hit| self.cause(hit)));
        let searched = guess.hits.iter().filter(|(run, _)| !self.runs[*run].trial).count();
        let is_smallest =
            |trials: &Inquiry| trials.hits > 0 && trials.smallest.run == self.runs[simplest.0].id;
        [guess, stuck].iter().all(|it| it.status == Status::New)
            && !guess.is_established
            && is_beside
            && (2 * apart.len() < guess.hits.len() || searched == 1 && guess.inquiries(self).any(is_smallest))
            && apart.iter().all(|cause| !cause.earlier.is_empty() && may_follow(cause))
    }

    /// Joins each finding with the first earlier one that `is_same_defect`. If its evidence is the best, it takes all
    /// of them, as it would have if it had come first.
    fn gather(&self, findings: &mut Vec<Finding>, is_same_defect: impl Fn(&Finding, &Finding) -> bool) {
        for mut next in std::mem::take(findings) {
            let Some(first) = findings.iter().position(|it| is_same_defect(it, &next)) else {
                findings.push(next);
                continue;
            };
            if next.evidence(self) <= findings[first].evidence(self) {
                findings[first].absorb(next);
                continue;
            }
            let is_variant =
                |it: &mut Finding| it.evidence(self) < next.evidence(self) && is_same_defect(it, &next);
            for variant in Vec::from_iter(findings.extract_if(first.., is_variant)) {
                next.absorb(variant);
            }
            findings.insert(first, next);
        }
    }

    /// The anomaly of a finding whose faults may have done no more than make a node late. If a mere delay is known to
    /// cause that anomaly, such a fault is no sign of another defect.
    fn symptom_of_timing<'a>(&self, finding: &'a Finding) -> Option<&'a str> {
        let is_likely_stale = finding.hits.first().is_some_and(|&hit| self.cause(hit).is_likely_stale());
        let anomaly =
            if is_likely_stale && !finding.is_established { STALE_READ } else { &finding.signature.anomaly };
        let is_late =
            |need: &Need| need.only_makes_late() && !(anomaly == LOST_WRITE && need.effects.may_lose_data());
        let needs = finding.needs(self);
        (finding.is_plain(self) && !needs.is_empty() && needs.iter().all(is_late)).then_some(anomaly)
    }

    /// Whether most runs of a finding also show an earlier one with a related anomaly, and no trials have told them
    /// apart. Checkers report one mistake under every name that fits it.
    fn accompanies(&self, finding: &Finding, earlier: &Finding) -> bool {
        let needs_other = |it: &Finding| it.is_established && it.signature.faults != finding.signature.faults;
        finding.is_plain(self)
            && earlier.is_plain(self)
            && are_related([&finding.signature.anomaly, &earlier.signature.anomaly])
            && !(finding.is_established && earlier.with_variants().all(needs_other))
            && finding.shares_most_runs_with(earlier)
    }
}

#[cfg(test)]
mod tests;
