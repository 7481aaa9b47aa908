//! Resolves a key-value history: determines which operations took effect, in which session, and which write each read
//! saw.

use std::collections::HashMap;
use std::ops::Deref;

use super::parse::{Outcome, RawOp, Registers};
use super::{NONE, Stop};
use crate::intern::FastBuild;
use crate::{Budget, History, Sentence, Type, sentence};

/// The source of the value that an operation read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The operation is not a read.
    Nothing,
    /// One of several writes of the same value; which one is unknown.
    Several,
    /// The initial value.
    Initial,
    /// The operation with this id.
    Write(u32),
    /// Only a failed operation wrote the value. Holds the index of its event.
    Aborted(u32),
    /// The value was never written.
    ThinAir,
}

/// An operation that took effect. A successful cas is a read of the old value and a write of the new, at one point.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KvOp {
    pub(crate) session: u32,
    pub(crate) key: u32,
    pub(crate) source: Source,
    /// The interned value that it read, or `NONE`.
    pub(crate) read: u32,
    /// The interned value that it wrote, or `NONE`.
    pub(crate) wrote: u32,
    /// Index of its invocation.
    pub(crate) invoke: u32,
    /// The index of its completion, or `NONE` if its outcome is unknown, so that it may have taken effect at any later
    /// time.
    pub(crate) complete: u32,
}

impl KvOp {
    pub(crate) fn is_write(&self) -> bool {
        self.wrote != NONE
    }

    /// Whether the operation is a read whose source is unambiguous.
    pub(crate) fn tells(&self) -> bool {
        !matches!(self.source, Source::Nothing | Source::Several)
    }

    /// Index of its completion, or of its invocation if it has none.
    pub(crate) fn event(&self) -> u32 {
        if self.complete == NONE { self.invoke } else { self.complete }
    }
}

/// Operations grouped by session, in session order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sessions {
    pub(crate) ops: Vec<KvOp>,
    /// Session `s` holds `ops[starts[s]..starts[s + 1]]`.
    pub(crate) starts: Vec<u32>,
    /// Number of keys.
    pub(crate) keys: usize,
}

impl Sessions {
    pub(crate) fn sessions(&self) -> usize {
        self.starts.len() - 1
    }

    /// The ids of the operations of a session, in order.
    pub(crate) fn session(&self, session: usize) -> std::ops::Range<u32> {
        self.starts[session]..self.starts[session + 1]
    }

    /// The operation just before `op` in its session.
    pub(crate) fn previous(&self, op: u32) -> Option<u32> {
        let first = self.starts[self.ops[op as usize].session as usize];
        (op > first).then(|| op - 1)
    }

    /// The write that `op` read from.
    pub(crate) fn source(&self, op: u32) -> Option<u32> {
        match self.ops[op as usize].source {
            Source::Write(write) => Some(write),
            _ => None,
        }
    }

    /// The ids of all operations in the order of their events. A read mostly comes after the write that it saw.
    pub(crate) fn by_event(&self) -> Vec<u32> {
        let last = self.ops.iter().map(|op| op.event() as usize + 1).max().unwrap_or(0);
        let mut at = vec![NONE; last];
        for (id, op) in self.ops.iter().enumerate() {
            at[op.event() as usize] = id as u32;
        }
        at.retain(|&id| id != NONE);
        at
    }

    /// `ops` plus, transitively, the writes that they read from, in ascending order.
    pub(crate) fn with_sources(&self, ops: &[u32]) -> Vec<u32> {
        let mut all = ops.to_vec();
        let mut seen: std::collections::HashSet<u32> = ops.iter().copied().collect();
        let mut at = 0;
        while let Some(&op) = all.get(at) {
            all.extend(self.source(op).filter(|&write| seen.insert(write)));
            at += 1;
        }
        all.sort_unstable();
        all.dedup();
        all
    }

