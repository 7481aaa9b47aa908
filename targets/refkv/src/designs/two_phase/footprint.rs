//! The keys that an operation needs, and its result on their values.

use super::Values;
use crate::state::objects::{ACCOUNTS, BALANCE, Call, Object, Transfer};
use crate::state::store::{Command, Query, Reply, Store, TxnFn};
use serde_json::{Value, json};

/// An operation of a client.
#[derive(Debug, Clone)]
pub(crate) enum Operation {
    Write(Command),
    Read(Query),
}

impl Operation {
    /// The keys that the operation reads or writes; `None` if this design does not support it.
    pub(super) fn keys(&self) -> Option<Vec<String>> {
        let mut keys = match self {
            Operation::Write(
                Command::Put { key, .. }
                | Command::Cas { key, .. }
                | Command::Delete { key }
                | Command::Append { key, .. },
            )
            | Operation::Read(Query::Get { key }) => vec![key.clone()],
            Operation::Write(Command::Txn { ops }) | Operation::Read(Query::Txn { ops }) => {
                ops.iter().map(|op| op.1.clone()).collect()
            }
            // The matching keys could be on any shard.
            Operation::Read(Query::Keys { .. }) => return None,
            Operation::Write(Command::Call(call)) | Operation::Read(Query::Call(call)) => accounts(call)?,
        };
        keys.sort();
        keys.dedup();
        Some(keys)
    }

    /// Whether the operation is a read-write transaction that writes none of these keys.
    pub(super) fn writes_elsewhere(&self, keys: &[String]) -> bool {
        let Operation::Write(Command::Txn { ops }) = self else { return false };
        ops.iter().all(|op| op.0 == TxnFn::Read || !keys.contains(&op.1))
    }

    /// Executes the operation on the values of its keys, and updates them in place.
    pub(super) fn run(&self, values: &mut Values) -> Reply {
        match self {
            Operation::Write(Command::Call(call)) | Operation::Read(Query::Call(call)) => {
                run_bank(call, values)
            }
            Operation::Read(query) => Store::of(values.clone()).query(query),
            Operation::Write(command) => {
                let mut store = Store::of(values.clone());
                let reply = store.apply(command);
                let mut after = store.into_keys();
                for (key, value) in values.iter_mut() {
                    *value = after.remove(key).unwrap_or(Value::Null);
                }
                reply
            }
        }
    }
}

/// The keys of the accounts that a bank call uses. Each account is a separate key, possibly on a different shard.
fn accounts(call: &Call) -> Option<Vec<String>> {
    let name = |account: usize| format!("bank/{account}");
    match (call.op_set.as_str(), call.f.as_str()) {
        ("bank", "read") => Some((0..ACCOUNTS).map(name).collect()),
        ("bank", _) => Transfer::of(call).ok().map(|transfer| vec![name(transfer.from), name(transfer.to)]),
        _ => None,
    }
}

/// Assembles a bank from the account keys, runs the call on it, and writes the balances back.
fn run_bank(call: &Call, values: &mut Values) -> Reply {
    let balance = |account| values.get(&format!("bank/{account}")).and_then(Value::as_i64).unwrap_or(BALANCE);
    let mut bank = Object::Bank((0..ACCOUNTS).map(balance).collect());
    let outcome = bank.change(call);
    if let (Object::Bank(balances), true) = (bank, outcome.is_ok()) {
        for (account, balance) in balances.into_iter().enumerate() {
            values.entry(format!("bank/{account}")).and_modify(|value| *value = json!(balance));
        }
    }
    outcome.into()
}
