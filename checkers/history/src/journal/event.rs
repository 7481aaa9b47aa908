//! The lines of the fault journal.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// A measurement that shows whether a fault took effect, or was undone.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Receipt {
    /// Whether the measurement shows an effect. A passing run proves nothing about a fault that had no effect.
    pub confirmed: bool,
    /// Whether the effect can only be measured once the fault is over. If so, the receipt that is written when the
    /// fault is healed decides whether it took effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pending: bool,
    /// The measurement in words: `1,204 packets dropped`, `pid 17 in state T`.
    pub evidence: String,
    /// The measurement as named values.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub measured: Map<String, Value>,
}

impl Receipt {
    /// The key in `measured` that lists the nodes that did not answer clients before the injection, with reasons.
    pub const DOWN_BEFORE: &str = "down_before";
    /// Like `DOWN_BEFORE`, but measured after the fault was healed.
    pub const DOWN_AFTER: &str = "down_after";

    /// The `evidence` text that `squall heal` records for a fault that was still active when its run was killed.
    pub const VANISHED: &str = "vanished with its cluster";

    /// A measurement that shows an effect.
    pub fn confirmed(evidence: impl Into<String>) -> Receipt {
        Receipt { confirmed: true, pending: false, evidence: evidence.into(), measured: Map::new() }
    }

    /// A measurement that shows no effect, or none yet.
    pub fn unconfirmed(evidence: impl Into<String>) -> Receipt {
        Receipt { confirmed: false, ..Receipt::confirmed(evidence) }
    }

    /// A measurement that may show an effect when the fault is over.
    pub fn pending(evidence: impl Into<String>) -> Receipt {
        Receipt { pending: true, ..Receipt::unconfirmed(evidence) }
    }

    /// Adds a named value to `measured`.
    pub fn with(mut self, name: impl Into<String>, value: impl Into<Value>) -> Receipt {
        self.measured.insert(name.into(), value.into());
        self
    }
}

/// The stage of a fault's life cycle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The fault is about to be injected. This line is written before anything is changed.
    #[default]
    Intent,
    /// The fault is active.
    Injected,
    /// The fault could not be injected.
    Failed,
    /// The fault was undone. The receipt covers the time for which it was active.
    Healed,
}

/// A line of the fault journal, `faults.jsonl`: the lines of one fault share its `id`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FaultEvent {
    /// The fault's number, from 1.
    pub id: u64,
    /// Nanoseconds since the start of the run.
    pub time_ns: u64,
    /// The stage that the fault has reached.
    pub phase: Phase,
    /// The kind of fault: `partition`, `kill`, `pause` …
    pub fault: String,
    /// A human-readable description of the effect: `{n1} | {n2,n3}`, `n2`.
    pub what: String,
    /// The affected nodes.
    pub nodes: Vec<String>,
    /// In phase `Intent`: the additional arguments needed to replay the fault.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub args: Value,
    /// In phase `Healed`: when the healing began, in nanoseconds since the start of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began_ns: Option<u64>,
    /// The measured effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<Receipt>,
}
