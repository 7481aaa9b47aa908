//! One primary and its backups.
//!
//! **Overview.** The primary orders all operations, and sends them to its backups. The role rotates: the primary of
//! *view* v is node v mod n. When a [failure detector](crate::parts::detector) finds that the primary has been silent
//! for too long, the other nodes move to the next view.
//!
//! **Guarantees.** The two designs run the same protocol with different quorum sizes:
//!
//! - `primary-sync`: An operation commits once a majority has it, and a view begins once a majority agrees to it. The
//!   design is linearizable, and unavailable without a majority.
//! - `primary-async`: The primary alone commits an operation or begins a view. Every node can continue on its own, so
//!   two primaries may serve at once. When they reconnect, the later view wins, and the writes that the other primary
//!   acknowledged are lost.
//!
//! **References.** Liskov and Cowling, *Viewstamped Replication Revisited*, 2012 (`primary-sync`), here with state on
//! disk. Most databases with asynchronous replicas and automatic failover behave like `primary-async`.
//!
//! | file | what it holds |
//! |---|---|
//! | [`normal`] | operations: from clients to the primary, to the backups, and back |
//! | [`view_change`] | the view change protocol |

mod normal;
mod view_change;

use crate::parts::detector::Detector;
use crate::parts::{Core, Kept, Requests, Rules};
use crate::protocol::{NodeId, Status};
use crate::state::machine::Machine;
use crate::state::session::RequestId;
use crate::state::store::{Command, Query, Reply};
use normal::{Lead, Work};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An operation in the replicated log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    id: RequestId,
    command: Command,
}

/// The data of a node: the state machine after the committed operations, and the uncommitted operations.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct State {
    committed: u64,
    machine: Machine,
    open: Vec<Entry>,
}

impl State {
    /// The number of the last operation.
    fn last(&self) -> u64 {
        self.committed + self.open.len() as u64
    }
}

/// An operation that is forwarded to the primary.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Operation {
    /// A write.
    Write(Entry),
    /// A read.
    Read(Query),
}

/// The messages between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// Forwards a client's operation to the primary, with the sender's request id.
    Ask(u64, Operation),
    /// The primary's response to `Ask`.
    Told(u64, Reply),
    /// From the primary of a view: the operations that follow number `after`, the commit number, and the round of this
    /// message. Without operations, it is a heartbeat.
    Prepare { view: u64, after: u64, entries: Vec<Entry>, committed: u64, round: u64 },
    /// From a backup: it has all operations up to `last`, and has received this round.
    Prepared { view: u64, last: u64, round: u64 },
    /// From a backup that has missed the start of the view: requests the full state.
    Missing { view: u64 },
    /// Announces a change to this view.
    Suspect { view: u64 },
    /// To the primary of a new view: the sender has left all earlier views. Carries the sender's state, and the last
    /// view that it took part in.
    Join { view: u64, from: u64, state: State },
    /// From the primary of a view: the state with which the view begins.
    Start { view: u64, state: State },
}

/// A node.
#[derive(Debug)]
pub(crate) struct Primary<const ASYNC: bool> {
    view: u64,
    /// The last view in which this node took part. If it is less than `view`, the node is waiting for `view` to begin.
    joined: u64,
    state: State,
    /// The failure detector for the primary.
    detector: Detector,
    /// The `Join` messages received for the view that this node is about to lead.
    votes: BTreeMap<NodeId, (u64, State)>,
    lead: Lead,
    requests: Requests<Work>,
}

impl<const ASYNC: bool> Primary<ASYNC> {
    fn leader(&self, core: &Core) -> NodeId {
        core.nodes[self.view as usize % core.nodes.len()].clone()
    }

    fn leads(&self, core: &Core) -> bool {
        self.takes_part() && self.leader(core) == core.me()
    }

    fn takes_part(&self) -> bool {
        self.joined == self.view
    }

