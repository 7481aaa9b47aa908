//! The context of an anomaly: what the nodes logged, sent and lost around it, and what they held after healing.

mod accesses;
pub(super) mod changes;
pub(super) mod clues;
pub(super) mod lamport;
pub(super) mod lanes;
pub(super) mod links;
pub(crate) mod listing;
pub(super) mod mentions;
pub(crate) mod reread;
pub(super) mod sequence;
mod traces;

use std::collections::BTreeSet;

use maud::{Markup, html};
use squall_history::node_names::FEW;

use self::clues::Clues;
use super::anomaly::Found;
use super::html::{capitalized, prose};
use crate::anomalies::{NOT_RECOVERED, family};
use crate::store::evidence::Evidence;
use crate::store::evidence::logs::Logs;
use crate::store::evidence::traffic::Traffic;
use crate::store::points::PointsFile;
use crate::{RoleChange, Run, RunData};

/// How far the context of an anomaly extends before and after its operations.
const BEFORE_NS: i64 = 1_000_000_000;
const AFTER_NS: i64 = 500_000_000;

/// The context extends to the start and healing of a fault shown with the anomaly, if they are within this distance.
const FAULT_WITHIN_NS: i64 = 5_000_000_000;

/// The number of cards that include log lines and packets, and the number that include a diagram. Both are large.
const CARDS_WITH_CONTEXT: usize = 8;
const CARDS_WITH_DIAGRAM: usize = 2;

/// The evidence of a stored run, loaded for its report. Empty for a history that has no run folder.
#[derive(Default)]
pub(super) struct Context<'a> {
    run: Option<&'a Run>,
    pub(super) evidence: Evidence,
    pub(super) logs: Logs,
    pub(super) roles: Vec<RoleChange>,
    pub(super) traffic: Option<Traffic>,
    /// The calls around the faults at calls, and the traces.
    pub(super) points: PointsFile,
    clues: Clues,
}

/// The time and the nodes around an anomaly.
pub(super) struct Window {
    pub(super) times: [i64; 2],
    /// The indices of the nodes that the anomaly's operations and faults touched. In a small cluster, all nodes.
    pub(super) nodes: BTreeSet<usize>,
}

impl Window {
    /// The window around an anomaly; `None` if the anomaly has no operations.
    pub(super) fn of(data: &RunData, found: &Found<'_>, roles: &[RoleChange]) -> Option<Window> {
        let (start_ns, end_ns) = found.extent().map(|(start, end)| (start as i64, end as i64))?;
        let named = || found.faults.iter().map(|near| near.fault);
        let fault_ns = named().map(|fault| fault.start_ns as i64).min().unwrap_or(start_ns);
        let mut from_ns = fault_ns.max(start_ns - FAULT_WITHIN_NS).min(start_ns - BEFORE_NS);
        // A failure to recover is reported long after the last fault, so extend the window back to that fault, and to
        // the suspects.
        if let Some(last) = data.faults.last().filter(|_| family(&found.anomaly.kind) == NOT_RECOVERED) {
            let first = found.calls.faults.iter().find(|fault| fault.suspicion.is_some());
            from_ns = from_ns.min(first.map_or(last.time_ns, |fault| fault.time_ns) as i64 - BEFORE_NS);
        }
        // Nodes often log the problem only once they are reconnected.
        let healed = named().map(|fault| fault.end_ns as i64).filter(|&ns| ns <= end_ns + FAULT_WITHIN_NS);
        let times = [from_ns.max(0), healed.fold(end_ns, i64::max) + AFTER_NS];
        let all = &data.config.nodes;
        if all.len() <= FEW {
            return Some(Window { times, nodes: (0..all.len()).collect() });
        }
        let asked = found.rows.iter().map(|row| data.history.get(row.first as usize).process());
        let mut names: BTreeSet<&str> = asked.filter_map(|process| data.config.node_of(process)).collect();
        let small = found.faults.iter().filter(|near| near.fault.nodes.len() <= FEW);
        names.extend(small.flat_map(|near| &near.fault.nodes).map(String::as_str));
        names.extend(found.crash.iter().map(|crash| crash.node.as_str()));
        names.extend(found.rule.iter().filter_map(|evaluation| evaluation.node.as_deref()));
        let has_led = |node: &&String| {
            lanes::terms(roles, node, u64::MAX >> 1)
                .any(|(_, from, to)| from as i64 <= times[1] && times[0] <= to as i64)
        };
        names.extend(all.iter().filter(has_led).map(String::as_str));
        let is_involved = |node: &usize| names.is_empty() || names.contains(all[*node].as_str());
        Some(Window { times, nodes: (0..all.len()).filter(is_involved).collect() })
    }
}

