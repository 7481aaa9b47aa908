//! The user's own rules in a report: the facts of a broken rule.

pub(crate) mod table;

use maud::{Markup, html};
use squall_history::Evaluation;
use squall_history::text::printable;

use super::units;

/// A user's text on one line, at its full length.
pub fn one_line(text: &str) -> String {
    squall_history::text::one_line(text, usize::MAX)
}

/// The details of an evaluation, with their line breaks. JSON is indented.
pub(super) fn details(evaluation: &Evaluation) -> String {
    let text = evaluation.details_text();
    let is_plain = text.is_empty() || evaluation.details.is_string();
    printable(&if is_plain { text } else { format!("{:#}", evaluation.details) }).into_owned()
}

/// The facts of a broken rule, for its card.
pub(super) fn facts(evaluation: &Evaluation) -> Markup {
    let Evaluation { rule, node, time_ns, .. } = evaluation;
    let details = details(evaluation);
    html! {
        dl.stats {
            div { dt { "kind" } dd { (rule.kind.name()) } }
            div { dt { "time" } dd { (units::moment(*time_ns)) } }
            @if let Some(node) = node { div { dt { "node" } dd { (one_line(node)) } } }
            @if let Some(source) = &rule.source { div { dt { "source" } dd { code { (one_line(source)) } } } }
        }
        @if !evaluation.assertion.is_empty() { p.assertion { code { (one_line(&evaluation.assertion)) } } }
        @if !details.is_empty() { pre.details tabindex="0" { (details) } }
    }
}
