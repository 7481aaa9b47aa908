//! TODO

pub(crate) mod activity;
pub(crate) mod figures;
pub(crate) mod totals;
