//! The services that Maelstrom offers to nodes: three key-value stores and a timestamp oracle. They run in the
//! controller, where no fault affects them.

use std::collections::{HashMap, VecDeque};

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

/// The number of recent states from which `seq-kv` may answer.
const PAST: u64 = 32;

/// The number of independent replicas of `lww-kv`.
const REPLICAS: usize = 5;

/// The state of all the services that `SERVICES` names.
pub(super) struct Services {
    linearizable: HashMap<String, Value>,
    sequential: Sequential,
    replicas: Vec<Replica>,
    timestamp: u64,
    rng: SmallRng,
}

/// Error codes of Maelstrom's protocol.
const NOT_SUPPORTED: u64 = 10;
const MALFORMED: u64 = 12;
const NO_KEY: u64 = 20;
const MISMATCH: u64 = 22;

fn error(code: u64, text: impl Into<String>) -> Value {
    json!({ "type": "error", "code": code, "text": text.into() })
}

/// Applies a request to a key's current value. Returns the response, and the new value if there is one.
fn apply(body: &Value, current: Option<&Value>) -> (Value, Option<Value>) {
    let no_key = || error(NO_KEY, "the key does not exist");
    match (body["type"].as_str().unwrap_or_default(), current) {
        ("read", Some(value)) => (json!({ "type": "read_ok", "value": value }), None),
        ("read", None) => (no_key(), None),
        ("write", _) => (json!({ "type": "write_ok" }), Some(body["value"].clone())),
        ("cas", Some(value)) if *value != body["from"] => {
            (error(MISMATCH, format!("the value is {value}, not {}", body["from"])), None)
        }
        ("cas", None) if body["create_if_not_exists"] != true => (no_key(), None),
        ("cas", _) => (json!({ "type": "cas_ok" }), Some(body["to"].clone())),
        (kind, _) => (error(NOT_SUPPORTED, format!("this service does not support {kind:?}")), None),
    }
}

impl Services {
    pub(super) fn new(seed: u64) -> Services {
        Services {
            linearizable: HashMap::new(),
            sequential: Sequential::default(),
            replicas: (0..REPLICAS).map(|number| Replica { number, ..Replica::default() }).collect(),
            timestamp: 0,
            rng: SmallRng::seed_from_u64(seed),
        }
    }

    /// The answer of a service to this node.
    pub(super) fn answer(&mut self, service: &str, node: &str, body: &Value) -> Value {
        if service == "lin-tso" {
            if body["type"] != "ts" {
                return error(NOT_SUPPORTED, format!("lin-tso answers ts, not {}", body["type"]));
            }
            self.timestamp += 1;
            return json!({ "type": "ts_ok", "ts": self.timestamp - 1 });
        }
        let Some(key) = body.get("key").map(Value::to_string) else {
            return error(MALFORMED, format!("a request to {service} must have a key"));
        };
        match service {
            "lin-kv" => {
                let (answer, new) = apply(body, self.linearizable.get(&key));
                self.linearizable.extend(new.map(|value| (key, value)));
                answer
            }
            "seq-kv" => self.sequential.answer(node, key, body, &mut self.rng),
            _ => {
                // Merge one random replica into another, then answer from a random replica.
                let [from, to, at] = [(); 3].map(|()| self.rng.random_range(0..REPLICAS));
                let other = self.replicas[from].clone();
                self.replicas[to].merge(other);
                self.replicas[at].answer(key, body)
            }
        }
    }
}

/// A sequentially consistent store: all nodes see the same order of changes, but possibly late. A request that changes
/// nothing may be answered from a past state, but never from one older than the node has already seen.
#[derive(Default)]
struct Sequential {
    /// The values of each key, with the number of the change that wrote each.
    values: HashMap<String, VecDeque<(u64, Value)>>,
    changes: u64,
    /// How many changes each node has seen.
    seen: HashMap<String, u64>,
}

impl Sequential {
    fn answer(&mut self, node: &str, key: String, body: &Value, rng: &mut SmallRng) -> Value {
        let seen = self.seen.entry(node.to_owned()).or_default();
        let oldest = (*seen).max(self.changes.saturating_sub(PAST - 1));
        let at = rng.random_range(oldest..=self.changes);
        let history = self.values.entry(key).or_default();
        let past = history.iter().rev().find(|(change, _)| *change <= at).map(|(_, value)| value);
        let (answer, new) = apply(body, past);
        if new.is_none() || new.as_ref() == past {
            *seen = at;
            return answer;
        }
        let (answer, new) = apply(body, history.back().map(|(_, value)| value));
        if let Some(value) = new {
            self.changes += 1;
            history.push_back((self.changes, value));
            // Keep the newest change from before the window, because it is still the value in the oldest readable
            // state.
            while history.get(1).is_some_and(|(change, _)| change + PAST <= self.changes) {
                history.pop_front();
            }
        }
        *seen = self.changes;
        answer
    }
}

