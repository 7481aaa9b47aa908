//! The sections below the timeline: logs, checkers, faults, files.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use serde::Deserialize as _;
use squall_history::node_names::{FEW, order, ranges};
use squall_history::text::{count, shortened};
use squall_history::{Fault, Phase, Verdict};

use super::html::prose;
use super::rules::one_line;
use super::{percent_encoded, units};
use crate::store::evidence::logs::Logs;
use crate::{Evidence, RunData, RunFile, RunStatus};

/// The maximum number of faults in the table. The rest are only in the journal.
const FAULTS: usize = 500;
/// The maximum number of sides of a partition that are listed.
const SIDES: usize = 4;

/// The controls of the log viewer, which `logs.js` fills.
pub(crate) fn logs(logs: &Logs, nodes: &[String]) -> Markup {
    html! {
        @if !logs.lines.is_empty() {
            section.card #logs {
                h2 { "Logs" }
                p.quiet {
                    "Each line has the time at which it arrived, on the clock of the history."
                    @if logs.omitted > 0 {
                        " " (count(logs.omitted, "line")) " of long logs are only in the files, and in "
                        code { "squall logs" } "."
                    }
                }
                div.tools {
                    div.group.filters {
                        label {
                            span { "node" }
                            select #log-node {
                                option value="" { "all" }
                                @for (index, node) in nodes.iter().enumerate() { option value=(index) { (node) } }
                            }
                        }
                        label {
                            span { "level" }
                            select #log-level {
                                option value="0" { "all" }
                                option value="1" { "warnings and errors" }
                                option value="2" { "errors" }
                            }
                        }
                        label.grow { span { "search" } input #log-text type="search" autocomplete="off"; }
                    }
                }
                div.told {
                    p #log-count role="status" {}
                    button.link #log-earlier type="button" { "earlier" }
                    button.link #log-later type="button" { "later" }
                }
                ul.lines #log-list tabindex="0" aria-label="Log lines" {}
            }
        }
    }
}

pub(crate) fn checkers(verdict: Option<&Verdict>) -> Markup {
    html! {
        @if let Some(verdict) = verdict {
            section.card #checkers {
                h2 { "Checkers" }
                div.scroll tabindex="0" {
                    table.checkers {
                        thead { tr { th { "checker" } th { "verdict" } th { "found" } } }
                        tbody { (checker(verdict, 0)) }
                    }
                }
            }
        }
    }
}

/// The row of a checker, then those of its parts.
fn checker(verdict: &Verdict, depth: usize) -> Markup {
    let status = RunStatus::from(verdict.valid);
    let indent = 0.75 + 1.25 * depth.min(12) as f64;
    let figures = verdict.figures();
    html! {
        tr {
            th scope="row" style=(format!("padding-left:{indent}em")) { (one_line(&verdict.checker)) }
            td { span class=(format!("word {status}")) { (status) } }
            td {
                (prose(&verdict.summary))
                @if let Some(reason) = verdict.reason.as_deref().filter(|reason| *reason != verdict.summary.as_str()) {
                    p.quiet { (prose(reason)) }
                }
                @if !figures.is_empty() {
                    dl.stats {
                        @for (name, value) in &figures {
                            @let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                            div { dt { (name.replace(['_', '-'], " ")) } dd { (shortened(&value, 400)) } }
                        }
                    }
                }
            }
        }
        @for part in &verdict.parts { (checker(part, depth + 1)) }
    }
}

pub(crate) fn faults(data: &RunData, bands: &[Fault]) -> Markup {
    html! {
        @if !bands.is_empty() {
            section.card #faults {
                h2 { "Faults and their receipts" }
                div.scroll.tall tabindex="0" {
                    table {
                        thead {
                            tr {
                                th.n { "from" } th.n { "lasted" } th { "fault" } th { "where" } th { "receipt" }
                            }
                        }
                        tbody { @for band in bands.iter().take(FAULTS) { (fault(data, band)) } }
                    }
                }
                @if bands.len() > FAULTS {
                    p.quiet { "and " (bands.len() - FAULTS) " more, in faults.jsonl" }
                }
            }
        }
    }
}

