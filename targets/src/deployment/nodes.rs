//! The nodes of a run: which are members, and how each has come into the cluster.

use std::collections::BTreeMap;

use squall_history::parallel::Locked as _;
use squall_workloads::Node;

use super::{Deployment, version_number};
use crate::cluster::{Cluster, NodeHandle};
use crate::spec::procedures::Flag;
use crate::spec::process::{Process, includes};
use crate::step::places::Places;

/// How a node has come into the cluster, which decides how it is started.
#[derive(Clone, Default)]
pub(crate) struct Life {
    /// Whether the node's data has never been used.
    pub(crate) is_new: bool,
    /// Whether the node has begun the cluster.
    pub(crate) is_first: bool,
    /// Whether it has joined a cluster that existed.
    pub(crate) is_joiner: bool,
    /// How often it has joined.
    pub(crate) joins: u32,
    /// The options with which its files were written.
    pub(crate) options: Vec<(String, String)>,
}

impl Deployment {
    /// Notes the nodes on which the target is started. Faults pass only a part of them.
    pub(crate) fn meet(&self, cluster: &Cluster) {
        let mut known = self.cluster.locked();
        if cluster.nodes.len() >= known.nodes.len() {
            *known = cluster.clone();
            *self.nodes.locked() = cluster.nodes.iter().map(|handle| handle.node.clone()).collect();
        }
    }

    /// All nodes, also those that are no members.
    pub(crate) fn cluster(&self) -> Cluster {
        self.cluster.locked().clone()
    }

    pub(crate) fn handle(&self, node: &Node) -> Option<NodeHandle> {
        self.cluster.locked().nodes.iter().find(|handle| handle.name() == node.name).cloned()
    }

    pub(crate) fn life(&self, node: &Node) -> Life {
        self.change_life(node, |life| life.clone())
    }

    pub(crate) fn change_life<T>(&self, node: &Node, change: impl FnOnce(&mut Life) -> T) -> T {
        let first = Life { is_new: true, is_first: self.id(node) == 1, ..Life::default() };
        change(self.lives.locked().entry(node.name.clone()).or_insert(first))
    }

    /// The members as `{cluster}` lists them on a node. One that has joined comes last, so that `{first.ip}` is another
    /// node.
    pub(crate) fn members_for(&self, node: &Node, all: &[Node]) -> Vec<Node> {
        let is_member =
            |other: &&Node| *other == node || self.handle(other).is_none_or(|handle| handle.is_member());
        let mut members: Vec<_> = all.iter().filter(is_member).cloned().collect();
        if self.lives.locked().get(&node.name).is_some_and(|life| life.is_joiner) {
            members.sort_by_key(|other| other == node);
        }
        members
    }

    /// Adds the placeholders that describe the state of a node.
    pub(crate) fn with_state(&self, places: Places, node: &Node) -> Places {
        let joins = self.lives.locked().get(&node.name).map_or(0, |life| life.joins);
        let label = self.labels().into_iter().nth(self.version_on(node)).unwrap_or_default();
        let series =
            version_number(&label).unwrap_or_default().split('.').take(2).collect::<Vec<_>>().join(".");
        places.with("node.joins", joins.to_string()).with("node.series", series)
    }

    /// The process of the node with this number that a table of procedures is about: one of its `services`, or without
    /// any the first that faults reach.
    pub(crate) fn process_for(&self, services: &[String], id: usize) -> Option<&Process> {
        let is_meant = |process: &&Process| match services {
            [] => !process.spared,
            names => names.iter().any(|name| name == process.given_name()),
        };
        let mut own = self.spec.process.iter().filter(|process| includes(&process.on, id));
        own.find(is_meant).filter(|_| !self.spec.spared_nodes.contains(&id))
    }

    /// Whether a table with these `services` is about this node.
    pub(crate) fn is_among(&self, services: &[String], node: &NodeHandle) -> bool {
        self.process_for(services, self.id(&node.node)).is_some()
    }

    /// The members that a table with these `services` is about.
    pub(crate) fn members_among(&self, services: &[String]) -> Cluster {
        self.cluster().only(|node| node.is_member() && self.is_among(services, node))
    }

    /// The arguments and the variables that a process gets because its node has joined, or has other flags.
    pub(crate) fn additions(
        &self,
        process: &Process,
        node: &Node,
    ) -> (Vec<String>, BTreeMap<String, String>) {
        let is_meant = |services| {
            self.process_for(services, self.id(node)).is_some_and(|meant| meant.name == process.name)
        };
        let (mut argv, mut env) = (Vec::new(), BTreeMap::new());
        let members = &self.spec.members;
        if self.life(node).is_joiner && is_meant(&members.services) {
            let places = self.places(node);
            argv = self.command(&members.join, node);
            env.extend(members.env.iter().map(|(name, value)| (name.clone(), places.fill(value))));
        }
        if self.spec.flags.as_ref().is_some_and(|flags| is_meant(&flags.services)) {
            for flag in self.handle(node).iter().flat_map(NodeHandle::flags) {
                match Flag::parse(&flag) {
                    Flag::Argument => argv.push(flag),
                    Flag::Variable(name, value) => drop(env.insert(name.to_owned(), value.to_owned())),
                    Flag::Option(..) => {}
                }
            }
        }
        (argv, env)
    }
}
