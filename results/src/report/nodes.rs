//! Adds node names to the verdict of a run. A checker sees only processes; the run's configuration says which node each
//! process talked to.

use std::collections::BTreeMap;

use squall_history::text::list;
use squall_history::{Anomaly, History, OpRef, Type, Value, Verdict, node_names};

use crate::old_formats::parse_sentence;
use crate::stats::operations::client_operations;
use crate::{RunConfig, RunData};

impl RunData {
    /// The verdict, with the node name added to each process that its sentences mention. If a set has lost an element,
    /// the sentence also says which nodes have that element at the end.
    pub fn verdict_with_nodes(&self) -> Option<Verdict> {
        let mut verdict = self.verdict.clone()?;
        self.name_nodes(&mut verdict);
        Some(verdict)
    }

    /// The versions of the nodes at the last event of an anomaly.
    fn versions_during(&self, anomaly: &Anomaly) -> Option<String> {
        let last = anomaly.witness.iter().filter(|&&at| at < self.history.len()).max()?;
        // A crash and an evaluation are recorded some time after they happen, and carry their own times.
        let event = self.history.get(*last);
        let own_ns = (!event.is_client()).then(|| event.value()["time_ns"].as_u64()).flatten();
        self.config.versions_at(own_ns.unwrap_or(event.time_ns()))
    }

    fn name_nodes(&self, verdict: &mut Verdict) {
        for sentence in verdict.sentences_mut() {
            if sentence.is_opaque() {
                *sentence = parse_sentence(sentence);
            }
            *sentence = sentence.with_nodes(|process| self.config.node_of(process));
        }
        if !self.config.nodes.is_empty() {
            for anomaly in &mut verdict.anomalies {
                if let Some(holders) = Holders::of(self, anomaly).sentence() {
                    anomaly.sentence.push(format!("; at the last read of each node, {holders}"));
                }
                if let Some(versions) = self.versions_during(anomaly) {
                    anomaly.sentence.push(format!("; the versions were {versions}"));
                }
            }
        }
        for part in &mut verdict.parts {
            self.name_nodes(part);
        }
    }
}

/// The nodes that have a missing element of a set, and those that lack it, according to each node's last read.
#[derive(Default)]
pub(super) struct Holders<'a> {
    pub(super) with: Vec<&'a str>,
    pub(super) without: Vec<&'a str>,
}

impl<'a> Holders<'a> {
    /// Both lists are empty for any other anomaly.
    pub(super) fn of(data: &'a RunData, anomaly: &Anomaly) -> Holders<'a> {
        let is_missing = crate::anomalies::reports_missing_element(&anomaly.kind);
        is_missing.then(|| Holders::read(&data.config, &data.history, anomaly)).flatten().unwrap_or_default()
    }

    /// `None` unless the witness has an add.
    pub(super) fn read(config: &'a RunConfig, history: &History, anomaly: &Anomaly) -> Option<Holders<'a>> {
        let key = anomaly.key.as_ref();
        let mut events = anomaly.witness.iter().filter(|&&at| at < history.len()).map(|&at| history.get(at));
        let element = value_at(key, events.clone().find(|event| event.f() == "add")?)?;
        let known = events.find(|event| event.kind() == Type::Ok)?.index();
        // For each node, the result of the read that began last.
        let mut last: BTreeMap<&str, Value> = BTreeMap::new();
        let reads =
            client_operations(history).filter(|op| op.begun.f() == "read" && op.begun.index() > known);
        // From the end, because each read holds a whole set, and decoding them all is slow.
        for read in Vec::from_iter(reads).into_iter().rev() {
            if let Some(node) = config.node_of(read.begun.process())
                && !last.contains_key(node)
                && let Some(value) = read.ok().and_then(|ok| value_at(key, ok))
            {
                last.insert(node, value);
            }
        }
        let mut last = Vec::from_iter(last);
        last.sort_by_key(|(node, _)| node_names::order(node));
        let mut holders = Holders::default();
        for (node, value) in last {
            match value {
                Value::Array(set) if set.contains(&element) => holders.with.push(node),
                _ => holders.without.push(node),
            }
        }
        Some(holders)
    }

    fn sentence(&self) -> Option<String> {
        let have = clause(&self.with, "has", "have");
        let lack = clause(&self.without, "lacks", "lack");
        // The anomaly's sentence already says that one node lacks the element.
        Some(match (self.with.len(), self.without.len()) {
            (0, 0 | 1) => return None,
            (0, _) => lack,
            (_, 0) => have,
            _ => format!("{have}, {lack}"),
        })
    }
}

/// The value of an event. Given a key, the event must have the value `[key, value]`.
fn value_at(key: Option<&Value>, event: OpRef<'_>) -> Option<Value> {
    match (key, event.value()) {
        (Some(key), Value::Array(pair)) if pair.len() == 2 && pair[0] == *key => Some(pair[1].clone()),
        (Some(_), _) => None,
        (None, value) => Some(value),
    }
}

/// A clause such as `n1 and n2 have it`, with the form of the verb that suits the number of nodes.
fn clause(nodes: &[&str], one: &str, many: &str) -> String {
    let names = if nodes.len() > node_names::FEW { node_names::brief(nodes, ", ") } else { list(nodes) };
    format!("{names} {} it", if nodes.len() == 1 { one } else { many })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_checkers::SetFull;
    use squall_history::{Checker, Op, Process};

    use super::*;

    fn config() -> RunConfig {
        let nodes = ["n1", "n2", "n3"].map(String::from).into();
        RunConfig { nodes, concurrency: 3, ..RunConfig::default() }
    }

    #[test]
    fn a_lost_element_is_reported_with_the_nodes_that_have_it() {
        let by = |process: u32, at: u64, f: &'static str, asked: Value, told: Value| {
            let op = Op::new(f).process(Process::Client(process));
            let end = op.clone().kind(Type::Ok).value(told).at((at + 1) * 1_000_000_000);
            [op.value(asked).at(at * 1_000_000_000), end]
        };
        let told = |reads: [Value; 3]| {
            let [one, two, three] = reads;
            let ops = [
                by(0, 1, "add", json!(7), json!(7)),
                by(1, 3, "read", json!(null), json!([])),
                by(0, 5, "read", json!(null), one),
                by(1, 7, "read", json!(null), two),
                by(2, 9, "read", json!(null), three),
            ];
            let history: History = ops.into_iter().flatten().collect();
            let verdict = Some(SetFull::new().linearizable().check(&history));
            let data = RunData { config: config(), history, verdict, ..RunData::default() };
            data.verdict_with_nodes().unwrap().anomalies.remove(0).sentence
        };
        assert_eq!(
            told([json!([]), json!([]), json!([])]),
            "7 is lost: process 0 on n1 added it and got ok at 2.000 s, and process 1 on n2 read the set without \
             it at 4.000 s, as did all later reads; at the last read of each node, n1, n2 and n3 lack it"
        );
        let split = told([json!([]), json!([7]), json!([7])]);
        assert!(
            split.ends_with("; at the last read of each node, n2 and n3 have it, n1 lacks it"),
            "{split:?}"
        );
    }
}
