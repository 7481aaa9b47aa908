//! The one fault that the history of a run blames most, described so that trials can find it in the schedule.

use serde::{Deserialize, Serialize};
use squall_history::{Fault, History, OpRef};

use crate::PointHit;

/// The fault that most likely caused a violation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Culprit {
    /// Its kind in the journal.
    pub kind: String,
    /// The number of phases that had ended when it began.
    pub phase: usize,
    /// The key of its crash point, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<String>,
    /// Its nodes, if a trace shows that one of them was at work on an action that the broken rule names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub traced_nodes: Vec<String>,
}

impl Culprit {
    pub(super) fn of(fault: &Fault, hit: Option<PointHit>, history: &History) -> Culprit {
        let phase = phase_at(history, fault.start_ns);
        Culprit { kind: fault.fault.clone(), phase, point: hit.map(|hit| hit.key), traced_nodes: Vec::new() }
    }
}

/// A schedule with several phases logs the beginning of each in the history.
fn phase_at(history: &History, time_ns: u64) -> usize {
    let begins_phase = |op: &OpRef<'_>| {
        !op.is_client() && op.f() == "log" && op.value().as_str().is_some_and(|it| it.starts_with("phase "))
    };
    let begun = history.iter().filter(begins_phase).filter(|op| op.time_ns() <= time_ns);
    begun.count().saturating_sub(1)
}
