//! Finds the errors that keep running nodes from serving after the faults were healed.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use serde_json::Value;
use squall_checkers::history::{FinalRecovery, Silence};
use squall_node::agent::persistent_error;
use squall_targets::Cluster;

use crate::run::Context;

/// The number of lines that are read from the end of each part of a log.
const LINES: usize = 5000;

/// The number of nodes whose logs are searched.
const NODES_MAX: usize = 16;

/// The value of the event of the last recovery, with the [`errors`] that explain its failure.
pub(super) async fn explained(
    run: &Context,
    cluster: &Cluster,
    last: &FinalRecovery,
    times_ns: [i64; 2],
) -> serde_json::Result<Value> {
    let mut value = serde_json::to_value(last)?;
    let errors = errors(run, cluster, last, times_ns).await;
    if !errors.is_empty() {
        value[FinalRecovery::LOGGED] = serde_json::to_value(errors)?;
    }
    Ok(value)
}

/// For each node that has failed to recover, the error that it keeps logging, if any. If all nodes answer and the
/// cluster does not work, every node is a suspect. The times are those of the first fault and of the last healing.
async fn errors(
    run: &Context,
    cluster: &Cluster,
    last: &FinalRecovery,
    [first_ns, healed_ns]: [i64; 2],
) -> BTreeMap<String, String> {
    let Some(expected) = last.expected.as_ref().filter(|_| !last.is_complete()) else {
        return BTreeMap::new();
    };
    let is_silent = |node: &str| {
        last.recovery
            .silent
            .get(node)
            .is_some_and(|said| !matches!(Silence::decode(said), Silence::Unsettled(_)))
    };
    let mut nodes =
        Vec::from_iter(cluster.nodes.iter().filter(|it| !expected.excused.contains_key(it.name())));
    nodes.sort_by_key(|node| !is_silent(node.name()));
    nodes.truncate(NODES_MAX);
    let is_any_silent = nodes.iter().any(|node| is_silent(node.name()));
    // A log that cannot be fetched has no lines to quote.
    join_all(nodes.iter().map(|node| node.fetch_logs())).await;
    let config = run.stored_config();
    let logs =
        Vec::from_iter(nodes.iter().map(|it| (it.name(), run.folder.stamped_logs(&config, it.name()))));
    let is_suspect = |node: &str| !is_any_silent || is_silent(node);
    let healthy = String::from_iter(logs.iter().flat_map(|(node, logs)| {
        let until_ns = if is_suspect(node) { first_ns } else { i64::MAX };
        logs.iter().map(move |log| text(log, i64::MIN, until_ns))
    }));
    let suspects = logs.iter().filter(|(node, _)| is_suspect(node));
    let errors = suspects.filter_map(|(node, logs)| {
        let error = logs.iter().find_map(|log| {
            let (during, after) = (text(log, first_ns, healed_ns), text(log, healed_ns, i64::MAX));
            persistent_error(&healthy, &format!("{during}{after}"), during.len(), is_silent(node))
        })?;
        Some(((*node).to_owned(), error))
    });
    // Different lines on different nodes more likely show one failure than several, so only the first is kept.
    errors.take(1).collect()
}

/// The last lines of a log between two times.
fn text(log: &[(i64, String)], from_ns: i64, until_ns: i64) -> String {
    let lines = Vec::from_iter(log.iter().filter(|(time_ns, _)| (from_ns..until_ns).contains(time_ns)));
    lines[lines.len().saturating_sub(LINES)..].iter().flat_map(|(_, line)| [line.as_str(), "\n"]).collect()
}
