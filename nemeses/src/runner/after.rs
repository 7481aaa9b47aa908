//! Faults that strike because of an event.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The value of an injection for which the schedule has waited for an event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct After {
    /// The event, for a person: `n2 became leader`.
    pub(crate) after: String,
    /// The value as it would be without an event.
    pub(crate) inject: Value,
}
