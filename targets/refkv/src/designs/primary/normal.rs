//! Operations: from clients to the primary, to the backups, and back.

use super::{Entry, Message, Operation, Primary};
use crate::catalog::BugKind;
use crate::parts::Core;
use crate::protocol::NodeId;
use crate::state::session::{RequestId, Seen};
use crate::state::store::{Command, Query, Reply};
use std::collections::BTreeMap;

/// The number of recent sequence numbers whose replies are remembered, in a session that the client supplied.
const CLIENT_WINDOW: u64 = 16;
/// The maximum number of operations in one message.
const BATCH: usize = 256;

/// An operation that a client sent to this node.
#[derive(Debug)]
pub(super) struct Work(pub(super) Operation);

/// The state that only a primary needs: the progress of its backups, and the pending requests.
#[derive(Debug)]
pub(super) struct Lead {
    backups: BTreeMap<NodeId, Backup>,
    /// The number of the last round of messages. A round that a majority answered proves that no later view had begun
    /// before it.
    round: u64,
    /// Whether a new round should be sent.
    due: bool,
    due_ms: u64,
    /// The pending writes by session and sequence number, each with the requesting node and its request id.
    writers: BTreeMap<(String, u64), (NodeId, u64)>,
    /// Reads that wait until a quorum has answered a round and all earlier operations are committed.
    readers: Vec<Reader>,
}

#[derive(Debug, Default)]
struct Backup {
    /// The last operation that the backup has.
    last: u64,
    /// The last operation that was sent, and the round in which it was sent.
    sent: u64,
    sent_in: u64,
    /// The last round that the backup answered.
    round: u64,
    heard_ms: u64,
}

#[derive(Debug)]
struct Reader {
    round: u64,
    after: u64,
    from: NodeId,
    id: u64,
    query: Query,
}

impl Lead {
    /// Round numbers continue from `round`, so that replies from before a restart or view change do not count.
    pub(super) fn new(round: u64) -> Lead {
        let (backups, writers, readers) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        Lead { backups, round, due: true, due_ms: 0, writers, readers }
    }

    /// Resets the state for the next view.
    pub(super) fn renew(&mut self) {
        *self = Lead::new(self.round);
    }

    pub(super) fn tick(&mut self, core: &Core) {
        self.due |= core.now.ms >= self.due_ms;
    }
}

impl<const ASYNC: bool> Primary<ASYNC> {
    pub(super) fn take_write(
        &mut self,
        core: &mut Core,
        ticket: u64,
        key: Option<(String, u64)>,
        command: Command,
    ) {
        let own = core.session();
        let entry = |session, seq, low| Entry { id: RequestId { session, seq, low }, command };
        let entry = match key {
            Some((session, seq)) => entry(session, seq, seq.saturating_sub(CLIENT_WINDOW)),
            None => {
                let next = self.requests.next_id();
                entry(own, next, self.requests.lowest().unwrap_or(next))
            }
        };
        let id = self.requests.open(core, ticket, Work(Operation::Write(entry)));
        self.pass_on(core, id);
    }

    /// Forwards, or re-forwards, a client's operation to the primary.
    pub(super) fn pass_on(&mut self, core: &mut Core, id: u64) {
        let leader = self.leader(core);
        if let Some(Work(asked)) = self.requests.get(id) {
            core.send(&leader, &Message::Ask(id, asked.clone()));
        }
    }

    pub(super) fn told(&mut self, core: &mut Core, id: u64, reply: Reply) {
        if let Some((ticket, _)) = self.requests.close(id) {
            core.answer(ticket, reply);
        }
    }

    /// On the primary: handles a forwarded operation.
    pub(super) fn asked(&mut self, core: &mut Core, from: NodeId, id: u64, asked: Operation) {
        if !self.leads(core) {
            return;
        }
        match asked {
            Operation::Read(query) if core.has(BugKind::PrimaryReadsAlone) => {
                // Broken: this node may have been deposed, so its state may be stale.
                core.send(&from, &Message::Told(id, self.state.machine.query(&query)));
            }
            Operation::Read(query) => {
                // Wait for the next round: the current one may have been answered before a later view began.
                let (round, after) = (self.lead.round + 1, self.state.last());
                self.lead.readers.push(Reader { round, after, from, id, query });
                self.lead.due = true;
            }
            Operation::Write(entry) => {
                if let Seen::Done(reply) = self.state.machine.seen(&entry.id) {
                    return core.send(&from, &Message::Told(id, reply));
                }
                let key = (entry.id.session.clone(), entry.id.seq);
                if self.lead.writers.insert(key, (from, id)).is_none() {
                    Self::keep_entry(core, self.state.last() + 1, &entry);
                    self.state.open.push(entry);
                    self.lead.due = true;
                }
            }
        }
    }

