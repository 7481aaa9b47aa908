//! The client, which turns operations into Maelstrom requests and their responses into completions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use serde_json::{Value, json};
use squall_history::CAS_MISMATCH;
use squall_history::parallel::Locked;
use squall_workloads::{Client, Completion, Node, Op};

use super::attendant::{Line, Network, request_of};
use super::message::{Message, client_name, node_id};
use crate::clients::attempts;
use crate::clients::drivers::connecting::{Connecting, Protocol};
use crate::clients::timeouts::Timeouts;

/// The op sets of all workloads that Maelstrom has.
pub(super) const OP_SETS: &[&str] = &[
    "register",
    "txn",
    "txn-register",
    "log",
    "unique-ids",
    "set",
    "counter",
    "counter-negative",
    "broadcast",
    "echo",
];

/// Error codes after which the request definitely had no effect and never will.
const DEFINITE: [u64; 9] = [1, 10, 11, 12, 14, 20, 21, 22, 30];
const NO_KEY: u64 = 20;
const MISMATCH: u64 = 22;

/// The clients of a run.
pub(super) struct Clients {
    pub(super) op_set: String,
    pub(super) network: Arc<Network>,
    /// Each node's neighbours, for the broadcast workload.
    pub(super) topology: Value,
    pub(super) next: Arc<AtomicU64>,
    pub(super) commits: Commits,
    pub(super) timeouts: Timeouts,
}

/// The highest offset of each log that any client has asked to commit.
type Commits = Mutex<BTreeMap<String, u64>>;

pub(super) fn client(clients: Clients) -> Box<dyn Client> {
    Box::new(Connecting::new(clients))
}

pub(super) struct Connection {
    id: String,
    node: String,
    line: Line,
    asked: u64,
    /// Where the next poll of each log begins.
    offsets: BTreeMap<String, u64>,
}

/// A node's response.
enum Answer {
    Ok(Value),
    /// The error code and the full response body.
    Error(u64, Value),
}

impl Connection {
    async fn ask(&mut self, mut body: Value) -> Result<Answer> {
        self.asked += 1;
        body["msg_id"] = json!(self.asked);
        let wanted = format!("{}_ok", body["type"].as_str().unwrap_or_default());
        self.line.send(&Message::new(&self.id, &self.node, body)).await?;
        loop {
            let Message { body, .. } = self.line.receive().await?;
            if body["in_reply_to"] != self.asked {
                continue;
            }
            return match body["type"].as_str() {
                Some("error") => Ok(Answer::Error(body["code"].as_u64().unwrap_or_default(), body)),
                Some(kind) if kind == wanted => Ok(Answer::Ok(body)),
                _ => bail!("{} answered with {body}, whose type is not {wanted}", self.node),
            };
        }
    }

    /// Sends a request and returns the field `name` of the response, or the completion for an error response.
    async fn get(&mut self, body: Value, name: &str) -> Result<Result<Value, Completion>> {
        let reads_key = body["type"] == "read" && body.get("key").is_some();
        Ok(match self.ask(body).await? {
            Answer::Ok(answer) => match answer.get(name) {
                Some(value) => Ok(value.clone()),
                None => bail!("{} answered with {answer}, which has no {name}", self.node),
            },
            // A key that was never written reads as null.
            Answer::Error(NO_KEY, _) if reads_key => Ok(Value::Null),
            Answer::Error(code, error) => Err(refused(code, &error)),
        })
    }

    async fn send(&mut self, sent: &Value) -> Result<Completion> {
        let (key, message) = (&sent[0][1], &sent[0][2]);
        let request = json!({ "type": "send", "key": name_of(key), "msg": message });
        Ok(match self.get(request, "offset").await? {
            Ok(offset) => Completion::value(json!([["send", key, [offset, message]]])),
            Err(refused) => refused,
        })
    }

    /// Polls for new messages, and commits their offsets.
    async fn poll(&mut self, commits: &Commits) -> Result<Completion> {
        let request = json!({ "type": "poll", "offsets": self.offsets });
        let logs = match self.get(request, "msgs").await? {
            Ok(logs) => logs,
            Err(refused) => return Ok(refused),
        };
        let mut taken = BTreeMap::new();
        for (key, messages) in logs.as_object().context("msgs is not an object")? {
            let last =
                messages.as_array().into_iter().flatten().filter_map(|message| message[0].as_u64()).max();
            if let Some(last) = last {
                self.offsets.insert(key.clone(), last + 1);
                taken.insert(key, last);
                let mut commits = commits.locked();
                let highest = commits.entry(key.clone()).or_default();
                *highest = last.max(*highest);
            }
        }
        if !taken.is_empty() {
            self.ask(json!({ "type": "commit_offsets", "offsets": taken })).await?;
        }
        Ok(Completion::value(json!([["poll", logs]])))
    }