impl<'a> Context<'a> {
    pub(super) fn of(run: Option<&'a Run>, data: &RunData, worst: Option<&Found<'_>>) -> Context<'a> {
        let Some(run) = run else { return Context::default() };
        let moments = worst.map(moments).unwrap_or_default();
        let (mut evidence, logs) = (run.evidence(), run.logs_for_report(&data.config, &moments));
        if let Some(after) = &mut evidence.after_healing {
            after.witness =
                after.witness.iter().filter_map(|&event| data.history.position_of(event)).collect();
        }
        let clues = if worst.is_some() { Clues::of(&logs.lines, &evidence) } else { Clues::default() };
        Context {
            run: Some(run),
            evidence,
            logs,
            roles: run.roles(),
            traffic: run.traffic(&data.config),
            points: worst.and_then(|_| run.points_file().ok()).unwrap_or_default(),
            clues,
        }
    }

    /// The log lines around an anomaly that are most likely to name its cause.
    pub(super) fn clues(&self, window: &Window) -> Vec<clues::Clue<'_>> {
        self.clues.around(&self.logs.lines, window)
    }

    /// The faults at calls in the `nth` most important card, from 1.
    pub(super) fn calls(&self, data: &RunData, found: &Found<'_>, nth: usize) -> Markup {
        let cards = if found.calls.faults.len() == 1 { CARDS_WITH_CONTEXT } else { CARDS_WITH_DIAGRAM };
        let faults = sequence::render(found, if nth <= cards { &self.points.calls } else { &[] });
        let broken_ns = crate::anomalies::broken_ns(&data.history, found.anomaly);
        let traced = self.points.traces.iter().find(|it| Some(it.broken_ns) == broken_ns);
        let Some(traced) = traced.filter(|it| !it.failed.steps.is_empty()) else { return faults };
        let remark =
            if found.rule.is_some() { "named by the rule" } else { "the first of those that kept failing" };
        html! {
            (traces::render(traced, &found.calls.faults, remark))
            @if !found.calls.is_empty() { details { summary { "All faults at calls before it" } (faults) } }
        }
    }

    /// The context in the `nth` most important card, from 1.
    pub(super) fn card(&self, data: &RunData, found: &Found<'_>, nth: usize) -> Markup {
        let window = Window::of(data, found, &self.roles).filter(|_| nth <= CARDS_WITH_CONTEXT);
        let Some(window) = window else { return html! {} };
        html! {
            @if let Some(after) = self.evidence.after_healing_of(found.anomaly) {
                h4 { "After healing" }
                p.after-healing { (prose(&capitalized(&after.sentence))) "." }
            }
            (changes::render(&changes::before(&data.faults, found.extent().map_or(0, |(_, end_ns)| end_ns as i64))))
            @if let Some(evaluation) = &found.rule {
                (mentions::render(&mentions::lines(evaluation, &self.logs), &data.config.nodes))
            }
            @if !self.logs.lines.is_empty() {
                (clues::render(&self.clues(&window), &self.logs, &window, &data.config.nodes))
            }
            @if let Some(run) = self.run.filter(|_| nth <= CARDS_WITH_DIAGRAM) {
                @let messages = run.messages_near(&data.config, &lamport::nodes(data, found, &window), &moments(found));
                (lamport::render(data, found, &messages))
            }
            @if let Some(traffic) = &self.traffic { (links::in_card(traffic, &window, &data.config.nodes)) }
        }
    }
}

/// The times near which the message diagram picks its messages: the starts and ends of a witness' first and last
/// operations, and the starts of its faults.
fn moments(found: &Found<'_>) -> Vec<i64> {
    let rows = found.rows.iter().take(8).chain(found.rows.iter().skip(8).rev().take(8));
    let faults = found.faults.iter().take(2).map(|near| near.fault.start_ns);
    let broken = found.rule.iter().map(|evaluation| evaluation.time_ns);
    rows.flat_map(|row| [row.start_ns, row.end_ns]).chain(broken).chain(faults).map(|ns| ns as i64).collect()
}

/// A time on the clock of the history, which is negative during start-up: `-0.250 s`.
pub(super) fn moment(time_ns: i64) -> String {
    format!("{:.3} s", time_ns as f64 / 1e9)
}
