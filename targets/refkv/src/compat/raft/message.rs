//! Records and messages.

use crate::compat::state::machine::Machine;
use crate::compat::state::store::Command;
pub use crate::designs::raft::message::{Change, LogPos, Members, NodeId, Refusal, Vote};
use crate::state::session::RequestId;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub pos: LogPos,
    pub payload: Payload,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Payload {
    Noop,
    Write { id: RequestId, command: Command },
    Members { id: RequestId, members: Members },
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    pub last: LogPos,
    pub members: Members,
    pub machine: Machine,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Record {
    Vote(Vote),
    Entry(Entry),
    Checkpoint(Durable),
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Durable {
    pub vote: Vote,
    pub snapshot: Snapshot,
    pub entries: Vec<Entry>,
}

impl Durable {
    pub fn replay(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = vote,
            Record::Checkpoint(durable) => *self = durable,
            Record::Entry(entry) => {
                let after =
                    self.entries.iter().rposition(|e| e.pos.index < entry.pos.index).map_or(0, |at| at + 1);
                self.entries.truncate(after);
                self.entries.push(entry);
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proposal {
    Write(Command),
    Change(Change),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Message {
    pub from: NodeId,
    pub to: NodeId,
    pub term: u64,
    pub body: Body,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Body {
    PreVote {
        next_term: u64,
        last: LogPos,
    },
    PreVoteReply {
        next_term: u64,
        granted: bool,
    },
    RequestVote {
        last: LogPos,
        #[serde(default)]
        transfer: bool,
    },
    TimeoutNow,
    VoteReply {
        granted: bool,
    },
    Append {
        prev: LogPos,
        entries: Vec<Entry>,
        commit: u64,
        round: u64,
    },
    InstallSnapshot {
        snapshot: Box<Snapshot>,
        round: u64,
    },
    AppendReply {
        result: Result<u64, u64>,
        round: u64,
    },
    Forward {
        id: RequestId,
        proposal: Proposal,
    },
    ForwardRefused {
        session: String,
        seq: u64,
        refusal: Refusal,
    },
    ReadIndex {
        batch: u64,
    },
    ReadIndexReply {
        batch: u64,
        index: Option<u64>,
    },
}
