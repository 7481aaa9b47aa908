//! Runs to look at: what clients saw of registers and of transactions, judged by the checkers.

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
