//! One test of a suite, its expected verdict, and its result.

use std::collections::BTreeSet;

use serde_json::{Map, Value};
use squall_checkers::Valid;
use squall_checkers::history::{Rule, RuleTotals};
use squall_results::{ANY_ANOMALY, TestRecord};
use squall_targets::target::TargetOptions;

use super::Parse;
use super::bug_hunts::Hunts;
use crate::exit::BadArgument;
use crate::runner::ChildRun;
use crate::{Exit, TestSpec};

/// A test and its expected verdict.
#[derive(Clone, Debug, Default)]
pub(super) struct Case {
    /// The display name.
    pub(super) name: String,
    /// The test. Without a seed, each run gets its own.
    pub(super) spec: TestSpec,
    /// The flags as the suite spells them: `--dry-run` prints them, and `--resume` recognises the test by them.
    pub(super) words: Vec<String>,
    /// The text of its schedule, if the suite has that as a table.
    pub(super) schedule: Option<String>,
    /// At least one run must find one of these anomalies; `any` matches every anomaly. If empty, every run must be
    /// valid.
    pub(super) finds: Vec<String>,
    /// A rule without which a valid run is wrong.
    pub(super) rule: Option<String>,
    /// The maximum number of runs.
    pub(super) runs: u32,
    /// How many further runs may replace those in which a fault never took effect.
    pub(super) spare_runs: u32,
    /// Whether to stop as soon as the anomaly has been found.
    pub(super) until_found: bool,
    /// Whether a valid run with a warning counts as a failure.
    pub(super) strict: bool,
    /// Why the test is skipped, if it is.
    pub(super) skipped: Option<String>,
    /// Extra fields for the columns of the table and for JSON.
    pub(super) about: Map<String, Value>,
    /// If set, each attempt is a whole hunt instead of a run of `spec`.
    pub(super) hunts: Option<Hunts>,
}

impl Case {
    /// Parses the test's flags. A seed from `squall.toml` or the environment is ignored: only the suite can set one.
    pub(super) fn parsed(self, parse: Parse) -> Result<Case, BadArgument> {
        let mut spec = parse(&self.words)?;
        spec.seed.take_if(|_| !self.words.iter().any(|word| word == "--seed"));
        Ok(Case { spec, ..self })
    }

    /// The expected verdict, in words.
    pub(super) fn expected(&self) -> String {
        self.begin().expected()
    }

    /// An empty record for this test, before any run.
    pub(super) fn begin(&self) -> TestRecord {
        TestRecord {
            name: self.name.clone(),
            finds: self.finds.clone(),
            skipped: self.skipped.clone(),
            about: self.about.clone(),
            ..TestRecord::default()
        }
    }

    /// The record of a test that an interruption left without a result.
    pub(super) fn not_run(&self) -> TestRecord {
        TestRecord {
            unable: true,
            verdicts: vec!["not run: the suite was interrupted".to_owned()],
            ..self.begin()
        }
    }

