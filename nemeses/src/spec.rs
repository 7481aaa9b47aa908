//! A fault as lists, schedules and hunts write it: `NAME[:SETTINGS][@NODES]`.

use anyhow::{Result, ensure};
use squall_history::{Effects, Unknown};

use crate::entry::{Entry, Package, Setting};
use crate::nodes::{NodeChoice, majority, minority};

/// A parsed fault: `disk:eio-fsync=5%@all` has the nemesis `disk`, the setting `eio-fsync` and the nodes `all`.
#[derive(Clone, Debug)]
pub struct FaultSpec {
    pub(crate) entry: Entry,
    /// The text after the name, without the colon: `halves`, `loss=5%@one`, `@one`.
    pub(crate) parameter: Option<String>,
    /// The names of the settings, without their values.
    settings: Vec<String>,
    /// `None` if the nemesis chooses the nodes, or has its own way to name them.
    nodes: Option<NodeChoice>,
}

impl FaultSpec {
    /// Parses a fault of one of the `known` nemeses. Its settings are validated only when its package is built.
    pub fn parse(text: &str, known: &[Entry]) -> Result<FaultSpec> {
        ensure!(
            !text.is_empty(),
            "a nemesis is missing: write a list such as partition,kill, or none for no faults"
        );
        let (name, rest) = text.split_at(FaultSpec::kind_of(text).len());
        let Some(&entry) = known.iter().find(|entry| entry.name == name) else {
            return Err(Unknown::new("nemesis", name, known.iter().map(|entry| entry.name)).into());
        };
        ensure!(!rest.starts_with(':') || !entry.parameters.is_empty(), "{name} takes no parameter");
        let parameter = rest.strip_prefix(':').unwrap_or(rest);
        let (settings, nodes) = match parameter.split_once('@') {
            Some((settings, nodes)) => (settings, nodes.parse().ok()),
            None => parameter.parse().map_or((parameter, None), |nodes| ("", Some(nodes))),
        };
        let names = settings.split('+').filter_map(|setting| setting.split('=').next());
        let settings = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        Ok(FaultSpec { entry, parameter: (!rest.is_empty()).then(|| parameter.to_owned()), settings, nodes })
    }

    /// The name of the nemesis in the text of a fault: `kill` of `kill:all`.
    pub fn kind_of(text: &str) -> &str {
        text.split([':', '@']).next().unwrap_or(text)
    }

    /// The effects that the nemesis declares.
    pub fn effects(&self) -> Effects {
        self.entry.effects()
    }

    /// The nemesis with these settings. `None` if the text injects no fault.
    pub fn package(&self, setting: &Setting) -> Result<Option<Package>> {
        self.entry.package(self.parameter.as_deref(), setting)
    }

    /// Whether this fault could do what `other` does, or worse, in a cluster of this size.
    pub fn could_be(&self, other: &FaultSpec, size: usize) -> bool {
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
    pub fn is_within(&self, other: &FaultSpec, size: usize) -> bool {
        self.has_kind_of(other, |effects| effects.kills() && Effects::KILL.contains(effects))
            && self.has_settings_of(other)
            && self.reach(size) <= other.reach(size)
    }

    /// Whether both faults are of one kind, or `other` is a plain kill and this fault's effects count as one.
    fn has_kind_of(&self, other: &FaultSpec, is_kill: fn(Effects) -> bool) -> bool {
        self.entry.name == other.entry.name || (other.effects() == Effects::KILL && is_kill(self.effects()))
    }

    fn has_settings_of(&self, other: &FaultSpec) -> bool {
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
    matches!(FaultSpec::parse(text, known).and_then(|fault| fault.package(setting)), Ok(Some(_)))
}
