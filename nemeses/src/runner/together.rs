//! Faults that are injected at the same moment.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The operation that injects several faults at once. [`Chaos`](crate::Chaos) handles it itself.
pub(crate) const TOGETHER: &str = "together";

/// The value of a [`TOGETHER`] operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Together {
    /// A [`NodeChoice`](crate::NodeChoice) as text, resolved once for all faults. With `None`, each fault chooses its
    /// own nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) nodes: Option<String>,
    /// The kinds of fault, each with the value of its injection, or with only its settings if the nodes are shared.
    pub(crate) faults: Vec<(String, Value)>,
    /// The event that triggered the faults, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) after: Option<String>,
}
