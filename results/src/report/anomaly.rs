//! The anomalies of a verdict, with the details that the report page needs for each.

use serde_json::Value;
use squall_history::sentence::{Mark, Meaning};
use squall_history::{Anomaly, Crash, Evaluation, Fault, JournalEffects, Sentence, Verdict, fault_names};

use super::blame::{self, Near};
use super::html::capitalized;
use super::ops::{OpRow, Ops};
use crate::anomalies::broken_evaluation;
use crate::{CallStory, RunData, line_kind};

/// The maximum number of anomalies in cards; more would slow the page down. The rest are still marked on the
/// timeline and listed in the verdict.
pub(crate) const CARDS: usize = 100;

/// The time that is shown before an event without a duration, such as a crash.
const MARGIN_NS: u64 = 500_000_000;

/// The number of log lines that identify a crash. A Rust panic has its message on the second.
const CRASH_LINES: usize = 2;

/// An anomaly with the details that the report page needs.
pub(crate) struct Found<'a> {
    pub(crate) checker: &'a str,
    pub(crate) anomaly: &'a Anomaly,
    /// The operations of the witness, sorted by start time.
    pub(crate) rows: Vec<OpRow>,
    /// The edges of the anomaly's cycle. Each operation is identified by the index of its first event.
    pub(crate) edges: Vec<(u32, u32)>,
    /// The faults that overlap the witness' operations, or else the nearest fault.
    pub(crate) faults: Vec<Near<'a>>,
    /// The faults at calls between services that came before the anomaly.
    pub(crate) calls: CallStory,
    /// The crash that the anomaly reports, if any.
    pub(crate) crash: Option<Crash>,
    /// The evaluation that the anomaly reports, if it is a broken rule. `rows` then mention its values.
    pub(crate) rule: Option<Evaluation>,
    /// The names of the run's nodes.
    pub(crate) nodes: &'a [String],
}

impl Found<'_> {
    /// Whether the anomaly is a cycle, and the operation that starts at event `first` supports it without being in it.
    pub(crate) fn is_outside_cycle(&self, first: u32) -> bool {
        !self.edges.is_empty()
            && self.edges.iter().all(|&(from, to)| from != first && to != first)
            && self.edges.iter().all(|&(_, to)| self.edges.iter().any(|&(from, _)| from == to))
    }

    /// Whether the anomaly or an edge of its cycle mentions this key. The proof's first steps describe the edges.
    pub(crate) fn names_key(&self, key: &Value) -> bool {
        let Anomaly { sentence, steps, edges, .. } = self.anomaly;
        let steps = steps.iter().take(if edges.is_empty() { steps.len() } else { edges.len() });
        let named = Meaning::Key(key.clone());
        self.anomaly.key.as_ref() == Some(key) || steps.chain([sentence]).any(|text| text.has(&named))
    }

    /// The headline of the anomaly, and the rest of its sentence.
    pub(crate) fn headline(&self) -> (String, String) {
        let (first, then) = self.anomaly.sentence.headline();
        // The details of a rule are the user's words.
        (self.headed(first), if self.rule.is_some() { then.to_owned() } else { self.headed(then) })
    }

    /// Capitalizes a text unless it begins with a name. Both halves of a crash's sentence begin with that of a process.
    fn headed(&self, text: &str) -> String {
        let first_word = text.split([' ', ',']).next().unwrap_or_default();
        let begins_with_name = self.crash.is_some() || self.nodes.iter().any(|node| node == first_word);
        if begins_with_name { text.to_owned() } else { capitalized(text) }
    }

    /// The faults to name beside the anomaly. Several faults at calls are listed together instead, because the one
    /// nearest in time is no likelier to be the cause.
    pub(crate) fn named_faults(&self) -> Vec<&Near<'_>> {
        self.faults.iter().filter(|near| !self.calls.lists(near.fault.id)).collect()
    }

    /// The second half of the [`headline`](Self::headline) in two parts: its own words, and the faults at calls.
    pub(crate) fn lead(&self) -> [String; 2] {
        let (_, then) = self.headline();
        match self.calls.clause() {
            None => [then, String::new()],
            Some(clause) if then.is_empty() => [then, capitalized(&clause)],
            Some(_) => [then.trim_end_matches(['.', ' ']).to_owned(), self.calls.told("")],
        }
    }

    /// The steps of the proof, without those that only repeat an operation.
    pub(crate) fn reasons(&self) -> Vec<&Sentence> {
        self.anomaly.steps.iter().filter(|step| !step.has(&Meaning::Mark(Mark::Operation))).collect()
    }

    /// The time span of the witness, from its earliest start to its latest end.
    pub(crate) fn extent(&self) -> Option<(u64, u64)> {
        if let Some(Evaluation { time_ns, .. }) = self.rule {
            let starts = self.rows.iter().map(|row| row.start_ns);
            return Some((starts.fold(time_ns.saturating_sub(MARGIN_NS), u64::min), time_ns));
        }
        let start = self.rows.iter().map(|row| row.start_ns).min()?;
        let margin = if self.rows.iter().any(|row| row.client) { 0 } else { MARGIN_NS };
        Some((start.saturating_sub(margin), self.rows.iter().map(|row| row.end_ns).max()?))
    }
}

