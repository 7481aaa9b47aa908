//! Histories that hold only some events of a run that is too long for memory.

use std::ops::Range;
use std::sync::Arc;

use crate::{History, Label, OpRef, Type};

/// The operations of clients that an excerpt leaves out, as far as they have one function and one outcome.
#[derive(Clone, Debug)]
pub struct Omitted {
    /// The type of their completions.
    pub kind: Type,
    pub f: String,
    pub error: Option<String>,
    pub count: usize,
    /// The index in the run of the first such completion.
    pub first: usize,
}

/// A number of events with one type, function and error. Another count may have the same three.
#[derive(Clone, Copy, Debug)]
pub struct EventCount<'a> {
    pub kind: Type,
    pub f: &'a str,
    pub error: Option<&'a str>,
    pub count: usize,
}

/// The facts that an excerpt records about the rest of its run.
#[derive(Debug)]
pub(crate) struct Rest {
    omitted: Vec<Omitted>,
    complete_ns: Range<u64>,
    pub(crate) end_ns: u64,
}

impl History {
    /// Appends a copy of an event of another history, without decoding its value.
    pub fn push_event(&mut self, event: OpRef<'_>) {
        let (from, record) = (event.history(), event.record());
        let f = from.labels.f(record.label);
        let label = self.labels.intern(event.kind(), f, || f.clone(), event.error());
        let value = self.arena.copy_from(&from.arena, record.value);
        self.push_record(record.time_ns, event.process(), label, value);
    }

    /// Gives this part of a history the properties of another part, such as its keying and its initial value.
    pub fn inherit(&mut self, other: &History) {
        self.about = other.empty_part(&[]).about;
    }

    /// The number of events in the whole run, the omitted ones included.
    pub fn len_of_run(&self) -> usize {
        self.len() + self.omitted().iter().map(|operations| 2 * operations.count).sum::<usize>()
    }

    /// Declares the index that each event has in its run, in ascending order. Messages use these numbers.
    pub fn set_indices_in_run(&mut self, indices: Vec<usize>) {
        self.about.numbers = indices.into();
    }

    /// The index that an event has in its run.
    pub fn index_in_run(&self, index: usize) -> usize {
        // An event that was appended later follows the last one whose index is known.
        let numbers = &self.about.numbers;
        numbers
            .get(index)
            .copied()
            .unwrap_or_else(|| index - numbers.len() + numbers.last().map_or(0, |last| last + 1))
    }

    /// The position of the event that has this index in its run, if this history holds the event.
    pub fn position_of(&self, index_in_run: usize) -> Option<usize> {
        match &*self.about.numbers {
            [] => Some(index_in_run),
            numbers => numbers.binary_search(&index_in_run).ok(),
        }
    }

    /// Declares that this is an excerpt of a run that ends at `end_ns`. It has all operations that began in the period
    /// `complete_ns`, and lacks the `omitted` ones.
    pub fn set_omitted(&mut self, omitted: Vec<Omitted>, complete_ns: Range<u64>, end_ns: u64) {
        self.about.rest = Some(Arc::new(Rest { omitted, complete_ns, end_ns }));
    }

    /// The operations of the run that this history lacks. Code that counts operations must add them, or use
    /// [`History::event_counts`].
    pub fn omitted(&self) -> &[Omitted] {
        self.about.rest.as_ref().map_or(&[], |rest| &rest.omitted)
    }

    /// Counts the clients' events in the whole run, the omitted ones included.
    pub fn event_counts(&self) -> impl Iterator<Item = EventCount<'_>> {
        let present = self.labels_of_clients().into_iter().filter(|label| label.events > 0);
        let present = present.map(|Label { kind, f, error, events }| EventCount {
            kind,
            f,
            error,
            count: events as usize,
        });
        present.chain(self.omitted().iter().flat_map(|Omitted { kind, f, error, count, .. }| {
            let invocations = EventCount { kind: Type::Invoke, f, error: None, count: *count };
            [invocations, EventCount { kind: *kind, error: error.as_deref(), ..invocations }]
        }))
    }

    /// If this is an excerpt of a long run, the period of which it has all operations.
    pub fn excerpt_ns(&self) -> Option<Range<u64>> {
        self.about.rest.as_ref().map(|rest| rest.complete_ns.clone())
    }
}
