//! Convergence: once updates stop, all replicas return the same state.
//!
//! **Operations.** `read` returns the state of a process's replica; every other function is an update. *Final reads*
//! are the reads that began after the last update event; only the last one of each process counts. Lists are compared
//! ignoring order, and other values exactly. Jepsen has no such checker; Maelstrom's `broadcast` and `g-set` workloads
//! judge final reads in this way.
//!
//! **Failures.**
//! - `divergence`: a process's final read differs from the most common one (on a tie, the one that completed first);
//! - `lost-update`: a final read is a list that lacks the element of an acknowledged `add`, although no operation tried
//!   to `remove` it.
//!
//! [`counter`](super::counter) compares final counters with their adds. An indeterminate update may or may not be
//! visible, but all replicas must agree. If the recorder marks final reads, no earlier read counts, nor does a read
//! before a run's last recovery or last round of final reads. The verdict is unknown if fewer than two processes have a
//! final read, unless only one process tried to read. It is also unknown if a process read something else than the
//! others and its next attempts failed. The check takes one pass over the history and one over the final reads.

use std::collections::{BTreeMap, HashMap};

use super::calls::{Call, Calls, NONE, Pass, Stop, brief, judged};
use super::findings::Findings;
use crate::entry::Order;
use crate::final_phase::{FinalPhase, may_be_stale};
use crate::history::{Kind, Raw, adds};
use crate::intern::{FastBuild, Interner};
use crate::prefilled::prefilled;
use crate::{Budget, Checker, History, Process, Sentence, Value, Verdict, sentence};

const NAME: &str = "convergence";
const KINDS: [&str; 2] = ["divergence", "lost-update"];

/// Checks that final reads agree: see the [module](super::convergence).
///
/// ```
/// use squall_checkers::domain::Convergence;
/// use squall_checkers::{Checker, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"add","value":1}
/// {"process":0,"type":"info","f":"add","value":1,"error":"timeout"}
/// {"process":1,"type":"invoke","f":"read"}
/// {"process":1,"type":"ok","f":"read","value":[1],"time":1000000000}
/// {"process":2,"type":"invoke","f":"read"}
/// {"process":2,"type":"ok","f":"read","value":[],"time":2000000000}"#;
/// let verdict = Convergence::new().check(&history::read(text.as_bytes(), "crdt.jsonl")?.history);
/// assert_eq!(
///     verdict.anomalies[0].sentence,
///     "read by process 2 at 2.000 s returned [], but read by process 1 at 1.000 s returned [1]"
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Convergence {}

impl Convergence {
    /// Creates the checker.
    pub fn new() -> Convergence {
        Convergence::default()
    }
}

impl Checker for Convergence {
    fn name(&self) -> &str {
        NAME
    }

    /// Stats: `final_reads` (processes that have one), `updates`, `divergence` (processes that differ) and
    /// `lost_update` (elements that final reads lack).
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        let judge = |history: &History| judged(NAME, Order::RealTime, history, budget, judge);
        let is_set = history.initial().is_some_and(Value::is_array)
            && history.labels().all(|label| Kind::of(label.f) != Some(Kind::Write));
        if is_set { prefilled(NAME, ("add", false), history, budget, judge) } else { judge(history) }
    }
}

fn judge(calls: &Calls<'_>) -> Result<Verdict, Stop> {
    let mut updates = Updates::default();
    let _held = calls.run(&mut updates)?;
    let mut found = Findings::new(NAME, &KINDS, calls);
    let marked_ns = calls.history.final_reads_ns().unwrap_or(0);
    let phase = FinalPhase::of(calls.history);
    let is_marked =
        |at: u32| calls.history.get(at as usize).time_ns() >= marked_ns && Some(at) > phase.start();
    let mut reads: Vec<u32> =
        updates.last.values().copied().filter(|&at| updates.quiet <= at && is_marked(at)).collect();
    reads.sort_by_cached_key(|&at| calls.call(at).acknowledged());
    let (finals, retried): (Vec<u32>, Vec<u32>) = reads.into_iter().partition(|&at| {
        let read = calls.call(at);
        phase.is_final(at, read.acknowledged(), updates.unanswered.get(&read.invoke().process()).copied())
    });
    let mut states = Vec::new();
    let mut held = Vec::new();
    for &at in &finals {
        calls.budget.ask()?;
        let state = updates.state(updates.output(calls, at));
        held.push(calls.budget.lease(state.capacity() * size_of::<u32>())?);
        states.push(state);
    }
    let mut same: BTreeMap<&[u32], (usize, usize)> = BTreeMap::new();
    for (at, state) in states.iter().enumerate() {
        same.entry(state).or_insert((0, at)).0 += 1;
    }
    let usual =
        same.values().max_by_key(|(count, first)| (*count, usize::MAX - first)).map_or(0, |group| group.1);
    for (&at, _) in finals.iter().zip(&states).filter(|(_, state)| **state != states[usual]) {
        found.add("divergence", None, |calls| {
            let read = |at: u32| sentence!("{} returned {}", calls.did(at), brief(returned(calls, at)));
            let sentence = lacking(calls, at, finals[usual]).or_else(|| lacking(calls, finals[usual], at));
            (
                sentence.unwrap_or_else(|| sentence!("{}, but {}", read(at), read(finals[usual]))),
                vec![finals[usual], at],
            )
        });
    }
    updates.lost(calls, &finals, &states, &mut found);
    let few = "processes have a read that began after the last update: let every process read at the end";
    let reads = calls.iter().filter(|read| Kind::of(read.f()) == Some(Kind::Read) && is_marked(read.at()));
    let mut readers = reads.map(|read| read.invoke().process());
    let has_one_reader = readers.next().is_some_and(|first| readers.all(|other| other == first));
    let undecided =
        (finals.len() < 2 - usize::from(has_one_reader)).then(|| sentence!("{} {few}", finals.len()));
    let differs = |&at: &u32| Some(&updates.state(updates.output(calls, at))) != states.get(usual);
    let doubt = retried.into_iter().find(differs).filter(|_| !finals.is_empty());
    let doubt = doubt.map(|at| may_be_stale(&sentence!("the final reads differ from the {}", calls.did(at))));
    let undecided = undecided.or(doubt).or_else(|| phase.shortfall());
    let summary = sentence!("{} final reads, {} of them different", finals.len(), found.count("divergence"));
    let verdict = found.verdict(summary, undecided);
    Ok(verdict.stat("final_reads", finals.len()).stat("updates", updates.count))
}

