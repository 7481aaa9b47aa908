//! Crash points: those that a run reached (`points.json`), and those at which faults were injected (`faults.jsonl`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use squall_history::exchanges::{Exchange, Exchanges};
use squall_history::{Anomaly, FaultEvent, Phase, RemoteCall};

use super::data::RunData;
use super::files;
use super::run::Run;
use super::traces::Comparison;

/// A place at which a node writes, syncs, renames, deletes or sends: a system call, a file and a stack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CrashPoint {
    /// Identifies the point across runs and nodes: `fsync:wal/N-N.wal:3fa9c2`. A schedule waits for it with
    /// `when = "point:KEY"`.
    pub key: String,
    /// `write`, `fsync`, `rename`, `unlink`, `create`, `truncate`, `mkdir` or `send`. For a call to a service,
    /// `request`, or `reply` in a [`PointHit`] at its reply.
    pub call: String,
    /// The path below the data directory, with `N` for numbers and random parts. For `send`, the service port.
    pub file: String,
    /// Function names, innermost first. Empty for the JVM and for interpreters, except for a note in parentheses on
    /// the first write to a file.
    pub stack: Vec<String>,
    /// The number of calls on each node.
    pub calls: BTreeMap<String, u64>,
    /// The number of calls before the clients began. No fault can be injected at that time.
    pub at_startup: u64,
    /// The number of calls after the clients began, except those during a restart.
    pub while_running: u64,
    /// The number of calls between a node's restart and its first answer.
    pub at_restart: u64,
    /// How often a step of the fault schedule suspended a system call at this point.
    pub hits: u64,
    /// The call to a service, if the point is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<RemoteCall>,
    /// The milliseconds from one call to the next, if a timer makes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period_ms: Option<u64>,
    /// The names of the actions that have caused this call.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub actions: BTreeSet<String>,
}

/// A call from one node to another, close in time to a fault at a call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallRecord {
    /// When the request was sent, in nanoseconds since the start of the run.
    pub time_ns: u64,
    /// The calling node: `api-2`.
    pub from: String,
    /// The called node.
    pub to: String,
    /// See [`RemoteCall::name`].
    pub name: String,
    /// The calling thread. Ids of different nodes are unrelated.
    pub thread: i32,
    /// The [`PointHit::arm`] of the faults that were injected at this call or at its reply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arm: Option<u64>,
    /// For a call with a fault, the names of the actions that have caused it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub actions: BTreeSet<String>,
}

impl CallRecord {
    /// The calls after the start-up, without their contents. An earlier one with a fault gets the time 0.
    pub fn all(log: &Exchanges) -> Vec<CallRecord> {
        let record = |&Exchange { kind, start_ns, thread, arm, .. }: &Exchange| {
            let (RemoteCall { name, .. }, [from, to]) = log.kinds[kind].clone();
            Some(CallRecord {
                time_ns: start_ns.try_into().ok().or(arm.and(Some(0)))?,
                from,
                to,
                name,
                thread,
                arm,
                actions: BTreeSet::new(),
            })
        };
        log.calls.iter().filter_map(record).collect()
    }
}

impl CrashPoint {
    /// Whether a fault can be injected here: not if only the first start of a node reaches the point.
    pub fn is_reachable(&self) -> bool {
        self.while_running + self.at_restart > 0
    }
}

/// The crash point at which a fault was injected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PointHit {
    /// See [`CrashPoint::key`].
    pub key: String,
    /// See [`CrashPoint::call`].
    pub call: String,
    /// See [`CrashPoint::file`].
    pub file: String,
    /// See [`CrashPoint::stack`].
    pub stack: Vec<String>,
    /// The node whose system call was suspended at the point.
    pub node: String,
    /// See [`CrashPoint::remote`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<RemoteCall>,
    /// For a call to a service, the node that was called.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
    /// Identifies the suspended call within its run.
    #[serde(default, skip_serializing)]
    pub arm: u64,
    /// The pattern that selected the call.
    #[serde(default, skip_serializing)]
    pub(crate) pattern: String,
}

impl PointHit {
    /// The [`call`](Self::call) of a hit at the reply of a service.
    pub(crate) const REPLY: &str = "reply";

    /// The crash point in a fault journal entry: `receipt.measured.point`. Only `injected` entries have one.
    pub fn of(event: &FaultEvent) -> Option<PointHit> {
        PointHit::deserialize(event.receipt.as_ref()?.measured.get("point")?).ok()
    }

