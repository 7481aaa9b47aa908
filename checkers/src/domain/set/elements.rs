//! The adds and reads of each element of each set.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;

use crate::Lease;
use crate::Type;
use crate::domain::calls::{Call, Calls, NONE, Pass, Stop, returned};
use crate::history::{Raw, adds};
use crate::intern::Interner;
use crate::operations::operation_on_elements;

/// The number of read elements between two budget checks.
const CHECK_INTERVAL: usize = 1 << 16;

/// One set: its reads and its elements.
pub(super) struct Set {
    pub(super) key: Option<Value>,
    pub(super) ids: Interner,
    /// The ok reads, latest invocation first.
    pub(super) reads: Vec<Read>,
    pub(super) elements: Vec<Element>,
    /// Elements that occur more than once in a read, with that read and the number of occurrences.
    pub(super) duplicated: BTreeMap<u32, (u32, u32)>,
    /// Whether the order check is still needed, because no anomaly so far rules out linearizability.
    pub(super) may_be_out_of_order: bool,
    /// The completion of the last acknowledged add.
    last_add: Option<u32>,
}

/// An ok read, identified by its invocation.
#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) at: u32,
    /// Number of elements.
    pub(super) size: u32,
    /// The position of this read when all reads are sorted by size.
    pub(super) rank: u32,
}

/// An element that was added or read. A field is `NONE` if there is no such event.
#[derive(Clone, Copy)]
pub(super) struct Element {
    /// The first add that did not fail.
    pub(super) tried: u32,
    /// The event of the first acknowledgement.
    pub(super) acknowledged: u32,
    /// An add that failed.
    pub(super) failed: u32,
    /// The earliest completion of a read that contains the element.
    read: u32,
    /// The number of consecutive reads that contain the element, counting back from the latest.
    run: u32,
    /// The latest read, by invocation, that contains the element.
    pub(super) last_present: u32,
    /// 1 + the index of the most recently scanned read that contains the element. Used to detect duplicates.
    seen: u32,
    /// The number of reads that contain the element, and the rank of the smallest one.
    pub(super) count: u32,
    pub(super) lowest_rank: u32,
}

const NEW: Element = Element {
    tried: NONE,
    acknowledged: NONE,
    failed: NONE,
    read: NONE,
    run: 0,
    last_present: NONE,
    seen: 0,
    count: 0,
    lowest_rank: NONE,
};

/// The outcome for an element. Reads are indices into [`Set::reads`].
pub(super) enum ElementOutcome {
    /// The element was known to be in the set, and then stayed absent. Holds the first read without it, and how long it
    /// was present.
    Lost { without: usize, since_ns: u64 },
    /// The element is present at the end. Holds the delay from its acknowledgement or first read until all reads
    /// contain it, and the last read that lacked it in between.
    Stable { after_ns: u64, without: Option<usize> },
    /// No read shows whether the element is present.
    NeverRead,
    /// The add failed, and no read contains the element.
    Failed,
    /// The element was read before any add of it had begun.
    Phantom,
    /// The element was read although its add failed.
    Aborted,
}

impl Element {
    pub(super) fn attempted(&self) -> bool {
        self.tried != NONE || self.failed != NONE
    }

    /// Whether an add of the element began before the first read that contains it ended.
    pub(super) fn was_added(&self) -> bool {
        self.tried != NONE && self.tried < self.read
    }

    pub(super) fn unsure(&self) -> bool {
        self.tried != NONE && self.acknowledged == NONE
    }

    pub(super) fn read(&self) -> bool {
        self.read != NONE
    }

    /// The add that was acknowledged first, if any was.
    pub(super) fn add(&self, calls: &Calls<'_>) -> u32 {
        calls.completed(self.acknowledged).map_or(NONE, Call::at)
    }

    /// The first read to complete that contains the element, or `NONE`.
    pub(super) fn reader(&self, calls: &Calls<'_>) -> u32 {
        calls.completed(self.read).map_or(NONE, Call::at)
    }