    /// On the primary: sends each backup one message with a batch of the new operations.
    pub(super) fn replicate(&mut self, core: &mut Core) {
        if std::mem::take(&mut self.lead.due) {
            self.lead.round += 1;
            self.lead.due_ms = core.now.ms + core.setup.heartbeat_ms;
            let (first, last) = (self.state.committed, self.state.last());
            let others: Vec<NodeId> = core.nodes.iter().filter(|node| *node != core.me()).cloned().collect();
            for node in others {
                let backup = self.lead.backups.entry(node.clone()).or_default();
                if backup.sent < first {
                    // The operations that the backup lacks are no longer in the log, so send the whole state.
                    (backup.sent, backup.sent_in) = (last, self.lead.round);
                    core.send(&node, &Message::Start { view: self.view, state: self.state.clone() });
                }
                let open = self.state.open.iter().skip((backup.sent - first) as usize);
                let entries: Vec<Entry> = open.take(BATCH).cloned().collect();
                let after = backup.sent;
                if !entries.is_empty() {
                    (backup.sent, backup.sent_in) = (after + entries.len() as u64, self.lead.round);
                }
                let (view, committed, round) = (self.view, first, self.lead.round);
                core.send(&node, &Message::Prepare { view, after, entries, committed, round });
            }
        }
        self.commit(core);
    }

    /// On a backup: appends the primary's operations, and applies the committed ones.
    pub(super) fn prepare(
        &mut self,
        core: &mut Core,
        from: NodeId,
        after: u64,
        entries: Vec<Entry>,
        committed: u64,
        round: u64,
    ) {
        let view = self.view;
        if after > self.state.last() {
            // A message was lost. The primary will resend from this node's last operation.
            return core.send(&from, &Message::Prepared { view, last: self.state.last(), round });
        }
        let known = (self.state.last() - after) as usize;
        for entry in entries.into_iter().skip(known) {
            Self::keep_entry(core, self.state.last() + 1, &entry);
            self.state.open.push(entry);
        }
        self.apply_up_to(core, committed.min(self.state.last()));
        core.send(&from, &Message::Prepared { view, last: self.state.last(), round });
    }

    pub(super) fn prepared(&mut self, core: &mut Core, from: NodeId, last: u64, round: u64) {
        let backup = self.lead.backups.entry(from).or_default();
        if last < backup.sent && round >= backup.sent_in {
            // The backup lacks operations that were already sent, so a message was lost: resend from there.
            backup.sent = last;
            self.lead.due = true;
        }
        backup.last = last;
        backup.round = backup.round.max(round);
        backup.heard_ms = core.now.ms;
        self.commit(core);
    }

    /// On the primary: commits the operations that a quorum has, and answers the reads that were waiting for them.
    fn commit(&mut self, core: &mut Core) {
        let agreed = |mine: u64, theirs: fn(&Backup) -> u64| {
            let mut all: Vec<u64> = self.lead.backups.values().map(theirs).chain([mine]).collect();
            all.sort_unstable_by(|a, b| b.cmp(a));
            all.get(self.quorum(core) - 1).copied().unwrap_or(0)
        };
        let last = agreed(self.state.last(), |backup| backup.last);
        let round = agreed(self.lead.round, |backup| backup.round);
        self.apply_up_to(core, last);
        let committed = self.state.committed;
        let ready =
            self.lead.readers.extract_if(.., |reader| reader.round <= round && reader.after <= committed);
        for Reader { from, id, query, .. } in ready {
            core.send(&from, &Message::Told(id, self.state.machine.query(&query)));
        }
    }

    /// Applies operations in their order.
    fn apply_up_to(&mut self, core: &mut Core, committed: u64) {
        let count = committed.saturating_sub(self.state.committed) as usize;
        for entry in self.state.open.drain(..count) {
            self.state.committed += 1;
            let Entry { id, command } = entry;
            let reply = self.state.machine.apply(self.state.committed, &id, &command, core.setup.bugs);
            if let Some((from, number)) = self.lead.writers.remove(&(id.session, id.seq)) {
                core.send(&from, &Message::Told(number, reply));
            }
        }
        let before = self.state.committed - count as u64;
        if before / core.setup.snapshot_every != self.state.committed / core.setup.snapshot_every {
            self.keep_all(core);
        }
    }

    /// Whether enough backups for a quorum have answered recently.
    pub(super) fn is_heard(&self, core: &Core) -> bool {
        let since = core.now.ms.saturating_sub(2 * core.setup.election_timeout_ms);
        let heard = self.lead.backups.values().filter(|backup| backup.heard_ms >= since && backup.round > 0);
        heard.count() + 1 >= self.quorum(core)
    }
}
