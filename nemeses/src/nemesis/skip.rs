//! The reason for which an injection is left out.

use std::fmt;

/// An error of a plan: the injection would be pointless or unfair now, for this reason. It is left out of the journal.
#[derive(Debug)]
pub(crate) struct Skip(pub(crate) String);

impl Skip {
    /// The fault would hit these nodes, which are exempt from it.
    pub(crate) fn exempt(nodes: &[String]) -> Skip {
        Skip(format!("a label exempts {} from it", crate::words::nodes(nodes)))
    }
}

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "skipped, because {}", self.0)
    }
}

impl std::error::Error for Skip {}