    /// Adds the result of a run to the record.
    pub(super) fn add(&self, child: &ChildRun, done: &mut TestRecord) {
        let outcome = child.outcome.as_ref().ok();
        let anomalies = outcome.iter().flat_map(|outcome| outcome.verdict.all_anomalies());
        let kinds = Vec::from_iter(anomalies.map(|anomaly| anomaly.kind.clone()).collect::<BTreeSet<_>>());
        let seconds = outcome.map_or(0.0, |outcome| outcome.seconds);
        let remarks = outcome.iter().flat_map(|outcome| &outcome.verdict.remarks);
        let warnings = Vec::from_iter(remarks.map(ToString::to_string));
        let idle_rule = self.idle_rule(child);
        let doubts = outcome.iter().flat_map(|outcome| outcome.verdict.open_doubts());
        let mut details = Vec::from_iter(doubts.map(|doubt| format!("doubt {}", doubt.name)));
        details.extend(warnings.iter().cloned());
        let said = match (&child.outcome, idle_rule, if kinds.is_empty() { &details[..] } else { &kinds }) {
            (Err(error), ..) => error.to_string(),
            (_, Some(rule), _) => {
                format!("UNKNOWN (the rule \"{rule}\" was never evaluated; for `t.never`, set rule = \"\")")
            }
            (Ok(outcome), _, []) => outcome.word.clone(),
            (Ok(outcome), _, details) => format!("{} ({})", outcome.word, details.join(", ")),
        };
        // A run that is replaced is listed among the verdicts, but not counted.
        if done.verdicts.len() < done.runs + self.spare_runs as usize && child.has_missed_a_fault() {
            done.verdicts.push(said);
            return;
        }
        let found = child.exit == Some(Exit::Invalid)
            && kinds.iter().any(|kind| self.finds.iter().any(|find| find == ANY_ANOMALY || find == kind));
        let is_right = match self.finds.as_slice() {
            [] => {
                child.exit == Some(Exit::Valid)
                    && idle_rule.is_none()
                    && (!self.strict || warnings.is_empty())
            }
            _ => found,
        };
        if found {
            let (first, last) = done.found_after_s.unwrap_or((seconds, seconds));
            done.found_after_s = Some((first.min(seconds), last.max(seconds)));
        }
        // The record points to the first wrong run or, if an anomaly is expected, to the last run that found it.
        let counts = if self.finds.is_empty() {
            done.runs == done.as_expected
        } else {
            is_right || done.as_expected == 0
        };
        if counts {
            done.run = outcome.map(|outcome| outcome.id.clone()).unwrap_or_default();
            done.again = child.again().to_owned();
        }
        done.runs += 1;
        done.as_expected += usize::from(is_right);
        done.right = if self.finds.is_empty() { done.as_expected == done.runs } else { done.as_expected > 0 };
        done.unable = child.exit == Some(Exit::Environment);
        for kind in &kinds {
            if !done.anomalies.contains(kind) {
                done.anomalies.push(kind.clone());
            }
        }
        done.seconds = seconds;
        if !is_right && !done.unexpected.contains(&said) {
            done.unexpected.push(said.clone());
        }
        done.verdicts.push(said);
    }

    /// The rule of the test, if a run is valid without having evaluated it. Ids in its name may differ.
    fn idle_rule(&self, child: &ChildRun) -> Option<&str> {
        let (name, rules) = (self.rule.as_deref()?, RuleTotals::in_verdict(child.verdict(Valid::True)?));
        let mut namesakes =
            rules.iter().filter(|it| Rule::without_ids(&it.rule.name) == Rule::without_ids(name));
        namesakes.all(RuleTotals::is_gap).then_some(name)
    }

    /// Whether the test needs no more runs.
    pub(super) fn is_over(&self, done: &TestRecord) -> bool {
        let is_found = !self.finds.is_empty() && done.as_expected > 0;
        done.runs >= self.runs as usize || done.unable || self.until_found && is_found
    }
}

/// Joins the flags of a test into one string that is safe to store: the values of secret options are redacted.
pub(super) fn redacted(words: &[String]) -> String {
    Vec::from_iter(words.iter().map(|word| TargetOptions::redacted(word))).join(" ")
}

#[cfg(test)]
mod tests {
    use squall_checkers::history::Subject;
    use squall_checkers::{Anomaly, Doubt, Remark, Verdict};
    use squall_results::RunData;

    use super::*;
    use crate::{RunError, TestOutcome};

    fn output(code: i32, kind: &str, seconds: f64) -> ChildRun {
        let anomalies = Vec::from_iter((!kind.is_empty()).then(|| Anomaly::new(kind, "wrong", [])));
        let verdict = Some(Verdict::of("set", anomalies));
        let data = RunData { id: format!("run-{seconds}"), verdict, ..RunData::default() };
        let outcome = Ok(TestOutcome {
            seconds,
            verdict: data.verdict.clone().unwrap(),
            ..TestOutcome::of(&data, None).unwrap()
        });
        let (spec, totals) = Default::default();
        ChildRun {
            spec,
            exit: Exit::from_code(code),
            run: None,
            totals,
            outcome,
            cpu: None,
            not_begun: None,
            refused_fault: None,
            unconfirmed: None,
        }
    }

