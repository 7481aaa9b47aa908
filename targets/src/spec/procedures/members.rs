//! The `[members]` table of a target file.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde::Deserialize;

use super::check_services;
use super::steps::{Operation, Place, Steps};
use crate::interface::Change;

/// The option with the number of nodes that form the cluster at first.
pub(crate) const MEMBERS: &str = "members";

/// The schema of `[members]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct MembersSpec {
    /// An operation whose answer lists the members as one node sees them. A node is a member if the answer has its
    /// address or its name.
    pub(crate) list: Option<Operation>,
    /// The text by which `list` names a member instead, such as `"rabbit@{node}"`.
    pub(crate) each: Option<String>,
    /// A JSON pointer into a member's object in that answer, such as `"/ID"`. Its value is `{member.key}`.
    pub(crate) key: Option<String>,
    /// The steps that remove a node. Without any, a node leaves by shutting down.
    pub(crate) remove: Steps,
    /// If `true`, a node is shut down before the steps that remove it. By default it is shut down after them.
    pub(crate) stops_first: bool,
    /// The steps that add a node, before it is started.
    pub(crate) add: Steps,
    /// Extra arguments for each start of a node that has joined an existing cluster.
    pub(crate) join: Vec<String>,
    /// Extra environment variables for such a node.
    pub(crate) env: BTreeMap<String, String>,
    /// The steps that add a node, after it is started.
    pub(crate) joined: Steps,
    /// If `true`, a node that has left may join with its old data. By default it is wiped.
    pub(crate) keeps_data: bool,
    /// If `true`, `replace` only restarts a member with an empty disk. By default it removes and adds the node.
    pub(crate) resync: bool,
    /// The steps that move the leadership to `{member.ip}`, or to any other node. They ask the leader.
    pub(crate) move_leader: Steps,
    /// The fewest members that may remain. By default a majority of the first members, or 1 without `list`.
    pub(crate) least: Option<usize>,
    /// The services, or the processes, whose nodes can leave and join. By default all that faults reach.
    pub(crate) services: Vec<String>,
    /// The most replicas to which the only one of `services` is scaled, in a compose file.
    pub(crate) most: Option<usize>,
    /// The number of first members, if not all nodes are.
    #[serde(skip)]
    pub(crate) first: Option<usize>,
}

impl MembersSpec {
    pub(crate) fn check(&self, services: &[&str]) -> Result<()> {
        check_services(&self.services, services)?;
        let changes = [&self.add, &self.joined, &self.remove];
        ensure!(
            self.list.is_some() || changes.iter().all(|steps| steps.is_empty()),
            "`list` is missing: without it, squall cannot tell whether a step that failed has taken effect"
        );
        ensure!(
            self.key.as_ref().map_or(!changes.iter().any(|steps| steps.mentions("{member.key}")), |key| key
                .starts_with('/')),
            "{{member.key}} needs `key`, a JSON pointer such as /ID"
        );
        ensure!(
            !self.stops_first || self.remove.0.iter().all(|(place, _)| *place != Place::Subject),
            "with `stops-first`, no step of `remove` can run on the member that leaves"
        );
        ensure!(self.least != Some(0), "`least` is at least 1");
        ensure!(
            self.most.is_none() || self.first.is_some(),
            "`most` is for compose files: give --members instead"
        );
        Ok(())
    }

    pub(crate) fn supports(&self, change: Change) -> bool {
        self.list.is_some() || !self.services.is_empty() || (change == Change::Replace && self.resync)
    }

    pub(crate) fn moves_leader(&self) -> bool {
        !self.move_leader.is_empty()
    }
}
