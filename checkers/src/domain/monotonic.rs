//! Monotonic values: a value that only increases must never be seen to decrease.
//!
//! **Operations** (`jepsen.faunadb.monotonic`, and the increment-only registers of `jepsen.tests.monotonic-cycle`): any
//! number of `inc` and `read`. When acknowledged, both return the integer that they saw. Null results and other
//! functions are ignored. With [`Monotonic::independent`] every value is `[key, value]`.
//!
//! **Failures.** `process-regression`: a process saw a lower value than it had seen before. `regression`: an operation
//! saw a lower value than another process's operation that had completed before it began. Jepsen checks only the first
//! kind. [`Monotonic::per_process`] skips the second, for systems that do not guarantee real-time order.
//!
//! Only acknowledged operations observe a value, so indeterminate operations have just one effect: a process that
//! continues after one counts as a new client. The check takes one pass.

use std::collections::HashMap;

use serde_json::Value;

use super::calls::{Call, Calls, NONE, Pass, Stop, judged, returned};
use super::findings::Findings;
use crate::entry::Order;
use crate::history::Raw;
use crate::intern::{FastBuild, Interner};
use crate::{Budget, Checker, History, Process, Type, Verdict, sentence};

const NAME: &str = "monotonic";
const KINDS: [&str; 2] = ["process-regression", "regression"];

/// Checks that values never go back: see the [module](super::monotonic).
///
/// ```
/// use squall_checkers::domain::Monotonic;
/// use squall_checkers::{Checker, Valid, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"inc"}
/// {"process":0,"type":"ok","f":"inc","value":5,"time":1000000000}
/// {"process":1,"type":"invoke","f":"read","time":2000000000}
/// {"process":1,"type":"ok","f":"read","value":4,"time":3000000000}"#;
/// let history = history::read(text.as_bytes(), "monotonic.jsonl")?.history;
/// let verdict = Monotonic::new().check(&history);
/// assert_eq!(
///     verdict.anomalies[0].sentence,
///     "read by process 1 at 3.000 s returned 4, after inc by process 0 at 1.000 s had returned 5"
/// );
/// assert_eq!(Monotonic::new().per_process().check(&history).valid, Valid::True);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Monotonic {
    per_process: bool,

    independent: bool,
}

impl Monotonic {
    /// Checks a single value that must never decrease, across all processes.
    pub fn new() -> Monotonic {
        Monotonic::default()
    }

    /// Requires monotonicity only within each process; one process may lag behind another.
    pub fn per_process(self) -> Monotonic {
        Monotonic { per_process: true, ..self }
    }

    /// Checks one value per key: all arguments and results are `[key, value]`.
    pub fn independent(self) -> Monotonic {
        Monotonic { independent: true, ..self }
    }

    fn judge(self, calls: &Calls<'_>) -> Result<Verdict, Stop> {
        if let Some(initial) = calls.history.initial().filter(|initial| !initial.is_i64()) {
            return Err(Stop::Unfit(format!("the initial value must be an integer, not {initial}")));
        }
        let mut pass = Values {
            options: self,
            keys: Interner::default(),
            highest: Vec::new(),
            mine: HashMap::default(),
            clients: HashMap::default(),
            open: HashMap::default(),
            seen: 0,
            found: Findings::new(NAME, &KINDS, calls),
        };
        let _held = calls.run(&mut pass)?;
        let undecided = (pass.seen == 0).then(|| sentence!("no value was seen"));
        let back = pass.found.count(KINDS[0]) + pass.found.count(KINDS[1]);
        let summary = sentence!("{} values seen, {back} of them lower than before", pass.seen);
        Ok(pass.found.verdict(summary, undecided).stat("seen", pass.seen))
    }
}

impl Checker for Monotonic {
    fn name(&self) -> &str {
        NAME
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    /// Stats: `seen`, how many values were seen, and how many show each kind of failure.
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        let order = if self.per_process { Order::Sessions } else { Order::RealTime };
        judged(NAME, order, history, budget, |calls| self.judge(calls))
    }
}

