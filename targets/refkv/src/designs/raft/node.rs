//! The node: its state, its roles, its inputs and outputs.

use super::gateway::{Answer, Gateway, Request};
use super::leadership::Leadership;
use super::log::Log;
use super::member_log::MemberLog;
use super::message::{
    Body, Durable, Entry, LogPos, Members, Message, NodeId, Payload, Record, Snapshot, Vote,
};
use super::milestone::Milestone;
use crate::catalog::{BugKind, Bugs};
use crate::state::machine::Machine;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::collections::BTreeSet;

/// The configuration of a node.
#[derive(Debug, Clone)]
pub struct Config {
    /// The node's name.
    pub id: NodeId,
    /// The first members of the cluster; empty for a node that waits to be added.
    pub members: Members,
    /// A follower may campaign after this long without a message from a leader. Each actual timeout is drawn at random
    /// between this value and twice this value (paper, §5.2).
    pub election_timeout_ms: u64,
    /// The interval between a leader's heartbeats.
    pub heartbeat_ms: u64,
    /// A snapshot is taken when this many entries were applied since the last one.
    pub snapshot_every: u64,
    /// The timeout for client requests.
    pub request_timeout_ms: u64,
    /// The seed for the randomized election timeouts.
    pub seed: u64,
    /// A boot number that is at least 2^20 above that of any earlier start of this node. It identifies the node's own
    /// session, and distinguishes replies to requests from before a restart.
    pub boot: u64,
    /// The lease settings, if leaders answer reads from their lease.
    pub leases: Option<Leases>,
    /// The planted bugs that are enabled.
    pub bugs: Bugs,
}

/// The assumption about clocks that leases rely on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leases {
    /// The maximum drift of any clock from true time, in parts per million.
    pub drift_ppm_max: u64,
}

/// An event that a node processes.
#[derive(Debug)]
pub enum Input {
    /// Time has passed. Send this about every 10 ms.
    Tick,
    /// A message from another node.
    Message(Message),
    /// A client request.
    Request {
        /// The caller's id for the request, which is returned with the answer.
        ticket: u64,
        /// The request.
        request: Request,
    },
}

/// The effects that the runtime must carry out: first the records, then the rest.
#[derive(Debug, Default)]
pub struct Output {
    /// To be written to disk, in order.
    pub records: Vec<Record>,
    /// Whether the records must be durable before anything else here is done.
    pub sync: bool,
    /// To be sent. May be lost, duplicated, delayed and reordered.
    pub messages: Vec<Message>,
    /// To be given to clients, by ticket.
    pub answers: Vec<(u64, Answer)>,
    /// The entries that were applied to the state machine, in order. For observers only; no action is needed.
    pub applied: Vec<Entry>,
    /// Rare events, for the node's log.
    pub milestones: Vec<Milestone>,
}

/// The current role of a node.
#[derive(Debug)]
pub(super) enum Role {
    Follower,
    /// Running a pre-vote (thesis, §9.6).
    PreCandidate {
        granted: BTreeSet<NodeId>,
    },
    Candidate {
        granted: BTreeSet<NodeId>,
    },
    Leader(Leadership),
}

/// Counts since the start of the node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// Elections started, without pre-votes.
    pub elections: u64,
    /// Entries put into the log as leader.
    pub proposals: u64,
    /// Reads answered.
    pub reads: u64,
    /// Snapshots taken.
    pub snapshots_taken: u64,
    /// Snapshots received and installed.
    pub snapshots_installed: u64,
}

/// One node of the cluster.
#[derive(Debug)]
pub struct Node {
    pub(super) config: Config,
    pub(super) rng: SmallRng,
    pub(super) now: u64,
    // Persistent state. Each change is output as a record.
    pub(super) vote: Vote,
    pub(super) log: Log,
    pub(super) snapshot: Snapshot,
    // Volatile state, rebuilt after a crash.
    pub(super) role: Role,
    pub(super) leader: Option<NodeId>,
    pub(super) leader_heard_ms: Option<u64>,
    /// Whether this node may lack entries that the leader knows to be committed.
    pub(super) lags: bool,
    pub(super) started_ms: u64,
    pub(super) election_deadline_ms: u64,
    pub(super) commit: u64,
    pub(super) applied: u64,
    pub(super) machine: Machine,
    pub(super) members: MemberLog,
    pub(super) gateway: Gateway,
    pub(super) out: Output,
    pub(super) stats: Stats,
}

