//! Checks that an action or a load that worked on every node before the faults works on each again. Clients leave a
//! node that fails, so one healthy replica would otherwise hide a broken one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use rand::Rng as _;
use serde_json::Value;
use squall_checkers::history::Subject;
use squall_checkers::parallel::Locked as _;
use squall_checkers::{Op, Process, Type};
use squall_results::client_node;
use squall_targets::user_test::Obligations;
use squall_targets::user_test::commands::KILLED_AT_END;
use squall_workloads::{Context, Generator, Next};

/// The outcomes of each action or load on each node. Clones share them.
#[derive(Clone)]
pub(crate) struct Replicas {
    subject: Subject,
    /// The nodes of the clients.
    nodes: Vec<String>,
    by_name: Arc<Mutex<BTreeMap<String, BTreeMap<String, OnNode>>>>,
}

struct OnNode {
    /// The first completion. That of a load also says how to invoke it there.
    first: Op,
    /// The latest error on the node, unless this operation has had an answer there since.
    error: Option<String>,
    /// Whether it must be tried again, and whether an attempt is under way.
    is_due: bool,
    is_running: bool,
}

impl Replicas {
    pub(crate) fn new(subject: Subject, nodes: Vec<String>) -> Replicas {
        Replicas { subject, nodes, by_name: Arc::default() }
    }

    fn node_of(&self, op: &Op, ctx: &Context<'_>) -> Option<String> {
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
        let new = || OnNode { first: event.clone(), error: None, is_due: false, is_running: false };
        let own = by_name.entry(event.f.to_string()).or_default().entry(node).or_insert_with(new);
        (own.is_due, own.is_running, own.error) = (own.is_due && error.is_some(), false, error);
    }

    /// Chooses the nodes on which operations must be tried again, and returns whether there are any. An operation that
    /// some node refused before the first fault may be one for the leader alone.
    pub(crate) fn begin_retries(&self, first_fault_ns: u64) -> bool {
        for nodes in self.by_name.locked().values_mut() {
            let calm = Vec::from_iter(nodes.values_mut().filter(|it| it.first.time_ns < first_fault_ns));
            if calm.len() > 1 && calm.iter().all(|it| it.first.kind == Type::Ok) {
                calm.into_iter().for_each(|it| it.is_due = it.error.is_some());
            }
        }
        !self.due().is_empty()
    }

    /// The node and the first completion of each operation that is due, and whether an attempt is under way.
    fn due(&self) -> Vec<(String, Op, bool)> {
        let by_name = self.by_name.locked();
        let due = by_name.values().flatten().filter(|(_, it)| it.is_due);
        due.map(|(node, it)| (node.clone(), it.first.clone(), it.is_running)).collect()
    }

    /// Repeats the operations that are due. Actions come from a generator that is being watched, and their clients must
    /// be at their first nodes. Loads have none.
    pub(crate) fn retrying(&self, actions: Option<Box<dyn Generator>>) -> impl Generator + 'static {
        Retrying(actions, self.clone())
    }

    /// Reports the operations that are still due, which `is_excused` if the user allows it.
    pub(crate) fn conclude(&self, is_excused: bool, obligations: &Obligations) {
        for (name, nodes) in self.by_name.locked().iter() {
            for (node, OnNode { error, .. }) in nodes.iter().filter(|(_, it)| it.is_due) {
                let (noun, error) = (self.subject.noun(), error.as_deref().unwrap_or_default());
                let sentence = format!(
                    "the {noun} {name} worked on {node} before the faults, but not after them: {error}"
                );
                obligations.explain(Subject::Recovery, &format!("{name} on {node}"), &sentence, is_excused);
            }
        }
    }
}

struct Retrying(Option<Box<dyn Generator>>, Replicas);

impl Generator for Retrying {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let mut due = self.1.due();
        if due.is_empty() {
            return Next::Done;
        }
        match self.0.as_mut().map(|actions| actions.next(ctx)) {
            // Some ordinary actions remain, since those that are due may depend on them.
            Some(Next::Op(op)) if ctx.rng.random_bool(0.75) => {
                due.retain(|(node, ..)| Some(node) == self.1.node_of(&op, ctx).as_ref());
                Next::Op(if due.is_empty() { op } else { Op { f: ctx.choose(&due).1.f.clone(), ..op } })
            }
            Some(next) => next,
            None => {
                due.retain(|(.., is_running)| !is_running);
                let Some(thread) = ctx.free.nth(0).filter(|_| !due.is_empty()) else {
                    return Next::Pending(None);
                };
                let Op { f, value, .. } = ctx.choose(&due).1.clone();
                Next::Op(Op::new(f).value(value).process(ctx.process(thread)).at(ctx.time_ns))
            }
        }
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        if let Some(actions) = &mut self.0 {
            actions.update(ctx, event);
        } else if event.kind != Type::Invoke {
            self.1.note(event, ctx);
        } else if let Some(node) = self.1.node_of(event, ctx)
            && let Some(own) =
                self.1.by_name.locked().get_mut(&*event.f).and_then(|nodes| nodes.get_mut(&node))
        {
            own.is_running = true;
        }
    }
}
