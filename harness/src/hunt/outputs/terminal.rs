//! The last lines that a hunt prints.

use std::fmt::Write as _;

use squall_checkers::history::text::{count, printable, thousands};
use squall_results::hunt::{Conclusion, FindingView, Outcome, Seen, Status};
use squall_results::{Run, one_line, standings};

use super::{ERRORS_MAX, HuntView, Outputs, rule_result, totals, undecided};
use crate::output::summary;

/// The most rules that are listed.
const RULES_MAX: usize = 20;

/// The most functions that are shown for a crash point.
const FRAMES_MAX: usize = 4;

pub(super) fn text(view: &HuntView<'_>, outputs: &Outputs<'_>) -> String {
    let hunt = view.hunt;
    let mut text = String::new();
    for finding in &view.findings {
        let name = format!("{} [{}]", finding.title, finding.id);
        text += &match (&finding.seen, finding.reason) {
            (None, reason) => {
                let origin = if reason.is_some() { "known" } else { "in the previous hunt" };
                let now = match finding.status {
                    Status::Gone => "not seen now",
                    _ => "too few runs had its faults and its rule",
                };
                format!("{:<9}{name}: {origin}, and {now}\n", finding.status)
            }
            (Some(_), Some(reason)) => format!("known    {name}, in {}: {reason}\n", finding.counted),
            (Some(seen), None) => {
                format!("INVALID  {name}\n{}{}", details(finding, seen), next_steps(finding, seen, outputs))
            }
        };
    }
    for run in hunt.runs_with(Outcome::Error).take(ERRORS_MAX) {
        let _ = writeln!(text, "error    a run without a verdict: {}\n  {}", run.reason, run.again);
    }
    for what in hunt.avoided() {
        let _ = writeln!(text, "avoided  {}", printable(&what));
    }
    text += &rules(view);
    for warning in &view.warnings {
        let _ = writeln!(text, "warning  {warning}");
    }
    if let Some(sentence) = undecided(hunt) {
        let _ = writeln!(text, "unknown  {sentence}");
    }
    if let Some(sentence) = hunt.stopped().filter(|_| view.assessment.conclusion != Conclusion::Invalid) {
        let _ = writeln!(text, "stopped  {sentence}");
    }
    if let Some(calibration) = &hunt.header.calibration {
        let _ = writeln!(text, "system   {calibration}");
    }
    if !hunt.runs.is_empty() {
        for (nth, gap) in hunt.header.coverage.gaps().iter().enumerate() {
            let _ = writeln!(text, "{:<9}{gap}", if nth == 0 { "coverage" } else { "" });
        }
    }
    let _ = writeln!(text, "total    {}", totals(hunt));
    let _ = writeln!(text, "hunt     {}", hunt.page_path().display());
    for doubt in view.assessment.doubt_lines() {
        let _ = writeln!(text, "doubt    {doubt}");
    }
    if view.assessment.conclusion == Conclusion::Inconclusive && !view.assessment.is_success() {
        text += "next     hunt without --for until it can conclude, or give --accept inconclusive for a short test\n";
    }
    let _ = writeln!(text, "{}", view.assessment.line(&found(&view.findings)));
    text
}

/// The lines that describe a new finding.
fn details(finding: &FindingView<'_>, seen: &Seen<'_>) -> String {
    let mut text = format!("  {}\n", seen.sentence);
    for line in seen.calls.lines(summary::CALLS_MAX) {
        let _ = writeln!(text, "    {line}");
    }
    for fault in seen.other_causes.iter().take(summary::CALLS_MAX) {
        let _ = writeln!(text, "  also after {fault}");
    }
    for variant in &finding.variants {
        let _ = writeln!(text, "  also {}", variant.title);
    }
    if let Some(sentence) = &seen.example.cause.lost_data {
        let _ = writeln!(text, "  {}", printable(sentence));
    }
    if let Some(point) = &seen.example.cause.point {
        let callers = point.stack.iter().take(FRAMES_MAX).map(|function| format!(" < {function}"));
        let _ =
            writeln!(text, "  crash point on {}: {}{}", point.node, point.key, String::from_iter(callers));
    }
    let _ = writeln!(
        text,
        "  found after {:.0} s; seen in {} of {}; the shortest took {:.1} s",
        seen.after_s,
        finding.counted,
        seen.workloads.join(", "),
        seen.shortest_s
    );
    if let Some(experiments) = seen.experiments() {
        let _ = writeln!(text, "cause    {}", printable(&experiments));
    }
    text
}

/// The report of a new finding, and the commands that work on it.
fn next_steps(finding: &FindingView<'_>, seen: &Seen<'_>, outputs: &Outputs<'_>) -> String {
    let example = &seen.example;
    let mut text = String::new();
    if let Some(run) = &example.kept
        && let Some(report) = example.report()
    {
        // A damaged run must not keep the hunt from naming its findings.
        let determinism = run.config().ok().and_then(|config| config.determinism());
        text.extend(determinism.as_ref().map(summary::steps_line));
        let _ = writeln!(text, "report   {report}");
        let _ = writeln!(text, "again    {}", example.run.again);
        let name = summary::name(run.dir());
        if determinism.is_none_or(|determinism| determinism.repeats != Some(true)) {
            let _ = writeln!(text, "often?   squall rerun {name}");
        }
        let _ = writeln!(text, "smaller? squall shrink {name}");
        let _ = writeln!(text, "keep?    {}", outputs.command("new regression", finding));
    }
    if let Some(ordinary) = &seen.ordinary {
        text += &summary::ordinary_line(ordinary, example.kept.as_ref().map(Run::dir));
    }
    let _ = writeln!(text, "accept?  {}", outputs.accept(finding));
    text
}

fn rules(view: &HuntView<'_>) -> String {
    let HuntView { hunt, rules, .. } = view;
    if rules.is_empty() {
        return String::new();
    }
    let mut text = format!("rules    {}\n", standings(rules.iter().map(|rule| &rule.totals)));
    let shown = &rules[..rules.len().min(RULES_MAX)];
    let width = shown.iter().map(|rule| rule_result(rule).len()).max().unwrap_or(0);
    for rule in shown {
        let kind = rule.totals.rule.kind.name();
        let name = one_line(&rule.totals.rule.name);
        let _ = writeln!(text, "  {:<width$}  {kind:<10}  {name}", rule_result(rule));
    }
    if let Some(more @ 1..) = rules.len().checked_sub(RULES_MAX) {
        let _ = writeln!(text, "  and {} more on the hunt's page", thousands(more));
    }
    if let Some(advice) = hunt.ids_in_rules() {
        let _ = writeln!(text, "names    {advice}");
    }
    if let gaps @ 1.. = hunt.gaps().len() {
        let consequence = match (hunt.fails_on_gaps(), hunt.header.fail_on_gaps) {
            (true, _) => "so the hunt fails",
            (false, true) => "`squall merge` fails unless another shard does",
            (false, false) => "--fail-on-gaps makes such a hunt fail",
        };
        let rules = count(gaps, "rule");
        let _ = writeln!(text, "gaps     the test does not reach the case of {rules}; {consequence}");
    }
    text
}

/// The findings in the few words of the last line.
fn found(findings: &[FindingView<'_>]) -> String {
    match findings.iter().filter(|finding| finding.status == Status::New).count() {
        0 if findings.iter().any(|finding| finding.status == Status::Known) => "nothing new found".to_owned(),
        0 => "nothing found".to_owned(),
        new => count(new, "new finding"),
    }
}
