//! The key-value state machine: commands in, replies out, nothing else.
//!
//! It is deterministic, so nodes that apply the same commands in the same order hold the same state (paper, §2).
//! Values are any JSON; an absent key reads as `null`.

use crate::state::objects::{Call, Object, Outcome, Refusal};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// One micro-operation of a transaction: its function, its key and its value, written as a JSON array of three.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TxnOp(
    /// The function.
    pub TxnFn,
    /// The key.
    pub String,
    /// The value to write or append. For a read, `null` in the request and the value that was read in the reply.
    pub Value,
);

/// The function of a micro-operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnFn {
    /// Read.
    #[serde(rename = "r")]
    Read,
    /// Overwrite.
    #[serde(rename = "w")]
    Write,
    /// Append to a list.
    #[serde(rename = "append")]
    Append,
}

/// An operation that goes through the log because it may change the state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Command {
    /// Sets `key` to `value`.
    Put {
        /// The key.
        key: String,
        /// Its new value.
        value: Value,
    },
    /// Sets `key` to `new` if it is `old`.
    Cas {
        /// The key.
        key: String,
        /// The value it must have; `null` also means absent.
        old: Value,
        /// Its new value.
        new: Value,
    },
    /// Removes `key`.
    Delete {
        /// The key.
        key: String,
    },
    /// Appends `value` to the list at `key`; an absent key is an empty list.
    Append {
        /// The key.
        key: String,
        /// The element.
        value: Value,
    },
    /// Several micro-operations, all or none.
    Txn {
        /// The micro-operations, in order.
        ops: Vec<TxnOp>,
    },
    /// An operation on the object of an op set, such as a counter or a queue.
    Call(Call),
}

/// An operation that only reads, and so need not go through the log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Query {
    /// The value of one key.
    Get {
        /// The key.
        key: String,
    },
    /// The keys that start with a prefix.
    Keys {
        /// The prefix.
        prefix: String,
    },
    /// A transaction of reads.
    Txn {
        /// The micro-operations, in order. All of them are [`TxnFn::Read`].
        ops: Vec<TxnOp>,
    },
    /// A read-only operation on the object of an op set.
    Call(Call),
}

/// The state machine's answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reply {
    /// Success, with no result value.
    Done,
    /// The length of the list after an append.
    Length(usize),
    /// The value of a key; `None` when it is absent.
    Value(Option<Value>),
    /// The micro-operations with their reads filled in.
    Txn(Vec<TxnOp>),
    /// A compare-and-set found this value instead of the expected one. Nothing was changed.
    Mismatch(Value),
    /// An append failed because the value under this key is not a list. Nothing was changed.
    NotAList(String),
    /// The request is older than what its session remembers; whether it took effect is not known.
    Expired,
    /// The current state does not allow the operation. Nothing was changed.
    Refused(String),
    /// There is no such operation. Nothing was changed.
    Unknown(String),
}

impl From<Outcome> for Reply {
    fn from(outcome: Outcome) -> Reply {
        match outcome {
            Ok(value) => Reply::Value(Some(value)),
            Err(Refusal::State(why)) => Reply::Refused(why),
            Err(Refusal::Unknown(why)) => Reply::Unknown(why),
        }
    }
}

/// The keys and their values.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Store {
    keys: BTreeMap<String, Value>,
    /// One object for each op set that has been used.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    objects: BTreeMap<String, Object>,
}

impl Store {
    /// A store with these keys. A key whose value is `null` is treated as absent.
    pub(crate) fn of(mut keys: BTreeMap<String, Value>) -> Store {
        keys.retain(|_, value| !value.is_null());
        Store { keys, objects: BTreeMap::new() }
    }

    /// The keys and their values.
    pub(crate) fn into_keys(self) -> BTreeMap<String, Value> {
        self.keys
    }

    /// Runs `command` and returns its answer.
    pub fn apply(&mut self, command: &Command) -> Reply {
        match command {
            Command::Put { key, value } => {
                self.keys.insert(key.clone(), value.clone());
                Reply::Done
            }
            Command::Cas { key, old, new } => {
                let current = self.keys.get(key).unwrap_or(&Value::Null);
                if current != old {
                    return Reply::Mismatch(current.clone());
                }
                self.keys.insert(key.clone(), new.clone());
                Reply::Done
            }
            Command::Delete { key } => {
                self.keys.remove(key);
                Reply::Done
            }
            Command::Append { key, value } => match self.append(key, value) {
                Some(length) => Reply::Length(length),
                None => Reply::NotAList(key.clone()),
            },
            Command::Txn { ops } => self.txn(ops),
            Command::Call(call) => match (self.objects.get_mut(&call.op_set), Object::new(&call.op_set)) {
                (Some(object), _) => object.change(call).into(),
                (None, Some(mut object)) => {
                    let outcome = object.change(call);
                    self.objects.insert(call.op_set.clone(), object);
                    outcome.into()
                }
                (None, None) => Err(call.unknown()).into(),
            },
        }
    }

    /// Turns a compare-and-set that would succeed in the present state into a plain write. Only a broken leader does
    /// so.
    pub(crate) fn judge(&self, command: Command) -> Command {
        match command {
            Command::Cas { key, old, new } if *self.keys.get(&key).unwrap_or(&Value::Null) == old => {
                Command::Put { key, value: new }
            }
            other => other,
        }
    }