/// A replica of `lww-kv`. Each replica answers independently, and the last write wins when replicas are merged.
#[derive(Clone, Default)]
struct Replica {
    number: usize,
    clock: u64,
    /// Each value with the time at which it was written, and by which replica.
    values: HashMap<String, ((u64, usize), Value)>,
}

impl Replica {
    fn answer(&mut self, key: String, body: &Value) -> Value {
        let (answer, new) = apply(body, self.values.get(&key).map(|(_, value)| value));
        if let Some(value) = new {
            self.values.insert(key, ((self.clock, self.number), value));
            self.clock += 1;
        }
        answer
    }

    fn merge(&mut self, other: Replica) {
        self.clock = self.clock.max(other.clock);
        for (key, (time, value)) in other.values {
            if self.values.get(&key).is_none_or(|(own, _)| *own < time) {
                self.values.insert(key, (time, value));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(key: u64, value: u64) -> Value {
        json!({ "type": "write", "key": key, "value": value })
    }

    fn read(services: &mut Services, service: &str, node: &str) -> Value {
        services.answer(service, node, &json!({ "type": "read", "key": 1 }))["value"].clone()
    }

    #[test]
    fn the_linearizable_store_answers_as_the_protocol_says() {
        let mut services = Services::new(1);
        let mut ask = |body: Value| services.answer("lin-kv", "n1", &body);
        let code = |answer: Value| answer["code"].as_u64();
        let cas = |from: u64, to: u64| json!({ "type": "cas", "key": "k", "from": from, "to": to });
        assert_eq!(code(ask(json!({ "type": "read", "key": "k" }))), Some(NO_KEY));
        assert_eq!(code(ask(cas(1, 2))), Some(NO_KEY));
        let mut create = cas(0, 1);
        create["create_if_not_exists"] = json!(true);
        assert_eq!(ask(create), json!({ "type": "cas_ok" }));
        assert_eq!(code(ask(cas(7, 8))), Some(MISMATCH));
        assert_eq!(ask(cas(1, 2)), json!({ "type": "cas_ok" }));
        assert_eq!(ask(json!({ "type": "read", "key": "k" })), json!({ "type": "read_ok", "value": 2 }));
        assert_eq!(code(ask(json!({ "type": "delete", "key": "k" }))), Some(NOT_SUPPORTED));
        assert_eq!(code(ask(json!({ "type": "read" }))), Some(MALFORMED));
        let stamps =
            [(); 3].map(|()| services.answer("lin-tso", "n1", &json!({ "type": "ts" }))["ts"].clone());
        assert_eq!(stamps, [0, 1, 2]);
    }

    /// A read may be stale, but reads are monotonic, and a node sees its own writes.
    #[test]
    fn the_sequential_store_is_late_and_never_goes_back() {
        let mut services = Services::new(1);
        let (mut stale, mut last) = (0, 0);
        for value in 1..=500 {
            services.answer("seq-kv", "n1", &write(1, value));
            assert_eq!(read(&mut services, "seq-kv", "n1"), value);
            if value % 3 == 0 {
                let seen = read(&mut services, "seq-kv", "n2").as_u64().unwrap_or(0);
                assert!(seen >= last && value - seen < PAST, "{last}, then {seen} of {value}");
                stale += usize::from(seen < value);
                last = seen;
            }
        }
        assert!(stale > 50, "{stale}");
    }

    /// Replicas that accept different writes disagree at first, and eventually converge on one value.
    #[test]
    fn the_last_write_wins_in_the_end() {
        let mut services = Services::new(1);
        (1..=20).for_each(|value| drop(services.answer("lww-kv", "n1", &write(1, value))));
        let early: Vec<Value> = (0..20).map(|_| read(&mut services, "lww-kv", "n1")).collect();
        assert!(early.windows(2).any(|pair| pair[0] != pair[1]), "replicas differ at first: {early:?}");
        (0..500).for_each(|_| drop(read(&mut services, "lww-kv", "n1")));
        let late: Vec<Value> = (0..20).map(|_| read(&mut services, "lww-kv", "n1")).collect();
        assert!(late.windows(2).all(|pair| pair[0] == pair[1]), "{late:?}");
    }
}
