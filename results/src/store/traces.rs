//! The stored traces of actions, in `points.json`, and the conclusions from them, in `run.toml`.

use serde::{Deserialize, Serialize};

/// The reason for which a call counts as part of an action, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Basis {
    /// Its caller was at work on the action, and on something else.
    #[default]
    Overlap,
    /// Its caller was at work on nothing else.
    Time,
    /// Another call of its transaction has a value of the action.
    Transaction,
    /// It has the action's number, or an id that first appeared in the action.
    Value,
}

/// The trace of an action that went wrong, and that of a similar action without a fault.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// The time of the rule's evaluation, or of the failed recovery.
    pub(crate) broken_ns: u64,
    pub(crate) failed: Trace,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) good: Option<Trace>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Trace {
    pub(crate) action: String,
    pub(crate) number: u64,
    pub(crate) steps: Vec<Step>,
    /// The number of further calls.
    pub(crate) left_out: usize,
}

/// A call in a trace.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Step {
    /// The time since the start of the action.
    pub(crate) after_ns: u64,
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) name: String,
    pub(crate) request: String,
    pub(crate) status: String,
    pub(crate) reply: String,
    pub(crate) basis: Basis,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) arm: Option<u64>,
}

/// The relation of a fault to an action that a broken rule names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Suspicion {
    /// It hit a node that had just been at work on the action.
    Near,
    /// It hit a call of the action.
    InTrace,
}

/// A fault that may have caused the broken rule or the failed recovery at `broken_ns`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Suspect {
    pub(crate) broken_ns: u64,
    pub(crate) arm: u64,
    pub(crate) suspicion: Suspicion,
    /// The number of the action.
    pub(crate) action: Option<u64>,
    /// Of equal suspicions, the one with the lower rank is the likelier.
    #[serde(default)]
    pub(crate) rank: u32,
    /// The action's last change before the fault, and whether another followed. One mistake usually shows at all calls
    /// between two changes, and with several acts. An action that has failed has only one stage.
    pub(crate) stage: String,
    /// Whether the rule does not name the action, which only looks unfinished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unnamed: bool,
}

/// A fault at no call that hit a node which was at work on an action that the rule broken at `broken_ns` names.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SuspectOutage {
    pub(crate) broken_ns: u64,
    /// The fault's number in the journal.
    pub(crate) fault: u64,
}