/// Every anomaly of a verdict and its parts, in order.
pub(crate) fn find<'a>(
    verdict: &'a Verdict,

    data: &'a RunData,
    ops: &Ops,
    bands: &'a [Fault],
) -> Vec<Found<'a>> {
    let history = &data.history;
    let effects = JournalEffects::new(&data.faults);
    let mut found = Vec::new();
    let crashes = Crash::all(history);
    for verdict in with_parts(verdict) {
        for anomaly in &verdict.anomalies {
            let rows = ops.witness(anomaly);
            let faults = blame::faults(data, &effects, anomaly, &rows, bands);
            let mut edges = Vec::new();
            for edge in &anomaly.edges {
                if let Some(from) = ops.of_event(edge.from)
                    && let Some(to) = ops.of_event(edge.to)
                {
                    edges.push((from.first, to.first));
                }
            }
            let crash =
                crashes.iter().find(|(event, _)| anomaly.witness == [*event]).map(|(_, crash)| crash.clone());
            let checker = &verdict.checker;
            let nodes = &data.config.nodes;
            let rule = broken_evaluation(history, anomaly);
            let calls = CallStory::before(anomaly, data);
            found.push(Found { checker, anomaly, rows, edges, faults, calls, crash, rule, nodes });
        }
    }
    found
}

/// The facts that anomalies of one cause have in common.
#[derive(PartialEq)]
enum Likeness<'a> {
    /// The name of the rule.
    Rule(&'a str),
    /// The process, the signal, and the kinds of the log lines, whichever node and fault it was.
    Crash(&'a str, Option<&'a str>, Vec<u32>),
    /// The kind of the anomaly, and the class of the fault that its card names first.
    Other(&'a str, Option<&'a str>),
}

impl<'a> Likeness<'a> {
    fn of(found: &'a Found<'_>) -> Likeness<'a> {
        match (&found.rule, &found.crash) {
            (Some(broken), _) => Likeness::Rule(&broken.rule.name),
            (_, Some(crash)) => {
                let lines = crash.log.iter().take(CRASH_LINES).map(|line| line_kind(line));
                Likeness::Crash(&crash.process, crash.signal.as_deref(), lines.collect())
            }
            _ => {
                let class = found.faults.first().map(|near| fault_names::class(&near.fault.fault));
                Likeness::Other(&found.anomaly.kind, class)
            }
        }
    }
}

/// The indices of the anomalies of each cause. Groups and their members keep the order of `found`.
pub(crate) fn by_cause(found: &[Found<'_>]) -> Vec<Vec<usize>> {
    let mut groups: Vec<(Likeness<'_>, Vec<usize>)> = Vec::new();
    for (at, likeness) in found.iter().map(Likeness::of).enumerate() {
        match groups.iter_mut().find(|(other, _)| *other == likeness) {
            Some((_, members)) => members.push(at),
            None => groups.push((likeness, vec![at])),
        }
    }
    groups.into_iter().map(|(_, members)| members).collect()
}

/// A verdict and all its nested parts, in preorder.
pub(crate) fn with_parts(verdict: &Verdict) -> Vec<&Verdict> {
    [verdict].into_iter().chain(verdict.parts.iter().flat_map(with_parts)).collect()
}

/// The number of anomalies that the checkers counted, which is at least the number that they explain in detail.
pub(crate) fn counted(verdict: &Verdict) -> u64 {
    let explaining = with_parts(verdict).into_iter().filter(|part| !part.anomalies.is_empty());
    explaining.map(Verdict::anomalies_found).sum()
}

/// The events at which checkers found anomalies that they do not explain in detail.
pub(crate) fn unexplained(verdict: &Verdict) -> Vec<u32> {
    with_parts(verdict).into_iter().flat_map(|part| &part.also_at).map(|&event| event as u32).collect()
}