impl Node {
    /// Starts a node from its persistent state.
    pub fn new(config: Config, durable: Durable, now_ms: u64) -> Node {
        let Durable { vote, snapshot, entries } = durable;
        let first =
            if snapshot.members.is_empty() { config.members.clone() } else { snapshot.members.clone() };
        let mut members = MemberLog::new(first);
        for entry in &entries {
            members.observe(entry);
        }
        let mut node = Node {
            rng: SmallRng::seed_from_u64(config.seed),
            gateway: Gateway::new(&config.id, config.boot),
            now: now_ms,
            vote,
            log: Log::new(snapshot.last, entries),
            commit: snapshot.last.index,
            applied: snapshot.last.index,
            machine: snapshot.machine.clone(),
            snapshot,
            role: Role::Follower,
            leader: None,
            leader_heard_ms: None,
            lags: true,
            started_ms: now_ms,
            election_deadline_ms: 0,
            members,
            out: Output::default(),
            stats: Stats::default(),
            config,
        };
        node.reset_election_timer();
        if node.bugs().has(BugKind::RestartAppliesAll) {
            // Broken: entries in the log may be uncommitted, and another leader may replace them.
            node.commit = node.log.last().index;
            node.apply_committed();
        }
        node
    }

    /// Processes one input. `now_ms` is a monotonic time with any fixed origin.
    pub fn step(&mut self, now_ms: u64, input: Input) {
        self.now = self.now.max(now_ms);
        match input {
            Input::Tick => self.tick(),
            Input::Message(message) => self.receive(message),
            Input::Request { ticket, request } => self.request(ticket, request),
        }
    }

    /// Returns the effects of all inputs since the last call.
    pub fn output(&mut self) -> Output {
        self.follow_the_leader();
        self.dispatch_reads();
        self.replicate();
        self.hand_over();
        self.out.sync = self.must_sync();
        std::mem::take(&mut self.out)
    }

    fn must_sync(&self) -> bool {
        if self.bugs().has(BugKind::AckBeforeFsync) {
            // Broken: entries may wait in memory, so an acknowledged entry can be lost with the process. Votes are
            // still written through.
            return self.out.records.iter().any(|record| !matches!(record, Record::Entry(_)));
        }
        !self.out.records.is_empty()
    }

    fn tick(&mut self) {
        match &mut self.role {
            Role::Leader(leadership) => {
                if self.now >= leadership.heartbeat_due_ms {
                    leadership.broadcast = true;
                }
                self.check_quorum();
                self.give_up_transfer();
            }
            _ if self.now >= self.election_deadline_ms => self.start_pre_vote(),
            _ => {}
        }
        self.tend_requests();
    }

    fn receive(&mut self, message: Message) {
        let Message { from, term, body, .. } = message;
        if matches!(body, Body::RequestVote { transfer: false, .. })
            && (self.hears_a_leader() || self.has_promised())
        {
            // A server that was removed, or cut off, must not disturb a working cluster (thesis, §4.2.3).
            return;
        }
        // A pre-vote is only a poll, and never advances the term (thesis, §9.6).
        if term > self.vote.term && !matches!(body, Body::PreVote { .. }) {
            self.become_follower(term, None);
        }
        match body {
            Body::PreVote { next_term, last } => self.on_pre_vote(from, next_term, last),
            Body::PreVoteReply { next_term, granted } => self.on_pre_vote_reply(from, next_term, granted),
            Body::RequestVote { last, .. } => self.on_request_vote(from, term, last),
            Body::TimeoutNow => self.on_timeout_now(term),
            Body::VoteReply { granted } => self.on_vote_reply(from, term, granted),
            Body::Append { prev, entries, commit, round } => {
                self.on_append(from, term, prev, entries, commit, round);
            }
            Body::InstallSnapshot { snapshot, round } => {
                self.on_install_snapshot(from, term, *snapshot, round)
            }
            Body::AppendReply { result, round } => self.on_append_reply(from, term, result, round),
            Body::Forward { id, proposal } => self.on_forward(from, id, proposal),
            Body::ForwardRefused { session, seq, refusal } => self.on_refused(&from, (session, seq), refusal),
            Body::ReadIndex { batch } => self.on_read_index(from, batch),
            Body::ReadIndexReply { batch, index } => self.on_read_index_reply(&from, batch, index),
        }
    }

