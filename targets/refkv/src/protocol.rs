//! The interface between a design and the runtime.
//!
//! A design is a pure state machine: it has no socket, no disk, no clock and no randomness but the seed that it was
//! given. The runtime ([`crate::runtime::server`]) or a simulator passes in each [`Input`] with the time, then takes
//! the [`Output`] and carries it out in this order: records to disk, then messages and answers. Messages may be lost,
//! duplicated, delayed and reordered. Many inputs may come between two outputs.

use crate::catalog::Bugs;
use crate::error::ErrorCode;
use crate::state::store::{Command, Query, Reply};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

/// The advice in error messages about a write-ahead log that cannot be recovered.
pub(crate) const RECOVERY_ADVICE: &str =
    "Restore the file, or remove this node from the cluster and add a new one under another name";

/// The name of a node.
pub type NodeId = String;
/// The members of a cluster: each node's name and the address, `host:port`, at which its peers reach it.
pub type Members = BTreeMap<NodeId, String>;

/// One node of a cluster, whatever its design.
pub trait Protocol {
    /// Processes one input.
    fn step(&mut self, now: Now, input: Input);
    /// Returns the effects of all inputs since the last call.
    fn output(&mut self) -> Output;
    /// The state of the node as shown to the outside.
    fn status(&self) -> Status;
    /// Updates a status that came from this node, and returns whether its members may have changed. The runtime does
    /// this after each step, so a node should not copy a list of 100 members that is still the same.
    fn update_status(&mut self, status: &mut Status) -> bool {
        *status = self.status();
        true
    }
}

/// The settings of a node, whatever its design.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The node's name.
    pub id: NodeId,
    /// The first members of the cluster; empty for a node that waits to be added.
    pub members: Members,
    /// The time without a message from a leader after which another node may take over.
    pub election_timeout_ms: u64,
    /// The interval between heartbeats.
    pub heartbeat_ms: u64,
    /// Entries between two snapshots.
    pub snapshot_every: u64,
    /// The timeout for client requests.
    pub request_timeout_ms: u64,
    /// Nodes that hold each key, in designs that spread keys over the nodes.
    pub replicas: usize,
    /// The maximum number of requests that may wait for one other node, in designs with a bulkhead.
    pub places: usize,
    /// The bound on the drift of clocks that leases rely on.
    pub lease_drift_ppm: u64,
    /// The source of all randomness.
    pub seed: u64,
    /// A boot number that is at least 2^20 above that of any earlier start of this node.
    pub boot: u64,
    /// The planted bugs that are enabled.
    pub bugs: Bugs,
}

/// The two clocks of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since some fixed moment; does not run backwards (`CLOCK_MONOTONIC`).
    pub ms: u64,
    /// Milliseconds since 1970, as far as this node knows; may jump (`CLOCK_REALTIME`).
    pub wall_ms: u64,
}

/// An event at a node.
#[derive(Debug)]
pub enum Input {
    /// Time has passed. Given about every 10 ms.
    Tick,
    /// A message of a peer.
    Message(Vec<u8>),
    /// A request of a client.
    Request {
        /// The caller's id for the request, which is returned with the answer.
        ticket: u64,
        /// The request.
        request: Request,
    },
}

/// A request of a client.
#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    /// The idempotency key: the client's session and a sequence number, the same for each retry.
    pub key: Option<(String, u64)>,
    /// The causal token: what the client has seen, perhaps at another node.
    pub after: Option<Value>,
    /// The operation.
    pub op: Op,
}

/// An operation of a client.
#[derive(Debug, Clone, PartialEq)]
pub enum Op {
    /// May change data.
    Write(Command),
    /// Reads data.
    Read(Query),
    /// Asks for the members.
    Members,
    /// Changes the members.
    Change(Change),
    /// Asks this node, which must be the leader, to transfer leadership.
    Transfer(NodeId),
}

/// A change of the members by one server (Raft thesis, §4.1).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    /// Adds a node.
    Add {
        /// Its name.
        id: NodeId,
        /// Where its peers reach it, `host:port`.
        addr: String,
    },
    /// Removes a node.
    Remove(NodeId),
}

/// The answer to a client.
#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    /// The reply of the store.
    Reply(Reply),
    /// The reply with a causal token, which covers everything that the client has seen.
    Seen(Reply, Value),
    /// The members.
    Members(Members),
    /// Leadership is being handed over.
    Transferring,
    /// An error. Its code says whether the operation definitely had no effect.
    Error(ErrorCode),
}

/// The effects that the runtime must carry out: first the records, then the rest.
#[derive(Debug, Default)]
pub struct Output {
    /// To be written to disk, in order.
    pub records: Vec<Record>,
    /// Whether the records must be durable before anything else here is done.
    pub sync: bool,
    /// To be sent, each to its receiver.
    pub messages: Vec<(NodeId, Vec<u8>)>,
    /// To be given to clients, by ticket.
    pub answers: Vec<(u64, Answer)>,
    /// Rare events, for the node's log.
    pub milestones: Vec<Milestone>,
}

/// A record in the node's write-ahead log, as JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The text.
    pub json: Vec<u8>,
    /// Whether it replaces all records before it.
    pub replaces_all: bool,
}

/// An event that is worth a line in the node's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Milestone {
    /// The line.
    pub text: String,
    /// The kind of a frequent event, which is logged at most once per second; `None` for a rare event.
    pub frequent: Option<&'static str>,
}

impl Milestone {
    /// A rare event.
    pub fn rare(text: impl fmt::Display) -> Milestone {
        Milestone { text: text.to_string(), frequent: None }
    }
}

/// The state of a node as shown by `/health`, `/leader` and `/metrics`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Status {
    /// The node's name.
    pub id: NodeId,
    /// `leader`, `follower` …; none in a design without leaders.
    pub role: Option<&'static str>,
    /// The current term, epoch or view.
    pub term: u64,
    /// The node that this node believes to be the leader.
    pub leader: Option<NodeId>,
    /// Whether it can serve clients.
    pub healthy: bool,
    /// Whether the node has no outstanding background work, such as changes that other nodes lack.
    pub settled: bool,
    /// The members in force.
    pub members: Members,
    /// Whether those members are committed.
    pub members_committed: bool,
    /// Gauges, and counters (whose names end in `_total`).
    pub numbers: Vec<(&'static str, f64)>,
}