    /// `ops` plus, for each one with an unknown outcome, the readers that prove that it took effect, in ascending
    /// order.
    pub(crate) fn with_readers(&self, ops: &[u32]) -> Vec<u32> {
        let unknown = |op: u32| self.ops[op as usize].complete == NONE;
        if !ops.iter().any(|&op| unknown(op)) {
            return ops.to_vec();
        }
        let mut shown_by: HashMap<u32, u32, FastBuild> = HashMap::default();
        for acknowledged in (0..self.ops.len() as u32).filter(|&op| !unknown(op)) {
            let mut reader = acknowledged;
            while let Some(write) = self.source(reader).filter(|&write| unknown(write)) {
                if shown_by.contains_key(&write) {
                    break;
                }
                shown_by.insert(write, reader);
                reader = write;
            }
        }
        let mut all = ops.to_vec();
        let mut at = 0;
        while let Some(&op) = all.get(at) {
            all.extend(shown_by.get(&op).filter(|reader| !all.contains(reader)).copied());
            at += 1;
        }
        all.sort_unstable();
        all
    }

    /// A copy with only these operations, which must be ascending and include the write that each read saw.
    pub(crate) fn cut(&self, ops: &[u32]) -> Sessions {
        let new_id = |old: u32| ops.binary_search(&old).expect("closed under reads-from") as u32;
        let mut cut = Sessions { ops: Vec::with_capacity(ops.len()), starts: vec![0], keys: self.keys };
        let mut last = NONE;
        for &op in ops {
            let KvOp { session, source, .. } = self.ops[op as usize];
            if !cut.ops.is_empty() && session != last {
                cut.starts.push(cut.ops.len() as u32);
            }
            last = session;
            let source = match source {
                Source::Write(write) => Source::Write(new_id(write)),
                other => other,
            };
            let session = cut.starts.len() as u32 - 1;
            cut.ops.push(KvOp { session, source, ..self.ops[op as usize] });
        }
        if !cut.ops.is_empty() {
            cut.starts.push(cut.ops.len() as u32);
        }
        cut
    }
}

/// A key-value history that records which operations took effect, in which session, and which write each read saw.
#[derive(Debug)]
pub(crate) struct Kv<'a> {
    pub(crate) history: &'a History,
    pub(crate) registers: Registers<'a>,
    sessions: Sessions,
    /// Writes with unknown outcomes whose values are not known to have been read. They may still have taken effect.
    pub(crate) unknown_writes: Vec<KvOp>,
    /// A write, and a cas of the same session that should have found its value.
    pub(super) own_mismatch: Option<[RawOp; 2]>,
    /// If some reads are ignored because their value was written twice, a message that explains it.
    pub(crate) ambiguous: Option<Sentence>,
}

impl Deref for Kv<'_> {
    type Target = Sessions;

    fn deref(&self) -> &Sessions {
        &self.sessions
    }
}

/// Resolves a history. With `trust_failures` false, an operation recorded as failed counts as one of unknown outcome.
///
/// # Errors
/// If the history cannot be parsed as register operations, or the budget is exhausted.
pub(crate) fn resolve<'a>(
    history: &'a History,
    trust_failures: bool,
    budget: &'a Budget,
) -> Result<Kv<'a>, Stop> {
    let mut registers = Registers::parse(history, budget)?;
    let mut raw = std::mem::take(&mut registers.ops);
    let own_mismatch = own_mismatch(history, &raw);
    if !trust_failures {
        for op in raw.iter_mut().filter(|op| op.outcome == Outcome::Failed) {
            op.outcome = Outcome::Unknown;
        }
    }
    // Sources and new ids are needed only while resolving; afterwards only the operations remain.
    let tables = registers.values.len() * 16;
    let (before, after) = (size_of::<RawOp>() + size_of::<Source>() + 9, size_of::<KvOp>());
    registers.lease.resize(tables + raw.capacity() * before + raw.len() * after)?;
    let mut versions = Versions::new(&raw, registers.initial, registers.values.len());
    versions.real_time = history.has_real_time();
    let mut ambiguous = None;
    let (sources, performed) = settle(&raw, &versions, &mut |reader, writers: &[u32]| {
        ambiguous.get_or_insert_with(|| describe_ambiguity(history, &registers, &raw, reader, writers));
    });
    budget.ask()?;
    let sessions = group(&registers, &raw, &sources, &performed);
    let ghost =
        |id: &usize| !performed[*id] && raw[*id].outcome == Outcome::Unknown && raw[*id].writes != NONE;
    let unknown_writes: Vec<KvOp> =
        (0..raw.len()).filter(ghost).map(|id| resolved(&raw[id], Source::Nothing)).collect();
    registers.lease.resize(tables + (sessions.ops.capacity() + unknown_writes.capacity()) * after)?;
    Ok(Kv { history, registers, sessions, unknown_writes, ambiguous, own_mismatch })
}

