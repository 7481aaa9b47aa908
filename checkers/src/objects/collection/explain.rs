//! The anomalies of a collection that is not linearizable.

use serde_json::Value;

use super::Kind;
use super::facts::Flaw;
use super::object::{Effect, NEVER, Object, Op};
use super::witness::Core;
use crate::history::sentence::Mark::{Detail, Operation};
use crate::history::text::list;
use crate::history::{Pairs, Raw};
use crate::model::{Outcome, RawCall};
use crate::operations::operation;
use crate::{Anomaly, History, Sentence, Type, sentence};

/// Builds anomalies by mapping the engine's operations back to the recorded events.
pub(crate) struct Explainer<'a> {
    pub(crate) kind: Kind,
    pub(crate) history: &'a History,
    pub(crate) pairs: &'a Pairs,
    pub(crate) independent: bool,
}

impl Explainer<'_> {
    /// The anomaly for a value whose own operations are inconsistent.
    pub(crate) fn flaw(&self, object: &Object, value: u32, flaw: Flaw) -> Anomaly {
        let (insert, remove) = self.kind.words();
        let ops: Vec<Op> =
            object.ops.iter().filter(|op| op.value == value && is_of_value(op)).copied().collect();
        let inserts = with_effect(&ops, &[Effect::Insert]);
        let removals = with_effect(&ops, &[Effect::Remove]);
        let seen = with_effect(&ops, &[Effect::Remove, Effect::Peek]);
        let first_seen: Vec<Op> = seen.iter().min_by_key(|op| op.end).copied().into_iter().collect();
        let (kind, ops, sentence) = match flaw {
            Flaw::Nowhere => {
                let advice = first_seen.first().and_then(|op| self.failed_insert(object, op)).map_or_else(
                    || sentence!("that value was never {}", past(insert)),
                    |failed| {
                        sentence!(
                            "{} failed to {insert} that value at {}; if that may have taken effect, \
                             record it as info",
                            Sentence::process(self.history.get(failed).process()),
                            self.history.moment(failed)
                        )
                    },
                );
                (
                    format!("{remove}-from-nowhere"),
                    first_seen.clone(),
                    sentence!("{}, but {advice}", self.first_says(object, &first_seen)),
                )
            }
            Flaw::Twice => {
                let twice = Sentence::join(removals.iter().take(2).map(|op| self.says(object, op)), ", and ");
                (
                    format!("duplicate-{remove}"),
                    inserts.iter().chain(removals.iter().take(2)).copied().collect(),
                    sentence!("{twice}{Detail}the value was {} once", past(insert)),
                )
            }
            Flaw::Early => {
                let seen = self.first_says(object, &first_seen);
                let sentence =
                    sentence!("{seen} was over before {} began", self.first_says(object, &inserts));
                (format!("{remove}-before-{insert}"), [inserts, first_seen].concat(), sentence)
            }
            Flaw::Late => {
                let peeks = with_effect(&ops, &[Effect::Peek]);
                let last: Vec<Op> = peeks.into_iter().max_by_key(|op| op.start).into_iter().collect();
                let peek = self.first_says(object, &last);
                let sentence =
                    sentence!("{peek} began after {} was over", self.first_says(object, &removals));
                ("stale-peek".to_owned(), [inserts, removals, last].concat(), sentence)
            }
        };
        self.anomaly(object, kind, sentence, &ops, true)
    }

    /// The anomaly for a minimal illegal subset of the operations.
    pub(crate) fn core(&self, core: &Core) -> Anomaly {
        let object = &core.object;
        let (_, remove) = self.kind.words();
        let lost = (0..object.values)
            .find(|&value| !object.ops.iter().any(|op| op.act == Effect::Remove && op.value == value));
        let inserts: Vec<&Op> = object.ops.iter().filter(|op| op.act == Effect::Insert).collect();
        let values = list(inserts.iter().map(|op| self.value(object, op)));
        let (kind, sentence) = if let Some(empty) = object.ops.iter().find(|op| op.act == Effect::Empty) {
            let one = if inserts.len() == 1 { "" } else { "one of " };
            let empty = self.says(object, empty);
            let sentence = sentence!("{empty}, but {one}{values} was in the collection the whole time");
            ("false-empty".to_owned(), sentence)
        } else if let (Kind::PriorityQueue { .. }, Some(peek)) =
            (self.kind, object.ops.iter().find(|op| op.act == Effect::Peek))
        {
            (
                "priority-violation".to_owned(),
                sentence!("{}, but another of {values} came before it", self.says(object, peek)),
            )
        } else if let Some(lost) = lost {
            let insert = inserts.iter().find(|op| op.value == lost);
            let inserted = insert.map(|op| self.says(object, op)).unwrap_or_default();
            let sentence = sentence!(
                "{inserted} was never followed by a {remove} that returned it, though elements due after it \
                 were returned"
            );
            ("lost-element".to_owned(), sentence)
        } else {
            let (kind, what) = match self.kind {
                Kind::Queue => ("fifo-violation", "first in, first out"),
                Kind::Stack => ("lifo-violation", "last in, first out"),
                Kind::PriorityQueue { .. } => ("priority-violation", "in the order of priority"),
                Kind::Set => ("nonlinearizable", "in a way that a set allows"),
            };
            (kind.to_owned(), sentence!("{values} were not taken {what}{Detail}{}", self.order(object)))
        };
        self.anomaly(object, kind, sentence, &object.ops, core.minimal)
    }

    /// The anomaly for a set element whose operations are not linearizable.
    pub(crate) fn element(&self, object: &Object, ops: &[u32]) -> Anomaly {
        let ops: Vec<Op> = ops.iter().map(|&at| object.ops[at as usize]).collect();
        let add = ops.iter().find(|op| op.act == Effect::Insert);
        let found = ops.iter().find(|op| matches!(op.act, Effect::Present | Effect::RemovePresent));
        let absent = ops.iter().find(|op| op.act == Effect::Absent);
        let kind = match (add, found, absent) {
            (None, ..) => "element-from-nowhere",
            (Some(add), Some(found), _) if found.end < add.start => "element-from-nowhere",
            (Some(_), _, Some(_)) => "lost-element",
            _ => "stale-element",
        };
        let last = ops.iter().filter(|op| op.act != Effect::Insert).max_by_key(|op| op.end);
        let of = last.map_or_else(Sentence::default, |op| self.says(object, op));
        let sentence = match kind {
            "element-from-nowhere" => sentence!("{of}, but it had not been added"),
            "lost-element" => sentence!("{of}, but no removal can explain that"),
            _ => sentence!("{of}, but it had been removed"),
        };
        self.anomaly(object, kind.to_owned(), sentence, &ops, true)
    }

    fn anomaly(
        &self,
        object: &Object,
        kind: String,
        sentence: Sentence,
        ops: &[Op],
        minimal: bool,
    ) -> Anomaly {
        let mut witness: Vec<usize> = Vec::new();
        let mut steps: Vec<Sentence> = Vec::new();
        for op in ops {
            let invoke = object.event(op.start);
            witness.push(invoke);
            witness.extend(self.pairs.of(invoke));
            steps.push(sentence!("{Operation}{}.", self.says(object, op)));
        }
        witness.sort_unstable();
        steps.push(sentence!(
            "No order of these operations respects both real time and the model, whatever the others did."
        ));
        if !minimal {
            steps.push(sentence!("A smaller witness may exist: the search for one ran out of its budget."));
        }
        Anomaly { steps, ..Anomaly::new(kind, sentence, witness) }
    }

    fn call(&self, object: &Object, op: &Op) -> RawCall<'_> {
        let invoke = object.event(op.start);
        let completion = self.pairs.of(invoke).map(|at| self.history.get(at));
        operation(self.independent, self.history.get(invoke), completion).1
    }

    /// The value that an operation inserted or returned.
    fn value(&self, object: &Object, op: &Op) -> String {
        let call = self.call(object, op);
        let value = match op.act {
            Effect::Remove | Effect::Peek => output(&call).unwrap_or(call.input),
            _ => call.input,
        };
        value.to_value().to_string()
    }

    /// Describes the first of `ops`, if there is one.
    fn first_says(&self, object: &Object, ops: &[Op]) -> Sentence {
        ops.first().map_or_else(Sentence::default, |op| self.says(object, op))
    }

    /// Describes an operation, such as `pop -> 3 by process 1 from 0.100 s to 0.200 s`.
    fn says(&self, object: &Object, op: &Op) -> Sentence {
        let call = self.call(object, op);
        let invoke = object.event(op.start);
        let mut text = call.f.to_owned();
        let input = call.input.to_value();
        if !input.is_null() {
            text += &format!(" {input}");
        }
        if let Some(output) =
            output(&call).map(Raw::to_value).filter(|output| *output != input || output.is_null())
        {
            text += &format!(" -> {output}");
        }
        let actor = self.history.get(invoke).actor();
        let from = self.history.moment(invoke);
        match op.end {
            NEVER => sentence!("{text} (outcome unknown) by {actor} from {from}"),
            end => sentence!("{text} by {actor} from {from} to {}", self.history.moment(object.event(end))),
        }
    }

    /// A short list of the first eight operations, in order of completion.
    fn order(&self, object: &Object) -> Sentence {
        let mut ops: Vec<&Op> = object.ops.iter().collect();
        ops.sort_by_key(|op| op.end);
        let short = ops.iter().take(8).map(|op| {
            let call = self.call(object, op);
            let until =
                if op.end == NEVER { sentence!("never") } else { self.history.moment(object.event(op.end)) };
            let from = self.history.moment(object.event(op.start));
            sentence!("{} {} ({from} to {until})", call.f, self.value(object, op))
        });
        Sentence::list(short)
    }

    /// The completion of a failed insertion of the value that `seen` returned.
    fn failed_insert(&self, object: &Object, seen: &Op) -> Option<usize> {
        let invoke = object.event(seen.start);
        let completion = self.pairs.of(invoke).map(|at| self.history.get(at));
        let (key, call) = operation(self.independent, self.history.get(invoke), completion);
        let value = output(&call)?;
        let failed = self.history.iter().filter(|event| event.is_client() && event.kind() == Type::Fail);
        failed.map(|event| event.index()).find(|&fail| {
            let Some(invoke) = self.pairs.of(fail).map(|at| self.history.get(at)) else { return false };
            let (other_key, call) = operation(self.independent, invoke, None);
            let insert = matches!(self.kind.decode(&call), Ok(Some((Effect::Insert, _))));
            insert && other_key == key && call.input == value
        })
    }
}

fn output<'a>(call: &RawCall<'a>) -> Option<Raw<'a>> {
    if let Outcome::Ok(output) = call.outcome { Some(output) } else { None }
}

fn with_effect(ops: &[Op], effects: &[Effect]) -> Vec<Op> {
    ops.iter().filter(|op| effects.contains(&op.act)).copied().collect()
}

fn is_of_value(op: &Op) -> bool {
    !matches!(op.act, Effect::RemoveAny | Effect::Empty | Effect::Read)
}

fn past(verb: &str) -> String {
    format!("{verb}{}", if verb.ends_with('e') { "d" } else { "ed" })
}

/// The key of an object as a value.
pub(crate) fn key(object: &Object, keys: &crate::intern::Interner) -> Option<Value> {
    object.key.map(|key| keys.value(key))
}
