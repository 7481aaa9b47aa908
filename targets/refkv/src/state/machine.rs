//! The replicated state machine: the store and the table of sessions, changed together by each committed entry.

use crate::catalog::{BugKind, Bugs};
use crate::state::objects::Call;
use crate::state::session::{RequestId, Seen, Sessions};
use crate::state::store::{Command, Query, Reply, Store};
use serde::{Deserialize, Serialize};

/// All the state that applying the log produces. A snapshot holds a copy of it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    store: Store,
    sessions: Sessions,
}

impl Machine {
    /// Applies the write `request` at log index `index`, unless it was applied before; then the first reply is given
    /// again (thesis, §6.3).
    pub fn apply(&mut self, index: u64, request: &RequestId, command: &Command, bugs: Bugs) -> Reply {
        if bugs.has(BugKind::DoubleApply) {
            // Broken: every log entry is applied, including the duplicate of a retried write.
            return self.store.apply(command);
        }
        match self.sessions.seen(request) {
            Seen::Done(reply) => reply,
            Seen::Forgotten => Reply::Expired,
            Seen::New => {
                let reply = self.run(command, bugs);
                self.sessions.record(index, request, reply.clone());
                reply
            }
        }
    }

    fn run(&mut self, command: &Command, bugs: Bugs) -> Reply {
        match command {
            Command::Call(call) if call.f == "write" && bugs.has(BugKind::LockWithoutFencing) => {
                // Broken: any former holder of the lock may write, even if another client holds it now.
                Reply::Value(Some(call.value.clone()))
            }
            Command::Call(call) if call.f == "dequeue" && bugs.has(BugKind::DeliveredIsGone) => {
                let reply = self.store.apply(command);
                if let Reply::Value(Some(element)) = &reply {
                    // Broken: the element is acknowledged automatically, before any consumer has received it.
                    let ack = Call { f: "ack".into(), value: element.clone(), ..call.clone() };
                    self.store.apply(&Command::Call(ack));
                }
                reply
            }
            Command::Call(call) if call.f == "dequeue" && bugs.has(BugKind::DeadLetterDropped) => {
                // Broken: the dead letters are purged, though they may never have reached a consumer.
                self.store.apply(&Command::Call(Call { f: "purge".into(), ..call.clone() }));
                self.store.apply(command)
            }
            _ => self.store.apply(command),
        }
    }

    /// Replaces the current state with `snapshot`.
    pub fn restore(&mut self, snapshot: Machine, bugs: Bugs) {
        if bugs.has(BugKind::SnapshotMerged) {
            // Broken: keys that have been deleted are absent from the snapshot, so merging it leaves them in place.
            self.sessions = snapshot.sessions;
            return self.store.overlay(snapshot.store);
        }
        *self = snapshot;
    }

    /// A copy for a snapshot.
    pub fn freeze(&self, bugs: Bugs) -> Machine {
        if bugs.has(BugKind::SnapshotWithoutSessions) {
            // Broken: a write that was applied before the snapshot is treated as new if it is retried afterwards.
            return Machine { store: self.store.clone(), sessions: Sessions::default() };
        }
        self.clone()
    }

    /// Answers `query` from the present state.
    pub fn query(&self, query: &Query) -> Reply {
        self.store.query(query)
    }

    /// Looks up `request` in the session table.
    pub fn seen(&self, request: &RequestId) -> Seen {
        self.sessions.seen(request)
    }

    /// The keys and values alone.
    pub fn store(&self) -> &Store {
        &self.store
    }
}
