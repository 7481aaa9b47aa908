//! Verdicts as they are told of a run. A checker knows processes alone; which node each of them talked to is known
//! here.

use std::collections::BTreeMap;

use squall_history::OpRef;
use squall_history::{Anomaly, History, Process, Type, Value, Verdict};

use crate::stats::operations::client_operations;
use crate::{RunConfig, RunData};

impl RunData {
    /// The verdict, with the node of each process that its sentences name. Where a set has lost an element, the
    /// sentence also says which nodes have it at the end.
    pub fn verdict_with_nodes(&self) -> Option<Verdict> {
        let mut verdict = self.verdict.clone()?;
        if !self.config.nodes.is_empty() {
            self.name(&mut verdict);
        }
        Some(verdict)
    }

    fn name(&self, verdict: &mut Verdict) {
        let config = &self.config;
        let named = |text: &mut String| *text = with_nodes(text, config);
        named(&mut verdict.summary);
        verdict.reason.iter_mut().for_each(named);
        for anomaly in &mut verdict.anomalies {
            named(&mut anomaly.sentence);
            anomaly.steps.iter_mut().for_each(named);
            if let Some(holders) = holders(config, &self.history, anomaly) {
                anomaly.sentence += &format!("; at the last read of each node, {holders}");
            }
        }
        verdict.parts.iter_mut().for_each(|part| self.name(part));
    }
}

/// The text with ` on NODE` after each `process 7`, and after `process 7's transaction`. Values, which stand in quotes,
/// stay as they are.
fn with_nodes(text: &str, config: &RunConfig) -> String {
    const WORD: &str = "rocess ";
    let mut out = String::with_capacity(text.len() + 32);
    let mut rest = text;
    while let Some(at) = rest.find(['"', 'p', 'P']) {
        let (before, from) = rest.split_at(at);
        out += before;
        let word_begins = !out.ends_with(|c: char| c.is_alphanumeric() || c == '-');
        let taken = if from.starts_with('"') {
            quoted(from)
        } else if let Some(digits) = from[1..].strip_prefix(WORD).filter(|_| word_begins) {
            1 + WORD.len() + digits.find(|c: char| !c.is_ascii_digit()).unwrap_or(digits.len())
        } else {
            1
        };
        let (piece, after) = from.split_at(taken);
        out += piece;
        rest = after;
        let process = piece.rsplit_once(' ').and_then(|(_, id)| id.parse().ok()).map(Process::Client);
        let process = process.filter(|_| !piece.starts_with('"'));
        if let Some(node) = process.and_then(|process| config.node_of(process)) {
            // "process 7's transaction on n2".
            if let Some(owned) = rest.strip_prefix("'s ") {
                let end = owned.find(' ').unwrap_or(owned.len());
                let (thing, after) = rest.split_at(3 + end);
                out += thing;
                rest = after;
            }
            out += &format!(" on {node}");
        }
    }
    out + rest
}

/// The length of the JSON text at the start, or of what is left of one that was cut with `…`.
fn quoted(text: &str) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' | '…' => return at + c.len_utf8(),
            _ => {}
        }
    }
    text.len()
}

/// Which nodes have an element at the end, where the anomaly is about one of a set: by the last read of each node.
fn holders(config: &RunConfig, history: &History, anomaly: &Anomaly) -> Option<String> {
    if !["lost-write", "stale-read"].contains(&anomaly.kind.as_str()) {
        return None;
    }
    let value = |event: OpRef<'_>| match (&anomaly.key, event.value()) {
        (Some(key), Value::Array(pair)) if pair.len() == 2 && pair[0] == *key => Some(pair[1].clone()),
        (Some(_), _) => None,
        (None, value) => Some(value),
    };
    let events = || anomaly.witness.iter().filter(|&&at| at < history.len()).map(|&at| history.get(at));
    let element = value(events().find(|event| event.f() == "add")?)?;
    let known = events().find(|event| event.kind() == Type::Ok)?.index();
    // By node, the completion of the read that began last.
    let mut last: BTreeMap<&str, OpRef<'_>> = BTreeMap::new();
    for read in client_operations(history).filter(|op| op.begun.f() == "read" && op.begun.index() > known) {
        let ok = read.ok().filter(|&ok| value(ok).is_some());
        last.extend(config.node_of(read.begun.process()).zip(ok));
    }
    let has = |&read: &OpRef<'_>| {
        value(read).is_some_and(|set| set.as_array().is_some_and(|set| set.contains(&element)))
    };
    let (with, without): (Vec<_>, Vec<_>) = last.into_iter().partition(|(_, read)| has(read));
    let [with, without] =
        [with, without].map(|nodes| nodes.into_iter().map(|(node, _)| node).collect::<Vec<_>>());
    let says = |nodes: &[&str], [one, many]: [&str; 2]| {
        format!("{} {} it", list(nodes), if nodes.len() == 1 { one } else { many })
    };
    let [have, lack] = [says(&with, ["has", "have"]), says(&without, ["lacks", "lack"])];
    // That one node lacks it has been said already.
    Some(match (with.len(), without.len()) {
        (0, 0 | 1) => return None,
        (0, _) => lack,
        (_, 0) => have,
        _ => format!("{have}, {lack}"),
    })
}

/// `n1, n2 and n3`.
fn list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_checkers::SetFull;
    use squall_history::{Checker, Op};

    use super::*;

    fn config() -> RunConfig {
        let nodes = ["n1", "n2", "n3"].map(String::from).into();
        RunConfig { nodes, concurrency: 3, ..RunConfig::default() }
    }

    #[test]
    fn each_process_is_named_with_its_node() {
        let cases = [
            ("read by process 1 at 1.500 s returned 12", "read by process 1 on n2 at 1.500 s returned 12"),
            ("process 3's transaction of 1.5 s read 2", "process 3's transaction on n1 of 1.5 s read 2"),
            ("Process 5", "Process 5 on n3"),
            // Values and keys are nobody's process, whole or cut.
            (r#"key "process 1": process 2"#, r#"key "process 1": process 2 on n3"#),
            (r#"read "a \" process 1 b" by process 0"#, r#"read "a \" process 1 b" by process 0 on n1"#),
            (r#"read "process 1 and… by process 0"#, r#"read "process 1 and… by process 0 on n1"#),
            ("subprocess 1, processes 1, process x, process 99999999999", ""),
        ];
        for (text, expected) in cases {
            let expected = if expected.is_empty() { text } else { expected };
            assert_eq!(with_nodes(text, &config()), expected);
        }
        assert_eq!(with_nodes("process 1", &RunConfig::default()), "process 1");
    }

    #[test]
    fn a_lost_element_is_told_with_the_nodes_that_have_it() {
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
            "{split}"
        );
    }
}
