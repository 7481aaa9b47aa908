//! The report's section on anomalies: one card for each cause, which shows one of its anomalies at a time. The first
//! card is expanded, and the others are collapsed to one line each.

use maud::{Markup, html};
use squall_history::text::{count, shortened, thousands};
use squall_history::{Crash, Fault};

use super::anomaly::{CARDS, Found, by_cause};
use super::blame::When;
use super::context::Context;
use super::html::{capitalized, percent_encoded, prose};
use super::ops::Ops;
use super::words::Words;
use super::{graph, header, rules, sketch, units};
use crate::{PointHit, RunData};

/// The number of causes that are listed before the "N more" toggle.
const LINES: usize = 8;
/// The maximum number of faults, or crash points, that a card lists.
const FAULTS: usize = 6;

/// The place of an anomaly among the others.
#[derive(Clone, Copy)]
struct Place {
    /// Its number in the verdict, from 1.
    nth: usize,
    /// Its priority for logs and diagrams, from 1. The first anomaly of each cause comes before all repeats.
    rank: usize,
    /// The number of anomalies with its cause.
    alike: usize,
}

/// Renders a card for each cause in `found`. `counted` is the total number of anomalies, which may be larger.
pub(crate) fn section(
    data: &RunData,
    ops: &Ops,
    found: &[Found<'_>],
    context: &Context<'_>,
    keyed: bool,
    counted: u64,
) -> Markup {
    if found.is_empty() {
        return html! {};
    }
    let shown = found.len().min(CARDS);
    let mut groups = by_cause(found);
    groups.retain(|group| group[0] < shown);
    let mut ranked = Vec::from_iter(0..shown);
    ranked.sort_by_key(|&at| groups.iter().all(|group| group[0] != at));
    let (first, rest) = groups.split_at(groups.len().min(LINES));
    let cause = |group: &[usize]| {
        let (members, others) = group.split_at(group.partition_point(|&at| at < shown));
        let place = |at: usize| Place {
            nth: at + 1,
            rank: 1 + ranked.iter().take_while(|&&other| other != at).count(),
            alike: group.len(),
        };
        html! {
            div.card.cause {
                // A link to an anomaly beyond the limit leads to the card of its cause.
                @for at in others { span id=(format!("anomaly-{}", at + 1)) {} }
                @if members.len() > 1 {
                    nav.alike aria-label="Anomalies of the same kind and fault" {
                        span { (thousands(group.len())) " alike" }
                        @for at in members { a href=(format!("#anomaly-{}", at + 1)) { (at + 1) } }
                    }
                }
                @for &at in members { (card(data, ops, &found[at], context, keyed, place(at))) }
            }
        }
    };
    html! {
        section #anomalies aria-label="Anomalies" {
            h2 {
                (count(counted, "anomaly"))
                @if counted > shown as u64 { " " small { (shown) " of " (thousands(counted)) " shown" } }
            }
            @for group in first { (cause(group)) }
            @if !rest.is_empty() {
                details.rest { summary { (rest.len()) " more" } @for group in rest { (cause(group)) } }
            }
            @for note in header::doubts(data) { p.quiet { (prose(&note)) } }
        }
    }
}

/// One anomaly in the card of its cause. Only one is open at a time. The faults come first, so that a link shows them.
fn card(
    data: &RunData,
    ops: &Ops,
    found: &Found<'_>,
    context: &Context<'_>,
    keyed: bool,
    Place { nth, rank, alike }: Place,
) -> Markup {
    let anomaly = found.anomaly;
    let words = Words::of(&data.history, found, keyed);
    let (first, then) = found.headline();
    let crash = &found.crash;
    // The operations of a broken rule or of a failed node are no proof, so they are neither replayed nor drawn.
    let is_proof = found.rule.is_none() && !crate::anomalies::is_node_failure(&anomaly.kind);
    let graph = graph::draw(&data.config, &data.history, ops, &anomaly.edges, &words);
    html! {
        details.anomaly id=(format!("anomaly-{nth}")) name="anomaly" open[nth == 1] data-anomaly=(nth) {
            summary {
                span.nth { (nth) } " "
                b { (kind(&anomaly.kind)) } " "
                @if alike > 1 { span.tag.times { (count(alike, "time")) } " " }
                @if let Some(key) = &anomaly.key { span.tag { "key " (shortened(&key.to_string(), 40)) } " " }
                @if let Some(broken) = &found.rule { span.tag { (rules::one_line(&broken.rule.name)) } " " }
                span.said.repeats[found.rule.is_some()] {
                    (prose(&first))
                    @if !then.is_empty() { ". " (prose(&then)) }
                }
            }
            div.near {
                // The header names the calls before the first anomaly.
                @if let Some(clause) = found.calls.clause().filter(|_| nth > 1) { p { (prose(&capitalized(&clause))) } }
                // The faults of an imported history are unknown.
                @if !data.faults.is_empty() || !data.config.argv.is_empty() { (active_faults(found)) }
            }
            @if let Some(crash) = crash { (log_of(crash)) }
            @if let Some(evaluation) = &found.rule { (rules::facts(evaluation)) }
            div hidden[!is_proof] { div.replay {} }
            @if let Some(graph) = &graph {
                figure { div.scroll tabindex="0" { (graph) } }
            }
            @if !found.rows.is_empty() && graph.is_none() && is_proof { (in_order(data, found, &words)) }
            (proof(found))
            (context.calls(data, found, rank))
            (crash_points(PointHit::before(anomaly, data)))
            (context.card(data, found, rank))
            @if crash.is_none() { (operations(data, found, &words, graph.is_some())) }
        }
    }
}

