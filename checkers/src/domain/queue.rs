//! Unordered queues: every dequeued element was enqueued and, optionally, every enqueued element is dequeued.
//!
//! **Operations** (`jepsen.checker/queue` and `total-queue`): `enqueue v`; `dequeue`, which returns an element, or null
//! if the queue was empty; and `drain`, which dequeues until the queue is empty and returns the list of elements. A
//! value that is enqueued several times may be dequeued that many times.
//!
//! **Failures.**
//! - `phantom-dequeue`: an element was dequeued before any enqueue of it had begun;
//! - `aborted-dequeue`: the same, but an enqueue of it had failed;
//! - `duplicate-dequeue`: an element was dequeued more often than it had been enqueued by then;
//! - `lost-element`: an acknowledged element was never dequeued, although the queue was later *emptied*: by an
//!   acknowledged `drain`, by a `dequeue` that returned null, or by one that failed with the error `empty` or
//!   `exhausted`, which Jepsen's clients use.
//!
//! [`Queue`] is Jepsen's `queue` with an unordered queue, and checks the first three. [`Queue::total`] is
//! `total-queue`: every element must be dequeued. As in Jepsen it may be dequeued twice, which is counted but not a
//! failure.
//!
//! **Where this is more precise than Jepsen.** An element that was dequeued before any enqueue of it began is a
//! phantom, even if it was enqueued later. An indeterminate dequeue may have taken one element, and an indeterminate
//! drain any number; if these could account for all lost elements, the verdict is unknown. It is also unknown if
//! elements remain that were acknowledged after the queue was last emptied, or if the final dequeues or a later attempt
//! to dequeue failed: an element may be invisible for a while. The check takes one pass over the history and one over
//! the enqueues.

use super::calls::{Call, Calls, NONE, Pass, Stop, brief, judged};
use super::findings::Findings;
use crate::entry::Order;
use crate::final_phase::FinalPhase;
use crate::history::sentence::Mark::Detail;
use crate::history::{Raw, Refusal};
use crate::intern::Interner;
use crate::prefilled::prefilled;
use crate::{Budget, Checker, Division, History, Properties, Sentence, Type, Verdict, sentence};

const KINDS: [&str; 4] = ["lost-element", "phantom-dequeue", "aborted-dequeue", "duplicate-dequeue"];

/// Checks a queue that promises no order: see the [module](super::queue).
///
/// ```
/// use squall_checkers::domain::Queue;
/// use squall_checkers::{Checker, Valid, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"enqueue","value":"a"}
/// {"process":0,"type":"ok","f":"enqueue","value":"a","time":1000000000}
/// {"process":1,"type":"invoke","f":"drain","time":2000000000}
/// {"process":1,"type":"ok","f":"drain","value":[],"time":3000000000}"#;
/// let history = history::read(text.as_bytes(), "queue.jsonl")?.history;
/// // No element was dequeued, so there is nothing to check unless every element must be dequeued.
/// assert_eq!(Queue::new().check(&history).valid, Valid::Unknown);
/// assert_eq!(
///     Queue::total().check(&history).anomalies[0].sentence,
///     "\"a\" was enqueued by process 0 at 1.000 s and never dequeued, \
///      though drain by process 1 at 3.000 s emptied the queue"
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Queue {
    total: bool,
}

impl Queue {
    /// Checks that every dequeued element was enqueued at least as many times.
    pub fn new() -> Queue {
        Queue::default()
    }

    /// Checks that the queue loses nothing. An element may be dequeued twice.
    pub fn total() -> Queue {
        Queue { total: true }
    }

