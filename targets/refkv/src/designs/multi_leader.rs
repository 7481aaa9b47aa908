//! Multi-leader replication: every node accepts writes to every key, and the last write wins.
//!
//! **Overview.** A node writes to its own copy and replicates asynchronously ([`gossip`](crate::parts::gossip)), like a
//! database with a leader in each data centre. Concurrent writes conflict, and every node must choose the same winner:
//! the write with the later timestamp. Wall clocks would choose wrongly if one is behind: a client that overwrites a
//! value that it just read would lose. So timestamps come from a [hybrid logical clock](crate::parts::clocks::Hybrid),
//! which is never behind anything that the node has seen, and is otherwise close to the wall clock, so that *last*
//! means what users expect.
//!
//! **Guarantees.** All nodes eventually agree. A client that stays at its node gets read-your-writes and monotonic
//! reads. Of two concurrent writes one is lost, though both were acknowledged.
//!
//! **References.** Kulkarni et al., *Logical Physical Clocks*, OPODIS 2014; last write wins: Thomas and Johnson, *The
//! Maintenance of Duplicate Databases*, RFC 677, 1975.

use crate::catalog::BugKind;
use crate::error;
use crate::parts::clocks::Hybrid;
use crate::parts::gossip::Gossip;
use crate::parts::{Core, Kept, Rules};
use crate::protocol::{NodeId, Status};
use crate::state::store::{Command, Query, Reply};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// A value with the time and node of its write. The later write wins, and ties go to the node with the larger name.
/// `None` is a tombstone: a delete must be stored like a write, or an older value would come back.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Written {
    at: (Hybrid, NodeId),
    value: Option<Value>,
}

/// The messages between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Writes by key, and the number of the message.
    Writes(u64, BTreeMap<String, Written>),
    /// Acknowledges the message with that number.
    Received(u64),
}

/// A node.
#[derive(Debug)]
pub(crate) struct MultiLeader {
    store: BTreeMap<String, Written>,
    clock: Hybrid,
    gossip: Gossip,
}

impl MultiLeader {
    fn take(&mut self, core: &mut Core, key: &str, written: Written, from: &str) {
        self.clock.see(written.at.0);
        let known = self.store.get(key);
        // Broken under the bug: the last write to arrive wins, and the order of arrival differs between nodes.
        if known.is_some_and(|known| {
            if core.has(BugKind::LastToComeWins) { known == &written } else { known.at >= written.at }
        }) {
            return;
        }
        core.keep(key, &written);
        self.store.insert(key.to_owned(), written);
        if from == core.me() || !core.has(BugKind::LastToComeWins) {
            // Under the bug, nodes must not relay received writes, or they would swap values for ever.
            self.gossip.changed(key, from);
        }
    }
}

impl Rules for MultiLeader {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        let store: BTreeMap<String, Written> = kept.all("");
        let clock = store.values().map(|written| written.at.0).max().unwrap_or_default();
        MultiLeader { gossip: Gossip::new(core, store.keys()), store, clock }
    }

    fn tick(&mut self, _: &mut Core) {}

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Writes(number, writes) => {
                writes.into_iter().for_each(|(key, written)| self.take(core, &key, written, &from));
                core.send(&from, &Message::Received(number));
            }
            Message::Received(number) => self.gossip.received(&from, number),
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, _: Option<(String, u64)>, command: Command) {
        let (key, value) = match command {
            Command::Put { key, value } => (key, Some(value)),
            Command::Delete { key } => (key, None),
            _ => return core.refuse(ticket, error::NOT_SERVED),
        };
        let time = match core.has(BugKind::LastByWallClock) {
            // Broken: a node whose clock is behind cannot overwrite the value that it holds.
            true => Hybrid { wall_ms: core.now.wall_ms, count: 0 },
            false => self.clock.next(core.now.wall_ms),
        };
        let me = core.me().to_owned();
        self.take(core, &key, Written { at: (time, me.clone()), value }, &me);
        core.answer(ticket, Reply::Done);
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        match query {
            Query::Get { key } => {
                let value = self.store.get(&key).and_then(|written| written.value.clone());
                core.answer(ticket, Reply::Value(value));
            }
            _ => core.refuse(ticket, error::NOT_SERVED),
        }
    }

    fn flush(&mut self, core: &mut Core) {
        for (node, number, keys) in self.gossip.due(core) {
            let writes =
                keys.into_iter().filter_map(|key| Some((key.clone(), self.store.get(&key)?.clone())));
            let message = Message::Writes(number, writes.collect());
            core.send(&node, &message);
        }
    }

    fn show(&self, _: &Core, status: &mut Status) {
        status.settled = self.gossip.is_done();
    }
}
