//! The record of how a cluster recovered after its faults were healed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Crash, History, Process, Type};

/// How long a cluster took to answer again after healing, as measured by the nemesis operation `recover`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Recovery {
    /// Seconds until every node had answered, or until the wait timed out.
    pub took_s: f64,
    /// Seconds until each node answered.
    pub nodes: BTreeMap<String, f64>,
    /// The nodes that did not answer, with the reasons.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub silent: BTreeMap<String, String>,
}

/// The recovery at the end of a run. It counts towards the run's verdict.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FinalRecovery {
    /// Which nodes answered, and when.
    #[serde(flatten)]
    pub recovery: Recovery,
    /// The requirements that the cluster had to meet; `None` in histories from earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<Expected>,
}

/// The requirements on a cluster once all faults are healed: every node answers, and data can be written.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Expected {
    /// The time limit for recovery, in seconds.
    pub within_s: f64,
    /// For each node, the event from which its time limit counts, worded to follow "since": "it was started again".
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub since: BTreeMap<String, String>,
    /// Nodes that need not answer, and why: "its files were damaged".
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub excused: BTreeMap<String, String>,
    /// The last error, if writes were attempted and none succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_error: Option<String>,
    /// Whether the user allowed the cluster not to recover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allowed: bool,
}

/// Why a node did not answer: the decoded form of a reason in [`Recovery::silent`], which histories store as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence<'a> {
    /// No process of the target is running on the node.
    Ended,
    /// All nodes answer, but the cluster has not settled, for this reason.
    Unsettled(&'a str),
    /// A process of the node fails its health check or does not stay up. This is a whole clause.
    Unwell(&'a str),
    /// The node's last error.
    Error(&'a str),
}

impl Silence<'_> {
    /// Decodes a stored reason.
    pub fn decode(reason: &str) -> Silence<'_> {
        match (reason.strip_prefix(Recovery::UNSETTLED), reason.strip_prefix(Recovery::UNWELL)) {
            (Some(why), _) => Silence::Unsettled(why),
            (_, Some(why)) => Silence::Unwell(why),
            _ if reason == Recovery::ENDED => Silence::Ended,
            _ => Silence::Error(reason),
        }
    }
}

impl Recovery {
    /// The reason recorded for a `silent` node on which no process of the target is running.
    pub const ENDED: &str = "it has ended";

    /// The prefix of the first node's reason if all nodes answer but a failover or similar is still in progress.
    pub const UNSETTLED: &str = "the cluster has not settled: ";

    /// The prefix of the reason for a node with a process that is unhealthy or does not stay up.
    pub const UNWELL: &str = "it is not well: ";

    /// The last recovery in a history. If the run completed, this is the recovery after the final healing.
    pub fn last(history: &History) -> Option<Recovery> {
        FinalRecovery::last(history).map(|last| last.recovery)
    }

    /// Whether every node answered.
    pub fn is_complete(&self) -> bool {
        self.silent.is_empty()
    }
}

/// The log line that says why a node did not recover.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ErrorLine {
    /// The node.
    pub node: String,
    /// The line, with its numbers.
    pub line: String,
    /// Whether a process ended with the line. Otherwise it logged the line and kept running.
    pub has_ended: bool,
}

/// A loop that has stopped at a fault, although its process lives.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeadLoop {
    /// The node that has made its last call.
    pub node: String,
    /// The key of its call, `FROM>TO NAME`. Of several, it is the first in the alphabet.
    pub call: String,
    /// The seconds from one call to the next. `None` if the call listened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period_s: Option<f64>,
    /// The time of its last sign of life.
    pub last_ns: u64,
    /// The seconds for which it was awaited after the recovery.
    pub waited_s: f64,
    /// The number of the fault at which it stopped.
    pub fault: u64,
    /// That fault in words, such as `kill db`. A fault at a call is described by the report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

impl DeadLoop {
    /// The kind of anomaly.
    pub const ANOMALY: &str = "dead-loop";

    /// Their key in the value of the event of the last recovery.
    pub const KEY: &str = "dead_loops";

    /// The dead loops of the last recovery.
    pub fn all(history: &History) -> Vec<DeadLoop> {
        let Some((event, _)) = FinalRecovery::last_event(history) else { return Vec::new() };
        Vec::deserialize(&history.get(event).value()[DeadLoop::KEY]).unwrap_or_default()
    }
}

impl FinalRecovery {
    /// The kind of anomaly of a system that has not recovered.
    pub const ANOMALY: &str = "not-recovered";

    /// The key, in the value of the event, of the errors that kept running nodes from serving, by node.
    pub const LOGGED: &str = "logged";

    /// The key, in the value of the event, of the actions and loads that no longer succeed, such as `the action order`.
    /// The last error of the first is the [`write_error`](Expected::write_error).
    pub const FAILING: &str = "failing";

    /// The key, in the value of the event, of a clause on an action or a load that fails far more often than before.
    /// Its last error is the [`write_error`](Expected::write_error).
    pub const DEGRADED: &str = "degraded";

    /// The log lines that say why the last recovery failed, at most one per node without an excuse. If a process has
    /// ended with a line, the errors of running nodes are left out, since they may follow from that.
    pub fn error_lines(history: &History) -> Vec<ErrorLine> {
        let Some((event, last)) = FinalRecovery::last_event(history) else { return Vec::new() };
        let (event, crashes) = (history.get(event), Crash::all(history));
        let began_ns = event.time_ns().saturating_sub((last.recovery.took_s * 1e9) as u64);
        let excused = last.expected.map(|expected| expected.excused).unwrap_or_default();
        let silent = last.recovery.silent.iter().filter(|(node, _)| !excused.contains_key(*node));
        let ended = Vec::from_iter(silent.filter_map(|(node, said)| {
            let (_, exit) = crashes.iter().rfind(|(_, it)| it.is_exit() && it.node == *node)?;
            // Other processes of the node may still run.
            let is_down = Silence::decode(said) == Silence::Ended || exit.time_ns >= began_ns;
            let line = exit.cause.clone().filter(|line| is_down && !line.is_empty())?;
            Some(ErrorLine { node: node.clone(), line, has_ended: true })
        }));
        if !ended.is_empty() {
            return ended;
        }
        let logged = event.value().get(FinalRecovery::LOGGED).cloned().unwrap_or_default();
        let logged: BTreeMap<String, String> = serde_json::from_value(logged).unwrap_or_default();
        logged.into_iter().map(|(node, line)| ErrorLine { node, line, has_ended: false }).collect()
    }

    /// The last recovery in a history.
    pub fn last(history: &History) -> Option<FinalRecovery> {
        FinalRecovery::last_event(history).map(|(_, recovery)| recovery)
    }

    /// The last recovery in a history, with the index of its event.
    pub fn last_event(history: &History) -> Option<(usize, FinalRecovery)> {
        if !history.labels().any(|label| label.f == "recover") {
            return None;
        }
        let ended = |op: &crate::OpRef<'_>| {
            op.process() == Process::Nemesis && op.kind() == Type::Info && op.f() == "recover"
        };
        let op = history.iter().filter(ended).last()?;
        Some((op.index(), serde_json::from_value(op.value()).ok()?))
    }

    /// Whether every node answered, and data could be written if that was tried.
    pub fn is_complete(&self) -> bool {
        let written = self.expected.as_ref().is_none_or(|expected| expected.write_error.is_none());
        self.recovery.is_complete() && written
    }
}
