//! Append-only logs with a read position per session. They serve both Kafka-style messages and the changes of a watched
//! value.

use super::{Call, Outcome};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of log entries that one operation returns.
const BATCH_MAX: usize = 500;

/// The key of the log that holds the watched value's changes.
const WATCHED: &str = "";

/// Logs by key, and their readers by session.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Logs {
    logs: BTreeMap<String, Vec<Value>>,
    readers: BTreeMap<String, Reader>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Reader {
    /// The keys that the session polls.
    assigned: BTreeSet<String>,
    /// The next offset to read, by key.
    next: BTreeMap<String, usize>,
}

impl Logs {
    pub(super) fn change(&mut self, call: &Call) -> Outcome {
        match call.f.as_str() {
            "write" => {
                self.logs.entry(WATCHED.into()).or_default().push(call.value.clone());
                Ok(call.value.clone())
            }
            // Revisions count from 1.
            "watch" => {
                Ok(self.read(call, WATCHED).map(|(offset, value)| json!([offset + 1, value])).collect())
            }
            "assign" => {
                let keys = call.value.as_array().ok_or_else(|| call.misfit("a list of keys"))?;
                let assigned = keys.iter().map(name).collect();
                self.readers.entry(call.session.clone()).or_default().assigned = assigned;
                Ok(call.value.clone())
            }
            "send" | "poll" => {
                let misfit = || call.misfit("a list of [\"send\", key, message] or [\"poll\"]");
                let parts: Option<Vec<&[Value]>> =
                    call.value.as_array().ok_or_else(misfit)?.iter().map(parts).collect();
                Ok(parts.ok_or_else(misfit)?.into_iter().map(|part| self.part(call, part)).collect())
            }
            _ => Err(call.unknown()),
        }
    }

    /// Executes one send or poll, and returns its completion.
    fn part(&mut self, call: &Call, part: &[Value]) -> Value {
        let [f, key, message] = part else {
            let assigned = self.readers.get(&call.session).map(|reader| reader.assigned.clone());
            let mut polled = Map::new();
            for key in assigned.into_iter().flatten() {
                let messages: Vec<Value> =
                    self.read(call, &key).map(|(offset, message)| json!([offset, message])).collect();
                if !messages.is_empty() {
                    polled.insert(key, messages.into());
                }
            }
            return json!(["poll", polled]);
        };
        let log = self.logs.entry(name(key)).or_default();
        log.push(message.clone());
        json!([f, key, [log.len() - 1, message]])
    }

    /// Returns the next entries for the call's session, with their offsets, and advances the session's position.
    fn read(&mut self, call: &Call, key: &str) -> impl Iterator<Item = (usize, &Value)> {
        let reader = self.readers.entry(call.session.clone()).or_default();
        let next = reader.next.entry(key.to_owned()).or_default();
        let log = self.logs.get(key).map_or(&[][..], Vec::as_slice);
        let begin = std::mem::replace(next, log.len().min(*next + BATCH_MAX));
        log[..*next].iter().enumerate().skip(begin)
    }
}

/// Converts a key to a string, since the keys of a JSON object must be strings.
fn name(key: &Value) -> String {
    key.as_str().map_or_else(|| key.to_string(), str::to_owned)
}

/// The fields of a micro-operation, if `value` has the form `["send", key, message]` or `["poll"]`.
fn parts(value: &Value) -> Option<&[Value]> {
    let parts = value.as_array()?.as_slice();
    let fits = match parts {
        [f, _, _] => f == "send",
        [f] => f == "poll",
        _ => false,
    };
    fits.then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::super::tests::call;
    use super::*;

    #[test]
    fn each_session_reads_on_from_where_it_was() {
        let mut logs = Logs::default();
        let mut run = |session: &str, f, value| {
            logs.change(&Call { session: session.into(), ..call("log", f, value) }).unwrap()
        };
        assert_eq!(run("a", "send", json!([["send", 3, "x"]])), json!([["send", 3, [0, "x"]]]));
        assert_eq!(run("a", "poll", json!([["poll"]])), json!([["poll", {}]]), "it polls no key yet");
        run("a", "assign", json!([3, 4]));
        assert_eq!(run("a", "poll", json!([["poll"]])), json!([["poll", {"3": [[0, "x"]]}]]));
        run("b", "send", json!([["send", 3, "y"]]));
        assert_eq!(run("a", "poll", json!([["poll"]])), json!([["poll", {"3": [[1, "y"]]}]]));
        run("b", "assign", json!([3]));
        assert_eq!(run("b", "poll", json!([["poll"]])), json!([["poll", {"3": [[0, "x"], [1, "y"]]}]]));
    }

    #[test]
    fn a_watcher_sees_each_change_once() {
        let mut logs = Logs::default();
        let mut run = |f, value| logs.change(&call("watch", f, value)).unwrap();
        run("write", json!(7));
        run("write", json!(8));
        assert_eq!(run("watch", Value::Null), json!([[1, 7], [2, 8]]));
        assert_eq!(run("watch", Value::Null), json!([]));
    }
}
