//! Client operations as stored by etcd's robustness tests: Porcupine operations with etcd's requests and responses, in
//! `client-1/operations.json` and so on. Several such files may be concatenated.
//!
//! Each operation becomes a transaction on registers. A condition that held becomes a read of the value written at that
//! revision. A range reads null for every key in the range that it did not return. A delete writes a unique value. The
//! absence of a key that is ever deleted is not checked, because the key is absent both before its first write and
//! after any delete. Omitted are reads at a past revision, keys-only listings, and keys that ever had a lease, since
//! those expire by themselves.

use std::collections::{BTreeSet, HashMap, HashSet};

use serde_json::{Value, json};

use crate::read::loader::Loader;
use crate::read::spans;
use crate::syntax::cursor::{Cursor, DEPTH_MAX, contains};
use crate::syntax::error::Parse;
use crate::syntax::json;
use crate::{Process, Type};

/// Whether a text begins with an etcd operation. Operations from other users of Porcupine have no request `Type`.
pub(crate) fn is_report(text: &[u8]) -> bool {
    let first = text.trim_ascii_start().strip_prefix(b"{");
    first.is_some_and(|rest| rest.trim_ascii_start().starts_with(b"\"ClientId\""))
        && contains(text, "\"Type\"")
}

/// Reads operations to the end of the text, and sorts their events by time.
pub(crate) fn read(c: &mut Cursor<'_>, loader: &mut Loader) -> Parse<()> {
    let mut calls = Vec::new();
    loop {
        c.skip_space();
        if c.peek().is_none() {
            break;
        }
        let start = c.at;
        let operation = json::value(c, DEPTH_MAX)?;
        let call = Call::of(&operation).ok_or_else(|| {
            c.misread_since(
                start,
                "an operation of etcd's robustness tests: ClientId, Input, Call, Output and Return",
            )
        })?;
        calls.push(call);
    }
    // For an unanswered request it is unknown which branch ran, so the other branch is assigned to a new client.
    let first = calls.iter().map(|call| call.client).max().unwrap_or(0) + 1;
    let other = |(client, call): (u32, &mut Call)| {
        let steps = std::mem::take(&mut call.otherwise);
        Call { client, steps, error: call.error.clone(), otherwise: Vec::new(), found: Vec::new(), ..*call }
    };
    let unknown = calls.iter_mut().filter(|call| !call.otherwise.is_empty());
    let others: Vec<Call> = (first..).zip(unknown).map(other).collect();
    calls.extend(others);
    let known = Known::of(&calls);
    let txns: Vec<Vec<Value>> = calls.iter().map(|call| call.micro_operations(&known)).collect();
    for (time_ns, n, invokes) in spans::events(calls.len(), |n| (calls[n].start, calls[n].end)) {
        let (call, txn) = (&calls[n as usize], &txns[n as usize]);
        if txn.is_empty() {
            continue;
        }
        let (kind, value) = match invokes {
            true => (Type::Invoke, txn.iter().map(asked).collect()),
            false => (if call.error.is_some() { Type::Info } else { Type::Ok }, json!(txn)),
        };
        let error = call.error.as_deref().filter(|_| kind == Type::Info);
        let history = &mut loader.history;
        let label = history.labels.intern(kind, "txn", || "txn".into(), error);
        let value = history.arena.encode(&value);
        history.push_record(time_ns, Process::Client(call.client), label, value);
    }
    if !known.leased.is_empty() {
        let why = "had a lease, which may end by itself: operations on them are left out";
        loader.warnings.push(format!("{} keys {why}", known.leased.len()));
    }
    Ok(())
}

/// Derives the invoked form of a completed micro-operation, by replacing the result of a read with null.
fn asked(done: &Value) -> Value {
    if done[0] == "r" { json!(["r", done[1], null]) } else { done.clone() }
}

/// A request with its response.
struct Call {
    client: u32,
    start: u64,
    end: u64,
    /// The error, if the outcome is indeterminate.
    error: Option<String>,
    /// The conditions that held in a transaction: each key with the revision of its last write.
    found: Vec<(String, i64)>,
    steps: Vec<Step>,
    /// The steps of the other branch, which may have run instead.
    otherwise: Vec<Step>,
    /// The store's revision after the request.
    revision: i64,
}

/// A step of a request.
enum Step {
    Put { key: String, value: Value, leased: bool },
    Delete { key: String },
    Range { from: String, to: String, found: Vec<Found> },
}

/// A key in a response.
struct Found {
    key: String,
    value: Value,
    revision: i64,
}

