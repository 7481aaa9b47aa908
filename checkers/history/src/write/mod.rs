//! Writers of histories.

pub(crate) mod edn;
pub(crate) mod jsonl;
