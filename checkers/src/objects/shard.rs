//! Divides the operations of a large history by their keys, so that each core can check some of the objects.

use std::hash::BuildHasher as _;
use std::hint::select_unpredictable;
use std::ops::Range;

use crate::history::{Raw, split_input};
use crate::intern::FastBuild;
use crate::{History, Process, Type};

/// The maximum size of a table of processes. Histories with higher process numbers are left to slower methods.
pub(super) fn processes_max(history: &History) -> usize {
    history.len().saturating_mul(4).clamp(1 << 12, 1 << 22)
}

/// One of several disjoint groups of keys.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shard {
    pub(super) number: usize,
    pub(super) count: usize,
}

impl Shard {
    /// All operations, with or without keys.
    pub(super) const WHOLE: Shard = Shard { number: 0, count: 1 };

    #[inline(always)]
    fn has(self, key: Raw<'_>) -> bool {
        let hash = match key {
            Raw::Int(int) => FastBuild::default().hash_one(int),
            Raw::Text(text) => FastBuild::default().hash_one(text),
            _ => 0,
        };
        ((hash >> 32) * self.count as u64) >> 32 == self.number as u64
    }
}

/// Selects the events of a shard, from one range of the history after the other.
pub(super) struct Selection {
    shard: Shard,
    /// For each process, whether its last invocation belongs to the shard.
    has_last: Vec<bool>,
    events: Vec<u32>,
}

impl Selection {
    pub(super) fn new(shard: Shard) -> Selection {
        Selection { shard, has_last: Vec::new(), events: Vec::new() }
    }

    /// The shard's events in this range. `None` if the history cannot be divided, because an invocation has no key or a
    /// process has a number of [`processes_max`] or more.
    pub(super) fn of(&mut self, history: &History, range: Range<usize>) -> Option<&[u32]> {
        if self.shard.count == 1 {
            self.events.clear();
            self.events.extend(range.start as u32..range.end as u32);
            return Some(&self.events);
        }
        self.events.resize(range.len(), 0);
        let mut count = 0;
        for event in history.iter().skip(range.start).take(range.len()) {
            let Process::Client(process) = event.process() else { continue };
            let process = process as usize;
            if process >= self.has_last.len() {
                // A completion without any invocation goes to the first shard.
                self.has_last.resize(
                    Some(process + 1).filter(|&len| len <= processes_max(history))?,
                    self.shard.number == 0,
                );
            }
            // The processor could predict no branch on an event's type or shard, so the usual values need none.
            let (is_invocation, has_last) = (event.kind() == Type::Invoke, &mut self.has_last[process]);
            match event.raw() {
                Raw::Pair(Some(key), _) => {
                    *has_last =
                        select_unpredictable(is_invocation, self.shard.has(Raw::Int(key.into())), *has_last);
                }
                value if is_invocation => *has_last = self.shard.has(split_input(true, event.f(), value).0?),
                _ => {}
            }
            self.events[count] = event.index() as u32;
            count += usize::from(*has_last);
        }
        Some(&self.events[..count])
    }

    /// An upper bound on the memory that this selection takes, even while it grows.
    pub(super) fn bytes_max(&self, history: &History, range_len: usize) -> usize {
        let processes = if self.shard.count == 1 { 0 } else { processes_max(history) };
        range_len.min(history.len()) * size_of::<u32>() + 3 * processes
    }
}
