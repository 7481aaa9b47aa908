//! The age of the data that a power failure discarded before an anomaly.

use squall_history::{Anomaly, Crash, Fault, FaultEvent, faults};

use super::blame::{self, When};
use super::ops::Ops;
use super::units::span;
use crate::RunData;
use crate::anomalies::broken_evaluation;

/// For each node in the receipt of a power failure, the age in milliseconds of the oldest change that it lost.
fn ages(event: &FaultEvent) -> impl Iterator<Item = (u64, &String)> {
    let nodes = event.receipt.iter().flat_map(|receipt| &receipt.measured);
    nodes.filter_map(|(node, measured)| Some((measured["oldest_ms"].as_f64()? as u64, node)))
}

/// A sentence on the age of the data that was lost in the power failures that may explain an anomaly. `None` if there
/// was none, or if its receipt has no age.
pub(crate) fn lost_data(data: &RunData, anomaly: &Anomaly) -> Option<String> {
    data.faults.iter().flat_map(ages).next()?;
    let (bands, rows) =
        (faults(&data.faults, data.history.end_ns()), Ops::of(&data.history).witness(anomaly));
    let crashes = Crash::all(&data.history);
    let crash = crashes.iter().find(|(event, _)| anomaly.witness == [*event]).map(|(_, crash)| crash);
    // The state that a crash, a failed recovery or a single operation shows may stem from any earlier time.
    let from_ns = rows.iter().filter(|_| rows.len() > 1).map(|row| row.start_ns).min().unwrap_or(0);
    let to_ns = rows.iter().map(|row| row.end_ns).max().unwrap_or(u64::MAX);
    let to_ns = broken_evaluation(&data.history, anomaly).map_or(to_ns, |evaluation| evaluation.time_ns);
    let oldest = |fault: &Fault| {
        let ages = data.faults.iter().filter(|event| event.id == fault.id).flat_map(ages);
        ages.filter(|(_, node)| crash.is_none_or(|crash| crash.node == **node)).max()
    };
    let effects = squall_history::JournalEffects::new(&data.faults);
    let named = blame::faults(data, &effects, anomaly, &rows, &bands);
    let blamed = named.iter().find_map(|near| Some((oldest(near.fault)?, near.when)));
    let between =
        || bands.iter().filter(|fault| (from_ns..=to_ns).contains(&fault.start_ns)).filter_map(oldest).max();
    let (oldest_ms, node) = blamed.map(|(oldest, _)| oldest).or_else(between)?;
    let own = match blamed {
        Some((_, When::Between(ns))) if crate::anomalies::reports_loss(&anomaly.kind) => {
            format!("the lost write was {} old; ", span(ns))
        }
        _ => String::new(),
    };
    Some(format!(
        "{own}the oldest change that a power failure discarded was {} old, on {node}; Linux writes data back after \
         about 30 s, so a real machine is unlikely to lose older data",
        span(oldest_ms.max(1).saturating_mul(1_000_000))
    ))
}
