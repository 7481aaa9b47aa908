//! Sample runs for the reports: histories of registers and transactions, with the checkers' verdicts.

use squall_checkers::check;
use squall_history::History;
use squall_results::{RunConfig, RunData};
use squall_testkit::histories::reports;
pub(crate) use squall_testkit::histories::reports::transactions;

/// A history that squall did not record, with its verdict.
pub(crate) fn foreign(history: History) -> RunData {
    RunData { id: "history.edn".into(), verdict: Some(check(&history)), history, ..RunData::default() }
}

/// A run on registers in which `stale` of the `ops` operations are stale reads during a partition.
pub(crate) fn registers(ops: usize, stale: usize) -> RunData {
    let config = RunConfig {
        argv: vec!["squall".into(), "test".into()],
        target: "refkv".into(),
        workload: "registers".into(),
        nodes: ["n1", "n2", "n3"].map(String::from).into(),
        concurrency: reports::CLIENTS as u32,
        ..RunConfig::default()
    };
    RunData {
        id: "20261223-refkv-registers".into(),
        config,
        faults: reports::partition(),
        ..foreign(reports::registers(ops, stale))
    }
}

/// The same run on 100 nodes, of which its partition cuts off the first 40.
pub(crate) fn on_a_hundred_nodes(mut data: RunData) -> RunData {
    let nodes: Vec<String> = (1..=100).map(|number| format!("n{number}")).collect();
    let (first, rest) = nodes.split_at(40);
    let deaf = first.iter().map(|node| (node, rest)).chain(rest.iter().map(|node| (node, first)));
    data.faults[0].args = serde_json::json!({"grudge": deaf.collect::<std::collections::BTreeMap<_, _>>()});
    data.faults.iter_mut().for_each(|event| event.nodes.clone_from(&nodes));
    data.config.nodes = nodes;
    data
}
