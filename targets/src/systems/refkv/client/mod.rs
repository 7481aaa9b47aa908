//! The client, which turns operations into HTTP calls and their responses into completions.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail};
use async_trait::async_trait;
use reqwest::Method;
use serde_json::{Value, json};
use squall_history::Unknown;
use squall_workloads::{Client, Completion, Node, Op, Type};

use crate::clients::http::{Failure, Http};

const SET_KEY: &str = "set";

/// The op sets of [`squall_workloads::Workload`] that this client supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OpSet {
    Register,
    Set,
    Txn,
    Leader,
    /// An op set whose operations are sent to the server exactly as they appear in the history.
    Object(&'static str),
}

impl OpSet {
    pub(super) const NAMES: &[&str] = &[
        "register",
        "register-delete",
        "register-session",
        "set",
        "txn",
        "txn-register",
        "set-remove",
        "counter",
        "counter-negative",
        "queue",
        "queue-fifo",
        "bank",
        "unique-ids",
        "monotonic",
        "lock",
        "log",
        "watch",
        "jobs",
        "leader",
        "cached",
    ];

    pub(super) fn from_name(name: &str) -> Result<OpSet> {
        Ok(match name {
            "register" | "register-delete" | "register-session" => OpSet::Register,
            "set" => OpSet::Set,
            "txn" | "txn-register" => OpSet::Txn,
            "leader" => OpSet::Leader,
            _ => match OpSet::NAMES.iter().find(|known| **known == name) {
                Some(name) => OpSet::Object(name),
                None => bail!(Unknown::new("op set of refkv", name, OpSet::NAMES.iter().copied())),
            },
        })
    }
}

/// One process's client. It never retries. Each write carries an idempotency key, so that a write that the server's
/// nodes forward twice takes effect once.
///
/// A write is `fail` if the server reports a definite failure or if no connection was made, and `info` otherwise. A
/// read without a result is always `fail`, because it had no effect. So is a dequeue whose response was lost, because
/// the element is redelivered.
pub(super) struct RefKvClient {
    op_set: OpSet,
    http: Http,
    /// The prefix of the client's keys, on a cluster that other runs also write to.
    prefix: String,
    node: Option<Node>,
    /// An id that is unique among all clients that ever wrote to the cluster.
    session: String,
    writes: u64,
    /// Whether writes carry an idempotency key, made of the session id and a sequence number.
    sends_idempotency_keys: bool,
    /// Whether the last call got no HTTP response.
    lost_node: bool,
}

impl RefKvClient {
    pub(super) fn new(op_set: OpSet, http: Http) -> RefKvClient {
        let prefix = String::new();
        RefKvClient {
            op_set,
            http,
            prefix,
            node: None,
            session: session(),
            writes: 0,
            sends_idempotency_keys: true,
            lost_node: false,
        }
    }

    /// Enables or disables idempotency keys. Without them, the node that receives a write assigns it a request id.
    pub(super) fn with_idempotency_keys(self, sends_idempotency_keys: bool) -> RefKvClient {
        // The server keeps a reader's position under the session in its key.
        let needs_session = matches!(self.op_set, OpSet::Object("log" | "watch"));
        RefKvClient { sends_idempotency_keys: sends_idempotency_keys || needs_session, ..self }
    }

    /// Prefixes all keys with the run's name, for a cluster that outlives the run.
    pub(super) fn of_run(self, run: &str) -> RefKvClient {
        RefKvClient { prefix: format!("{run}/"), ..self }
    }
}

/// A session id that no other client has, in this process or in an earlier one.
fn session() -> String {
    static START: OnceLock<u128> = OnceLock::new();
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let start =
        START.get_or_init(|| SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_nanos()));
    format!("{start:x}-{}", COUNT.fetch_add(1, Ordering::Relaxed))
}

/// The HTTP request for an operation.
struct Call {
    method: Method,
    path: Vec<String>,
    body: Option<Value>,
    writes: bool,
}

impl Call {
    fn read(path: &[&str]) -> Call {
        Call { method: Method::GET, path: owned(path), body: None, writes: false }
    }

    fn write(method: Method, path: &[&str], body: Value) -> Call {
        Call { method, path: owned(path), body: Some(body), writes: true }
    }
}