    fn judge(self, calls: &Calls<'_>) -> Result<Verdict, Stop> {
        let mut items = Items {
            total: self.total,
            ids: Interner::default(),
            items: Vec::new(),
            enqueues: Vec::new(),
            emptied: None,
            failed: None,
            crashed: 0,
            crashed_drain: false,
            dequeues: 0,
            duplicates: 0,
            found: Findings::new(self.label(), &KINDS, calls),
        };
        let _held = calls.run(&mut items)?;
        let undecided = if self.total { items.lost() } else { items.nothing() };
        let enqueues = items.enqueues.len();
        let dequeues = items.dequeues;
        let recovered: u32 =
            items.items.iter().map(|item| item.dequeued.saturating_sub(item.acknowledged)).sum();
        let attempts: u32 = items.items.iter().map(|item| item.attempts).sum();
        let summary = sentence!(
            "{enqueues} elements enqueued, {dequeues} dequeued, {} lost",
            items.found.count("lost-element")
        );
        let duplicates = items.duplicates;
        let verdict = items.found.verdict(summary, undecided);
        Ok(verdict
            .stat("attempts", attempts)
            .stat("acknowledged", enqueues)
            .stat("dequeued", dequeues)
            .stat("duplicated", duplicates)
            .stat("recovered", recovered.saturating_sub(duplicates as u32)))
    }

    fn label(self) -> &'static str {
        if self.total { "total-queue" } else { "unordered-queue" }
    }
}

impl Checker for Queue {
    fn name(&self) -> &str {
        self.label()
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(if self.total { Division::QueueElements } else { Division::Whole })
    }

    /// False for `total-queue`, because an element that seems lost in a prefix may still be dequeued later.
    fn judges_prefixes(&self) -> bool {
        !self.total
    }

    /// Stats: `attempts`, `acknowledged`, `dequeued`, `duplicated`, `recovered` (dequeued, though the enqueue was of
    /// unknown outcome), and how many elements show each failure.
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        prefilled(self.label(), ("enqueue", false), history, budget, |history| {
            judged(self.label(), Order::RealTime, history, budget, |calls| self.judge(calls))
        })
    }
}

/// The state of one distinct element value.
#[derive(Clone, Copy)]
struct Item {
    /// The number of enqueues so far that did not fail, and the first of them.
    attempts: u32,
    first: u32,
    acknowledged: u32,
    /// A failed enqueue.
    failed: u32,
    /// The number of dequeues, and the first of them.
    dequeued: u32,
    first_out: u32,
}

const NOTHING: Item =
    Item { attempts: 0, first: NONE, acknowledged: 0, failed: NONE, dequeued: 0, first_out: NONE };

struct Items<'a> {
    total: bool,
    ids: Interner,
    items: Vec<Item>,
    /// Acknowledged enqueues: the element, and the invocation.
    enqueues: Vec<(u32, u32)>,
    /// The latest operation, by invocation, that found the queue empty.
    emptied: Option<Call<'a>>,
    /// The last dequeue or drain that failed without finding the queue empty.
    failed: Option<u32>,
    /// Dequeues of unknown outcome.
    crashed: usize,
    crashed_drain: bool,
    dequeues: usize,
    duplicates: usize,
    found: Findings<'a>,
}

impl<'a> Pass<'a> for Items<'a> {
    fn invoke(&mut self, call: Call<'a>) -> Result<(), Stop> {
        match (call.f(), call.kind()) {
            ("enqueue", kind) => {
                let at = call.at();
                let item = self.item(call.input());
                if kind == Type::Fail {
                    item.failed = at;
                } else {
                    item.attempts += 1;
                    item.first = item.first.min(at);
                }
            }
            ("dequeue", Type::Info) => self.crashed += 1,
            ("drain", Type::Info) => self.crashed_drain = true,
            ("dequeue" | "drain", _) => {}
            _ => return Err(Stop::function(call.invoke(), "a queue has enqueue, dequeue and drain")),
        }
        Ok(())
    }

    fn complete(&mut self, call: Call<'a>) -> Result<(), Stop> {
        let Some(event) = call.complete() else { return Ok(()) };
        match (call.f(), event.kind()) {
            ("enqueue", Type::Ok) => {
                self.item(call.input()).acknowledged += 1;
                let id = self.ids.intern_raw(call.input());
                self.enqueues.push((id, call.at()));
            }
            ("dequeue", Type::Ok) if event.raw() != Raw::Null => self.dequeue(call, event.raw()),
            ("drain", Type::Ok) => {
                let elements =
                    event.raw().items().ok_or_else(|| Stop::shape(event, "a drain returns a list"))?;
                elements.for_each(|element| self.dequeue(call, element));
                self.empty(call);
            }
            ("dequeue", Type::Ok) => self.empty(call),
            ("dequeue", Type::Fail) if event.refusal() == Some(Refusal::Empty) => self.empty(call),
            ("dequeue" | "drain", Type::Fail) => self.failed = self.failed.max(Some(call.at())),
            _ => {}
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.ids.memory_bytes()
            + self.items.capacity() * size_of::<Item>()
            + self.enqueues.capacity() * size_of::<(u32, u32)>()
    }
}