/// If the list that `read` returned is too long to print, describes the difference by naming one of its elements that
/// the read `other` lacks.
fn lacking(calls: &Calls<'_>, read: u32, other: u32) -> Option<Sentence> {
    let list = Some(returned(calls, read)).filter(|&list| brief(list).ends_with('…'))?;
    let text = |item: Raw<'_>| item.to_value().to_string();
    let others: std::collections::BTreeSet<String> = returned(calls, other).items()?.map(text).collect();
    let element = list.items()?.find(|&item| !others.contains(&text(item)))?;
    Some(sentence!("{} has {}, which {} lacks", calls.did(read), brief(element), calls.did(other)))
}

/// The value that a read returned.
fn returned<'a>(calls: &Calls<'a>, read: u32) -> Raw<'a> {
    calls.call(read).output().map_or(Raw::Null, |(told, _)| told)
}

/// The updates, and the last read of each process.
#[derive(Default)]
struct Updates {
    ids: Interner,
    /// For each element: an acknowledged add of it (or `NONE`), and whether any operation tried to remove it.
    added: Vec<u32>,
    removed: Vec<bool>,
    last: HashMap<Process, u32, FastBuild>,
    /// The last read of each process that did not succeed.
    unanswered: HashMap<Process, u32, FastBuild>,
    /// The index just after the last update event.
    quiet: u32,
    count: usize,
    /// Whether a read returned neither a list nor null, which shows that the object is not a set.
    others: bool,
}

impl<'a> Pass<'a> for Updates {
    fn invoke(&mut self, call: Call<'a>) -> Result<(), Stop> {
        if Kind::of(call.f()) != Some(Kind::Read) {
            self.quiet = call.at() + 1;
            self.count += 1;
            if call.f() == "remove" {
                let id = self.element(call.input());
                self.removed[id] = true;
            }
        } else if call.is_ok() {
            self.last.insert(call.invoke().process(), call.at());
            let told = call.output().map_or(Raw::Null, |(told, _)| told);
            self.others |= told != Raw::Null && told.items().is_none();
        } else {
            self.unanswered.insert(call.invoke().process(), call.at());
        }
        Ok(())
    }

    fn complete(&mut self, call: Call<'a>) -> Result<(), Stop> {
        if Kind::of(call.f()) != Some(Kind::Read) {
            self.quiet = call.complete().map_or(0, |event| event.index() as u32 + 1);
            if adds(call.f()) && call.is_ok() {
                let id = self.element(call.input());
                self.added[id] = self.added[id].min(call.at());
            }
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.ids.memory_bytes()
            + self.added.capacity() * (size_of::<u32>() + size_of::<bool>())
            + (self.last.capacity() + self.unanswered.capacity()) * size_of::<(Process, u32)>()
    }
}

impl Updates {
    fn element(&mut self, value: Raw<'_>) -> usize {
        let id = self.ids.intern_raw(value) as usize;
        if id >= self.added.len() {
            self.added.resize(id + 1, NONE);
            self.removed.resize(id + 1, false);
        }
        id
    }

