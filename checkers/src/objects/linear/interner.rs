//! Hash-consing: equal values get one small number.

use std::hash::Hash;

use super::meter::growing;
use crate::intern::{probe, table_of};

const EMPTY: u32 = u32::MAX;

/// Maps distinct values to numbers and back, with an open-addressing table of indices into a vector.
#[derive(Clone, Debug)]
pub(crate) struct Interner<T> {
    items: Vec<T>,
    table: Vec<u32>,
}

impl<T> Default for Interner<T> {
    fn default() -> Interner<T> {
        Interner { items: Vec::new(), table: vec![EMPTY; 8] }
    }
}

impl<T: Eq + Hash> Interner<T> {
    /// The number of `item`, and whether it is new.
    pub(crate) fn intern(&mut self, item: T) -> (u32, bool) {
        let (slot, tag) = match probe(&self.table, &item, |id| *self.at(id) == item) {
            Ok(id) => return (id, false),
            Err(free) => free,
        };
        let id = self.items.len() as u32;
        assert!(id != EMPTY, "an interner holds at most 2^32 - 1 values");
        self.table[slot] = tag | id;
        self.items.push(item);
        if self.items.len() * 4 > self.table.len() * 3 {
            self.table = table_of(self.table.len() * 2, self.items.iter());
        }
        (id, true)
    }

    /// The value of a number.
    pub(crate) fn at(&self, id: u32) -> &T {
        &self.items[id as usize]
    }

    pub(crate) fn items(&self) -> &[T] {
        &self.items
    }

    /// The bytes in use, plus an allowance for growth. Excludes heap memory that the values own.
    pub(crate) fn memory_bytes(&self) -> usize {
        growing(&self.items) + 3 * self.table.capacity() * 4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_share_a_number_through_growth() {
        let mut interner = Interner::default();
        for round in 0..2 {
            for i in 0..1000_u64 {
                assert_eq!(interner.intern(i * 4096), (i as u32, round == 0));
            }
        }
        assert_eq!((interner.items().len(), *interner.at(7)), (1000, 7 * 4096));
    }
}
