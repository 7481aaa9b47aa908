//! Exports histories for elle-cli, which has one model per kind of workload and accepts no other operations.

use std::collections::HashSet;

use serde_json::json;
use squall_history::{History, Op, Type, Value, write_edn};

use super::registers::{numbered, without_deletes};
use super::{functions, keys};
use crate::stats::operations::client_operations;

/// A history as elle-cli reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Elle {
    /// The text of an `.edn` file.
    pub edn: Vec<u8>,
    /// The elle-cli model to check the history with: `elle-cli --model list-append history.edn`.
    pub model: &'static str,
}

/// Writes the operations of clients as elle-cli reads them. Reads, writes and compare-and-sets of several keys become
/// transactions.
///
/// # Errors
/// Returns a message for the user if elle-cli has no model for these operations.
pub fn elle(history: &History) -> Result<Elle, String> {
    let functions = functions(history);
    let only = |known: &[&str]| functions.iter().all(|f| known.contains(f));
    let keyed = history.is_keyed();
    let (model, history) = match functions.as_slice() {
        [] => return Err("no client operations: there is nothing to export".to_owned()),
        ["txn"] if has_micro_op(history, "append") => ("list-append", clients(history)),
        ["txn"] => ("rw-register", clients(history)),
        _ if only(&["read", "write", "cas"]) && keyed => ("rw-register", transactions(history)?),
        // Number the values, because Knossos treats a read of null as a read whose result is unknown.
        _ if only(&["read", "write", "cas", "delete"]) && !keyed => {
            ("cas-register", numbered(&without_deletes(history)))
        }
        _ if only(&["acquire", "release"]) && !keyed => ("mutex", clients(history)),
        _ if only(&["read", "transfer"]) => ("bank", clients(history)),
        _ if only(&["add", "read"]) && !keyed => {
            let sets =
                client_operations(history).any(|span| span.begun.f() == "read" && span.value().is_array());
            // Jepsen's checker asserts that a counter only grows. It drops failed operations first.
            let subtracts = client_operations(history).any(|span| {
                span.begun.f() == "add"
                    && span.outcome() != Type::Fail
                    && span.begun.value().as_f64().is_some_and(|amount| amount < 0.0)
            });
            if subtracts && !sets {
                return Err(
                    "this counter has negative additions, and elle-cli judges only counters that grow: \
                            `squall check` judges it, and --to edn exports it as it is"
                        .to_owned(),
                );
            }
            (if sets { "set-full" } else { "counter" }, clients(history))
        }
        _ => {
            let hint = if keyed { "; --key exports the operations on one key" } else { "" };
            return Err(format!(
                "elle-cli has no model for {}: it supports transactions over lists and registers, registers, sets, \
                 counters, locks and banks{hint}",
                functions.join(", ")
            ));
        }
    };
    let mut edn = Vec::new();
    write_edn(&history, &mut edn).map_err(|error| error.to_string())?;
    Ok(Elle { edn, model })
}

/// The history without nemesis operations, which no model accepts.
fn clients(history: &History) -> History {
    history.iter().filter(|event| event.is_client()).map(|event| event.to_op()).collect()
}

fn has_micro_op(history: &History, f: &str) -> bool {
    let holds = |value: Value| value.as_array().is_some_and(|ops| ops.iter().any(|op| op[0] == f));
    client_operations(history).any(|span| holds(span.begun.value()))
}

/// Converts keyed operations to transactions of one or two steps. Elle needs the writes to a key to be unique.
fn transactions(history: &History) -> Result<History, String> {
    let mut written = HashSet::new();
    for span in client_operations(history).filter(|span| span.begun.f() != "read") {
        let value = span.begun.value();
        let new = if span.begun.f() == "cas" { &value[1][1] } else { &value[1] };
        if !written.insert(format!("{} {new}", value[0])) {
            let key = keys(history).first().map(Value::to_string).unwrap_or_default();
            return Err(format!(
                "{new} is written to key {} more than once, and Elle needs unique values per key: --key {key} \
                 exports one key, as a cas-register",
                value[0]
            ));
        }
    }
    let steps = |f: &str, kind: Type, value: Value| match f {
        _ if value.is_null() => value,
        "write" => json!([["w", value[0], value[1]]]),
        "cas" => {
            let seen = if kind == Type::Ok { value[1][0].clone() } else { Value::Null };
            json!([["r", value[0], seen], ["w", value[0], value[1][1]]])
        }
        _ if value.as_array().is_none_or(|pair| pair.len() != 2) => json!([["r", value, null]]),
        _ => json!([["r", value[0], value[1]]]),
    };
    let events = history.iter().filter(|event| event.is_client());
    Ok(events
        .map(|event| Op {
            f: "txn".into(),
            value: steps(event.f(), event.kind(), event.value()),
            ..event.to_op()
        })
        .collect())
}
