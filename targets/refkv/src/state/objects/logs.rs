//! Logs that are only appended to, and how far each session has read: messages as in Kafka, and the changes of a
//! watched value.

use super::{Call, Outcome};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Entries of a log that one operation returns at most.
const BATCH_MAX: usize = 500;

/// The log of the watched value.
const WATCHED: &str = "";

/// Logs by key, and their readers by session.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Logs {
    logs: BTreeMap<String, Vec<Value>>,
    readers: BTreeMap<String, Reader>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Reader {
    /// The keys that it polls.
    assigned: BTreeSet<String>,
    /// By key, the offset that comes next.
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

    /// One send or poll, completed.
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

    /// The entries that come next for the session of a call, with their offsets.
    fn read(&mut self, call: &Call, key: &str) -> impl Iterator<Item = (usize, &Value)> {
        let reader = self.readers.entry(call.session.clone()).or_default();
        let next = reader.next.entry(key.to_owned()).or_default();
        let log = self.logs.get(key).map_or(&[][..], Vec::as_slice);
        let begin = std::mem::replace(next, log.len().min(*next + BATCH_MAX));
        log[..*next].iter().enumerate().skip(begin)
    }
}

/// A key of JSON is text.
fn name(key: &Value) -> String {
    key.as_str().map_or_else(|| key.to_string(), str::to_owned)
}

/// `["send", key, message]` or `["poll"]`.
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
