//! The log in memory.

use super::message::{Entry, LogPos};
use crate::designs::raft as today;

#[derive(Debug, Clone, Default)]
pub struct Log {
    /// The same log without payloads, in the current log type, which answers the queries about positions and terms.
    places: today::log::Log,
    entries: Vec<Entry>,
}

fn place(entry: &Entry) -> today::Entry {
    today::Entry { pos: entry.pos, payload: today::Payload::Noop }
}

impl Log {
    pub fn new(base: LogPos, entries: Vec<Entry>) -> Log {
        Log { places: today::log::Log::new(base, entries.iter().map(place).collect()), entries }
    }

    pub fn base(&self) -> LogPos {
        self.places.base()
    }

    pub fn last(&self) -> LogPos {
        self.places.last()
    }

    pub fn len(&self) -> usize {
        self.places.len()
    }

    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.places.term_at(index)
    }

    pub fn pos_at(&self, index: u64) -> Option<LogPos> {
        self.places.pos_at(index)
    }

    pub fn first_of_term_at(&self, index: u64) -> u64 {
        self.places.first_of_term_at(index)
    }

    pub fn get(&self, index: u64) -> Option<&Entry> {
        self.from(index, 1).first()
    }

    pub fn from(&self, index: u64, max: usize) -> &[Entry] {
        let rest = self.places.from(index, usize::MAX).len();
        &self.entries[self.len() - rest..][..rest.min(max)]
    }

    pub fn push(&mut self, entry: Entry) {
        self.places.push(place(&entry));
        self.entries.push(entry);
    }

    pub fn truncate_from(&mut self, index: u64) {
        self.places.truncate_from(index);
        self.entries.truncate(self.len());
    }

    pub fn compact(&mut self, base: LogPos) {
        self.places.compact(base);
        self.entries.drain(..self.entries.len() - self.len());
    }
}
