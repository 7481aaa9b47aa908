//! Selects which of a model's checkers applies to a history.

use super::{CheckerEntry, Facts, ModelEntry, named};

impl ModelEntry {
    /// The checker that decides this model for a history with these facts.
    ///
    /// # Errors
    /// If no checker applies to the operations. The message describes the model.
    pub fn checker(&self, facts: &Facts) -> Result<&'static CheckerEntry, String> {
        let mut entries = self.checkers.iter().filter_map(|name| named(name));
        entries.find(|entry| facts.are_of(entry.on)).ok_or_else(|| {
            let fs: Vec<&str> = facts.fs.iter().map(String::as_str).collect();
            format!(
                "no checker decides the model {} for the operations {}: {} (see squall list models)",
                self.name,
                fs.join(", "),
                self.about
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::{Value, json};

    use super::*;
    use crate::registry::{MODELS, unless_empty};
    use crate::{History, Op, Process, Type, Valid};

    fn history(ops: &[(&'static str, Value)]) -> History {
        let told = |f: &'static str, value: &Value, kind| {
            Op::new(f).value(value.clone()).kind(kind).process(Process::Client(0))
        };
        ops.iter().flat_map(|(f, value)| [Type::Invoke, Type::Ok].map(|kind| told(f, value, kind))).collect()
    }

    /// Every model must accept the operations that its checkers support. For example, `long-fork` must accept
    /// transactions although it is not an isolation level.
    #[test]
    fn every_model_takes_a_history_that_its_checkers_are_for_and_decides_it() {
        let registers = || vec![("write", json!(1)), ("read", json!(1))];
        let keyed = || vec![("write", json!(["x", 1])), ("read", json!(["x", 1]))];
        let lists = || vec![("txn", json!([["append", "x", 1]])), ("txn", json!([["r", "x", [1]]]))];
        let txns =
            || vec![("txn", json!([["w", "x", 1]])), ("txn", json!([["r", "x", 1], ["r", "y", null]]))];
        let lock = || vec![("acquire", json!(null)), ("release", json!(null))];
        let heap = || vec![("insert", json!(1)), ("poll", json!(1))];
        let mut histories: BTreeMap<&str, Vec<(&'static str, Value)>> = [
            ("multi-register", txns()),
            ("kv", vec![("put", json!(["x", "a"])), ("get", json!(["x", "a"]))]),
            ("mutex", lock()),
            ("semaphore", lock()),
            ("queue", vec![("enqueue", json!(1)), ("dequeue", json!(1))]),
            ("stack", vec![("push", json!(1)), ("pop", json!(1))]),
            ("priority-queue", heap()),
            ("max-priority-queue", heap()),
            ("set", vec![("add", json!(1)), ("read", json!([1]))]),
            ("counter", vec![("add", json!(1)), ("read", json!(1))]),
            ("list-append", lists()),
            ("bank", vec![("read", json!({"a": 1, "b": 2}))]),
            ("unique-ids", vec![("generate", json!(1))]),
            (
                "kafka",
                vec![("send", json!([["send", 0, [0, 1]]])), ("poll", json!([["poll", {"0": [[0, 1]]}]]))],
            ),
            ("watch", vec![("write", json!(1)), ("watch", json!([1]))]),
            ("total-queue", vec![("enqueue", json!(1)), ("drain", json!([1]))]),
        ]
        .into();
        for model in MODELS {
            let of_txns = |name: &&str| name.starts_with("append") || name.starts_with("rw-register");
            let ops = histories.remove(model.name).map(|ops| vec![ops]).unwrap_or_else(|| match model.name {
                "long-fork" => vec![txns()],
                "rw-register" => vec![txns(), keyed()],
                _ if model.checkers.iter().any(of_txns) => vec![lists(), txns(), keyed()],
                _ => vec![registers(), keyed()],
            });
            for ops in ops {
                let history = history(&ops);
                let facts = Facts::of(&history);
                let entry = model.checker(&facts).unwrap();
                let verdict = unless_empty((entry.build)(&facts).check(&history), &facts);
                assert_eq!(
                    verdict.valid,
                    Valid::True,
                    "{} of {ops:?}: {}",
                    model.name,
                    verdict.summary.as_str()
                );
            }
        }
        assert!(histories.is_empty(), "{histories:?}");
    }

    /// Every checker in a model's list must be reachable: some history must fit it and none of the checkers before it.
    #[test]
    fn every_checker_of_a_model_decides_some_history() {
        let operations =
            ["write", "add", "contains", "enqueue", "acquire", "poll", "put", "watch", "generate"];
        let mut kinds: Vec<Facts> = operations.map(|f| Facts::of(&history(&[(f, json!(1))]))).into();
        for value in [json!([["w", 1, 1]]), json!([["append", 1, 1]]), json!([["send", 1, 1]])] {
            kinds.push(Facts::of(&history(&[("txn", value)])));
        }
        kinds.push(Facts::of(&history(&[("write", json!(["x", 1]))])));
        for model in MODELS {
            for name in model.checkers {
                let decides = |facts: &Facts| model.checker(facts).is_ok_and(|entry| entry.name == *name);
                assert!(kinds.iter().any(decides), "{name} of {}", model.name);
            }
        }
    }
}
