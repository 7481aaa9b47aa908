//! Infers edges from the known predecessors of a node.

use super::windows::Windows;
use super::{Known, Why};
use crate::transactions::polygraph::PolygraphModel;

impl Known<'_> {
    /// Adds the edges implied by the known predecessors of `node`. `grown` lists the sessions in which it gained
    /// predecessors.
    pub(super) fn infer(&mut self, node: u32, grown: &[u32], windows: Option<&Windows>) {
        let Some(txn) = self.layout.txn(node) else { return };
        let layout = self.layout;
        if node == layout.begin(txn) {
            self.infer_overwritten(txn, grown, windows);
        }
        if self.model == PolygraphModel::ParallelSnapshotIsolation {
            return;
        }
        let written = if self.model == PolygraphModel::SnapshotIsolation {
            layout.begin(txn)
        } else {
            layout.commit(txn)
        };
        if node == written {
            self.infer_unread(txn, node, grown, windows);
        }
        if self.model == PolygraphModel::SnapshotIsolation && node == layout.commit(txn) {
            self.infer_apart(txn, grown, windows);
        }
    }

    /// If `txn` read a version and another writer of that key precedes the read, that writer also precedes the
    /// version's writer.
    fn infer_overwritten(&mut self, txn: u32, grown: &[u32], windows: Option<&Windows>) {
        let (layout, problem) = (self.layout, self.problem);
        let begin = layout.begin(txn);
        for read in problem.reads_of(txn) {
            if windows.and_then(|windows| self.overwritten_in_window(windows, txn, read)).is_some() {
                continue;
            }
            let version = problem.versions[problem.reads[read as usize].version as usize];
            let to = self.model.written(layout, version.txn);
            for lane in &problem.written.keys[version.key as usize] {
                if grown.binary_search(&lane.session).is_err() {
                    continue;
                }
                let mut limit = self.row(begin, lane.session);
                if lane.session == problem.session(txn) {
                    limit = limit.min(2 * problem.place[txn as usize]);
                }
                if let Some(writer) =
                    problem.written.last(lane, limit / 2).map(|other| problem.versions[other as usize].txn)
                    && writer != version.txn
                {
                    self.draw_new(layout.commit(writer), to, Why::Overwritten(read));
                }
            }
        }
    }

    /// If `txn` wrote a key after another transaction did, the readers of the earlier version read before `txn`
    /// committed.
    fn infer_unread(&mut self, txn: u32, node: u32, grown: &[u32], windows: Option<&Windows>) {
        let problem = self.problem;
        for version in problem.entries[txn as usize].writes.clone() {
            if windows.and_then(|windows| self.unread_in_window(windows, version, node)).is_some() {
                continue;
            }
            let key = problem.versions[version as usize].key;
            for lane in &problem.read.keys[key as usize] {
                if grown.binary_search(&lane.session).is_err() {
                    continue;
                }
                let mut limit = self.row(node, lane.session);
                if lane.session == problem.session(txn) {
                    limit = limit.min(2 * problem.place[txn as usize]);
                }
                if let Some(before) = problem.read.last(lane, limit / 2) {
                    self.draw_unread(before, txn);
                }
            }
        }
    }

    /// Orders the readers of a version before the commit of a transaction that overwrote it.
    pub(super) fn draw_unread(&mut self, version: u32, txn: u32) {
        let (layout, problem) = (self.layout, self.problem);
        for &read in problem.readers(version) {
            let reader = problem.reads[read as usize].txn;
            if reader != txn {
                self.draw_new(layout.begin(reader), layout.commit(txn), Why::Unread(read));
            }
        }
    }

    /// Writers of the same key must not overlap: if another writer began before `txn` committed, it also committed
    /// before `txn` began.
    fn infer_apart(&mut self, txn: u32, grown: &[u32], windows: Option<&Windows>) {
        let (layout, problem) = (self.layout, self.problem);
        for version in problem.entries[txn as usize].writes.clone() {
            if windows.and_then(|windows| self.apart_in_window(windows, version)).is_some() {
                continue;
            }
            for lane in &problem.written.keys[problem.versions[version as usize].key as usize] {
                let own = lane.session == problem.session(txn);
                if own || grown.binary_search(&lane.session).is_err() {
                    continue;
                }
                // A transaction's snapshot is numbered one less than its commit.
                let limit = self.row(layout.commit(txn), lane.session) + 1;
                if let Some(other) = problem.written.last(lane, limit / 2) {
                    let writer = problem.versions[other as usize].txn;
                    self.draw_new(layout.commit(writer), layout.begin(txn), Why::Overlap(version));
                }
            }
        }
    }
}
