//! The values of the operations that inject faults, as a history has them.

use serde::{Deserialize, Serialize};

use crate::injection::{Injection, Place};
use crate::nemesis::Plan;

/// The value of an operation that injects one fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged, expecting = "an injection must be a string, such as one or n1+n3")]
pub(crate) enum InjectValue {
    /// The nemesis plans the fault.
    New(Injection),
    /// The same, because of an event.
    After {
        /// A readable description of the event: `n2 became leader`.
        after: String,
        inject: Injection,
    },
    /// An earlier plan is repeated exactly.
    Again { again: Plan },
}

impl InjectValue {
    /// The value for an injection, with the description of the event that triggered it, if any.
    pub(crate) fn new(inject: Injection, after: Option<String>) -> InjectValue {
        match after {
            Some(after) => InjectValue::After { after, inject },
            None => InjectValue::New(inject),
        }
    }

    /// The description of the event that triggered the fault, if any.
    pub(crate) fn after(&self) -> Option<&str> {
        match self {
            InjectValue::After { after, .. } => Some(after),
            _ => None,
        }
    }
}

/// The operation that injects several faults at once. [`Chaos`](crate::Chaos) handles it itself.
pub(crate) const TOGETHER: &str = "together";

/// The value of a [`TOGETHER`] operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Together {
    /// The nodes, which are chosen once for all faults. With `None`, each fault chooses its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) nodes: Option<Place>,
    /// The kinds of fault, each with its value. If the nodes are shared, that has only the settings.
    pub(crate) faults: Vec<(String, InjectValue)>,
    /// The event that triggered faults on shared nodes, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) after: Option<String>,
}