    /// Merges the keys of `newer` into the current ones. Only the planted snapshot bug uses this.
    pub(crate) fn overlay(&mut self, newer: Store) {
        self.keys.extend(newer.keys);
        self.objects.extend(newer.objects);
    }

    /// Answers `query` from the present state.
    pub fn query(&self, query: &Query) -> Reply {
        match query {
            Query::Get { key } => Reply::Value(self.keys.get(key).cloned()),
            Query::Keys { prefix } => {
                let names = self.keys.keys().filter(|key| key.starts_with(prefix));
                Reply::Value(Some(names.cloned().collect()))
            }
            Query::Txn { ops } => Reply::Txn(ops.iter().map(|op| self.read(op)).collect()),
            Query::Call(call) => match (self.objects.get(&call.op_set), Object::new(&call.op_set)) {
                (Some(object), _) => object.read(call).into(),
                (None, Some(object)) => object.read(call).into(),
                (None, None) => Err(call.unknown()).into(),
            },
        }
    }

    fn read(&self, TxnOp(f, key, _): &TxnOp) -> TxnOp {
        TxnOp(*f, key.clone(), self.keys.get(key).cloned().unwrap_or(Value::Null))
    }

    /// Appends to the list at `key` and returns its new length. Returns `None`, and changes nothing, for a non-list.
    fn append(&mut self, key: &str, value: &Value) -> Option<usize> {
        let slot = self.keys.entry(key.to_owned()).or_insert(Value::Null);
        if slot.is_null() {
            *slot = Value::Array(Vec::new());
        }
        let list = slot.as_array_mut()?;
        list.push(value.clone());
        Some(list.len())
    }

    fn txn(&mut self, ops: &[TxnOp]) -> Reply {
        let before: BTreeMap<&String, Option<Value>> = ops
            .iter()
            .filter(|op| op.0 != TxnFn::Read)
            .map(|op| (&op.1, self.keys.get(&op.1).cloned()))
            .collect();
        let mut done = Vec::with_capacity(ops.len());
        for op @ TxnOp(f, key, value) in ops {
            match f {
                TxnFn::Read => done.push(self.read(op)),
                TxnFn::Write => {
                    self.keys.insert(key.clone(), value.clone());
                    done.push(op.clone());
                }
                TxnFn::Append if self.append(key, value).is_some() => done.push(op.clone()),
                TxnFn::Append => {
                    self.restore(before);
                    return Reply::NotAList(key.clone());
                }
            }
        }
        Reply::Txn(done)
    }

    fn restore(&mut self, before: BTreeMap<&String, Option<Value>>) {
        for (key, value) in before {
            match value {
                Some(value) => self.keys.insert(key.clone(), value),
                None => self.keys.remove(key),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn put(key: &str, value: Value) -> Command {
        Command::Put { key: key.into(), value }
    }

    fn get(store: &Store, key: &str) -> Reply {
        store.query(&Query::Get { key: key.into() })
    }

    #[test]
    fn cas_treats_an_absent_key_as_null() {
        let mut store = Store::default();
        let cas = |old: Value, new: Value| Command::Cas { key: "x".into(), old, new };
        assert_eq!(store.apply(&cas(json!(1), json!(2))), Reply::Mismatch(Value::Null));
        assert_eq!(get(&store, "x"), Reply::Value(None));
        assert_eq!(store.apply(&cas(Value::Null, json!(2))), Reply::Done);
        assert_eq!(get(&store, "x"), Reply::Value(Some(json!(2))));
        let below = |prefix: &str| store.query(&Query::Keys { prefix: prefix.into() });
        assert_eq!(
            (below("x"), below("y")),
            (Reply::Value(Some(json!(["x"]))), Reply::Value(Some(json!([]))))
        );
    }

    #[test]
    fn append_makes_a_list_and_refuses_a_scalar() {
        let mut store = Store::default();
        let append = |value: i32| Command::Append { key: "x".into(), value: json!(value) };
        assert_eq!(store.apply(&append(1)), Reply::Length(1));
        assert_eq!(store.apply(&append(2)), Reply::Length(2));
        assert_eq!(get(&store, "x"), Reply::Value(Some(json!([1, 2]))));
        store.apply(&put("x", json!("scalar")));
        assert_eq!(store.apply(&append(3)), Reply::NotAList("x".into()));
        assert_eq!(get(&store, "x"), Reply::Value(Some(json!("scalar"))));
    }

    #[test]
    fn a_transaction_reads_its_own_writes_and_undoes_itself_when_it_fails() {
        let mut store = Store::default();
        let ops = |json: Value| -> Vec<TxnOp> { serde_json::from_value(json).unwrap() };
        let reply = store
            .apply(&Command::Txn { ops: ops(json!([["append", "x", 1], ["r", "x", null], ["w", "y", 2]])) });
        assert_eq!(reply, Reply::Txn(ops(json!([["append", "x", 1], ["r", "x", [1]], ["w", "y", 2]]))));

        let failing = ops(json!([["append", "x", 2], ["w", "z", 3], ["append", "y", 1]]));
        assert_eq!(store.apply(&Command::Txn { ops: failing }), Reply::NotAList("y".into()));
        assert_eq!(get(&store, "x"), Reply::Value(Some(json!([1]))));
        assert_eq!(get(&store, "z"), Reply::Value(None));
    }
}
