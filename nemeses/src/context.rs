//! The context in which faults are parsed, planned and injected.

use std::collections::BTreeSet;
use std::sync::Arc;

use squall_history::node_names::{self, numbered};
use tokio::sync::watch;

tokio::task_local! {
    /// The context cannot be an argument. Users implement `Nemesis` and the `build` functions of entries, wrap built-in
    /// nemeses in their own, and construct `Scene` and `Setting` from their fields, so none of these can change.
    static CONTEXT: Context;
}

/// The state of the run that a nemesis needs besides its [`Scene`](crate::Scene).
#[derive(Clone, Default)]
pub(crate) struct Context {
    pub(crate) names: NodeNames,
    /// The nodes that are paused by faults.
    pub(crate) paused: BTreeSet<String>,
    /// Whether a fault hinders the cluster, or is being injected at the same time.
    pub(crate) is_disturbed: bool,
    /// Turns true when the run is told to stop.
    pub(crate) stop: Option<watch::Receiver<bool>>,
}

impl Context {
    /// The context in force. Outside of a scope, the nodes are numbered and no fault is in force.
    pub(crate) fn current() -> Context {
        CONTEXT.try_with(Clone::clone).unwrap_or_default()
    }

    /// Runs a future with this context in force.
    pub(crate) fn scope<T>(self, future: impl Future<Output = T>) -> impl Future<Output = T> {
        CONTEXT.scope(self, future)
    }
}

/// The names of a cluster's nodes, in order, including the spared ones. Faults that are parsed within its
/// [`scope`](NodeNames::scope) may use them; elsewhere the nodes are `n1`, `n2` and so on.
#[derive(Clone, Debug, Default)]
pub struct NodeNames(Arc<[String]>);

impl NodeNames {
    /// Takes the names in the order of the cluster.
    pub fn new(names: Vec<String>) -> NodeNames {
        NodeNames(names.into())
    }

    /// Calls `parse` with these names in force.
    pub fn scope<T>(&self, parse: impl FnOnce() -> T) -> T {
        CONTEXT.sync_scope(self.context(), parse)
    }

    /// Like `scope`, for a future.
    pub(crate) async fn scope_async<T>(&self, future: impl Future<Output = T>) -> T {
        self.context().scope(future).await
    }

    fn context(&self) -> Context {
        Context { names: self.clone(), ..Context::current() }
    }

    /// The names in force; none outside of a scope.
    pub(crate) fn current() -> NodeNames {
        Context::current().names
    }

    pub(crate) fn all(&self) -> &[String] {
        &self.0
    }

    /// The names of the first `n` nodes. Nodes without a name are numbered.
    pub(crate) fn first(&self, n: usize) -> Vec<String> {
        (0..n).map(|at| self.0.get(at).cloned().unwrap_or_else(|| numbered(at))).collect()
    }

    /// The nodes that a word stands for, if any.
    pub(crate) fn resolve(&self, word: &str) -> Option<Vec<String>> {
        Some(node_names::resolve(word, &self.0)?.into_iter().map(|at| self.0[at].clone()).collect())
    }

    /// Another word for this node that ends in a digit, so that no parser mistakes it for a keyword or a setting.
    pub(crate) fn alias(&self, name: &str) -> String {
        let number = self.0.iter().position(|known| known == name).map(numbered);
        let mut aliases = number.into_iter().chain([format!("{name}-1")]);
        aliases
            .find(|alias| self.resolve(alias).is_some_and(|nodes| nodes == [name]))
            .unwrap_or(name.to_owned())
    }
}
