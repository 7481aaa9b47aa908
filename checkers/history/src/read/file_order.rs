//! Detects and sorts files whose lines are not in chronological order.
//!
//! Line order is trusted unless the file contradicts it in one of two ways. First, a recorder may write both events of
//! an operation when it ends: each completion directly follows its invocation, and client timestamps go backwards.
//! Second, the files of several clients may have been concatenated: timestamps go backwards at a point where all
//! processes change. Equal timestamps are no contradiction, since a coarse clock also produces them for correctly
//! ordered lines.

use std::collections::{BTreeSet, HashMap, HashSet};

use crate::{History, Process, Record, Type};

/// The process id that stands for the nemesis in a `Record`.
const NEMESIS: u32 = u32::MAX;

/// Tracks the order of the client events read so far.
#[derive(Default)]
pub(crate) struct FileOrder {
    last: Option<(Process, Type)>,
    last_ns: u64,
    /// A completion did not directly follow its invocation.
    interleaved: bool,
    backwards: bool,
    /// The events at which time went backwards and a new process appeared: possible starts of concatenated files.
    joints: Vec<usize>,
    /// The processes seen in a prefix of the history, and the length of that prefix.
    known: (HashSet<u32>, usize),
}

impl FileOrder {
    #[inline]
    pub(crate) fn note(&mut self, time_ns: u64, process: Process, kind: Type) {
        if process != Process::Nemesis && !self.interleaved {
            let follows = self.last == Some((process, Type::Invoke)) && self.last_ns <= time_ns;
            self.interleaved = kind != Type::Invoke && !follows;
            self.backwards |= time_ns < self.last_ns;
            (self.last, self.last_ns) = (Some((process, kind)), time_ns);
        }
    }

    /// Whether the events so far could come from a recorder that writes both events when an operation ends.
    pub(crate) fn may_be_by_end(&self) -> bool {
        !self.interleaved
    }

    /// Whether both events of each operation were written when it ended, and the timestamps contradict the line order.
    pub(crate) fn is_by_end(&self) -> bool {
        !self.interleaved && self.backwards
    }

    /// Records a client event that is earlier than the last event of the history. Returns whether it could be the start
    /// of another client's file.
    #[cold]
    pub(crate) fn note_joint(&mut self, process: u32, history: &History) -> bool {
        let (known, events) = &mut self.known;
        known.extend(history.records[*events..].iter().map(|record| record.process));
        *events = history.len();
        let is_new = !known.contains(&process);
        self.joints.extend(is_new.then_some(history.len()));
        is_new
    }

    /// The first event at which files were concatenated: no client has events on both sides of it.
    pub(crate) fn first_file_boundary(&self, history: &History) -> Option<usize> {
        self.joints.first()?;
        let clients = || history.records.iter().enumerate().filter(|(_, record)| record.process != NEMESIS);
        let last: HashMap<u32, usize> = clients().map(|(at, record)| (record.process, at)).collect();
        let mut reach = 0;
        let joint = clients().find(|(at, record)| {
            let is_joint = reach < *at && self.joints.binary_search(at).is_ok();
            reach = reach.max(last[&record.process]);
            is_joint
        });
        joint.map(|(at, _)| at)
    }
}

/// Sorts operations by start time. The two events of each operation must be adjacent in the history.
pub(crate) fn by_start(history: &mut History) {
    let is_invocation = |record: &Record| history.labels.kind(record.label) == Type::Invoke;
    let is_whole = |first: &Record, second: &Record| is_invocation(first) && !is_invocation(second);
    let mut operations: Vec<&[Record]> = history.records.chunk_by(is_whole).collect();
    operations.sort_by_key(|events| events[0].time_ns);
    history.records = operations.concat();
}

/// Sorts events by time and returns the warnings. If one operation ends exactly when another starts, they count as
/// concurrent. Returns `None` and changes nothing if the clock of a process was set back.
pub(crate) fn by_time(history: &mut History) -> Option<Vec<String>> {
    let mut warnings = Vec::new();
    let shared = shared_processes(history)?;
    if let Some(process) = shared.first() {
        let first = separate(history, &shared)?;
        warnings.push(format!(
            "process {process} has operations that overlap: each operation of such a process is assigned to \
             a separate client, numbered from {first}"
        ));
    }
    // Among equal timestamps invocations come first, but the order within each process is preserved.
    let mut last: HashMap<u32, (u64, u32)> = HashMap::new();
    let mut places = Vec::with_capacity(history.len());
    for (at, record) in history.records.iter().enumerate() {
        let ends = u32::from(history.labels.kind(record.label) != Type::Invoke);
        let rank = match last.get(&record.process) {
            Some(&(before_ns, before)) if record.time_ns == before_ns => {
                before + 1 + u32::from((before + 1) % 2 != ends)
            }
            _ => ends,
        };
        last.insert(record.process, (record.time_ns, rank));
        places.push((record.time_ns, rank, at));
    }
    places.sort_unstable();
    history.records = places.iter().map(|&(.., at)| history.records[at]).collect();
    Some(warnings)
}

/// The processes whose operations overlap, as when threads share a number. `None` if an operation ends before the
/// previous one of its process began.
fn shared_processes(history: &History) -> Option<BTreeSet<u32>> {
    // The times of the last three events of each process, the latest first.
    let mut recent: HashMap<u32, [u64; 3]> = HashMap::new();
    let mut shared = BTreeSet::new();
    for record in history.records.iter().filter(|record| record.process != NEMESIS) {
        let times = recent.entry(record.process).or_default();
        if history.labels.kind(record.label) != Type::Invoke && record.time_ns < times[2] {
            return None;
        }
        if record.time_ns < times[0] {
            shared.insert(record.process);
        }
        *times = [record.time_ns, times[0], times[1]];
    }
    Some(shared)
}

/// Gives each operation of these processes a new process id and returns the first id. `None` if ids could overflow.
fn separate(history: &mut History, shared: &BTreeSet<u32>) -> Option<u32> {
    let highest = history.records.iter().map(|record| record.process).filter(|&id| id != NEMESIS).max()?;
    highest.checked_add(history.len() as u32)?;
    let mut process = highest;
    for record in history.records.iter_mut().filter(|record| shared.contains(&record.process)) {
        process += u32::from(history.labels.kind(record.label) == Type::Invoke);
        record.process = process;
    }
    Some(highest + 1)
}
