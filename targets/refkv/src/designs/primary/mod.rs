//! One primary and its backups.
//!
//! **What it is.** The primary orders all operations, and sends them to its backups. The nodes take turns: the primary
//! of *view* v is node v mod n. When the primary has been silent for [surprisingly](crate::parts::detector) long, the
//! others go to the next view.
//!
//! **What it promises.** The two designs are the same machine with another quorum:
//!
//! - `primary-sync`
//!   - an operation is done, and a view begins, when: a majority has it, or agrees to it
//!   - promises: linearizable; serves nothing without a majority
//! - `primary-async`
//!   - an operation is done, and a view begins, when: the primary alone has it, or wants it
//!   - promises: every node goes on alone, so two primaries may serve at a time; when they meet, the one of the later
//!     view wins, and what the other acknowledged is lost
//!
//! **Where it comes from.** Liskov and Cowling, *Viewstamped Replication Revisited*, 2012 (`primary-sync`), with disks.
//! Most databases with asynchronous replicas and automatic failover do as `primary-async` does.
//!
//! | file | what it holds |
//! |---|---|
//! | [`normal`] | operations: from clients to the primary, to the backups, and back |
//! | [`view_change`] | the way to the next view |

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

/// An operation in its place of the order.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    id: RequestId,
    command: Command,
}

/// The data of a node: the state after the committed operations, and those that may yet be committed.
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

/// An operation on its way to the primary.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Asked {
    /// A write.
    Write(Entry),
    /// A read.
    Read(Query),
}

/// What nodes say to each other.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// To the primary: an operation that a client gave to this node, with its number there.
    Ask(u64, Asked),
    /// The answer.
    Told(u64, Reply),
    /// From the primary of a view: operations after a given one, how many are committed, and the round of this message.
    /// Without operations, a sign of life.
    Prepare { view: u64, after: u64, entries: Vec<Entry>, committed: u64, round: u64 },
    /// A backup has all operations up to this one, and heard this round.
    Prepared { view: u64, last: u64, round: u64 },
    /// A backup lacks something: please send all.
    Missing { view: u64 },
    /// Let us go to this view.
    Suspect { view: u64 },
    /// To the primary of a view: I am in no earlier one any more. This is what I have, from the last view that I took
    /// part in.
    Join { view: u64, from: u64, state: State },
    /// From the primary of a view: it begins with this.
    Start { view: u64, state: State },
}

/// A node.
#[derive(Debug)]
pub(crate) struct Primary<const ASYNC: bool> {
    view: u64,
    /// The last view in which this node took part; if it is an earlier one, the node waits for the present one to
    /// begin.
    joined: u64,
    state: State,
    /// Watches the primary.
    detector: Detector,
    /// What nodes have brought to the view that this node is to lead.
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

    /// How many nodes, this one too, must agree.
    fn quorum(&self, core: &Core) -> usize {
        if ASYNC { 1 } else { core.majority() }
    }

    fn keep_view(&self, core: &mut Core) {
        core.keep("view", &(self.view, self.joined));
    }

    /// Keeps everything, in place of all records.
    fn keep_all(&self, core: &mut Core) {
        core.keep_only(&serde_json::json!({"view": (self.view, self.joined), "state": self.state}));
    }

    /// The place of an operation that is kept by itself.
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
            // An operation that was kept replaces what stood in its place, and all that followed.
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
        let id = self.requests.open(core, ticket, Work(Asked::Read(query)));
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
