//! Counters: every read is between what was certainly added and what may have been added.
//!
//! **Operations** (`jepsen.checker/counter`): `add n` (1 if no number is given) and `read`, which returns the number.
//! The counter starts at 0. With [`Counter::independent`] every value is `[key, value]`, and each key is a separate
//! counter.
//!
//! **Failure.** A read is `too-low` if it is below the sum of the adds that it must have seen, and `too-high` if it is
//! above the sum of the adds that it could have seen. An add that was acknowledged before the read began must count. An
//! add that failed, or began after the read ended, must not. Any other add may or may not count: one that is concurrent
//! with the read, or an indeterminate one that began before the read ended. Jepsen allows no negative adds; here they
//! widen the opposite bound. With only non-negative adds the bounds are the same as Jepsen's.
//!
//! The bounds are necessary but not sufficient, because each read is judged in isolation. `linearizable-counter` judges
//! all reads together, at a higher cost. This checker takes one pass.

use std::collections::HashMap;

use super::calls::{Call, Calls, Pass, Stop, judged, returned};
use super::findings::Findings;
use crate::entry::Order;
use crate::history::Raw;
use crate::history::sentence::Mark::Detail;
use crate::intern::{FastBuild, Interner};
use crate::model::RawCall;
use crate::{Budget, Checker, History, Sentence, Type, Value, Verdict, sentence};

const NAME: &str = "counter";

/// Checks the bounds of a counter: see the [module](super::counter).
///
/// ```
/// use squall_checkers::domain::Counter;
/// use squall_checkers::{Checker, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"add","value":3}
/// {"process":0,"type":"ok","f":"add","value":3,"time":1000000000}
/// {"process":1,"type":"invoke","f":"add","value":2,"time":1000000000}
/// {"process":0,"type":"invoke","f":"read","time":2000000000}
/// {"process":0,"type":"ok","f":"read","value":2,"time":3000000000}"#;
/// let verdict = Counter::new().check(&history::read(text.as_bytes(), "counter.jsonl")?.history);
/// assert_eq!(
///     verdict.anomalies[0].sentence,
///     "read by process 0 at 3.000 s returned 2, but at least 3 had been added"
/// );
/// assert_eq!(verdict.anomalies[0].witness, [0, 1, 3, 4]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter {
    independent: bool,
}

impl Counter {
    /// A counter that starts at 0.
    pub fn new() -> Counter {
        Counter::default()
    }

    /// Checks one counter per key: every value is `[key, value]`.
    pub fn independent(self) -> Counter {
        Counter { independent: true }
    }

    fn judge(self, calls: &Calls<'_>) -> Result<Verdict, Stop> {
        let mut bounds = Bounds {
            independent: self.independent,
            keys: Interner::default(),
            counters: Vec::new(),
            open: HashMap::default(),
            initial: calls.history.initial().and_then(Value::as_i64).unwrap_or(0).into(),
            reads: 0,
            adds: 0,
            max_error: 0,
            found: Findings::new(NAME, &KINDS, calls),
        };
        let _held = calls.run(&mut bounds)?;
        // As in Jepsen, adds alone are valid: nothing contradicts them.
        let undecided = (bounds.reads + bounds.adds == 0).then(|| sentence!("nothing was added or read"));
        let wrong = bounds.found.count(KINDS[0]) + bounds.found.count(KINDS[1]);
        let summary = sentence!("{} reads and {} adds, {wrong} out of bounds", bounds.reads, bounds.adds);
        let max_error = i64::try_from(bounds.max_error).unwrap_or(i64::MAX);
        let verdict = bounds.found.verdict(summary, undecided);
        Ok(verdict.stat("reads", bounds.reads).stat("adds", bounds.adds).stat("max_error", max_error))
    }
}

impl Checker for Counter {
    fn name(&self) -> &str {
        NAME
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    /// Stats: `reads`, `adds`, `too_low`, `too_high`, and `max_error`, how far the worst read is outside its bounds.
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judged(NAME, Order::RealTime, history, budget, |calls| self.judge(calls))
    }
}

const KINDS: [&str; 2] = ["too-low", "too-high"];

/// Sums of the negative and of the positive adds.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    low: i128,
    high: i128,
}

