//! Linearizability of queues, stacks, priority queues and sets in near-linear time.
//!
//! If each value is inserted at most once, each removal identifies its insertion, and the history is linearizable if
//! and only if a few patterns are absent. [`queue`] takes linear time (Henzinger, Sezgin & Vafeiadis, CONCUR 2013),
//! [`stack`] and [`priority`] take O(n log n) (Lee & Mathur, OOPSLA 2025, arXiv 2410.04581), and [`set`] checks each
//! element separately. Each module argues its correctness, and explains how it treats "empty" results and unknown
//! outcomes.
//!
//! Cases that these engines cannot decide go to the general search of [`Linearizable`](crate::Linearizable): values
//! that were inserted more than once, unless the other values show a violation or a guess distinguishes the [`copies`];
//! peeks at queues and stacks; reads of whole sets; and removals with unknown results from stacks and priority queues,
//! if neither of the bounds in [`priority`] decides.
//!
//! A witness holds all operations on a minimal set of values that is illegal by itself: no value can be left out.

mod copies;
mod decision;
mod empty_results;
mod explain;
mod facts;
mod layers;
mod object;
mod priority;
mod queue;
mod search;
mod set;
mod stack;
#[cfg(test)]
mod tests;
mod witness;

use std::mem::discriminant;

use decision::Decision;
use explain::Explainer;
use facts::Facts;
use object::{Object, Stop};

use crate::checker::without_real_time;
use crate::entry::{self, CheckerEntry, Order};
use crate::history::Pairs;
use crate::history::Quota;
use crate::history::sentence::Mark::AfterKey;
use crate::model::CollectionKind as Kind;
use crate::prefilled::prefilled;
use crate::{Anomaly, Budget, Checker, Count, History, Sentence, Valid, Verdict, sentence};

/// The maximum number of anomalies to explain. Further ones are only counted.
const EXPLAINED_MAX: usize = 8;

/// The memory that a check needs per event of the history: for event pairs, operations, value numbers and spans, and
/// the engine's working data.
const BYTES_PER_EVENT: usize = 64;

/// The built-in checkers of this family.
pub(crate) const CHECKERS: &[CheckerEntry] = &[
    CheckerEntry {
        name: "linearizable-queue",
        about: "a first-in-first-out queue with enqueue and dequeue is linearizable",
        order: Order::RealTime,
        on: entry::Object::Single,
        build: |facts| Box::new(Collection::queue().keyed(facts.keyed)),
    },
    CheckerEntry {
        name: "linearizable-stack",
        about: "a last-in-first-out stack with push and pop is linearizable",
        order: Order::RealTime,
        on: entry::Object::Single,
        build: |facts| Box::new(Collection::stack().keyed(facts.keyed)),
    },
    CheckerEntry {
        name: "linearizable-priority-queue",
        about: "a queue of integers with insert and poll, which gives the least first, is linearizable",
        order: Order::RealTime,
        on: entry::Object::Single,
        build: |facts| Box::new(Collection::priority_queue().keyed(facts.keyed)),
    },
    CheckerEntry {
        name: "linearizable-max-priority-queue",
        about: "a queue of integers with insert and poll, which gives the greatest first, is linearizable",
        order: Order::RealTime,
        on: entry::Object::Single,
        build: |facts| Box::new(Collection::max_priority_queue().keyed(facts.keyed)),
    },
    CheckerEntry {
        name: "linearizable-set",
        about: "a set with add, remove, contains and read is linearizable",
        order: Order::RealTime,
        on: entry::Object::Set,
        build: |facts| Box::new(Collection::set().keyed(facts.keyed_sets)),
    },
];

impl Kind {
    /// The usual function names for inserting into and removing from this kind of collection.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Kind::Queue => ("enqueue", "dequeue"),
            Kind::Stack => ("push", "pop"),
            Kind::PriorityQueue { .. } => ("insert", "poll"),
            Kind::Set => ("add", "remove"),
        }
    }
}

/// Checks that a history of a queue, a stack, a priority queue or a set is linearizable.
///
/// [`ContainerOp`](crate::model::ContainerOp) and [`Set`](crate::model::Set) list the operations.
///
/// ```
/// use squall_checkers::{Checker, Collection, History, Op, Type, Valid};
///
/// let done = |f: &'static str, input: Option<i64>, output: i64| {
///     [Op::new(f).value(input), Op::new(f).value(output).kind(Type::Ok)]
/// };
/// let ops = [done("enqueue", Some(1), 1), done("enqueue", Some(2), 2), done("dequeue", None, 2)];
/// let history: History = ops.into_iter().flatten().collect();
/// let verdict = Collection::queue().check(&history);
/// assert_eq!(verdict.valid, Valid::False);
/// assert_eq!(verdict.anomalies[0].kind, "lost-element");
/// assert_eq!(verdict.anomalies[0].witness, [0, 1, 2, 3, 4, 5]);
/// assert_eq!(Collection::stack().check(&history).valid, Valid::True);
/// ```
#[derive(Clone, Debug)]
pub struct Collection {
    name: &'static str,
    kind: Kind,
    independent: bool,
    steps_max: Option<u64>,
}

