//! Client requests. Any node accepts any request. It forwards a write to the leader, and answers once it has applied
//! the entry itself. It answers a read once it has applied everything that the leader had committed.
//!
//! A write with an unknown outcome is resent, to the same leader or the next. Sessions deduplicate the retries.

pub use super::gateway::{Answer, Op, Request};
use super::gateway::{Key, PendingRead, PendingWrite};
use super::message::{Body, NodeId, Payload, Proposal, Refusal};
use super::node::{Config, Node, Role};
use crate::catalog::BugKind;
use crate::state::session::{RequestId, Seen};

impl Node {
    pub(super) fn request(&mut self, ticket: u64, request: Request) {
        match request.op {
            Op::Read(query) if self.bugs().has(BugKind::StaleRead) => {
                // Broken: the local state may be behind what other clients have seen.
                self.stats.reads += 1;
                self.out.answers.push((ticket, Answer::Reply(self.machine.query(&query))));
            }
            Op::Read(query) => self.gateway.read_later(ticket, Some(query), self.now),
            Op::Members => self.gateway.read_later(ticket, None, self.now),
            Op::Propose(proposal) => {
                let key = request.key.unwrap_or_else(|| self.gateway.name());
                let low = self.gateway.low(&key);
                let since_ms = self.now;
                let fresh = PendingWrite { tickets: vec![], low, proposal, since_ms, sent: None, copies: 0 };
                self.gateway.writes.entry(key.clone()).or_insert(fresh).tickets.push(ticket);
                self.dispatch(&key);
            }
            Op::Transfer(to) => {
                let answer = self.begin_transfer(&to).map_or_else(Answer::Refused, |()| Answer::Transferring);
                self.out.answers.push((ticket, answer));
            }
        }
    }

    /// Sends a pending write to the leader, if there is one.
    fn dispatch(&mut self, key: &Key) {
        if self.hands_over() {
            // A leadership transfer is in progress. The write will go to the next leader.
            return;
        }
        let (Some(leader), Some(write)) = (self.leader.clone(), self.gateway.writes.get_mut(key)) else {
            return;
        };
        write.sent = Some((leader.clone(), self.now));
        write.copies += 1;
        let id = RequestId { session: key.0.clone(), seq: key.1, low: write.low };
        let proposal = write.proposal.clone();
        if !self.is_me(&leader) {
            return self.send(leader, Body::Forward { id, proposal });
        }
        if let Err(refusal) = self.take_proposal(id, proposal) {
            self.on_refused(&leader, key.clone(), refusal);
        } else if self.bugs().has(BugKind::AckBeforeCommit) {
            self.answer_early(key);
        }
    }

    /// Broken: answers a write from the leader's own log, although the entry may never reach any other node.
    fn answer_early(&mut self, key: &Key) {
        let mut machine = self.machine.clone();
        let mut answer = None;
        for entry in self.log.from(self.applied + 1, usize::MAX) {
            if let Payload::Write { id, command } = &entry.payload {
                let reply = machine.apply(entry.pos.index, id, command, self.bugs());
                answer = (id.session == key.0 && id.seq == key.1).then_some((id.clone(), reply));
            }
        }
        if let Some((id, reply)) = answer {
            self.answer_write(&id, Answer::Reply(reply));
        }
    }

    fn take_proposal(&mut self, id: RequestId, proposal: Proposal) -> Result<(), Refusal> {
        // During a transfer the leader accepts no new proposals, or its successor could not catch up (thesis, §3.10).
        if !matches!(self.role, Role::Leader(_)) || self.hands_over() {
            return Err(Refusal::NotLeader);
        }
        match proposal {
            Proposal::Write(command) if self.bugs().has(BugKind::CasJudgedEarly) => {
                // Broken: the compare-and-set is evaluated now, but entries not yet applied may change the value.
                let command = self.machine.store().judge(command);
                self.propose(Payload::Write { id, command });
            }
            Proposal::Write(command) => self.propose(Payload::Write { id, command }),
            Proposal::Change(change) => self.change_members(id, change)?,
        }
        Ok(())
    }

    /// Leader: handles a client's proposal that another node has forwarded.
    pub(super) fn on_forward(&mut self, from: NodeId, id: RequestId, proposal: Proposal) {
        let (session, seq) = (id.session.clone(), id.seq);
        if let Err(refusal) = self.take_proposal(id, proposal) {
            self.send(from, Body::ForwardRefused { session, seq, refusal });
        }
    }

    /// Handles the refusal of one attempt to submit a proposal.
    pub(super) fn on_refused(&mut self, from: &str, key: Key, refusal: Refusal) {
        let Some(write) = self.gateway.writes.get_mut(&key) else { return };
        if refusal == Refusal::NotLeader {
            // Retry at the next leader. Do not report failure to the client: another attempt may still be in flight.
            write.sent = None;
            self.forget_leader(from);
        } else if write.copies == 1 {
            self.answer_pending(&key, &Answer::Refused(refusal));
        }
    }

    /// Forgets the leader if it is `id`, which has just said that it is not the leader.
    pub(super) fn forget_leader(&mut self, id: &str) {
        if self.leader.as_deref() == Some(id) && !self.is_me(id) {
            self.leader = None;
        }
    }

