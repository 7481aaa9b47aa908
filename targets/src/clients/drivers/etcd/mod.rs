//! etcd 3, through its JSON gateway.

mod gateway;
mod lists;
mod lock;
mod watch;

use anyhow::Result;
use async_trait::async_trait;
use serde_json::{Value, json};
use squall_history::CAS_MISMATCH;
use squall_workloads::{Client, Completion, Node, Op};

use super::Purpose;
use gateway::{Gateway, decoded, encoded, write_failed};

pub(super) use gateway::PORT;
pub(super) const OP_SETS: &[&str] = &["register", "register-delete", "set", "txn", "lock", "mutex", "watch"];

pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Etcd { gateway: Gateway::new(purpose)?, held: None, watcher: Default::default() }))
}

/// The etcd client. A write without a result is `fail` only if no connection was made, and `info` otherwise. A read
/// without a result is `fail`, because it had no effect.
struct Etcd {
    gateway: Gateway,
    held: Option<lock::Held>,
    watcher: watch::Watcher,
}

/// The name of [`compact`] as a built-in maintenance operation.
pub(super) const COMPACT: &str = "etcd-compact";

/// Discards the history of all keys up to the node's current revision.
pub(super) async fn compact(purpose: Purpose, node: &Node) -> Result<()> {
    let mut gateway = Gateway::new(purpose)?.of(node);
    let failed = |failure| anyhow::anyhow!("{failure}");
    let any_key = json!({"key": encoded(&gateway.purpose.key("none"))});
    let revision = gateway.call(["kv", "range"], any_key).await.map_err(failed)?["header"]["revision"].take();
    let request = json!({"revision": revision, "physical": true});
    gateway.call(["kv", "compaction"], request).await.map(drop).map_err(failed)
}

/// The `/v3/kv` method and the request body for an operation.
fn call(purpose: &Purpose, op: &Op) -> Result<(&'static str, Value)> {
    // A serializable read is served from the local state of the node that receives it.
    let local = purpose.option("reads") == "serializable";
    let key = |name: &Value| encoded(&purpose.key_of(name));
    let put = |name: &Value, value: &Value| json!({"key": key(name), "value": encoded(&value.to_string())});
    Ok(match (&*op.f, &op.value) {
        ("add", element) => {
            let key = encoded(&purpose.key(format_args!("set/{element}")));
            ("put", json!({"key": key, "value": encoded(&element.to_string())}))
        }
        // Read all keys that begin with `squall/set/`. The range ends at `set0`, because `0` follows `/` in ASCII.
        ("read", Value::Null) => {
            let [from, to] = ["set/", "set0"].map(|name| encoded(&purpose.key(name)));
            ("range", json!({"key": from, "range_end": to, "serializable": local}))
        }
        (f, Value::Array(pair)) => match (f, &pair[..]) {
            ("read", [name, _]) => ("range", json!({"key": key(name), "serializable": local})),
            ("write", [name, value]) => ("put", put(name, value)),
            ("delete", [name, _]) => ("deleterange", json!({"key": key(name)})),
            ("cas", [name, Value::Array(values)]) if values.len() == 2 => {
                // A missing key has version 0.
                let compare = match &values[0] {
                    Value::Null => json!({"key": key(name), "target": "VERSION", "version": "0"}),
                    old => json!({"key": key(name), "target": "VALUE", "value": encoded(&old.to_string())}),
                };
                let put = json!({"requestPut": put(name, &values[1])});
                ("txn", json!({"compare": [compare], "success": [put]}))
            }
            _ => anyhow::bail!("etcd's client does not support {op}"),
        },
        _ => anyhow::bail!("etcd's client does not support {op}"),
    })
}

/// Converts a response into the operation's completion.
fn completion(op: &Op, answer: &Value) -> Result<Completion> {
    let found = answer["kvs"].as_array().map(Vec::as_slice).unwrap_or_default();
    Ok(match (&*op.f, &op.value) {
        ("read", Value::Null) => Completion::value(found.iter().map(decoded).collect::<Result<Value>>()?),
        ("read", pair) => {
            let value = found.first().map(decoded).transpose()?;
            Completion::value(json!([pair[0], value]))
        }
        ("cas", _) if answer["succeeded"] != true => Completion::fail(CAS_MISMATCH),
        _ => Completion::ok(),
    })
}

#[async_trait]
impl Client for Etcd {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        Ok(Box::new(Etcd { gateway: self.gateway.of(node), held: None, watcher: Default::default() }))
    }

    async fn ready(&mut self) -> Result<()> {
        let none = json!({"key": encoded(&self.gateway.purpose.key("none"))});
        self.gateway
            .call(["kv", "range"], none)
            .await
            .map(drop)
            .map_err(|failure| anyhow::anyhow!("{failure}"))
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        let has_tokens = self.gateway.purpose.op_set == "lock";
        match (&*op.f, &op.value) {
            ("txn", Value::Array(mops)) => return lists::transaction(&mut self.gateway, mops).await,
            ("acquire", _) => return lock::acquire(&mut self.gateway, &mut self.held).await,
            ("release", _) => return Ok(lock::release(&mut self.gateway, self.held.take()).await),
            ("write", token) if has_tokens => return Ok(lock::write(&mut self.gateway, token).await),
            ("write", value) if self.gateway.purpose.op_set == "watch" => {
                return Ok(watch::write(&mut self.gateway, value).await);
            }
            ("watch", _) => return Ok(self.watcher.watch(&mut self.gateway).await),
            _ => {}
        }
        let (method, body) = call(&self.gateway.purpose, op)?;
        Ok(match self.gateway.call(["kv", method], body).await {
            Ok(answer) => completion(op, &answer).unwrap_or_else(|error| match &*op.f {
                "read" => Completion::fail(format!("{error:#}")),
                _ => Completion::info(format!("{error:#}")),
            }),
            Err(failure) if op.f == "read" => Completion::fail(failure.error),
            Err(failure) => write_failed(failure),
        })
    }

    async fn clean_up(&mut self) -> Result<bool> {
        let from = self.gateway.purpose.prefix();
        let to = format!("{}0", from.trim_end_matches('/'));
        let all = json!({"key": encoded(&from), "range_end": encoded(&to)});
        let removed = self.gateway.call(["kv", "deleterange"], all).await;
        removed.map(|_| true).map_err(|failure| anyhow::anyhow!("{failure}"))
    }

    fn lost_node(&self) -> bool {
        self.gateway.lost_node
    }
}
