//! A test of a suite, what is expected of it, and what came of it.

use serde_json::{Map, Value};
use squall_results::{ANY_ANOMALY, TestRecord};

use super::trials::TestOutput;

/// A command of `squall test`, and the verdict that it must come to.
#[derive(Clone, Debug, Default)]
pub(super) struct Case {
    /// What a person calls it.
    pub(super) name: String,
    /// The words after `squall test`. Without `--seed` among them each run gets its own.
    pub(super) words: Vec<String>,
    /// Anomalies one of which must be found in one run at least; `any` stands for all. Without any, every run must be
    /// valid.
    pub(super) finds: Vec<String>,
    /// The number of runs at most.
    pub(super) runs: u32,
    /// Whether it is over when the anomaly has been found.
    pub(super) until_found: bool,
    /// Whether a valid run with a warning is none.
    pub(super) strict: bool,
    /// Why it is not run.
    pub(super) skipped: Option<String>,
    /// What else is known of it, for columns of the table and for JSON.
    pub(super) about: Map<String, Value>,
}

impl Case {
    /// What is expected, in words.
    pub(super) fn expected(&self) -> String {
        self.begin().expected()
    }

    /// Nothing yet.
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

    /// Adds a run.
    pub(super) fn add(&self, output: &TestOutput, done: &mut TestRecord) {
        let is_wanted = |kind: &String| self.finds.iter().any(|find| find == ANY_ANOMALY || find == kind);
        let found = output.code == Some(1) && output.anomalies.iter().any(is_wanted);
        let is_right = match self.finds.as_slice() {
            [] => output.code == Some(0) && (!self.strict || output.warnings.is_empty()),
            _ => found,
        };
        if found {
            let (first, last) = done.found_after_s.unwrap_or((output.seconds, output.seconds));
            done.found_after_s = Some((first.min(output.seconds), last.max(output.seconds)));
        }
        // The first that is wrong, or the last that shows what was to be found.
        let counts = if self.finds.is_empty() {
            done.runs == done.as_expected
        } else {
            is_right || done.as_expected == 0
        };
        if counts {
            done.run.clone_from(&output.run);
            done.again.clone_from(&output.again);
        }
        done.runs += 1;
        done.as_expected += usize::from(is_right);
        done.right = if self.finds.is_empty() { done.as_expected == done.runs } else { done.as_expected > 0 };
        done.unable = output.code == Some(3);
        for kind in &output.anomalies {
            if !done.anomalies.contains(kind) {
                done.anomalies.push(kind.clone());
            }
        }
        done.seconds = output.seconds;
        let said = output.said();
        if !is_right && !done.unexpected.contains(&said) {
            done.unexpected.push(said.clone());
        }
        done.verdicts.push(said);
    }

    /// Whether more runs would change nothing.
    pub(super) fn is_over(&self, done: &TestRecord) -> bool {
        let is_found = !self.finds.is_empty() && done.as_expected > 0;
        done.runs >= self.runs as usize || done.unable || self.until_found && is_found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(code: i32, kind: &str, seconds: f64) -> TestOutput {
        TestOutput {
            code: Some(code),
            word: if code == 0 { "VALID" } else { "INVALID" }.to_owned(),
            anomalies: Some(kind.to_owned()).filter(|kind| !kind.is_empty()).into_iter().collect(),
            warnings: Vec::new(),
            run: format!("run-{seconds}"),
            again: String::new(),
            seconds,
        }
    }

    fn tried(finds: &[&str], outputs: &[TestOutput]) -> TestRecord {
        let finds = finds.iter().map(|&find| find.to_owned()).collect();
        let case = Case { finds, runs: 9, strict: true, ..Case::default() };
        let mut done = case.begin();
        outputs.iter().for_each(|output| case.add(output, &mut done));
        done
    }

    #[test]
    fn a_correct_setting_must_hold_each_time_and_an_anomaly_show_once() {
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
        let warned = TestOutput { warnings: vec!["No fault was injected.".into()], ..output(0, "", 1.0) };
        assert!(!tried(&[], std::slice::from_ref(&warned)).right);
        let case = Case { runs: 1, ..Case::default() };
        let mut done = case.begin();
        case.add(&warned, &mut done);
        assert!(done.right && case.is_over(&done));
    }

    /// `runs = 5` ended after the first valid run.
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