    /// Assigns these logs to the client. Each continues at the client's previous offset, or else at its beginning.
    /// Returns the offsets that the node lists as committed and the commits requested so far, which the workload
    /// `kafka` compares.
    async fn assign(&mut self, keys: &Value, commits: &Commits) -> Result<Completion> {
        let keys: Vec<String> = keys.as_array().into_iter().flatten().map(name_of).collect();
        let request = json!({ "type": "list_committed_offsets", "keys": keys });
        let committed = match self.get(request, "offsets").await? {
            Ok(committed) => committed,
            Err(refused) => return Ok(refused),
        };
        let known = std::mem::take(&mut self.offsets);
        self.offsets = keys
            .into_iter()
            .map(|key| (known.get(&key).copied().unwrap_or(0), key))
            .map(|(at, key)| (key, at))
            .collect();
        let requested = commits.locked();
        Ok(Completion::value(json!({ "committed": committed, "requested": *requested })))
    }
}

/// The name of a log, which must be a string in Maelstrom's protocol.
fn name_of(key: &Value) -> String {
    key.as_str().map_or_else(|| key.to_string(), str::to_owned)
}

fn refused(code: u64, error: &Value) -> Completion {
    let text = match error["text"].as_str() {
        Some(text) => format!("error {code}: {text}"),
        None => format!("error {code}"),
    };
    if DEFINITE.contains(&code) { Completion::fail(text) } else { Completion::info(text) }
}

impl Clients {
    /// The request for an operation, and the response field that holds its result.
    fn request(&self, op: &Op) -> Result<(Value, Option<&'static str>)> {
        Ok(match (&*op.f, &op.value) {
            ("echo", text) => (json!({ "type": "echo", "echo": text }), Some("echo")),
            ("generate", _) => (json!({ "type": "generate" }), Some("id")),
            ("broadcast", message) => (json!({ "type": "broadcast", "message": message }), None),
            ("add", element) if self.op_set == "set" => (json!({ "type": "add", "element": element }), None),
            ("add", delta) => (json!({ "type": "add", "delta": delta }), None),
            ("read", Value::Null) if self.op_set == "broadcast" => {
                (json!({ "type": "read" }), Some("messages"))
            }
            ("read", Value::Null) => (json!({ "type": "read" }), Some("value")),
            ("txn", steps) => (json!({ "type": "txn", "txn": steps }), Some("txn")),
            ("read", pair) => (json!({ "type": "read", "key": pair[0] }), Some("value")),
            ("write", pair) => (json!({ "type": "write", "key": pair[0], "value": pair[1] }), None),
            ("cas", pair) => {
                (json!({ "type": "cas", "key": pair[0], "from": pair[1][0], "to": pair[1][1] }), None)
            }
            _ => bail!("Maelstrom's protocol does not support {op}"),
        })
    }
}

#[async_trait]
impl Protocol for Clients {
    type Connection = Connection;

    fn timeouts(&self) -> Timeouts {
        self.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Connection> {
        let nodes = self.network.nodes();
        let at = nodes
            .iter()
            .position(|other| other.name == node.name)
            .context("the node is not part of this run")?;
        let id = client_name(self.next.fetch_add(1, Ordering::Relaxed), at, nodes.len());
        let line = Line::connect(node).await?;
        Ok(Connection { id, node: node_id(&node.name), line, asked: 0, offsets: BTreeMap::new() })
    }

    /// For broadcast, sends the topology to all nodes, including those that restart later.
    async fn set_up(&self, _connection: &mut Connection) -> Result<(), attempts::Failure> {
        if self.op_set != "broadcast" {
            return Ok(());
        }
        self.network.set_topology(self.topology.clone());
        for node in self.network.nodes() {
            let answer = self.connect(&node).await?.ask(request_of(&self.topology)).await?;
            if let Answer::Error(_, error) = answer {
                return Err(anyhow::anyhow!("{} answered topology with {error}", node.name).into());
            }
        }
        Ok(())
    }

    async fn perform(&self, connection: &mut Connection, op: &Op) -> Result<Completion> {
        match &*op.f {
            "send" => return connection.send(&op.value).await,
            "poll" => return connection.poll(&self.commits).await,
            "assign" => return connection.assign(&op.value, &self.commits).await,
            _ => {}
        }
        let (request, name) = self.request(op)?;
        let keyed = |value: Value| match &op.value {
            Value::Array(pair) if op.f == "read" => json!([pair[0], value]),
            _ => value,
        };
        Ok(match name {
            Some(name) => match connection.get(request, name).await? {
                Ok(value) => Completion::value(keyed(value)),
                Err(refused) => refused,
            },
            None => match connection.ask(request).await? {
                Answer::Ok(_) => Completion::ok(),
                Answer::Error(MISMATCH, _) if op.f == "cas" => Completion::fail(CAS_MISMATCH),
                Answer::Error(code, error) => refused(code, &error),
            },
        })
    }

    fn needs_answer(&self, op: &Op) -> bool {
        let reads =
            op.f == "txn" && op.value.as_array().is_some_and(|steps| steps.iter().all(|step| step[0] == "r"));
        reads || matches!(&*op.f, "read" | "echo" | "generate" | "poll" | "assign")
    }
}