    #[test]
    fn a_run_without_a_verdict_is_wrong_and_says_why() {
        let failed = |exit, error| ChildRun { exit, outcome: Err(error), ..output(0, "", 1.0) };
        let hung = tried(&[], &[failed(None, RunError::TimedOut(std::time::Duration::from_secs(9)))]);
        assert_eq!((hung.right, hung.unable), (false, false));
        assert_eq!(hung.verdicts, ["it was still running after 9 s"]);
        let lacking = RunError::Failed(Exit::Environment, "no namespaces".to_owned());
        assert!(tried(&[], &[failed(Some(Exit::Environment), lacking)]).unable);
    }

    fn tried(finds: &[&str], outputs: &[ChildRun]) -> TestRecord {
        let finds = finds.iter().map(|&find| find.to_owned()).collect();
        let case = Case { finds, runs: 9, strict: true, ..Case::default() };
        let mut done = case.begin();
        outputs.iter().for_each(|output| case.add(output, &mut done));
        done
    }

    #[test]
    fn a_correct_setting_must_pass_every_run_and_an_expected_anomaly_must_appear_once() {
        let (valid, lost) = (|s| output(0, "", s), |s| output(1, "lost-write", s));
        let seen = |done: &TestRecord| (done.right, done.as_expected, done.run.clone());
        let finds = tried(&["lost-write", "stale-read"], &[valid(1.0), lost(8.0), lost(2.0), valid(3.0)]);
        assert_eq!(seen(&finds), (true, 2, "run-2".to_owned()), "the run shows what was to be found");
        assert_eq!(finds.found_after_s, Some((2.0, 8.0)));
        let other = tried(&["lost-write"], &[valid(1.0), output(1, "duplicate", 2.0)]);
        assert_eq!(seen(&other), (false, 0, "run-2".to_owned()));
        assert_eq!(other.verdicts, ["VALID", "INVALID (duplicate)"]);
        assert!(tried(&[ANY_ANOMALY], &[output(1, "duplicate", 2.0)]).right);
        assert_eq!(seen(&tried(&[], &[valid(1.0), valid(2.0)])), (true, 2, "run-2".to_owned()));
        let broken = tried(&[], &[valid(1.0), lost(2.0), valid(3.0)]);
        assert_eq!(seen(&broken), (false, 2, "run-2".to_owned()), "the run shows what is wrong");
    }

    #[test]
    fn a_warning_fails_a_strict_test_alone() {
        let mut warned = output(0, "", 1.0);
        warned.outcome.as_mut().unwrap().verdict.remarks.push(Remark::RulesMerged);
        assert!(!tried(&[], std::slice::from_ref(&warned)).right);
        let case = Case { runs: 1, ..Case::default() };
        let mut done = case.begin();
        case.add(&warned, &mut done);
        assert!(done.right && case.is_over(&done));
    }

    #[test]
    fn a_spare_run_replaces_only_one_in_which_a_fault_never_took_effect() {
        let tried = |code, kind, subject, spare_runs| {
            let mut missed = output(code, kind, 1.0);
            let mut owed = Verdict::unknown("obligations", "it never took effect");
            owed.doubts.push(Doubt::new(subject, "upgrade", "it never took effect"));
            let verdict = &mut missed.outcome.as_mut().unwrap().verdict;
            *verdict = Verdict::compose("run", vec![verdict.clone(), owed]);
            let case = Case { runs: 1, spare_runs, strict: true, ..Case::default() };
            let mut done = case.begin();
            for child in [&missed, &missed, &output(0, "", 2.0)] {
                if !case.is_over(&done) {
                    case.add(child, &mut done);
                }
            }
            (done.right, done.verdicts.len())
        };
        assert_eq!(tried(2, "", Subject::Fault, 2), (true, 3));
        assert_eq!(tried(2, "", Subject::Fault, 1), (false, 2));
        assert_eq!(tried(2, "", Subject::Action, 2), (false, 1));
        assert_eq!(tried(1, "lost-write", Subject::Fault, 2), (false, 1));
    }

    /// Regression: a test with `runs = 5` ended after its first valid run.
    #[test]
    fn a_test_that_must_be_valid_makes_all_its_runs() {
        let case = Case { runs: 2, until_found: true, ..Case::default() };
        let mut done = case.begin();
        for is_over in [false, true] {
            case.add(&output(0, "", 1.0), &mut done);
            assert_eq!(case.is_over(&done), is_over);
        }
    }
}
