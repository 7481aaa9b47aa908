//! The JSON metadata that the page's scripts receive in addition to the columns.

use std::collections::BTreeMap;

use serde::Serialize;
use squall_history::text::shortened;
use squall_history::{History, Raw, Verdict, node_names};

use super::anomaly::{self, CARDS, Found};
use super::bands::{FaultBand, bands, carried};
use super::columns::Layout;
use super::context::Context;
use super::context::lanes::{Span, lanes};
use super::ops::{OpRow, Ops};
use super::words::{Words, brief};
use super::{columns, sketch};
use crate::{ClockSample, Moment, RunConfig, RunData};

/// The maximum number of operations of an anomaly that the replay shows.
const REPLAYED: usize = sketch::OPS;
/// The maximum length of an operation's description in the replay.
const CHARS: usize = 200;
/// The maximum number of bytes of values to scan per anomaly to find out what reads returned on each node.
const SEEN_BYTES: usize = 1 << 18;

#[derive(Serialize)]
pub(crate) struct Meta<'a> {
    id: &'a str,
    end_ns: u64,
    /// Whether events have timestamps. If not, their indices serve as times.
    timed: bool,
    /// Whether the user has named the operations, so that they are shown as they are.
    own: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    excerpt: Option<Excerpt>,
    layout: &'a columns::Layout,
    bands: Vec<FaultBand<'a>>,
    anomalies: Vec<AnomalyMeta<'a>>,
    /// The indices of the events at which checkers found anomalies that have no card in the report.
    also: Vec<u32>,
    nodes: &'a [String],
    /// The links that carried traffic, if packets were counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    carried: Option<Vec<String>>,
    /// For each node, the periods in which it was in a state other than plain "up".
    states: Vec<Vec<Span>>,
    /// For each node, the times from which it ran each version, if the run had several.
    #[serde(skip_serializing_if = "lacks_versions")]
    versions: Vec<Vec<(u64, String)>>,
    concurrency: u32,
    clients_move: bool,
    client_nodes: Vec<String>,
    clocks: Vec<ClockLine<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    futures: Option<Futures>,
}

/// The curve of futures, and the times between which it jumps.
#[derive(Serialize)]
struct Futures {
    moments: Vec<Moment>,
    jump: Option<[u64; 2]>,
}

/// How the events of the page relate to those of a long run.
#[derive(Serialize)]
struct Excerpt {
    /// The period of which the page has all operations.
    from_ns: u64,
    to_ns: u64,
    /// The first event after each gap, with the number of events that are missing before it.
    gaps: Vec<(usize, usize)>,
}

impl Excerpt {
    fn of(history: &History) -> Option<Excerpt> {
        let period = history.excerpt_ns()?;
        let mut gaps: Vec<_> = (0..history.len()).map(|at| (at, history.index_in_run(at) - at)).collect();
        gaps.dedup_by_key(|&mut (_, missing)| missing);
        Some(Excerpt { from_ns: period.start, to_ns: period.end, gaps })
    }
}

/// The clock samples of one node, as `[time, offset, offset of the monotonic clock]` in nanoseconds.
#[derive(Serialize)]
struct ClockLine<'a> {
    node: &'a str,
    samples: Vec<(u64, i64, i64)>,
}

#[derive(Serialize)]
struct AnomalyMeta<'a> {
    kind: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    start_ns: u64,
    end_ns: u64,
    /// First events of the witness's operations.
    events: Vec<u32>,
    /// The operations that support the anomaly's cycle but are not part of it.
    outside: Vec<u32>,
    /// The number of decimal places needed to distinguish the anomaly's timestamps.
    digits: u32,
    /// For each replayed operation, a description of its invocation and one of its result.
    told: Vec<[String; 2]>,
    /// The results of reads of the same object during the anomaly, as (node, time, value).
    seen: Vec<(usize, u64, String)>,
}

fn lacks_versions(versions: &[Vec<(u64, String)>]) -> bool {
    versions.iter().all(Vec::is_empty)
}

