//! What a search has seen and found.

use std::fmt::Write as _;
use std::time::Duration;

use serde_json::{Value, json};
use squall_checkers::Valid;
use squall_checkers::history::text::count;
use squall_results::shell_quoted;

use super::behaviour::Behaviour;
use super::findings::{Finding, Findings};
use crate::TestSpec;
use crate::output::summary;
use crate::runner::{ChildRun, RunError};

/// What came of a search.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) runs: usize,
    pub(crate) ops: u64,
    pub(crate) faults: u64,
    /// The reasons of runs that are unknown.
    pub(crate) unknown: Vec<String>,
    /// What nodes did, by their logs.
    pub(crate) behaviour: Behaviour,
    /// When something was seen for the first time, from the beginning of the search.
    pub(crate) news: Duration,
    pub(crate) findings: Findings,
    /// Runs without a verdict: the command, and what was said.
    pub(crate) trouble: Vec<(String, String)>,
}

impl Tally {
    /// Takes the outcome of a run, so long after the beginning, and removes the folder of one without a finding unless
    /// it is to be kept.
    pub(super) fn add(&mut self, child: ChildRun, after: Duration, keep: bool) {
        if matches!(child.outcome, Err(RunError::Stopped)) {
            return child.forget();
        }
        self.runs += 1;
        self.ops += child.totals.ops;
        self.faults += child.totals.faults_confirmed;
        if child.run.as_ref().is_some_and(|run| self.behaviour.add(run) > 0) {
            self.news = after;
        }
        if let Err(why) = &child.outcome {
            return self.trouble.push((command(&child.spec), why.to_string()));
        }
        if child.verdict(Valid::False).is_some() {
            return self.findings.add(child, after);
        }
        self.unknown.extend(child.verdict(Valid::Unknown).map(|verdict| verdict.summary.clone()));
        if !keep {
            child.forget();
        }
    }

    /// The last lines, for a person.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for finding in &self.findings.0 {
            let shortest = &finding.shortest;
            let _ = writeln!(text, "INVALID  {}", finding.title());
            let _ = writeln!(text, "  {}", finding.sentence());
            let seconds = shortest.totals.duration_ns as f64 / 1e9;
            let _ = writeln!(
                text,
                "  found after {:.0} s, in {}; the shortest took {seconds:.1} s",
                finding.after.as_secs_f64(),
                count(finding.runs(), "run")
            );
            if let Some(run) = &shortest.run {
                let _ = writeln!(text, "report   {}#anomaly-1", run.report_path().display());
                let _ = writeln!(text, "again    {}", shortest.again());
                let name = summary::name(run.dir());
                let _ = writeln!(text, "often?   squall rerun {name}\nsmaller? squall shrink {name}");
            }
        }
        for (command, why) in &self.trouble {
            let _ = writeln!(text, "error    a run without a verdict: {why}\n  {command}");
        }
        if let Some(why) = self.unknown.last() {
            let _ =
                writeln!(text, "warning  {} undecided; the last: {why}", count(self.unknown.len(), "run"));
        }
        if self.runs == 0 {
            text += "warning  no run came to its end: give the hunt more time with --for\n";
        }
        let word = if self.findings.is_empty() { "nothing found in " } else { "" };
        let _ = writeln!(
            text,
            "{word}{}: {}, {} took effect",
            count(self.runs, "run"),
            count(self.ops, "operation"),
            count(self.faults, "fault")
        );
        text
    }

    /// The same, for a program.
    pub(crate) fn document(&self) -> Value {
        let finding = |finding: &Finding| {
            json!({
                "workload": finding.shortest.spec.workload,
                "checker": finding.judge,
                "kinds": finding.kinds,
                "sentence": finding.sentence(),
                "after_s": finding.after.as_secs_f64(),
                "runs": finding.runs(),
                "run": finding.shortest.run.as_ref().map(|run| run.id()),
                "report": finding.shortest.run.as_ref().map(|run| run.report_path()),
                "again": finding.shortest.again(),
            })
        };
        json!({
            "runs": self.runs,
            "unknown": self.unknown.len(),
            "ops": self.ops,
            "faults": self.faults,
            "behaviour": self.behaviour.len(),
            "findings": self.findings.0.iter().map(finding).collect::<Vec<_>>(),
            "trouble": self.trouble.iter().map(|(again, why)| json!({"again": again, "why": why})).collect::<Vec<_>>(),
        })
    }
}

/// The shell command that runs a test.
fn command(spec: &TestSpec) -> String {
    format!(
        "squall test {}",
        spec.redacted(|_| false).flags().iter().map(|word| shell_quoted(word)).collect::<Vec<_>>().join(" ")
    )
}
