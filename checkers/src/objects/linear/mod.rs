//! Linearizability (Herlihy & Wing 1990): whether some order of the operations, one that respects real time, is legal
//! for a sequential model.
//!
//! Operations whose outcome is unknown may take effect at any time after their invocation, or never.
//!
//! Registers whose values are each set once are checked directly from the events, in near-linear time
//! ([`unique_writes`], [`clusters`]: Gibbons & Korach 1997), and maps with appends are first tried in
//! [`completion_order`]. Everything else is split into independent objects ([`split`]), which are searched separately
//! and in parallel. Two engines take turns ([`portfolio`]): a depth-first search (Wing & Gong 1993, Lowe 2017) and a
//! just-in-time search that proceeds return by return (Lowe 2017). The cost is exponential in the number of operations
//! pending at once, and linear in the length of the history. A violation is explained by a small witness.

mod begun;
pub(crate) mod clusters;
mod completion_order;
mod explain;
mod fate;
mod interner;
mod longest;
pub(crate) mod meter;
mod misread;
mod portfolio;
mod problem;
pub(crate) mod search;
mod sentence;
mod shape;
mod sharing;
mod split;
#[cfg(test)]
mod tests;
mod transitions;
mod unique_writes;
mod witness;
mod zones;

use std::fmt;
use std::time::Duration;

use begun::Begun;
use explain::Explainer;
use meter::{Limit, Limits};
use search::engine::{Found, Report};
pub(super) use split::Keys;
use split::{Objects, Part};

use serde_json::Value;

use crate::checker::without_real_time;
use crate::entry::{CheckerEntry, Facts, Object, Order};
use crate::history::Quota;
use crate::history::text::count;
use crate::model::{self, Counter, Kv, Model, MultiRegister, Register, Semaphore, Values};
use crate::operations::excuse_phantoms;
use crate::parallel::in_parallel;
use crate::stop::Stop;
use crate::{Anomaly, Budget, Count, History, Spent, Verdict};

/// The default limit on the configurations explored per key.
const STEPS_MAX: u64 = 50_000_000;

/// The limit on configurations per key in a first pass, which looks for a violation on any key before spending long on
/// one.
const STEPS_FIRST: u64 = 1 << 17;

/// The maximum number of failing keys to explain with a witness. Further ones are only counted.
const EXPLAINED_MAX: usize = 8;

/// The built-in checkers of this family.
pub(crate) const CHECKERS: &[CheckerEntry] = &[
    CheckerEntry {
        name: "linearizable-register",
        about: "one register with read, write and cas is linearizable",
        order: Order::RealTime,
        on: Object::Single,
        build: |facts| match facts.keyed {
            true => Box::new(Linearizable::new("linearizable-registers", Register).independent()),
            false => Box::new(Linearizable::new("linearizable-register", Register)),
        },
    },
    CheckerEntry {
        name: "linearizable-registers",
        about: "independent registers, whose values are [key, value], are each linearizable",
        order: Order::RealTime,
        on: Object::KeyedRegisters,
        build: |_| Box::new(Linearizable::new("linearizable-registers", Register).independent()),
    },
    CheckerEntry {
        name: "linearizable-kv",
        about: "a map with get, put, append and delete is linearizable",
        order: Order::RealTime,
        on: Object::Single,
        build: |facts| {
            let checker = Linearizable::new("linearizable-kv", Kv);
            // Assume that a map's values are `[key, value]`, unless its operations show otherwise.
            Box::new(if facts.fs.is_empty() { checker.independent() } else { checker.keyed(facts) })
        },
    },
    CheckerEntry {
        name: "linearizable-mutex",
        about: "a lock with acquire and release is linearizable",
        order: Order::RealTime,
        on: Object::Single,
        build: |facts| Box::new(Linearizable::new("linearizable-mutex", model::Mutex).keyed(facts)),
    },
    CheckerEntry {
        name: "linearizable-counter",
        about: "a counter with add and read, or one for each key, is linearizable",
        order: Order::RealTime,
        on: Object::Counter,
        build: |facts| Box::new(Linearizable::new("linearizable-counter", Counter).keyed(facts)),
    },
    CheckerEntry {
        name: "linearizable-semaphore",
        about: "a semaphore with acquire and release is linearizable",
        order: Order::RealTime,
        on: Object::Single,
        build: |facts| {
            Box::new(Linearizable::new("linearizable-semaphore", Semaphore::default()).keyed(facts))
        },
    },
    CheckerEntry {
        name: "linearizable-multi-register",
        about: "registers that are read and written several at a time are linearizable",
        order: Order::RealTime,
        on: Object::MultiRegister,
        build: |_| Box::new(Linearizable::new("linearizable-multi-register", MultiRegister)),
    },
];

