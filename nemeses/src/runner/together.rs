//! Faults that strike at the same moment.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The operation that [`Chaos`](crate::Chaos) itself answers: several faults at once.
pub(crate) const TOGETHER: &str = "together";

/// Its value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Together {
    /// A [`NodeChoice`](crate::NodeChoice) as text: these nodes are chosen once, for all. Without it each fault chooses
    /// for itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) nodes: Option<String>,
    /// Kinds of fault, each with the value of its injection; if they share nodes, with its settings.
    pub(crate) faults: Vec<(String, Value)>,
    /// The event for which the schedule has waited, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) after: Option<String>,
}
