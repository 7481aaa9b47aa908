//! The versions of each key in the order of their invocations, for models with real time.
//!
//! Real time already orders two writers that do not overlap. So inference needs to look only at the few writers in a
//! window of time, instead of searching the writes of every session.

use super::{Known, Why};
use crate::transactions::polygraph::problem::Problem;

/// The maximum number of writes to scan; beyond that, a search in each session is cheaper. Operations with unknown
/// outcomes never end, so they widen all later windows of their keys.
const WIDTH_MAX: usize = 32;

#[derive(Clone, Copy, Default)]
struct Write {
    version: u32,
    txn: u32,
    invoke: u32,
    complete: u32,
    /// The latest completion of this write and of those that were invoked before it.
    latest: u32,
}

pub(super) struct Windows {
    /// The writes of each key, in invocation order.
    writes: Vec<Vec<Write>>,
    /// The position of each version among the writes of its key.
    positions: Vec<u32>,
}

impl Windows {
    pub(super) fn new(problem: &Problem) -> Windows {
        let mut writes = vec![Vec::new(); problem.names.len()];
        for (version, written) in (0u32..).zip(&problem.versions) {
            let entry = &problem.entries[written.txn as usize];
            let (txn, invoke, complete) = (written.txn, entry.invoke, entry.complete);
            writes[written.key as usize].push(Write { version, txn, invoke, complete, latest: 0 });
        }
        let mut positions = vec![0; problem.versions.len()];
        for writes in &mut writes {
            writes.sort_by_key(|write| write.invoke);
            let mut latest = 0;
            for (position, write) in (0u32..).zip(writes) {
                latest = write.complete.max(latest);
                (write.latest, positions[write.version as usize]) = (latest, position);
            }
        }
        Windows { writes, positions }
    }

    pub(super) fn bytes(&self) -> usize {
        self.positions.len() * (4 + 2 * size_of::<Write>())
    }

    /// The writes of the same key as this version, and its position among them.
    fn of(&self, problem: &Problem, version: u32) -> (&[Write], usize) {
        let key = problem.versions[version as usize].key;
        (&self.writes[key as usize], self.positions[version as usize] as usize)
    }
}

/// The writes around position `at` that may overlap with the time from `since` to `until`, or `None` if they are many.
fn window(writes: &[Write], at: usize, since: u32, until: u32) -> Option<&[Write]> {
    let before = writes[..at].iter().rev().take(WIDTH_MAX).take_while(|write| write.latest >= since).count();
    let after = writes[at + 1..].iter().take(WIDTH_MAX).take_while(|write| write.invoke <= until).count();
    (before + after < WIDTH_MAX).then(|| &writes[at - before..=at + after])
}

/// The rules of [`infer`](super::infer), on a window. Each returns `None` if the window is too wide.
impl Known<'_> {
    pub(super) fn overwritten_in_window(&mut self, windows: &Windows, txn: u32, read: u32) -> Option<()> {
        let (layout, problem) = (self.layout, self.problem);
        let (writes, at) = windows.of(problem, problem.reads[read as usize].version);
        let seen = writes[at];
        for other in window(writes, at, seen.invoke, problem.entries[txn as usize].complete)? {
            let commit = layout.commit(other.txn);
            if other.txn != seen.txn && other.txn != txn && self.reaches(commit, layout.begin(txn)) {
                self.draw_new(commit, self.model.written(layout, seen.txn), Why::Overwritten(read));
            }
        }
        Some(())
    }

    pub(super) fn unread_in_window(&mut self, windows: &Windows, version: u32, node: u32) -> Option<()> {
        let (layout, problem) = (self.layout, self.problem);
        let (writes, at) = windows.of(problem, version);
        let own = writes[at];
        // The readers of any version that was complete before this predecessor began are ordered before it.
        let predecessor = writes[..at].iter().rev().take(WIDTH_MAX).find(|write| write.complete < own.invoke);
        for other in window(writes, at, predecessor.map_or(0, |write| write.invoke), own.complete)? {
            if other.txn != own.txn && self.reaches(layout.commit(other.txn), node) {
                self.draw_unread(other.version, own.txn);
            }
        }
        Some(())
    }

    pub(super) fn apart_in_window(&mut self, windows: &Windows, version: u32) -> Option<()> {
        let layout = self.layout;
        let (writes, at) = windows.of(self.problem, version);
        let own = writes[at];
        for other in window(writes, at, own.invoke, own.complete)? {
            if other.txn != own.txn && self.reaches(layout.begin(other.txn), layout.commit(own.txn)) {
                self.draw_new(layout.commit(other.txn), layout.begin(own.txn), Why::Overlap(version));
            }
        }
        Some(())
    }
}