/// The writers of each version. A version is a key and a value.
struct Versions {
    initial: u32,
    /// Whether events are in real-time order, so that a read cannot have seen a write that began after it ended.
    real_time: bool,
    /// Indexed by value: the first operation that wrote it to any key and did not fail.
    first: Vec<u32>,
    /// The first writer of a version, if the entry in `first` for its value belongs to another key.
    others: HashMap<(u32, u32), u32, FastBuild>,
    /// For each version that was written several times, all its writers that did not fail.
    several: HashMap<(u32, u32), Vec<u32>, FastBuild>,
    failed: HashMap<(u32, u32), u32, FastBuild>,
}

impl Versions {
    fn new(raw: &[RawOp], initial: u32, values: usize) -> Versions {
        let mut versions = Versions {
            initial,
            real_time: true,
            first: vec![NONE; values],
            others: HashMap::default(),
            several: HashMap::default(),
            failed: HashMap::default(),
        };
        for (id, op) in raw.iter().enumerate().filter(|(_, op)| op.writes != NONE) {
            let version = (op.key, op.writes);
            if op.outcome == Outcome::Failed {
                versions.failed.entry(version).or_insert(op.invoke);
                continue;
            }
            let slot = &mut versions.first[op.writes as usize];
            if *slot == NONE {
                *slot = id as u32;
                continue;
            }
            let first = if raw[*slot as usize].key == op.key {
                *slot
            } else {
                *versions.others.entry(version).or_insert(id as u32)
            };
            if first != id as u32 {
                versions.several.entry(version).or_insert_with(|| vec![first]).push(id as u32);
            }
        }
        versions
    }

    /// The first writer of a version.
    #[inline]
    fn writer(&self, raw: &[RawOp], key: u32, value: u32) -> Option<u32> {
        let first = self.first[value as usize];
        if first == NONE {
            return None;
        }
        if raw[first as usize].key == key { Some(first) } else { self.others.get(&(key, value)).copied() }
    }

    /// The source of the read `id`. Calls `ambiguity` if it cannot be determined.
    fn source(&self, raw: &[RawOp], id: u32, ambiguity: &mut dyn FnMut(u32, &[u32])) -> Source {
        let op = &raw[id as usize];
        let initial = op.reads == self.initial;
        let writer = self.writer(raw, op.key, op.reads).filter(|&w| w != id);
        if self.several.is_empty() && !initial {
            return writer.map_or_else(|| self.nobody(op), Source::Write);
        }
        let version = (op.key, op.reads);
        let writers: Vec<u32> = match self.several.get(&version) {
            Some(all) => all.iter().copied().filter(|&w| w != id).collect(),
            None => writer.into_iter().collect(),
        };
        match writers.as_slice() {
            [] if initial => return Source::Initial,
            [] => return self.nobody(op),
            &[one] if !initial => return Source::Write(one),
            _ => {}
        }
        // Among several writers, exclude those that began after the read had ended.
        let ended =
            |end: u32| self.real_time && op.outcome == Outcome::Ok && raw[end as usize].invoke > op.complete;
        let possible: Vec<u32> = writers.into_iter().filter(|&w| !ended(w)).collect();
        match possible.as_slice() {
            [] if initial => Source::Initial,
            &[one] if !initial => Source::Write(one),
            _ => {
                ambiguity(id, &possible);
                Source::Several
            }
        }
    }

    fn nobody(&self, op: &RawOp) -> Source {
        self.failed.get(&(op.key, op.reads)).map_or(Source::ThinAir, |&event| Source::Aborted(event))
    }
}

/// The source of every read and the set of operations that took effect: the acknowledged ones, and those of unknown
/// outcome whose value was read by one that took effect.
fn settle(
    raw: &[RawOp],
    versions: &Versions,
    ambiguity: &mut dyn FnMut(u32, &[u32]),
) -> (Vec<Source>, Vec<bool>) {
    let mut sources = vec![Source::Nothing; raw.len()];
    let mut performed: Vec<bool> = raw.iter().map(|op| op.outcome == Outcome::Ok).collect();
    for id in 0..raw.len() as u32 {
        let mut next = (raw[id as usize].outcome == Outcome::Ok).then_some(id);
        while let Some(id) = next.take() {
            if raw[id as usize].reads == NONE {
                continue;
            }
            let source = versions.source(raw, id, ambiguity);
            sources[id as usize] = source;
            if let Source::Write(write) = source
                && !std::mem::replace(&mut performed[write as usize], true)
            {
                next = Some(write);
            }
        }
    }
    (sources, performed)
}

