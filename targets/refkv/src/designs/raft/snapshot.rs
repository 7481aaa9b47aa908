//! Snapshots and log compaction (paper, §7; thesis, chapter 5).

use super::message::{Body, Durable, Entry, LogPos, Members, NodeId, Payload, Record, Snapshot};
use super::milestone::Milestone;
use super::node::Node;
use crate::catalog::BugKind;
use crate::state::store::Command;

impl Node {
    /// Replaces the log up to `last` with a snapshot of the current state.
    pub(super) fn take_snapshot(&mut self, last: LogPos) {
        self.stats.snapshots_taken += 1;
        self.out.milestones.push(Milestone::TookSnapshot { last: last.index });
        let members = if self.bugs().has(BugKind::SnapshotWithoutMembers) {
            // Broken: the membership entries are compacted away, and the snapshot does not record the members.
            Members::new()
        } else {
            self.members.at(last.index).clone()
        };
        self.adopt(Snapshot { last, members, machine: self.machine.freeze(self.bugs()) });
    }

    /// Broken: copies the state halfway through applying `entry`, so the snapshot has only half of a transaction.
    pub(super) fn take_snapshot_amid(&mut self, entry: &Entry) {
        let before = self.machine.clone();
        if let Payload::Write { id, command } = &entry.payload {
            let begun = match command {
                Command::Txn { ops } => Command::Txn { ops: ops[..ops.len().div_ceil(2)].to_vec() },
                other => other.clone(),
            };
            self.machine.apply(entry.pos.index, id, &begun, self.config.bugs);
        }
        self.take_snapshot(entry.pos);
        self.machine = before;
    }

    /// Follower: InstallSnapshot (paper, Figure 13).
    pub(super) fn on_install_snapshot(&mut self, from: NodeId, term: u64, snapshot: Snapshot, round: u64) {
        if !self.follow(&from, term) {
            let next = self.log.last().index + 1;
            return self.send(from, Body::AppendReply { result: Err(next), round });
        }
        let matched = snapshot.last.index;
        if matched > self.commit {
            self.stats.snapshots_installed += 1;
            self.lags = true;
            self.out.milestones.push(Milestone::InstalledSnapshot { last: matched });
            self.machine.restore(snapshot.machine.clone(), self.config.bugs);
            self.applied = matched;
            self.commit = matched;
            self.adopt(snapshot);
            self.answer_from_sessions();
            self.serve_ready_reads();
        }
        // Committed entries are the same on all nodes, so the log matches up to the snapshot's end in either case.
        self.send(from, Body::AppendReply { result: Ok(matched), round });
    }

    /// Makes `snapshot` the beginning of the log, in memory and on disk. Later entries are kept if the log matches it.
    fn adopt(&mut self, snapshot: Snapshot) {
        let log_goes_on = self.log.term_at(snapshot.last.index) == Some(snapshot.last.term);
        self.log.compact(snapshot.last);
        if log_goes_on {
            self.members.compact(snapshot.last.index);
        } else {
            self.members = super::member_log::MemberLog::new(snapshot.members.clone());
        }
        self.snapshot = snapshot;
        let vote =
            if self.bugs().has(BugKind::VoteNotPersisted) { Default::default() } else { self.vote.clone() };
        let entries = self.log.from(self.log.base().index + 1, usize::MAX).to_vec();
        // The checkpoint supersedes every earlier record.
        self.out.records.clear();
        self.out.records.push(Record::Checkpoint(Durable { vote, snapshot: self.snapshot.clone(), entries }));
    }
}
