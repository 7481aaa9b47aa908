//! A small timeline of just the operations of a witness, as SVG.
//!
//! The axis is not to scale; it preserves only the order of starts and ends. Concurrent operations overlap, earlier
//! ones are further left, and a millisecond-long operation stays visible in a witness that spans a minute.

use maud::{Markup, html};

use squall_history::text::shortened;
use squall_history::{Fault, History, OpRef, Process};

use super::ops::{OpRow, Outcome};
use super::units;
use super::words::Words;

const ROW: usize = 46;
const TOP: usize = 26;
const GUTTER: usize = 78;
const STEP: usize = 22;
const CHAR_PX: usize = 7;
const CHARS: usize = 34;
/// The maximum number of operations in the diagram. The report says how many more are omitted.
pub(crate) const OPS: usize = 48;
const FAULTS: usize = 4;

/// A point on the axis. Simultaneous points are drawn in the order of the variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Point {
    FaultStart(usize),
    Start(usize),
    End(usize),
    FaultEnd(usize),
}

/// Draws `rows`, which must be sorted by start, with the faults that were active.
pub(crate) fn draw(history: &History, rows: &[OpRow], faults: &[&Fault], words: &Words<'_>) -> Markup {
    let rows = &rows[..rows.len().min(OPS)];
    let faults = &faults[..faults.len().min(FAULTS)];
    let labels: Vec<String> = rows.iter().map(|row| shortened(&words.line(row), CHARS)).collect();
    let lanes = lanes(history, rows);
    let (spans, fault_spans, width) = place(rows, &labels, faults);
    let height = TOP + lanes.len() * ROW + 6;
    let digits = digits(history, rows);
    html! {
        svg.sketch viewBox=(format!("0 0 {width} {height}")) width=(width) height=(height) role="img"
            aria-label=(format!("Order of the {} operations of the witness", rows.len())) {
            @for (fault, span) in faults.iter().zip(&fault_spans) { (draw_fault(fault, *span, height)) }
            @for (lane, process) in lanes.iter().enumerate() {
                @let y = TOP + lane * ROW;
                line.rule x1="0" x2=(width) y1=(y + ROW - 4) y2=(y + ROW - 4) {}
                text.who x="0" y=(y + 20) { (who(*process)) }
            }
            @for ((row, label), span) in rows.iter().zip(&labels).zip(&spans) {
                @let process = history.get(row.first as usize).process();
                @let lane = lanes.iter().position(|lane| *lane == process).unwrap_or(0);
                (draw_op(row, label, *span, TOP + lane * ROW + 4, digits))
            }
        }
    }
}

fn who(process: Process) -> String {
    if process == Process::Nemesis { process.to_string() } else { format!("process {process}") }
}

/// The fewest decimal places that distinguish all start and end times.
pub(crate) fn digits(history: &History, rows: &[OpRow]) -> u32 {
    if !history.is_timed() {
        return units::EVENTS;
    }
    let ends = rows.iter().filter(|row| row.outcome != Outcome::Open).map(|row| row.end_ns);
    units::digits(&rows.iter().map(|row| row.start_ns).chain(ends).collect::<Vec<_>>())
}

fn lanes(history: &History, rows: &[OpRow]) -> Vec<Process> {
    let mut lanes: Vec<Process> =
        rows.iter().map(|row| history.get(row.first as usize)).map(OpRef::process).collect();
    lanes.sort_unstable();
    lanes.dedup();
    lanes
}

type Extent = (usize, usize);

/// The horizontal extent of each operation and each fault, and the total width.
fn place(rows: &[OpRow], labels: &[String], faults: &[&Fault]) -> (Vec<Extent>, Vec<Extent>, usize) {
    let mut points: Vec<(u64, Point)> = Vec::new();
    for (at, row) in rows.iter().enumerate() {
        points.push((row.start_ns, Point::Start(at)));
        let end_ns = if row.outcome == Outcome::Open { u64::MAX } else { row.end_ns };
        points.push((end_ns, Point::End(at)));
    }
    for (at, fault) in faults.iter().enumerate() {
        points.push((fault.start_ns, Point::FaultStart(at)));
        points.push((if fault.healed { fault.end_ns } else { u64::MAX }, Point::FaultEnd(at)));
    }
    points.sort_unstable();
    let mut spans = vec![(0, 0); rows.len()];
    let mut fault_spans = vec![(0, 0); faults.len()];
    let mut x = GUTTER;
    for (_, point) in points {
        x += STEP;
        match point {
            Point::Start(at) => spans[at].0 = x,
            Point::End(at) => {
                x = x.max(spans[at].0 + labels[at].chars().count() * CHAR_PX + 16);
                spans[at].1 = x;
            }
            Point::FaultStart(at) => fault_spans[at].0 = x,
            Point::FaultEnd(at) => {
                x = x.max(fault_spans[at].0 + (faults[at].fault.len() + 2) * CHAR_PX);
                fault_spans[at].1 = x;
            }
        }
    }
    (spans, fault_spans, x + STEP)
}

fn draw_fault(fault: &Fault, (from, to): Extent, height: usize) -> Markup {
    html! {
        g.fault.unconfirmed[!fault.confirmed] data-fault=(fault.fault) {
            rect x=(from) y="0" width=(to - from) height=(height) {}
            text x=(from + 6) y="14" { (fault.fault) }
            title { (fault.fault) " " (fault.what) ": " (fault.evidence()) }
        }
    }
}

fn draw_op(row: &OpRow, label: &str, (from, to): Extent, y: usize, digits: u32) -> Markup {
    let start = units::moment_to(row.start_ns, digits);
    let when = match row.outcome {
        Outcome::Open => format!("from {start}, never completed"),
        _ => format!("{start} to {}", units::moment_to(row.end_ns, digits)),
    };
    html! {
        a href=(format!("#op-{}", row.first)) class=(class(row.outcome)) {
            rect x=(from) y=(y) width=(to - from) height="24" rx="5" {}
            text x=(from + 8) y=(y + 16) { (label) }
            text.when x=(from) y=(y + 35) { (start) }
            title { (label) " · " (when) }
        }
    }
}

/// The CSS class of an outcome.
pub(crate) fn class(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Ok => "ok",
        Outcome::Fail => "fail",
        Outcome::Info => "info",
        Outcome::Open => "open",
    }
}
