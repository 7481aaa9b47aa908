//! Collections that hold elements before their first operation.

use std::collections::HashSet;

use serde_json::json;

use crate::history::Does;
use crate::{Anomaly, Budget, History, Op, Sentence, Type, Value, Verdict, sentence};

/// The estimated memory in bytes for the two events of one insertion, assuming short values.
const INSERT_BYTES: usize = 128;

/// Runs `judge`, which assumes that collections start empty. If the history has an initial value, `judge` gets a copy
/// that begins with an `insert` of each element into each collection. The verdict's indices refer to the original
/// history.
pub(crate) fn prefilled(
    name: &str,
    (insert, keyed): (&'static str, bool),
    history: &History,
    budget: &Budget,
    judge: impl FnOnce(&History) -> Verdict,
) -> Verdict {
    let history = history.canonical();
    let keys = match keyed && history.initial().is_some() {
        true => history.by_key().iter().map(|(key, _)| key.to_value()).collect(),
        false => vec![Value::Null],
    };
    let inserts = |key: &Value, elements: &[Value]| {
        let value = |element: &Value| if keyed { json!([key, element]) } else { element.clone() };
        elements.iter().map(|element| Op::new(insert).value(value(element))).collect()
    };
    after(name, history, budget, &keys, inserts, judge)
}

/// Like [`prefilled`], for transactions over lists. Weak models would let a read miss the initial appends, so reads are
/// first compared with the initial list.
pub(crate) fn prefilled_lists(
    name: &str,
    history: &History,
    budget: &Budget,
    judge: impl FnOnce(&History) -> Verdict,
) -> Verdict {
    let history = history.canonical();
    let (mut keys, mut seen) = (Vec::new(), HashSet::new());
    if let Some(initial @ Value::Array(first)) = history.initial() {
        for event in history.iter().filter(|event| event.is_client() && event.raw().is_transaction()) {
            for mop in event.value().as_array().into_iter().flatten() {
                let (key, list) = (&mop[1], &mop[2]);
                let is_read = event.kind() == Type::Ok
                    && mop[0].as_str().and_then(|f| Does::of(f.as_bytes())) == Some(Does::Read);
                if is_read && !list.as_array().map_or(&[][..], Vec::as_slice).starts_with(first) {
                    let sentence = sentence!(
                        "{} read {list} of {}, which began as {initial}",
                        event.actor(),
                        Sentence::key(key)
                    );
                    return Verdict::of(
                        name,
                        vec![Anomaly::new("incompatible-order", sentence, [event.index()])],
                    );
                }
                keys.extend(seen.insert(key.to_string()).then(|| key.clone()));
            }
        }
    }
    let appends = |key: &Value, elements: &[Value]| {
        vec![
            Op::new("txn")
                .value(elements.iter().map(|element| json!(["append", key, element])).collect::<Value>()),
        ]
    };
    after(name, history, budget, &keys, appends, judge)
}

/// Judges a copy that begins with the operations which insert the initial elements.
fn after(
    name: &str,
    history: &History,
    budget: &Budget,
    keys: &[Value],
    inserts: impl Fn(&Value, &[Value]) -> Vec<Op>,
    judge: impl FnOnce(&History) -> Verdict,
) -> Verdict {
    let elements = match history.initial() {
        None => return judge(history),
        Some(Value::Array(elements)) => elements,
        Some(other) => {
            return Verdict::unknown(
                name,
                format!("the initial value of a collection is a list, not {other}"),
            );
        }
    };
    let _copy = match budget.lease(history.memory_bytes() + keys.len() * elements.len() * INSERT_BYTES) {
        Ok(lease) => lease,
        Err(spent) => return Verdict::unknown(name, spent.to_string()),
    };
    let inserts = keys.iter().flat_map(|key| inserts(key, elements));
    let filled = history.after(inserts.flat_map(|op| [op.clone(), op.kind(Type::Ok)]));
    judge(&filled).renumbered(|at| at.checked_sub(filled.len() - history.len()))
}
