//! The dependency graph of a proof as SVG: a column of operations, joined by arrows labelled to read as sentences.

use maud::{Markup, html};
use squall_history::text::shortened;
use squall_history::{Edge, History, Relation};

use super::ops::{OpRow, Ops};
use super::sketch::class;
use super::units;
use super::words::Words;
use crate::RunConfig;

/// The maximum number of operations in a graph. Larger proofs are shown only as text.
const NODES: usize = 16;
/// The maximum number of characters per line.
const CHARS: usize = 46;
const CHAR_PX: f64 = 6.7;
const LINE: f64 = 17.0;
const GAP: f64 = 46.0;
/// The width reserved for an arrow's label.
const LABEL: f64 = 150.0;

struct Node<'a> {
    row: &'a OpRow,
    who: String,
    lines: Vec<String>,
    /// The top edge of the box.
    y: f64,
}

impl Node<'_> {
    fn height(&self) -> f64 {
        LINE * (self.lines.len() as f64 + 1.0) + 12.0
    }
}

/// An arrow: its SVG path and the position of its label.
struct Arrow<'a> {
    path: String,
    text: (f64, f64),
    edge: &'a Edge,
}

/// Draws the orderings between operations. Returns `None` if there are none, or too many operations to draw.
pub(crate) fn draw(
    config: &RunConfig,
    history: &History,
    ops: &Ops,
    edges: &[Edge],
    words: &Words<'_>,
) -> Option<Markup> {
    let known = |edge: &&Edge| ops.of_event(edge.from).is_some() && ops.of_event(edge.to).is_some();
    let edges: Vec<&Edge> = edges.iter().filter(known).collect();
    let nodes = nodes(config, history, ops, &edges, words);
    if edges.is_empty() || nodes.len() > NODES {
        return None;
    }
    let chars = nodes.iter().flat_map(|node| node.lines.iter().chain([&node.who])).map(|l| l.chars().count());
    let right = (chars.max().unwrap_or(0) as f64 * CHAR_PX + 24.0).max(2.0 * LABEL);
    let arrows = arrows(ops, &nodes, &edges, right);
    let width = arrows.iter().map(|arrow| arrow.text.0 + LABEL - 10.0).fold(right + 2.0, f64::max);
    let height = nodes.last().map_or(0.0, |node| node.y + node.height() + 2.0);
    Some(html! {
        svg.graph viewBox=(format!("0 0 {width:.0} {height:.0}")) width=(format!("{width:.0}"))
            height=(format!("{height:.0}")) role="img"
            aria-label=(format!("{} operations and {} orderings between them", nodes.len(), edges.len())) {
            @for arrow in &arrows {
                path.edge d=(arrow.path) marker-end="url(#arrow)" {}
                (meaning(arrow))
            }
            @for node in &nodes { (draw_node(node, right)) }
        }
    })
}

fn nodes<'a>(
    config: &RunConfig,
    history: &History,
    ops: &'a Ops,
    edges: &[&Edge],
    words: &Words<'_>,
) -> Vec<Node<'a>> {
    let mut rows: Vec<&OpRow> = Vec::new();
    for row in edges.iter().flat_map(|edge| [edge.from, edge.to]).filter_map(|event| ops.of_event(event)) {
        if rows.iter().all(|known| known.first != row.first) {
            rows.push(row);
        }
    }
    let ends: Vec<u64> = rows.iter().map(|row| row.end_ns).collect();
    let digits = if history.is_timed() { units::digits(&ends) } else { units::EVENTS };
    let mut y = 1.0;
    let mut nodes = Vec::new();
    for row in rows {
        let process = history.get(row.first as usize).process();
        let at = config.node_of(process).map(|node| format!(" on {node}")).unwrap_or_default();
        let who = format!("process {process}{at} · {}", units::moment_to(row.end_ns, digits));
        let lines = words.lines(row).iter().map(|line| shortened(line, CHARS)).collect();
        let node = Node { row, who, lines, y };
        y += node.height() + GAP;
        nodes.push(node);
    }
    nodes
}

