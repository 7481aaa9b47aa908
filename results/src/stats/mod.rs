//! Statistics of a history and its fault journal.

pub(crate) mod activity;
pub(crate) mod figures;
pub(crate) mod operations;
pub(crate) mod totals;
