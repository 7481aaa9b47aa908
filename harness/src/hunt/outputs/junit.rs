//! A hunt as the results of tests, for JUnit's XML and for annotations.

use squall_checkers::history::RuleTotals;
use squall_checkers::history::text::count;
use squall_results::hunt::{FindingView, Hunt, Outcome, Status};
use squall_results::{TestRecord, one_line};

use super::HuntView;
use crate::output::ci::Test;

/// A test for each finding and each gap, and one that says whether the hunt itself worked.
pub(super) fn tests(view: &HuntView<'_>, has_worked: bool) -> Vec<Test> {
    let mut tests = Vec::from_iter(view.findings.iter().map(finding));
    tests.extend(view.hunt.gaps().into_iter().map(|rule| gap(view.hunt, rule)));
    tests.push(itself(view, has_worked));
    tests
}

/// A new finding is a failed test, a known or an untested one is skipped, and one that is gone passes.
fn finding(finding: &FindingView<'_>) -> Test {
    let name = finding.test_name();
    let Some(seen) = &finding.seen else {
        let right = finding.status == Status::Gone;
        let skipped = (!right).then(|| "untested: too few runs had its faults and its rule".to_owned());
        let record = TestRecord { name, right, skipped, ..TestRecord::default() };
        return Test { record, sentence: None, report: None };
    };
    let record = TestRecord {
        name,
        right: false,
        skipped: finding.reason.map(|reason| format!("known: {reason}")),
        verdicts: vec!["INVALID".to_owned()],
        run: seen.example.run.id.clone(),
        again: seen.example.run.again.clone(),
        ..TestRecord::default()
    };
    Test { record, sentence: Some(seen.sentence.clone()), report: seen.example.report() }
}

/// A gap is skipped unless it fails the hunt.
fn gap(hunt: &Hunt, gap: &RuleTotals) -> Test {
    let standing = gap.standing().words();
    let record = TestRecord {
        name: format!("the test reaches the rule \"{}\"", one_line(&gap.rule.name)),
        skipped: (!hunt.fails_on_gaps()).then(|| format!("a gap in the test: {standing}")),
        verdicts: vec!["a gap in the test".to_owned()],
        again: hunt.header.command.clone(),
        ..TestRecord::default()
    };
    let sentence = Some(format!("{standing} in {}", count(hunt.runs.len(), "run")));
    Test { record, sentence, report: Some(format!("{}#rules", hunt.page_path().display())) }
}

fn itself(view: &HuntView<'_>, has_worked: bool) -> Test {
    let hunt = view.hunt;
    let error = hunt.runs_with(Outcome::Error).next();
    let mut reasons = Vec::from_iter(error.map(|run| run.reason.clone()));
    reasons.extend_from_slice(&view.warnings);
    reasons.extend(view.assessment.doubt_lines());
    let record = TestRecord {
        name: "the hunt completes its runs".to_owned(),
        right: has_worked,
        unable: true,
        verdicts: reasons,
        took_s: hunt.header.elapsed_s,
        run: error.map_or_else(|| hunt.id(), |run| run.id.clone()),
        again: error.map_or(&hunt.header.command, |run| &run.again).clone(),
        ..TestRecord::default()
    };
    Test { record, sentence: None, report: Some(hunt.page_path().display().to_string()) }
}
