//! A fault as lists, schedules and hunts name it: `KIND[:SETTINGS][@NODES]`.

use std::fmt;

use anyhow::{Result, ensure};
use serde::Serialize;
use squall_history::{Effects, Unknown};

use crate::entry::{Entry, Setting};
use crate::injection::{Injection, Place};
use crate::kinds::call::{self, CallAct};
use crate::nodes::{NodeChoice, NodeNames, majority, minority};

/// A fault: `disk:eio-fsync=5%@all` has the kind `disk`, the settings `eio-fsync=5%` and the nodes `all`. Any text has
/// these parts; [`resolve`](FaultSpec::resolve) finds the nemesis that gives them a meaning.
///
/// It is printed as it was written, since the times that a seed gives a fault depend on that text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "String")]
pub struct FaultSpec {
    kind: String,
    injection: Injection,
}

impl From<&str> for FaultSpec {
    fn from(text: &str) -> FaultSpec {
        let (kind, rest) = text.split_at(text.find([':', '@']).unwrap_or(text.len()));
        let mut injection = match rest.strip_prefix(':') {
            Some(parameter) => parameter.into(),
            None if rest.is_empty() => Injection::default(),
            None => rest.into(),
        };
        if kind == call::ENTRY.name
            && let Some(pattern) = injection.nodes()
        {
            injection = injection.on(Place::Calls(pattern.to_string()));
        }
        FaultSpec::of(kind, injection)
    }
}

impl fmt::Display for FaultSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.has_colon() { ":" } else { "" };
        write!(f, "{}{colon}{}", self.kind, self.injection)
    }
}

impl From<FaultSpec> for String {
    fn from(fault: FaultSpec) -> String {
        fault.to_string()
    }
}

impl FaultSpec {
    /// A fault of this kind with these settings, which may be empty. The nemesis chooses the nodes.
    pub fn new(kind: &str, settings: impl Into<String>) -> FaultSpec {
        FaultSpec::of(kind, Injection::with_settings(settings))
    }

    pub(crate) fn of(kind: &str, injection: Injection) -> FaultSpec {
        FaultSpec { kind: kind.to_owned(), injection }
    }

    /// A fault of this kind on these nodes. The nemesis chooses the settings.
    pub fn plain(kind: &str, nodes: impl Into<Place>) -> FaultSpec {
        FaultSpec::new(kind, "").on(nodes)
    }

    /// The fault with this act at the calls of a pattern.
    pub fn at_call(act: CallAct, pattern: &str) -> FaultSpec {
        FaultSpec::new(call::ENTRY.name, act.to_string()).on(Place::Calls(pattern.to_owned()))
    }

    /// The faults of a list such as `partition:{n1|n2,n3},kill`. Commas within braces separate a partition's nodes.
    pub fn list(text: &str) -> Vec<FaultSpec> {
        let mut depth = 0;
        let items = text.split(|sign| {
            depth += i32::from(sign == '{') - i32::from(sign == '}');
            sign == ',' && depth == 0
        });
        items.map(|item| item.trim().into()).collect()
    }

    /// The same kind and settings on other nodes.
    pub fn on(&self, nodes: impl Into<Place>) -> FaultSpec {
        FaultSpec::of(&self.kind, self.injection.on(nodes))
    }

    /// The name of the nemesis.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Whether the fault is only this word, without settings or nodes.
    pub fn is(&self, word: &str) -> bool {
        self.kind == word && self.injection.is_open()
    }

    pub(crate) fn injection(&self) -> &Injection {
        &self.injection
    }

    fn has_colon(&self) -> bool {
        !self.injection.is_open() && !self.injection.begins_with_sign()
    }

    /// The settings, joined by `+`; empty if the nemesis chooses.
    pub fn settings(&self) -> &str {
        self.settings_and_nodes(&NodeNames::default()).0
    }

    /// The nodes; `None` if the nemesis chooses.
    pub fn nodes(&self) -> Option<Place> {
        self.settings_and_nodes(&NodeNames::default()).1
    }

    /// Without the nemesis, a text without `@` counts as nodes wherever it can. A fault at a call has no nodes.
    pub(crate) fn settings_and_nodes(&self, names: &NodeNames) -> (&str, Option<Place>) {
        match self.injection.short_nodes(names).filter(|_| !self.is_at_call()) {
            Some(nodes) => ("", Some(nodes)),
            None => (self.injection.settings().unwrap_or_default(), self.injection.nodes().cloned()),
        }
    }