fn owned(path: &[&str]) -> Vec<String> {
    path.iter().map(|part| (*part).to_owned()).collect()
}

impl OpSet {
    fn call(self, op: &Op, prefix: &str) -> Result<Call> {
        let set = &format!("{prefix}{SET_KEY}");
        match (self, &*op.f) {
            (OpSet::Register, "read" | "write" | "cas" | "delete") => register(op, prefix),
            (OpSet::Set, "add") => {
                Ok(Call::write(Method::POST, &["v1", "kv", set, "append"], json!({"value": op.value})))
            }
            (OpSet::Set, "read") => Ok(Call::read(&["v1", "kv", set])),
            (OpSet::Txn, "txn") => txn(op, prefix),
            (OpSet::Leader, "read") => Ok(Call::read(&["leader"])),
            (OpSet::Object(op_set), f) => {
                let body = json!({"op_set": op_set, "f": f, "value": op.value});
                Ok(Call { writes: f != "read", ..Call::write(Method::POST, &["v1", "op"], body) })
            }
            (op_set, f) => bail!("refkv's client for {op_set:?} does not support {f}"),
        }
    }

    /// The completion's value, from the JSON of a successful response. `None` keeps the invocation's value. `Null`
    /// means an absent key.
    fn result(self, op: &Op, mut answer: Value) -> Result<Option<Value>> {
        Ok(match (self, &*op.f) {
            (OpSet::Register, "read") => Some(json!([op.value[0], value_of(&answer)?])),
            (OpSet::Set, "read") => match value_of(&answer)? {
                Value::Null => Some(json!([])),
                _ => Some(answer["value"].take()),
            },
            (OpSet::Txn, _) => Some(filled_in(op, &answer)?),
            (OpSet::Leader, _) if answer["leader"].is_null() => bail!("this node knows no leader"),
            (OpSet::Leader, _) => Some(json!({"term": answer["term"], "leader": answer["leader"]})),
            (OpSet::Object(_), _) => Some(value_of(&answer)?.clone()),
            _ => None,
        })
    }
}

fn register(op: &Op, prefix: &str) -> Result<Call> {
    let [key, argument] = op.value.as_array().map(Vec::as_slice).unwrap_or_default() else {
        bail!("{} takes [key, argument], not {}", op.f, op.value)
    };
    let key = &(prefix.to_owned() + &key_text(key));
    Ok(match (&*op.f, argument) {
        ("read", _) => Call::read(&["v1", "kv", key]),
        ("write", value) => Call::write(Method::PUT, &["v1", "kv", key], json!({"value": value})),
        ("delete", _) => Call { body: None, ..Call::write(Method::DELETE, &["v1", "kv", key], Value::Null) },
        (_, Value::Array(pair)) if pair.len() == 2 => {
            Call::write(Method::POST, &["v1", "kv", key, "cas"], json!({"old": pair[0], "new": pair[1]}))
        }
        _ => bail!("cas takes [key, [old, new]], not {}", op.value),
    })
}

fn txn(op: &Op, prefix: &str) -> Result<Call> {
    let ops = op.value.as_array().context("txn takes a list of micro-operations")?;
    let with_text_key = |micro: &Value| match micro.as_array().map(Vec::as_slice) {
        Some([f, key, value]) => Ok(json!([f, prefix.to_owned() + &key_text(key), value])),
        _ => Err(anyhow!("a micro-operation is [f, key, value], not {micro}")),
    };
    let sent = ops.iter().map(with_text_key).collect::<Result<Vec<_>>>()?;
    let writes = ops.iter().any(|micro| micro[0] != "r");
    Ok(Call { writes, ..Call::write(Method::POST, &["v1", "txn"], json!({"ops": sent})) })
}

/// Converts a key to a string, as the server requires.
fn key_text(key: &Value) -> String {
    key.as_str().map_or_else(|| key.to_string(), str::to_owned)
}

fn value_of(answer: &Value) -> Result<&Value> {
    answer.get("value").ok_or_else(|| anyhow!("an answer without a value: {answer}"))
}