    pub(super) fn answer_write(&mut self, id: &RequestId, answer: Answer) {
        if !self.gateway.writes.is_empty() {
            self.answer_pending(&(id.session.clone(), id.seq), &answer);
        }
    }

    fn answer_pending(&mut self, key: &Key, answer: &Answer) {
        if let Some(write) = self.gateway.writes.remove(key) {
            self.out.answers.extend(write.tickets.into_iter().map(|ticket| (ticket, answer.clone())));
        }
    }

    /// Answers pending writes from the session table of a newly installed snapshot, whose entries are never applied
    /// here.
    pub(super) fn answer_from_sessions(&mut self) {
        let keys: Vec<(Key, u64)> =
            self.gateway.writes.iter().map(|(key, write)| (key.clone(), write.low)).collect();
        for ((session, seq), low) in keys {
            let id = RequestId { session, seq, low };
            if let Seen::Done(reply) = self.machine.seen(&id) {
                self.answer_write(&id, Answer::Reply(reply));
            }
        }
    }

    pub(super) fn serve_ready_reads(&mut self) {
        let applied = self.applied;
        for (_, read) in self.gateway.ready_reads.extract_if(.., |(index, _)| *index <= applied) {
            self.stats.reads += 1;
            let answer = match &read.query {
                Some(query) => Answer::Reply(self.machine.query(query)),
                None => Answer::Members(self.members.at(applied).clone()),
            };
            self.out.answers.push((read.ticket, answer));
        }
    }

    /// When the leader changes, immediately resends the writes that the old leader may not have finished.
    pub(super) fn follow_the_leader(&mut self) {
        if self.leader != self.gateway.leader {
            self.gateway.leader = self.leader.clone();
            self.retry_writes();
        }
    }

    /// Resends requests that may have been lost, and times out those that have waited too long.
    pub(super) fn tend_requests(&mut self) {
        self.retry_writes();
        self.expire_writes();
        self.tend_reads();
    }

    /// Resends a write if the leader has changed, or after two heartbeat intervals without a result, then four, then
    /// eight.
    fn retry_writes(&mut self) {
        let Some(leader) = &self.leader else { return };
        let patience_ms = |write: &PendingWrite| self.config.heartbeat_ms << write.copies.min(16);
        let stale = |write: &PendingWrite| match &write.sent {
            None => true,
            Some((to, _)) if to != leader => true,
            // A write in this node's own log cannot get lost in transit, and a membership change is not resent.
            Some((to, at_ms)) => {
                !self.is_me(to)
                    && matches!(write.proposal, Proposal::Write(_))
                    && self.now >= at_ms + patience_ms(write)
            }
        };
        let writes = self.gateway.writes.iter();
        let keys: Vec<Key> = writes.filter(|(_, write)| stale(write)).map(|(key, _)| key.clone()).collect();
        for key in keys {
            self.dispatch(&key);
        }
    }

    fn expire_writes(&mut self) {
        let mut expired = Vec::new();
        for (key, write) in &self.gateway.writes {
            // Broken under the bug: the write is reported as failed, though the previous leader may have accepted it.
            let refuses = self.leader.is_none() && self.bugs().has(BugKind::FalseRefusal);
            let asked = write.copies > 0 && !refuses;
            if let Some(answer) = self.config.give_up(self.now, write.since_ms, asked) {
                expired.push((key.clone(), answer));
            }
        }
        for (key, answer) in expired {
            self.answer_pending(&key, &answer);
        }
    }

    fn tend_reads(&mut self) {
        let (now, config) = (self.now, &self.config);
        let gateway = &mut self.gateway;
        // Retry a batch that got no reply: the request or the leader may be lost.
        gateway.asked_reads.retain(|_, batch| {
            let lost = now >= batch.sent_ms + config.election_timeout_ms;
            if lost && config.bugs.has(BugKind::OldReadIndex) {
                // Broken: the last known commit index is used in place of the read index that never arrived.
                gateway.ready_reads.extend(batch.reads.drain(..).map(|read| (self.commit, read)));
            } else if lost {
                gateway.waiting_reads.append(&mut batch.reads);
            }
            !lost
        });
        let answers = &mut self.out.answers;
        let mut expired = |read: &PendingRead, asked: bool| match config.give_up(now, read.since_ms, asked) {
            Some(answer) => {
                answers.push((read.ticket, answer));
                false
            }
            None => true,
        };
        gateway.waiting_reads.retain(|read| expired(read, false));
        gateway.ready_reads.retain(|(_, read)| expired(read, true));
        for batch in gateway.asked_reads.values_mut() {
            batch.reads.retain(|read| expired(read, true));
        }
        self.serve_ready_reads();
    }
}

impl Config {
    /// The answer to a request that has timed out, or `None` if it has not. A request that was never sent to a leader
    /// times out after one election timeout, and fails definitely.
    fn give_up(&self, now: u64, since_ms: u64, asked: bool) -> Option<Answer> {
        if asked {
            (now >= since_ms + self.request_timeout_ms).then_some(Answer::Timeout)
        } else {
            (now >= since_ms + self.election_timeout_ms).then_some(Answer::NoLeader)
        }
    }
}