impl Call {
    fn of(operation: &Value) -> Option<Call> {
        let (input, output) = (&operation["Input"], &operation["Output"]);
        let error = output["Error"].as_str().filter(|error| !error.is_empty());
        let mut call = Call {
            client: u32::try_from(operation["ClientId"].as_u64()?).ok()?,
            start: operation["Call"].as_u64()?,
            end: operation["Return"].as_u64()?,
            error: error.map(str::to_owned),
            found: Vec::new(),
            steps: Vec::new(),
            otherwise: Vec::new(),
            revision: output["Revision"].as_i64().unwrap_or(0),
        };
        match input["Type"].as_str()? {
            // Skip reads at a past revision and reads served by a single node, because they may be stale.
            "range" if input["Range"]["Revision"] != 0 || call.revision < 0 => {}
            "range" => call.steps.extend(range(&input["Range"], &output["Range"])),
            "txn" => call.txn(&input["Txn"], &output["Txn"])?,
            _ => {}
        }
        (call.start <= call.end).then_some(call)
    }

    fn txn(&mut self, asked: &Value, told: &Value) -> Option<()> {
        let failed = told["Failure"] == true;
        let [then, otherwise] = ["OperationsOnSuccess", "OperationsOnFailure"].map(|branch| &asked[branch]);
        self.steps = steps(if failed { otherwise } else { then }, told)?;
        if self.error.is_some() {
            self.otherwise = steps(otherwise, told)?;
        }
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        if !failed && self.error.is_none() {
            let of_revision = |condition: &&Value| condition["ExpectedVersion"].as_i64().unwrap_or(0) == 0;
            for condition in list(&asked["Conditions"]).iter().filter(of_revision) {
                let revision = condition["ExpectedRevision"].as_i64()?;
                self.found.push((condition["Key"].as_str()?.to_owned(), revision));
            }
        }
        Some(())
    }

    /// The micro-operations of the transaction; empty if there is nothing to check.
    fn micro_operations(&self, known: &Known) -> Vec<Value> {
        let mut done = Vec::new();
        let own = |key: &str| !known.leased.contains(key);
        for (key, revision) in self.found.iter().filter(|(key, _)| own(key)) {
            if *revision == 0 {
                done.extend((!known.deleted.contains(key)).then(|| json!(["r", key, null])));
            } else if let Some(value) = known.written.get(&(key.clone(), *revision)) {
                done.push(json!(["r", key, value]));
            }
        }
        for step in &self.steps {
            match step {
                Step::Put { key, value, .. } if own(key) => done.push(json!(["w", key, value])),
                Step::Delete { key } if own(key) => {
                    let value = format!("deleted by {} at {}", self.client, self.start);
                    done.push(json!(["w", key, value]));
                }
                Step::Range { from, to, found } => {
                    let value =
                        |key: &String| found.iter().find(|found| found.key == *key).map(|found| &found.value);
                    let keys = known.keys.range(from.clone()..to.clone()).filter(|key| own(key));
                    let read = keys.map(|key| (key, value(key)));
                    let read = read.filter(|(key, value)| value.is_some() || !known.deleted.contains(*key));
                    done.extend(read.map(|(key, value)| json!(["r", key, value])));
                }
                _ => {}
            }
        }
        done
    }
}

/// The operations of a transaction with their results.
fn steps(asked: &Value, told: &Value) -> Option<Vec<Step>> {
    let mut steps = Vec::new();
    for (nth, step) in asked.as_array().into_iter().flatten().enumerate() {
        let key = |of: &str| step[of]["Key"].as_str().map(str::to_owned);
        match step["Type"].as_str()? {
            "put-operation" => steps.push(Step::Put {
                key: key("Put")?,
                value: value(&step["Put"]["Value"]),
                leased: step["Put"]["LeaseID"].as_i64().unwrap_or(0) != 0,
            }),
            "delete-operation" => steps.push(Step::Delete { key: key("Delete")? }),
            _ => steps.extend(range(&step["Range"], &told["Results"][nth])),
        }
    }
    Some(steps)
}

/// The keys read by a range request, if it was answered. If a limit truncated the response, the range ends after the
/// last key returned.
fn range(asked: &Value, told: &Value) -> Option<Step> {
    // A listing of keys has no values to judge.
    if asked["KeysOnly"] == true {
        return None;
    }
    let from = asked["Start"].as_str()?.to_owned();
    let answer = told["KVs"].as_array()?;
    let found: Vec<Found> = answer.iter().filter_map(found).collect();
    let behind = |key: &str| format!("{key}\0");
    let is_whole = told["Count"].as_u64() == Some(found.len() as u64);
    let to = match (asked["End"].as_str().unwrap_or_default(), found.last()) {
        ("", _) => behind(&from),
        (_, Some(last)) if !is_whole => behind(&last.key),
        (end, _) => end.to_owned(),
    };
    (from < to).then_some(Step::Range { from, to, found })
}

fn found(kv: &Value) -> Option<Found> {
    let revision = kv["ModRevision"].as_i64().unwrap_or(0);
    Some(Found { key: kv["Key"].as_str()?.to_owned(), value: value(&kv["Value"]), revision })
}

