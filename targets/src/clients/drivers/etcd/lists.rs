//! Transactions over lists. One call reads all keys, and a second one writes if no key has changed since.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use squall_workloads::Completion;

use super::super::connecting::CHANGED;
use super::gateway::{Gateway, decoded, encoded, write_failed};

/// A key of a transaction.
struct List {
    key: String,
    /// The key's `mod_revision`; 0 if the key does not exist.
    revision: String,
    elements: Vec<Value>,
    appended: bool,
}

impl List {
    /// Parses the list from the response to a range request.
    fn read(key: String, range: &Value) -> Result<List> {
        let kv = &range["response_range"]["kvs"][0];
        if kv.is_null() {
            return Ok(List { key, revision: "0".to_owned(), elements: Vec::new(), appended: false });
        }
        let revision = kv["mod_revision"].as_str().context("a key without a revision")?.to_owned();
        let Value::Array(elements) = decoded(kv)? else { bail!("a key that holds no list: {kv}") };
        Ok(List { key, revision, elements, appended: false })
    }
}

/// Performs the micro-operations `["append", k, v]` and `["r", k, null]` as one transaction.
pub(super) async fn transaction(gateway: &mut Gateway, mops: &[Value]) -> Result<Completion> {
    let mut keys: Vec<String> = mops.iter().map(|mop| gateway.key(&mop[1])).collect();
    keys.sort_unstable();
    keys.dedup();
    let local = gateway.purpose.option("reads") == "serializable";
    let range = |key: &String| json!({"requestRange": {"key": key, "serializable": local}});
    let reads = json!({"success": keys.iter().map(range).collect::<Value>()});
    let answer = match gateway.call(["kv", "txn"], reads).await {
        Ok(answer) => answer,
        Err(failure) => return Ok(Completion::fail(failure.error)),
    };
    let ranges = answer["responses"].as_array().map(Vec::as_slice).unwrap_or_default();
    ensure!(ranges.len() == keys.len(), "{} answers for {} keys", ranges.len(), keys.len());
    let lists = keys.into_iter().zip(ranges).map(|(key, range)| List::read(key, range));
    let mut lists = lists.collect::<Result<Vec<List>>>()?;

    let mut done = Vec::new();
    for mop in mops {
        let key = gateway.key(&mop[1]);
        let list = lists.iter_mut().find(|list| list.key == key).context("a key that was not read")?;
        match mop[0].as_str() {
            Some("r") => done.push(json!([mop[0], mop[1], list.elements])),
            Some("append") => {
                list.elements.push(mop[2].clone());
                list.appended = true;
                done.push(mop.clone());
            }
            _ => bail!("etcd's client does not support {mop}"),
        }
    }
    if lists.iter().all(|list| !list.appended) {
        return Ok(Completion::value(done));
    }
    let unchanged = |list: &List| json!({"key": list.key, "target": "MOD", "modRevision": list.revision});
    let put = |list: &List| {
        let value = encoded(&json!(list.elements).to_string());
        json!({"requestPut": {"key": list.key, "value": value}})
    };
    let commit = json!({
        "compare": lists.iter().map(unchanged).collect::<Value>(),
        "success": lists.iter().filter(|list| list.appended).map(put).collect::<Value>(),
    });
    Ok(match gateway.call(["kv", "txn"], commit).await {
        Ok(answer) if answer["succeeded"] == true => Completion::value(done),
        Ok(_) => Completion::fail(CHANGED),
        Err(failure) => write_failed(failure),
    })
}