/// The highest value so far, with the operation that saw it.
#[derive(Clone, Copy)]
struct Highest {
    value: i64,
    at: u32,
}

/// The highest value before any was seen.
const NOTHING: Highest = Highest { value: i64::MIN, at: NONE };

impl Highest {
    fn raise(&mut self, seen: Highest) {
        if self.at == NONE || self.value < seen.value {
            *self = seen;
        }
    }
}

struct Values<'a> {
    options: Monotonic,
    keys: Interner,
    /// For each key: the highest value seen by completed operations.
    highest: Vec<Highest>,
    /// For each client and key: the highest value that the client saw.
    mine: HashMap<(Process, u32, u32), Highest, FastBuild>,
    /// The number of indeterminate operations of each process so far. Each one starts a new client.
    clients: HashMap<Process, u32, FastBuild>,
    /// The highest value at the start of each open operation, keyed by its invocation.
    open: HashMap<u32, Highest, FastBuild>,
    seen: usize,
    found: Findings<'a>,
}

impl<'a> Pass<'a> for Values<'a> {
    fn invoke(&mut self, call: Call<'a>) -> Result<(), Stop> {
        if call.kind() == Type::Info {
            *self.clients.entry(call.invoke().process()).or_default() += 1;
        }
        if call.is_ok() && matches!(call.f(), "inc" | "read") && !self.options.per_process {
            let key = self.split(call)?.0;
            let before = self.highest.get(key as usize).copied().unwrap_or(NOTHING);
            if before.at != NONE {
                self.open.insert(call.at(), before);
            }
        }
        Ok(())
    }

    fn complete(&mut self, call: Call<'a>) -> Result<(), Stop> {
        let (Some(event), "inc" | "read") = (call.ok(), call.f()) else { return Ok(()) };
        let (key, told) = self.split(call)?;
        let before = self.open.remove(&call.at()).unwrap_or(NOTHING);
        if told == Raw::Null {
            return Ok(());
        }
        let Raw::Int(value) = told else { return Err(Stop::shape(event, "inc and read return an integer")) };
        let seen = Highest { value, at: call.at() };
        self.seen += 1;
        let initial = event.history().initial().and_then(Value::as_i64);
        if let Some(initial) = initial.filter(|&initial| value < initial) {
            let key = self.options.independent.then(|| self.keys.value(key));
            self.found.add(KINDS[1], key.as_ref(), |calls| {
                let did = calls.did(call.at());
                (sentence!("{did} returned {value}, less than the initial value {initial}"), vec![call.at()])
            });
            return Ok(());
        }
        let client = self.clients.get(&event.process()).copied().unwrap_or(0);
        let of_client = self.mine.entry((event.process(), client, key)).or_insert(NOTHING);
        let mine = *of_client;
        of_client.raise(seen);
        if value < mine.value {
            self.tell(KINDS[0], key, mine, seen);
        } else if value < before.value {
            self.tell(KINDS[1], key, before, seen);
        }
        if self.highest.len() <= key as usize {
            self.highest.resize(key as usize + 1, NOTHING);
        }
        self.highest[key as usize].raise(seen);
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.highest.capacity() * size_of::<Highest>()
            + self.mine.capacity() * size_of::<((Process, u32, u32), Highest)>()
            + self.clients.capacity() * size_of::<(Process, u32)>()
            + self.open.capacity() * size_of::<(u32, Highest)>()
            + self.keys.memory_bytes()
    }
}

impl<'a> Values<'a> {
    /// The interned id of the key, and the returned value.
    #[inline(always)]
    fn split(&mut self, call: Call<'a>) -> Result<(u32, Raw<'a>), Stop> {
        let (key, call) = call.on(self.options.independent)?;
        Ok((key.map_or(0, |key| self.keys.intern_raw(key)), returned(&call)))
    }

