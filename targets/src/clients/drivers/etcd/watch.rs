//! The op set `watch`, on etcd's watch API.
//!
//! A write of `v` causes one event under the watched prefix `watch/live/`: a put of the key `v`, or for every second
//! value a delete of that key. The same transaction records the value under `watch/log/`. A watcher whose next revision
//! has been compacted reads the missing changes from that log, and resumes its watch at the compaction revision, which
//! is the oldest one that etcd promises to deliver.

use anyhow::{Context as _, Result, anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use reqwest::Response;
use serde_json::{Value, json};
use squall_workloads::Completion;
use tokio::time::{Instant, timeout_at};

use super::gateway::{Gateway, decoded, encoded, write_failed};

/// The value of a key that is created only to be deleted. Its creation does not count as a change in the workload.
const PLACEHOLDER_VALUE: &str = "to be deleted";

/// The progress of one client's watch.
#[derive(Default)]
pub(super) struct Watcher {
    /// The highest revision that was received.
    revision: u64,
    /// Changes that were received and not yet returned, as `[revision, value]`.
    changes: Vec<Value>,
    stream: Option<Response>,
    /// Bytes of the stream that are not parsed yet.
    buffer: Vec<u8>,
}

/// A 64-bit number, which the gateway sends as a string and omits if it is 0.
fn number(value: &Value) -> u64 {
    value.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// The `key` and `range_end` that cover a folder of the run's keys.
fn folder(gateway: &Gateway, name: &str) -> Value {
    let [from, to] = ['/', '0'].map(|end| encoded(&gateway.purpose.key(format_args!("watch/{name}{end}"))));
    json!({"key": from, "range_end": to})
}

pub(super) async fn write(gateway: &mut Gateway, value: &Value) -> Completion {
    let [live, log, last] = [format!("live/{value}"), format!("log/{value}"), "last".to_owned()]
        .map(|name| encoded(&gateway.purpose.key(format_args!("watch/{name}"))));
    let put = |key: &str| json!({"requestPut": {"key": key, "value": encoded(&value.to_string())}});
    let mut event = put(&live);
    if value.as_u64().is_some_and(|value| value % 2 == 1) {
        if let Err(failure) =
            gateway.call(["kv", "put"], json!({"key": live, "value": encoded(PLACEHOLDER_VALUE)})).await
        {
            return Completion::fail(failure.error);
        }
        event = json!({"requestDeleteRange": {"key": live}});
    }
    match gateway.call(["kv", "txn"], json!({"success": [event, put(&log), put(&last)]})).await {
        Ok(_) => Completion::ok(),
        Err(failure) => write_failed(failure),
    }
}

impl Watcher {
    /// Returns the changes since the last successful call. After a failure they are kept for the next call.
    pub(super) async fn watch(&mut self, gateway: &mut Gateway) -> Completion {
        match self.catch_up(gateway).await {
            Ok(()) => Completion::value(std::mem::take(&mut self.changes)),
            Err(error) => {
                self.stream = None;
                Completion::fail(format!("{error:#}"))
            }
        }
    }

    /// Receives events up to the newest change.
    async fn catch_up(&mut self, gateway: &mut Gateway) -> Result<()> {
        // Changes that take longer are returned by the next `watch`.
        let deadline = Instant::now() + gateway.purpose.timeouts.answer / 2;
        let last = json!({"key": encoded(&gateway.purpose.key("watch/last"))});
        let last = gateway.call(["kv", "range"], last).await.map_err(|failure| anyhow!("{failure}"))?;
        let newest = number(&last["kvs"][0]["mod_revision"]);
        while self.revision < newest {
            match timeout_at(deadline, self.receive(gateway)).await {
                Ok(received) => received?,
                Err(_) if self.changes.is_empty() => bail!("timeout"),
                Err(_) => break,
            }
        }
        Ok(())
    }

    /// Performs one step: opens the stream, reads from it, or handles one response. Safe to cancel at any point.
    async fn receive(&mut self, gateway: &mut Gateway) -> Result<()> {
        let Some(stream) = &mut self.stream else {
            let mut request = folder(gateway, "live");
            request["start_revision"] = json!((self.revision + 1).to_string());
            self.buffer.clear();
            self.stream = Some(gateway.stream("watch", json!({"create_request": request})).await?);
            return Ok(());
        };
        let Some(end) = self.buffer.iter().position(|&byte| byte == b'\n') else {
            match stream.chunk().await {
                Ok(Some(bytes)) => self.buffer.extend_from_slice(&bytes),
                // The time limit of HTTP calls ends every stream, so resuming is tested too.
                Ok(None) | Err(_) => self.stream = None,
            }
            return Ok(());
        };
        let line: Vec<u8> = self.buffer.drain(..=end).collect();
        let response: Value = serde_json::from_slice(&line).context("a watch response that is not JSON")?;
        let result = response.get("result").with_context(|| format!("the watch failed: {response}"))?;
        for event in result["events"].as_array().into_iter().flatten() {
            self.record(event)?;
        }
        match number(&result["compact_revision"]) {
            0 if result["canceled"] == true => bail!("the watch was cancelled: {}", result["cancel_reason"]),
            0 => Ok(()),
            compacted => {
                self.stream = None;
                self.read_log(gateway, compacted).await
            }
        }
    }

    fn record(&mut self, event: &Value) -> Result<()> {
        let revision = number(&event["kv"]["mod_revision"]);
        if event["kv"]["value"] != encoded(PLACEHOLDER_VALUE) {
            let key = BASE64.decode(event["kv"]["key"].as_str().context("an event without a key")?)?;
            let name = key.rsplit(|&byte| byte == b'/').next().unwrap_or_default();
            self.changes.push(json!([revision, serde_json::from_slice::<Value>(name)?]));
        }
        self.revision = self.revision.max(revision);
        Ok(())
    }

    /// Reads the missed changes below the compaction revision from the copies under `watch/log/`.
    async fn read_log(&mut self, gateway: &mut Gateway, compacted: u64) -> Result<()> {
        if compacted <= self.revision + 1 {
            return Ok(());
        }
        let mut request = folder(gateway, "log");
        request["min_mod_revision"] = json!((self.revision + 1).to_string());
        request["max_mod_revision"] = json!((compacted - 1).to_string());
        let answer = gateway.call(["kv", "range"], request).await.map_err(|failure| anyhow!("{failure}"))?;
        let entries = answer["kvs"].as_array().into_iter().flatten();
        let mut missed: Vec<(u64, Value)> =
            entries.map(|kv| Ok((number(&kv["mod_revision"]), decoded(kv)?))).collect::<Result<_>>()?;
        missed.sort_by_key(|(revision, _)| *revision);
        self.changes.extend(missed.into_iter().map(|change| json!(change)));
        self.revision = compacted - 1;
        Ok(())
    }
}