/// The requested micro-operations, with the values that were read filled in.
fn filled_in(op: &Op, answer: &Value) -> Result<Value> {
    let asked = op.value.as_array().context("txn takes a list of micro-operations")?;
    let done = answer["ops"].as_array().filter(|done| done.len() == asked.len());
    let done =
        done.ok_or_else(|| anyhow!("the answer does not match the requested micro-operations: {answer}"))?;
    let fill = |(asked, done): (&Value, &Value)| json!([asked[0], asked[1], done[2]]);
    Ok(asked.iter().zip(done).map(fill).collect())
}

#[async_trait]
impl Client for RefKvClient {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        let fresh = RefKvClient::new(self.op_set, self.http.clone())
            .with_idempotency_keys(self.sends_idempotency_keys);
        Ok(Box::new(RefKvClient { node: Some(node.clone()), prefix: self.prefix.clone(), ..fresh }))
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        let delivers = self.op_set == OpSet::Object("queue") && op.f == "dequeue";
        let done = self.call(op).await?;
        match done {
            Completion { kind: Type::Ok, value: Some(element), .. } if delivers && !element.is_null() => {
                // Without the ack the element is redelivered, which such queues are allowed to do.
                self.call(&Op::new("ack").value(element.clone())).await?;
                Ok(Completion::value(element))
            }
            Completion { kind: Type::Info, error, .. } if delivers => {
                Ok(Completion::fail(error.unwrap_or_default()))
            }
            done => Ok(done),
        }
    }

    /// Switches to another node. The session continues: the client keeps its causal token if the design has one, and
    /// otherwise the server keeps the session's state.
    async fn move_to(&mut self, node: &Node) -> Result<()> {
        self.node = Some(node.clone());
        Ok(())
    }

    /// Deletes the run's keys. Returns `false` for a design that cannot list its keys.
    async fn clean_up(&mut self) -> Result<bool> {
        let node = self.node.as_ref().context("the client is not open")?;
        anyhow::ensure!(!self.prefix.is_empty(), "this client's keys have no run prefix");
        let listed = self.http.call(Method::GET, node, &["v1", "keys", &self.prefix], None, None).await;
        let names = match listed {
            Ok(answer) => value_of(&answer)?.clone(),
            Err(failure) if failure.definite && failure.status.is_some() => return Ok(false),
            Err(failure) => bail!("{failure}"),
        };
        for key in names.as_array().into_iter().flatten().filter_map(Value::as_str) {
            anyhow::ensure!(
                key.starts_with(&self.prefix),
                "the server lists {key}, which lacks the requested prefix"
            );
            let removed = self.http.call(Method::DELETE, node, &["v1", "kv", key], None, None).await;
            removed.map_err(|failure| anyhow!("{key}: {failure}"))?;
        }
        Ok(true)
    }

    fn lost_node(&self) -> bool {
        self.lost_node
    }
}

impl RefKvClient {
    async fn call(&mut self, op: &Op) -> Result<Completion> {
        let node = self.node.as_ref().context("the client is not open")?;
        let Call { method, path, body, writes } = self.op_set.call(op, &self.prefix)?;
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let is_key = method == Method::GET;
        self.writes += u64::from(writes);
        let key =
            (writes && self.sends_idempotency_keys).then(|| format!("{}:{}", self.session, self.writes));
        let answered = match self.http.call(method, node, &path, body, key).await {
            Err(Failure { status: Some(404), definite: true, .. }) if !writes && is_key => {
                Ok(json!({"value": null}))
            }
            other => other,
        };
        if let Some(token) = answered.as_ref().ok().and_then(|answer| answer.get("seen")) {
            self.http = self.http.after(token);
        }
        self.lost_node = matches!(answered, Err(Failure { status: None, .. }));
        let outcome = answered
            .map_err(|failure| (failure.definite, failure.error))
            .and_then(|answer| self.op_set.result(op, answer).map_err(|error| (false, format!("{error:#}"))));
        Ok(match outcome {
            Ok(value) => Completion { value, ..Completion::ok() },
            Err((definite, error)) if definite || !writes => Completion::fail(error),
            Err((_, error)) => Completion::info(error),
        })
    }
}

#[cfg(test)]
mod tests;
