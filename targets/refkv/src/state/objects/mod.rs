//! The objects behind `POST /v1/op`: a small sequential data type for each op set that the key-value routes do not
//! cover.
//!
//! A design that applies commands in one total order (Raft, a primary) supports all of them through this module. To add
//! an op set, add a variant of [`Object`], a row in [`OP_SETS`], and its operations in [`Object::change`] and
//! [`Object::read`].

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};

mod deliveries;
mod lock;
mod logs;

pub use deliveries::Deliveries;
pub use lock::Lock;
pub use logs::Logs;

/// An operation in the form that it has in a history.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Call {
    /// The op set that the operation belongs to.
    pub op_set: String,
    /// The function name.
    pub f: String,
    /// The argument.
    pub value: Value,
    /// The session of the client, from its idempotency key; may be empty.
    #[serde(default)]
    pub session: String,
    /// The wall clock, in milliseconds, of the node that took the request. It is part of the operation, so that every
    /// replica sees the same time.
    #[serde(default)]
    pub at_ms: u64,
}

/// The reason why an operation had no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The current state does not allow the operation: an overdraft, or a lock that is held.
    State(String),
    /// There is no such operation, or its argument has the wrong type.
    Unknown(String),
}

/// The result of an operation: the value of its completion.
pub type Outcome = Result<Value, Refusal>;

/// An op set: its name, the operations that only read, and those that change something.
pub struct OpSet {
    /// The name by which workloads and targets refer to the op set.
    pub name: &'static str,
    /// Operations that change nothing.
    pub reads: &'static [&'static str],
    /// Operations that may change the object.
    pub writes: &'static [&'static str],
    /// Creates the object in its initial state.
    new: fn() -> Object,
}

const fn op_set(
    name: &'static str,
    reads: &'static [&'static str],
    writes: &'static [&'static str],
    new: fn() -> Object,
) -> OpSet {
    OpSet { name, reads, writes, new }
}

/// The op sets that [`Object`] serves.
pub static OP_SETS: &[OpSet] = &[
    op_set("counter", &["read"], &["add"], || Object::Counter(0)),
    op_set("counter-negative", &["read"], &["add"], || Object::Counter(0)),
    op_set("monotonic", &["read"], &["inc"], || Object::Counter(0)),
    op_set("unique-ids", &[], &["generate"], || Object::Counter(0)),
    op_set("queue", &[], &["enqueue", "dequeue", "ack", "purge"], || {
        Object::Deliveries(Deliveries::default())
    }),
    op_set("queue-fifo", &[], &["enqueue", "dequeue"], || Object::Queue(VecDeque::new())),
    op_set("set-remove", &["read"], &["add", "remove"], || Object::Set(BTreeMap::new())),
    op_set("jobs", &["read"], &["submit"], || Object::Set(BTreeMap::new())),
    op_set("bank", &["read"], &["transfer"], || Object::Bank(vec![BALANCE; ACCOUNTS])),
    op_set("lock", &[], &["acquire", "release", "write"], || Object::Lock(Lock::default())),
    op_set("log", &[], &["send", "assign", "poll"], || Object::Logs(Logs::default())),
    // The object is only a placeholder: the cache designs compute this value themselves.
    op_set("cached", &["read"], &[], || Object::Logs(Logs::default())),
    op_set("watch", &[], &["write", "watch"], || Object::Logs(Logs::default())),
];

/// The state of one object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Object {
    /// A sum.
    Counter(i64),
    /// Elements, the oldest first.
    Queue(VecDeque<Value>),
    /// A queue that delivers each element at least once.
    Deliveries(Deliveries),
    /// Distinct elements, keyed by their JSON text.
    Set(BTreeMap<String, Value>),
    /// The balance of each account.
    Bank(Vec<i64>),
    /// A lock with fencing tokens.
    Lock(Lock),
    /// Logs and their readers.
    Logs(Logs),
}

impl Object {
    /// The object of an op set in its initial state; `None` for an unknown op set.
    pub fn new(op_set: &str) -> Option<Object> {
        OP_SETS.iter().find(|known| known.name == op_set).map(|known| (known.new)())
    }

    /// Runs an operation that may change the object. If it is refused, nothing has changed.
    pub fn change(&mut self, call: &Call) -> Outcome {
        match (self, call.f.as_str()) {
            (Object::Counter(sum), f @ ("add" | "inc" | "generate")) => {
                let by = if f == "add" { call.value.as_i64() } else { Some(1) };
                let by = by.ok_or_else(|| call.misfit("a number"))?;
                *sum =
                    sum.checked_add(by).ok_or_else(|| Refusal::State("the counter would overflow".into()))?;
                Ok(if f == "add" { call.value.clone() } else { json!(sum) })
            }
            (Object::Queue(elements), "enqueue") => {
                elements.push_back(call.value.clone());
                Ok(call.value.clone())
            }
            (Object::Queue(elements), "dequeue") => Ok(elements.pop_front().unwrap_or(Value::Null)),
            (Object::Deliveries(queue), _) => queue.change(call),
            (Object::Set(elements), "add" | "submit") => {
                elements.insert(call.value.to_string(), call.value.clone());
                Ok(call.value.clone())
            }
            (Object::Set(elements), "remove") => {
                elements.remove(&call.value.to_string());
                Ok(call.value.clone())
            }
            (Object::Bank(balances), "transfer") => transfer(balances, call),
            (Object::Lock(lock), _) => lock.change(call),
            (Object::Logs(logs), _) => logs.change(call),
            (object, _) => object.read(call),
        }
    }