    /// Classifies the element by the rules of Jepsen's `set-full`.
    pub(super) fn fate(&self, calls: &Calls<'_>, set: &Set) -> ElementOutcome {
        if self.read() && !self.was_added() {
            return if self.failed < self.read { ElementOutcome::Aborted } else { ElementOutcome::Phantom };
        }
        let known = self.acknowledged.min(self.read);
        if known == NONE {
            return if self.tried == NONE { ElementOutcome::Failed } else { ElementOutcome::NeverRead };
        }
        let ns = |event: u32| calls.history.get(event as usize).time_ns();
        // A read is required to contain the element only if it began after the element was acknowledged or first read.
        let without = |at: usize| set.reads.get(at).is_some_and(|read| read.at > known).then_some(at);
        if self.run > 0 {
            let without = without(self.run as usize);
            let seen_ns = without.map_or(0, |at| ns(set.reads[at].at) + 1);
            let after_ns = if seen_ns == 0 { 0 } else { seen_ns.saturating_sub(ns(known)) };
            return ElementOutcome::Stable { after_ns, without };
        }
        match without(0) {
            Some(_) => {
                // Of the reads that began after the last one that contains the element, the earliest best shows when it
                // was lost.
                let end = set.reads.len().min(self.last_present as usize);
                let since = if self.acknowledged < set.reads[0].at { self.acknowledged } else { known };
                let without = set.reads[..end].partition_point(|read| read.at > since) - 1;
                let last = set.reads.get(self.last_present as usize);
                let last_ns = last.map_or(0, |read| ns(read.at) + 1);
                ElementOutcome::Lost { without, since_ns: last_ns.saturating_sub(ns(known)) }
            }
            None if self.read() => ElementOutcome::Stable { after_ns: 0, without: None },
            None => ElementOutcome::NeverRead,
        }
    }
}

/// All sets of a history, in the order in which their keys appear.
pub(super) struct Sets {
    independent: bool,
    keys: Interner,
    pub(super) list: Vec<Set>,
    /// For each key, the last read that did not succeed. A read that names no key is under `None`.
    unanswered: HashMap<Option<Value>, u32>,
}

impl Sets {
    pub(super) fn new(independent: bool) -> Sets {
        Sets { independent, keys: Interner::default(), list: Vec::new(), unanswered: HashMap::new() }
    }

    /// The last read that did not succeed and may have been one of this set.
    pub(super) fn unanswered(&self, set: &Set) -> Option<u32> {
        self.unanswered.get(&set.key).max(self.unanswered.get(&None)).copied()
    }

    fn set(&mut self, key: Option<Raw<'_>>) -> &mut Set {
        let at = key.map_or(0, |key| self.keys.intern_raw(key) as usize);
        if at == self.list.len() {
            self.list.push(Set {
                key: key.map(Raw::to_value),
                ids: Interner::default(),
                reads: Vec::new(),
                elements: Vec::new(),
                duplicated: BTreeMap::new(),
                may_be_out_of_order: false,
                last_add: None,
            });
        }
        &mut self.list[at]
    }
}

impl<'a> Pass<'a> for Sets {
    fn invoke(&mut self, call: Call<'a>) -> Result<(), Stop> {
        match call.f() {
            f if adds(f) => {
                let (key, mut add) = call.on(self.independent)?;
                if add.input == Raw::Null {
                    add = operation_on_elements(self.independent, call.invoke(), call.complete()).1;
                }
                self.set(key).add(call, add.input);
            }
            "read" => {
                if call.is_ok() {
                    let key = call.on(self.independent)?.0;
                    self.set(key).reads.push(Read { at: call.at(), size: 0, rank: 0 });
                } else {
                    let key = call.on(self.independent).ok().and_then(|(key, _)| key);
                    self.unanswered.insert(key.map(Raw::to_value), call.at());
                }
            }
            _ => return Err(Stop::function(call.invoke(), "a set has add and read")),
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        let sets = self.list.iter().take(1024).map(Set::bytes).sum::<usize>();
        sets * self.list.len().div_ceil(1024) + self.keys.memory_bytes()
    }
}

impl Set {
    fn bytes(&self) -> usize {
        self.ids.memory_bytes()
            + self.elements.capacity() * size_of::<Element>()
            + self.reads.capacity() * size_of::<Read>()
    }

    /// Whether a read began after the last acknowledged add.
    pub(super) fn read_after_last_add(&self) -> bool {
        self.reads.first().is_some_and(|read| self.last_add.is_none_or(|add| add < read.at))
    }