/// The log lines of a crash, and a link to the whole log.
fn log_of(crash: &Crash) -> Markup {
    let path = format!("nodes/{}/{}.log", crash.node, crash.process);
    html! {
        @for line in crash.quoted() { p { code { (line) } } }
        p { a href=(percent_encoded(&path)) { (path) } }
    }
}

/// Turns `lost-write` into `lost write`. Names from the literature, such as `G2-item`, are unchanged.
fn kind(kind: &str) -> String {
    if kind.contains(char::is_uppercase) { kind.to_owned() } else { kind.replace('-', " ") }
}

fn in_order(data: &RunData, found: &Found<'_>, words: &Words<'_>) -> Markup {
    let faults: Vec<&Fault> = found.faults.iter().map(|near| near.fault).collect();
    html! {
        figure {
            div.scroll tabindex="0" { (sketch::draw(&data.history, &found.rows, &faults, words)) }
            figcaption {
                "In order of time, not to scale: what overlaps was concurrent."
                @if let Some(more @ 1..) = found.rows.len().checked_sub(sketch::OPS) {
                    " " (more) " further operations are left out."
                }
            }
        }
    }
}

/// The steps of the proof, except for those that only repeat an operation that the card already shows.
fn proof(found: &Found<'_>) -> Markup {
    let steps = found.reasons();
    html! {
        @if !steps.is_empty() {
            h4 { @if found.rule.is_some() { "Actions that mention its values" } @else { "Why this is wrong" } }
            ol.steps { @for step in steps { li { (prose(step)) } } }
        }
    }
}

fn active_faults(found: &Found<'_>) -> Markup {
    let faults = found.named_faults();
    html! {
        @if faults.is_empty() && found.calls.is_empty() {
            p.quiet {
                @if found.rule.is_some() { "No fault came before it." }
                @else { "No fault was in force, nor had one just ended." }
            }
        } @else if !faults.is_empty() {
            @if found.rule.is_some() { h4 { "Faults before it" } }
            ul.chips aria-label="Faults" {
                @for near in faults.iter().take(FAULTS) {
                    @let fault = near.fault;
                    li.chip.unconfirmed[!fault.confirmed] data-fault=(fault.fault) {
                        b { (fault.fault) } " " (fault.what) " "
                        span {
                            @match near.when {
                                When::During => {},
                                When::Healed(ns) => { "healed " (units::span(ns)) " before; " },
                                When::Between(_) => { "in between; " },
                                When::BeforeRestart => { "earlier, and its node restarted in between; " },
                            }
                            (fault.evidence())
                        }
                    }
                }
                @if faults.len() > FAULTS { li.chip { "and " (faults.len() - FAULTS) " more" } }
            }
        }
    }
}

/// The crash points before an anomaly, latest first, except calls to services. The stack of the latest is expanded.
fn crash_points(mut hits: Vec<PointHit>) -> Markup {
    hits.retain(|hit| hit.remote.is_none());
    html! {
        @for (nth, hit) in hits.iter().take(FAULTS).enumerate() {
            details.crash-point open[nth == 0] {
                summary { "Crash point " code { (hit.key) } ": " (hit) }
                @if !hit.stack.is_empty() { ol { @for frame in &hit.stack { li { code { (frame) } } } } }
            }
        }
        @if let Some(more @ 1..) = hits.len().checked_sub(FAULTS) {
            p.quiet { "And " (count(more, "earlier crash point")) "." }
        }
    }
}

fn operations(data: &RunData, found: &Found<'_>, words: &Words<'_>, sketched: bool) -> Markup {
    let history = &data.history;
    let digits = sketch::digits(history, &found.rows);
    html! {
        @if !found.rows.is_empty() {
            details.operations {
                summary {
                    "The " (count(found.rows.len() as u64, "operation")) " of the witness"
                    @if found.rule.is_none() { ", found by " (found.checker) }
                }
                @if sketched { (in_order(data, found, words)) }
                div.scroll tabindex="0" {
                    table {
                        thead {
                            tr {
                                th { "op" } th { "process" } th { "node" } th { "operation" } th { "outcome" }
                                th.n { "from" } th.n { "to" }
                            }
                        }
                        tbody {
                            @for row in &found.rows {
                                @let process = history.get(row.first as usize).process();
                                @let class = sketch::class(row.outcome);
                                tr {
                                    td { a href=(format!("#op-{}", row.first)) { (row.first) } }
                                    td { (process) }
                                    td { (data.config.node_of(process).unwrap_or("–")) }
                                    td { code { (shortened(&words.line(row), 200)) } }
                                    td {
                                        i.dot.(class) {} (class)
                                        @if let Some(error) = history.get(row.last as usize).error() {
                                            ": " (shortened(error, 80))
                                        }
                                    }
                                    td.n { (units::moment_to(row.start_ns, digits)) }
                                    td.n { (units::moment_to(row.end_ns, digits)) }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}
