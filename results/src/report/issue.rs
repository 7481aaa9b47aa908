//! A bug report in Markdown, for the maintainers of the system under test.

use std::fmt::Write as _;

use anyhow::{Context as _, Result};
use squall_history::text::{count, markdown, printable, shortened};
use squall_history::{faults, node_names};

use super::anomaly::{self, Found};
use super::context::sequence::Sequence;
use super::context::{Context, Window, changes, mentions, moment};
use super::html::capitalized;
use super::ops::Ops;
use super::words::Words;
use super::{header, rules, sketch, units};
use crate::{PointHit, Reruns, Run, RunData, Timestamp};

/// The maximum number of operations, and of faults, that are listed.
const ROWS: usize = 20;

/// The maximum number of start-up lines that are quoted because they mention a version.
const VERSION_LINES: usize = 3;
const CHARS: usize = 300;

impl Run {
    /// Formats a bug report on the worst anomaly of this run. `data` is the run's loaded data.
    ///
    /// # Errors
    /// The run has no anomaly.
    pub fn issue(&self, data: &RunData) -> Result<String> {
        let ops = Ops::of(&data.history);
        let verdict = data.verdict_with_nodes();
        let bands = faults(&data.faults, ops.end_ns);
        let found = verdict.as_ref().map(|verdict| anomaly::find(verdict, data, &ops, &bands));
        let found = found.unwrap_or_default();
        let worst = found.first().with_context(|| format!("{} has no anomaly to report", data.id))?;
        let context = Context::of(Some(self), data, Some(worst));
        let ((headline, _), [rest, calls]) = (worst.headline(), worst.lead());
        let mut text = format!(
            "# {}: {}\n\n",
            markdown(&data.config.tested().project.unwrap_or(data.config.target.clone())),
            markdown(&headline)
        );
        if !rest.is_empty() || !calls.is_empty() {
            writeln!(text, "{}{}.\n", markdown(&rest), with_code(&calls))?;
        }
        if let Some(after) = context.evidence.after_healing_of(worst.anomaly) {
            let sentence = markdown(&capitalized(&after.sentence));
            writeln!(text, "After all faults were healed, every node was read again. {sentence}.\n")?;
        }
        let model =
            data.config.origin().model.map(|model| format!(", against the model {}", markdown(&model)));
        let (kind, workload) = (markdown(&worst.anomaly.kind), markdown(&data.config.workload));
        writeln!(
            text,
            "The anomaly is {kind}. The workload {workload} found it{}.",
            model.unwrap_or_default()
        )?;
        writeln!(text, "The run had {}.", markdown(&header::coverage(data, &bands, false)))?;
        write_versions(&mut text, data, &context)?;
        write_witness(&mut text, data, worst)?;
        let until_ns = worst.extent().map_or(u64::MAX, |(_, end_ns)| end_ns);
        let before: Vec<_> =
            bands.iter().filter(|fault| !fault.failed && fault.start_ns <= until_ns).collect();
        writeln!(text, "\n## Faults before it\n")?;
        match before.len() {
            0 => writeln!(text, "None.")?,
            all if all > ROWS => writeln!(text, "The last {ROWS} of {all}:\n")?,
            _ => {}
        }
        for fault in &before[before.len().saturating_sub(ROWS)..] {
            let [from, to] = [fault.start_ns, fault.end_ns].map(units::moment);
            let what = markdown(&format!("{} {} (receipt: {})", fault.fault, fault.what, fault.evidence()));
            writeln!(text, "- {from} to {to}: {what}")?;
        }
        if let Some(hit) = PointHit::before(worst.anomaly, data).iter().find(|hit| hit.remote.is_none()) {
            writeln!(
                text,
                "\nCrash point: {}\n\n{}",
                markdown(&hit.to_string()),
                fenced("text", &hit.stack)
            )?;
        }
        let changes = changes::before(&data.faults, until_ns.min(i64::MAX as u64) as i64);
        if !changes.is_empty() {
            let line = |it: &changes::Change<'_>| {
                format!("{} {} {} {}", moment(it.time_ns), it.node, it.file, it.what)
            };
            let lines: Vec<String> = changes.iter().take(changes::SHOWN).map(line).collect();
            writeln!(
                text,
                "\nThe faults changed these files, the latest first:\n\n{}",
                fenced("text", &lines)
            )?;
        }
        write_calls(&mut text, worst, &context)?;
        write_logs(&mut text, data, worst, &context)?;
        write_reproduction(&mut text, self, data, context.evidence.reruns)?;
        Ok(text)
    }
}

