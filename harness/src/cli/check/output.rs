//! Formats the verdicts of `squall check` as text or as JSON.

use std::fmt::Write as _;

use anyhow::Result;
use serde_json::json;
use squall_checkers::Value;
use squall_checkers::history::text::printable;

use super::{Judged, describe_history, profile, table};
use crate::outcome::{CheckDetails, TestOutcome};
use crate::output::summary::text;

/// The verdicts as text.
pub(super) fn texts(names: &[String], judged: &[Result<Judged>]) -> Result<String> {
    if judged.iter().flatten().any(|judged| judged.profile.is_some()) {
        return Ok(judged.iter().flatten().map(profile::text).collect::<Vec<_>>().join("\n"));
    }
    match judged {
        [Ok(judged)] => text_of(judged),
        [Err(_)] => Ok(String::new()),
        _ => Ok(table::table(names, judged)),
    }
}

/// The verdict on one history, and a line for each checker.
fn text_of(judged: &Judged) -> Result<String> {
    let mut said = text(&judged.data, judged.report.clone())?;
    if let Some(format) = judged.format {
        writeln!(
            said,
            "format   {format}, {}",
            describe_history(&judged.data.history, judged.of_transactions)
        )?;
    }
    if let skipped @ [_, ..] = judged.data.history.skipped_fields() {
        let names = printable(&skipped.join(", ")).into_owned();
        writeln!(said, "skipped  {names}; to read such a field: --field key=NAME, or value=NAME and so on")?;
    }
    if let Some(why) = &judged.why {
        writeln!(said, "checker  {why}")?;
    }
    for part in &judged.verdict().parts {
        writeln!(
            said,
            "  {:<8} {:<24} {}",
            part.valid.word().to_lowercase(),
            part.checker,
            part.summary.as_str()
        )?;
    }
    Ok(said)
}

/// The verdicts as JSON: a document, or a list of them. A history that could not be judged has its error instead.
pub(super) fn documents(names: &[String], judged: &[Result<Judged>]) -> Result<String> {
    let mut documents = Vec::new();
    for (name, judged) in names.iter().zip(judged) {
        documents.push(match judged {
            Ok(judged) => document_of(judged)?,
            Err(error) => json!({ "id": name, "word": "ERROR", "error": format!("{error:#}") }),
        });
    }
    let said = if documents.len() == 1 { documents.remove(0) } else { Value::from(documents) };
    Ok(serde_json::to_string_pretty(&said)? + "\n")
}

fn document_of(judged: &Judged) -> Result<Value> {
    if let Some(profile) = &judged.profile {
        return Ok(profile::document(judged, profile));
    }
    let format = judged.format.map(|format| format.name().to_owned());
    let checkers = judged.checkers().into_iter().map(String::from).collect();
    let check =
        Some(CheckDetails { format, checkers, skipped: judged.data.history.skipped_fields().to_vec() });
    Ok(serde_json::to_value(TestOutcome { check, ..TestOutcome::of(&judged.data, judged.report.clone())? })?)
}
