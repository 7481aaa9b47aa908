//! Formats operations as short text: `write 12`, `read → 12`, `r 26 → [… 63 64] without 65`, `append 26 65`.
//!
//! `words.js` formats all other operations of the run in the same way, but does not say which elements a list lacks.

use std::collections::HashSet;

use serde_json::Value;
use squall_history::History;
use squall_history::text::shortened;

use super::anomaly::Found;
use super::ops::{OpRow, Outcome, split};

/// A list with more elements than this is abbreviated to its last two.
const LIST: usize = 6;
/// The maximum length of a value that is neither a number nor a list of numbers.
const VALUE: usize = 60;
/// The maximum number of a transaction's steps that are shown, one per line.
const STEPS: usize = 4;
/// The maximum number of a transaction's steps on the proof's keys that are shown.
const PROOF_STEPS: usize = 8;
/// The maximum number of the proof's written values to search for in a list that was read, and how many to name.
const WRITTEN: usize = 64;
const NAMED: usize = 2;

/// Formats the operations of one proof.
pub(crate) struct Words<'a> {
    history: &'a History,
    proof: &'a Found<'a>,
    /// The keys that the proof depends on, if its operations are transactions.
    keys: HashSet<Value>,
    keyed: bool,
    /// Whether all operations use the same key, which is then omitted because it is shown elsewhere.
    one_key: bool,
    written: Vec<Written>,
}

/// A value that an operation wrote.
struct Written {
    by: u32,
    appended: bool,
    key: Option<Value>,
    value: Value,
}

/// A step of a transaction: `["append", 26, 65]`.
pub(super) struct Step<'v> {
    pub(super) f: &'v str,
    pub(super) key: Option<&'v Value>,
    pub(super) value: &'v Value,
}

impl<'a> Words<'a> {
    /// Creates the formatter for a proof. `keyed` says whether the history's values are `[key, value]`.
    pub(crate) fn of(history: &'a History, proof: &'a Found<'a>, keyed: bool) -> Words<'a> {
        let mut words =
            Words { history, proof, keys: HashSet::new(), keyed, one_key: false, written: Vec::new() };
        words.keys = words.keys_of_proof();
        let mut keys: Vec<Value> = Vec::new();
        for row in &proof.rows {
            if words.written.len() >= WRITTEN {
                break;
            }
            let argument = words.value(row.first);
            let (key, value) = words.split(&argument);
            keys.extend(key.cloned());
            let by = row.first;
            let mut write = |key: Option<&Value>, value: &Value, appended| {
                let matters = words.keys.is_empty() || key.is_none_or(|key| words.keys.contains(key));
                if matters && !value.is_null() && !value.is_array() {
                    words.written.push(Written { by, appended, key: key.cloned(), value: value.clone() });
                }
            };
            match steps(value) {
                Some(steps) => {
                    steps.iter().filter(|s| !s.reads()).for_each(|s| write(s.key, s.value, s.f == "append"))
                }
                None => write(key, value, false),
            }
        }
        words.one_key = keys.first().is_some_and(|first| keys.iter().all(|key| key == first));
        words
    }

    /// Adapts the formatter to a listing of the operations on `key`: long transactions show their steps on that key.
    pub(super) fn about(mut self, key: Option<&Value>) -> Words<'a> {
        self.keys.extend(key.cloned());
        self
    }

