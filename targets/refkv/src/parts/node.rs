//! The design-independent part of a node. A design implements [`Rules`], and [`Node`] wraps it as a [`Protocol`].
//!
//! A node persists *named values*: each record replaces the values stored under the names that it lists. A message that
//! a node sends to itself is delivered at once, so a rule for all replicas needs no special case for the local one.

use crate::catalog::BugKind;
use crate::error::{self, ErrorCode};
use crate::protocol::{
    Answer, Input, Members, Milestone, NodeId, Now, Op, Output, Protocol, Record, Setup, Status,
};
use crate::state::store::{Command, Query, Reply};
use anyhow::Result;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};

/// The number of nodes that vote on one key or transaction in a large cluster.
const VOTERS: usize = 5;

/// The protocol logic of a design.
pub trait Rules: Sized {
    /// The messages between the design's nodes.
    type Message: Serialize + DeserializeOwned;

    /// Starts a node from its persistent state.
    fn start(core: &mut Core, kept: Kept) -> Self;

    /// Handles a timer tick.
    fn tick(&mut self, core: &mut Core);

    /// Handles a message from another node, or from this one.
    fn receive(&mut self, core: &mut Core, from: NodeId, message: Self::Message);

    /// Handles a client's write. `key` is its idempotency key.
    fn write(&mut self, core: &mut Core, ticket: u64, key: Option<(String, u64)>, command: Command);

    /// Handles a client's read.
    fn read(&mut self, core: &mut Core, ticket: u64, query: Query);

    /// Called after all pending inputs have been processed, so that a design can batch its messages.
    fn flush(&mut self, _core: &mut Core) {}

    /// Fills in the design's part of the status. By default the node has no leader and is always healthy.
    fn show(&self, _core: &Core, _status: &mut Status) {}
}

/// The part of a node that all designs have.
#[derive(Debug)]
pub struct Core {
    /// The node's settings.
    pub setup: Setup,
    /// The time of the current input.
    pub now: Now,
    /// Randomness from the seed.
    pub rng: SmallRng,
    /// The causal token of the current request.
    pub after: Option<Value>,
    /// All nodes, including this one, sorted by name.
    pub nodes: Vec<NodeId>,
    to_itself: VecDeque<Vec<u8>>,
    /// The values to persist since the last output, as a JSON array without its closing bracket.
    to_keep: Vec<u8>,
    out: Output,
}

impl Core {
    /// A node that has done nothing yet.
    pub fn new(setup: Setup) -> Core {
        Core {
            now: Now::default(),
            rng: SmallRng::seed_from_u64(setup.seed),
            after: None,
            nodes: setup.members.keys().cloned().collect(),
            setup,
            to_itself: VecDeque::new(),
            to_keep: Vec::new(),
            out: Output::default(),
        }
    }

    /// The name of this node.
    pub fn me(&self) -> &str {
        &self.setup.id
    }

    /// The session of the writes that this node makes for clients without one. It is new after each restart.
    pub(crate) fn session(&self) -> String {
        format!("{}/{}", self.me(), self.setup.boot)
    }

    /// The size of a majority of all nodes.
    pub fn majority(&self) -> usize {
        self.nodes.len() / 2 + 1
    }

    /// Whether the cluster is too large for every node to talk to all others.
    pub(crate) fn is_large(&self) -> bool {
        crate::scale::is_large(self.nodes.len())
    }

    /// The index of this node in [`nodes`](Core::nodes).
    pub(crate) fn place(&self) -> usize {
        self.nodes.partition_point(|node| node.as_str() < self.me())
    }

    /// The nodes that vote on the item called `name`: all nodes of a small cluster, and five of a large one.
    pub(crate) fn voters(&self, name: &str) -> Vec<NodeId> {
        let first = if self.is_large() { super::ring::hash(name) % self.nodes.len() as u64 } else { 0 };
        self.nodes.iter().cycle().skip(first as usize).take(self.voter_count()).cloned().collect()
    }

    /// The size of a majority of the [`voters`](Core::voters).
    pub(crate) fn majority_of_voters(&self) -> usize {
        self.voter_count() / 2 + 1
    }

    fn voter_count(&self) -> usize {
        if self.is_large() { VOTERS } else { self.nodes.len() }
    }

