//! Carries out the operations of nemeses: journals each fault, injects it and heals it.

pub(crate) mod at_point;
pub(crate) mod chaos;
pub(crate) mod roles;
pub(crate) mod values;
pub(crate) mod wrappers;
