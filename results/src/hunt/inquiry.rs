//! The result of a hunt's experiments on one violation, and the other violations that it explains.

use serde::{Deserialize, Serialize};
use squall_history::text::{count, list};

use super::{Cause, Hunt, HuntRun, Need, Signature, Symptom};
use crate::calls::{CallFault, only, parts};

/// One violation of one run of a hunt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    /// The id of the run.
    pub run: String,
    /// The index of the violation among the run's causes.
    pub cause: usize,
}

/// The experiments on one violation: *trials* that repeat its run, whole or with parts left out.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inquiry {
    /// The violation with which the trials began.
    pub origin: Sighting,
    /// The violation in the smallest test that has shown it.
    pub smallest: Sighting,
    /// The faults of the smallest test, as its schedule writes them.
    pub faults: Vec<String>,
    /// The schedule of the smallest test, if it has one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub schedule: String,
    /// The classes of those faults, sorted.
    pub needs: Vec<Need>,
    /// Whether trials have shown that the violation needs each of those classes, apart from delays.
    pub is_established: bool,
    /// The target's options without which the violation did not appear.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<String>,
    /// The operations without which the violation did not appear.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<String>,
    /// Whether the violation did not appear without the pauses of threads.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_pauses: bool,
    /// The trials that had everything that the smallest test has, and those of them that showed the violation.
    pub runs: usize,
    pub hits: usize,
    /// The number of all trials.
    pub trials: usize,
    /// Whether the trials have ended. A resumed hunt continues the others.
    pub is_done: bool,
}

impl Inquiry {
    /// Whether a trial has shown the violation with so few classes of fault that a guess should name them all.
    pub(super) fn is_narrowed(&self) -> bool {
        self.hits > 0 && (1..=2).contains(&Need::essential(&self.needs).len())
    }

    /// The faults, pauses, operations and options that the violation is known to need, in words.
    pub fn needed(&self) -> Vec<String> {
        let faults = Need::essential(&self.needs).into_iter().filter(|_| self.is_established);
        let pauses = self.needs_pauses.then(|| "a paused thread".to_owned());
        let operations = self.actions.iter().map(|name| format!("the operation {name}"));
        let options = self.options.iter().map(|option| format!("-o {option}"));
        faults.map(|need| need.words()).chain(pauses).chain(operations).chain(options).collect()
    }

    /// The result in a sentence: `kill@n1 alone showed it in 3 of 4 runs; without a kill or restart it did not …`.
    pub fn sentence(&self) -> String {
        let trials = count(self.trials, "trial");
        let mut faults = self.faults.clone();
        faults.dedup();
        let test = match faults.len() {
            0 => "a test without faults".to_owned(),
            1..=4 => list(&faults),
            many => format!("a schedule of {many} faults"),
        };
        let shown = format!("{test} showed it in {} of {}", self.hits, count(self.runs, "run"));
        let needed = self.needed();
        match () {
            () if self.hits == 0 && self.is_established => "its run had no fault before it".to_owned(),
            () if self.trials == 0 => "none of its own trials has ended".to_owned(),
            () if self.hits == 0 => format!("it did not recur in {trials}"),
            () if !self.is_established => format!("{shown}; {trials} left open which faults it needs"),
            () if needed.is_empty() => shown,
            () if needed.len() == 1 && matches!(&faults[..], [only] if only.contains('>')) => {
                format!("{shown}, and it did not appear without this fault")
            }
            () if self.trials == 1 => format!("{shown}; it needs {}", list(&needed)),
            () => format!("{shown}; {trials} show that it needs {}", list(&needed)),
        }
    }
}

/// A record of trials, with the violations that it names.
#[derive(Clone, Copy)]
pub(super) struct Evidence<'a> {
    /// The index in the hunt's header.
    pub(super) at: usize,
    pub(super) inquiry: &'a Inquiry,
    /// Pairs of (index of a run in the hunt, index of a cause in that run).
    pub(super) origin: (usize, usize),
    pub(super) smallest: (usize, usize),
    /// The signature that the first run alone suggested.
    guess: &'a Signature,
    cause: &'a Cause,
}

impl Hunt {
    /// The run and the violation that a sighting names.
    pub fn sighted(&self, seen: &Sighting) -> Option<(&HuntRun, &Cause)> {
        self.find(seen).map(|((run, _), cause)| (&self.runs[run], cause))
    }

