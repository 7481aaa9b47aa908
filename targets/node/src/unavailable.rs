//! The error for something that a machine cannot do, with a remedy.

use std::fmt;

use serde::{Deserialize, Serialize};

/// An error that says that the machine cannot do what was asked, with a remedy for the user.
///
/// It is wrapped in `anyhow::Error`, even if it comes from an agent on another machine: find it with `downcast_ref`. It
/// leads to exit code 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unavailable {
    /// A description of the missing or forbidden feature.
    pub what: String,
    /// How the user can fix the problem.
    pub remedy: String,
}

impl Unavailable {
    /// Creates the error from a description and a remedy.
    pub fn new(what: impl Into<String>, remedy: impl Into<String>) -> Unavailable {
        Unavailable { what: what.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.what, self.remedy)
    }
}

impl std::error::Error for Unavailable {}
