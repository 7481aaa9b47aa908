//! The anomaly of a key that is not linearizable, or the reason why it is undecided.

use serde_json::Value;

use super::fate::{self, WriteOutcome};
use super::longest::{self, Longest};
use super::meter::Limit;
use super::misread;
use super::problem::{Entry, NEVER, Problem, Step};
use super::search::engine::Report;
use super::shape;
use super::split::{Keys, Part};
use super::witness::{self, Core};
use crate::history::Pairs;
use crate::history::sentence::Mark;
use crate::model::{Call, Model, Operation, RawCall, RegisterOp, Symbol, Values};
use crate::operations::operation;
use crate::{Anomaly, Budget, History, Sentence, sentence};

/// The maximum number of pending operations that a proof lists.
const PENDING_MAX: usize = 8;

/// The maximum number of operations to show from the end of an order.
const ORDER_MAX: usize = 6;

/// The parts of a specification that are needed to describe anomalies.
pub(crate) trait Wording: Sync {
    /// A description of the call.
    fn words(&self, call: &Call) -> String;

    /// The object that the call acts on, if the specification describes several independent objects.
    fn object(&self, call: &RawCall<'_>) -> Option<Value>;

    /// The value that the call sets, if the object is a register.
    fn set_value(&self, call: &RawCall<'_>) -> Option<Value>;
}

impl<M: Model> Wording for M {
    fn words(&self, call: &Call) -> String {
        self.describe(call)
    }

    fn object(&self, call: &RawCall<'_>) -> Option<Value> {
        self.partition(call)
    }

    fn set_value(&self, call: &RawCall<'_>) -> Option<Value> {
        let mut values = Values::default();
        let op = M::Op::decode(call, &mut values).ok()??;
        Some(values.value(self.as_register(&op)?.sets()?))
    }
}

/// Builds anomalies by mapping the search's entries back to operations of the history.
pub(crate) struct Explainer<'a> {
    pub(crate) model: &'a dyn Wording,
    pub(crate) keys: Keys,
    pub(crate) history: &'a History,
    pub(crate) pairs: Pairs,
    pub(crate) values: &'a Values,
    pub(crate) budget: &'a Budget,
    /// The ranges of events during which a node may have lost data.
    pub(crate) losses: Vec<std::ops::RangeInclusive<usize>>,
}

impl Explainer<'_> {
    /// The kind of a key's impossible read, if it has one. This is much cheaper than its [`anomaly`](Self::anomaly).
    pub(crate) fn kind(&self, part: &Part<'_>, report: &Report) -> Option<&'static str> {
        let Step::Return(blocked) = part.problem.steps[report.reached] else { return None };
        let misread = misread::find(&part.problem, blocked as usize)?;
        Some(misread.kind(self.fate_of(part, &misread)))
    }

    fn fate_of(&self, part: &Part<'_>, misread: &misread::BadRead) -> WriteOutcome {
        match *misread {
            misread::BadRead::Stale { reader, later } => {
                fate::of(&part.problem, self.history, &self.losses, later, reader)
            }
            _ => WriteOutcome::Missed,
        }
    }

    /// The anomaly for a non-linearizable key. `report` identifies the first completion that no legal order explains.
    pub(crate) fn anomaly(&self, part: &Part<'_>, report: &Report) -> Anomaly {
        let problem = &part.problem;
        let Step::Return(blocked) = problem.steps[report.reached] else {
            unreachable!("a search fails at a return");
        };
        // An impossible read is a violation regardless of the other operations, so it needs no further shrinking.
        let misread = misread::find(problem, blocked as usize);
        let core = match &misread {
            Some(misread) => Core { kept: misread.core(), minimal: true },
            None => witness::core(problem, report.reached, self.budget),
        };
        let mut shown: Vec<usize> = core.kept.clone();
        shown.extend(witness::sources(problem, &core.kept));
        shown.sort_unstable();
        shown.dedup();
        let entries: Vec<Entry> = shown.iter().map(|&at| problem.entries[at]).collect();
        let (kind, finding) = match &misread {
            Some(misread) => {
                let fate = self.fate_of(part, misread);
                (misread.kind(fate), self.misread(part, misread, fate))
            }
            None => {
                let finding = match shape::find(problem, &shown) {
                    Some(shape) => self.shape(problem, shape),
                    None => self.unordered(&problem.entries[blocked as usize], &entries),
                };
                ("nonlinearizable", finding)
            }
        };
        let mut witness: Vec<usize> = entries.iter().flat_map(|entry| self.events(entry)).collect();
        witness.sort_unstable();
        let sentence = sentence!("{} is not linearizable{}{finding}", subject(part), Mark::Finding);
        let steps = self.steps(part, report, &shown, &core);
        Anomaly { key: part.key.clone(), steps, ..Anomaly::new(kind, sentence, witness) }
    }

    /// A message that says why a key is undecided, and up to which point it is known to be linearizable.
    pub(crate) fn undecided(&self, part: &Part<'_>, report: &Report, limit: Limit) -> Sentence {
        let why = match limit {
            Limit::Steps => format!("no answer after {} configurations; raise the limit", report.steps),
            limit => limit.to_string(),
        };
        let decided = match part.problem.steps.get(report.reached) {
            Some(Step::Return(at)) if report.reached > 0 => {
                let event = part.problem.entries[*at as usize].complete as usize;
                sentence!("it is linearizable before {}", self.history.when(event))
            }
            _ => sentence!("nothing is decided"),
        };
        sentence!("{}: {why}, or test fewer operations per key; {decided}", subject(part))
    }

    /// The length, in events, of the prefix that is known to be linearizable. It ends before the first completion that
    /// is undecided or illegal.
    pub(crate) fn decided_events(&self, part: &Part<'_>, report: &Report) -> usize {
        let next = part.problem.steps.get(report.legal..).into_iter().flatten();
        let mut returns = next.filter_map(|step| if let Step::Return(at) = step { Some(*at) } else { None });
        returns.next().map_or(0, |at| part.problem.entries[at as usize].complete as usize)
    }

    fn unordered(&self, blocked: &Entry, witness: &[Entry]) -> Sentence {
        let said = self.says(blocked);
        let others: Vec<&Entry> = witness.iter().filter(|entry| entry.invoke != blocked.invoke).collect();
        match others.as_slice() {
            [] => sentence!("{said} is impossible"),
            [other] if other.complete < blocked.invoke => {
                sentence!("{said} contradicts the earlier {}", self.says(other))
            }
            [other] => sentence!("{said} fits into no order with {}", self.says(other)),
            others => sentence!("{said} fits into no order with {} other operations", others.len()),
        }
    }

    fn steps(&self, part: &Part<'_>, report: &Report, witness: &[usize], core: &Core) -> Vec<Sentence> {
        let Step::Return(at) = part.problem.steps[report.reached] else { return Vec::new() };
        let blocked = part.problem.entries[at as usize];
        let event = blocked.complete as usize;
        let f = self.history.get(event).f();
        let name = self.history.when(event);
        let mut steps = vec![if report.legal == report.reached {
            sentence!("Up to {name} the history is linearizable; this {f} fits into no order.")
        } else {
            sentence!(
                "This {f}, {name}, fits into no order. Whether the history is linearizable up to it was not found \
                 within the limit on configurations."
            )
        }];
        steps.extend(
            witness
                .iter()
                .map(|&at| sentence!("{}{}.", Mark::Operation, self.says(&part.problem.entries[at]))),
        );
        steps.extend(self.longest(&part.problem, &core.kept));
        let pending = part.problem.entries.iter().filter(|entry| {
            entry.invoke < blocked.complete && entry.complete > blocked.complete && entry.complete != NEVER
        });
        steps.extend(
            pending
                .take(PENDING_MAX)
                .map(|entry| sentence!("{}Pending at that moment: {}.", Mark::Operation, self.says(entry))),
        );
        steps.push(sentence!(
            "These operations alone have no order that respects real time, whatever the others did."
        ));
        if !core.minimal {
            steps.push(sentence!("A smaller witness may exist: the search for one ran out of its budget."));
        }
        steps
    }

    /// Describes the longest legal order of a core's operations, and why none of the remaining ones can come next.
    fn longest(&self, problem: &Problem<'_>, core: &[usize]) -> Vec<Sentence> {
        let all = witness::with_sources(problem, core, longest::OPS_MAX);
        // If one of the added source writes cannot be ordered, that is only because operations that it depends on are
        // missing, which proves nothing about the core.
        let found =
            longest::find(problem, &all).filter(|longest| longest.next.iter().all(|at| core.contains(at)));
        let Some(Longest { order, next }) = found else { return Vec::new() };
        let last = &order[order.len().saturating_sub(ORDER_MAX)..];
        let names: Vec<Sentence> = last.iter().map(|&at| self.named(&problem.entries[at])).collect();
        let before = if last.len() < order.len() { "…, then " } else { "" };
        let set = order.iter().rev().find_map(|&at| problem.register(&problem.entries[at])?.sets());
        let first = match names.as_slice() {
            [] => sentence!("None of them can come first."),
            names => sentence!("The longest order that fits: {before}{}.", Sentence::join(names, ", then ")),
        };
        let mut steps = vec![first];
        for at in next {
            let entry = &problem.entries[at];
            let why = match (problem.register(entry).and_then(RegisterOp::observes), names.last()) {
                (Some(_), _) => {
                    sentence!("the value is {} then", self.values.value(set.unwrap_or(Symbol::NIL)))
                }
                (None, Some(last)) => sentence!("it is not possible after {last}"),
                (None, None) => sentence!("it is not possible in the initial state"),
            };
            steps.push(sentence!("In real time {} could come next, but {why}.", self.named(entry)));
        }
        steps
    }

    /// Names an operation, such as `write 15 by process 2`.
    fn named(&self, entry: &Entry) -> Sentence {
        let process = Sentence::process(self.history.get(entry.invoke as usize).process());
        sentence!("{} by {process}", self.model.words(&self.call(entry)))
    }

    fn says(&self, entry: &Entry) -> Sentence {
        let call = self.named(entry);
        if entry.complete == NEVER {
            let from = self.history.moment(entry.invoke as usize);
            return sentence!("{call} from {from}");
        }
        let [from, to] = self.history.moments(entry.invoke as usize, entry.complete as usize);
        sentence!("{call} from {from} to {to}")
    }

    fn call(&self, entry: &Entry) -> Call {
        let invoke = entry.invoke as usize;
        let completion = self.pairs.of(invoke).map(|at| self.history.get(at));
        operation(self.keys == Keys::Independent, self.history.get(invoke), completion).1.to_call()
    }

    fn events(&self, entry: &Entry) -> impl Iterator<Item = usize> + use<> {
        let invoke = entry.invoke as usize;
        [Some(invoke), self.pairs.of(invoke)].into_iter().flatten()
    }
}

fn subject(part: &Part<'_>) -> Sentence {
    part.key.as_ref().map_or_else(|| sentence!("the history"), Sentence::key)
}
