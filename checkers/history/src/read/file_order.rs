//! Files of recorders that write both events of an operation when it ends.
//!
//! The order of lines counts unless the file refutes it: each completion directly follows its invocation, and the times
//! of clients run backwards. Equal times refute nothing, since a coarse clock gives them to lines in their true order
//! too.

use std::collections::{BTreeSet, HashMap};

use crate::{History, Process, Type};

/// The process of the nemesis in a record.
const NEMESIS: u32 = u32::MAX;

/// The order of the clients' events so far.
#[derive(Default)]
pub(crate) struct FileOrder {
    last: Option<(Process, Type)>,
    last_ns: u64,
    /// A completion did not directly follow its invocation.
    interleaved: bool,
    backwards: bool,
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

    /// Whether such a recorder may have written the events so far.
    pub(crate) fn may_be_by_end(&self) -> bool {
        !self.interleaved
    }

    /// Whether the file refutes the order of its lines.
    pub(crate) fn is_by_end(&self) -> bool {
        !self.interleaved && self.backwards
    }
}

/// Sorts events by time, and returns the warnings. Operations that touch at one time overlap. `None`, and no change, if
/// the clock of a process was set back.
pub(crate) fn by_time(history: &mut History) -> Option<Vec<String>> {
    let sorted =
        "events stand in the order in which operations ended; they were put in the order of their times";
    let mut warnings = vec![sorted.to_owned()];
    let shared = shared_processes(history)?;
    if let Some(process) = shared.first() {
        let first = separate(history, &shared)?;
        warnings.push(format!(
            "process {process} has operations that overlap: each operation of such a process is taken for one \
             of a client of its own, numbered from {first}"
        ));
    }
    // At one time invocations come first, but after what their own process did before.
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

/// Gives each operation of these processes a new process, and returns the first; `None` if the numbers may not suffice.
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
