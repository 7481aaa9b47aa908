//! The settings of a run that a hunt records, since it deletes most folders.

use serde::{Deserialize, Serialize};

use crate::RunConfig;

/// The cluster on which a run was made.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Setup {
    /// The number of nodes; 0 if it is not known.
    pub nodes: usize,
    /// The options of the target, without secrets.
    #[serde(skip_serializing_if = "toml::Table::is_empty")]
    pub options: toml::Table,
    /// Whether the run was deterministic.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub deterministic: bool,
    /// Whether the run had `--pauses`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

impl Setup {
    /// The set-up of the run with this configuration.
    pub fn of(config: &RunConfig) -> Setup {
        Setup {
            nodes: config.nodes.len(),
            options: config.target_options.clone(),
            deterministic: config.determinism().is_some(),
            paused: config.determinism().is_some_and(|it| !it.pauses.is_empty()),
        }
    }
}