    /// A fault of another kind on the same nodes: `kill@all` for `power:torn@all`.
    pub fn with_kind(&self, kind: &str) -> FaultSpec {
        match self.nodes() {
            Some(nodes) => FaultSpec::plain(kind, nodes),
            None => FaultSpec::new(kind, ""),
        }
    }

    /// Whether the fault is aimed at the node that an event came from.
    pub(crate) fn names_event(&self) -> bool {
        !self.is_at_call() && self.nodes() == Some(Place::Event)
    }

    /// The fault as it is injected if its step's event comes from the first node.
    pub fn with_event_on_first_node(&self) -> FaultSpec {
        if !self.names_event() {
            return self.clone();
        }
        match self.injection.nodes() {
            Some(_) => self.on(Place::numbered(0)),
            None => FaultSpec::of(&self.kind, Injection::of_nodes(Place::numbered(0))),
        }
    }

    /// Whether it is a fault at a call to a service.
    pub(crate) fn is_at_call(&self) -> bool {
        self.kind == call::ENTRY.name
    }

    /// The act of a fault at a call.
    pub fn act(&self) -> Option<CallAct> {
        if !self.is_at_call() {
            return None;
        }
        self.injection.settings().unwrap_or_default().parse().ok()
    }

    /// The pattern of a fault at a call, if it has one.
    pub fn calls(&self) -> Option<&str> {
        match self.injection.nodes() {
            Some(Place::Calls(pattern)) => Some(pattern),
            _ => None,
        }
    }

    /// The call of a fault at a call, as `FROM>TO NAME`, unless its pattern has a wildcard or a count.
    pub fn exact_call(&self) -> Option<&str> {
        self.calls().filter(|call| !call.contains(['*', '#']))
    }

    /// Finds the nemesis among the `known` ones.
    pub(crate) fn entry<'a>(&self, known: &'a [Entry]) -> Result<&'a Entry> {
        ensure!(
            !self.is(""),
            "a nemesis is missing: write a list such as partition,kill, or none for no faults"
        );
        let Some(entry) = known.iter().find(|entry| entry.name == self.kind) else {
            return Err(Unknown::new("nemesis", &self.kind, known.iter().map(|entry| entry.name)).into());
        };
        ensure!(!self.has_colon() || !entry.parameters.is_empty(), "{} takes no parameter", self.kind);
        Ok(entry)
    }

    /// The fault with its nemesis and its nodes, for comparing it with others. Its settings are not validated.
    pub fn resolve(&self, known: &[Entry], setting: &Setting) -> Result<KnownFault> {
        let names = setting.node_names();
        let (settings, nodes) = self.settings_and_nodes(&names);
        let settings = settings.split('+').filter_map(|setting| setting.split('=').next());
        let nodes = match nodes {
            Some(Place::Nodes(nodes)) if nodes.may_be_in(&names) => Some(nodes.expanded(&names)),
            // A fault on the links to named nodes reaches as far as its longer list.
            Some(Place::Links { from, to: Some(NodeChoice::Nodes(to)), .. }) => match from {
                Some(NodeChoice::Nodes(from)) if from.len() > to.len() => Some(NodeChoice::Nodes(from)),
                _ => Some(NodeChoice::Nodes(to)),
            },
            _ => None,
        };
        let entry = self.entry(known)?;
        Ok(KnownFault {
            kind: entry.name,
            effects: entry.effects(),
            settings: settings.filter(|name| !name.is_empty()).map(str::to_owned).collect(),
            nodes,
        })
    }

    /// Whether the fault can be injected in this setting.
    pub(crate) fn suits(&self, setting: &Setting, known: &[Entry]) -> bool {
        let fault = self.with_event_on_first_node();
        let package = fault.entry(known).and_then(|entry| entry.package(&fault.injection, setting));
        matches!(package, Ok(Some(_)))
    }
}

/// A fault together with its nemesis.
#[derive(Clone, Debug)]
pub struct KnownFault {
    kind: &'static str,
    effects: Effects,
    /// The names of the settings, without their values.
    settings: Vec<String>,
    /// `None` if the nemesis chooses the nodes, or has its own way to name them.
    nodes: Option<NodeChoice>,
}

impl KnownFault {
    /// The effects that the nemesis declares.
    pub fn effects(&self) -> Effects {
        self.effects
    }

