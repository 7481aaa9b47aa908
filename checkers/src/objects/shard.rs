//! Divides the operations of a large history by their keys, so that each core can check some of the objects.

use std::hash::BuildHasher as _;
use std::hint::select_unpredictable;
use std::ops::Range;

use crate::history::{Raw, split_input};
use crate::intern::FastBuild;
use crate::parallel::threads;
use crate::{History, Process, Type};

/// A shorter history is checked in a few milliseconds.
const EVENTS_MIN: usize = 1 << 17;

/// Every shard scans all events, so more would add much work and save little time.
const SHARDS_MAX: usize = 4;

/// One of several disjoint groups of keys.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shard {
    pub(super) number: usize,
    pub(super) count: usize,
}

impl Shard {
    /// All operations, with or without keys.
    pub(super) const WHOLE: Shard = Shard { number: 0, count: 1 };

    /// The number of shards that is worthwhile for a history with keys.
    pub(super) fn count_for(history: &History) -> usize {
        if history.len() < EVENTS_MIN { 1 } else { threads(SHARDS_MAX) }
    }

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
    /// process has a number of `processes_max` or more.
    pub(super) fn of(
        &mut self,
        history: &History,
        range: Range<usize>,
        processes_max: usize,
    ) -> Option<&[u32]> {
        self.events.clear();
        self.events.extend(range.clone().map(|at| at as u32));
        if self.shard.count == 1 {
            return Some(&self.events);
        }
        let mut count = 0;
        for event in range.map(|at| history.get(at)) {
            let Process::Client(process) = event.process() else { continue };
            let process = process as usize;
            if process >= self.has_last.len() {
                // A completion without any invocation goes to the first shard.
                self.has_last
                    .resize(Some(process + 1).filter(|&len| len <= processes_max)?, self.shard.number == 0);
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
    pub(super) fn bytes_max(&self, range_len: usize, processes_max: usize) -> usize {
        range_len * size_of::<u32>() + if self.shard.count == 1 { 0 } else { 3 * processes_max }
    }
}
