//! The Raft node of the first release: a wrapper around the current one.

use super::client::{Answer, Request};
use super::log::Log;
use super::message::{Durable, Entry, LogPos, Members, Message, NodeId, Record};
use crate::compat::cast;
use crate::compat::state::machine::Machine;
use crate::designs::raft as today;
pub use crate::designs::raft::node::{Config, Stats};
use std::sync::OnceLock;

#[derive(Debug)]
pub enum Input {
    Tick,
    Message(Message),
    Request { ticket: u64, request: Request },
}

#[derive(Debug, Default)]
pub struct Output {
    pub records: Vec<Record>,
    pub sync: bool,
    pub messages: Vec<Message>,
    pub answers: Vec<(u64, Answer)>,
    pub applied: Vec<Entry>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub id: NodeId,
    pub role: &'static str,
    pub term: u64,
    pub leader: Option<NodeId>,
    pub healthy: bool,
    pub commit: u64,
    pub applied: u64,
    pub last: LogPos,
    pub log_len: usize,
    pub snapshot_index: u64,
    pub members: Members,
    pub members_committed: bool,
    pub stats: Stats,
}

impl Status {
    pub(crate) fn today(self) -> today::Status {
        today::Status {
            id: self.id,
            role: self.role,
            term: self.term,
            leader: self.leader,
            healthy: self.healthy,
            commit: self.commit,
            applied: self.applied,
            last: self.last,
            log_len: self.log_len,
            snapshot_index: self.snapshot_index,
            members: self.members,
            members_committed: self.members_committed,
            stats: self.stats,
            caught_up: true,
        }
    }
}

#[derive(Debug)]
pub struct Node {
    node: today::Node,
    /// The log converted to the released types, computed lazily after each change.
    log: OnceLock<Log>,
}

// With `inline`, the conversion code is generated only in the programs that call these functions.
impl Node {
    #[inline]
    pub fn new(config: Config, durable: Durable, now_ms: u64) -> Node {
        Node { node: today::Node::new(config, cast(&durable), now_ms), log: OnceLock::new() }
    }

    #[inline]
    pub fn step(&mut self, now_ms: u64, input: Input) {
        let input = match input {
            Input::Tick => today::Input::Tick,
            Input::Message(message) => today::Input::Message(cast(&message)),
            Input::Request { ticket, request: Request { key, op } } => {
                today::Input::Request { ticket, request: today::Request { key, op: op.today() } }
            }
        };
        self.log.take();
        self.node.step(now_ms, input);
    }

    #[inline]
    pub fn output(&mut self) -> Output {
        self.log.take();
        let today::Output { records, sync, messages, answers, applied, .. } = self.node.output();
        let answers = answers.into_iter().map(|(ticket, answer)| (ticket, Answer::of(answer))).collect();
        Output { records: cast(&records), sync, messages: cast(&messages), answers, applied: cast(&applied) }
    }

    pub fn status(&self) -> Status {
        let status = self.node.status();
        Status {
            id: status.id,
            role: status.role,
            term: status.term,
            leader: status.leader,
            healthy: status.healthy,
            commit: status.commit,
            applied: status.applied,
            last: status.last,
            log_len: status.log_len,
            snapshot_index: status.snapshot_index,
            members: status.members,
            members_committed: status.members_committed,
            stats: status.stats,
        }
    }

    pub fn machine(&self) -> &Machine {
        crate::compat::sys::machine(self.node.machine())
    }

    #[inline]
    pub fn log(&self) -> &Log {
        let log = self.node.log();
        self.log.get_or_init(|| Log::new(log.base(), cast(&log.from(log.base().index + 1, usize::MAX))))
    }
}