    /// Sends a message to the [`voters`](Core::voters) for `name`.
    pub(crate) fn send_to_voters(&mut self, name: &str, message: &impl Serialize) {
        self.voters(name).iter().for_each(|node| self.send(node, message));
    }

    /// Whether a planted bug is enabled.
    pub fn has(&self, bug: BugKind) -> bool {
        self.setup.bugs.has(bug)
    }

    /// Sends a message, perhaps to this node itself.
    pub fn send(&mut self, to: &str, message: &impl Serialize) {
        let json = json(&(self.me(), message));
        if to == self.me() {
            self.to_itself.push_back(json);
        } else {
            self.out.messages.push((to.to_owned(), json));
        }
    }

    /// Sends a message to all nodes but this one.
    pub(crate) fn send_to_others(&mut self, message: &impl Serialize) {
        let json = json(&(self.me(), message));
        let others = self.nodes.iter().filter(|id| **id != self.setup.id);
        self.out.messages.extend(others.map(|id| (id.clone(), json.clone())));
    }

    /// Persists a value under `name`, replacing any earlier one; `null` deletes it. No message or answer from this step
    /// leaves the node before the value is on disk. All values of a step form one record, so that a torn write keeps
    /// all of them or none.
    pub fn keep(&mut self, name: &str, value: &impl Serialize) {
        self.to_keep.push(if self.to_keep.is_empty() { b'[' } else { b',' });
        self.to_keep.extend(json(&(name, value)));
        self.out.sync = true;
    }

    /// Persists these values, and discards all others.
    pub(crate) fn keep_only(&mut self, values: &impl Serialize) {
        self.to_keep.clear();
        self.out.records.push(Record { json: json(values), replaces_all: true });
        self.out.sync = true;
    }

    /// Answers a client.
    pub fn answer(&mut self, ticket: u64, reply: Reply) {
        self.out.answers.push((ticket, Answer::Reply(reply)));
    }

    /// Answers a client, and includes `seen` as its causal token.
    pub(crate) fn answer_seen(&mut self, ticket: u64, reply: Reply, seen: &impl Serialize) {
        let token = serde_json::to_value(seen).expect("JSON of a token");
        self.out.answers.push((ticket, Answer::Seen(reply, token)));
    }

    /// Answers a client with an error.
    pub fn refuse(&mut self, ticket: u64, error: ErrorCode) {
        self.out.answers.push((ticket, Answer::Error(error)));
    }

    /// Writes a line to the node's log.
    pub fn say(&mut self, text: impl std::fmt::Display) {
        self.out.milestones.push(Milestone::rare(text));
    }
}

/// Serializes a message or record. This cannot fail, because all their maps have string keys.
pub(crate) fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("JSON of a message or record")
}

/// A node of a design that implements [`Rules`].
#[derive(Debug)]
pub struct Node<R> {
    core: Core,
    rules: R,
}

impl<R: Rules> Node<R> {
    /// Starts a node from its persistent state.
    pub fn new(setup: Setup, kept: Kept) -> Node<R> {
        let mut core = Core::new(setup);
        Node { rules: R::start(&mut core, kept), core }
    }

    fn status_with(&self, members: Members) -> Status {
        let id = self.core.setup.id.clone();
        let mut status = Status {
            id,
            healthy: true,
            members,
            members_committed: true,
            settled: true,
            ..Status::default()
        };
        self.rules.show(&self.core, &mut status);
        status
    }

    /// Delivers the messages that the node sent to itself.
    fn settle(&mut self) {
        while let Some(json) = self.core.to_itself.pop_front() {
            self.receive(&json);
        }
    }

    fn receive(&mut self, json: &[u8]) {
        match serde_json::from_slice(json) {
            Ok((from, message)) => self.rules.receive(&mut self.core, from, message),
            Err(error) => {
                let text = format!("dropped a message that is invalid for this design: {error}");
                self.core.out.milestones.push(Milestone { text, frequent: Some("garbled") });
            }
        }
    }
}

impl<R: Rules> Protocol for Node<R> {
    fn step(&mut self, now: Now, input: Input) {
        let core = &mut self.core;
        core.now = Now { ms: core.now.ms.max(now.ms), ..now };
        match input {
            Input::Tick => self.rules.tick(core),
            Input::Message(json) => self.receive(&json),
            Input::Request { ticket, request } => {
                core.after = request.after;
                match request.op {
                    Op::Write(command) => self.rules.write(core, ticket, request.key, command),
                    Op::Read(query) => self.rules.read(core, ticket, query),
                    Op::Members => {
                        core.out.answers.push((ticket, Answer::Members(core.setup.members.clone())))
                    }
                    Op::Change(_) | Op::Transfer(_) => core.refuse(ticket, error::NOT_SERVED),
                }
            }
        }
        self.settle();
    }

