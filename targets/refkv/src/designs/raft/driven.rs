//! Adapts Raft to the runtime: messages and records become JSON, and requests and answers use the common types.

use super::client::{self, Request};
use super::message::{Durable, Proposal, Refusal};
use super::node::{self, Config, Node};
use crate::error::{self, ErrorCode};
use crate::parts::node::json;
use crate::protocol::{
    Answer, Input, Members, Milestone, Now, Op, Output, Protocol, RECOVERY_ADVICE, Record, Status,
};
use anyhow::{Result, bail};
use std::sync::Arc;

/// A node of Raft, driven through [`Protocol`].
#[derive(Debug)]
pub struct Driven {
    node: Node,
    /// Log events for the messages that could not be parsed.
    garbled: Vec<Milestone>,
    /// The membership at the last status update.
    shown: Arc<Members>,
}

impl Driven {
    /// Starts a node from its persistent state.
    pub fn new(config: Config, durable: Durable) -> Driven {
        Driven { node: Node::new(config, durable, 0), garbled: Vec::new(), shown: Arc::default() }
    }
}

/// Folds one more record, as JSON, into `durable`.
///
/// # Errors
///
/// Fails if the JSON is not a Raft record, or if it leaves a gap in the log.
pub fn replay(durable: &mut Durable, json: &[u8]) -> Result<()> {
    let record = serde_json::from_slice(json)?;
    if let super::Record::Entry(entry) = &record {
        let last = durable.entries.last().map_or(durable.snapshot.last, |last| last.pos).index;
        if entry.pos.index > last + 1 {
            bail!(
                "the entry has index {}, but the previous one has index {last}: entries are missing, which \
                 a torn write cannot cause. {RECOVERY_ADVICE}",
                entry.pos.index
            );
        }
    }
    durable.replay(record);
    Ok(())
}

impl Protocol for Driven {
    fn step(&mut self, now: Now, input: Input) {
        let input = match input {
            Input::Tick => node::Input::Tick,
            Input::Request { ticket, request } => {
                node::Input::Request { ticket, request: Request { key: request.key, op: request.op.into() } }
            }
            Input::Message(json) => match serde_json::from_slice(&json) {
                Ok(message) => node::Input::Message(message),
                Err(error) => {
                    let text = format!("dropped an invalid Raft message: {error}");
                    return self.garbled.push(Milestone { text, frequent: Some("garbled") });
                }
            },
        };
        self.node.step(now.ms, input);
    }

    fn output(&mut self) -> Output {
        let output = self.node.output();
        let mut milestones = std::mem::take(&mut self.garbled);
        milestones.extend(output.milestones.iter().map(|milestone| Milestone {
            text: milestone.to_string(),
            frequent: milestone.kind_if_frequent(),
        }));
        Output {
            records: output.records.iter().map(record).collect(),
            sync: output.sync,
            messages: output
                .messages
                .into_iter()
                .map(|message| {
                    let json = json(&message);
                    (message.to, json)
                })
                .collect(),
            answers: output.answers.into_iter().map(|(ticket, answer)| (ticket, answer.into())).collect(),
            milestones,
        }
    }

    fn status(&self) -> Status {
        self.node.status().into()
    }

    fn update_status(&mut self, status: &mut Status) -> bool {
        let has_changed = !Arc::ptr_eq(&self.shown, self.node.members.shared());
        if has_changed {
            self.shown = self.node.members.shared().clone();
            status.members.clone_from(&self.shown);
        }
        *status = self.node.status_with(std::mem::take(&mut status.members)).into();
        has_changed
    }
}

impl From<node::Status> for Status {
    fn from(status: node::Status) -> Status {
        let stats = status.stats;
        let numbers = vec![
            ("term", status.term as f64),
            ("is_leader", f64::from(u8::from(status.role == "leader"))),
            ("commit_index", status.commit as f64),
            ("applied_index", status.applied as f64),
            ("last_index", status.last.index as f64),
            ("log_entries", status.log_len as f64),
            ("snapshot_index", status.snapshot_index as f64),
            ("elections_total", stats.elections as f64),
            ("proposals_total", stats.proposals as f64),
            ("reads_total", stats.reads as f64),
            ("snapshots_taken_total", stats.snapshots_taken as f64),
            ("snapshots_installed_total", stats.snapshots_installed as f64),
        ];
        Status {
            id: status.id,
            role: Some(status.role),
            term: status.term,
            leader: status.leader,
            healthy: status.healthy,
            settled: status.healthy && status.caught_up,
            members: status.members,
            members_committed: status.members_committed,
            numbers,
        }
    }
}

/// Serializes a Raft record for the write-ahead log.
pub(crate) fn record(record: &super::Record) -> Record {
    Record { replaces_all: matches!(record, super::Record::Checkpoint(_)), json: json(record) }
}

impl From<Op> for client::Op {
    fn from(op: Op) -> client::Op {
        match op {
            Op::Write(command) => client::Op::Propose(Proposal::Write(command)),
            Op::Change(change) => client::Op::Propose(Proposal::Change(change)),
            Op::Read(query) => client::Op::Read(query),
            Op::Members => client::Op::Members,
            Op::Transfer(to) => client::Op::Transfer(to),
        }
    }
}

impl From<client::Answer> for Answer {
    fn from(answer: client::Answer) -> Answer {
        match answer {
            client::Answer::Reply(reply) => Answer::Reply(reply),
            client::Answer::Members(members) => Answer::Members(members),
            client::Answer::Transferring => Answer::Transferring,
            client::Answer::Refused(refusal) => Answer::Error(code(refusal)),
            client::Answer::NoLeader => Answer::Error(error::NO_LEADER),
            client::Answer::Timeout => Answer::Error(error::TIMEOUT),
        }
    }
}

fn code(refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::NotLeader => error::NO_LEADER,
        Refusal::ChangeInProgress => error::CHANGE_IN_PROGRESS,
        Refusal::LastMember => error::LAST_MEMBER,
        Refusal::NoTransfer => error::NO_TRANSFER,
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::{Entry, LogPos, Payload};
    use super::*;

    /// Regression test: an older log file was restored under a running node, which left a gap in the log. The node then
    /// started, and either panicked or, in a release build, used the entries at the wrong indices.
    #[test]
    fn missing_entries_are_refused() {
        let entry = |index| {
            super::super::Record::Entry(Entry { pos: LogPos { index, term: 1 }, payload: Payload::Noop })
        };
        let mut durable = Durable::default();
        replay(&mut durable, &json(&entry(1))).unwrap();
        let error = replay(&mut durable, &json(&entry(3))).unwrap_err().to_string();
        assert!(error.contains("index 3, but the previous one has index 1: entries are missing"), "{error}");
        assert_eq!(durable.entries.len(), 1);
    }
}