/// Extracts a value. For a long value only a hash is recorded.
fn value(of: &Value) -> Value {
    match (of["Value"].as_str(), of["Hash"].as_u64().filter(|&hash| hash != 0)) {
        (_, Some(hash)) => format!("hash {hash}").into(),
        (value, None) => value.unwrap_or_default().into(),
    }
}

/// Facts collected from all operations.
#[derive(Default)]
struct Known {
    /// Every key.
    keys: BTreeSet<String>,
    leased: HashSet<String>,
    deleted: HashSet<String>,
    /// The value written to each key at each revision.
    written: HashMap<(String, i64), Value>,
}

impl Known {
    fn of(calls: &[Call]) -> Known {
        let mut known = Known::default();
        for call in calls {
            for step in &call.steps {
                match step {
                    Step::Put { key, value, leased } => {
                        known.keys.insert(key.clone());
                        if *leased {
                            known.leased.insert(key.clone());
                        }
                        if call.error.is_none() {
                            known.written.insert((key.clone(), call.revision), value.clone());
                        }
                    }
                    Step::Delete { key } => {
                        known.keys.insert(key.clone());
                        known.deleted.insert(key.clone());
                    }
                    Step::Range { found, .. } => {
                        for Found { key, value, revision } in found {
                            known.keys.insert(key.clone());
                            known.written.insert((key.clone(), *revision), value.clone());
                        }
                    }
                }
            }
        }
        known
    }
}

#[cfg(test)]
mod tests {
    use crate::read;

    #[test]
    fn requests_become_transactions_on_registers() {
        let put = |client, call, key: &str, value: &str, error: &str| {
            format!(
                r#"{{"ClientId":{client},"Input":{{"Type":"txn","Txn":
                {{"Conditions":[{{"Key":"{key}","ExpectedRevision":2}}],
                "OperationsOnSuccess":[{{"Type":"put-operation",
                "Put":{{"Key":"{key}","Value":{{"Value":"{value}"}},"LeaseID":0}}}}]}}}},
                "Call":{call},"Output":{{"Txn":{{"Failure":false,"Results":[{{"KVs":null}}]}},
                "Revision":3,"Error":"{error}"}},"Return":{}}}"#,
                call + 5
            )
        };
        let range = r#"
            {"ClientId":0,"Input":{"Type":"range","Range":{"Start":"a","End":"c","Limit":0,"Revision":0}},
            "Call":1,"Output":
             {"Range":{"KVs":[{"Key":"a","Value":{"Value":"1"},"ModRevision":2}],"Count":1},
            "Revision":2,"Error":""},"Return":2}
            {"ClientId":2,"Input":{"Type":"range","Range":{"Start":"a","End":"c","KeysOnly":true,"Revision":0}},
            "Call":3,"Output":{"Range":{"KVs":[{"Key":"a","Value":{"Value":""},"ModRevision":2}],"Count":1},
            "Revision":2,"Error":""},"Return":4}
            {"ClientId":0,"Input":{"Type":"compact","Compact":{"Revision":2}},
            "Call":3,"Output":{"Revision":2,"Error":""},"Return":4}"#;
        let text = [put(1, 20, "b", "9", "timeout"), put(1, 10, "a", "2", ""), range.into()].concat();
        let history = read(text.as_bytes(), "operations.json").unwrap().history;
        let ops: Vec<String> = history.iter().map(|op| op.to_op().to_string()).collect();
        assert_eq!(
            ops,
            [
                r#"0	invoke	txn	[["r","a",null],["r","b",null]]"#,
                r#"0	ok	txn	[["r","a","1"],["r","b",null]]"#,
                r#"1	invoke	txn	[["r","a",null],["w","a","2"]]"#,
                r#"1	ok	txn	[["r","a","1"],["w","a","2"]]"#,
                r#"1	invoke	txn	[["w","b","9"]]"#,
                r#"1	info	txn	[["w","b","9"]]	timeout"#,
            ]
        );
        let other = r#"{"ClientId":3,"Input":{"Type":"txn","Txn":{"Conditions":null,
            "OperationsOnSuccess":[],"OperationsOnFailure":[
            {"Type":"put-operation","Put":{"Key":"a","Value":{"Value":"F"}}}]}},
            "Call":1,"Output":{"Error":"timeout"},"Return":2}"#;
        let history = read(other.as_bytes(), "operations.json").unwrap().history;
        assert_eq!(history.get(1).to_op().to_string(), "4\tinfo\ttxn\t[[\"w\",\"a\",\"F\"]]\ttimeout");
        let error = read(br#"{"ClientId":0,"Input":{"Type":"txn"},"Call":1}"#, "h").unwrap_err().to_string();
        assert!(error.starts_with("h:1:1: expected an operation of etcd's robustness tests"), "{error}");
    }
}
