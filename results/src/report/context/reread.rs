//! Decides what to read from every node after a violation, and interprets the responses.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde_json::{Value, json};
use squall_history::text::{count, list, shortened};
use squall_history::{Anomaly, History, Op, OpRef, RuleTotals, Type, node_names};

use super::accesses::{Access, Kind, accesses};
use crate::RunConfig;
use crate::report::ops::{OpRow, Ops, Outcome};
use crate::report::words::brief;
use crate::store::evidence::AfterHealing;

/// The maximum number of keys to read.
const KEYS_MAX: usize = 8;

/// The maximum number of distinct results that a sentence lists.
const RESULTS_MAX: usize = 3;

/// The read that shows whether the writes of an anomaly have survived.
pub struct Reread {
    /// The operation to invoke on every node.
    pub op: Op,
    witness: Vec<usize>,
    keyed: bool,
    keys: Vec<Option<Value>>,
    writes: Vec<Write>,
}

/// A write in the witness that every node must eventually have.
struct Write {
    key: Option<Value>,
    value: Value,
    is_element: bool,
    /// The nodes on which a read missed the write after it was known to have taken effect.
    missed_on: Vec<String>,
}

impl Reread {
    /// Builds the read from `probe`, a read-only operation of the workload. Returns `None` if such an operation cannot
    /// read the anomaly's keys.
    pub fn of(config: &RunConfig, history: &History, anomaly: &Anomaly, probe: &Op) -> Option<Reread> {
        // The operations in the witness of a rule only mention its values.
        if anomaly.kind == RuleTotals::ANOMALY {
            return None;
        }
        let (ops, keyed) = (Ops::of(history), history.is_keyed());
        let witness: Vec<OpRow> = ops.witness(anomaly).into_iter().filter(|row| row.client).collect();
        let events: Vec<(OpRef<'_>, Value)> = witness.iter().map(|row| last_event(history, row)).collect();
        let touched: Vec<(&OpRow, Access<'_>)> = (witness.iter().zip(&events))
            .flat_map(|(row, (event, value))| {
                accesses(event.f(), value, keyed).into_iter().map(move |it| (row, it))
            })
            .filter(|(_, access)| {
                anomaly.key.is_none() || access.key.is_none() || access.key == anomaly.key.as_ref()
            })
            .collect();
        let mut keys: Vec<Option<Value>> = Vec::new();
        // Keys that were written come first.
        let (reads, changes): (Vec<_>, Vec<_>) =
            touched.iter().partition(|(_, access)| access.kind == Kind::Read);
        for (_, access) in changes.iter().chain(&reads) {
            if keys.len() < KEYS_MAX && !keys.iter().any(|key| key.as_ref() == access.key) {
                keys.push(access.key.cloned());
            }
        }
        let value = match (&*probe.f, &probe.value, keys.first()?) {
            ("txn", _, Some(_)) => keys.iter().map(|key| json!(["r", key, null])).collect(),
            ("read", Value::Array(_), Some(key)) => json!([key, null]),
            ("read", Value::Null, None) => Value::Null,
            _ => return None,
        };
        keys.truncate(if probe.f == "txn" { KEYS_MAX } else { 1 });
        let mut writes = Vec::new();
        for (row, access) in
            changes.iter().filter(|(_, access)| keys.contains(&access.key.cloned())).take(KEYS_MAX)
        {
            let (key, value, is_element) =
                (access.key.cloned(), access.value.clone(), access.kind == Kind::Add);
            let write = Write { key, value, is_element, missed_on: Vec::new() };
            // A write with an unknown outcome is known to have taken effect once a read returns it.
            let seen = reads
                .iter()
                .filter(|(read, it)| read.outcome == Outcome::Ok && write.is_in(it) == Some(true));
            let acknowledged = (row.outcome == Outcome::Ok).then_some(row.end_ns);
            let known_ns = acknowledged.or_else(|| seen.map(|(read, _)| read.end_ns).min());
            if let Some(known_ns) = known_ns.filter(|_| matches!(access.kind, Kind::Add | Kind::Write)) {
                writes.extend(write.followed(config, history, &ops, row, known_ns));
            }
        }
        let op = Op::new(probe.f.clone()).value(value);
        Some(Reread { op, witness: anomaly.witness.clone(), keyed, keys, writes })
    }

    /// Whether further reads are pointless because all nodes agree and have every write.
    pub fn is_settled(&self, answers: &[(String, Result<Value, String>)]) -> bool {
        answers.iter().all(|(_, answer)| {
            let has_all = |result| self.writes.iter().all(|write| self.has(result, write) != Some(false));
            answer.as_ref().is_ok_and(|result| has_all(result) && same(answer, &answers[0].1))
        })
    }

    /// The conclusion from the last answer of each node.
    pub fn conclude(&self, answers: Vec<(String, Result<Value, String>)>) -> AfterHealing {
        let mut after = AfterHealing { witness: self.witness.clone(), ..AfterHealing::default() };
        for (node, answer) in answers {
            match answer {
                Ok(result) => drop(after.results.insert(node, result)),
                Err(error) => drop(after.errors.insert(node, error)),
            }
        }
        after.sentence = match (after.results.is_empty(), after.errors.is_empty()) {
            (true, _) => {
                let error = after
                    .errors
                    .iter()
                    .next()
                    .map(|(node, error)| format!(" ({node}: {})", shortened(error, 120)));
                format!("no node answered a read{}", error.unwrap_or_default())
            }
            (false, true) => self.sentence(&after.results, "node"),
            (false, false) => {
                let silent = names(after.errors.keys());
                format!("{}; {silent} did not answer", self.sentence(&after.results, "node that answered"))
            }
        };
        after
    }

    fn sentence(&self, results: &BTreeMap<String, Value>, node: &str) -> String {
        let with = |write: &Write, has: bool| -> Vec<&String> {
            results
                .iter()
                .filter(|(_, result)| self.has(result, write) == Some(has))
                .map(|(node, _)| node)
                .collect()
        };
        let judged = || self.writes.iter().map(|write| (write, with(write, true), with(write, false)));
        if let Some((write, ..)) = judged().find(|(_, have, lack)| have.is_empty() && !lack.is_empty()) {
            // A node that did not answer may still have the write.
            let fate = if node == "node" { "lost for good" } else { "still missing" };
            return format!("{fate}: no {node} has {}", write.name());
        }
        if let Some((write, have, lack)) = judged().find(|(_, _, lack)| !lack.is_empty()) {
            return format!("still missing on {}: {} is only on {}", names(lack), write.name(), names(have));
        }
        if let Some((write, have, _)) =
            judged().find(|(write, have, _)| !have.is_empty() && !write.missed_on.is_empty())
        {
            let only = if write.missed_on.len() < have.len() { " only" } else { "" };
            let missed_on = names(&write.missed_on);
            return format!(
                "missing for a moment, on {missed_on}{only}: every {node} has {} now",
                write.name()
            );
        }
        self.agreement(results, node)
    }

    /// Describes whether the nodes return the same values, for when no write determines what they should return.
    fn agreement(&self, results: &BTreeMap<String, Value>, node: &str) -> String {
        let on = |key: &Option<Value>| {
            key.as_ref().map(|key| format!(" for key {}", brief(key))).unwrap_or_default()
        };
        let mut agreed = Vec::new();
        for key in &self.keys {
            let mut groups: Vec<(Value, Vec<&String>)> = Vec::new();
            for (name, result) in results {
                let read =
                    accesses(&self.op.f, result, self.keyed).into_iter().find(|it| it.key == key.as_ref());
                let value = read.map_or(Value::Null, |read| comparable(read.value, key.is_none()));
                match groups.iter_mut().find(|(other, _)| *other == value) {
                    Some((_, nodes)) => nodes.push(name),
                    None => groups.push((value, vec![name])),
                }
            }
            if let [(value, _)] = &groups[..] {
                agreed.push(format!("{}{}", described(value), on(key)));
                continue;
            }
            if let Some(element) = differing_element(&groups) {
                let has =
                    |(list, _): &&(Value, _)| list.as_array().is_some_and(|list| list.contains(element));
                let holders = names(groups.iter().filter(has).flat_map(|(_, nodes)| nodes));
                return format!(
                    "the nodes still disagree{}: element {} is only on {holders}",
                    on(key),
                    brief(element)
                );
            }
            let told = groups
                .iter()
                .take(RESULTS_MAX)
                .map(|(it, nodes)| format!("{} on {}", brief(it), names(nodes)));
            return format!("the nodes still disagree{}: {}", on(key), Vec::from_iter(told).join("; "));
        }
        match &agreed[..] {
            [one] => format!("every {node} returns {one}"),
            _ => format!(
                "every {node} returns the same for keys {}",
                list(self.keys.iter().flatten().map(brief))
            ),
        }
    }

    fn has(&self, result: &Value, write: &Write) -> Option<bool> {
        accesses(&self.op.f, result, self.keyed).iter().find_map(|read| write.is_in(read))
    }
}

impl Write {
    fn name(&self) -> String {
        let key = self.key.as_ref().map(|key| format!(" in key {}", brief(key)));
        format!(
            "{} {}{}",
            if self.is_element { "element" } else { "value" },
            brief(&self.value),
            key.unwrap_or_default()
        )
    }

    /// Whether `read` returned this write. `None` if it is not a read of the same key, or if it read a counter's sum.
    fn is_in(&self, read: &Access<'_>) -> Option<bool> {
        match read.value {
            _ if read.kind != Kind::Read || read.key != self.key.as_ref() => None,
            value if !self.is_element => Some(*value == self.value),
            Value::Array(elements) => Some(elements.contains(&self.value)),
            Value::Null => Some(false),
            _ => None,
        }
    }

    /// Finds the reads that missed the write. `None` if another operation may have overwritten or removed it.
    fn followed(
        mut self,
        config: &RunConfig,
        history: &History,
        ops: &Ops,
        own: &OpRow,
        known_ns: u64,
    ) -> Option<Write> {
        // An excerpt may lack the operation that overwrote a value.
        if history.excerpt_ns().is_some() && !self.is_element {
            return None;
        }
        let (keyed, mut missed_on) = (history.is_keyed(), BTreeSet::new());
        // An operation of unknown outcome may take effect at any later time.
        let may_be_later = |row: &&OpRow| row.outcome != Outcome::Ok || row.end_ns >= own.start_ns;
        for row in ops.clients().filter(|row| row.outcome != Outcome::Fail).filter(may_be_later) {
            let (event, value) = last_event(history, row);
            for access in accesses(event.f(), &value, keyed).iter().filter(|it| it.key == self.key.as_ref()) {
                match access.kind {
                    Kind::Remove if *access.value == self.value => return None,
                    Kind::Write if *access.value != self.value => return None,
                    _ if row.outcome == Outcome::Ok
                        && row.start_ns > known_ns
                        && self.is_in(access) == Some(false) =>
                    {
                        missed_on.extend(config.node_of(event.process()));
                    }
                    _ => {}
                }
            }
        }
        // An excerpt may lack reads on other nodes that also missed the write.
        if history.excerpt_ns().is_none() {
            self.missed_on = missed_on.into_iter().map(str::to_owned).collect();
        }
        Some(self)
    }
}

/// The event that holds an operation's data, with its value: the completion of an ok read, or else the invocation.
fn last_event<'a>(history: &'a History, row: &OpRow) -> (OpRef<'a>, Value) {
    let (first, last) = (history.get(row.first as usize), history.get(row.last as usize));
    // The completion of a write need not repeat the written value.
    let is_read = ["read", "get", "txn"].contains(&first.f()) && last.kind() == Type::Ok;
    let event = if is_read { last } else { first };
    (event, event.value())
}

/// The first element that one of the lists has and another lacks.
fn differing_element<T>(groups: &[(Value, T)]) -> Option<&Value> {
    let lists: Vec<&Vec<Value>> = groups.iter().map(|(list, _)| list.as_array()).collect::<Option<_>>()?;
    let sets: Vec<HashSet<&Value>> = lists.iter().map(|list| list.iter().collect()).collect();
    lists.into_iter().flatten().find(|element| sets.iter().any(|set| !set.contains(element)))
}

/// Describes a value that all nodes return. A long list is reduced to its length and its first duplicate, if any.
fn described(value: &Value) -> String {
    let Some(elements) = value.as_array().filter(|_| brief(value).contains('…')) else {
        return brief(value);
    };
    let mut seen = HashSet::new();
    let repeated = elements.iter().find(|&element| !seen.insert(element));
    let repeated = repeated.map(|element| format!(" (with {} more than once)", brief(element)));
    format!("the same {}{}", count(elements.len(), "element"), repeated.unwrap_or_default())
}

/// Sorts the elements of a set, which may be returned in any order, so that results can be compared.
fn comparable(value: &Value, is_set: bool) -> Value {
    let mut value = value.clone();
    if let Some(elements) = value.as_array_mut().filter(|_| is_set) {
        elements.sort_by_cached_key(|element| (element.as_i64(), element.to_string()));
    }
    value
}

fn same(a: &Result<Value, String>, b: &Result<Value, String>) -> bool {
    let sorted = |answer: &Result<Value, String>| answer.as_ref().ok().map(|value| comparable(value, true));
    sorted(a) == sorted(b)
}

fn names(nodes: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut nodes: Vec<String> = nodes.into_iter().map(|node| node.as_ref().to_owned()).collect();
    nodes.sort_by(|a, b| node_names::order(a).cmp(&node_names::order(b)));
    if nodes.len() > node_names::FEW { node_names::brief(&nodes, ", ") } else { list(nodes) }
}

#[cfg(test)]
mod tests {
    use squall_history::Process;

