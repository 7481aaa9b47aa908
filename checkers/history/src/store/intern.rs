//! Interns values as small ids, so that checkers can compare integers.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hash, Hasher};

use serde_json::Value;

use crate::Raw;

/// The sentinel for an empty slot.
const NONE: u32 = u32::MAX;

/// The maximum number of entries in a sparsely filled table (16 MiB).
const DENSE_MAX: usize = 1 << 22;

/// Assigns consecutive ids from 0 to values; equal values get the same id.
///
/// Integers that are not much larger than the number of values are looked up in a table, other integers in a hash map.
/// All other values are stored as JSON text.
#[derive(Clone, Debug, Default)]
pub struct Interner {
    dense: Vec<u32>,
    sparse: HashMap<i64, u32, FastBuild>,
    texts: Texts,
    /// The integer for each id. The entry for a text is a placeholder.
    ints: Vec<i64>,
}

impl Interner {
    /// The id of `value`.
    pub fn intern(&mut self, value: &Value) -> u32 {
        match value.as_i64() {
            Some(int) => self.int(int),
            None => self.text(value.to_string().as_bytes()),
        }
    }

    /// The id of `value`, the same as [`intern`](Interner::intern) returns.
    #[inline(always)]
    pub fn intern_raw(&mut self, value: Raw<'_>) -> u32 {
        match value {
            Raw::Int(int) => self.int(int),
            Raw::Text(text) => self.text(text),
            _ => self.other(value),
        }
    }

    fn other(&mut self, value: Raw<'_>) -> u32 {
        self.text(value.to_value().to_string().as_bytes())
    }

    /// The id of an integer if the table has it, and otherwise `u32::MAX`. For prefetching: it has no branch that the
    /// processor cannot predict.
    #[inline]
    pub fn peek(&self, int: i64) -> u32 {
        self.dense.get(int as usize).copied().unwrap_or(NONE)
    }

    #[inline]
    fn int(&mut self, int: i64) -> u32 {
        let at = usize::try_from(int).unwrap_or(usize::MAX);
        if let Some(&id) = self.dense.get(at)
            && id != NONE
        {
            return id;
        }
        self.rare_int(int, at)
    }

    /// The slow path, for an integer that is new or not in the table.
    fn rare_int(&mut self, int: i64, at: usize) -> u32 {
        if !self.sparse.is_empty()
            && let Some(&id) = self.sparse.get(&int)
        {
            return id;
        }
        let id = self.ints.len() as u32;
        if at < self.tabled_below() {
            if at >= self.dense.len() {
                self.dense.resize((at + 1).next_power_of_two(), NONE);
            }
            self.dense[at] = id;
        } else {
            self.sparse.insert(int, id);
        }
        self.ints.push(int);
        id
    }

    /// Integers below this bound go into the lookup table, which thus either costs little per value or stays small. A
    /// sparse but small table helps when sessions are recorded one after the other, and each uses a few values from the
    /// whole range.
    fn tabled_below(&self) -> usize {
        let known = self.ints.len();
        (4 * known + 1024).max((64 * known).min(DENSE_MAX))
    }

    fn text(&mut self, text: &[u8]) -> u32 {
        let next = self.ints.len() as u32;
        let (id, _) = self.texts.intern(text, next);
        if id == next {
            self.ints.push(0);
        }
        id
    }

    /// The value with this id.
    pub fn value(&self, id: u32) -> Value {
        match self.texts.numbered(id) {
            Some(text) => Raw::Text(text).to_value(),
            None => self.ints[id as usize].into(),
        }
    }

    pub fn len(&self) -> usize {
        self.ints.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ints.is_empty()
    }

    /// The memory used, in bytes.
    pub fn memory_bytes(&self) -> usize {
        // A hash table keeps an eighth of its slots free and a control byte for each.
        let slot = size_of::<(i64, u32)>() + 1;
        self.dense.capacity() * size_of::<u32>()
            + self.sparse.capacity() * slot * 8 / 7
            + self.ints.capacity() * size_of::<i64>()
            + self.texts.memory_bytes()
    }
}

/// Distinct texts, each with an id: an open-addressing hash table over texts that are stored contiguously.
#[derive(Clone, Debug, Default)]
pub struct Texts {
    bytes: Vec<u8>,
    /// For each text: its end offset in `bytes`, and its id. The ids are ascending.
    ends: Vec<(usize, u32)>,
    /// The hash table that [`probe`] searches. Its entries are positions in `ends`.
    table: Vec<u32>,
}

impl Texts {
    /// Returns the id of a text and its position. A new text gets the id `number`.
    pub fn intern(&mut self, text: &[u8], number: u32) -> (u32, u32) {
        if self.ends.len() * 2 >= self.table.len() {
            self.grow();
        }
        let at = probe(&self.table, text, |at| self.text(at) == text).unwrap_or_else(|(slot, tag)| {
            let at = self.ends.len() as u32;
            self.table[slot] = tag | at;
            self.bytes.extend_from_slice(text);
            self.ends.push((self.bytes.len(), number));
            at
        });
        (self.ends[at as usize].1, at)
    }

