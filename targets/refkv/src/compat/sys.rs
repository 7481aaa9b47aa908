//! Casts references to the current state types into references to their released wrappers.

use super::state::machine::Machine;
use super::state::store::Store;
use crate::state::{machine, store};

pub(super) fn machine(machine: &machine::Machine) -> &Machine {
    // SAFETY: `Machine` is a `repr(transparent)` wrapper of the current `machine::Machine`.
    unsafe { &*std::ptr::from_ref(machine).cast() }
}

impl Machine {
    /// The keys and their values.
    pub fn store(&self) -> &Store {
        // SAFETY: `Store` is a `repr(transparent)` wrapper of the current `store::Store`.
        unsafe { &*std::ptr::from_ref::<store::Store>(self.0.store()).cast() }
    }
}
