//! Restarts the target after a fault has stopped it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures_util::future::join_all;
use squall_history::Receipt;
use squall_history::text::count;
use squall_targets::{BroughtUp, NodeHandle};
use tokio::time::Instant;

use crate::nemesis::{GOES_ON, Scene, joined};
use crate::recovery::await_ready;

/// How long a node may take to answer after it was started. Other nemeses wait meanwhile.
const ANSWERS: Duration = Duration::from_secs(5);

/// Keeps the target down on these nodes while a fault lasts, whether or not it is running now. Adds them to `held`.
pub(crate) fn hold_down(fault: &str, names: &[String], held: &mut BTreeSet<String>, on: &Scene<'_>) {
    names.iter().filter_map(|name| on.cluster.node(name)).for_each(|node| node.hold_down(fault));
    held.extend(names.iter().cloned());
}

/// Releases a fault's hold on the `touched` nodes where it ends, and removes them from the set. Restarts the target on
/// each of them, unless a fault of another kind holds it down.
pub(crate) async fn start_again(
    fault: &str,
    touched: &mut BTreeSet<String>,
    on: &Scene<'_>,
) -> Result<Receipt> {
    if touched.is_empty() {
        return Ok(Receipt::unconfirmed("no process had exited"));
    }
    let nodes = handles(on.ending(&*touched).iter(), on)?;
    if nodes.is_empty() {
        return Ok(Receipt::confirmed(GOES_ON));
    }
    let (mut started, mut receipts, mut failed) = (0, Vec::new(), None);
    nodes.iter().for_each(|node| node.let_run(fault));
    for (node, outcome) in nodes.iter().zip(bring_up_all(&nodes, on).await) {
        let evidence = match outcome {
            Ok(BroughtUp::HeldDown(by)) => held_down_by(&by),
            Ok(done) => {
                started += u64::from(done == BroughtUp::Started);
                match node.pids().await?.as_slice() {
                    [] => "started, but already exited".to_owned(),
                    [pid] => format!("pid {pid} runs"),
                    pids => format!("{} processes run", pids.len()),
                }
            }
            // Remember the first error, and continue with the other nodes.
            Err(error) => {
                failed = failed.or(Some(error));
                continue;
            }
        };
        // Confirmed regardless of what happens to the new processes: the fault had its effect.
        receipts.push((node.name().to_owned(), Receipt::confirmed(evidence)));
    }
    if let Some(error) = failed {
        return Err(error);
    }
    touched.retain(|node| on.stays_on(node));
    let receipt = joined(receipts);
    let evidence = match started {
        0 => receipt.evidence,
        n => format!("{} started: {}", count(n, "node"), receipt.evidence),
    };
    Ok(Receipt { evidence, ..receipt })
}

/// Restarts the target on the nodes where it has exited and no fault holds it down. Returns those nodes.
pub(crate) async fn start_ended(names: &[String], on: &Scene<'_>) -> Result<Vec<String>> {
    let mut started = Vec::new();
    for (name, outcome) in names.iter().zip(bring_up_all(&handles(names.iter(), on)?, on).await) {
        if outcome? == BroughtUp::Started {
            started.push(name.clone());
        }
    }
    Ok(started)
}

/// Adds the nodes that [`start_ended`] started to the evidence of a receipt.
pub(crate) fn with_started(mut receipt: Receipt, started: &[String]) -> Receipt {
    if !started.is_empty() {
        receipt.evidence += &format!("; {} started again", crate::words::nodes(started));
    }
    receipt
}

fn handles<'a, 'n>(names: impl Iterator<Item = &'n String>, on: &Scene<'a>) -> Result<Vec<&'a NodeHandle>> {
    names.map(|name| on.cluster.node(name).with_context(|| format!("there is no node {name}"))).collect()
}

/// Starts the target on these nodes: in order, or in a large cluster, where that would take seconds, all at once.
async fn bring_up_all(nodes: &[&NodeHandle], on: &Scene<'_>) -> Vec<Result<BroughtUp>> {
    let mut outcomes = Vec::new();
    for batch in nodes.chunks(if on.is_large() { usize::MAX } else { 1 }) {
        outcomes.extend(join_all(batch.iter().map(|node| on.bring_up(node))).await);
    }
    outcomes
}

/// The evidence for a node that other faults keep down.
pub(crate) fn held_down_by(faults: &[String]) -> String {
    format!("held down by {}", faults.join(", "))
}

/// Waits, with a time-out, until a node answers. Returns a description, and the time taken if it answered.
pub(crate) async fn answers(node: &NodeHandle, on: Scene<'_>) -> (String, Option<Duration>) {
    let began = Instant::now();
    let limit = on.scaled(ANSWERS);
    match await_ready(on.target, node, limit).await {
        Ok(()) => (format!("answers {} ms", began.elapsed().as_millis()), Some(began.elapsed())),
        Err(error) => (format!("does not answer {} s ({error:#})", limit.as_secs()), None),
    }
}