impl<'a> Items<'a> {
    fn item(&mut self, element: Raw<'_>) -> &mut Item {
        let id = self.ids.intern_raw(element) as usize;
        if id == self.items.len() {
            self.items.push(NOTHING);
        }
        &mut self.items[id]
    }

    fn empty(&mut self, call: Call<'a>) {
        if self.emptied.is_none_or(|last| last.at() < call.at()) {
            self.emptied = Some(call);
        }
    }

    fn dequeue(&mut self, call: Call<'a>, element: Raw<'a>) {
        let at = call.at();
        let total = self.total;
        self.dequeues += 1;
        let item = self.item(element);
        if item.attempts == 0 {
            let failed = item.failed;
            let kind = if failed == NONE { "phantom-dequeue" } else { "aborted-dequeue" };
            self.found.add(kind, None, |calls| phantom(calls, element, at, failed));
            return;
        }
        item.dequeued += 1;
        if item.first_out == NONE {
            item.first_out = at;
        }
        let item = *item;
        if item.dequeued > item.attempts {
            self.duplicates += 1;
            if !total {
                self.found.add("duplicate-dequeue", None, |calls| {
                    let whole = [at, item.first_out]
                        .into_iter()
                        .find(|&out| drained(calls.call(out)).filter(|out| *out == element).count() > 1);
                    let (first, at) = whole.map_or((item.first_out, at), |out| (out, out));
                    let out = calls.did(first);
                    let again = calls.did(at);
                    let element = brief(element);
                    let sentence = sentence!(
                        "{out} returned {element}, and so did {again}{Detail}more than were enqueued"
                    );
                    (sentence, vec![item.first, first, at])
                });
            }
        }
    }

