//! The names of the nodes, as the parsers of faults see them.

use std::sync::Arc;

use squall_history::node_names::{self, numbered};

tokio::task_local! {
    /// The parsers cannot take the names as an argument: they are `FromStr` implementations and the `build` functions
    /// of entries, which custom nemeses share, and a new field would break callers that construct a `Setting`.
    static NAMES: NodeNames;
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
        NAMES.sync_scope(self.clone(), parse)
    }

    /// Like `scope`, for a future.
    pub async fn scope_async<T>(&self, future: impl Future<Output = T>) -> T {
        NAMES.scope(self.clone(), future).await
    }

    /// The names in force; none outside of a scope.
    pub(crate) fn current() -> NodeNames {
        NAMES.try_with(Clone::clone).unwrap_or_default()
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
