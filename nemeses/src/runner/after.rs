//! Faults that are triggered by an event.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The value of an injection that an event triggered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct After {
    /// A readable description of the event: `n2 became leader`.
    pub(crate) after: String,
    /// The value that the injection would have without a trigger.
    pub(crate) inject: Value,
}