    fn grow(&mut self) {
        let texts = (0..self.ends.len() as u32).map(|at| self.text(at));
        self.table = table_of((self.table.len() * 2).max(16), texts);
    }

    pub fn memory_bytes(&self) -> usize {
        self.bytes.capacity()
            + self.ends.capacity() * size_of::<(usize, u32)>()
            + self.table.capacity() * size_of::<u32>()
    }

    /// The text at this position.
    pub fn text(&self, at: u32) -> &[u8] {
        let start = if at == 0 { 0 } else { self.ends[at as usize - 1].0 };
        &self.bytes[start..self.ends[at as usize].0]
    }

    /// The text with this id, if any.
    fn numbered(&self, number: u32) -> Option<&[u8]> {
        let at = self.ends.binary_search_by_key(&number, |(_, number)| *number).ok()?;
        Some(self.text(at as u32))
    }
}

/// Looks up the position of an item in an open-addressing table. The table's length must be a power of two, and it must
/// never be full.
///
/// The spare high bits of an entry hold a tag from the hash, so that non-matching items are rarely fetched from memory.
///
/// # Errors
/// If the item is new: the free slot and the tag. The caller stores `tag | position` in that slot.
#[inline]
pub fn probe(table: &[u32], item: impl Hash, is_at: impl Fn(u32) -> bool) -> Result<u32, (usize, u32)> {
    let (hash, mask) = (FastBuild::default().hash_one(item), table.len() - 1);
    let (mut slot, tag) = (hash as usize & mask, (hash >> 32) as u32 & !(mask as u32));
    while table[slot] != NONE {
        let at = table[slot] ^ tag;
        if at as usize <= mask && is_at(at) {
            return Ok(at);
        }
        slot = (slot + 1) & mask;
    }
    Err((slot, tag))
}

/// A table for [`probe`] with the positions of these distinct items.
pub fn table_of(len: usize, items: impl Iterator<Item = impl Hash>) -> Vec<u32> {
    let mut table = vec![NONE; len];
    for (item, at) in items.zip(0..) {
        if let Err((slot, tag)) = probe(&table, item, |_| false) {
            table[slot] = tag | at;
        }
    }
    table
}

/// A fast hash for short keys, after rustc's: multiply and rotate. Not for keys that an adversary picks.
#[derive(Clone, Copy, Debug, Default)]
pub struct FastHasher(u64);

pub type FastBuild = BuildHasherDefault<FastHasher>;

const MULTIPLIER: u64 = 0xf135_7aea_2e62_a9c5;

impl Hasher for FastHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            self.write_u64(rest.iter().rfold(0, |word, &byte| word << 8 | u64::from(byte)));
        }
    }

    #[inline]
    fn write_u8(&mut self, n: u8) {
        self.write_u64(u64::from(n));
    }

    #[inline]
    fn write_u32(&mut self, n: u32) {
        self.write_u64(u64::from(n));
    }

    #[inline]
    fn write_u64(&mut self, n: u64) {
        self.0 = (self.0.rotate_left(23) ^ n).wrapping_mul(MULTIPLIER);
    }

    #[inline]
    fn write_usize(&mut self, n: usize) {
        self.write_u64(n as u64);
    }

    #[inline]
    fn finish(&self) -> u64 {
        (self.0 ^ self.0 >> 32).wrapping_mul(MULTIPLIER) ^ self.0 >> 29
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{History, Op};
    use squall_testkit::Random;

    #[test]
    fn equal_values_get_equal_ids_and_round_trip() {
        let mut random = Random(3);
        let mut interner = Interner::default();
        let mut known: HashMap<Value, u32> = HashMap::new();
        for _ in 0..50_000 {
            let n = random.below(5_000);
            let value = match random.below(6) {
                0 => json!(n),
                1 => json!(n as i64 * 1_000_003),
                2 => json!(-(n as i64)),
                3 => json!(format!("v{n}")),
                4 => json!([n, null]),
                _ => [json!(null), json!(true), json!(1.5), json!(u64::MAX)][n % 4].clone(),
            };
            let history: History = [Op::new("read").value(value.clone())].into_iter().collect();
            let id =
                if n < 2_500 { interner.intern(&value) } else { interner.intern_raw(history.get(0).raw()) };
            let next = known.len() as u32;
            assert_eq!(*known.entry(value.clone()).or_insert(next), id);
            assert_eq!(interner.value(id), value);
        }
        assert_eq!(interner.len(), known.len());
    }

    #[test]
    fn a_deeply_nested_value_round_trips() {
        // Checkers print interned values, so decoding must work beyond `serde_json`'s limit of 128 nesting levels.
        let deep = (0..500).fold(json!(1), |value, _| json!([value]));
        let mut interner = Interner::default();
        let id = interner.intern(&deep);
        assert_eq!(interner.value(id), deep);
    }
}