impl Collection {
    pub(super) fn new(name: &'static str, kind: Kind) -> Collection {
        Collection { name, kind, independent: false, steps_max: None }
    }

    /// A checker for a [`Queue`](crate::model::Queue).
    pub fn queue() -> Collection {
        Collection::new("linearizable-queue", Kind::Queue)
    }

    /// A checker for a [`Stack`](crate::model::Stack).
    pub fn stack() -> Collection {
        Collection::new("linearizable-stack", Kind::Stack)
    }

    /// A checker for a [`PriorityQueue`](crate::model::PriorityQueue) that returns the least value first.
    pub fn priority_queue() -> Collection {
        Collection::new("linearizable-priority-queue", Kind::PriorityQueue { greatest_first: false })
    }

    /// A checker for a [`PriorityQueue`](crate::model::PriorityQueue) that returns the greatest value first.
    pub(crate) fn max_priority_queue() -> Collection {
        Collection::new("linearizable-max-priority-queue", Kind::PriorityQueue { greatest_first: true })
    }

    /// A checker for a [`Set`](crate::model::Set).
    pub fn set() -> Collection {
        Collection::new("linearizable-set", Kind::Set)
    }

    /// The same checker for independent collections: every value is `[key, value]`.
    pub fn independent(self) -> Collection {
        Collection { independent: true, ..self }
    }

    /// Like [`Collection::independent`] if `keyed` is true.
    pub(super) fn keyed(self, keyed: bool) -> Collection {
        Collection { independent: keyed, ..self }
    }

    /// Gives up on a search after this many configurations: see
    /// [`Linearizable::steps_max`](crate::Linearizable::steps_max).
    pub fn steps_max(self, steps_max: u64) -> Collection {
        Collection { steps_max: Some(steps_max), ..self }
    }

    fn judge(&self, history: &History, budget: &Budget) -> Result<Tally, Stop> {
        let texts = history.memory_bytes().saturating_sub(history.len() * 24);
        let _lease = budget.lease(history.len() * BYTES_PER_EVENT + texts)?;
        let pairs = history.pairs();
        let (objects, keys) = object::objects(self.kind, self.independent, history, &pairs, budget)?;
        let explainer = Explainer { kind: self.kind, history, pairs: &pairs, independent: self.independent };
        let mut tally = Tally { keys: objects.len(), ..Tally::default() };
        for object in objects {
            budget.ask()?;
            tally.ops += object.ops.len();
            let key = explain::key(&object, &keys);
            let judged = Judge { collection: self, explainer: &explainer, pairs: &pairs, budget };
            tally.add(key, judged.object(object));
        }
        Ok(tally)
    }
}

impl Checker for Collection {
    fn name(&self) -> &str {
        self.name
    }

    fn properties(&self) -> crate::Properties {
        crate::models::linearizability(self.name)
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        if let Some(unknown) = without_real_time(self.name, history) {
            return unknown;
        }
        prefilled(self.name, (self.kind.words().0, self.independent), history, budget, |history| {
            match self.judge(history, budget) {
                Ok(tally) => tally.verdict(self.name),
                Err(Stop::Unfit(why)) => Verdict::unknown(self.name, why),
                Err(Stop::Spent(spent)) => {
                    Verdict::unknown(self.name, format!("{spent}; nothing is decided"))
                }
            }
        })
    }
}

/// Summarizes the history of a queue, a stack or a priority queue, and runs the specialized algorithm on it.
fn judge_container(kind: Kind, object: &Object) -> (Facts, Decision) {
    let facts = Facts::new(kind, object);
    let decision = match kind {
        Kind::Queue => queue::judge(&facts, object),
        Kind::Stack => stack::judge(&facts, object),
        Kind::PriorityQueue { .. } => priority::judge(&facts, object),
        Kind::Set => Decision::Unsure,
    };
    (facts, decision)
}

/// The result for one collection.
#[derive(Default)]
struct Outcome {
    anomalies: Vec<Anomaly>,
    /// The number of further anomalies, which are not explained.
    more: usize,
    /// Why it is undecided, and whether a search was needed.
    undecided: Option<Sentence>,
    searched: bool,
}

/// The context for checking the collections one at a time.
struct Judge<'a> {
    collection: &'a Collection,
    explainer: &'a Explainer<'a>,
    pairs: &'a Pairs,
    budget: &'a Budget,
}

