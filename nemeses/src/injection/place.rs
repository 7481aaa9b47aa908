//! The part of a fault after the `@`.

use std::fmt;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::nodes::{EVENT, Exchange, NodeChoice, NodeNames, REST};

/// Where a fault acts, in the words in which it was written. Any text is a place, and is printed unchanged; only a
/// cluster can tell whether its words name nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Place {
    /// Some nodes: `one`, `n1+n3`, `api`.
    Nodes(NodeChoice),
    /// The node that a step's event came from: `event`.
    Event,
    /// The links from some nodes to others: `n1>n2+n3`, `one<>rest`.
    Links {
        /// The senders. `None` stands for all nodes but the receivers.
        from: Option<NodeChoice>,
        /// The receivers. `None` stands for all nodes but the senders.
        to: Option<NodeChoice>,
        /// Whether the reverse direction is meant too.
        both: bool,
    },
    /// The calls that match a pattern: `api>db COMMIT#2`.
    Calls(String),
}

impl Place {
    /// The node, or the replicas, with this name.
    pub fn named(name: &str) -> Place {
        Place::Nodes(NodeChoice::Nodes(vec![name.to_owned()]))
    }

    /// The node with this index, whatever its name is: `n1` for 0.
    pub fn numbered(index: usize) -> Place {
        Place::named(&squall_history::node_names::numbered(index))
    }

    /// The choices of nodes that the place consists of.
    pub(super) fn choices(&self) -> Vec<&NodeChoice> {
        match self {
            Place::Nodes(nodes) => vec![nodes],
            Place::Links { from, to, .. } => from.iter().chain(to).collect(),
            Place::Event | Place::Calls(_) => Vec::new(),
        }
    }

    /// The place as a choice among the nodes of a cluster, for a fault that acts on whole nodes.
    ///
    /// # Errors
    /// A word names no node on which faults act.
    pub(crate) fn choice(&self, names: &NodeNames) -> Result<NodeChoice> {
        match self {
            Place::Nodes(nodes) => nodes.resolved(names),
            other => NodeChoice::Nodes(vec![other.to_string()]).resolved(names),
        }
    }

    /// The place with two nodes swapped.
    pub(crate) fn exchanged(&self, exchange: &Exchange, names: &NodeNames) -> Place {
        match self {
            Place::Nodes(nodes) => Place::Nodes(nodes.exchanged(exchange, names)),
            Place::Links { from, to, both } => Place::Links {
                from: from.as_ref().map(|nodes| nodes.exchanged(exchange, names)),
                to: to.as_ref().map(|nodes| nodes.exchanged(exchange, names)),
                both: *both,
            },
            Place::Event | Place::Calls(_) => self.clone(),
        }
    }
}

impl From<NodeChoice> for Place {
    fn from(nodes: NodeChoice) -> Place {
        Place::Nodes(nodes)
    }
}

impl From<&str> for Place {
    fn from(text: &str) -> Place {
        if text == EVENT {
            Place::Event
        } else if let Some((from, to)) = text.split_once("<>") {
            Place::Links { from: side(from), to: side(to), both: true }
        } else if let Some((from, to)) = text.split_once('>') {
            Place::Links { from: side(from), to: side(to), both: false }
        } else {
            Place::Nodes(text.into())
        }
    }
}

fn side(text: &str) -> Option<NodeChoice> {
    if text == REST { None } else { Some(text.into()) }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Nodes(nodes) => nodes.fmt(f),
            Place::Event => f.write_str(EVENT),
            Place::Links { from, to, both } => {
                write_side(from.as_ref(), f)?;
                f.write_str(if *both { "<>" } else { ">" })?;
                write_side(to.as_ref(), f)
            }
            Place::Calls(pattern) => f.write_str(pattern),
        }
    }
}

fn write_side(side: Option<&NodeChoice>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match side {
        Some(nodes) => write!(f, "{nodes}"),
        None => f.write_str(REST),
    }
}

impl From<String> for Place {
    fn from(text: String) -> Place {
        text.as_str().into()
    }
}

impl From<Place> for String {
    fn from(place: Place) -> String {
        place.to_string()
    }
}
