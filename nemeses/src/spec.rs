//! A fault as lists, schedules and hunts write it: `NAME[:SETTINGS][@NODES]`.

use std::fmt;

use anyhow::{Result, ensure};
use serde::Serialize;
use squall_history::{Effects, Unknown};

use crate::entry::{Entry, Package, Setting};
use crate::kinds::call::{self, CallAct};
use crate::nodes::{NodeChoice, majority, minority};

/// The alias for the node that a step's event came from: `kill@event`.
pub(crate) const EVENT: &str = "event";

/// A fault: `disk:eio-fsync=5%@all` has the kind `disk`, the settings `eio-fsync=5%` and the nodes `all`. Any text has
/// these parts; [`resolve`](FaultSpec::resolve) finds the nemesis that gives them a meaning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct FaultSpec(String);

impl From<&str> for FaultSpec {
    fn from(text: &str) -> FaultSpec {
        FaultSpec(text.to_owned())
    }
}

impl From<String> for FaultSpec {
    fn from(text: String) -> FaultSpec {
        FaultSpec(text)
    }
}

impl fmt::Display for FaultSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FaultSpec {
    /// The name of the nemesis in the text of a fault: `kill` of `kill:all`.
    pub fn kind_of(text: &str) -> &str {
        text.split([':', '@']).next().unwrap_or(text)
    }

    /// The fault as it was written.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name of the nemesis.
    pub fn kind(&self) -> &str {
        FaultSpec::kind_of(&self.0)
    }

    /// The text after the kind, without the colon: `halves`, `loss=5%@one`, `@one`.
    pub(crate) fn parameter(&self) -> Option<&str> {
        let rest = &self.0[self.kind().len()..];
        (!rest.is_empty()).then(|| rest.strip_prefix(':').unwrap_or(rest))
    }

    /// The settings, joined by `+`; empty if the nemesis chooses.
    pub fn settings(&self) -> &str {
        self.settings_and_nodes().0
    }

    /// The nodes, or the pattern of a fault at a call; `None` if the nemesis chooses.
    pub fn nodes(&self) -> Option<&str> {
        self.settings_and_nodes().1
    }

    fn settings_and_nodes(&self) -> (&str, Option<&str>) {
        let parameter = self.parameter().unwrap_or_default();
        match parameter.split_once('@') {
            Some((settings, nodes)) => (settings, Some(nodes)),
            None if parameter == EVENT || parameter.parse::<NodeChoice>().is_ok() => ("", Some(parameter)),
            None => (parameter, None),
        }
    }

    /// A fault of another kind on the same nodes: `kill@all` for `power:torn@all`.
    pub fn with_kind(&self, kind: &str) -> FaultSpec {
        self.nodes().map_or_else(|| kind.into(), |nodes| format!("{kind}@{nodes}").into())
    }

    /// Whether the fault is aimed at the node that an event came from.
    pub(crate) fn names_event(&self) -> bool {
        !self.is_at_call() && self.nodes() == Some(EVENT)
    }

    /// The fault as it is injected if its step's event comes from this node.
    pub fn with_event_on(&self, node: &str) -> FaultSpec {
        match self.0.strip_suffix(EVENT) {
            Some(start) if self.names_event() => format!("{start}{node}").into(),
            _ => self.clone(),
        }
    }

    /// Whether it is a fault at a call to a service.
    pub(crate) fn is_at_call(&self) -> bool {
        self.kind() == call::ENTRY.name
    }

    /// The act of a fault at a call.
    pub fn act(&self) -> Option<CallAct> {
        self.settings().parse().ok().filter(|_| self.is_at_call())
    }

    /// The call of a fault at a call, as `FROM>TO NAME`, unless its pattern has a wildcard or a count.
    pub fn exact_call(&self) -> Option<&str> {
        self.nodes().filter(|call| self.is_at_call() && !call.contains(['*', '#']))
    }

