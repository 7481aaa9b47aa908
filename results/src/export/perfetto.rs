//! Trace events, which ui.perfetto.dev and chrome://tracing open: a track for each process, and others for faults and
//! anomalies.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::{Value, json};
use squall_history::{Type, faults};

use super::tracks;
use crate::stats::operations::client_operations;
use crate::{RunData, seed_hex};

/// Groups of tracks, in the order in which they are shown.
const ANOMALIES: u32 = 1;
const FAULTS: u32 = 2;
const CLIENTS: u32 = 3;

/// A trace file being written: one JSON array with one event per line.
struct Trace<'a> {
    out: &'a mut dyn Write,
    is_first: bool,
}

impl Trace<'_> {
    fn event(&mut self, event: &Value) -> io::Result<()> {
        self.out.write_all(if self.is_first { b"\n" } else { b",\n" })?;
        self.is_first = false;
        Ok(serde_json::to_writer(&mut *self.out, event)?)
    }

    fn group(&mut self, pid: u32, name: &str) -> io::Result<()> {
        self.event(&json!({"ph": "M", "pid": pid, "name": "process_name", "args": {"name": name}}))?;
        self.event(&json!({"ph": "M", "pid": pid, "name": "process_sort_index", "args": {"sort_index": pid}}))
    }

    fn track(&mut self, pid: u32, tid: u32, name: &str) -> io::Result<()> {
        self.event(
            &json!({"ph": "M", "pid": pid, "tid": tid, "name": "thread_name", "args": {"name": name}}),
        )?;
        self.event(
            &json!({"ph": "M", "pid": pid, "tid": tid, "name": "thread_sort_index", "args": {"sort_index": tid}}),
        )
    }

    fn slice(
        &mut self,
        (pid, tid): (u32, u32),
        (start_ns, end_ns): (u64, u64),
        name: &str,
        about: Value,
    ) -> io::Result<()> {
        let microseconds = |ns: u64| ns as f64 / 1e3;
        self.event(&json!({
            "ph": "X", "pid": pid, "tid": tid, "name": name, "ts": microseconds(start_ns),
            "dur": microseconds(end_ns - start_ns), "args": about,
        }))
    }
}

/// Writes a run as trace events.
///
/// # Errors
/// Fails if writing to `out` fails.
pub fn write_perfetto(data: &RunData, out: &mut dyn Write) -> io::Result<()> {
    let about = json!({"run": data.id, "seed": seed_hex(data.config.seed), "command": data.config.again()});
    write!(out, "{{\"displayTimeUnit\":\"ms\",\"otherData\":{about},\"traceEvents\":[")?;
    let trace = &mut Trace { out, is_first: true };
    write_anomalies(data, trace)?;
    write_faults(data, trace)?;
    trace.group(CLIENTS, "clients")?;
    let mut tracks = BTreeMap::new();
    for span in client_operations(&data.history) {
        let process = span.begun.process();
        let next = tracks.len() as u32 + 1;
        let track = *tracks.entry(process).or_insert(next);
        if track == next {
            let node = data.config.node_of(process).map(|node| format!(" on {node}")).unwrap_or_default();
            trace.track(CLIENTS, track, &format!("process {process}{node}"))?;
        }
        let f = span.begun.f();
        let name = match span.outcome() {
            Type::Ok => f.to_owned(),
            other => format!("{f}: {}", other.name()),
        };
        let about = json!({
            "outcome": span.outcome().name(), "argument": span.begun.value(), "event": span.begun.index(),
            "result": span.ended.map(|ended| ended.value()), "error": span.ended.and_then(|ended| ended.error()),
        });
        trace.slice((CLIENTS, track), (span.begun.time_ns(), span.end_ns), &name, about)?;
    }
    out.write_all(b"\n]}\n")
}

/// Writes the faults, grouped by kind. Overlapping faults of the same kind go on separate tracks.
fn write_faults(data: &RunData, trace: &mut Trace<'_>) -> io::Result<()> {
    let faults = faults(&data.faults, data.history.end_ns());
    if faults.is_empty() {
        return Ok(());
    }
    trace.group(FAULTS, "faults")?;
    let mut kinds: Vec<&str> = faults.iter().map(|fault| fault.fault.as_str()).collect();
    kinds.sort_unstable();
    kinds.dedup();
    let mut next = 1;
    for kind in kinds {
        let of_kind: Vec<_> = faults.iter().filter(|fault| fault.fault == kind).collect();
        let places = tracks(of_kind.iter().map(|fault| (fault.start_ns, fault.end_ns)));
        let count = places.iter().max().map_or(0, |last| last + 1) as u32;
        (next..next + count).try_for_each(|tid| trace.track(FAULTS, tid, kind))?;
        for (fault, place) in of_kind.iter().zip(places) {
            let about = json!({
                "nodes": fault.nodes, "receipt": fault.evidence(), "confirmed": fault.confirmed, "failed": fault.failed,
            });
            let stretch = (fault.start_ns, fault.end_ns);
            trace.slice((FAULTS, next + place as u32), stretch, &format!("{kind} {}", fault.what), about)?;
        }
        next += count;
    }
    Ok(())
}

/// Each anomaly lasts from the first event of its witness to the last.
fn write_anomalies(data: &RunData, trace: &mut Trace<'_>) -> io::Result<()> {
    let Some(verdict) = data.verdict_with_nodes() else { return Ok(()) };
    let extent = |witness: &[usize]| {
        let times =
            witness.iter().filter(|&&at| at < data.history.len()).map(|&at| data.history.get(at).time_ns());
        Some((times.clone().min()?, times.max()?))
    };
    let anomalies = verdict.all_anomalies();
    let mut found: Vec<_> = anomalies.iter().filter_map(|one| Some((extent(&one.witness)?, one))).collect();
    found.sort_by_key(|(stretch, _)| *stretch);
    if found.is_empty() {
        return Ok(());
    }
    trace.group(ANOMALIES, "anomalies")?;
    let places = tracks(found.iter().map(|(stretch, _)| *stretch));
    for tid in 1..=places.iter().max().map_or(0, |last| last + 1) as u32 {
        trace.track(ANOMALIES, tid, "anomalies")?;
    }
    for ((stretch, anomaly), place) in found.iter().zip(places) {
        let about = json!({"sentence": anomaly.sentence, "events": anomaly.witness});
        trace.slice((ANOMALIES, place as u32 + 1), *stretch, &anomaly.kind, about)?;
    }
    Ok(())
}