    /// Makes the formatter show the key on each line, even if the proof has only one key.
    pub(super) fn naming_keys(self) -> Words<'a> {
        Words { one_key: false, ..self }
    }

    /// The keys that the proof names, or else those that two of its transactions share.
    fn keys_of_proof(&self) -> HashSet<Value> {
        let (mut all, mut shared) = (HashSet::new(), HashSet::new());
        for row in &self.proof.rows {
            let argument = self.value(row.first);
            let steps = steps(self.split(&argument).1).unwrap_or_default();
            let own: HashSet<Value> = steps.iter().filter_map(|step| step.key.cloned()).collect();
            shared.extend(own.into_iter().filter_map(|key| all.replace(key)));
        }
        all.retain(|key| self.proof.names_key(key));
        if all.is_empty() { shared } else { all }
    }

    /// Describes an operation and its result on one line.
    pub(crate) fn line(&self, row: &OpRow) -> String {
        self.lines(row).join(", ")
    }

    /// Describes an operation's invocation, without its result, on one line.
    pub(crate) fn asked(&self, row: &OpRow) -> String {
        self.lines(&OpRow { last: row.first, outcome: Outcome::Open, ..*row }).join(", ")
    }

    /// Describes an operation and its result, with one line per step of a transaction.
    pub(crate) fn lines(&self, row: &OpRow) -> Vec<String> {
        let f = self.history.get(row.first as usize).f();
        let (argument, result) = (self.value(row.first), self.value(row.last));
        if self.proof.rule.is_some() || self.history.has_own_operations() {
            let mut line = f.to_owned();
            line.extend((!argument.is_null()).then(|| format!(" {}", brief(&argument))));
            line.extend((!result.is_null() && result != argument).then(|| format!(" → {}", brief(&result))));
            return vec![line];
        }
        let (key, argument) = self.split(&argument);
        let (same, inner) = self.split(&result);
        let result = if key.is_some() && same != key { &result } else { inner };
        let told = if row.outcome == Outcome::Ok { steps(result) } else { None };
        if let Some(steps) = told.or_else(|| steps(argument)) {
            return self.transaction(row, &steps);
        }
        let mut line = match key.filter(|_| !self.one_key) {
            Some(key) => format!("key {}: {f}", brief(key)),
            None => f.to_owned(),
        };
        match argument.as_array().map(Vec::as_slice) {
            Some([old, new]) if f == "cas" => line += &format!(" {} to {}", brief(old), brief(new)),
            _ if argument.is_null() => {}
            _ => line += &format!(" {}", brief(argument)),
        }
        // A null result is worth showing for a read, but not for a write.
        let answered = !result.is_null() || argument.is_null() && row.outcome == Outcome::Ok;
        if row.last != row.first && answered && (result != argument || result.is_null()) {
            line += &format!(" → {}", self.found(row, key, result));
        }
        vec![line]
    }

    /// The value that an ok operation read from the key `of`, or from the only object if there are no keys.
    pub(crate) fn read(&self, row: &OpRow, of: Option<&Value>) -> Option<String> {
        if row.outcome != Outcome::Ok || !row.client || row.first == row.last {
            return None;
        }
        let result = self.value(row.last);
        let (key, value) = self.split(&result);
        if let Some(steps) = steps(value) {
            let step = steps.iter().rfind(|step| step.reads() && step.key == of)?;
            return Some(self.found(row, of, step.value));
        }
        let reads = ["read", "get"].contains(&self.history.get(row.first as usize).f());
        (reads && key == of).then(|| self.found(row, key, value))
    }

    fn transaction(&self, row: &OpRow, steps: &[Step<'_>]) -> Vec<String> {
        // A long transaction shows only its steps on the proof's keys. Repeated reads or writes of a key are cut first.
        let matters = |&at: &usize| steps[at].key.is_some_and(|key| self.keys.contains(key));
        let mut seen = HashSet::new();
        let (mut shown, repeated): (Vec<usize>, Vec<usize>) =
            (0..steps.len()).filter(matters).partition(|&at| seen.insert((steps[at].key, steps[at].reads())));
        shown.extend(repeated);
        shown.truncate(PROOF_STEPS);
        shown.sort_unstable();
        if shown.is_empty() || steps.len() <= STEPS {
            shown = (0..steps.len().min(STEPS)).collect();
        }
        let mut lines: Vec<String> = shown.iter().map(|&at| self.step(row, &steps[at])).collect();
        if steps.len() > lines.len() {
            lines.push(format!("and {} more", steps.len() - lines.len()));
        }
        lines
    }

    fn step(&self, row: &OpRow, step: &Step<'_>) -> String {
        let key = step.key.map(|key| format!(" {}", brief(key))).unwrap_or_default();
        match (step.reads(), step.value) {
            (reads, Value::Null) if !reads || row.outcome != Outcome::Ok => format!("{}{key}", step.f),
            (true, value) => format!("{}{key} → {}", step.f, self.found(row, step.key, value)),
            (false, value) => format!("{}{key} {}", step.f, brief(value)),
        }
    }

    /// Formats a value that was read. For a list, adds which values written by the proof's other operations it lacks,
    /// and which it contains in its abbreviated part.
    fn found(&self, row: &OpRow, key: Option<&Value>, value: &Value) -> String {
        let mut text = brief(value);
        let written =
            || self.written.iter().filter(|w| w.key.as_ref() == key && self.concerns(row.first, w.by));
        let others = || written().map(|written| &written.value);
        let list = match value {
            Value::Array(list) => list.as_slice(),
            Value::Null if written().any(|written| written.appended) => &[],
            _ => return text,
        };
        let shown = &list[if list.len() > LIST { list.len() - 2 } else { 0 }..];
        let lacks: Vec<&Value> = others().filter(|value| !list.contains(value)).collect();
        let has: Vec<&Value> =
            others().filter(|value| list.contains(value) && !shown.contains(value)).collect();
        for (word, values) in [("without", lacks), ("with", has)] {
            let named: Vec<String> = values.iter().take(NAMED).map(|value| brief(value)).collect();
            if !named.is_empty() {
                text += &format!(" {word} {}", named.join(" and "));
            }
        }
        text
    }

    /// Whether the proof depends on `reader` seeing the write of `writer`. In a cycle, an edge must join the two.
    fn concerns(&self, reader: u32, writer: u32) -> bool {
        let Found { edges, rows, .. } = self.proof;
        if rows.iter().all(|row| row.first != reader) {
            return !self.proof.is_outside_cycle(writer);
        }
        reader != writer
            && (edges.is_empty() || edges.contains(&(reader, writer)) || edges.contains(&(writer, reader)))
    }

    fn value(&self, event: u32) -> Value {
        self.history.get(event as usize).value()
    }

    fn split<'v>(&self, value: &'v Value) -> (Option<&'v Value>, &'v Value) {
        match split(value).filter(|_| self.keyed) {
            Some((key, value)) => (Some(key), value),
            None => (None, value),
        }
    }
}

