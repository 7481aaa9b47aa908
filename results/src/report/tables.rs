//! The scorecard's table.

use maud::{Markup, html};
use squall_history::text::{count, thousands};

use super::score::{Outage, Recovery, Score, Scorecard};
use super::units;

pub(crate) fn scorecard(card: &Scorecard) -> Markup {
    let (reads, writes) = (card.losses.reads > 0, card.losses.writes > 0);
    html! {
        @if !card.scores.is_empty() {
            section.card #scorecard {
                h2 { "Impact of the faults" }
                p.quiet {
                    "An operation counts under every kind of fault in force while it ran. Available is the share \
                     of the clients' time in which they were served: the operation ended as ok or as a cas mismatch, \
                     and not late (after the healing, or after 250 ms and four times the median). Latency \
                     is that of ok operations. Recovered is the time from a healing until every node it concerned \
                     answered ok again, if no other fault came in between."
                    @if reads { " A read is stale if its value had been overwritten before it began." }
                    @if writes {
                        " A write is lost if it was acknowledged and the reads after the last recovery lack it."
                    }
                }
                div.scroll tabindex="0" {
                    table {
                        thead {
                            tr {
                                th { "state" } th.n { "lasted" } th.n { "ops" } th { "available" } th.n { "ok" }
                                th.n { "fail" } th.n { "info" } th.n { "p50" } th.n { "p99" }
                                @if reads { th.n { "stale reads" } }
                                @if writes { th.n { "writes lost" } }
                                th.n { "recovered, median" } th.n { "worst" }
                            }
                        }
                        tbody { @for score in &card.scores { (row(score, reads, writes)) } }
                    }
                }
                (outages(&card.outages))
            }
        }
    }
}

fn row(score: &Score, reads: bool, writes: bool) -> Markup {
    let span = |ns: Option<u64>| ns.map_or_else(|| "–".to_owned(), units::span);
    let share = score.served_ns as f64 * 100.0 / score.client_ns.max(1) as f64;
    let (median, worst) = recovered(&score.recoveries);
    html! {
        tr data-fault=(score.state) {
            th scope="row" {
                @if score.side.is_none() { i.swatch {} (score.state) } @else { span.side { (score.name()) } }
            }
            td.n { (units::span(score.lasted_ns)) }
            td.n { (thousands(score.ops)) }
            td.share {
                span.meter { i style=(format!("width:{share:.1}%")) {} }
                (units::percent(score.served_ns, score.client_ns))
            }
            td.n { (thousands(score.ok)) }
            td.n { (thousands(score.fail)) }
            td.n { (thousands(score.info)) }
            td.n { (span(score.p50_ns)) }
            td.n { (span(score.p99_ns)) }
            @if reads { td.n { (stale(score)) } }
            @if writes { td.n { (lost(score)) } }
            td.n { (median) }
            td.n { (worst) }
        }
    }
}

/// Formats the share of stale reads and their greatest age: `14 %, up to 1.60 s`.
fn stale(score: &Score) -> String {
    match (score.losses.reads, score.losses.stale) {
        (0, _) => "–".to_owned(),
        (_, 0) => "none".to_owned(),
        (reads, stale) => {
            format!("{}, up to {}", units::percent(stale, reads), units::span(score.losses.oldest_ns))
        }
    }
}

/// Formats how many of the verifiable writes were lost: `2 of 22`.
fn lost(score: &Score) -> String {
    match (score.losses.writes, score.losses.lost) {
        (0, _) => "–".to_owned(),
        (_, 0) => "none".to_owned(),
        (writes, lost) => format!("{} of {}", thousands(lost), thousands(writes)),
    }
}

fn recovered(recoveries: &[Recovery]) -> (String, String) {
    if recoveries.is_empty() {
        return ("–".to_owned(), "–".to_owned());
    }
    let mut took: Vec<u64> = recoveries.iter().map(|r| r.took_ns.unwrap_or(u64::MAX)).collect();
    took.sort_unstable();
    let text = |ns: u64| if ns == u64::MAX { "not recovered".to_owned() } else { units::span(ns) };
    (text(took[(took.len() - 1) / 2]), text(took[took.len() - 1]))
}

fn outages(outages: &[Outage]) -> Markup {
    html! {
        @if !outages.is_empty() {
            h3 { "Longest times without an ok operation" }
            ul.plain {
                @for outage in outages {
                    li {
                        button.link type="button" data-from=(outage.start_ns) data-to=(outage.end_ns) {
                            (units::span(outage.end_ns - outage.start_ns))
                        }
                        " from " (units::moment(outage.start_ns)) ", "
                        @if outage.faults.is_empty() { "no fault in \
                            force" } @else { "during " (outage.faults.join(", ")) }
                        "; " (count(outage.invoked, "op")) " invoked meanwhile"
                    }
                }
            }
        }
    }
}
