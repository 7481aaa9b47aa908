//! Checks that an action or a load that worked on every node before the faults works on each again. Clients leave a
//! node that fails, so one healthy replica would otherwise hide a broken one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use serde_json::Value;
use squall_base::client_node;
use squall_checkers::history::Subject;
use squall_checkers::parallel::Locked as _;
use squall_checkers::{Op, Process, Type};
use squall_targets::user_test::Obligations;
use squall_targets::user_test::commands::{KILLED_AT_END, Retry};
use squall_workloads::Context;

/// The outcomes of each action or load on each node. Clones share them.
#[derive(Clone)]
pub(crate) struct Replicas {
    subject: Subject,
    /// The nodes of the clients.
    nodes: Vec<String>,
    by_name: Arc<Mutex<BTreeMap<String, BTreeMap<String, OnNode>>>>,
}

struct OnNode {
    /// The first completion.
    first: Op,
    /// The latest error on the node, unless this operation has had an answer there since.
    error: Option<String>,
    /// Whether it must be tried again.
    is_due: bool,
}

impl Replicas {
    pub(crate) fn new(subject: Subject, nodes: Vec<String>) -> Replicas {
        Replicas { subject, nodes, by_name: Arc::default() }
    }

    pub(super) fn node_of(&self, op: &Op, ctx: &Context<'_>) -> Option<String> {
        let Process::Client(process) = op.process else { return None };
        match self.subject {
            Subject::Load => {
                op.value.get("node").or(op.value.get("in")).and_then(Value::as_str).map(str::to_owned)
            }
            _ => self
                .nodes
                .get(client_node(process, ctx.processes.len() as u32, self.nodes.len().max(1)))
                .cloned(),
        }
    }

    pub(super) fn note(&self, event: &Op, ctx: &Context<'_>) {
        let Some(node) = self.node_of(event, ctx).filter(|_| event.error.as_deref() != Some(KILLED_AT_END))
        else {
            return;
        };
        let mut by_name = self.by_name.locked();
        let error = (event.kind == Type::Info).then(|| event.error.clone().unwrap_or_default());
        if error.is_some() && self.subject == Subject::Action {
            // The client now leaves the node, with all its actions.
            for other in
                by_name.values_mut().filter_map(|nodes| nodes.get_mut(&node)).filter(|it| it.error.is_none())
            {
                other.error.clone_from(&error);
            }
        }
        // The retries reach only the nodes at which clients begin.
        if self.subject == Subject::Action
            && !self.nodes.iter().take(ctx.processes.len()).any(|it| *it == node)
        {
            return;
        }
        let new = || OnNode { first: event.clone(), error: None, is_due: false };
        let own = by_name.entry(event.f.to_string()).or_default().entry(node).or_insert_with(new);
        (own.is_due, own.error) = (own.is_due && error.is_some(), error);
    }

    /// Chooses the nodes on which operations must be tried again. An operation that some node refused before the first
    /// fault may be one for the leader alone.
    pub(crate) fn begin_retries(&self, first_fault_ns: u64) {
        for nodes in self.by_name.locked().values_mut() {
            let calm = Vec::from_iter(nodes.values_mut().filter(|it| it.first.time_ns < first_fault_ns));
            if calm.len() > 1 && calm.iter().all(|it| it.first.kind == Type::Ok) {
                calm.into_iter().for_each(|it| it.is_due = it.error.is_some());
            }
        }
    }

    /// Whether there are several nodes, and each has served the operations before the first fault, without an error at
    /// the first attempt.
    pub(super) fn have_all_served(&self, first_fault_ns: u64) -> bool {
        let by_name = self.by_name.locked();
        let calm =
            Vec::from_iter(by_name.values().flatten().filter(|(_, it)| it.first.time_ns < first_fault_ns));
        let served = calm.iter().filter(|(_, it)| it.first.kind == Type::Ok).map(|(node, _)| *node);
        let served = BTreeSet::from_iter(served);
        served.len() > 1 && calm.iter().all(|(node, it)| it.first.kind != Type::Info && served.contains(node))
    }

    /// The operations that are due, each on one node.
    pub(super) fn due(&self) -> Vec<Retry> {
        let by_name = self.by_name.locked();
        let due = by_name.values().flatten().filter(|(_, it)| it.is_due);
        due.map(|(node, it)| Retry { name: it.first.f.to_string(), node: Some(node.clone()) }).collect()
    }

    /// Reports the operations that are still due.
    pub(crate) fn conclude(&self, obligations: &Obligations) {
        for (name, nodes) in self.by_name.locked().iter() {
            for (node, OnNode { error, .. }) in nodes.iter().filter(|(_, it)| it.is_due) {
                let (noun, error) = (self.subject.noun(), error.as_deref().unwrap_or_default());
                let sentence = format!(
                    "the {noun} {name} worked on {node} before the faults, but not after them: {error}"
                );
                obligations.lack(Subject::Recovery, &format!("{name} on {node}"), &sentence);
            }
        }
    }
}