/// Checks that a history is linearizable with respect to a model.
///
/// ```
/// use squall_checkers::model::Register;
/// use squall_checkers::{Checker, History, Linearizable, Op, Type, Valid};
///
/// let history: History = [
///     Op::new("write").value(1),
///     Op::new("write").value(1).kind(Type::Ok),
///     Op::new("read"),
///     Op::new("read").value(2).kind(Type::Ok),
/// ]
/// .into_iter()
/// .collect();
/// assert_eq!(Linearizable::new("register", Register).check(&history).valid, Valid::False);
/// ```
pub struct Linearizable<M> {
    pub(super) name: String,
    pub(super) model: M,
    pub(super) keys: Keys,
    pub(super) steps_max: u64,
    explains: bool,
    shrinking_max: Option<Duration>,
    pub(super) initial: Option<Value>,
}

impl<M: Model> Linearizable<M> {
    /// Creates a checker for one object, or for the objects into which the model partitions a history.
    pub fn new(name: impl Into<String>, model: M) -> Linearizable<M> {
        let (keys, steps_max) = (Keys::Model, STEPS_MAX);
        Linearizable {
            name: name.into(),
            model,
            keys,
            steps_max,
            explains: true,
            shrinking_max: None,
            initial: None,
        }
    }

    /// The same checker for independent objects: every value is `[key, value]`, and the model sees `value` only.
    pub fn independent(self) -> Linearizable<M> {
        Linearizable { keys: Keys::Independent, ..self }
    }

    /// Like [`Linearizable::independent`] if the history has keys.
    pub(crate) fn keyed(self, facts: &Facts) -> Linearizable<M> {
        if facts.keyed { self.independent() } else { self }
    }

    /// Sets the initial value of every object: the value of a register, a key or a counter, or a semaphore's permits.
    pub fn starting_at(self, value: impl Into<Value>) -> Linearizable<M> {
        Linearizable { initial: Some(value.into()), ..self }
    }

    /// Gives up on a key after this many configurations.
    pub fn steps_max(self, steps_max: u64) -> Linearizable<M> {
        Linearizable { steps_max, ..self }
    }

    /// Stops shrinking witnesses after this time, for a specification whose steps are slow.
    pub fn shrinking_max(self, time: Duration) -> Linearizable<M> {
        Linearizable { shrinking_max: Some(time), ..self }
    }

    /// Reports `unknown` for a non-linearizable history, to save the time needed to explain the violation.
    pub(crate) fn unexplained(self) -> Linearizable<M> {
        Linearizable { explains: false, ..self }
    }

    /// Checks the history with the general engines, which support any specification.
    pub(crate) fn search(&self, history: &History, budget: &Budget) -> Verdict {
        if let Some(unknown) = without_real_time(&self.name, history) {
            return unknown;
        }
        // A custom specification receives the events as they were recorded.
        let history = if self.model.register_names().is_some() { history.canonical() } else { history };
        let given = self.initial.as_ref().or(history.initial());
        let model = Begun { model: &self.model, initial: given };
        let initial = given.cloned().unwrap_or_default();
        if given.is_some() && self.model.starting_at(&initial).is_none() {
            return Verdict::unknown(&self.name, format!("this object cannot start with {initial}"));
        }
        if self.keys == Keys::Independent
            && let Some(clash) = history.keying().clash(history)
        {
            return Verdict::unknown(&self.name, clash);
        }
        let nothing =
            |limit: &dyn fmt::Display| Verdict::unknown(&self.name, format!("{limit}; nothing is decided"));
        let (mut objects, shards) = (Objects::default(), history.threads());
        // Clusters cannot decide a key that has appends.
        let has_many_appends =
            history.labels().any(|label| label.f == "append" && label.events as usize * 16 > history.len());
        let is_empty_map =
            self.model.is_map_of_strings() && self.keys == Keys::Independent && initial.is_null();
        let direct = match model.register_names() {
            _ if has_many_appends && is_empty_map => {
                completion_order::judge(shards, history, &mut objects, budget)
            }
            Some(names) if !has_many_appends => {
                let initial = (&initial, unique_writes::empty_is_initial(&model, &names, &initial));
                unique_writes::judge(&names, self.keys, shards, initial, history, &mut objects, budget)
            }
            _ => Ok(None),
        };
        let direct = match direct {
            Ok(direct) => direct,
            Err(spent) => return nothing(&spent),
        };
        if let Some(direct) = direct.as_ref().filter(|direct| direct.decided.iter().all(|&decided| decided)) {
            let found = Found::Linearizable;
            let report = Report { memory_bytes: direct.memory_bytes, ..Report::new(found) };
            return valid(&self.name, direct.keys, direct.ops, &[report]);
        }
        let values = Values::starting_at(&initial);
        let _lease =
            match budget.lease(direct.as_ref().and_then(|it| it.left.as_deref()).map_or(0, size_of_val)) {
                Ok(lease) => lease,
                Err(spent) => return nothing(&spent),
            };
        let split =
            match split::split(&model, self.keys, history, values, direct.as_ref(), &mut objects, budget) {
                Ok(split) => split,
                Err(Stop::Unfit(why)) => return Verdict::unknown(&self.name, why),
                Err(Stop::Spent(spent)) => return nothing(&spent),
            };
        let reports = judge(&split.parts, self.steps_max, budget);
        let searched: usize = split.parts.iter().map(|part| part.problem.entries.len()).sum();
        let (keys, ops) = match &direct {
            Some(direct) => (direct.keys, direct.ops + searched),
            None => (split.parts.len(), searched),
        };
        if reports.iter().all(|report| report.found == Found::Linearizable) {
            return valid(&self.name, keys, ops, &reports);
        }
        if !self.explains {
            return nothing(&"the history is not known to be linearizable");
        }
        let Ok(_pairs) = budget.lease(history.len() * size_of::<u32>()) else {
            return nothing(&"no memory is left to explain the result");
        };
        let (pairs, losses) = (history.pairs(), history.data_losses());
        let shrinking_max = self.shrinking_max.filter(|_| budget.ask().is_ok());
        let short = shrinking_max.map(|time| Budget::default().memory_bytes(budget.memory_left()).time(time));
        let budget = short.as_ref().unwrap_or(budget);
        let explainer = Explainer {
            model: &model,
            keys: self.keys,
            history,
            pairs,
            values: &split.values,
            budget,
            losses,
        };
        excuse_phantoms(explain(&self.name, &explainer, &split.parts, &reports, keys, ops), history)
    }
}