impl Sums {
    fn add(&mut self, n: i64) {
        let sum = if n < 0 { &mut self.low } else { &mut self.high };
        *sum += i128::from(n);
    }
}

/// The sums of one counter. An add that does not fail is counted in `possible` at its invocation, and also in
/// `acknowledged` at its acknowledgement.
#[derive(Clone, Copy, Debug, Default)]
struct Adds {
    acknowledged: Sums,
    possible: Sums,
    failed: Sums,
}

struct Bounds<'a> {
    independent: bool,
    keys: Interner,
    counters: Vec<Adds>,
    /// The acknowledged sums at the start of each open read, keyed by the read's invocation.
    open: HashMap<u32, Sums, FastBuild>,
    /// The value that each counter begins with.
    initial: i128,
    reads: usize,
    adds: usize,
    max_error: i128,
    found: Findings<'a>,
}

impl<'a> Pass<'a> for Bounds<'a> {
    fn invoke(&mut self, call: Call<'a>) -> Result<(), Stop> {
        match (call.f(), call.ok()) {
            ("add", _) => {
                self.adds += 1;
                let (counter, n) = self.add(call)?;
                let failed = call.kind() == Type::Fail;
                (if failed { &mut counter.failed } else { &mut counter.possible }).add(n);
            }
            ("read", Some(_)) => {
                let acknowledged = self.counter(call)?.0.acknowledged;
                self.open.insert(call.at(), acknowledged);
            }
            ("read", None) => {}
            _ => return Err(Stop::function(call.invoke(), "a counter has add and read")),
        }
        Ok(())
    }

    fn complete(&mut self, call: Call<'a>) -> Result<(), Stop> {
        let Some(event) = call.ok() else { return Ok(()) };
        if call.f() == "add" {
            let (counter, n) = self.add(call)?;
            counter.acknowledged.add(n);
            return Ok(());
        }
        let before = self.open.remove(&call.at()).unwrap_or_default();
        let (&mut Adds { possible, failed, .. }, key, read) = self.counter(call)?;
        let Raw::Int(value) = returned(&read) else {
            return Err(Stop::shape(event, "a counter is read as an integer"));
        };
        self.reads += 1;
        let low = self.initial + before.high + possible.low;
        let high = self.initial + before.low + possible.high;
        let read = i128::from(value);
        let (kind, bound, n, sign, saved) = if read < low {
            (KINDS[0], "at least", low, 1, read >= low + failed.low)
        } else if read > high {
            (KINDS[1], "at most", high, -1, read <= high + failed.high)
        } else {
            return Ok(());
        };
        self.max_error = self.max_error.max((read - n).abs());
        self.found.add(kind, key.map(Raw::to_value).as_ref(), |calls| {
            (sentence(calls, call, value, bound, n, saved), adds(calls, call, key, value, sign))
        });
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.open.capacity() * size_of::<(u32, Sums)>()
            + self.counters.capacity() * size_of::<Adds>()
            + self.keys.memory_bytes()
    }
}

impl Bounds<'_> {
    /// The counter that an operation targets, its key, and the operation without the key.
    #[inline(always)]
    fn counter<'e>(&mut self, call: Call<'e>) -> Result<(&mut Adds, Option<Raw<'e>>, RawCall<'e>), Stop> {
        let (key, call) = call.on(self.independent)?;
        let at = key.map_or(0, |key| self.keys.intern_raw(key) as usize);
        if at == self.counters.len() {
            self.counters.push(Adds::default());
        }
        Ok((&mut self.counters[at], key, call))
    }

    fn add(&mut self, call: Call<'_>) -> Result<(&mut Adds, i64), Stop> {
        let (counter, _, add) = self.counter(call)?;
        Ok((counter, amount(call, add.input)?))
    }
}

fn amount(call: Call<'_>, value: Raw<'_>) -> Result<i64, Stop> {
    match value {
        Raw::Int(n) => Ok(n),
        Raw::Null => Ok(1),
        _ => Err(Stop::shape(call.invoke(), "an add takes an integer")),
    }
}

fn sentence(calls: &Calls<'_>, read: Call<'_>, value: i64, bound: &str, n: i128, saved: bool) -> Sentence {
    let advice = saved.then(|| {
        sentence!(
            "; adds that failed would explain it{Detail}if their outcome is unknown, record them as info"
        )
    });
    let advice = advice.unwrap_or_default();
    sentence!("{} returned {value}, but {bound} {n} had been added{advice}", calls.did(read.at()))
}