    /// The quorum size, including this node.
    fn quorum(&self, core: &Core) -> usize {
        if ASYNC { 1 } else { core.majority() }
    }

    fn keep_view(&self, core: &mut Core) {
        core.keep("view", &(self.view, self.joined));
    }

    /// Persists the whole state as a checkpoint that replaces all earlier records.
    fn keep_all(&self, core: &mut Core) {
        core.keep_only(&serde_json::json!({"view": (self.view, self.joined), "state": self.state}));
    }

    /// Persists one uncommitted operation under its number.
    fn keep_entry(core: &mut Core, number: u64, entry: &Entry) {
        core.keep(&format!("open/{number:020}"), entry);
    }
}

impl<const ASYNC: bool> Rules for Primary<ASYNC> {
    type Message = Message;

    fn start(core: &mut Core, kept: Kept) -> Self {
        let (view, joined) = kept.get("view").unwrap_or_default();
        let mut state: State = kept.get("state").unwrap_or_default();
        for (number, entry) in kept.all::<Entry>("open/") {
            // A persisted operation replaces the one with the same number, and truncates all later ones.
            let at = number.parse::<u64>().unwrap_or(0).saturating_sub(state.committed + 1) as usize;
            state.open.truncate(at);
            state.open.push(entry);
        }
        Primary {
            view,
            joined,
            state,
            detector: Detector::new(core.setup.heartbeat_ms, core.now.ms),
            votes: BTreeMap::new(),
            lead: Lead::new(core.setup.boot),
            requests: Requests::new(core),
        }
    }

    fn tick(&mut self, core: &mut Core) {
        for id in self.requests.tend(core) {
            self.pass_on(core, id);
        }
        if self.leads(core) {
            self.lead.tick(core);
        } else {
            self.watch(core);
        }
    }

    fn receive(&mut self, core: &mut Core, from: NodeId, message: Message) {
        match message {
            Message::Ask(id, asked) => self.asked(core, from, id, asked),
            Message::Told(id, reply) => self.told(core, id, reply),
            Message::Prepare { view, after, entries, committed, round } => {
                if self.follows(core, &from, view) {
                    self.prepare(core, from, after, entries, committed, round);
                }
            }
            Message::Prepared { view, last, round } => {
                if view == self.view && self.leads(core) {
                    self.prepared(core, from, last, round);
                }
            }
            Message::Missing { view } => {
                if view == self.view && self.leads(core) {
                    core.send(&from, &Message::Start { view, state: self.state.clone() });
                }
            }
            Message::Suspect { view } => {
                if self.is_behind(core, view) {
                    self.go_to(core, view);
                }
            }
            Message::Join { view, from: joined, state } => self.join(core, from, view, (joined, state)),
            Message::Start { view, state } => self.begin(core, view, state),
        }
    }

    fn write(&mut self, core: &mut Core, ticket: u64, key: Option<(String, u64)>, command: Command) {
        self.take_write(core, ticket, key, command);
    }

    fn read(&mut self, core: &mut Core, ticket: u64, query: Query) {
        let id = self.requests.open(core, ticket, Work(Operation::Read(query)));
        self.pass_on(core, id);
    }

    fn flush(&mut self, core: &mut Core) {
        if self.leads(core) {
            self.replicate(core);
        }
    }

    fn show(&self, core: &Core, status: &mut Status) {
        status.role = Some(match (self.leads(core), self.takes_part()) {
            (true, _) => "leader",
            (false, true) => "follower",
            (false, false) => "candidate",
        });
        status.term = self.view;
        status.leader = self.takes_part().then(|| self.leader(core));
        status.healthy = self.takes_part() && (!self.leads(core) || self.is_heard(core));
        status.settled = status.healthy;
        status.numbers = vec![
            ("term", self.view as f64),
            ("is_leader", f64::from(u8::from(self.leads(core)))),
            ("commit_index", self.state.committed as f64),
            ("last_index", self.state.last() as f64),
        ];
    }
}
