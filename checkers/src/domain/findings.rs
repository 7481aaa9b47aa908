//! A checker's findings, and the verdict made from them.

use serde_json::{Value, json};

use super::calls::{Calls, Stop, brief, judged};
use crate::entry::Order;
use crate::history::sentence::Mark::{AfterKey, Operation};
use crate::history::{Raw, quantile};
use crate::{Anomaly, Budget, Count, History, Sentence, Type, Valid, Verdict, sentence};

/// The maximum number of anomalies of one kind that are explained. Further ones are only counted.
pub(super) const EXPLAINED_MAX: usize = 8;

/// The maximum number of unexplained anomalies whose positions are recorded.
const PLACED_MAX: usize = 1000;

/// Once the witnesses have this many events in total, further anomalies are only counted.
const EVENTS_MAX: usize = 100_000;

/// The maximum number of witness events that are described as steps.
const STEPS_MAX: usize = 64;

/// A witness is minimized only if its values take at most this many bytes.
const SHRUNK_MAX: usize = 1 << 16;

/// Counts anomalies by kind and explains the first few of each kind.
pub(super) struct Findings<'a> {
    checker: &'static str,
    calls: &'a Calls<'a>,
    /// Every kind that the checker can report, worst first.
    kinds: &'static [&'static str],
    counts: Vec<usize>,
    anomalies: Vec<(usize, Anomaly)>,
    /// The last event of each anomaly that was counted but not explained.
    also: Vec<usize>,
    events: usize,
}

impl<'a> Findings<'a> {
    pub(super) fn new(
        checker: &'static str,
        kinds: &'static [&'static str],
        calls: &'a Calls<'a>,
    ) -> Findings<'a> {
        Findings {
            checker,
            calls,
            kinds,
            counts: vec![0; kinds.len()],
            anomalies: Vec::new(),
            also: Vec::new(),
            events: 0,
        }
    }

    /// Counts an anomaly. For the first few of each kind, calls `tell` to get the sentence and the invocations of the
    /// witness.
    pub(super) fn add(
        &mut self,
        kind: &'static str,
        key: Option<&Value>,
        tell: impl FnOnce(&Calls<'a>) -> (Sentence, Vec<u32>),
    ) {
        let rank = self.kinds.iter().position(|known| *known == kind).expect("a kind of this checker");
        self.counts[rank] += 1;
        if self.counts[rank] == 1 || (self.counts[rank] <= EXPLAINED_MAX && self.events < EVENTS_MAX) {
            let (sentence, invocations) = tell(self.calls);
            let anomaly = anomaly(self.calls, kind, key, sentence, &invocations);
            self.events += anomaly.witness.len();
            self.anomalies.push((rank, anomaly));
        } else if self.also.len() < PLACED_MAX && self.events < EVENTS_MAX {
            let calls = tell(self.calls).1.into_iter().map(|at| self.calls.call(at));
            self.also.extend(calls.map(|call| call.complete().unwrap_or(call.invoke()).index()).max());
        }
    }

    pub(super) fn count(&self, kind: &str) -> usize {
        self.kinds.iter().position(|known| *known == kind).map_or(0, |rank| self.counts[rank])
    }

    pub(super) fn calls(&self) -> &'a Calls<'a> {
        self.calls
    }

    /// The verdict: invalid if there are anomalies, else unknown if `undecided` is set, else valid. The counts become
    /// its stats.
    pub(super) fn verdict(mut self, summary: Sentence, undecided: Option<Sentence>) -> Verdict {
        self.anomalies.sort_by_key(|(rank, _)| *rank);
        let anomalies: Vec<Anomaly> = self.anomalies.into_iter().map(|(_, anomaly)| anomaly).collect();
        let mut verdict = match (anomalies.is_empty(), undecided) {
            (false, _) => Verdict::invalid(self.checker, summary, anomalies),
            (true, Some(reason)) => {
                Verdict { summary, valid: Valid::Unknown, ..Verdict::unknown(self.checker, reason) }
            }
            (true, None) => Verdict::valid(self.checker, summary),
        };
        verdict = verdict.count(Count::Anomalies, self.counts.iter().sum::<usize>()).also_at(self.also);
        for (kind, count) in self.kinds.iter().zip(self.counts) {
            verdict = verdict.stat(kind.replace('-', "_"), count);
        }
        verdict
    }
}

