//! `squall check --profile`: which consistency models a history satisfies, and the anomalies that refute the others.

use std::fmt::Write as _;

use serde_json::json;
use squall_checkers::history::FileFormat;
use squall_checkers::{Profile, Valid, Value, Verdict};

use super::{Judged, describe_history};

/// A line for the strongest models that hold, and one for each model.
pub(super) fn text(judged: &Judged) -> String {
    let Some(profile) = &judged.profile else { return format!("{}\n", judged.verdict()) };
    let mut said = format!("PROFILE  {}: {}\n", judged.data.id, judged.verdict().summary.as_str());
    let mut last = String::new();
    for (word, model, why) in rows(judged, profile) {
        let shown = if word != "holds" && why == last { "for the same reason" } else { &why };
        let _ = writeln!(said, "  {word:<9} {model:<33} {shown}");
        last = why;
    }
    if let Some(format) = judged.format {
        let _ = writeln!(
            said,
            "format   {format}, {}",
            describe_history(&judged.data.history, judged.of_transactions)
        );
    }
    said
}

/// The profile as JSON.
pub(super) fn document(judged: &Judged, profile: &Profile) -> Value {
    let models: Vec<Value> = profile
        .levels
        .iter()
        .zip(rows(judged, profile))
        .map(|(level, (word, model, why))| {
            json!({
                "model": model, "word": word, "why": why, "follows_from": level.follows_from,
                "verdict": level.verdict.clone().without_meanings()
            })
        })
        .collect();
    json!({
        "id": judged.data.id,
        "word": "PROFILE",
        "format": judged.format.map(FileFormat::name),
        "strongest": profile.strongest,
        "models": models,
    })
}

/// For each model: the result, the model's name and the reason. For a refuted model the reason describes the anomaly.
fn rows<'a>(judged: &Judged, profile: &'a Profile) -> Vec<(&'static str, &'a str, String)> {
    // For a stored run, the descriptions name the nodes.
    let parts = judged.data.verdict_with_nodes().map(|verdict| verdict.parts).unwrap_or_default();
    let row = |(level, part): (&'a squall_checkers::profile::Level, Verdict)| {
        let word = match part.valid {
            Valid::True => "holds",
            Valid::False => "refuted",
            Valid::Unknown => "undecided",
        };
        let sentence = part.all_anomalies().first().map(|anomaly| anomaly.sentence.clone());
        let why = match (part.valid, level.follows_from) {
            (Valid::False, Some(weaker)) => format!("as {weaker} is"),
            _ => sentence.or(part.reason).unwrap_or(part.summary).to_string(),
        };
        (word, level.model, why)
    };
    profile.levels.iter().zip(parts).map(row).collect()
}