    /// Finds the nemesis among the `known` ones. The settings are validated only when its package is built.
    pub fn resolve(&self, known: &[Entry]) -> Result<KnownFault> {
        ensure!(
            !self.0.is_empty(),
            "a nemesis is missing: write a list such as partition,kill, or none for no faults"
        );
        let name = self.kind();
        let Some(&entry) = known.iter().find(|entry| entry.name == name) else {
            return Err(Unknown::new("nemesis", name, known.iter().map(|entry| entry.name)).into());
        };
        ensure!(
            !self.0[name.len()..].starts_with(':') || !entry.parameters.is_empty(),
            "{name} takes no parameter"
        );
        let names = self.settings().split('+').filter_map(|setting| setting.split('=').next());
        Ok(KnownFault {
            entry,
            parameter: self.parameter().map(str::to_owned),
            settings: names.filter(|name| !name.is_empty()).map(str::to_owned).collect(),
            nodes: self.nodes().and_then(|nodes| nodes.parse().ok()),
        })
    }
}

/// A fault together with its nemesis.
#[derive(Clone, Debug)]
pub struct KnownFault {
    pub(crate) entry: Entry,
    pub(crate) parameter: Option<String>,
    /// The names of the settings, without their values.
    settings: Vec<String>,
    /// `None` if the nemesis chooses the nodes, or has its own way to name them.
    nodes: Option<NodeChoice>,
}

impl KnownFault {
    /// The effects that the nemesis declares.
    pub fn effects(&self) -> Effects {
        self.entry.effects()
    }

    /// The nemesis with these settings. `None` if the text injects no fault.
    pub fn package(&self, setting: &Setting) -> Result<Option<Package>> {
        self.entry.package(self.parameter.as_deref(), setting)
    }

    /// Whether this fault could do what `other` does, or worse, in a cluster of this size.
    pub fn could_be(&self, other: &KnownFault, size: usize) -> bool {
        // A process that runs out of memory also ends without warning.
        let kills = |effects: Effects| effects.kills() || effects.contains(Effects::LIMITS_MEMORY);
        let is_open = self.settings.is_empty() && self.nodes.is_none();
        let has_nodes = match other.nodes {
            None => true,
            // A node chosen by name or at random may be the leader when the fault is injected.
            Some(NodeChoice::Primaries) => self.nodes != Some(NodeChoice::Followers),
            Some(_) => self.reach(size) >= other.reach(size),
        };
        self.has_kind_of(other, kills) && (is_open || self.has_settings_of(other)) && has_nodes
    }

    /// Whether this fault is no more severe than `other` in a cluster of this size.
    pub fn is_within(&self, other: &KnownFault, size: usize) -> bool {
        self.has_kind_of(other, |effects| effects.kills() && Effects::KILL.contains(effects))
            && self.has_settings_of(other)
            && self.reach(size) <= other.reach(size)
    }

    /// Whether both faults are of one kind, or `other` is a plain kill and this fault's effects count as one.
    fn has_kind_of(&self, other: &KnownFault, is_kill: fn(Effects) -> bool) -> bool {
        self.entry.name == other.entry.name || (other.effects() == Effects::KILL && is_kill(self.effects()))
    }

    fn has_settings_of(&self, other: &KnownFault) -> bool {
        other.settings.iter().all(|setting| self.settings.contains(setting))
    }

    /// The most nodes of a cluster of this size that the fault can hit.
    fn reach(&self, size: usize) -> usize {
        let reach = match &self.nodes {
            Some(NodeChoice::One | NodeChoice::Primaries) => 1,
            Some(NodeChoice::Minority | NodeChoice::MinorityThird) => minority(size),
            Some(NodeChoice::Majority) => majority(size),
            Some(NodeChoice::Followers) => size.saturating_sub(1),
            Some(NodeChoice::Nodes(names)) => names.len(),
            _ => size,
        };
        reach.clamp(1, size.max(1))
    }
}

/// Whether this text names a fault that can be injected in this setting.
pub(crate) fn suits(text: &str, setting: &Setting, known: &[Entry]) -> bool {
    let fault = FaultSpec::from(text).with_event_on("n1").resolve(known);
    matches!(fault.and_then(|fault| fault.package(setting)), Ok(Some(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_power_failure_becomes_a_kill_of_the_same_nodes() {
        let faults = ["power", "power:torn", "power:all", "power@event", "power:event", "power:lost@n1+n2"];
        let kills = faults.map(|fault| FaultSpec::from(fault).with_kind("kill").to_string());
        assert_eq!(kills, ["kill", "kill", "kill@all", "kill@event", "kill@event", "kill@n1+n2"]);
    }
}