impl Judge<'_> {
    fn object(&self, object: Object) -> Outcome {
        match self.collection.kind {
            Kind::Set => self.set(object),
            kind => self.container(kind, object),
        }
    }

    fn container(&self, kind: Kind, object: Object) -> Outcome {
        let (facts, decision) = judge_container(kind, &object);
        let mut outcome = Outcome::default();
        let mut quota = Quota::new(EXPLAINED_MAX);
        for &(value, flaw) in facts.flaws.iter().filter(|(_, flaw)| quota.admits(discriminant(flaw))) {
            outcome.anomalies.push(self.explainer.flaw(&object, value, flaw));
        }
        outcome.more = facts.flaws.len() - outcome.anomalies.len();
        let distinct = facts.distinct;
        drop(facts);
        if let Decision::Illegal(found) = &decision {
            outcome.anomalies.push(self.explainer.core(&witness::core(kind, &object, found)));
        }
        let is_legal =
            || if distinct { decision == Decision::Legal } else { self.copies_are_legal(kind, &object) };
        if outcome.anomalies.is_empty() && !is_legal() {
            self.search(&object, |_| true, &mut outcome);
        }
        outcome
    }

    /// Whether the history is legal under one of a few guesses about which copy of a repeated value each removal took.
    fn copies_are_legal(&self, kind: Kind, object: &Object) -> bool {
        const GUESSES: usize = 32;
        let Ok(_copy) = self.budget.lease(object.ops.len() * 2 * BYTES_PER_EVENT) else { return false };
        let mut guess = copies::Guess::new(kind, object);
        for _ in (0..GUESSES).take_while(|_| self.budget.ask().is_ok()) {
            let Some(copied) = guess.apply(object) else { break };
            match judge_container(kind, &copied) {
                (facts, Decision::Legal) if facts.flaws.is_empty() => return true,
                (_, Decision::Illegal(found)) if guess.flip(&found.values) => {}
                _ => break,
            }
        }
        false
    }

    fn set(&self, object: Object) -> Outcome {
        let judged = set::judge(&object);
        let mut outcome = Outcome::default();
        let mut quota = Quota::new(EXPLAINED_MAX);
        let all = judged.illegal.iter().map(|ops| self.explainer.element(&object, ops));
        outcome.anomalies.extend(all.filter(|anomaly| quota.admits(anomaly.kind.clone())));
        outcome.more = judged.illegal.len() - outcome.anomalies.len();
        if outcome.anomalies.is_empty() && (judged.read || !judged.repeated.is_empty()) {
            let repeated = |at: u32| judged.repeated.binary_search(&object.ops[at as usize].value).is_ok();
            self.search(&object, |at| judged.read || repeated(at), &mut outcome);
        }
        outcome
    }

    fn search(&self, object: &Object, wanted: impl Fn(u32) -> bool, outcome: &mut Outcome) {
        let recorded = (self.explainer.history, self.pairs);
        let verdict = search::search(self.collection, object, wanted, recorded, self.budget);
        outcome.searched = true;
        outcome.undecided = verdict.reason.filter(|_| verdict.valid == Valid::Unknown);
        outcome.anomalies = verdict.anomalies;
    }
}

/// The combined results for all collections.
#[derive(Default)]
struct Tally {
    keys: usize,
    ops: usize,
    invalid: usize,
    searched: usize,
    unknown: usize,
    anomalies: Vec<Anomaly>,
    more: usize,
    undecided: Option<Sentence>,
}

impl Tally {
    fn add(&mut self, key: Option<serde_json::Value>, outcome: Outcome) {
        self.invalid += usize::from(!outcome.anomalies.is_empty());
        self.searched += usize::from(outcome.searched);
        self.unknown += usize::from(outcome.undecided.is_some());
        self.more += outcome.more;
        if let (Some(reason), None) = (outcome.undecided, &self.undecided) {
            self.undecided =
                Some(key.as_ref().map_or(reason.clone(), |key| sentence!("key {key}: {reason}")));
        }
        for anomaly in outcome.anomalies {
            if self.anomalies.len() >= EXPLAINED_MAX
                && self.anomalies.iter().any(|kept| kept.kind == anomaly.kind)
            {
                self.more += 1;
                continue;
            }
            let sentence = match &key {
                Some(key) => sentence!("{}{AfterKey}{}", Sentence::key(key), anomaly.sentence),
                None => anomaly.sentence,
            };
            self.anomalies.push(Anomaly { key: key.clone().or(anomaly.key), sentence, ..anomaly });
        }
    }

    fn verdict(self, name: &str) -> Verdict {
        let found = self.anomalies.len() + self.more;
        let verdict = if !self.anomalies.is_empty() {
            let summary = sentence!("not linearizable: {}", self.anomalies[0].sentence);
            Verdict::invalid(name, summary, self.anomalies)
        } else if let Some(reason) = self.undecided {
            Verdict::unknown(name, reason)
        } else {
            Verdict::valid(name, "linearizable")
        };
        verdict
            .count(Count::Keys, self.keys)
            .count(Count::Ops, self.ops)
            .count(Count::Violations, found)
            .count(Count::KeysInvalid, self.invalid)
            .stat("keys_searched", self.searched)
            .stat("keys_unknown", self.unknown)
    }
}
