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
    /// Earlier hunts recorded the set-up of a run only in the command that repeats it.
    pub(crate) fn of_old_command(again: &str) -> Setup {
        let words = squall_base::shell::shell_words(again);
        let values = |flag: &'static str| {
            words.windows(2).filter(move |pair| pair[0] == flag).map(|pair| pair[1].as_str())
        };
        let options = values("-o").filter_map(|option| option.split_once('='));
        Setup {
            nodes: values("--nodes").find_map(|nodes| nodes.parse().ok()).unwrap_or_default(),
            options: options.map(|(name, value)| (name.to_owned(), value.into())).collect(),
            deterministic: words.iter().any(|word| word == "--deterministic"),
            paused: values("--pauses").any(|item| item != squall_history::pauses::Choice::NONE),
        }
    }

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
