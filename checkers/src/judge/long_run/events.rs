//! Some events of a long history.

use super::{RecordedBy, StoredRun};
use crate::History;
use crate::history::OpRef;

/// Some events of a run, with their indices in it.
#[derive(Debug, Default)]
pub(super) struct Events {
    pub(super) history: History,
    pub(super) indices: Vec<usize>,
}

impl Events {
    pub(super) fn push(&mut self, index: usize, event: OpRef<'_>) {
        self.history.push_event(event);
        self.indices.push(index);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.indices.is_empty()
    }

    pub(super) fn append(&mut self, later: Events) {
        for (event, &index) in later.history.iter().zip(&later.indices) {
            self.push(index, event);
        }
    }

    /// Takes out the events from the index `first` on.
    pub(super) fn split_off(&mut self, first: usize) -> Events {
        let mut later = Events::default();
        if self.indices.last().is_none_or(|&last| last < first) {
            return later;
        }
        let all = std::mem::take(self);
        for (event, &index) in all.history.iter().zip(&all.indices) {
            if index < first {
                self.push(index, event);
            } else {
                later.push(index, event);
            }
        }
        later
    }

    pub(super) fn into_history(mut self, stored: &StoredRun<'_>) -> History {
        match &stored.recorded_by {
            RecordedBy::Squall(origin) => self.history.set_origin(origin.clone()),
            RecordedBy::Other(beginning) => self.history.inherit(beginning),
        }
        self.history.set_indices_in_run(self.indices);
        if stored.is_cut_off {
            self.history.mark_cut_off();
        }
        self.history
    }
}
