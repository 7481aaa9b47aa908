//! The iterator over a history's events.

use std::ops::Range;

use crate::{History, OpRef};

/// Consecutive events. A mapped range would make several calls for each event at the optimization level "s".
#[derive(Clone)]
pub(crate) struct Events<'h> {
    history: &'h History,
    next: usize,
    end: usize,
}

impl History {
    /// The events with these indices, which must exist.
    #[inline]
    pub(crate) fn between(&self, indices: Range<usize>) -> Events<'_> {
        Events { history: self, next: indices.start, end: indices.end }
    }
}

impl<'h> Iterator for Events<'h> {
    type Item = OpRef<'h>;

    #[inline(always)]
    fn next(&mut self) -> Option<OpRef<'h>> {
        let index = self.next;
        if index >= self.end {
            return None;
        }
        self.next += 1;
        Some(OpRef { history: self.history, index })
    }

    #[inline]
    fn nth(&mut self, skipped: usize) -> Option<OpRef<'h>> {
        self.next += skipped.min(self.len());
        self.next()
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.end - self.next, Some(self.end - self.next))
    }
}

impl ExactSizeIterator for Events<'_> {}
