//! The table of anomalies: their families, and what they mean for findings and reports.
//!
//! A *family* holds the names that different checkers give to one defect. An anomaly that is not in the table is a
//! family of its own. The ids of findings depend on the families, so a name must not move to another.

use squall_history::{Anomaly, DeadLoop, Evaluation, FinalRecovery, History, RuleTotals, Verdict};

pub(crate) const LOST_WRITE: &str = "lost-write";
pub(crate) const STALE_READ: &str = "stale-read";
pub(crate) const NONLINEARIZABLE: &str = "nonlinearizable";
pub(crate) const DIVERGENCE: &str = "divergence";
pub(crate) const CRASH: &str = "crash";
pub(crate) const NOT_RECOVERED: &str = FinalRecovery::ANOMALY;

/// Whether an anomaly says that data is gone. Before the final reads, the reads that missed the data may only be stale.
pub fn is_loss(anomaly: &Anomaly) -> bool {
    matches!(anomaly.kind.as_str(), LOST_WRITE | "dirty-read")
}

/// The kind of mistake that a family shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meaning {
    /// Data is missing, repeated or different. Anomalies that are not in the table have this meaning.
    WrongData,
    /// Operations took effect in a wrong order.
    WrongOrder,
    /// A read returned a value that no successful operation wrote.
    UnwrittenValue,
    /// A queue, a stream or a collection has an item that no successful operation added.
    UnwrittenItem,
    /// Nodes or clients coordinate badly, whatever their data.
    Coordination,
    /// A node has died, or does not serve.
    NodeFailure,
}

/// Each family: its name, its meaning, and its other members.
const FAMILIES: [(&str, Meaning, &[&str]); 31] = [
    (
        LOST_WRITE,
        Meaning::WrongData,
        &["lost-append", "lost-element", "lost", "too-low", "incompatible-order", "inconsistent-offsets"],
    ),
    ("duplicate", Meaning::WrongData, &["duplicate-elements", "duplicate-dequeue"]),
    (DIVERGENCE, Meaning::WrongData, &["diverged"]),
    (
        STALE_READ,
        Meaning::WrongOrder,
        &[
            NONLINEARIZABLE,
            "not-sequential",
            "read-your-writes",
            "monotonic-reads",
            "write-co-read",
            "write-co-init-read",
            "write-hb-init-read",
            "G-single-realtime",
            "G-single-process",
        ],
    ),
    ("write-skew", Meaning::WrongOrder, &["G2-item"]),
    ("monotonic-writes", Meaning::WrongOrder, &[]),
    ("writes-follow-reads", Meaning::WrongOrder, &[]),
    ("cyclic-co", Meaning::WrongOrder, &[]),
    ("cyclic-cf", Meaning::WrongOrder, &[]),
    ("cyclic-hb", Meaning::WrongOrder, &[]),
    ("lost-update", Meaning::WrongOrder, &[]),
    ("long-fork", Meaning::WrongOrder, &[]),
    ("fractured-read", Meaning::WrongOrder, &[]),
    ("G0", Meaning::WrongOrder, &[]),
    ("G1c", Meaning::WrongOrder, &[]),
    ("G-single", Meaning::WrongOrder, &[]),
    ("G-nonadjacent", Meaning::WrongOrder, &[]),
    ("aborted-read", Meaning::UnwrittenValue, &["G1a", "dirty-update"]),
    ("phantom-read", Meaning::UnwrittenValue, &["thin-air-read", "unwritten-read"]),
    ("phantom", Meaning::UnwrittenItem, &[]),
    ("phantom-dequeue", Meaning::UnwrittenItem, &[]),
    ("phantom-event", Meaning::UnwrittenItem, &[]),
    ("element-from-nowhere", Meaning::UnwrittenItem, &[]),
    ("aborted", Meaning::UnwrittenItem, &[]),
    ("aborted-dequeue", Meaning::UnwrittenItem, &[]),
    ("aborted-event", Meaning::UnwrittenItem, &[]),
    ("two-leaders", Meaning::Coordination, &[]),
    ("herd", Meaning::Coordination, &[]),
    ("still-refused", Meaning::Coordination, &[]),
    (CRASH, Meaning::NodeFailure, &[]),
    (NOT_RECOVERED, Meaning::NodeFailure, &[DeadLoop::ANOMALY]),
];

fn row(kind: &str) -> Option<(&'static str, Meaning)> {
    let found = FAMILIES.iter().find(|(family, _, members)| *family == kind || members.contains(&kind));
    found.map(|&(family, meaning, _)| (family, meaning))
}

/// The name of the family that an anomaly belongs to.
pub(crate) fn family(kind: &str) -> &str {
    row(kind).map_or(kind, |(family, _)| family)
}

fn meaning(kind: &str) -> Meaning {
    row(kind).map_or(Meaning::WrongData, |(_, meaning)| meaning)
}

/// The name of a family without the suffix that the cycles through real time or through a process have.
pub(crate) fn without_edge(family: &str) -> &str {
    family.trim_end_matches("-realtime").trim_end_matches("-process")
}

/// Whether checkers may report one mistake under both of these names.
pub(crate) fn are_related(kinds: [&str; 2]) -> bool {
    let [one, other] = kinds.map(|kind| meaning(without_edge(kind)));
    one == other && matches!(one, Meaning::WrongOrder | Meaning::UnwrittenValue)
}

/// Whether a loss of data can show as this anomaly.
pub(crate) fn may_follow_loss(kind: &str) -> bool {
    matches!(meaning(kind), Meaning::WrongData | Meaning::WrongOrder | Meaning::NodeFailure)
}

/// The loop that an anomaly of this verdict reports. Such anomalies are in the order of the loops.
pub(crate) fn dead_loop(history: &History, verdict: &Verdict, anomaly: &Anomaly) -> Option<DeadLoop> {
    let mut of_loops = verdict.all_anomalies().into_iter().filter(|other| other.kind == DeadLoop::ANOMALY);
    let nth = of_loops.position(|other| other == anomaly)?;
    DeadLoop::all(history).into_iter().nth(nth)
}

pub(crate) fn is_node_failure(kind: &str) -> bool {
    meaning(kind) == Meaning::NodeFailure
}

/// Whether the checker itself says that something was lost. This goes by the name, so that it holds for a user's too.
pub(crate) fn reports_loss(kind: &str) -> bool {
    kind.starts_with("lost")
}

/// Whether the checker of a set reports an element that a read lacks under this name.
pub(crate) fn reports_missing_element(kind: &str) -> bool {
    [LOST_WRITE, STALE_READ].contains(&kind)
}

/// The evaluation that an anomaly reports, if it is a broken rule.
pub fn broken_evaluation(history: &History, anomaly: &Anomaly) -> Option<Evaluation> {
    let event =
        anomaly.witness.first().filter(|&&at| anomaly.kind == RuleTotals::ANOMALY && at < history.len());
    Evaluation::of(history.get(*event?))
}

/// The time by which stored traces and suspects refer to a broken rule or a failed recovery.
pub(crate) fn broken_ns(history: &History, anomaly: &Anomaly) -> Option<u64> {
    match anomaly.witness.first() {
        Some(&event) if family(&anomaly.kind) == NOT_RECOVERED && event < history.len() => {
            Some(history.get(event).time_ns())
        }
        _ => broken_evaluation(history, anomaly).map(|evaluation| evaluation.time_ns),
    }
}