fn resolved(op: &RawOp, source: Source) -> KvOp {
    KvOp {
        session: op.session,
        key: op.key,
        source,
        read: if source == Source::Nothing { NONE } else { op.reads },
        wrote: op.writes,
        invoke: op.invoke,
        complete: if op.outcome == Outcome::Ok { op.complete } else { NONE },
    }
}

/// Groups the operations that took effect by session. Sessions without any are not numbered.
fn group(registers: &Registers, raw: &[RawOp], sources: &[Source], performed: &[bool]) -> Sessions {
    let mut counts = vec![0u32; registers.sessions as usize];
    let kept = |id: &usize| performed[*id];
    (0..raw.len()).filter(kept).for_each(|id| counts[raw[id].session as usize] += 1);
    let mut number = vec![NONE; counts.len()];
    let mut starts = vec![0u32];
    for (session, &count) in counts.iter().enumerate().filter(|(_, count)| **count > 0) {
        number[session] = starts.len() as u32 - 1;
        starts.push(starts[starts.len() - 1] + count);
    }
    let mut next = starts.clone();
    let mut new_id = vec![NONE; raw.len()];
    for id in (0..raw.len()).filter(kept) {
        let place = &mut next[number[raw[id].session as usize] as usize];
        new_id[id] = *place;
        *place += 1;
    }
    let empty = KvOp {
        session: 0,
        key: 0,
        source: Source::Nothing,
        read: NONE,
        wrote: NONE,
        invoke: 0,
        complete: NONE,
    };
    let mut ops = vec![empty; starts[starts.len() - 1] as usize];
    for id in (0..raw.len()).filter(kept) {
        let source = match sources[id] {
            Source::Write(write) => Source::Write(new_id[write as usize]),
            other => other,
        };
        let session = number[raw[id].session as usize];
        ops[new_id[id] as usize] = KvOp { session, ..resolved(&raw[id], source) };
    }
    Sessions { ops, starts, keys: registers.keys.len() }
}

fn describe_ambiguity(
    history: &History,
    registers: &Registers,
    raw: &[RawOp],
    reader: u32,
    writers: &[u32],
) -> Sentence {
    let op = &raw[reader as usize];
    let value = registers.values.value(op.reads);
    let key = registers.key_phrase("from", op.key);
    let at = |id: u32| raw[id as usize].invoke as usize;
    let event = history.event_name(if op.complete == NONE { op.invoke } else { op.complete } as usize);
    match writers {
        [] => sentence!("several writes of {value} began after {event} had read it{key}"),
        [one] => sentence!(
            "{event} read {value}{key}, which is both the initial value and what {} wrote; \
             write values that differ from the initial one",
            history.event_name(at(*one))
        ),
        _ => sentence!(
            "{event} read {value}{key}, which {} both wrote; write each value to a key once",
            history.event_names(at(writers[0]), at(writers[1]))
        ),
    }
}

/// Finds the first cas that did not find its own session's last write, although no other session writes to the key.
/// Returns that write and the cas.
fn own_mismatch(history: &History, ops: &[RawOp]) -> Option<[RawOp; 2]> {
    history.labels().find(|label| label.f == "cas" && label.kind == Type::Fail)?;
    let writes = |op: &&RawOp| op.writes != NONE && op.outcome != Outcome::Failed;
    let keys = ops.iter().map(|op| op.key as usize + 1).max()?;
    // By key: the only session that writes to it, or `NONE`.
    let mut writers: Vec<Option<u32>> = vec![None; keys];
    for op in ops.iter().filter(writes) {
        let writer = writers[op.key as usize].get_or_insert(op.session);
        *writer = if *writer == op.session { op.session } else { NONE };
    }
    let mut last: Vec<Option<&RawOp>> = vec![None; keys];
    for op in ops.iter().filter(|op| writers[op.key as usize] == Some(op.session)) {
        if writes(&op) {
            last[op.key as usize] = Some(op);
        } else if op.outcome == Outcome::Failed
            && history.get(op.complete as usize).is_mismatch()
            && let Some(write) = last[op.key as usize].filter(|write| write.writes == op.reads)
        {
            return Some([*write, *op]);
        }
    }
    None
}
