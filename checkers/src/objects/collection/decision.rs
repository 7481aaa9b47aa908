//! The result of a specialized algorithm (an *engine*) for one collection.

/// Whether a collection is linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Legal,
    Illegal(Found),
    /// The engine cannot decide, so a search is needed.
    Unsure,
}

/// A subset of the operations that is illegal by itself: all operations on `values`, plus some peeks or empty results.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) values: Vec<u32>,
    /// The peeks and empty results, as indices of operations.
    pub(crate) observations: Vec<u32>,
}

impl Found {
    pub(crate) fn values(values: impl IntoIterator<Item = u32>) -> Found {
        let mut values: Vec<u32> = values.into_iter().collect();
        values.sort_unstable();
        values.dedup();
        Found { values, observations: Vec::new() }
    }
}
