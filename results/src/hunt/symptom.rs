//! Decides whether a run shows the same violation. Findings, known findings, trials, `rerun` and `shrink` all ask here.
//!
//! Doubtful cases depend on what a violation is compared with:
//!
//! - One run, in trials, `rerun` and `shrink`: the error line must be equal, apart from numbers. A stale read also
//!   counts if that run ended too early to tell its lost write from one, and no fault had lost data.
//! - A new finding: the error line must contain the finding's. Another anomaly counts if the finding's lost writes
//!   explain it, or if it is a lost write that may be one of the finding's stale reads.
//! - A known finding: the error line must contain the entry's, if it has one. Another anomaly counts if the entry's
//!   lost writes explain it.
//!
//! Except for a known finding, crashes without a message count as the same if both are signals of a bad address.

use super::signature::{log_matches, without_numbers};
use super::{Cause, Signature};
use crate::anomalies::{CRASH, LOST_WRITE, STALE_READ, family, is_node_failure};
use crate::report::DESTROYS;

/// A wild pointer raises either of these, depending on where it points.
const BAD_ADDRESS: [&str; 2] = ["SIGSEGV", "SIGBUS"];

/// The anomaly and the error line by which a violation is recognized, whichever test shows it.
#[derive(Clone, Debug)]
pub struct Symptom {
    /// The anomalies, families or rule that count, the main one first.
    names: Vec<String>,
    /// The error line, without numbers.
    line: String,
    /// The assertion of a rule; empty for any.
    assertion: String,
    /// The classes of fault that a finding blames. After them, its defect may show as another anomaly.
    faults: Vec<String>,
    source: Source,
}

/// Where a symptom comes from, which decides how doubtful cases count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// One violation. Trials must not drift from it to another, so the error line must be equal.
    Run,
    /// A new finding. It fails the hunt anyway, so it takes the violations that are probably its own.
    Finding,
    /// A known finding. It may name any part of a line, but must not hide a violation that may be worse.
    Known,
}

impl Symptom {
    /// The symptom of one violation.
    pub fn of(cause: &Cause) -> Symptom {
        let mut names = vec![cause.signature.anomaly.clone()];
        if cause.signature.rule().is_none() {
            names.push(family(&cause.kind).to_owned());
        }
        if cause.is_likely_stale() {
            names.push(STALE_READ.to_owned());
        }
        let Signature { log: line, assertion, .. } = cause.signature.clone();
        Symptom { names, line, assertion, faults: Vec::new(), source: Source::Run }
    }

    pub(super) fn of_finding(signature: &Signature) -> Symptom {
        Symptom { source: Source::Finding, ..Symptom::of_known(signature) }
    }

    pub(super) fn of_known(Signature { anomaly, assertion, log, faults, .. }: &Signature) -> Symptom {
        Symptom {
            names: vec![anomaly.clone()],
            line: log.clone(),
            assertion: assertion.clone(),
            faults: faults.clone(),
            source: Source::Known,
        }
    }

    /// Whether a violation has this symptom.
    pub fn is_shown_by(&self, cause: &Cause) -> bool {
        let names = [cause.signature.anomaly.as_str(), &cause.kind, family(&cause.kind)];
        let has_anomaly = self.names.iter().any(|name| names.contains(&name.as_str()))
            || self.is_loss_behind(cause)
            || self.is_stale_read_behind(cause)
            || self.is_failure_behind(cause);
        let has_assertion = self.assertion.is_empty() || self.assertion == cause.signature.assertion;
        has_anomaly && has_assertion && self.has_line_of(cause)
    }

    /// The index of the first of a run's violations that has this symptom.
    pub fn position_in(&self, causes: &[Cause]) -> Option<usize> {
        causes.iter().position(|cause| self.is_shown_by(cause))
    }

    /// Whether the writes that the finding's faults lose would explain the violation.
    fn is_loss_behind(&self, cause: &Cause) -> bool {
        self.names[0] == LOST_WRITE && self.faults.iter().any(|class| cause.losses.contains(class))
    }

    /// Whether the violation is a lost write that may be only one of the finding's stale reads.
    fn is_stale_read_behind(&self, cause: &Cause) -> bool {
        self.source == Source::Finding
            && self.names[0] == STALE_READ
            && cause.is_likely_stale()
            && self.faults.iter().all(|class| cause.suspects.contains(class))
    }

    /// Whether a node failed with the same error line. An exit is a crash in one run, and in another, where a fault
    /// excuses it, a failed recovery. A known crash does not excuse a failed recovery whose node survived the line.
    fn is_failure_behind(&self, cause: &Cause) -> bool {
        is_node_failure(&self.names[0])
            && is_node_failure(&cause.signature.anomaly)
            && !self.line.is_empty()
            && log_matches(&self.line, &cause.line, &cause.signature.log)
            && (self.source != Source::Known || cause.has_ended || cause.kind == CRASH)
    }

