//! Rewrites register histories for tools that support fewer operations, or only numeric values.

use std::collections::HashMap;

use squall_history::{History, Op, Process, Type, Value};

use crate::stats::operations::client_operations;

/// The same history with a write of null for each delete.
pub(super) fn without_deletes(history: &History) -> History {
    let mut same = History::new();
    same.set_real_time(history.has_real_time());
    same.set_keyed(history.is_keyed());
    if let Some(initial) = history.initial() {
        same.set_initial(initial.clone());
    }
    for event in history.iter() {
        let is_delete = event.is_client() && event.f() == "delete";
        same.push(&if is_delete { Op { f: "write".into(), ..event.to_op() } } else { event.to_op() });
    }
    same
}

/// The register values that an event mentions. A read mentions a value only in its `ok` event.
fn values(f: &str, kind: Type, value: Value) -> Vec<Value> {
    match (f, value) {
        ("read", _) if kind != Type::Ok => Vec::new(),
        ("cas", Value::Array(change)) => change,
        (_, value) => vec![value],
    }
}

/// Whether all values of one register are non-negative integers, apart from reads of null before the first write.
pub(super) fn is_numeric(history: &History) -> bool {
    let fits = |event: squall_history::OpRef<'_>| {
        let is_read = event.f() == "read";
        let named = values(event.f(), event.kind(), event.value());
        named.iter().all(|value| value.is_u64() || is_read && value.is_null())
    };
    history.initial().is_none() && history.iter().filter(|event| event.is_client()).all(fits)
}

/// Replaces each distinct value in a register's history with a number. The initial value becomes 0, and an extra client
/// writes it first.
pub(super) fn numbered(history: &History) -> History {
    let initial = history.initial().cloned().unwrap_or_default();
    let mut numbers = HashMap::from([(initial.to_string(), 0)]);
    let mut number = |value: &Value| {
        let next = numbers.len();
        Value::from(*numbers.entry(value.to_string()).or_insert(next))
    };
    let clients = client_operations(history).filter_map(|span| match span.begun.process() {
        Process::Client(id) => Some(id),
        Process::Nemesis => None,
    });
    let first = clients.max().map_or(0, |last| last.saturating_add(1));
    let begin = |kind| Op::new("write").process(Process::Client(first)).kind(kind).value(0);
    let mut same: History = [begin(Type::Invoke), begin(Type::Ok)].into_iter().collect();
    same.set_keyed(false);
    for event in history.iter().filter(|event| event.is_client()) {
        let value = match (event.f(), event.value()) {
            ("read", _) if event.kind() != Type::Ok => Value::Null,
            ("cas", Value::Array(change)) => change.iter().map(&mut number).collect(),
            (_, value) => number(&value),
        };
        same.push(&Op { value, ..event.to_op() });
    }
    same
}
