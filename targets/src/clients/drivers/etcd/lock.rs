//! A lock is a key with a lease that the holder renews in the background. The key's create revision is the fencing
//! token.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use squall_workloads::Completion;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::gateway::{Gateway, encoded, write_failed};

/// The TTL of the lease in seconds.
const LEASE_S: u64 = 2;
const RENEWAL: Duration = Duration::from_millis(500);

/// A lock that the client believes it holds.
pub(super) struct Held {
    lease: Value,
    renewal: JoinHandle<()>,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

fn key(gateway: &Gateway) -> String {
    encoded(&gateway.purpose.key("lock"))
}

/// Takes the lock if it is free, and records it in `held`. Returns the fencing token if the op set uses tokens.
pub(super) async fn acquire(gateway: &mut Gateway, held: &mut Option<Held>) -> Result<Completion> {
    let key = key(gateway);
    match gateway.call(["kv", "range"], json!({"key": key})).await {
        Ok(answer) if answer["kvs"].is_null() => {}
        Ok(_) => return Ok(Completion::fail("held")),
        Err(failure) => return Ok(Completion::fail(failure.error)),
    }
    let lease = match gateway.call(["lease", "grant"], json!({"TTL": LEASE_S.to_string()})).await {
        Ok(answer) => answer["ID"].clone(),
        Err(failure) => return Ok(Completion::fail(failure.error)),
    };
    let lock = json!({
        "compare": [{"key": key, "target": "CREATE", "createRevision": "0"}],
        "success": [{"requestPut": {"key": key, "lease": lease}}],
    });
    let answer = match gateway.call(["kv", "txn"], lock).await {
        Ok(answer) => answer,
        Err(failure) => return Ok(write_failed(failure)),
    };
    if answer["succeeded"] != true {
        return Ok(Completion::fail("held"));
    }
    let revision = answer["header"]["revision"].as_str().context("an answer without a revision")?;
    let token: i64 = revision.parse()?;
    *held = Some(Held { renewal: tokio::spawn(renew(gateway.clone(), lease.clone())), lease });
    Ok(if gateway.purpose.op_set == "lock" { Completion::value(token) } else { Completion::ok() })
}

/// Renews a lease until it has expired or been revoked.
async fn renew(mut gateway: Gateway, lease: Value) {
    loop {
        sleep(RENEWAL).await;
        let answer = gateway.call(["lease", "keepalive"], json!({"ID": lease})).await;
        if answer.is_ok_and(|answer| answer["result"]["TTL"].is_null()) {
            return;
        }
    }
}

/// Revokes the lease, which releases the lock. Like etcd's own `unlock`, this succeeds even if the lock was already
/// lost.
pub(super) async fn release(gateway: &mut Gateway, held: Option<Held>) -> Completion {
    let Some(held) = held else { return Completion::fail("not held") };
    match gateway.call(["lease", "revoke"], json!({"ID": held.lease})).await {
        Err(failure) if failure.status != Some(404) => write_failed(failure),
        _ => Completion::ok(),
    }
}

/// Writes to a key that the lock guards, provided that `token` is still the lock's current fencing token.
pub(super) async fn write(gateway: &mut Gateway, token: &Value) -> Completion {
    let (lock, guarded) = (key(gateway), encoded(&gateway.purpose.key("guarded")));
    let write = json!({
        "compare": [{"key": lock, "target": "CREATE", "createRevision": token.to_string()}],
        "success": [{"requestPut": {"key": guarded, "value": encoded(&token.to_string())}}],
    });
    match gateway.call(["kv", "txn"], write).await {
        Ok(answer) if answer["succeeded"] == true => Completion::ok(),
        Ok(_) => Completion::fail("stale fencing token"),
        Err(failure) => write_failed(failure),
    }
}
