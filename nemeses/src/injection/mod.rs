//! The settings and the nodes of a fault. Only this module reads and writes `SETTINGS@NODES`.

mod place;

use std::fmt;

use anyhow::Result;
use serde::{Deserialize, Serialize};

pub use self::place::Place;
use crate::nodes::{Exchange, NodeChoice, NodeNames, SPECS};

/// The settings that move a network fault to the links of the clients: both ways, from them, and to them.
pub(crate) const FOR_CLIENTS: [&str; 3] = ["clients", "from-clients", "to-clients"];

/// The settings and the nodes of a fault. The default leaves both to the nemesis.
///
/// Its text, such as `loss=5%@one`, follows the name of a nemesis in a list or a schedule, and is the value of the
/// injecting operation in a history. Without settings the `@` is optional, so only a nemesis can tell what a text
/// without one means: see [`decide`](Injection::decide).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Option<String>", into = "Option<String>")]
pub struct Injection {
    /// The settings, joined by `+`; or a text without `@` that no nemesis has seen yet.
    settings: Option<String>,
    nodes: Option<Place>,
    /// Whether nodes without settings are written without the `@`.
    is_short: bool,
}

/// An injection as its nemesis understands it. A part that is `None` is left to the nemesis.
pub(crate) struct Parsed<S> {
    pub(crate) settings: Option<S>,
    /// Nodes that are named have their own names here.
    pub(crate) nodes: Option<NodeChoice>,
    /// The injection, [decided](Injection::decide).
    pub(crate) injection: Injection,
}

impl Injection {
    /// These settings, on nodes that the nemesis chooses. An empty text leaves the settings to it too.
    pub(crate) fn with_settings(settings: impl Into<String>) -> Injection {
        let settings = Some(settings.into()).filter(|settings| !settings.is_empty());
        Injection { settings, ..Injection::default() }
    }

    /// Only these nodes, written without the `@`.
    pub(crate) fn of_nodes(nodes: impl Into<Place>) -> Injection {
        Injection { settings: None, nodes: Some(nodes.into()), is_short: true }
    }

    /// The same settings on other nodes.
    pub(crate) fn on(&self, nodes: impl Into<Place>) -> Injection {
        let settings = self.settings().unwrap_or_default();
        Injection { nodes: Some(nodes.into()), ..Injection::with_settings(settings) }
    }

    /// Drops the `@` if there are no settings, and the nodes cannot be mistaken for any.
    pub(crate) fn shortened(mut self) -> Injection {
        let choices = self.nodes.iter().flat_map(Place::choices);
        self.is_short = self.settings.is_none() && choices.into_iter().all(NodeChoice::is_unmistakable);
        self
    }

    /// Like `on`, but stays short if it was.
    pub(crate) fn moved_to(&self, nodes: impl Into<Place>) -> Injection {
        let moved = self.on(nodes);
        if self.is_short { moved.shortened() } else { moved }
    }

    /// The injection with two nodes swapped.
    pub(crate) fn exchanged(self, exchange: &Exchange, names: &NodeNames) -> Injection {
        match &self.nodes {
            Some(nodes) => self.moved_to(nodes.exchanged(exchange, names)),
            None => self,
        }
    }

    pub(crate) fn settings(&self) -> Option<&str> {
        self.settings.as_deref()
    }

    pub(crate) fn nodes(&self) -> Option<&Place> {
        self.nodes.as_ref()
    }

    /// Whether everything is left to the nemesis.
    pub(crate) fn is_open(&self) -> bool {
        self.settings.is_none() && self.nodes.is_none()
    }

    /// Whether its text begins with the `@`.
    pub(crate) fn begins_with_sign(&self) -> bool {
        self.settings.is_none() && self.nodes.is_some() && !self.is_short
    }

    /// Whether it names the leaders, as its nodes or as the shape of a partition.
    pub(crate) fn names_primaries(&self) -> bool {
        let mut places: Vec<Place> = self.nodes.iter().cloned().collect();
        places.extend(self.settings().unwrap_or_default().split('+').map(Place::from));
        places.iter().any(|place| place.choices().contains(&&NodeChoice::Primaries))
    }

    /// The nodes that a text without `@` stands for, unless it is a setting.
    pub(crate) fn short_nodes(&self, names: &NodeNames) -> Option<Place> {
        let (Some(text), None) = (self.settings(), &self.nodes) else { return None };
        let is_for_clients =
            text.split('+').any(|word| FOR_CLIENTS.contains(&word) && names.resolve(word).is_none());
        if is_for_clients || text.contains('=') {
            return None;
        }
        let place = Place::from(text);
        let names_nodes = place.choices().iter().all(|choice| choice.may_be_in(names));
        names_nodes.then_some(place)
    }

    /// Parses the settings. A text without `@` counts as settings if `parse` accepts it, and else as nodes if it can
    /// be. Also returns the injection with that decision made.
    pub(crate) fn decide<S>(
        &self,
        names: &NodeNames,
        parse: impl FnOnce(&str) -> Result<S>,
    ) -> Result<(Option<S>, Injection)> {
        match self.settings().map(parse).transpose() {
            Ok(settings) => Ok((settings, self.clone())),
            Err(error) => Ok((None, Injection::of_nodes(self.short_nodes(names).ok_or(error)?))),
        }
    }

    /// Like `decide`, for a fault that acts on whole nodes.
    pub(crate) fn parse<S>(
        &self,
        names: &NodeNames,
        parse: impl FnOnce(&str) -> Result<S>,
    ) -> Result<Parsed<S>> {
        let (settings, injection) = self.decide(names, parse)?;
        let nodes = injection.nodes().map(|nodes| nodes.choice(names)).transpose()?;
        Ok(Parsed { settings, nodes, injection })
    }

    /// Like `parse`, for a fault without settings.
    pub(crate) fn parse_nodes(&self, names: &NodeNames) -> Result<Parsed<()>> {
        self.parse(names, |text| Err(names.unknown("choice of nodes", text, &SPECS)))
    }
}

impl From<&str> for Injection {
    fn from(text: &str) -> Injection {
        match text.split_once('@') {
            Some((settings, nodes)) => Injection::with_settings(settings).on(nodes),
            None => Injection { settings: Some(text.to_owned()), ..Injection::default() },
        }
    }
}

impl fmt::Display for Injection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.settings().unwrap_or_default())?;
        match &self.nodes {
            Some(nodes) if self.is_short => write!(f, "{nodes}"),
            Some(nodes) => write!(f, "@{nodes}"),
            None => Ok(()),
        }
    }
}

impl From<Option<String>> for Injection {
    fn from(text: Option<String>) -> Injection {
        text.as_deref().map(Injection::from).unwrap_or_default()
    }
}

impl From<Injection> for Option<String> {
    fn from(injection: Injection) -> Option<String> {
        if injection.is_open() { None } else { Some(injection.to_string()) }
    }
}

#[cfg(test)]
mod tests;