/// Routes the arrows: straight through the gap between adjacent boxes, and around the right side otherwise.
fn arrows<'e>(ops: &Ops, nodes: &[Node<'_>], edges: &[&'e Edge], right: f64) -> Vec<Arrow<'e>> {
    let place = |event: usize| {
        let first = ops.of_event(event)?.first;
        nodes.iter().position(|node| node.row.first == first)
    };
    let mut in_gap = vec![0.0; nodes.len()];
    let mut around = 0.0;
    let mut arrows = Vec::new();
    for edge in edges {
        let Some((from, to)) = place(edge.from).zip(place(edge.to)).filter(|(from, to)| from != to) else {
            continue;
        };
        let (upper, lower) = (&nodes[from.min(to)], &nodes[from.max(to)]);
        let (path, text) = if from.abs_diff(to) == 1 {
            let nth = &mut in_gap[from.min(to)];
            let x = 22.0 + *nth * LABEL;
            *nth += 1.0;
            let (top, bottom) = (upper.y + upper.height() + 3.0, lower.y - 3.0);
            let (y1, y2) = if from < to { (top, bottom) } else { (bottom, top) };
            (format!("M{x:.0} {y1:.0}V{y2:.0}"), (x + 9.0, f64::midpoint(top, bottom) + 4.0))
        } else {
            let x = right + 18.0 + 16.0 * around;
            around += 1.0;
            let middle = |node: &Node<'_>| node.y + node.height() / 2.0 + 4.0 * around - 8.0;
            let (y1, y2) = (middle(&nodes[from]), middle(&nodes[to]));
            let path = format!("M{right:.0} {y1:.0}H{x:.0}V{y2:.0}H{:.0}", right + 3.0);
            (path, (x + 8.0, f64::midpoint(y1, y2) - 12.0 + 34.0 * (around - 1.0)))
        };
        arrows.push(Arrow { path, text, edge });
    }
    arrows
}

/// The label of an arrow: plain words, followed by the technical name such as `rw`.
fn meaning(arrow: &Arrow<'_>) -> Markup {
    let (x, y) = arrow.text;
    let (words, name) = in_words(arrow.edge);
    html! {
        text.kind x=(format!("{x:.0}")) y=(format!("{y:.0}")) {
            (words)
            @if !name.is_empty() { tspan.when dx="5" { (shortened(name, 12)) } }
        }
    }
}

/// The verb phrase that links the two operations of an edge, and the edge's name in the literature.
fn in_words(edge: &Edge) -> (&str, &str) {
    match edge.relation() {
        Some((Relation::Rw, _)) => ("did not see", "rw"),
        Some((Relation::Wr, _)) => ("was read by", "wr"),
        Some((Relation::Ww, _)) => ("wrote before", "ww"),
        Some((Relation::RealTime, _)) => ("finished before", "rt"),
        Some((Relation::Session, _)) => ("same client, before", ""),
        Some((Relation::Conflict, _)) => ("must come before", ""),
        Some((Relation::ReadsFrom, object)) => ("was read by", object),
        Some((Relation::Causal, _)) | None => (&edge.kind, ""),
    }
}

fn draw_node(node: &Node<'_>, right: f64) -> Markup {
    let line = |nth: usize| format!("{:.0}", node.y + LINE * (nth as f64 + 1.0) + 1.0);
    html! {
        a href=(format!("#op-{}", node.row.first)) class=(class(node.row.outcome)) {
            rect x="1" y=(format!("{:.0}", node.y)) width=(format!("{:.0}", right - 1.0))
                height=(format!("{:.0}", node.height())) rx="8" {}
            text.when x="12" y=(line(0)) { (node.who) }
            @for (nth, text) in node.lines.iter().enumerate() { text x="12" y=(line(nth + 1)) { (text) } }
        }
    }
}
