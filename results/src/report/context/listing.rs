//! Log lines, faults and operations of a run in order of time, for `squall logs` and `squall ops`.

use std::collections::{BTreeSet, HashMap};

use serde::Serialize;
use serde_json::Value;

use squall_history::text::count;
use squall_history::{Anomaly, Crash, Phase, faults, node_names};

use super::Window;
use super::accesses::{Kind, accesses};
use crate::report::anomaly::{self, Found};
use crate::report::ops::{OpRow, Ops, Outcome};
use crate::report::words::{Words, brief};
use crate::store::evidence::logs::Level;
use crate::{Run, RunData};

/// How far a listing extends before and after a given time.
const AROUND_NS: i64 = 1_000_000_000;

/// The part of a run to list.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The moment around which to list events; `None` for the whole run.
    pub around: Option<Around>,
    /// The nodes to list; empty for all nodes.
    pub nodes: Vec<String>,
    /// Only operations on this key, or on this element of a set.
    pub key: Option<Value>,
}

/// A moment of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Around {
    /// The anomaly with this number in the report, from 1.
    Anomaly(usize),
    /// Nanoseconds since time zero of the run.
    Time(i64),
}

/// A log line, a step of a fault, a crash or an operation.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Entry {
    /// Nanoseconds since time zero of the run. An operation is listed at its start.
    pub time_ns: i64,
    /// `log`, `fault`, `crash` or `op`.
    pub kind: &'static str,
    /// The node, if the entry concerns only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// `warning` or `error` for such a log line; `ok`, `fail` or `info` for an operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<&'static str>,
    /// The log line, or a description of the event.
    pub text: String,
    /// The index of an operation's first event in the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// The process of an operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub process: Option<String>,
    /// The completion time of an operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_ns: Option<u64>,
    /// Whether the operation is in the witness of an anomaly.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_witness: bool,
}

/// A selection of a run's events.
pub struct Listing<'a> {
    data: &'a RunData,
    ops: Ops,
    times: [i64; 2],
    nodes: Vec<usize>,
    key: Option<Value>,
    /// The description of each witness operation as its anomaly words it, keyed by the operation's first event.
    witnesses: HashMap<u32, String>,
    /// Whether operations outside the witness are listed only if they are on the key.
    is_around_anomaly: bool,
}