fn write_versions(text: &mut String, data: &RunData, context: &Context<'_>) -> std::fmt::Result {
    let config = &data.config;
    writeln!(text, "\n## Versions and set-up\n")?;
    let options = config
        .target_options
        .iter()
        .map(|(name, value)| format!(", {name}={}", value.as_str().unwrap_or_default()));
    writeln!(text, "- System: {}", markdown(&(config.target.clone() + &String::from_iter(options))))?;
    if let Some(version) = config.server_version() {
        writeln!(text, "- Version of the system: {}", markdown(version))?;
    }
    for (label, fact) in config.tested().facts().iter().filter(|(_, fact)| !fact.is_empty()) {
        writeln!(text, "- {label}: {}", markdown(fact))?;
    }
    let nodes = node_names::brief(&config.nodes, ", ");
    writeln!(text, "- Nodes: {}, with {}", markdown(&nodes), count(config.concurrency, "client"))?;
    let machine = Some(&context.evidence.machine).filter(|machine| !machine.is_empty());
    let machine = machine.map(|machine| format!(" on {}", markdown(machine)));
    writeln!(text, "- Tester: squall {}{}", markdown(&config.version), machine.unwrap_or_default())?;
    if let Some(zero_ns) = config.zero_unix_ns() {
        writeln!(text, "- Times count from {}", Timestamp::from_unix_ms(zero_ns / 1_000_000))?;
    }
    let at_start = context.logs.lines.iter().filter(|line| line.time_ns < 0 && line.node == 0);
    let versions = at_start.filter(|line| mentions_version(&line.text)).take(VERSION_LINES);
    match &Vec::from_iter(versions.map(|line| shortened(&line.text, CHARS)))[..] {
        [] if config.server_version().is_some() => Ok(()),
        [] => writeln!(text, "- Version of the system: not in its log; add it here"),
        lines => writeln!(text, "\nAt start-up the system logged:\n\n{}", fenced("text", lines)),
    }
}

fn mentions_version(line: &str) -> bool {
    let line = line.to_lowercase();
    line.contains("version") || line.contains("starting postgresql")
}

fn write_witness(text: &mut String, data: &RunData, found: &Found<'_>) -> std::fmt::Result {
    if let Some(crash) = &found.crash {
        return writeln!(text, "\n## The crash\n\n{}", fenced("text", &crash.quoted()));
    }
    let (history, digits) = (&data.history, sketch::digits(&data.history, &found.rows));
    let words = Words::of(history, found, history.is_keyed());
    if let Some(details) = found.rule.as_ref().map(rules::details).filter(|details| !details.is_empty()) {
        writeln!(text, "\n## The details of the rule\n\n{}", fenced("text", &[details]))?;
    }
    if found.rows.iter().any(|row| row.client) {
        let what = if found.rule.is_some() { "mention its values" } else { "show it" };
        writeln!(text, "\n## The operations that {what}\n")?;
        writeln!(text, "| process | node | operation | outcome | from | to |\n|---|---|---|---|---|---|")?;
    }
    for row in found.rows.iter().filter(|row| row.client).take(ROWS) {
        let process = history.get(row.first as usize).process();
        let node = markdown(data.config.node_of(process).unwrap_or("-"));
        let [from, to] = [row.start_ns, row.end_ns].map(|ns| units::moment_to(ns, digits));
        let (operation, outcome) =
            (markdown(&shortened(&words.line(row), CHARS)), sketch::class(row.outcome));
        writeln!(text, "| {process} | {node} | {operation} | {outcome} | {from} | {to} |")?;
    }
    if found.rows.len() > ROWS {
        writeln!(text, "\nThe witness has {} more.", found.rows.len() - ROWS)?;
    }
    for (nth, step) in (1..).zip(found.reasons()) {
        writeln!(text, "{}{nth}. {}", if nth == 1 { "\n" } else { "" }, markdown(step))?;
    }
    Ok(())
}