    /// Reports the lost elements. Returns a reason if others may have been lost too.
    fn lost(&mut self) -> Option<Sentence> {
        let Some(emptied) = self.emptied else {
            let left = self.items.iter().any(|item| item.acknowledged > item.dequeued);
            let why = "no drain, nor a dequeue that found it empty: drain the queue at the end";
            return left.then(|| sentence!("elements are left, but the queue was never emptied: {why}"));
        };
        // For each element: enqueues acknowledged before the queue was emptied, minus dequeues.
        let mut owed: Vec<i64> = self.items.iter().map(|item| -i64::from(item.dequeued)).collect();
        let mut lost = Vec::new();
        for &(id, at) in &self.enqueues {
            let acknowledged = self.found.calls().call(at).acknowledged();
            if acknowledged < emptied.at() {
                owed[id as usize] += 1;
                if owed[id as usize] > 0 {
                    lost.push((id, at));
                }
            }
        }
        if self.crashed_drain || lost.len() <= self.crashed {
            let takers = if self.crashed_drain {
                "a drain".into()
            } else {
                crate::history::text::count(self.crashed, "dequeue")
            };
            let why = sentence!(
                "{takers} of unknown outcome may have taken the {} that no other dequeue returned",
                crate::history::text::count(lost.len(), "element")
            );
            return if lost.is_empty() { self.left(&owed) } else { Some(why) };
        }
        let calls = self.found.calls();
        let end = emptied.complete().map_or(NONE, |event| event.index() as u32);
        if !FinalPhase::of(calls.history).is_final(emptied.at(), end, self.failed) {
            let elements = crate::history::text::count(lost.len(), "element");
            let did = calls.did(emptied.at());
            return Some(sentence!(
                "the {did} found the queue empty with {elements} outstanding, but the attempts to drain it at the \
                 end failed"
            ));
        }
        for &(id, at) in &lost {
            let element = self.ids.value(id);
            let same = self.enqueues.iter().filter(|(other, _)| *other == id).map(|(_, at)| *at);
            self.found.add("lost-element", None, |calls| {
                let out = drained(emptied).filter(|out| out.to_value() == element).count();
                let before = same.filter(|&at| calls.call(at).acknowledged() < emptied.at());
                let witness = before.take(out + 1).chain([emptied.at()]).collect();
                let by = calls.by(at);
                let end = calls.end(at);
                let emptied = calls.did(emptied.at());
                (
                    sentence!(
                        "{element} was enqueued by {by} at {end} and never dequeued, though {emptied} \
                         emptied the queue"
                    ),
                    witness,
                )
            });
        }
        self.left(&owed)
    }

    /// A reason for an unknown verdict, if elements that were acknowledged after the queue was emptied are still in it.
    fn left(&self, owed: &[i64]) -> Option<Sentence> {
        let left =
            self.items.iter().zip(owed).any(|(item, &owed)| item.acknowledged > item.dequeued && owed <= 0);
        left.then(|| sentence!("elements are left that were enqueued after the queue was last emptied"))
    }

    fn nothing(&self) -> Option<Sentence> {
        (self.dequeues == 0).then(|| sentence!("nothing was dequeued"))
    }
}