    pub(super) fn bugs(&self) -> Bugs {
        self.config.bugs
    }

    pub(super) fn is_me(&self, id: &str) -> bool {
        id == self.config.id
    }

    pub(super) fn leadership(&mut self) -> Option<&mut Leadership> {
        match &mut self.role {
            Role::Leader(leadership) => Some(leadership),
            _ => None,
        }
    }

    pub(super) fn send(&mut self, to: NodeId, body: Body) {
        self.out.messages.push(Message { from: self.config.id.clone(), to, term: self.vote.term, body });
    }

    pub(super) fn peers(&self) -> Vec<NodeId> {
        self.members.current().keys().filter(|id| !self.is_me(id)).cloned().collect()
    }

    pub(super) fn reset_election_timer(&mut self) {
        let base = self.config.election_timeout_ms;
        let members = self.members.current().len();
        let extra = match crate::scale::is_large(members) {
            true => crate::scale::election_delay(base, members, self.rng.random()),
            false => self.rng.random_range(base..2 * base) - base,
        };
        self.election_deadline_ms = self.now + base + extra;
    }

    /// Appends an entry to the log, in memory and on disk. All new entries go through this function.
    pub(super) fn append_to_log(&mut self, entry: Entry) {
        self.out.milestones.extend(Milestone::of_members(&self.members, &entry));
        self.members.observe(&entry);
        self.log.push(entry.clone());
        self.out.records.push(Record::Entry(entry));
    }

    /// Puts `payload` into the log as leader.
    pub(super) fn propose(&mut self, payload: Payload) {
        let pos = LogPos { index: self.log.last().index + 1, term: self.vote.term };
        self.stats.proposals += 1;
        self.append_to_log(Entry { pos, payload });
        // In a single-node cluster, the leader alone is a majority, so the entry commits at once.
        self.advance_commit();
    }
}

/// The externally visible state of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The node's name.
    pub id: NodeId,
    /// `leader`, `follower`, `candidate` or `pre-candidate`.
    pub role: &'static str,
    /// Its current term.
    pub term: u64,
    /// The node that this node believes to be the leader.
    pub leader: Option<NodeId>,
    /// Whether it is a leader that hears a majority, or a follower that hears its leader.
    pub healthy: bool,
    /// Whether the node has every entry that the leader has reported as committed.
    pub caught_up: bool,
    /// The last index known to be committed.
    pub commit: u64,
    /// The last index applied.
    pub applied: u64,
    /// Where its log ends.
    pub last: LogPos,
    /// The number of entries held in memory.
    pub log_len: usize,
    /// The last index that the node's snapshot covers.
    pub snapshot_index: u64,
    /// The members in force.
    pub members: Members,
    /// Whether those members are committed.
    pub members_committed: bool,
    /// Counters since the start of the node.
    pub stats: Stats,
}

impl Node {
    /// The externally visible state of the node.
    pub fn status(&self) -> Status {
        self.status_with(self.members.current().clone())
    }

    /// Like `status`, but reuses the caller's copy of the current members.
    pub(super) fn status_with(&self, members: Members) -> Status {
        Status {
            id: self.config.id.clone(),
            role: match self.role {
                Role::Follower => "follower",
                Role::PreCandidate { .. } => "pre-candidate",
                Role::Candidate { .. } => "candidate",
                Role::Leader(_) => "leader",
            },
            term: self.vote.term,
            leader: self.leader.clone(),
            healthy: self.hears_a_leader(),
            caught_up: !self.lags,
            commit: self.commit,
            applied: self.applied,
            last: self.log.last(),
            log_len: self.log.len(),
            snapshot_index: self.snapshot.last.index,
            members,
            members_committed: !self.members.changed_after(self.commit),
            stats: self.stats,
        }
    }

    /// The state that the applied entries have produced.
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// The log in memory.
    pub fn log(&self) -> &Log {
        &self.log
    }
}
