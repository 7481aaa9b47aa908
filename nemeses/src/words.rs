//! Sets of nodes in words.

/// `{n1,n2}`.
pub(crate) fn set<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> String {
    let names: Vec<String> = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
    format!("{{{}}}", names.join(","))
}