/// Searches all objects, which share the budget. An object that ran out of memory is searched again alone, so that the
/// answer does not depend on scheduling. Long searches are abandoned if another object is found not to be linearizable.
fn judge(parts: &[Part<'_>], steps_max: u64, budget: &Budget) -> Vec<Report> {
    let within =
        |steps: u64| move |part: &Part<'_>| portfolio::solve(&part.problem, &Limits { steps, budget });
    let solve = within(steps_max);
    if parts.len() == 1 || steps_max <= STEPS_FIRST {
        return in_parallel(parts, solve);
    }
    let mut reports = in_parallel(parts, within(STEPS_FIRST));
    if reports.iter().any(|report| report.found == Found::Illegal) {
        return reports;
    }
    let long: Vec<usize> =
        (0..parts.len()).filter(|&at| reports[at].found == Found::Exhausted(Limit::Steps)).collect();
    for (&at, report) in long.iter().zip(in_parallel(&long, |&at| solve(&parts[at]))) {
        reports[at] = report;
    }
    for (part, report) in parts.iter().zip(&mut reports).filter(|_| parts.len() > 1) {
        if let Found::Exhausted(Limit::Spent(Spent::Memory { .. })) = report.found {
            *report = solve(part);
        }
    }
    reports
}

fn valid(name: &str, keys: usize, ops: usize, reports: &[Report]) -> Verdict {
    let summary = format!("{} linearizable", count(keys, "key"));
    with_stats(Verdict::valid(name, summary), keys, ops, reports)
}

/// The verdict for a history in which some objects are not linearizable or are undecided.
fn explain(
    name: &str,
    explainer: &Explainer<'_>,
    parts: &[Part<'_>],
    reports: &[Report],
    keys: usize,
    ops: usize,
) -> Verdict {
    let judged = || parts.iter().zip(reports);
    let failing: Vec<_> = judged().filter(|(_, report)| report.found == Found::Illegal).collect();
    let mut quota = Quota::new(EXPLAINED_MAX);
    let (explained, others): (Vec<_>, Vec<_>) =
        failing.iter().copied().partition(|(part, report)| quota.admits(explainer.kind(part, report)));
    let anomalies: Vec<Anomaly> = in_parallel(&explained, |(part, report)| explainer.anomaly(part, report));
    let undecided = judged().find_map(|(part, report)| match report.found {
        Found::Exhausted(limit) => Some(explainer.undecided(part, report, limit)),
        _ => None,
    });
    let prefix = judged()
        .filter(|(_, report)| report.found != Found::Linearizable)
        .map(|(part, report)| explainer.decided_events(part, report))
        .min();
    let verdict = if let Some(reason) = undecided.filter(|_| anomalies.is_empty()) {
        Verdict::unknown(name, reason)
    } else {
        let summary = format!("{} of {} not linearizable", failing.len(), count(keys, "key"));
        Verdict::invalid(name, summary, anomalies)
    };
    let others = others.iter().map(|(part, report)| explainer.decided_events(part, report));
    with_stats(verdict, keys, ops, reports).also_at(others).stat("valid_prefix_events", prefix.unwrap_or(0))
}

fn with_stats(verdict: Verdict, keys: usize, ops: usize, reports: &[Report]) -> Verdict {
    let number = |wanted: fn(&Found) -> bool| reports.iter().filter(|report| wanted(&report.found)).count();
    verdict
        .count(Count::Keys, keys)
        .count(Count::Ops, ops)
        .count(Count::KeysInvalid, number(|found| *found == Found::Illegal))
        .stat("keys_unknown", number(|found| matches!(found, Found::Exhausted(_))))
        .stat("configurations", reports.iter().map(|report| report.steps).sum::<u64>())
        .stat("search_bytes_max", reports.iter().map(|report| report.memory_bytes).max().unwrap_or(0))
}