    /// The element with this id, which is created if it is new.
    #[inline]
    fn element(&mut self, id: u32) -> &mut Element {
        if id as usize == self.elements.len() {
            self.elements.push(NEW);
        }
        &mut self.elements[id as usize]
    }

    fn add(&mut self, call: Call<'_>, value: Raw<'_>) {
        let acknowledged = call.acknowledged();
        if acknowledged != NONE {
            self.last_add = self.last_add.max(Some(acknowledged));
        }
        let id = self.ids.intern_raw(value);
        let element = self.element(id);
        if call.kind() == Type::Fail {
            element.failed = element.failed.min(call.at());
            return;
        }
        element.tried = element.tried.min(call.at());
        element.acknowledged = element.acknowledged.min(acknowledged);
    }

    /// Scans the elements of all reads.
    pub(super) fn read_all<'a>(&mut self, calls: &Calls<'a>, independent: bool) -> Result<Lease<'a>, Stop> {
        let mut reads = std::mem::take(&mut self.reads);
        reads.reverse();
        let list = |read: &Read| list(calls.call(read.at), independent);
        let mut known = Vec::with_capacity(reads.len());
        for read in reads {
            known.push(Read { size: count(list(&read)?), ..read });
        }
        let mut by_size: Vec<u32> = (0..known.len() as u32).collect();
        by_size.sort_by_cached_key(|&at| known[at as usize].size);
        for (rank, &at) in by_size.iter().enumerate() {
            known[at as usize].rank = rank as u32;
        }
        let before = self.bytes();
        let mut held = calls.budget.lease(known.capacity() * size_of::<Read>())?;
        let mut seen = 0;
        for (number, read) in known.iter().enumerate() {
            let end = calls.call(read.at).acknowledged();
            let Some(mut items) = list(read)?.items() else { continue };
            while let Some(id) = items.next_to(|value| self.ids.intern_raw(value)) {
                self.read(number as u32, read, end, id);
                seen += 1;
                if seen % CHECK_INTERVAL == 0 {
                    calls.budget.ask()?;
                    held.resize(self.bytes().saturating_sub(before))?;
                }
            }
        }
        self.reads = known;
        Ok(held)
    }

    #[inline]
    fn read(&mut self, number: u32, read: &Read, end: u32, id: u32) {
        let element = self.element(id);
        if element.seen == number + 1 {
            let (first, times) = self.duplicated.entry(id).or_insert((read.at, 1));
            *times += u32::from(*first == read.at);
            return;
        }
        element.seen = number + 1;
        element.count += 1;
        element.lowest_rank = element.lowest_rank.min(read.rank);
        if element.run == number {
            element.run += 1;
        }
        if element.last_present == NONE {
            element.last_present = number;
        }
        element.read = element.read.min(end);
    }
}

/// The elements that an acknowledged read returned. Null is the empty set, since stores return null for a missing key.
pub(super) fn list(read: Call<'_>, independent: bool) -> Result<Raw<'_>, Stop> {
    match returned(&read.on(independent)?.1) {
        Raw::Null => Ok(Raw::Text(b"[]")),
        value if value.items().is_some() => Ok(value),
        _ => Err(Stop::shape(read.ok().unwrap_or(read.invoke()), "a set is read as a list")),
    }
}

/// The number of items in a list. Most lists hold only numbers, so it is enough to count commas, in a loop that
/// vectorizes.
fn count(list: Raw<'_>) -> u32 {
    let Raw::Text([b'[', text @ ..]) = list else { return list.items().map_or(0, Iterator::count) as u32 };
    let (mut commas, mut nested) = (0_u32, false);
    for chunk in text.chunks(255) {
        let (mut few, mut odd) = (0_u8, 0_u8);
        for &byte in chunk {
            few += u8::from(byte == b',');
            odd |= u8::from(byte == b'"') | u8::from(byte == b'{') | u8::from(byte == b'[');
        }
        commas += u32::from(few);
        nested |= odd > 0;
    }
    match text {
        _ if nested => list.items().map_or(0, Iterator::count) as u32,
        b"]" => 0,
        _ => commas + 1,
    }
}