fn write_calls(text: &mut String, found: &Found<'_>, context: &Context<'_>) -> std::fmt::Result {
    let lines = found.calls.lines(ROWS);
    if !lines.is_empty() {
        writeln!(text, "\n## The faults at calls\n\nThis run does not show which is the cause.\n")?;
        lines.iter().try_for_each(|line| writeln!(text, "- {}", with_code(line)))?;
    }
    match found.calls.cause.as_ref().and_then(|fault| Sequence::around(fault, &context.points.calls)) {
        Some(calls) => {
            writeln!(text, "\n## The calls around the fault\n\n{}", fenced("text", &calls.lines()))
        }
        None => Ok(()),
    }
}

/// Escapes a line for Markdown, except for its code spans.
fn with_code(line: &str) -> String {
    let parts = Vec::from_iter(line.split('`'));
    let part = |(nth, part): (usize, &&str)| match nth % 2 {
        1 if nth + 1 < parts.len() => format!(" `{part}` "),
        _ => markdown(part),
    };
    parts.iter().enumerate().map(part).collect()
}

fn write_logs(
    text: &mut String,
    data: &RunData,
    found: &Found<'_>,
    context: &Context<'_>,
) -> std::fmt::Result {
    let Some(window) = Window::of(data, found, &context.roles) else { return Ok(()) };
    let mentioned = found.rule.iter().flat_map(|evaluation| mentions::lines(evaluation, &context.logs));
    let mentioned = Vec::from_iter(mentioned.map(|line| mentions::text(line, &data.config.nodes)));
    if !mentioned.is_empty() {
        writeln!(text, "\n## The log lines that mention its values\n\n{}", fenced("text", &mentioned))?;
    }
    let mut clues = context.clues(&window);
    clues.sort_by_key(|clue| clue.position);
    let lines = clues
        .iter()
        .map(|it| format!("{} {} {}", moment(it.line.time_ns), data.config.nodes[it.line.node], it.text()));
    match &Vec::from_iter(lines)[..] {
        [] => Ok(()),
        lines => writeln!(text, "\n## The rarest log lines around it\n\n{}", fenced("text", lines)),
    }
}

fn write_reproduction(
    text: &mut String,
    run: &Run,
    data: &RunData,
    reruns: Option<Reruns>,
) -> std::fmt::Result {
    writeln!(text, "\n## How to reproduce it\n")?;
    let in_folder = data.config.again_in_folder();
    if in_folder.is_some() {
        writeln!(text, "In the attached folder of the run, which holds the files that the command names:\n")?;
    }
    writeln!(text, "{}\n", fenced("sh", &[in_folder.unwrap_or_else(|| data.config.again())]))?;
    if let Some(missing) = data.config.missing_inputs() {
        writeln!(text, "{missing}\n")?;
    }
    match reruns {
        Some(Reruns { runs, invalid }) => {
            writeln!(text, "With new seeds, {invalid} of {} showed a violation again.", count(runs, "run"))?;
        }
        None => writeln!(text, "How often this run reproduces was not measured: use `squall rerun`.")?,
    }
    let id = markdown(run.id());
    writeln!(text, "`squall export RUN --to zip` packs the run {id} with its history, logs and data.")
}

/// A Markdown code block whose fence is longer than any run of backquotes in `lines`, so that no line can close it.
fn fenced(language: &str, lines: &[String]) -> String {
    let body = printable(&lines.join("\n")).into_owned();
    let longest = body.split(|c| c != '`').map(str::len).max().unwrap_or_default();
    let fence = "`".repeat(longest.max(2) + 1);
    format!("{fence}{language}\n{body}\n{fence}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_line_cannot_end_its_code_block() {
        assert_eq!(fenced("text", &["a".into(), "```".into()]), "````text\na\n```\n````");
    }
}