    use super::*;

    /// Returns the conclusion for a sequential history `ops` and the three nodes' `results`. Each process talks to its
    /// own node, and the first two operations are the witness.
    fn sentence(probe: Op, ops: &[(u32, &'static str, Value)], results: [Value; 3]) -> String {
        let events = ops.iter().zip(0..).flat_map(|((process, f, value), at)| {
            let op = Op::new(*f).process(Process::Client(*process)).value(value.clone());
            [op.clone().at(10 * at), op.kind(Type::Ok).at(10 * at + 1)]
        });
        let nodes = ["n1", "n2", "n3"].map(String::from);
        let config = RunConfig { nodes: nodes.to_vec(), concurrency: 3, ..RunConfig::default() };
        let mut history: History = events.collect();
        history.set_keyed(probe.f == "read" && probe.value.is_array());
        let reread = Reread::of(&config, &history, &Anomaly::new("any", "", [1, 3]), &probe).unwrap();
        let answer = |result: Value| if result == "down" { Err("down".to_owned()) } else { Ok(result) };
        reread.conclude(nodes.into_iter().zip(results.map(answer)).collect()).sentence
    }

    #[test]
    fn an_element_is_lost_only_if_every_node_answers_without_it() {
        let of =
            |results| sentence(Op::new("read"), &[(0, "add", json!(7)), (1, "read", json!([]))], results);
        let (with, without) = (|| json!([1, 7]), || json!([1]));
        assert_eq!(of([without(), without(), without()]), "lost for good: no node has element 7");
        assert_eq!(
            of([with(), with(), with()]),
            "missing for a moment, on n2 only: every node has element 7 now"
        );
        assert_eq!(of([with(), without(), with()]), "still missing on n2: element 7 is only on n1 and n3");
        let partly = "still missing: no node that answered has element 7; n3 did not answer";
        assert_eq!(of([without(), without(), json!("down")]), partly);
        let twice = [(); 3].map(|()| json!([1, 2, 3, 4, 5, 7, 7]));
        let ops = [(0, "add", json!(7)), (1, "read", json!([7, 7]))];
        let repeated = "every node returns the same 7 elements (with 7 more than once)";
        assert_eq!(sentence(Op::new("read"), &ops, twice), repeated);
        let differs = "the nodes still disagree: element 1 is only on n1 and n2";
        let lists = [json!([1, 7]), json!([7, 1]), json!([7])];
        assert_eq!(sentence(Op::new("read"), &ops, lists), differs);
        assert_eq!(of([json!(9), json!(9), json!(9)]), "every node returns 9", "a counter has no elements");
    }

    #[test]
    fn a_register_that_was_written_again_is_only_compared_between_the_nodes() {
        let probe = || Op::new("read").value(json!([0, null]));
        let ops = [(0, "write", json!([4, 7])), (1, "read", json!([4, 6])), (2, "cas", json!([4, [6, 8]]))];
        let all = |value: i32| [(); 3].map(|()| json!([4, value]));
        assert_eq!(sentence(probe(), &ops[..2], all(6)), "lost for good: no node has value 7 in key 4");
        assert_eq!(sentence(probe(), &ops, all(8)), "every node returns 8 for key 4");
        let split = [json!([4, 8]), json!([4, 6]), json!([4, 8])];
        assert_eq!(
            sentence(probe(), &ops, split),
            "the nodes still disagree for key 4: 8 on n1 and n3; 6 on n2"
        );
    }

    #[test]
    fn the_appends_of_a_transaction_are_looked_for_in_their_keys() {
        let ops =
            [(0, "txn", json!([["append", 1, 5], ["append", 2, 6]])), (1, "txn", json!([["r", 2, null]]))];
        let results = [(); 3].map(|()| json!([["r", 1, [5]], ["r", 2, null]]));
        assert_eq!(sentence(Op::new("txn"), &ops, results), "lost for good: no node has element 6 in key 2");
    }
}
