//! The job summary of a hunt.

use std::fmt::Write as _;

use squall_checkers::history::text::{markdown, printable};
use squall_results::hunt::{FindingView, HuntRule, Outcome, Seen, Status};
use squall_results::standings;

use super::{ERRORS_MAX, HuntView, Outputs, rule_result, totals, undecided};

/// The most rules that are listed.
const RULES_MAX: usize = 200;

pub(super) fn summary(view: &HuntView<'_>, outputs: &Outputs<'_>) -> String {
    let HuntView { hunt, findings, assessment, headline, warnings, .. } = view;
    let target = markdown(hunt.header.name());
    let shard = hunt.header.shard.as_ref().map(|shard| format!(", shard {shard}")).unwrap_or_default();
    let mut text = format!("## Hunt in {target}{shard}: {headline} ({})\n\n", assessment.conclusion);
    let reach = assessment.reach();
    if !reach.is_empty() {
        let _ = writeln!(text, "- {reach}");
    }
    let _ = writeln!(text, "- {}", totals(hunt));
    for sentence in undecided(hunt).into_iter().chain(hunt.stopped()) {
        let _ = writeln!(text, "- {}", markdown(&sentence));
    }
    for doubt in assessment.doubt_lines() {
        let _ = writeln!(text, "- **doubt** {}", markdown(&doubt));
    }
    text.push('\n');
    text += &table(findings);
    for finding in findings.iter().filter(|finding| finding.status == Status::New) {
        if let Some(seen) = &finding.seen {
            text += &section(finding, seen, outputs);
        }
    }
    text += &rules(&view.rules);
    let errors = hunt.runs_with(Outcome::Error).take(ERRORS_MAX);
    let mut troubles = Vec::from_iter(errors.map(|run| format!("a run without a verdict: {}", run.reason)));
    troubles.extend_from_slice(warnings);
    text += &list("Warnings", &troubles);
    text += &list("Coverage", &hunt.header.coverage.gaps());
    text
}

fn table(findings: &[FindingView<'_>]) -> String {
    if findings.is_empty() {
        return String::new();
    }
    let mut text = "| | finding | id | runs | reason |\n|---|---|---|---|---|\n".to_owned();
    for FindingView { id, title, status, reason, runs, .. } in findings {
        let mark = if *status == Status::New { "**NEW**".to_owned() } else { status.to_string() };
        let reason = markdown(reason.unwrap_or_default());
        let _ = writeln!(text, "| {mark} | {} | `{id}` | {} | {reason} |", markdown(title), runs.len());
    }
    text + "\n"
}

fn section(finding: &FindingView<'_>, seen: &Seen<'_>, outputs: &Outputs<'_>) -> String {
    let run = seen.example.run;
    let mut text = format!("### {}\n\n{}\n\n", markdown(&finding.title), markdown(&seen.sentence));
    if let Some(experiments) = seen.experiments() {
        let _ = writeln!(text, "Experiments: {}.\n", markdown(&experiments));
    }
    let _ = writeln!(text, "Run {}. To repeat it, or to accept it as known:\n", markdown(&run.id));
    for command in [&run.again, &outputs.accept(finding)] {
        let _ = writeln!(text, "    {}", printable(&command.replace('\n', " ")));
    }
    text + "\n"
}

fn rules(rules: &[&HuntRule]) -> String {
    if rules.is_empty() {
        return String::new();
    }
    let all = standings(rules.iter().map(|rule| &rule.totals));
    let mut text = format!("### Rules: {all}\n\n| result | rule | kind |\n|---|---|---|\n");
    for rule in rules.iter().take(RULES_MAX) {
        let gap = if rule.totals.is_gap() { "**gap**: " } else { "" };
        let name = markdown(&rule.totals.rule.name);
        let _ = writeln!(text, "| {gap}{} | {name} | {} |", rule_result(rule), rule.totals.rule.kind.name());
    }
    text + "\n"
}

fn list(heading: &str, lines: &[String]) -> String {
    if lines.is_empty() {
        return String::new();
    }
    let items = String::from_iter(lines.iter().map(|line| format!("- {}\n", markdown(line))));
    format!("### {heading}\n\n{items}\n")
}