fn fault(data: &RunData, band: &Fault) -> Markup {
    let (class, word) = match (band.failed, band.confirmed) {
        (true, _) => ("invalid", "not injected"),
        (false, true) => ("valid", "confirmed"),
        (false, false) => ("unknown", "unconfirmed"),
    };
    html! {
        tr data-fault=(band.fault) {
            td.n {
                button.link type="button" data-from=(band.start_ns) data-to=(band.end_ns) {
                    (units::moment(band.start_ns))
                }
            }
            td.n {
                (units::span(band.end_ns - band.start_ns))
                @if !band.healed && !band.failed { ", never healed" }
            }
            td { i.swatch {} (band.fault) }
            td { (band.what) (all_nodes(data, band)) }
            td { span.word.(class) { (word) } " " (band.receipts.join("; ")) }
        }
    }
}

/// A collapsed list of all nodes of a fault that affects too many to name in its description. For a partition, it lists
/// the senders that each side cannot hear.
fn all_nodes(data: &RunData, band: &Fault) -> Markup {
    if band.nodes.len() <= FEW {
        return html! {};
    }
    let intent = data.faults.iter().find(|event| event.id == band.id && event.phase == Phase::Intent);
    let grudge =
        intent.and_then(|intent| BTreeMap::<&str, BTreeSet<&str>>::deserialize(&intent.args["grudge"]).ok());
    let mut sides: BTreeMap<BTreeSet<&str>, Vec<&str>> = BTreeMap::new();
    for (receiver, senders) in grudge.into_iter().flatten().filter(|(_, senders)| !senders.is_empty()) {
        sides.entry(senders).or_default().push(receiver);
    }
    let mut sides: Vec<_> =
        sides.into_iter().map(|(senders, side)| (side, Vec::from_iter(senders))).collect();
    sides.sort_by_key(|(side, _)| (side.len(), order(side[0])));
    html! {
        details.nodes {
            summary { (count(band.nodes.len(), "node")) }
            @if sides.is_empty() { p { (ranges(&band.nodes).join(", ")) } }
            @for (side, senders) in sides.iter().take(SIDES) {
                p { b { (ranges(side).join(", ")) } " cannot hear " (ranges(senders).join(", ")) }
            }
            @if sides.len() > SIDES { p.quiet { "and " (sides.len() - SIDES) " more, in faults.jsonl" } }
        }
    }
}

pub(crate) fn files(data: &RunData, evidence: &Evidence) -> Markup {
    let about = |path: &str| match path {
        "run.toml" => "how it was started, ",
        "history.jsonl.zst" => "every operation, ",
        "faults.jsonl" => "the fault journal, ",
        "verdict.json" => "the verdict, ",
        "squall.log" => "what the controller did, ",
        "evidence.json" => "the reads after healing, ",
        "traffic.json" => "packets per link, ",
        "steps.log.zst" => "everything that was scheduled, ",
        "packets.pcapng" => "for Wireshark, ",
        _ if path.ends_with("/core") => "a core dump, ",
        _ => "",
    };
    let list = |files: &[&RunFile]| {
        html! {
            ul.files {
                @for file in files {
                    li {
                        a href=(percent_encoded(&file.path)) { (file.path) } " "
                        span { (about(&file.path)) (units::bytes(file.bytes)) }
                    }
                }
            }
        }
    };
    let nodes = data.config.nodes.len();
    let kept_data = data.config.nodes.iter().filter_map(|node| evidence.data.get_key_value(node));
    let (folded, shown): (Vec<_>, Vec<_>) =
        data.files.iter().partition(|file| nodes > FEW && file.path.starts_with("nodes/"));
    html! {
        @if !data.files.is_empty() {
            section.card #files {
                h2 { "Files of this run" }
                (list(&shown))
                @if !folded.is_empty() {
                    details { summary { "The logs of " (count(nodes, "node")) } (list(&folded)) }
                }
                @if !evidence.data.is_empty() {
                    details #data open[nodes <= FEW] {
                        summary { "The data of " (count(evidence.data.len(), "node")) " at the end of the run" }
                        ul.files {
                            @for (node, kept) in kept_data {
                                li {
                                    code { "nodes/" (node) "/data/" } " "
                                    span {
                                        (count(kept.files, "file")) ", " (units::bytes(kept.bytes))
                                        @if let Some(unchanged @ 1..) = kept.unchanged {
                                            "; without " (count(unchanged, "unchanged file")) " from mounts and images"
                                        }
                                        @if !kept.left_out.is_empty() {
                                            "; left out: " (shortened(&kept.left_out.join(", "), 200))
                                        }
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}