    fn output(&mut self) -> Output {
        self.rules.flush(&mut self.core);
        self.settle();
        let mut json = std::mem::take(&mut self.core.to_keep);
        if !json.is_empty() {
            json.push(b']');
            self.core.out.records.push(Record { json, replaces_all: false });
        }
        std::mem::take(&mut self.core.out)
    }

    fn status(&self) -> Status {
        self.status_with(self.core.setup.members.clone())
    }

    fn update_status(&mut self, status: &mut Status) -> bool {
        *status = self.status_with(std::mem::take(&mut status.members));
        false
    }
}

/// The named values on the disk of a node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Kept(BTreeMap<String, Value>);

impl Kept {
    /// Replays the next record.
    ///
    /// # Errors
    ///
    /// Fails if the JSON is not a record of named values.
    pub fn replay(&mut self, json: &[u8]) -> Result<()> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Step {
            One(String, Value),
            Many(Vec<(String, Value)>),
            All(BTreeMap<String, Value>),
        }
        let values = match serde_json::from_slice(json)? {
            Step::One(name, value) => vec![(name, value)],
            Step::Many(values) => values,
            Step::All(values) => {
                self.0 = values;
                return Ok(());
            }
        };
        for (name, value) in values {
            match value {
                Value::Null => self.0.remove(&name),
                value => self.0.insert(name, value),
            };
        }
        Ok(())
    }

    /// A single record with all values, which replaces all earlier records.
    pub fn compact(&self) -> Record {
        Record { json: json(&self.0), replaces_all: true }
    }

    /// The value stored under `name`.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_value(self.0.get(name)?.clone()).ok()
    }

    /// The values whose names start with `prefix`, keyed by the rest of the name.
    pub fn all<T: DeserializeOwned>(&self, prefix: &str) -> BTreeMap<String, T> {
        // `collect` would compile a sort for each type of value.
        let mut all = BTreeMap::new();
        for (name, value) in self.0.range(prefix.to_owned()..) {
            let Some(rest) = name.strip_prefix(prefix) else { break };
            all.extend(serde_json::from_value(value.clone()).map(|value| (rest.to_owned(), value)));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a write was persisted as several records, so a power failure between them made the `causal`
    /// design lose the write's dependencies.
    #[test]
    fn the_values_of_one_step_are_one_record() {
        let setup = Setup {
            id: "n1".into(),
            members: [("n1".to_owned(), String::new())].into(),
            election_timeout_ms: 100,
            heartbeat_ms: 10,
            snapshot_every: 100,
            request_timeout_ms: 100,
            replicas: 1,
            places: 1,
            lease_drift_ppm: 0,
            seed: 1,
            boot: 1,
            bugs: Default::default(),
        };
        let mut node = Node::<crate::designs::causal::Causal>::new(setup, Kept::default());
        let op = Op::Write(Command::Put { key: "k".into(), value: 7.into() });
        let request = crate::protocol::Request { key: None, after: None, op };
        node.step(Now::default(), Input::Request { ticket: 1, request });
        let [record] = &node.output().records[..] else { panic!("not one record") };
        let mut kept = Kept::default();
        kept.replay(&record.json).unwrap();
        assert_eq!(Vec::from_iter(kept.0.keys()), ["key/k", "own/00000000000000000001", "seen"]);
    }

    #[test]
    fn named_values_replace_each_other_and_come_back() {
        let mut kept = Kept::default();
        for json in [r#"["a/1",1]"#, r#"[["a/2",2],["c",1]]"#, r#"[["b",3],["c",null]]"#, r#"["a/1",4]"#] {
            kept.replay(json.as_bytes()).unwrap();
        }
        let mut again = Kept::default();
        again.replay(&kept.compact().json).unwrap();
        assert_eq!(again, kept);
        assert_eq!(again.all::<u64>("a/"), [("1".to_owned(), 4), ("2".to_owned(), 2)].into());
        assert_eq!((again.get::<u64>("b"), again.get::<u64>("c")), (Some(3), None));
    }
}