    /// The value that a read returned. If the history adds elements, null is treated as the empty set.
    fn output<'a>(&self, calls: &Calls<'a>, read: u32) -> Raw<'a> {
        match returned(calls, read) {
            Raw::Null if !self.others && !self.added.is_empty() => Raw::Text(b"[]"),
            told => told,
        }
    }

    /// A comparable form of a value: the sorted element ids of a list, or else `NONE` followed by the value's id.
    fn state(&mut self, told: Raw<'_>) -> Vec<u32> {
        let Some(items) = told.items() else { return vec![NONE, self.element(told) as u32] };
        let mut state: Vec<u32> = items.map(|item| self.element(item) as u32).collect();
        state.sort_unstable();
        state
    }

    /// Finds elements that were added and that a final read lacks.
    fn lost(&self, calls: &Calls<'_>, finals: &[u32], states: &[Vec<u32>], found: &mut Findings<'_>) {
        let lists: Vec<(u32, &Vec<u32>)> = finals
            .iter()
            .copied()
            .zip(states)
            .filter(|(at, _)| self.output(calls, *at).items().is_some())
            .collect();
        let mut next = vec![0; lists.len()];
        for (id, &add) in self.added.iter().enumerate() {
            let mut lacks = None;
            for ((at, state), next) in lists.iter().zip(&mut next) {
                let skip = state[*next..].iter().take_while(|other| (**other as usize) < id).count();
                *next += skip;
                if state.get(*next).is_none_or(|other| *other as usize != id) {
                    lacks.get_or_insert(*at);
                }
            }
            let Some(read) = lacks.filter(|_| add != NONE && !self.removed[id]) else { continue };
            let value = self.ids.value(id as u32);
            found.add("lost-update", None, |calls| {
                let (by, end, did) = (calls.by(add), calls.end(add), calls.did(read));
                (sentence!("{value} was added by {by} at {end}, but {did} lacks it"), vec![add, read])
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::super::testing::{Choice, Whole, agree};
    use super::*;

    /// Long lists are truncated for printing and may then look equal, so the sentence must name a differing element.
    #[test]
    fn long_lists_are_distinguished_by_a_differing_element() {
        let read = |(process, length): (u32, u32)| {
            let op = crate::Op::new("read").process(crate::Process::Client(process));
            [op.clone(), op.kind(crate::Type::Ok).value(Vec::from_iter(0..length))]
        };
        let verdict = Convergence::new().check(&[(0, 100), (1, 99)].into_iter().flat_map(read).collect());
        assert!(
            verdict.anomalies.iter().any(|it| it.sentence.contains("has 99, which read by process 1")),
            "{verdict}"
        );
    }

    fn naive(ops: &[Whole]) -> BTreeSet<&'static str> {
        let mut kinds = BTreeSet::new();
        let ends = |op: &Whole| if op.complete == usize::MAX { op.invoke } else { op.complete };
        let quiet = ops.iter().filter(|op| op.f != "read").map(ends).max();
        let is_final = |op: &&Whole| op.f == "read" && op.ok() && quiet.is_none_or(|quiet| quiet < op.invoke);
        let reads: Vec<&Whole> = ops.iter().filter(is_final).collect();
        let later =
            |op: &&&Whole| !reads.iter().any(|other| other.process == op.process && other.invoke > op.invoke);
        let is_last = |read: &&&Whole| {
            !ops.iter().any(|op| op.f == "read" && op.process == read.process && read.before(op))
        };
        let (finals, retried): (Vec<&&Whole>, Vec<&&Whole>) = reads.iter().filter(later).partition(is_last);
        let sorted = |value: &Value| match value.as_array() {
            Some(list) => {
                let mut list: Vec<String> = list.iter().map(Value::to_string).collect();
                list.sort_unstable();
                json!(list)
            }
            None => json!({"other": value}),
        };
        if finals.iter().any(|op| sorted(&op.told) != sorted(&finals[0].told)) {
            kinds.insert("divergence");
        }
        for add in ops.iter().filter(|op| op.f == "add" && op.ok()) {
            let removed = ops.iter().any(|op| op.f == "remove" && op.asked == add.asked);
            let lacks = |op: &Whole| op.told.as_array().is_some_and(|list| !list.contains(&add.asked));
            if !removed && finals.iter().any(|op| lacks(op)) {
                kinds.insert("lost-update");
            }
        }
        let readers = BTreeSet::from_iter(ops.iter().filter(|op| op.f == "read").map(|op| op.process));
        let differs = |read: &&&Whole| finals.iter().any(|op| sorted(&op.told) != sorted(&read.told));
        if kinds.is_empty() && (finals.len() < readers.len().clamp(1, 2) || retried.iter().any(differs)) {
            kinds.insert("unknown");
        }
        kinds
    }

    #[test]
    fn agrees_with_the_plain_definition() {
        let both = |f: &'static str, value: Value| (f, value.clone(), value);
        let mut choices: Vec<Choice> =
            vec![both("add", json!(1)), both("add", json!(2)), both("remove", json!(1))];
        let reads =
            [json!([1]), json!([1, 2]), json!([2, 1]), json!([1]), json!([]), json!(7), json!([1, 2])];
        choices.extend(reads.map(|told| ("read", json!(null), told)));
        agree(&Convergence::new(), naive, &choices, [2, 100_000, 6]);
    }
}