/// The elements that a call dequeued, if it was a drain.
fn drained(call: Call<'_>) -> impl Iterator<Item = Raw<'_>> {
    call.output().and_then(|(told, _)| told.items()).into_iter().flatten()
}

fn phantom(calls: &Calls<'_>, element: Raw<'_>, at: u32, failed: u32) -> (Sentence, Vec<u32>) {
    let did = calls.did(at);
    let element = brief(element);
    if failed == NONE {
        return (sentence!("{did} returned {element}, which no client had tried to enqueue"), vec![at]);
    }
    let advice = "if that may have taken effect, record it as info";
    let by = calls.by(failed);
    (sentence!("{did} returned {element}, whose enqueue by {by} failed; {advice}"), vec![at, failed])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::super::testing::{Choice, Whole, agree};
    use super::*;

    /// Every dequeued element, with the position at which it was dequeued.
    fn outs(ops: &[Whole]) -> Vec<(Value, usize)> {
        let mut outs = Vec::new();
        for op in ops.iter().filter(|op| op.ok()) {
            match &op.told {
                Value::Array(list) if op.f == "drain" => {
                    outs.extend(list.iter().map(|v| (v.clone(), op.complete)))
                }
                Value::Null => {}
                value if op.f == "dequeue" => outs.push((value.clone(), op.complete)),
                _ => {}
            }
        }
        outs
    }

    fn ins(ops: &[Whole], element: &Value, before: usize) -> Vec<Whole> {
        let enqueues = ops.iter().filter(|op| op.f == "enqueue" && op.asked == *element);
        enqueues.filter(|op| op.invoke < before).cloned().collect()
    }

    fn unordered(ops: &[Whole]) -> BTreeSet<&'static str> {
        let outs = outs(ops);
        let mut kinds = BTreeSet::new();
        for (element, at) in &outs {
            let ins = ins(ops, element, *at);
            let tried: Vec<&Whole> = ins.iter().filter(|op| op.kind != Type::Fail).collect();
            if tried.is_empty() {
                kinds.insert(if ins.is_empty() { "phantom-dequeue" } else { "aborted-dequeue" });
                continue;
            }
            let since = tried[0].invoke;
            let out = outs.iter().filter(|(other, p)| other == element && (since..=*at).contains(p)).count();
            if out > tried.len() {
                kinds.insert("duplicate-dequeue");
            }
        }
        if outs.is_empty() {
            kinds.insert("unknown");
        }
        kinds
    }

    fn total(ops: &[Whole]) -> BTreeSet<&'static str> {
        let outs = outs(ops);
        let mut kinds = unordered(ops);
        kinds.remove("duplicate-dequeue");
        kinds.remove("unknown");
        let empty = |op: &&Whole| op.ok() && (op.f == "drain" || op.f == "dequeue" && op.told.is_null());
        let emptied = ops.iter().filter(empty).map(|op| op.invoke).max().unwrap_or(0);
        let elements: Vec<Value> = [1, 2].map(Value::from).into();
        let acked = |element: &Value, before: usize| {
            ins(ops, element, usize::MAX).iter().filter(|op| op.ok() && op.complete < before).count()
        };
        let out = |element: &Value| {
            let first = ins(ops, element, usize::MAX)
                .iter()
                .filter(|op| op.kind != Type::Fail)
                .map(|op| op.invoke)
                .min();
            outs.iter()
                .filter(|(other, at)| other == element && first.is_some_and(|first| first < *at))
                .count()
        };
        let lost: usize = elements.iter().map(|e| acked(e, emptied).saturating_sub(out(e))).sum();
        let left = elements.iter().any(|e| acked(e, usize::MAX) > out(e));
        let crashed = |f: &str| ops.iter().filter(|op| op.f == f && op.kind == Type::Info).count();
        let last = ops.iter().filter(empty).max_by_key(|op| op.invoke);
        let failed = || ops.iter().filter(|op| op.f != "enqueue" && op.kind == Type::Fail);
        let is_final = last.is_some_and(|last| !failed().any(|op| last.before(op)));
        if lost > crashed("dequeue") && crashed("drain") == 0 && is_final {
            kinds.insert("lost-element");
        } else if left && kinds.is_empty() {
            kinds.insert("unknown");
        }
        kinds
    }

    fn choices() -> Vec<Choice> {
        let mut choices: Vec<Choice> = [1, 1, 2].map(|n| ("enqueue", json!(n), json!(n))).into();
        choices.extend([json!(1), json!(2), json!(null)].map(|out| ("dequeue", json!(null), out)));
        choices.extend([json!([]), json!([1, 1]), json!([2])].map(|out| ("drain", json!(null), out)));
        choices
    }

    #[test]
    fn agrees_with_the_plain_definition() {
        agree(&Queue::new(), unordered, &choices(), [2, 100_000, 8]);
    }

    #[test]
    fn agrees_with_the_plain_definition_where_nothing_may_be_lost() {
        agree(&Queue::total(), total, &choices(), [2, 100_000, 8]);
    }

    #[test]
    fn only_an_error_that_means_empty_shows_a_lost_element() {
        use crate::{Linearizable, Op, Valid, model};
        for (error, is_lost) in [("empty", true), ("exhausted", true), ("connection pool exhausted", false)] {
            let (enqueue, dequeue) = (Op::new("enqueue").value(1), Op::new("dequeue"));
            let failed = Op { error: Some(error.into()), ..dequeue.clone().kind(Type::Fail) };
            let history: History =
                [enqueue.clone(), enqueue.kind(Type::Ok), dequeue, failed].into_iter().collect();
            let verdicts =
                [Queue::total().check(&history), Linearizable::new("queue", model::Queue).check(&history)];
            assert_eq!(verdicts.map(|verdict| verdict.valid == Valid::False), [is_lost; 2], "{error}");
        }
    }
}