    /// Whether this fault could do what `other` does, or worse, in a cluster of this size.
    pub fn could_be(&self, other: &KnownFault, size: usize) -> bool {
        // A process that runs out of memory also ends without warning.
        let is_kill = self.effects.kills() || self.effects.contains(Effects::LIMITS_MEMORY);
        let is_open = self.settings.is_empty() && self.nodes.is_none();
        let has_nodes = match other.nodes {
            None => true,
            // A node chosen by name or at random may be the leader when the fault is injected.
            Some(NodeChoice::Primaries) => self.nodes != Some(NodeChoice::Followers),
            Some(_) => self.reach(size) >= other.reach(size),
        };
        self.has_kind_of(other, is_kill) && (is_open || self.has_settings_of(other)) && has_nodes
    }

    /// Whether this fault is no more severe than `other` in a cluster of this size.
    pub fn is_within(&self, other: &KnownFault, size: usize) -> bool {
        let is_kill = self.effects.kills() && Effects::KILL.contains(self.effects);
        self.has_kind_of(other, is_kill)
            && self.has_settings_of(other)
            && self.reach(size) <= other.reach(size)
    }

    /// Whether both faults are of one kind, or `other` is a plain kill and this fault counts as one.
    fn has_kind_of(&self, other: &KnownFault, is_kill: bool) -> bool {
        self.kind == other.kind || (is_kill && other.effects == Effects::KILL)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::BUILT_IN;

    #[test]
    fn a_fault_is_printed_as_it_was_written() {
        for text in [
            "kill",
            "kill:",
            "kill@",
            "kill:all",
            "kill@all",
            "kill:event",
            "kill@n1..n3+db",
            "disk:eio-fsync=5%@one",
            "packets:loss@n1+n2<>rest",
            "packets@rest>one",
            "partition:{n1, n2|n3}+reset",
            "call:error=500@api>db GET /a@b>c#2",
        ] {
            assert_eq!(FaultSpec::from(text).to_string(), text);
        }
    }

    #[test]
    fn a_fault_has_a_kind_settings_and_nodes() {
        let links = Place::Links { from: Some(NodeChoice::One), to: None, both: true };
        for (text, kind, settings, nodes) in [
            ("kill", "kill", "", None),
            ("kill:all", "kill", "", Some(NodeChoice::All.into())),
            ("power:torn", "power", "torn", None),
            ("pause@event", "pause", "", Some(Place::Event)),
            ("packets:loss=5%@one<>rest", "packets", "loss=5%", Some(links)),
            ("packets:delay=200ms+clients", "packets", "delay=200ms+clients", None),
            ("call:error@api>db", "call", "error", Some(Place::Calls("api>db".to_owned()))),
        ] {
            let fault = FaultSpec::from(text);
            assert_eq!((fault.kind(), fault.settings(), fault.nodes()), (kind, settings, nodes));
        }
        let list = FaultSpec::list("partition:{n1,n2|n3}+reset, kill");
        assert_eq!(list, ["partition:{n1,n2|n3}+reset", "kill"].map(FaultSpec::from));
    }

    /// Regression: a maintenance operation named `event` was taken for a choice of nodes.
    #[test]
    fn the_bare_word_event_is_left_to_the_nemesis() {
        let fault = FaultSpec::from("maintenance:event");
        assert_eq!((fault.injection().settings(), fault.injection().nodes()), (Some("event"), None));
        assert_eq!(FaultSpec::from("kill:event").with_event_on_first_node().to_string(), "kill:n1");
    }

    #[test]
    fn a_power_failure_becomes_a_kill_of_the_same_nodes() {
        let faults = ["power", "power:torn", "power:all", "power@event", "power:event", "power:lost@n1+n2"];
        let kills = faults.map(|fault| FaultSpec::from(fault).with_kind("kill").to_string());
        assert_eq!(kills, ["kill", "kill", "kill@all", "kill@event", "kill@event", "kill@n1+n2"]);
    }

    #[test]
    fn mistakes_are_explained() {
        for (text, start) in [
            ("partiton", "there is no nemesis `partiton`, did you mean `partition`? There are: partition, "),
            ("", "a nemesis is missing: write a list such as partition,kill"),
            ("none:one", "none takes no parameter"),
        ] {
            let error = FaultSpec::from(text).entry(BUILT_IN).unwrap_err().to_string();
            assert!(error.starts_with(start), "{error}");
        }
    }
}
