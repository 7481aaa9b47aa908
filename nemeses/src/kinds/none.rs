//! No fault at all.

use crate::entry::Entry;

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "none",
    about: "Breaks nothing.",
    ops: ("", ""),
    parameters: &[],
    receipt: "nothing",
    mechanism: "nothing",
    heals: "nothing to heal",
    build: |_, _| Ok(None),
};
