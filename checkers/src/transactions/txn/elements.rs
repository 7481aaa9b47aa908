//! Maps a key and a value to the number of that version.

use super::{Element, NONE};

/// An index of versions. While values are globally unique, each element has the number of its value, and no table is
/// needed. Otherwise the first version with a given value is stored in a table indexed by value. Other versions are in
/// a hash table that keeps successive values of one key adjacent, so that the common access patterns (recent values,
/// and lists) stay in the cache.
#[derive(Debug, Default)]
pub(super) struct Index {
    /// Indexed by value: the key and the element number of the first version with that value. Empty while values are
    /// unique.
    by_value: Vec<(u32, u32)>,
    /// A hash table with linear probing, at most half full. Each entry has a hash tag in its upper 32 bits and an
    /// element number in its lower 32 bits.
    table: Vec<u64>,
    tabled: usize,
}

/// The number of successive values that are kept together, which fills a cache line.
const BLOCK: u32 = 8;
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
const EMPTY: u64 = u64::MAX;

impl Index {
    /// The element of a version, which is appended to `elements` if it is new.
    #[inline(always)]
    pub(super) fn find(&mut self, key: u32, value: u32, elements: &mut Vec<Element>) -> u32 {
        if self.by_value.is_empty() {
            match elements.get(value as usize) {
                Some(element) if element.key == key => return value,
                None if value as usize == elements.len() => return push(key, value, elements),
                _ => self.index_values(elements),
            }
        }
        if value as usize >= self.by_value.len() {
            self.by_value.resize(value as usize + 1, (NONE, NONE));
        }
        let (of, first) = self.by_value[value as usize];
        if first == NONE {
            self.by_value[value as usize] = (key, elements.len() as u32);
            return push(key, value, elements);
        }
        if of == key { first } else { self.find_tabled(key, value, elements) }
    }

    /// Loads the first versions with these values into the processor's cache. The loads overlap because no branch
    /// depends on them, so this and the lookups together are faster than the lookups alone. A new value loads the last
    /// entry.
    #[inline]
    pub(super) fn prefetch(&self, values: impl Iterator<Item = u32>, elements: &[Element]) {
        let Some(last) = elements.len().checked_sub(1) else { return };
        let first = |value: u32| match self.by_value.len().checked_sub(1) {
            Some(last) => self.by_value[last.min(value as usize)].1,
            None => value,
        };
        std::hint::black_box(
            values.fold(0, |all, value| all ^ elements[last.min(first(value) as usize)].writer),
        );
    }

    #[cold]
    fn index_values(&mut self, elements: &[Element]) {
        self.by_value.extend(elements.iter().map(|element| (element.key, element.value)));
    }

    fn find_tabled(&mut self, key: u32, value: u32, elements: &mut Vec<Element>) -> u32 {
        if self.tabled * 2 >= self.table.len() {
            self.grow(elements);
        }
        let mask = self.table.len() - 1;
        let (mut slot, tag) = place(key, value);
        loop {
            let found = self.table[slot & mask];
            if found == EMPTY {
                self.table[slot & mask] = tag << 32 | elements.len() as u64;
                self.tabled += 1;
                return push(key, value, elements);
            }
            let element = found as u32;
            let known = || &elements[element as usize];
            if found >> 32 == tag && known().key == key && known().value == value {
                return element;
            }
            slot += 1;
        }
    }

    fn grow(&mut self, elements: &[Element]) {
        let size = (self.table.len() * 2).max(64);
        let old = std::mem::replace(&mut self.table, vec![EMPTY; size]);
        for entry in old.into_iter().filter(|&entry| entry != EMPTY) {
            let Element { key, value, .. } = elements[entry as u32 as usize];
            let mut slot = place(key, value).0 & (size - 1);
            while self.table[slot] != EMPTY {
                slot = (slot + 1) & (size - 1);
            }
            self.table[slot] = entry;
        }
    }

    /// The memory use in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.by_value.capacity() * size_of::<(u32, u32)>() + self.table.capacity() * size_of::<u64>()
    }
}

fn push(key: u32, value: u32, elements: &mut Vec<Element>) -> u32 {
    elements.push(Element { key, value, writer: NONE, aborted: NONE, last: false, twice: false });
    elements.len() as u32 - 1
}

/// A version's slot, before it is reduced to the table's size, and a tag made from other bits of its hash.
fn place(key: u32, value: u32) -> (usize, u64) {
    let mixed = (u64::from(key) << 32 | u64::from(value / BLOCK)).wrapping_mul(MULTIPLIER);
    let block = (mixed ^ mixed >> 32) as u32 as usize;
    let tag = (mixed >> 32 ^ u64::from(value)) & 0x7fff_ffff;
    (block * BLOCK as usize + (value % BLOCK) as usize, tag)
}