impl Step<'_> {
    fn reads(&self) -> bool {
        ["r", "read", "poll"].contains(&self.f)
    }
}

/// The steps of a transaction, or `None` if the value is not a transaction.
pub(super) fn steps(value: &Value) -> Option<Vec<Step<'_>>> {
    let steps = value.as_array().filter(|steps| !steps.is_empty())?.iter().map(|step| {
        let (f, rest) = step.as_array()?.split_first()?;
        let f = f.as_str().filter(|f| !f.is_empty() && f.chars().all(|c| c.is_ascii_lowercase()))?;
        match rest {
            [value] => Some(Step { f, key: None, value }),
            [key, value] => Some(Step { f, key: Some(key), value }),
            _ => None,
        }
    });
    steps.collect()
}

/// Abbreviates a value: `[… 63 64]`.
pub(crate) fn brief(value: &Value) -> String {
    let scalar = |value: &Value| !value.is_array() && !value.is_object();
    match value {
        Value::Array(items) if items.iter().all(scalar) => {
            let last = &items[if items.len() > LIST { items.len() - 2 } else { 0 }..];
            let dots = if last.len() < items.len() { "… " } else { "" };
            format!("[{dots}{}]", last.iter().map(brief).collect::<Vec<_>>().join(" "))
        }
        Value::String(word) if !word.is_empty() && word.chars().all(|c| c.is_alphanumeric() || c == '-') => {
            shortened(word, VALUE)
        }
        value => shortened(&value.to_string(), VALUE),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use squall_history::{Anomaly, Op, Process, Type};

    use super::super::ops::Ops;
    use super::*;

    /// The formatted lines of each operation, which is given as (function, argument, result).
    fn told(keyed: bool, ops: &[(&'static str, Value, Value)]) -> Vec<Vec<String>> {
        in_proof("", &[], keyed, ops)
    }

    fn in_proof(
        sentence: &str,
        edges: &[(u32, u32)],
        keyed: bool,
        ops: &[(&'static str, Value, Value)],
    ) -> Vec<Vec<String>> {
        let events = ops.iter().enumerate().flat_map(|(nth, (f, argument, result))| {
            let op = |kind| Op::new(*f).process(Process::Client(nth as u32)).kind(kind).at(nth as u64);
            [op(Type::Invoke).value(argument.clone()), op(Type::Ok).value(result.clone())]
        });
        let history: History = events.collect();
        let ops = Ops::of(&history);
        let anomaly = &Anomaly::new("G2", crate::old_formats::parse_sentence(sentence), []);
        let found = Found {
            calls: crate::CallStory::default(),
            crash: None,
            rule: None,
            nodes: &[],
            checker: "",
            anomaly,
            rows: ops.rows.clone(),
            edges: edges.to_vec(),
            faults: Vec::new(),
        };
        let words = Words::of(&history, &found, keyed);
        ops.rows.iter().map(|row| words.lines(row)).collect()
    }

    #[test]
    fn transactions_have_a_line_for_each_step_and_say_what_a_read_lacks() {
        let long: Vec<u32> = (1..=64).collect();
        let asked = json!([["r", 26, null], ["append", 5, 7]]);
        let read = json!([["r", 26, long], ["append", 5, 7]]);
        let write = json!([["append", 26, 65], ["r", 5, []], ["w", "x", "a b"]]);
        let both = [("txn", asked, read), ("txn", write.clone(), write)];
        let expected = [
            vec!["r 26 → [… 63 64] without 65", "append 5 7"],
            vec!["append 26 65", "r 5 → [] without 7", "w x \"a b\""],
        ];
        assert_eq!(told(false, &both), expected);
    }

    #[test]
    fn values_of_single_objects_read_well() {
        let one = |f, argument, result| told(true, &[(f, argument, result)]).concat().concat();
        assert_eq!(one("read", json!([4, null]), json!([4, 12])), "read → 12");
        assert_eq!(one("read", json!([4, null]), json!([4, null])), "read → null");
        assert_eq!(one("cas", json!([4, [1, 2]]), json!([4, [1, 2]])), "cas 1 to 2");
        let keys = told(
            true,
            &[("write", json!(["a", 1]), json!(["a", 1])), ("read", json!(["b", null]), json!(["b", 0]))],
        );
        assert_eq!(keys.concat(), ["key a: write 1", "key b: read → 0"]);
        let set: Vec<u32> = (0..100).collect();
        let lost = told(
            false,
            &[
                ("add", json!(7), json!(7)),
                ("add", json!(700), json!(700)),
                ("read", json!(null), json!(set)),
            ],
        );
        assert_eq!(lost.concat(), ["add 7", "add 700", "read → [… 98 99] without 700 with 7"]);
    }

    /// Regression test: the boxes of a cycle showed keys other than those of its edges, an empty read showed no result,
    /// and reads that were irrelevant to the proof were marked as lacking values.
    #[test]
    fn a_cycle_shows_the_steps_of_its_edges() {
        let mut long: Vec<Value> = (1..=6).map(|key| json!(["append", key, 1])).collect();
        long.extend([json!(["r", 10, null]), json!(["append", 20, 7])]);
        let short = json!([["r", 1, []], ["r", 20, []], ["append", 10, 8]]);
        let outside = json!([["r", 10, []], ["append", 20, 9]]);
        let ops = [long.into(), short, outside].map(|steps: Value| ("txn", steps.clone(), steps));
        let expected = [
            vec!["r 10 → null without 8", "append 20 7", "and 6 more"],
            vec!["r 1 → []", "r 20 → [] without 7", "append 10 8"],
            vec!["r 10 → []", "append 20 9"],
        ];
        assert_eq!(in_proof("one read key 10, the other key 20", &[(0, 2), (2, 0)], false, &ops), expected);
    }
}
