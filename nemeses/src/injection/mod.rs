//! Injections as text: `SETTINGS@NODES`, either of which may be missing.

use std::convert::Infallible;
use std::str::FromStr;

use anyhow::{Error, Result, bail};
use serde_json::Value;

use crate::nodes::{NodeChoice, SPECS, unknown};

/// What an injection does, and to which nodes. As text it follows the name of a nemesis in a list or a schedule, and is
/// the value of the operation that injects: `loss=5%@one`. Without settings the `@` may be missing too: `one`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Injection<S, N = NodeChoice> {
    /// `None` lets the nemesis choose, as with the nodes.
    pub(crate) settings: Option<S>,
    pub(crate) nodes: Option<N>,
}

impl<S, N: FromStr<Err = Error>> Injection<S, N> {
    /// Parses a text, the part before the `@` with `settings`.
    pub(crate) fn parse(text: &str, settings: impl FnOnce(&str) -> Result<S>) -> Result<Injection<S, N>> {
        if let Some((before, nodes)) = text.split_once('@') {
            let settings = if before.is_empty() { None } else { Some(settings(before)?) };
            return Ok(Injection { settings, nodes: Some(nodes.parse()?) });
        }
        match (settings(text), text.parse()) {
            (Ok(settings), _) => Ok(Injection { settings: Some(settings), nodes: None }),
            // The name of a node has no `=`, so that is a mistake in the settings.
            (Err(_), Ok(nodes)) if !text.contains('=') => {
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
            other => bail!("an injection is text, such as one or n1+n3, not {other}"),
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

/// An injection with these settings, or with none if they are empty, on these nodes.
pub(crate) fn text(settings: &str, nodes: &str) -> String {
    if settings.is_empty() { nodes.to_owned() } else { format!("{settings}@{nodes}") }
}

/// The settings of a nemesis that takes nodes alone: there are none.
pub(crate) fn nothing(text: &str) -> Result<Infallible> {
    Err(unknown("choice of nodes", text, &SPECS).into())
}

#[cfg(test)]
mod tests;