    /// Runs an operation that changes nothing.
    pub fn read(&self, call: &Call) -> Outcome {
        match (self, call.f.as_str()) {
            (Object::Counter(sum), "read") => Ok(json!(sum)),
            (Object::Set(elements), "read") => Ok(elements.values().cloned().collect()),
            (Object::Bank(balances), "read") => {
                let named = balances.iter().enumerate().map(|(account, of)| (account.to_string(), json!(of)));
                Ok(Value::Object(named.collect()))
            }
            _ => Err(call.unknown()),
        }
    }
}

/// The number of accounts in the op set `bank`, and the initial balance of each.
pub(crate) const ACCOUNTS: usize = 8;
pub(crate) const BALANCE: i64 = 10;

/// Money that goes from one account to another.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) amount: i64,
}

impl Transfer {
    pub(crate) fn of(call: &Call) -> Result<Transfer, Refusal> {
        if call.f != "transfer" {
            return Err(call.unknown());
        }
        let transfer = Transfer::deserialize(&call.value).ok();
        let transfer = transfer.filter(|it| it.from.max(it.to) < ACCOUNTS && it.amount > 0);
        transfer.ok_or_else(|| call.misfit("accounts from 0 to 7 and an amount above 0"))
    }
}

fn transfer(balances: &mut [i64], call: &Call) -> Outcome {
    let Transfer { from, to, amount } = Transfer::of(call)?;
    if balances[from] < amount {
        return Err(Refusal::State(format!("account {from} has {}", balances[from])));
    }
    balances[from] -= amount;
    balances[to] += amount;
    Ok(call.value.clone())
}

impl Call {
    /// Whether the operation is read-only, and so need not go through a log.
    pub fn is_read(&self) -> bool {
        OP_SETS.iter().any(|known| known.name == self.op_set && known.reads.contains(&self.f.as_str()))
    }

    /// The first op set that has an operation of this name.
    pub fn op_set_of(f: &str) -> Option<&'static str> {
        OP_SETS
            .iter()
            .find(|known| known.reads.contains(&f) || known.writes.contains(&f))
            .map(|known| known.name)
    }

    /// The refusal of an operation that does not exist.
    pub fn unknown(&self) -> Refusal {
        Refusal::Unknown(format!("there is no operation {} in the op set {}", self.f, self.op_set))
    }

    fn misfit(&self, wanted: &str) -> Refusal {
        Refusal::Unknown(format!("{} takes {wanted}, not {}", self.f, self.value))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A call of session `a` at time 0.
    pub(super) fn call(op_set: &str, f: &str, value: Value) -> Call {
        Call { op_set: op_set.into(), f: f.into(), value, session: "a".into(), at_ms: 0 }
    }

    fn run(op_set: &str, steps: &[(&str, Value, Value)]) {
        let mut object = Object::new(op_set).unwrap();
        for (f, value, result) in steps {
            let call = call(op_set, f, value.clone());
            assert_eq!(object.change(&call).as_ref(), Ok(result), "{f} {value}");
            assert!(!call.is_read() || object.read(&call).as_ref() == Ok(result), "{f} {value}");
        }
    }

    #[test]
    fn objects_do_as_their_op_sets_say() {
        let null = || json!(null);
        run(
            "counter",
            &[("add", json!(2), json!(2)), ("add", json!(3), json!(3)), ("read", null(), json!(5))],
        );
        run("monotonic", &[("inc", null(), json!(1)), ("inc", null(), json!(2)), ("read", null(), json!(2))]);
        let (in_and_out, empty) =
            ([("enqueue", json!(1), json!(1)), ("enqueue", json!(2), json!(2))], null());
        let out = [("dequeue", null(), json!(1)), ("dequeue", null(), json!(2)), ("dequeue", null(), empty)];
        run("queue-fifo", &[in_and_out.to_vec(), out.to_vec()].concat());
        let set = [("add", json!("b"), json!("b")), ("add", json!("a"), json!("a"))];
        let less = [("remove", json!("b"), json!("b")), ("read", null(), json!(["a"]))];
        run("set-remove", &[set.to_vec(), less.to_vec()].concat());
        let transfer = json!({"from": 0, "to": 7, "amount": 4});
        let balances = json!({"0": 6, "1": 10, "2": 10, "3": 10, "4": 10, "5": 10, "6": 10, "7": 14});
        run("bank", &[("transfer", transfer.clone(), transfer), ("read", null(), balances)]);
    }

    #[test]
    fn an_account_is_not_overdrawn() {
        let mut bank = Object::new("bank").unwrap();
        let call = call("bank", "transfer", json!({"from": 0, "to": 1, "amount": 11}));
        assert_eq!(bank.change(&call), Err(Refusal::State("account 0 has 10".to_owned())));
        assert_eq!(Some(bank), Object::new("bank"));
    }
}
