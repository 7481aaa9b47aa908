//! Generates valid histories of any length with a steady supply of new keys, like those of the built-in workloads.

use serde_json::{Value, json};
use squall_history::{Op, Process, Type};

use crate::random::Random;

/// The number of operations that overlap, and of keys that are in use at a time.
const CLIENTS: usize = 8;

/// Writes to a key before it is replaced by a new one.
const WRITES_PER_KEY: usize = 32;

/// Generates the history of a correct store under the workload `register`, `append`, `set` or `bank`.
pub struct Endless {
    workload: &'static str,
    rng: Random,
    /// The keys in use, with the values that were written to each.
    keys: Vec<(usize, Vec<usize>)>,
    next_key: usize,
    elements: usize,
    time_ns: u64,
}

impl Endless {
    /// Creates a generator. The same seed gives the same history.
    pub fn new(workload: &'static str, seed: u64) -> Endless {
        let keys = (0..CLIENTS).map(|key| (key, Vec::new())).collect();
        Endless { workload, rng: Random::of(seed), keys, next_key: CLIENTS, elements: 0, time_ns: 0 }
    }

    /// The events of one operation of each client. All of them overlap.
    pub fn round(&mut self) -> Vec<Op> {
        let calls: Vec<_> = (0..CLIENTS).map(|_| self.call()).collect();
        self.events(calls)
    }

    /// The events of a read that lacks an acknowledged write, or has a wrong total.
    pub fn violation(&mut self) -> Vec<Op> {
        let key = self.keys.iter().find(|(_, values)| !values.is_empty()).map(|(key, _)| key);
        let call = match self.workload {
            "register" => ("read", json!([key, null]), json!([key, null])),
            "append" => ("txn", json!([["r", key, null]]), json!([["r", key, []]])),
            "set" => ("read", Value::Null, (1..self.elements).collect()),
            _ => ("read", Value::Null, json!({"0": 5, "1": 4})),
        };
        self.events(vec![call])
    }

    fn events(&mut self, calls: Vec<(&'static str, Value, Value)>) -> Vec<Op> {
        let (mut events, mut completions) = (Vec::with_capacity(2 * calls.len()), Vec::new());
        for (client, (f, input, output)) in (0..).zip(calls) {
            let op = Op::new(f).process(Process::Client(client));
            completions.push(op.clone().kind(Type::Ok).value(output));
            events.push(op.value(input));
        }
        events.append(&mut completions);
        for event in &mut events {
            self.time_ns += 10_000;
            event.time_ns = self.time_ns;
        }
        events
    }

    /// The function, the input and the output of the next operation.
    fn call(&mut self) -> (&'static str, Value, Value) {
        match self.workload {
            "register" => match self.step() {
                (key, Ok(value)) => ("write", json!([key, value]), json!([key, value])),
                (key, Err(values)) => ("read", json!([key, null]), json!([key, values.last()])),
            },
            "append" => {
                let steps = (0..1 + self.rng.below(4)).map(|_| match self.step() {
                    (key, Ok(value)) => (json!(["append", key, value]), json!(["append", key, value])),
                    (key, Err(values)) => (json!(["r", key, null]), json!(["r", key, values])),
                });
                let (input, output): (Vec<_>, Vec<_>) = steps.unzip();
                ("txn", input.into(), output.into())
            }
            "set" if self.rng.below(200) == 0 => ("read", Value::Null, (0..self.elements).collect()),
            "set" => {
                self.elements += 1;
                ("add", json!(self.elements - 1), json!(self.elements - 1))
            }
            _ => ("read", Value::Null, json!({"0": 5, "1": 5})),
        }
    }

    /// Picks a key. Returns `Ok` with the value for a write, or `Err` with all values written so far for a read.
    fn step(&mut self) -> (usize, Result<usize, Vec<usize>>) {
        let slot = &mut self.keys[self.rng.below(CLIENTS)];
        if self.rng.below(2) == 0 {
            return (slot.0, Err(slot.1.clone()));
        }
        let (key, value) = (slot.0, slot.1.len() + 1);
        slot.1.push(value);
        if value == WRITES_PER_KEY {
            *slot = (self.next_key, Vec::new());
            self.next_key += 1;
        }
        (key, Ok(value))
    }
}
