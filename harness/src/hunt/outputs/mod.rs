//! The result of a hunt: the last lines, the JSON document, JUnit's XML, the job summary and the exit code.

mod json;
mod junit;
mod markdown;
mod terminal;

use std::path::Path;

use anyhow::Result;
use squall_base::shell::shell_quoted;
use squall_checkers::history::Standing;
use squall_checkers::history::text::count;
use squall_results::Store;
use squall_results::hunt::{
    Assessment, Conclusion, Finding, FindingView, Hunt, HuntRule, HuntRun, HuntWriter, Outcome, State, Status,
};

use crate::exit::Exit;
use crate::output::{ci, summary};

/// The most runs without a verdict that are listed as text.
const ERRORS_MAX: usize = 10;

/// Where the result of a hunt goes.
pub(crate) struct Outputs<'a> {
    pub(crate) store: &'a Store,
    /// The value of `--known`.
    pub(crate) known: Option<&'a Path>,
    pub(crate) junit: Option<&'a Path>,
    pub(crate) summary: Option<&'a Path>,
    pub(crate) json: bool,
}

/// The facts that the outputs lay out.
struct HuntView<'a> {
    hunt: &'a Hunt,
    findings: Vec<FindingView<'a>>,
    rules: Vec<&'a HuntRule>,
    assessment: Assessment,
    headline: String,
    warnings: Vec<String>,
}

impl Outputs<'_> {
    /// Prints and writes the result, and returns the exit code. `behaviour` counts the kinds of log lines.
    pub(crate) fn report(
        &self,
        stored: &HuntWriter,
        behaviour: Option<usize>,
        signalled: Option<Exit>,
    ) -> Result<Exit> {
        let HuntWriter { hunt, findings, .. } = stored;
        let assessment = hunt.assessment(findings);
        let view = HuntView {
            hunt,
            findings: findings.iter().map(|finding| finding.view(hunt)).collect(),
            rules: hunt.rules(),
            headline: hunt.headline_with_runs(findings, &assessment),
            assessment,
            warnings: warnings(hunt, findings),
        };
        if self.json {
            println!("{:#}", json::document(&view, behaviour));
        } else {
            print!("{}", terminal::text(&view, self));
        }
        let title = format!("hunt in {}", hunt.header.target);
        let tests = junit::tests(&view, signalled.is_none() && view.assessment.is_sound);
        if ci::annotates() {
            for test in tests.iter().filter(|test| test.record.is_wrong()) {
                eprintln!("{}", ci::annotation(&title, test));
            }
        }
        // An error in writing one file does not prevent writing the other.
        let junit = self.junit.map(|path| ci::write_junit(path, &title, &tests));
        let summary = self.summary.map(|path| ci::write_summary(path, &markdown::summary(&view, self)));
        junit.transpose()?;
        summary.transpose()?;
        Ok(exit(hunt, &view.assessment, signalled))
    }

    /// A command that takes the id of a finding.
    fn command(&self, words: &str, finding: &FindingView<'_>) -> String {
        let mut command = format!("squall {words} {}", finding.id);
        if self.store.dir() != Path::new(summary::RESULTS) {
            command += &flag("results", self.store.dir());
        }
        command
    }

    /// The command that marks a finding as known.
    fn accept(&self, finding: &FindingView<'_>) -> String {
        let known = self.known.map(|path| flag("known", path)).unwrap_or_default();
        format!("{}{known} --reason '...'", self.command("known add", finding))
    }
}

fn flag(name: &str, path: &Path) -> String {
    format!(" --{name} {}", shell_quoted(&path.to_string_lossy()))
}

/// The standing of a rule, with the runs in which it had it, or with the evaluations behind a gap.
fn rule_result(rule: &HuntRule) -> String {
    let standing = rule.totals.standing();
    let in_runs =
        |runs| if runs == 0 { "in trials".to_owned() } else { format!("in {}", count(runs, "run")) };
    let evidence = match standing {
        Standing::Broken => in_runs(rule.broken_runs),
        Standing::Held => in_runs(rule.held_runs),
        Standing::NeverTrue => format!("in {}", count(rule.totals.false_count, "evaluation")),
        Standing::NotEvaluated => format!("in {}", count(rule.totals.unknown_count, "attempt")),
        _ => String::new(),
    };
    format!("{} {evidence}", standing.words())
}

fn totals(hunt: &Hunt) -> String {
    let runs = HuntRun::counted(&hunt.runs);
    format!("{runs}: {}, {} took effect", count(hunt.ops(), "operation"), count(hunt.faults(), "fault"))
}

/// The reasons why the result is incomplete, and the caveats on new findings. None comes with the exit code 0.
fn warnings(hunt: &Hunt, findings: &[Finding]) -> Vec<String> {
    let mut warnings = hunt.header.warnings.clone();
    for finding in findings.iter().filter(|finding| finding.status == Status::New) {
        if let Some(best) = finding.inquiries(hunt).next()
            && best.hits == 0
            && best.trials > 0
            && let Some((origin, _)) = hunt.sighted(&best.origin)
            && let Some(run) = hunt.kept(origin)
            && run.config().is_ok_and(|config| config.earlier_faults().is_some())
        {
            let id = run.id();
            warnings.push(format!(
                "the run {id} took over the stack of earlier runs, and may need their data or faults"
            ));
        }
    }
    warnings.dedup();
    if let Some(more @ 1..) = hunt.runs_with(Outcome::Error).count().checked_sub(ERRORS_MAX) {
        warnings.push(format!("{} had no verdict", count(more, "more run")));
    }
    if hunt.header.state == State::Interrupted {
        warnings.push("the hunt was interrupted; the same command with --resume continues it".to_owned());
    } else if hunt.runs.is_empty() && hunt.header.warnings.is_empty() {
        warnings.push("no run finished: give the hunt more time with --for".to_owned());
    }
    warnings
}

/// A sentence on the unknown runs that do not count, if there are any.
fn undecided(hunt: &Hunt) -> Option<String> {
    let runs =
        Vec::from_iter(hunt.searched().filter(|run| run.outcome == Outcome::Unknown && !run.is_decided()));
    Some(format!("{} did not count; the last: {}", count(runs.len(), "run"), runs.last()?.reason))
}

fn exit(hunt: &Hunt, assessment: &Assessment, signalled: Option<Exit>) -> Exit {
    let has_only_errors = hunt.runs.iter().all(|run| run.outcome == Outcome::Error);
    match signalled {
        _ if assessment.conclusion == Conclusion::Invalid => Exit::Invalid,
        Some(exit) => exit,
        None if assessment.is_success() => Exit::Valid,
        None if has_only_errors && hunt.ops() == 0 => Exit::NothingRan,
        None => Exit::Unknown,
    }
}