/// The witness: the read, and the fewest acknowledged adds of this sign that contradict it, largest first.
fn adds(calls: &Calls<'_>, read: Call<'_>, key: Option<Raw<'_>>, value: i64, sign: i128) -> Vec<u32> {
    let counts = |call: &Call<'_>| call.f() == "add" && call.acknowledged() < read.at();
    let all = calls.iter().filter(counts).filter_map(|call| {
        let (_, add) = call.on(key.is_some()).ok().filter(|&(of, _)| of == key)?;
        Some((i128::from(amount(call, add.input).ok()?) * sign, call))
    });
    let mut all: Vec<(i128, u32)> = all.filter(|&(n, _)| n > 0).map(|(n, call)| (n, call.at())).collect();
    all.sort_by_key(|&(n, at)| (std::cmp::Reverse(n), at));
    let (mut sum, mut witness) = (0, vec![read.at()]);
    for (n, at) in all {
        if sum > i128::from(value) * sign {
            break;
        }
        sum += n;
        witness.push(at);
    }
    witness
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::super::testing::{Whole, agree};
    use super::*;

    /// The naive reference checker. It tries including and excluding every add that a read may or may not have seen.
    fn naive(ops: &[Whole]) -> BTreeSet<&'static str> {
        let mut kinds = BTreeSet::new();
        let reads: Vec<&Whole> = ops.iter().filter(|op| op.f == "read" && op.ok()).collect();
        if reads.is_empty() && !ops.iter().any(|op| op.f == "add") {
            kinds.insert("unknown");
        }
        for read in reads {
            let mut sums = vec![0];
            for add in ops.iter().filter(|op| op.f == "add" && op.kind != Type::Fail) {
                let n = add.asked.as_i64().unwrap_or(1);
                if add.before(read) {
                    sums.iter_mut().for_each(|sum| *sum += n);
                } else if add.invoke < read.complete {
                    sums.extend(sums.clone().iter().map(|sum| sum + n));
                }
            }
            let value = read.told.as_i64().unwrap();
            if value < *sums.iter().min().unwrap() {
                kinds.insert("too-low");
            }
            if value > *sums.iter().max().unwrap() {
                kinds.insert("too-high");
            }
        }
        kinds
    }

    #[test]
    fn agrees_with_the_plain_definition() {
        let mut choices: Vec<_> = [json!(null), json!(2), json!(-1)].map(|n| ("add", n.clone(), n)).into();
        choices.extend([-1, 0, 1, 3].map(|n| ("read", json!(null), json!(n))));
        agree(&Counter::new(), naive, &choices, [2, 100_000, 9]);
    }

    /// Adds and reads of `[key, n]` must be checked as one counter per key.
    #[test]
    fn each_key_is_a_counter() {
        let by_key = |ops: &[Whole]| {
            let part = |value: &Value, at: usize| value[at].clone();
            let keyed = |key: &str| -> Vec<Whole> {
                let of_key = ops.iter().filter(|op| {
                    let named = if op.f == "read" { &op.told } else { &op.asked };
                    part(named, 0) == json!(key)
                });
                of_key
                    .map(|op| Whole { asked: part(&op.asked, 1), told: part(&op.told, 1), ..op.clone() })
                    .collect()
            };
            let mut kinds: BTreeSet<_> = ["x", "y"].iter().flat_map(|key| naive(&keyed(key))).collect();
            let counts = |op: &Whole| op.f == "add" || op.ok();
            if kinds.remove("unknown") && !ops.iter().any(counts) {
                kinds.insert("unknown");
            }
            kinds
        };
        let mut choices: Vec<_> =
            [("x", 2), ("x", -1), ("y", 1)].map(|(key, n)| ("add", json!([key, n]), json!([key, n]))).into();
        // A read may name its key only in its completion.
        choices.extend([("x", 2), ("x", 1), ("y", 2)].map(|(key, n)| ("read", json!(null), json!([key, n]))));
        agree(&Counter::new().independent(), by_key, &choices, [2, 100_000, 9]);
    }
}