    fn tell(&mut self, kind: &'static str, key: u32, before: Highest, seen: Highest) {
        let key: Option<Value> = self.options.independent.then(|| self.keys.value(key));
        self.found.add(kind, key.as_ref(), |calls| {
            let did = calls.did(seen.at);
            let earlier = calls.did(before.at);
            let sentence =
                sentence!("{did} returned {}, after {earlier} had returned {}", seen.value, before.value);
            (sentence, vec![before.at, seen.at])
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::super::testing::{Choice, Whole, agree};
    use super::*;
    use crate::Valid;

    fn kinds(ops: &[Whole], real_time: bool) -> BTreeSet<&'static str> {
        let mut kinds = BTreeSet::new();
        let mut seen: Vec<&Whole> = ops.iter().filter(|op| op.ok() && !op.told.is_null()).collect();
        seen.sort_by_key(|op| op.complete);
        for (at, op) in seen.iter().enumerate() {
            let higher = |other: &&&Whole| other.told.as_i64() > op.told.as_i64();
            let ends = |end: &&Whole, other: &Whole| {
                end.kind == Type::Info && (other.invoke..op.invoke).contains(&end.invoke)
            };
            let mine = seen[..at].iter().filter(higher).any(|other| {
                let mut same = ops.iter().filter(|end| end.process == op.process);
                other.process == op.process && !same.any(|end| ends(&end, other))
            });
            if mine {
                kinds.insert("process-regression");
            } else if real_time && seen[..at].iter().filter(higher).any(|other| other.before(op)) {
                kinds.insert("regression");
            }
        }
        if seen.is_empty() {
            kinds.insert("unknown");
        }
        kinds
    }

    fn choices() -> Vec<Choice> {
        let mut choices: Vec<Choice> = [1, 2, 3].map(|n| ("read", json!(null), json!(n))).into();
        choices.extend([("inc", json!(null), json!(2)), ("read", json!(null), json!(null))]);
        choices
    }

    #[test]
    fn agrees_with_the_plain_definition() {
        let naive = |ops: &[Whole]| kinds(ops, true);
        agree(&Monotonic::new(), naive, &choices(), [3, 100_000, 8]);
    }

    #[test]
    fn agrees_with_the_plain_definition_per_process() {
        let naive = |ops: &[Whole]| kinds(ops, false);
        agree(&Monotonic::new().per_process(), naive, &choices(), [2, 20_000, 8]);
    }

    /// After an indeterminate operation a process counts as a new client, so its earlier reads no longer constrain it.
    #[test]
    fn a_process_that_goes_on_after_an_unknown_outcome_is_another_client() {
        let op = |kind, value| crate::Op::new("read").kind(kind).value(value);
        let read = |n: i32| [op(Type::Invoke, json!(null)), op(Type::Ok, json!(n))];
        let crashed = [op(Type::Invoke, json!(null)), op(Type::Info, json!(null))];
        let history = |ops: &[[crate::Op; 2]]| -> History { ops.iter().flatten().cloned().collect() };
        let apart = history(&[read(2), crashed.clone(), read(1)]);
        let per_process = Monotonic::new().per_process();
        assert_eq!(per_process.check(&apart).valid, Valid::True);
        assert_eq!(Monotonic::new().check(&apart).anomalies[0].kind, "regression");
        for same in [[read(2), read(1), crashed.clone()], [crashed, read(2), read(1)]] {
            assert_eq!(per_process.check(&history(&same)).anomalies[0].kind, "process-regression");
        }
    }

    #[test]
    fn keys_are_judged_independently() {
        let event = |key: &str, n: i32| {
            let op = crate::Op::new("read");
            [op.clone().value(json!([key, null])), op.value(json!([key, n])).kind(crate::Type::Ok)]
        };
        let history: History = [event("x", 2), event("y", 1), event("x", 1)].into_iter().flatten().collect();
        let verdict = Monotonic::new().independent().check(&history);
        assert_eq!((verdict.anomalies.len(), verdict.anomalies[0].key.clone()), (1, Some(json!("x"))));
        assert_eq!(verdict.anomalies[0].witness, [0, 1, 4, 5]);
    }
}