    fn has_line_of(&self, cause: &Cause) -> bool {
        let general = &cause.signature.log;
        let are_bad_addresses = [&self.line, general].iter().all(|line| BAD_ADDRESS.contains(&line.as_str()));
        match self.source {
            Source::Run | Source::Finding if are_bad_addresses => true,
            Source::Run => self.line == *general,
            Source::Finding => {
                self.line.is_empty() == general.is_empty() && log_matches(&self.line, &cause.line, general)
            }
            Source::Known => {
                // Older hunts have the line only in the sentence, and older entries name the line that is quoted.
                let logged = if cause.line.is_empty() { &cause.sentence } else { &cause.line };
                let mut lines = [&cause.line, &cause.quoted].into_iter().filter(|line| !line.is_empty());
                log_matches(&self.line, logged, general)
                    || lines.any(|line| log_matches(&self.line, line, &without_numbers(line)))
            }
        }
    }
}

impl Signature {
    /// Whether a known finding with this signature accepts a violation. Other faults may have been in force as well.
    pub fn matches(&self, cause: &Cause) -> bool {
        self.has_trigger_in(cause) && Symptom::of_known(self).is_shown_by(cause)
    }

    /// Whether a violation belongs to the guessed finding with this signature. Writes lost after disk damage point to a
    /// durability defect, so they are never grouped with writes lost without such damage.
    pub(super) fn groups(&self, cause: &Cause) -> bool {
        let has_damage =
            |classes: &[String]| classes.iter().any(|class| cause.need(class).effects.intersects(DESTROYS));
        let symptom = Symptom::of_finding(self);
        symptom.is_shown_by(cause)
            && (self.has_trigger_in(cause) || symptom.is_stale_read_behind(cause))
            && (self.anomaly != LOST_WRITE
                || has_damage(&self.faults)
                || !has_damage(&cause.signature.faults))
    }

    /// Whether a violation came after the operations, the faults and the crash point of this signature.
    fn has_trigger_in(&self, cause: &Cause) -> bool {
        self.operations.iter().all(|name| cause.operations.contains(name))
            && self.faults.iter().all(|class| cause.suspects.contains(class))
            && self.has_point_in(cause)
    }

    /// Whether a violation came after a fault at the crash point or the call of this signature, if it has one.
    pub(super) fn has_point_in(&self, cause: &Cause) -> bool {
        Signature::is_point_among(&self.point, &cause.points)
    }

    /// Whether the point of a signature is empty, or stands for one of these keys.
    pub(super) fn is_point_among(point: &str, keys: &[String]) -> bool {
        let is_at_point = |key: &String| {
            key.strip_prefix(point).is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
        };
        point.is_empty() || keys.iter().any(is_at_point)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{crashed, data};
    use super::*;

    /// Regression: damage to a mapped file gave two guesses, and the hits of each were misses for the other.
    #[test]
    fn the_signals_of_a_bad_address_are_one_symptom_but_each_needs_its_known_entry() {
        let [bus, segv, abort] = ["SIGBUS", "SIGSEGV", "SIGABRT"].map(|signal| {
            let signature = Signature { anomaly: CRASH.into(), log: signal.into(), ..Signature::default() };
            Cause { signature, kind: CRASH.into(), ..Cause::default() }
        });
        let symptoms =
            [Symptom::of(&bus), Symptom::of_finding(&bus.signature), Symptom::of_known(&bus.signature)];
        assert_eq!(symptoms.each_ref().map(|it| it.is_shown_by(&segv)), [true, true, false]);
        assert!(symptoms.iter().all(|it| it.is_shown_by(&bus) && !it.is_shown_by(&abort)));
    }

    #[test]
    fn runs_findings_and_known_findings_agree_on_which_violations_are_the_same() {
        let seen = |kind| Cause::of_run(&data(kind, &[])).remove(0);
        let died = |line| Cause::of_run(&crashed(data("G0", &[]), &[line])).remove(1);
        let broke = |name| Cause {
            signature: Signature::of_rule(name),
            kind: "broken-rule".into(),
            ..Cause::default()
        };
        let bugs = [
            [seen("lost-write"), seen("lost-element")],
            [seen("phantom-read"), seen("thin-air-read")],
            [died("bad epoch 7"), died("bad epoch 12")],
            [died("torn page 1"), died("torn page 2")],
            [broke("paid"), broke("paid")],
            [broke("sent"), broke("sent")],
        ];
        for (bug, [first, _]) in bugs.iter().enumerate() {
            let signature = &first.signature;
            for symptom in [Symptom::of(first), Symptom::of_finding(signature), Symptom::of_known(signature)]
            {
                let same = (0..bugs.len()).filter(|&other| symptom.is_shown_by(&bugs[other][1]));
                assert!(same.eq([bug]), "{symptom:?}");
            }
        }
    }
}