    /// The distinct points at which faults were injected before an anomaly of this run was complete, the latest first.
    pub fn before(anomaly: &Anomaly, data: &RunData) -> Vec<PointHit> {
        let mut hits: Vec<PointHit> = Vec::new();
        for hit in PointHit::entries_before(anomaly, data).filter_map(PointHit::of) {
            if hits.iter().all(|later| later.key != hit.key) {
                hits.push(hit);
            }
        }
        hits
    }

    /// The journal's entries of the faults before an anomaly was complete, the latest first.
    pub(crate) fn entries_before<'a>(
        anomaly: &Anomaly,
        data: &'a RunData,
    ) -> impl Iterator<Item = &'a FaultEvent> + use<'a> {
        let witness = anomaly.witness.iter().filter(|&&at| at < data.history.len());
        let seen_ns = witness.map(|&at| data.history.get(at).time_ns()).max().unwrap_or(u64::MAX);
        // An evaluation may be recorded some time after it was made.
        let first = anomaly.witness.first().filter(|&&at| at < data.history.len());
        let evaluation = first.and_then(|&at| squall_history::Evaluation::of(data.history.get(at)));
        let seen_ns = evaluation.map_or(seen_ns, |evaluation| evaluation.time_ns);
        // A fault takes effect before its receipt is written, so use the time of its intent.
        let intents =
            data.faults.iter().filter(|event| event.phase == Phase::Intent && event.time_ns <= seen_ns);
        let last_id = intents.map(|event| event.id).max().unwrap_or_default();
        data.faults.iter().rev().filter(move |event| event.id <= last_id)
    }
}

/// Formats the hit as in `n1 was about to fsync member/wal/N-N.wal`.
impl fmt::Display for PointHit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(RemoteCall { name, to, is_pushed, .. }) = &self.remote {
            let (node, peer) = (&self.node, self.peer.as_ref().unwrap_or(to));
            return match self.call.as_str() {
                PointHit::REPLY if *is_pushed => write!(f, "{node} was about to answer `{name}` from {peer}"),
                _ if *is_pushed => write!(f, "{node} was about to read `{name}` from {peer}"),
                PointHit::REPLY => write!(f, "{node} was about to read the reply to `{name}` from {peer}"),
                _ => write!(f, "{node} was about to send `{name}` to {peer}"),
            };
        }
        let preposition = match self.call.as_str() {
            "rename" => "a file to ",
            "send" => "on ",
            _ => "",
        };
        write!(f, "{} was about to {} {preposition}{}", self.node, self.call, self.file)
    }
}

/// The contents of `points.json`.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct PointsFile {
    pub(crate) points: Vec<CrashPoint>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) calls: Vec<CallRecord>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) traces: Vec<Comparison>,
}

impl Run {
    /// `points.json`: the crash points that the nodes reached, in runs that record them.
    pub fn points_path(&self) -> PathBuf {
        self.dir().join("points.json")
    }

    /// The crash points that the nodes reached, ordered by key. Empty if the run did not record points.
    ///
    /// # Errors
    /// `points.json` exists, and cannot be read or parsed.
    pub fn points(&self) -> Result<Vec<CrashPoint>> {
        Ok(self.points_file()?.points)
    }

    /// The calls between nodes before and after each fault at a call, ordered by time.
    ///
    /// # Errors
    /// As for [`points`](Run::points).
    pub fn calls(&self) -> Result<Vec<CallRecord>> {
        Ok(self.points_file()?.calls)
    }

    pub(crate) fn points_file(&self) -> Result<PointsFile> {
        let path = self.points_path();
        let read = || match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => anyhow::Ok(PointsFile::default()),
            bytes => Ok(serde_json::from_slice(&bytes?)?),
        };
        read().with_context(|| format!("cannot read {}", path.display()))
    }

    /// Replaces `points.json` atomically.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write_points(&self, points: Vec<CrashPoint>, calls: Vec<CallRecord>) -> Result<()> {
        self.write_points_file(&PointsFile { points, calls, traces: Vec::new() })
    }

    pub(crate) fn write_points_file(&self, file: &PointsFile) -> Result<()> {
        files::replace_json(&self.points_path(), file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_from_the_start_up_is_stored_only_if_it_has_had_a_fault() {
        let calls = [(-9, None), (-5, Some(1)), (3, None)].map(|(start_ns, arm)| Exchange {
            start_ns,
            arm,
            ..Exchange::default()
        });
        let stored = CallRecord::all(&Exchanges { kinds: vec![Default::default()], calls: calls.into() });
        assert_eq!(Vec::from_iter(stored.iter().map(|it| (it.time_ns, it.arm))), [(0, Some(1)), (3, None)]);
    }
}
