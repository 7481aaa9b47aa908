//! Injections as text: `SETTINGS@NODES`, either of which may be missing.

use std::convert::Infallible;
use std::str::FromStr;

use anyhow::{Error, Result, bail};
use serde_json::Value;

use crate::context::NodeNames;
use crate::nodes::{NodeChoice, SPECS, is_list, is_spec, unknown};

/// The settings that move a network fault to the links of the clients: both ways, from them, and to them.
pub(crate) const FOR_CLIENTS: [&str; 3] = ["clients", "from-clients", "to-clients"];

/// Whether a word is a setting for clients, and names no node.
fn is_only_for_clients(word: &str) -> bool {
    FOR_CLIENTS.contains(&word) && NodeNames::current().resolve(word).is_none()
}

/// The settings and the nodes of an injection. Its text form, such as `loss=5%@one`, follows the name of a nemesis in a
/// list or a schedule, and is the value of the injecting operation. Without settings, the `@` is optional: `one`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Injection<S, N = NodeChoice> {
    /// `None` lets the nemesis choose. The same holds for `nodes`.
    pub(crate) settings: Option<S>,
    pub(crate) nodes: Option<N>,
}

impl<S, N: FromStr<Err = Error>> Injection<S, N> {
    /// Parses `text`, using `settings` for the part before the `@`.
    pub(crate) fn parse(text: &str, settings: impl FnOnce(&str) -> Result<S>) -> Result<Injection<S, N>> {
        if let Some((before, nodes)) = text.split_once('@') {
            let settings = if before.is_empty() { None } else { Some(settings(before)?) };
            return Ok(Injection { settings, nodes: Some(nodes.parse()?) });
        }
        match (settings(text), text.parse()) {
            (Ok(settings), _) => Ok(Injection { settings: Some(settings), nodes: None }),
            // Text with a `=`, or with a setting for clients that is no node's name, is a mistake in the settings.
            (Err(_), Ok(nodes)) if !text.contains('=') && !text.split('+').any(is_only_for_clients) => {
                Ok(Injection { settings: None, nodes: Some(nodes) })
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Parses the value of an operation. Null leaves everything to the nemesis.
    pub(crate) fn of(value: &Value, settings: impl FnOnce(&str) -> Result<S>) -> Result<Injection<S, N>> {
        match value {
            Value::Null => Ok(Injection { settings: None, nodes: None }),
            Value::String(text) => Injection::parse(text, settings),
            other => bail!("an injection must be a string, such as one or n1+n3, not {other}"),
        }
    }
}

impl<S> Injection<S> {
    /// Parses what follows the name of a nemesis, for a cluster of `n` nodes.
    pub(crate) fn checked(
        text: Option<&str>,
        n: usize,
        settings: impl FnOnce(&str) -> Result<S>,
    ) -> Result<Injection<S>> {
        let Some(text) = text else { return Ok(Injection { settings: None, nodes: None }) };
        let Injection { settings, nodes } = Injection::parse(text, settings)?;
        Ok(Injection { settings, nodes: nodes.map(|nodes: NodeChoice| nodes.checked(n)).transpose()? })
    }
}

/// Formats an injection as text. Empty settings are omitted.
pub(crate) fn text(settings: &str, nodes: &str) -> String {
    if settings.is_empty() { nodes.to_owned() } else { format!("{settings}@{nodes}") }
}

/// Like `text`, for nodes as a user wrote them. Keeps the `@` before a name, which may also be that of a setting.
pub(crate) fn text_of_written(settings: &str, nodes: &str) -> String {
    if is_list(nodes) || is_spec(nodes) { text(settings, nodes) } else { format!("{settings}@{nodes}") }
}

/// The settings parser for a nemesis that takes only nodes. Always fails.
pub(crate) fn nothing(text: &str) -> Result<Infallible> {
    Err(unknown("choice of nodes", text, &SPECS))
}

#[cfg(test)]
mod tests;
