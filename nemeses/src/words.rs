//! Formats sets of nodes.

use squall_history::node_names;

/// `n1,n2`, or for many nodes `n1..n50`.
pub(crate) fn nodes<S: AsRef<str>>(names: &[S]) -> String {
    node_names::brief(names, ",")
}

/// `{n1,n2}`.
pub(crate) fn set<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> String {
    format!("{{{}}}", nodes(&names.into_iter().collect::<Vec<_>>()))
}
