//! Assigns numeric ids to processes that a file identifies by name.

use std::collections::HashMap;

use crate::store::intern::FastBuild;
use crate::{History, Process};

/// The highest possible client id.
const LAST: u32 = u32::MAX - 1;

/// The named processes of a file. During reading they get temporary numbers counting down from [`LAST`], because the
/// numbers that the file itself uses are not all known yet.
#[derive(Default)]
pub(crate) struct Names {
    numbers: HashMap<String, u32, FastBuild>,
    list: Vec<String>,
    /// One more than the highest process number in the file.
    next: u32,
}

impl Names {
    pub(crate) fn number(&mut self, name: &str) -> Process {
        if let Some(process) = self.get(name) {
            return process;
        }
        let number = LAST - self.list.len() as u32;
        self.numbers.insert(name.to_owned(), number);
        self.list.push(name.to_owned());
        Process::Client(number)
    }

    pub(crate) fn get(&self, name: &str) -> Option<Process> {
        self.numbers.get(name).copied().map(Process::Client)
    }

    /// Whether this number or a higher one was [noted](Names::note).
    #[inline]
    pub(crate) fn has_noted(&self, id: u32) -> bool {
        id < self.next
    }

    /// Records a process that has a number in the file.
    #[inline]
    pub(crate) fn note(&mut self, process: Process) {
        if let Process::Client(id) = process {
            self.next = self.next.max(id.saturating_add(1));
        }
    }

    /// Whether there are enough unused ids above the file's own process numbers for all named processes.
    #[inline]
    pub(crate) fn fit(&self) -> bool {
        self.next.checked_add(self.list.len() as u32).is_some()
    }

    /// The name or number of the process in the file.
    pub(crate) fn of(&self, process: Process) -> String {
        let Process::Client(id) = process else { return process.to_string() };
        self.list.get((LAST - id) as usize).cloned().unwrap_or_else(|| id.to_string())
    }

    /// Assigns the named processes the numbers after the file's own, and returns the mapping as a warning.
    pub(crate) fn renumber(&self, history: &mut History) -> Option<String> {
        const LISTED_MAX: usize = 8;
        if self.list.is_empty() {
            return None;
        }
        for record in history.records.iter_mut().filter(|record| (self.next..=LAST).contains(&record.process))
        {
            record.process = self.next + (LAST - record.process);
        }
        let numbered = self.list.iter().zip(self.next..=LAST).take(LISTED_MAX);
        let listed: Vec<String> =
            numbered.map(|(name, number)| format!("{name} is process {number}")).collect();
        Some(listed.join(", ") + if self.list.len() > LISTED_MAX { " …" } else { "" })
    }
}
