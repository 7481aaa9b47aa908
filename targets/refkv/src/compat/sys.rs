//! References to today's state as references to its released wrappers.

use super::state::machine::Machine;
use super::state::store::Store;
use crate::state::{machine, store};

pub(super) fn machine(machine: &machine::Machine) -> &Machine {
    // SAFETY: `Machine` is a transparent wrapper of today's machine.
    unsafe { &*std::ptr::from_ref(machine).cast() }
}

impl Machine {
    /// The keys and their values.
    pub fn store(&self) -> &Store {
        // SAFETY: `Store` is a transparent wrapper of today's store.
        unsafe { &*std::ptr::from_ref::<store::Store>(self.0.store()).cast() }
    }
}