    fn find(&self, Sighting { run, cause }: &Sighting) -> Option<((usize, usize), &Cause)> {
        let at = self.runs.iter().position(|it| !run.is_empty() && it.id == *run)?;
        Some(((at, *cause), self.runs[at].causes.get(*cause)?))
    }

    /// The trials whose runs are recorded, the most conclusive first.
    pub(super) fn evidence(&self) -> Vec<Evidence<'_>> {
        let mut all = Vec::from_iter(self.header.inquiries.iter().enumerate().filter_map(|(at, inquiry)| {
            let ((origin, first), (smallest, cause)) =
                (self.find(&inquiry.origin)?, self.find(&inquiry.smallest)?);
            Some(Evidence { at, inquiry, origin, smallest, guess: &first.signature, cause })
        }));
        all.sort_by_key(|it| (!it.inquiry.is_established, it.inquiry.hits == 0));
        all
    }
}

impl Evidence<'_> {
    /// Whether the trials know more than their first run did.
    pub(super) fn is_informative(&self) -> bool {
        self.inquiry.is_established || self.inquiry.hits > 0
    }

    fn needs(&self) -> Vec<Need> {
        Need::essential(&self.inquiry.needs)
    }

    /// The signature of the finding. A log line identifies its defect whichever faults it needs.
    pub(super) fn signature(&self) -> Signature {
        let mut signature = self.cause.signature.clone();
        if self.inquiry.is_established && signature.log.is_empty() {
            signature.faults = Vec::from_iter(self.needs().iter().map(|need| need.class().to_owned()));
            signature.faults.sort();
            if signature.rule().is_none() {
                signature.operations.clone_from(&self.inquiry.actions);
            }
        }
        signature
    }

    /// The key of the call at which the needed fault is injected, if there is one.
    pub(super) fn call_point(&self) -> Option<&String> {
        self.cause.key_of(only(&self.cause.calls)?)
    }

    /// Whether the entry for a known finding matches, if the needed faults count however long ago they came.
    pub(super) fn is_known_as(&self, entry: &Signature) -> bool {
        let mut cause = self.cause.clone();
        cause.suspects.extend(self.signature().faults);
        self.inquiry.is_established && entry.matches(&cause)
    }

    /// Whether the first run of the trials suggested the same faults as this violation does.
    pub(super) fn began_like(&self, cause: &Cause) -> bool {
        cause.signature == *self.guess
    }

    /// Whether a violation has the same symptom, and the operations and classes of fault that it needs.
    pub(super) fn explains(&self, cause: &Cause) -> bool {
        let signature = self.signature();
        // A missing time-out is another bug than a mishandled error.
        let is_same_kind = || match only(&self.cause.calls) {
            Some(needed) if needed.is_silence() => cause.calls.iter().any(CallFault::is_silence),
            Some(_) => cause.calls.is_empty() || !cause.chief_suspects().all(CallFault::is_silence),
            None => true,
        };
        let has_faults = || {
            self.has_mistake_of(cause) == Some(true)
                || self.needs().iter().all(|need| need.is_met_by(&cause.earlier))
                    && is_same_kind()
                    && self.inquiry.actions.iter().all(|name| cause.operations.contains(name))
        };
        Symptom::of_finding(&signature).is_shown_by(cause) && (!signature.log.is_empty() || has_faults())
    }

    /// Whether a violation comes from the same mistake, if their traces tell.
    fn has_mistake_of(&self, cause: &Cause) -> Option<bool> {
        cause.meets_mistake_of(only(&self.cause.calls)?)
    }

    /// Whether a violation came after a fault at the same crash point or call, if the smallest test has one.
    pub(super) fn has_place_in(&self, cause: &Cause) -> bool {
        cause.has_place_of(self.cause)
    }

    /// Whether this evidence, which comes later in the order of [`Hunt::evidence`], is about the defect of `other`.
    pub(super) fn agrees_with(&self, other: &Evidence<'_>) -> bool {
        if let Some(is_same) = only(&self.cause.calls).and(other.has_mistake_of(self.cause)) {
            return is_same && other.explains(self.cause);
        }
        if !self.inquiry.is_established || !self.cause.signature.log.is_empty() {
            return other.explains(self.cause);
        }
        let is_same_place = match (self.place(), other.place()) {
            (Some(own), Some(others)) => own == others,
            _ => true,
        };
        let is_same_kind = self.is_silence() == other.is_silence();
        other.explains(self.cause) && self.needs() == other.needs() && is_same_place && is_same_kind
    }

    /// Whether the needed fault is a connection that stays silent for ever.
    fn is_silence(&self) -> bool {
        only(&self.cause.calls).is_some_and(CallFault::is_silence)
    }

    /// The calling service or the file at which the needed fault is injected. A defect usually shows at several
    /// neighbouring calls.
    fn place(&self) -> Option<&str> {
        let caller = only(&self.cause.calls).and_then(|fault| parts(&fault.call)).map(|[from, ..]| from);
        caller.or(self.cause.point.as_ref().map(|point| point.file.as_str()))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::path::PathBuf;

    use squall_history::{Effects, Receipt};

    use super::super::tests::{crashed, data, run};
    use super::super::{Header, HuntWriter, Known};
    use super::*;
    use crate::{RunData, Store};

    /// A hunt whose runs have their indices as ids. Each record is (first run, smallest run, the classes that it has
    /// established), and is about the last violation of those runs.
    pub(in crate::hunt) fn hunt(
        runs: impl IntoIterator<Item = HuntRun>,
        inquiries: &[(usize, usize, &[&str])],
    ) -> Hunt {
        let runs =
            Vec::from_iter(runs.into_iter().zip(0..).map(|(run, id)| HuntRun { id: id.to_string(), ..run }));
        let seen = |at: usize| Sighting { run: at.to_string(), cause: runs[at].causes.len() - 1 };
        let inquiry = |&(origin, smallest, classes): &(usize, usize, &[&str])| Inquiry {
            origin: seen(origin),
            smallest: seen(smallest),
            needs: classes.iter().map(|class| Need::named(class)).collect(),
            is_established: true,
            ..Inquiry::default()
        };
        let header = Header { inquiries: inquiries.iter().map(inquiry).collect(), ..Header::default() };
        Hunt { dir: PathBuf::new(), header, runs }
    }

    pub(in crate::hunt) fn titles(hunt: &Hunt) -> Vec<String> {
        hunt.findings()
            .iter()
            .map(|it| format!("{} {}: {}", it.status, it.hits.len(), it.title(hunt)))
            .collect()
    }

    fn lost(faults: &[(&str, u64, u64)]) -> HuntRun {
        run(&data("lost-write", faults))
    }

    #[test]
    fn findings_that_need_the_same_faults_are_one() {
        let (power, kill) = (("power", 12, 13), ("kill", 12, 13));
        let runs = || {
            [lost(&[power]), lost(&[kill, ("clock", 1, 2)]), lost(&[power, ("pause", 9, 21)]), lost(&[kill])]
        };
        let guesses = [
            "new 2: lost-write after a power failure (a guess)",
            "new 2: lost-write after a kill or restart (a guess)",
        ];
        assert_eq!(titles(&hunt(runs(), &[])), guesses);
        assert_eq!(
            titles(&hunt(runs(), &[(0, 3, &["kill"])])),
            ["new 4: lost-write after a kill or restart"]
        );
        // A power failure is a kill too, until trials show that it takes more.
        assert_eq!(
            titles(&hunt(runs(), &[(1, 3, &["kill"])])),
            ["new 4: lost-write after a kill or restart"]
        );
        let both = titles(&hunt(runs(), &[(1, 3, &["kill"]), (0, 0, &["power"])]));
        assert_eq!(both, guesses.map(|title| title.replace(" (a guess)", "")));
    }

    #[test]
    fn a_finding_whose_runs_need_different_faults_is_split() {
        let stale = |faults: &[(&str, u64, u64)]| run(&data("stale-read", faults));
        let (cut, clock) = (("partition", 9, 21), ("clock", 1, 2));
        let runs = || [stale(&[cut]), stale(&[clock, cut]), stale(&[clock, cut, ("kill", 3, 4)])];
        assert_eq!(
            titles(&hunt(runs(), &[(0, 0, &["network"])])),
            ["new 3: stale-read after a network fault"]
        );
        assert_eq!(
            titles(&hunt(runs(), &[(0, 0, &["network"]), (1, 1, &["clock", "network"])])),
            [
                "new 1: stale-read after a network fault",
                "new 2: stale-read after a clock skew and a network fault"
            ]
        );
    }

    #[test]
    fn an_element_that_is_missing_when_a_run_ends_early_may_be_a_stale_read() {
        let cut = [("partition", 9, 21)];
        let cut_off = |kind, faults: &[(&str, u64, u64)]| {
            let mut data = data(kind, faults);
            data.history.mark_cut_off();
            run(&data)
        };
        let beside_stale = |first| [first, run(&data("stale-read", &cut))];
        for kind in ["lost-write", "dirty-read"] {
            let runs = || beside_stale(cut_off(kind, &cut));
            assert_eq!(titles(&hunt(runs(), &[])), ["new 2: stale-read after a network fault (a guess)"]);
            assert_eq!(titles(&hunt(runs(), &[(1, 1, &["network"])])).len(), 1);
        }
        assert_eq!(titles(&hunt(beside_stale(lost(&cut)), &[])).len(), 2);
        let killed = cut_off("lost-write", &[cut[0], ("kill", 12, 13)]);
        assert!(killed.causes[0].may_be_stale);
        assert_eq!(titles(&hunt(beside_stale(killed), &[])).len(), 2, "the kill may have lost it");
        let mut known = hunt(beside_stale(cut_off("lost-write", &cut)), &[]);
        known.header.known = vec![Known { anomaly: "stale-read".into(), ..Known::default() }];
        assert!(titles(&known)[0].starts_with("new 1: lost-write"), "only trials can clear it");
    }

    /// Regression: a loud bug in one operation took in the runs without that operation, and so did its known entry.
    #[test]
    fn a_finding_that_needs_an_operation_does_not_explain_runs_without_it() {
        let mut runs = [lost(&[]), lost(&[("power", 12, 13)])];
        runs[0].causes[0].operations.push("cas".into());
        let mut hunt = hunt(runs, &[(0, 0, &[]), (1, 1, &["power"])]);
        hunt.header.inquiries[0].actions = vec!["cas".into()];
        (hunt.header.inquiries[1].is_established, hunt.header.inquiries[1].hits) = (false, 1);
        let quiet = "new 1: lost-write after a power failure (a guess)";
        assert_eq!(titles(&hunt), ["new 1: lost-write without faults, with cas", quiet]);
        hunt.header.known = vec![Known::new("", hunt.findings().remove(0).signature, "reported")];
        assert_eq!(titles(&hunt), [quiet, "known 1: lost-write with or without faults, with cas"]);
    }

    /// A run in which a rule breaks after these faults, each an act and its call.
    fn broken(faults: &[(&str, &str)]) -> HuntRun {
        let calls = Vec::from_iter(faults.iter().map(|&(act, call)| CallFault {
            act: act.into(),
            call: call.into(),
            kind: "call".into(),
            ..CallFault::default()
        }));
        let key =
            |it: &CallFault| if it.is_at_reply() { format!("reply:{}", it.call) } else { it.call.clone() };
        let points = calls.iter().map(key).collect();
        let (signature, earlier) = (Signature::of_rule("paid once"), vec![Need::named("call")]);
        let causes = vec![Cause { signature, earlier, calls, points, ..Cause::default() }];
        HuntRun { causes, ..HuntRun::default() }
    }

    #[test]
    fn a_silent_connection_and_an_error_of_one_caller_are_two_findings() {
        let findings = |act| {
            let runs = [broken(&[("error", "api>db INSERT")]), broken(&[(act, "api>db SELECT")])];
            hunt(runs, &[0, 1].map(|at| (at, at, &["network"][..]))).findings().len()
        };
        assert_eq!(["lose-request", "lose-request+forever"].map(findings), [1, 2]);
    }

    /// Regression: the runs of a scheduler that died of errors went to the finding of a worker without a time-out.
    #[test]
    fn a_silent_connection_explains_only_runs_that_had_one() {
        let findings = |act| {
            let several = broken(&[("error", "api>db INSERT"), (act, "api>db DELETE")]);
            let runs = [broken(&[("lose-request+forever", "api>db SELECT")]), several];
            hunt(runs, &[(0, 0, &["network"])]).findings().len()
        };
        assert_eq!(["lose-request+forever", "lose-request"].map(findings), [1, 2]);
    }

    /// Regression: accepting a lost job left the runs of a worker without a time-out, which it had counted, new.
    #[test]
    fn an_error_does_not_explain_a_run_that_had_only_silent_connections() {
        let findings = |act| {
            let several = broken(&[("lose-request+forever", "api>db INSERT"), (act, "api>db DELETE")]);
            hunt([broken(&[("error", "api>db SELECT")]), several], &[(0, 0, &["network"])]).findings().len()
        };
        assert_eq!(["lose-request", "lose-request+forever"].map(findings), [1, 2]);
    }

    #[test]
    fn a_guess_at_a_broken_rule_names_a_class_of_fault_only_if_its_run_had_no_other() {
        let title = |classes: &[&str]| {
            let mut run = broken(&[]);
            run.causes[0].earlier = classes.iter().map(|class| Need::named(class)).collect();
            run.causes[0].blamed = vec!["kill".into()];
            titles(&hunt([run], &[])).concat()
        };
        assert_eq!(title(&["kill"]), "new 1: broken rule \"paid once\" after a kill or restart (a guess)");
        assert_eq!(title(&["clock", "kill"]), "new 1: broken rule \"paid once\"");
    }

    #[test]
    fn a_known_finding_names_its_call_once() {
        let title = |faults: &[(&str, &str)]| {
            let mut hunt = hunt([broken(faults)], &[]);
            let signature =
                Signature { point: "reply:api>db COMMIT".into(), ..Signature::of_rule("paid once") };
            hunt.header.known = vec![Known::new("", signature, "reported")];
            titles(&hunt).concat()
        };
        let (accepted, other) = (("lose-reply", "api>db COMMIT"), ("error", "api>db SELECT"));
        let rule = "known 1: broken rule \"paid once\"";
        assert_eq!(title(&[accepted]), format!("{rule} after the reply to `COMMIT` from db to api was lost"));
        assert_eq!(title(&[accepted, other]), format!("{rule} at reply:api>db COMMIT"));
    }

    #[test]
    fn two_bugs_that_break_one_rule_differ_by_their_callers() {
        let calls = ["api>db COMMIT", "api>queue PUB", "worker>pay POST", "worker>pay POST"];
        let runs = calls.map(|call| broken(&[("lose-reply", call)]));
        let hunt = hunt(runs, &[0, 1, 2].map(|at| (at, at, &["network"][..])));
        let title = |call| format!("new 2: broken rule \"paid once\" after the reply to {call} was lost");
        assert_eq!(titles(&hunt), ["`COMMIT` from db to api", "`POST` from pay to worker"].map(title));
        assert_ne!(hunt.findings()[0].id(&hunt), hunt.findings()[1].id(&hunt));
    }

    #[test]
    fn a_crash_is_titled_with_its_faults_and_keeps_its_id() {
        let died = |faults| {
            let mut run = run(&crashed(data("stale-read", faults), &["panic: no space"]));
            run.causes.remove(0);
            run
        };
        let runs = || [died(&[("disk", 1, 2), ("power", 3, 4)]), died(&[("disk", 1, 2)])];
        let [guessed, examined] = [hunt(runs(), &[]), hunt(runs(), &[(0, 1, &["disk"])])];
        assert_eq!(
            titles(&guessed),
            ["new 2: crash after a disk fault and a power failure (a guess): panic: no space"]
        );
        assert_eq!(titles(&examined), ["new 2: crash after a disk fault: panic: no space"]);
        assert_eq!(guessed.findings()[0].signature, examined.findings()[0].signature);
    }

    #[test]
    fn the_power_failure_of_a_users_nemesis_is_a_kill_too_also_in_a_stored_hunt() {
        let mut unplugged = data("lost-write", &[("unplug", 12, 13)]);
        let effects = Effects::KILL | Effects::LOSES_UNSYNCED;
        unplugged.faults[0].receipt = Some(Receipt::confirmed("off").with(Effects::KEY, effects));
        let hunt = hunt([lost(&[("kill", 12, 13)]), run(&unplugged)], &[(0, 0, &["kill"])]);
        let dir = tempfile::tempdir().unwrap();
        let stored = HuntWriter::merge(&Store::open(dir.path()), std::slice::from_ref(&hunt), None).unwrap();
        for hunt in [hunt, Hunt::load(&stored.hunt.dir).unwrap()] {
            assert_eq!(titles(&hunt), ["new 2: lost-write after a kill or restart"]);
        }
    }

    /// Regression: the slow fsync with which a hunt widens races was blamed for what a power failure had lost.
    #[test]
    fn a_slow_disk_is_not_blamed_beside_a_loss_but_its_known_entry_still_matches() {
        for (kind, loss, words) in
            [("lost-write", "kill", "a kill or restart"), ("not-recovered", "power", "a power failure")]
        {
            let mut data: RunData = data(kind, &[("disk", 1, 21), (loss, 12, 13)]);
            data.faults[..2].iter_mut().for_each(|event| event.what = "slow-fsync=20ms on n1".into());
            let mut hunt = hunt([run(&data)], &[]);
            assert_eq!(titles(&hunt), [format!("new 1: {kind} after {words} (a guess)")]);
            hunt.header.known =
                vec![Known { anomaly: kind.into(), faults: vec!["disk".into()], ..Known::default() }];
            assert_eq!(titles(&hunt), [format!("known 1: {kind} after a disk fault")]);
        }
    }

    #[test]
    fn a_guess_prefers_the_fault_that_does_lasting_harm() {
        for (kind, faults, words) in [
            ("not-recovered", [("kill", 11, 12), ("power", 13, 14)], "a power failure"),
            ("not-recovered", [("kill", 11, 12), ("power", 17, 18)], "a kill or restart"),
            ("not-recovered", [("memory", 9, 21), ("kill", 13, 14)], "a kill or restart"),
            ("stale-read", [("clock", 9, 21), ("crash-loop", 8, 15)], "a kill or restart"),
            ("stale-read", [("partition", 9, 21), ("kill", 12, 13)], "a network fault"),
            ("lost-write", [("disk", 9, 13), ("kill", 12, 13)], "a disk fault and a kill or restart"),
        ] {
            let guessed = titles(&hunt([run(&data(kind, &faults))], &[]));
            assert_eq!(guessed, [format!("new 1: {kind} after {words} (a guess)")], "{faults:?}");
        }
    }

    /// Regression: the title blamed one of the two faults to which the trials had come down.
    #[test]
    fn a_guess_names_the_few_faults_with_which_a_trial_has_shown_the_violation() {
        for (classes, hits, words) in [
            (&["clock", "network"][..], 1, "a clock skew and a network fault"),
            (&["clock", "network"], 0, "a network fault"),
            (&["clock", "kill", "network"], 1, "a network fault"),
        ] {
            let faults = [("clock", 1, 2), ("kill", 3, 4), ("partition", 9, 21)];
            let mut hunt = hunt([run(&data("stale-read", &faults))], &[(0, 0, classes)]);
            (hunt.header.inquiries[0].is_established, hunt.header.inquiries[0].hits) = (false, hits);
            assert_eq!(titles(&hunt), [format!("new 1: stale-read after {words} (a guess)")]);
        }
    }

    /// Regression: a rare race was said to occur "without faults".
    #[test]
    fn pauses_are_the_guess_until_trials_have_decided() {
        let title = |pauses: &str, needs_pauses| {
            let again = format!("squall test --deterministic --pauses {pauses}");
            let mut hunt = hunt([HuntRun { again, ..lost(&[]) }], &[(0, 0, &[])]);
            hunt.header.inquiries[0].needs_pauses = needs_pauses;
            titles(&hunt).concat()
        };
        assert_eq!(title("all", false), "new 1: lost-write after a thread was paused (a guess)");
        assert_eq!(title("all", true), "new 1: lost-write after a thread was paused");
        assert_eq!(title("none", false), "new 1: lost-write without faults");
    }

    #[test]
    fn an_accepted_guess_hides_only_runs_with_all_the_faults_that_it_was_seen_with() {
        let (kill, cut, clock) = (("kill", 12, 13), ("partition", 14, 15), ("clock", 16, 17));
        let seen = hunt([lost(&[kill, cut]), lost(&[kill, cut, clock])], &[]);
        let [guess] = &seen.findings()[..] else { panic!("{:?}", titles(&seen)) };
        let [entry] = &guess.accepting(&seen)[..] else { panic!("one entry has both runs") };
        assert_eq!(entry.faults, ["kill", "network"]);
        assert!(seen.runs.iter().all(|run| entry.matches(&run.causes[0])));
        assert!(!entry.matches(&lost(&[kill]).causes[0]));
    }

    #[test]
    fn an_established_finding_can_be_accepted_and_survives_a_merge() {
        let long_after = || run(&data("duplicate", &[("maintenance", 1, 2), ("kill", 12, 13)]));
        let mut hunt = hunt([long_after(), long_after()], &[(0, 0, &["maintenance"])]);
        let dir = tempfile::tempdir().unwrap();
        let merged = HuntWriter::merge(&Store::open(dir.path()), std::slice::from_ref(&hunt), None).unwrap();
        assert_eq!(titles(&merged.hunt), ["new 2: duplicate after a maintenance operation"]);
        hunt.header.known = vec![Known::new("", merged.findings[0].signature.clone(), "reported")];
        assert_eq!(titles(&hunt), ["known 2: duplicate after a maintenance operation"]);
    }
}