/// Builds an anomaly whose witness is these operations, given as the indices of their invocations.
fn anomaly(
    calls: &Calls<'_>,
    kind: &str,
    key: Option<&Value>,
    sentence: Sentence,
    invocations: &[u32],
) -> Anomaly {
    let events = invocations.iter().flat_map(|&at| {
        let call = calls.call(at);
        [Some(call.invoke()), call.complete()]
    });
    let mut witness: Vec<usize> = events.flatten().map(|event| event.index()).collect();
    witness.sort_unstable();
    witness.dedup();
    let steps = witness.iter().take(STEPS_MAX).map(|&at| step(calls.history, at)).collect();
    let sentence = match key {
        Some(key) => sentence!("{}{AfterKey}{sentence}", Sentence::key(key)),
        None => sentence,
    };
    Anomaly { kind: kind.into(), key: key.cloned(), sentence, witness, steps, edges: Vec::new() }
}

/// Like `calls::judged`, but minimizes each witness (unless it is large) until removing any operation would lose that
/// kind of anomaly. This is for checkers in which the same operations may show several anomalies of one kind.
pub(super) fn judged_minimal(
    name: &str,
    order: Order,
    history: &History,
    budget: &Budget,
    judge: fn(&Calls<'_>) -> Result<Verdict, Stop>,
) -> Verdict {
    let mut verdict = judged(name, order, history, budget, judge);
    for anomaly in &mut verdict.anomalies {
        while budget.ask().is_ok()
            && let Some(smaller) = smaller(anomaly, history, &|part| judged(name, order, part, budget, judge))
        {
            *anomaly = smaller;
        }
    }
    let mut told = Vec::new();
    verdict.anomalies.retain(|anomaly| {
        let new = !told.contains(&(anomaly.kind.clone(), anomaly.witness.clone()));
        told.push((anomaly.kind.clone(), anomaly.witness.clone()));
        new
    });
    verdict
}

/// An anomaly of the same kind whose witness is a proper subset of this one's.
fn smaller(anomaly: &Anomaly, history: &History, judge: &dyn Fn(&History) -> Verdict) -> Option<Anomaly> {
    let mut bytes = 0;
    for &at in &anomaly.witness {
        if let Raw::Text(text) = history.get(at).raw() {
            bytes += text.len();
        }
    }
    if bytes > SHRUNK_MAX {
        return None;
    }
    let whole = cut(history, &anomaly.witness);
    let pairs = whole.pairs();
    let invocations = whole.iter().filter(|event| event.kind() == Type::Invoke);
    invocations.map(|event| event.index()).find_map(|left_out| {
        let staying = (0..whole.len()).filter(|&at| at != left_out && Some(at) != pairs.of(left_out));
        let events: Vec<usize> = staying.map(|at| anomaly.witness[at]).collect();
        let found =
            judge(&cut(history, &events)).anomalies.into_iter().find(|found| found.kind == anomaly.kind)?;
        let witness = found.witness.iter().map(|&at| events[at]).collect();
        Some(Anomaly { witness, ..found })
    })
}

/// A history that consists of these events alone.
fn cut(history: &History, events: &[usize]) -> History {
    let mut cut: History = events.iter().map(|&at| history.get(at).to_op()).collect();
    cut.set_real_time(history.has_real_time());
    cut
}

fn step(history: &History, at: usize) -> Sentence {
    let event = history.get(at);
    let kind = event.kind().name();
    let f = event.f();
    sentence!("{Operation}{}: {kind} {f} {} by {}", history.moment(at), brief(event.raw()), event.actor())
}

/// Formats a duration in seconds.
pub(super) fn time(ns: u64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}

impl Calls<'_> {
    /// The process of an operation.
    pub(super) fn by(&self, invoke: u32) -> Sentence {
        self.history.get(invoke as usize).actor()
    }

    /// Formats the time at which an operation completed, or at which it began if it never completed.
    pub(super) fn end(&self, invoke: u32) -> Sentence {
        let call = self.call(invoke);
        self.history.moment(call.complete().unwrap_or(call.invoke()).index())
    }

    /// Describes an operation by its completion time: `read by process 3 at 1.500 s`.
    pub(super) fn did(&self, invoke: u32) -> Sentence {
        sentence!("{} by {} at {}", self.call(invoke).f(), self.by(invoke), self.end(invoke))
    }
}

/// The distribution of durations: `{p50, p95, p99, max}` in milliseconds, or null if there are none.
pub(super) fn percentiles(times_ns: &mut [u64]) -> Value {
    if times_ns.is_empty() {
        return Value::Null;
    }
    let [p50, p95, p99, max] =
        [50, 95, 99, 100].map(|percent| quantile(times_ns, percent).map(|ns| ns as f64 / 1e6));
    json!({"p50": p50, "p95": p95, "p99": p99, "max": max})
}
