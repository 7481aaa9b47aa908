//! A table of the packets between nodes: how many were sent and dropped on each link.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, html};
use squall_history::node_names::FEW;
use squall_history::text::{count, thousands};

use super::{Window, moment};
use crate::report::units;
use crate::store::evidence::traffic::{Link, Traffic};

/// The number of links that are listed if the cluster is too large for a matrix.
const LISTED: usize = 12;

type Links = BTreeMap<[usize; 2], Link>;

pub(in crate::report) fn section(traffic: Option<&Traffic>, nodes: &[String]) -> Markup {
    let Some(traffic) = traffic.filter(|_| nodes.len() > 1) else { return html! {} };
    let links = traffic.between([i64::MIN, i64::MAX]);
    html! {
        section.card #traffic {
            h2 { "Packets between nodes" }
            p.quiet {
                (summary(&links)) ", from start-up to the end."
                @if !traffic.sees_drops { " The kernel forwarded them, so packets that it dropped are not marked." }
                @if traffic.missed > 0 { " " (count(traffic.missed, "packet")) " came too fast to be counted." }
            }
            (table(&links, nodes))
        }
    }
}

pub(super) fn in_card(traffic: &Traffic, window: &Window, nodes: &[String]) -> Markup {
    let mut links = traffic.between(window.times);
    links.retain(|link, _| link.iter().any(|node| window.nodes.contains(node)));
    html! {
        @if nodes.len() > 1 {
            details.packets {
                summary { (summary(&links)) }
                p.quiet { "From " (moment(window.times[0])) " to " (moment(window.times[1])) "." }
                (table(&links, nodes))
            }
        }
    }
}

/// Summarizes the traffic, as in `1,204 packets on 8 links, 31 dropped`.
fn summary(links: &Links) -> String {
    let sum = |of: fn(&Link) -> u64| links.values().map(of).fold(0, u64::saturating_add);
    let dropped = match sum(|link| link.dropped) {
        0 => String::new(),
        dropped => format!(", {} dropped", thousands(dropped)),
    };
    format!("{} on {}{dropped}", count(sum(|link| link.packets), "packet"), count(links.len(), "link"))
}

fn table(links: &Links, nodes: &[String]) -> Markup {
    html! {
        @if !links.is_empty() {
            div.scroll tabindex="0" { (if nodes.len() <= FEW { matrix(links, nodes) } else { list(links, nodes) }) }
        }
    }
}

fn matrix(links: &Links, nodes: &[String]) -> Markup {
    html! {
        table.links {
            thead { tr { th { "from" } @for node in nodes { th.n { "to " (node) } } } }
            tbody {
                @for (from, node) in nodes.iter().enumerate() {
                    tr {
                        th scope="row" { (node) }
                        @for to in 0..nodes.len() {
                            @match links.get(&[from, to]) {
                                Some(link) => td.n.dropped[link.dropped > 0] title=(units::bytes(link.bytes)) {
                                    (thousands(link.packets))
                                    @if link.dropped > 0 { " " small { (thousands(link.dropped)) " dropped" } }
                                },
                                None => td.n.quiet { (if from == to { "" } else { "0" }) },
                            }
                        }
                    }
                }
            }
        }
    }
}

fn list(links: &Links, nodes: &[String]) -> Markup {
    let mut sorted: Vec<_> = links.iter().collect();
    sorted.sort_by_key(|(_, link)| Reverse((link.dropped, link.packets)));
    let name = |node: usize| nodes.get(node).map_or("?", String::as_str);
    html! {
        table.links {
            thead { tr { th { "link" } th.n { "packets" } th.n { "size" } th.n { "dropped" } } }
            tbody {
                @for (link_nodes, link) in sorted.iter().take(LISTED) {
                    tr {
                        th scope="row" { (name(link_nodes[0])) " to " (name(link_nodes[1])) }
                        td.n { (thousands(link.packets)) }
                        td.n { (units::bytes(link.bytes)) }
                        td.n.dropped[link.dropped > 0] { (thousands(link.dropped)) }
                    }
                }
            }
        }
        @if sorted.len() > LISTED { p.quiet { "and " (count(sorted.len() - LISTED, "more link")) ", in traffic.json" } }
    }
}