impl<'a> Listing<'a> {
    /// # Errors
    /// The run has no such anomaly or node.
    pub fn new(data: &'a RunData, selection: Selection) -> Result<Listing<'a>, String> {
        let (ops, all) = (Ops::of(&data.history), &data.config.nodes);
        let mut nodes = BTreeSet::new();
        for word in &selection.nodes {
            nodes.extend(node_names::find(word, all).map_err(|unknown| unknown.to_string())?);
        }
        let mut nodes = Vec::from_iter(nodes);
        let bands = faults(&data.faults, ops.end_ns);
        let verdict = data.verdict_with_nodes();
        let found = verdict.as_ref().map(|verdict| anomaly::find(verdict, data, &ops, &bands));
        let (mut found, mut key) = (found.unwrap_or_default(), selection.key);
        let times = match selection.around {
            None => [i64::MIN, i64::MAX],
            Some(Around::Time(ns)) => [ns.saturating_sub(AROUND_NS), ns.saturating_add(AROUND_NS)],
            Some(Around::Anomaly(nth)) if !(1..=found.len()).contains(&nth) => {
                return Err(format!(
                    "there is no anomaly-{nth}: the run has {}",
                    count(found.len(), "anomaly")
                ));
            }
            Some(Around::Anomaly(nth)) => {
                found = vec![found.swap_remove(nth - 1)];
                key = key.or_else(|| found[0].anomaly.key.clone());
                Window::of(data, &found[0], &[]).map_or([i64::MIN, i64::MAX], |window| window.times)
            }
        };
        if nodes.is_empty() {
            nodes = (0..all.len()).collect();
        }
        let mut witnesses = HashMap::new();
        for found in found.iter().rev() {
            let words = Words::of(&data.history, found, data.history.is_keyed()).naming_keys();
            witnesses.extend(found.rows.iter().map(|row| (row.first, words.line(row))));
        }
        let is_around_anomaly = matches!(selection.around, Some(Around::Anomaly(_)));
        Ok(Listing { data, ops, times, nodes, key, witnesses, is_around_anomaly })
    }

    /// The log lines, faults and crashes. Lines without a time, as in runs of earlier versions, are left out.
    pub fn events(&self, run: &Run) -> Vec<Entry> {
        let RunData { config, faults, history, .. } = self.data;
        let is_selected = |name: &String| self.nodes.iter().any(|&node| config.nodes[node] == *name);
        let (mut entries, manual) = (Vec::new(), run.manual_faults());
        let faults = Vec::from_iter(faults.iter().chain(&manual));
        for event in
            faults.iter().filter(|event| event.nodes.is_empty() || event.nodes.iter().any(is_selected))
        {
            let phase = match event.phase {
                Phase::Intent => "injecting",
                Phase::Injected => "injected",
                Phase::Healed => "healed",
                Phase::Failed => "could not inject",
            };
            let receipt = event.receipt.as_ref().map(|receipt| format!(" (receipt: {})", receipt.evidence));
            let text = format!("{phase} {} {}{}", event.fault, event.what, receipt.unwrap_or_default());
            entries.push(Entry { time_ns: event.time_ns as i64, kind: "fault", text, ..Entry::default() });
        }
        for (_, crash) in Crash::all(history).into_iter().filter(|(_, crash)| is_selected(&crash.node)) {
            let how = crash.signal.map(|signal| format!("died of {signal}"));
            let how = how.or(crash.exit_code.map(|code| format!("exited with code {code}")));
            let how = how.or(crash.has_vanished.then(|| "ended by itself".to_owned()));
            let then = if crash.restart.is_some() { ", and its policy restarts it" } else { "" };
            let text = format!("{} {}{then}", crash.process, how.as_deref().unwrap_or("logged a crash"));
            let (time_ns, node) = (crash.time_ns as i64, Some(crash.node));
            entries.push(Entry { time_ns, kind: "crash", node, text, ..Entry::default() });
        }
        entries.retain(|entry| (self.times[0]..=self.times[1]).contains(&entry.time_ns));
        for line in run.logs_between(config, &self.nodes, self.times).lines {
            let status = [(Level::Warning, "warning"), (Level::Error, "error")]
                .into_iter()
                .find(|it| it.0 == line.level);
            let (node, status) = (Some(config.nodes[line.node].clone()), status.map(|(_, name)| name));
            entries.push(Entry {
                time_ns: line.time_ns,
                kind: "log",
                node,
                status,
                text: line.text,
                ..Entry::default()
            });
        }
        entries
    }

    /// The client operations, sorted by start. Around an anomaly, only the witness and the operations on its key.
    pub fn operations(&self) -> Vec<Entry> {
        let RunData { config, history, .. } = self.data;
        let anomaly = Anomaly { key: self.key.clone(), ..Anomaly::new("", "", []) };
        let (rows, edges, faults, calls, crash) = Default::default();
        let on_key = Found {
            checker: "",
            anomaly: &anomaly,

            rows,
            edges,
            faults,
            calls,
            crash,
            rule: None,
            nodes: &[],
        };
        let words = Words::of(history, &on_key, history.is_keyed()).about(self.key.as_ref());
        let entry = |row: &OpRow| {
            let process = history.get(row.first as usize).process();
            let is_witness = self.witnesses.contains_key(&row.first);
            let node = config.node_index_of(process);
            let in_time = row.start_ns as i64 <= self.times[1] && row.end_ns as i64 >= self.times[0];
            if !in_time || node.is_some_and(|node| !self.nodes.contains(&node)) {
                return None;
            }
            let remark = match &self.key {
                Some(key) => self.remark(row, key),
                None => (!self.is_around_anomaly).then(String::new),
            };
            let remark = remark.or((is_witness && self.is_around_anomaly).then(String::new))?;
            let as_witness = self.witnesses.get(&row.first).filter(|_| remark.is_empty()).cloned();
            let line = as_witness.unwrap_or_else(|| words.line(row));
            let error = history.get(row.last as usize).error().map(|error| format!(": {error}"));
            Some(Entry {
                time_ns: row.start_ns as i64,
                kind: "op",
                node: config.node_of(process).map(str::to_owned),
                status: Some(match row.outcome {
                    Outcome::Ok => "ok",
                    Outcome::Fail => "fail",
                    Outcome::Info | Outcome::Open => "info",
                }),
                text: format!("{line}{remark}{}", error.unwrap_or_default()),
                index: Some(row.first),
                process: Some(process.to_string()),
                end_ns: (row.outcome != Outcome::Open).then_some(row.end_ns),
                is_witness,
            })
        };
        self.ops.clients().filter_map(entry).collect()
    }

    /// The remark to append to an operation, or `None` if the operation does not touch `key`. In a history without
    /// keys, `key` is a set element, and the remark says whether a read returned it.
    fn remark(&self, row: &OpRow, key: &Value) -> Option<String> {
        let history = &self.data.history;
        [row.first, row.last].into_iter().find_map(|event| {
            let event = history.get(event as usize);
            accesses(event.f(), &event.value(), history.is_keyed()).iter().find_map(|access| {
                match access.value {
                    _ if access.key.is_some() => (access.key == Some(key)).then(String::new),
                    Value::Array(elements) if access.kind == Kind::Read => Some(format!(
                        " {} {}",
                        if elements.contains(key) { "with" } else { "without" },
                        brief(key)
                    )),
                    value => (value == key).then(String::new),
                }
            })
        })
    }
}