impl<'a> Meta<'a> {
    pub(crate) fn of(
        data: &'a RunData,
        ops: &Ops,
        faults: &'a [squall_history::Fault],
        verdict: Option<&Verdict>,
        found: &[Found<'a>],
        layout: &'a Layout,
        context: &Context<'_>,
    ) -> Meta<'a> {
        let (cards, others) = found.split_at(found.len().min(CARDS));
        let mut also: Vec<u32> = others.iter().filter_map(|found| Some(found.rows.last()?.first)).collect();
        also.extend(verdict.map(anomaly::unexplained).unwrap_or_default());
        // Ignore the healing times if the cluster was held open after the run: they may be hours later.
        let healed = faults.iter().filter(|_| !data.config.was_held()).map(|fault| fault.end_ns);
        let end_ns = healed.max().unwrap_or(0).max(ops.end_ns);
        Meta {
            id: &data.id,
            end_ns,
            states: lanes(data, faults, &context.roles, end_ns),
            versions: data.config.nodes.iter().map(|node| data.config.versions_of(node)).collect(),
            timed: data.history.is_timed(),
            own: data.history.has_own_operations(),
            excerpt: Excerpt::of(&data.history),
            layout,
            bands: bands(faults, &data.faults, &data.config.nodes),
            anomalies: cards.iter().map(|found| AnomalyMeta::of(data, ops, found, layout.keyed)).collect(),
            also,
            nodes: &data.config.nodes,
            carried: context.traffic.as_ref().map(|traffic| carried(traffic, &data.config.nodes)),
            concurrency: data.config.concurrency,
            clients_move: data.config.clients_move(),
            client_nodes: data.config.client_places().into_iter().map(str::to_owned).collect(),
            clocks: ClockLine::all(&data.clocks),
            futures: data
                .config
                .determinism()
                .and_then(|it| it.futures)
                .filter(|it| it.moments.len() > 1)
                .map(|it| Futures {
                    jump: it.jump().map(|jump| jump.map(|moment| moment.time_ns)),
                    moments: it.moments,
                }),
        }
    }
}

impl<'a> ClockLine<'a> {
    fn all(clocks: &'a [ClockSample]) -> Vec<ClockLine<'a>> {
        let mut lines: BTreeMap<&str, Vec<(u64, i64, i64)>> = BTreeMap::new();
        for sample in clocks {
            let line = lines.entry(&sample.node).or_default();
            line.push((sample.time_ns, sample.offset_ns, sample.monotonic_ns));
        }
        let mut lines: Vec<_> =
            lines.into_iter().map(|(node, samples)| ClockLine { node, samples }).collect();
        lines.sort_by_key(|line| node_names::order(line.node));
        lines
    }
}

impl<'a> AnomalyMeta<'a> {
    fn of(data: &RunData, ops: &Ops, found: &Found<'a>, keyed: bool) -> AnomalyMeta<'a> {
        let (start_ns, end_ns) = found.extent().unwrap_or_default();
        let words = Words::of(&data.history, found, keyed);
        let told = |row: &OpRow| [words.asked(row), words.line(row)].map(|text| shortened(&text, CHARS));
        AnomalyMeta {
            kind: &found.anomaly.kind,
            key: found.anomaly.key.as_ref().map(brief),
            start_ns,
            end_ns,
            events: found.rows.iter().map(|row| row.first).collect(),
            outside: found
                .rows
                .iter()
                .map(|row| row.first)
                .filter(|&first| found.is_outside_cycle(first))
                .collect(),
            digits: sketch::digits(&data.history, &found.rows),
            told: found.rows.iter().take(if found.rule.is_some() { 0 } else { REPLAYED }).map(told).collect(),
            seen: seen(data, ops, found, &words),
        }
    }
}

/// The results of reads of the anomaly's object while the anomaly lasted. A result that repeats the previous one on the
/// same node is omitted.
fn seen(data: &RunData, ops: &Ops, found: &Found<'_>, words: &Words<'_>) -> Vec<(usize, u64, String)> {
    let Some((start_ns, end_ns)) = found.extent().filter(|_| found.rule.is_none()) else { return Vec::new() };
    let from = ops.rows.partition_point(|row| row.start_ns < start_ns);
    let to = ops.rows.partition_point(|row| row.start_ns <= end_ns);
    let mut bytes = SEEN_BYTES;
    let mut seen: Vec<(usize, u64, String)> = Vec::new();
    // Scan backwards, since the latest reads matter most and the byte budget may run out.
    for row in ops.rows[from..to].iter().rev().filter(|row| row.end_ns <= end_ns) {
        let event = data.history.get(row.last as usize);
        let size = if let Raw::Text(text) = event.raw() { text.len() } else { 0 };
        bytes = bytes.saturating_sub(size + 16);
        if bytes == 0 {
            break;
        }
        let node = node_number(&data.config, event.process());
        let read =
            node.and_then(|node| Some((node, row.end_ns, words.read(row, found.anomaly.key.as_ref())?)));
        seen.extend(read.map(|(node, at, text)| (node, at, shortened(&text, CHARS))));
    }
    seen.sort_by_key(|(_, at, _)| *at);
    let mut last: BTreeMap<usize, String> = BTreeMap::new();
    seen.retain(|(node, _, text)| last.insert(*node, text.clone()).as_ref() != Some(text));
    seen
}

fn node_number(config: &RunConfig, process: squall_history::Process) -> Option<usize> {
    let node = config.node_of(process)?;
    config.nodes.iter().position(|name| name == node)
}
