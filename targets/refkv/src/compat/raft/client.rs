//! Requests and answers.

use super::message::{Members, NodeId, Proposal, Refusal};
use crate::compat::state::store::{Query, Reply};
use crate::compat::{cast, try_cast};
use crate::designs::raft as today;

#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    pub key: Option<(String, u64)>,
    pub op: Op,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Op {
    Propose(Proposal),
    Read(Query),
    Transfer(NodeId),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    Reply(Reply),
    Members(Members),
    Transferring,
    Refused(Refusal),
    NoLeader,
    Timeout,
}

impl Op {
    /// Returns `None` for an operation that was added after the first release.
    pub(crate) fn of(op: today::Op) -> Option<Op> {
        match op {
            today::Op::Propose(proposal) => try_cast(&proposal).ok().map(Op::Propose),
            today::Op::Read(query) => try_cast(&query).ok().map(Op::Read),
            today::Op::Transfer(to) => Some(Op::Transfer(to)),
            today::Op::Members => None,
        }
    }

    pub(crate) fn today(self) -> today::Op {
        match self {
            Op::Propose(proposal) => today::Op::Propose(cast(&proposal)),
            Op::Read(query) => today::Op::Read(cast(&query)),
            Op::Transfer(to) => today::Op::Transfer(to),
        }
    }
}

impl Answer {
    pub(crate) fn of(answer: today::Answer) -> Answer {
        match answer {
            today::Answer::Reply(reply) => Answer::Reply(Reply::of(reply)),
            today::Answer::Members(members) => Answer::Members(members),
            today::Answer::Transferring => Answer::Transferring,
            today::Answer::Refused(refusal) => Answer::Refused(refusal),
            today::Answer::NoLeader => Answer::NoLeader,
            today::Answer::Timeout => Answer::Timeout,
        }
    }

    pub(crate) fn today(self) -> today::Answer {
        match self {
            Answer::Reply(reply) => today::Answer::Reply(reply.today()),
            Answer::Members(members) => today::Answer::Members(members),
            Answer::Transferring => today::Answer::Transferring,
            Answer::Refused(refusal) => today::Answer::Refused(refusal),
            Answer::NoLeader => today::Answer::NoLeader,
            Answer::Timeout => today::Answer::Timeout,
        }
    }
}
