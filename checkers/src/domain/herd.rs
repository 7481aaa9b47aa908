//! Thundering herds: a cached value must not be recomputed more often than its cache entry expires.
//!
//! **Operations.** `read` returns an increasing integer: the number of times that the value had been computed when this
//! result was computed. Other functions are ignored. Jepsen has no such checker.
//!
//! **Failure.** `herd`: the value was recomputed while a cached copy was still fresh. If a read that began at *a*
//! returned *m*, and a read that ended at *b* returned *n*, the value was computed *n - m* times between *a* and *b*.
//! These computations must be at least a [`lifetime`](Herd::lifetime) apart. The check takes one pass.

use super::calls::{Call, Calls, Pass, Stop, judged};
use super::findings::{Findings, time};
use crate::entry::Order;
use crate::history::Raw;
use crate::history::sentence::Mark::Detail;
use crate::{Budget, Checker, History, Verdict, sentence};

const NAME: &str = "herd";

/// Checks that a cached value is not computed too often: see the [module](super::herd).
///
/// ```
/// use squall_checkers::domain::Herd;
/// use squall_checkers::{Checker, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"read","time":1000000000}
/// {"process":1,"type":"invoke","f":"read","time":1000000000}
/// {"process":0,"type":"ok","f":"read","value":7,"time":1050000000}
/// {"process":1,"type":"ok","f":"read","value":9,"time":1060000000}"#;
/// let verdict = Herd::new().check(&history::read(text.as_bytes(), "herd.jsonl")?.history);
/// assert_eq!(
///     verdict.anomalies[0].sentence,
///     "the value was computed 2 times within 0.060 s, though a copy is good for 0.250 s: read by process 0 \
///      at 1.050 s returned \
///      7, and read by process 1 at 1.060 s returned 9"
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Herd {
    lifetime_ns: i128,
}

impl Default for Herd {
    fn default() -> Herd {
        Herd::new()
    }
}

impl Herd {
    /// A checker that assumes that a cached copy stays fresh for at least a quarter of a second.
    pub fn new() -> Herd {
        Herd { lifetime_ns: 250_000_000 }
    }

    fn judge(self, calls: &Calls<'_>) -> Result<Verdict, Stop> {
        let (lifetime_ns, found) = (self.lifetime_ns, Findings::new(NAME, &[NAME], calls));
        let mut pass = Computed { lifetime_ns, first: None, reads: 0, last: 0, found };
        let _held = calls.run(&mut pass)?;
        let summary = sentence!("{} reads of a value that was computed {} times", pass.reads, pass.last);
        let nothing = (pass.reads == 0).then(|| sentence!("nothing was read"));
        Ok(pass.found.verdict(summary, nothing).stat("reads", pass.reads).stat("computed", pass.last))
    }
}

impl Checker for Herd {
    fn name(&self) -> &str {
        NAME
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    /// Stats: `reads`, `computed` (number of computations) and `herd` (reads that show too many computations).
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judged(NAME, Order::RealTime, history, budget, |calls| self.judge(calls))
    }
}

struct Computed<'a> {
    lifetime_ns: i128,
    /// The read that bounds later reads most tightly: (count × lifetime − start time, count, invocation).
    first: Option<(i128, i64, u32)>,
    reads: usize,
    last: i64,
    found: Findings<'a>,
}

impl<'a> Pass<'a> for Computed<'a> {
    fn complete(&mut self, call: Call<'a>) -> Result<(), Stop> {
        let Some((told, event)) = call.output().filter(|_| call.f() == "read") else { return Ok(()) };
        let Raw::Int(count) = told else {
            return Err(Stop::shape(event, "`read` returns how often the value was computed"));
        };
        self.reads += 1;
        self.last = self.last.max(count);
        let age = |count: i64, ns: u64| i128::from(count) * self.lifetime_ns - i128::from(ns);
        let room = self.first.map(|(least, ..)| least + self.lifetime_ns);
        if let Some((_, before, first)) = self.first.filter(|_| Some(age(count, event.time_ns())) > room) {
            let lifetime = time(self.lifetime_ns as u64);
            self.found.add(NAME, None, |calls| {
                let within = event.time_ns().saturating_sub(calls.call(first).invoke().time_ns());
                let sentence = sentence!(
                    "the value was computed {} times within {}, though a copy is good for {lifetime}{Detail}{} \
                     returned {before}, and {} returned {count}",
                    count - before,
                    time(within),
                    calls.did(first),
                    calls.did(call.at()),
                );
                (sentence, vec![first, call.at()])
            });
        }
        let own = age(count, call.invoke().time_ns());
        if self.first.is_none_or(|(least, ..)| own < least) {
            self.first = Some((own, count, call.at()));
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::super::testing::{Whole, agree};
    use super::*;

    /// The naive reference checker, for events one second apart and a cache lifetime of two seconds. It compares every
    /// pair of reads in which the first completes before the second.
    fn naive(ops: &[Whole]) -> BTreeSet<&'static str> {
        let reads: Vec<(i64, &Whole)> =
            ops.iter().filter(|op| op.ok()).map(|op| (op.told.as_i64().unwrap(), op)).collect();
        let too_often = |(m, first): &(i64, &Whole), (n, second): &(i64, &Whole)| {
            first.complete < second.complete && 2 * (n - m - 1) > second.complete as i64 - first.invoke as i64
        };
        match reads.is_empty() {
            true => BTreeSet::from(["unknown"]),
            false if reads.iter().any(|a| reads.iter().any(|b| too_often(a, b))) => BTreeSet::from([NAME]),
            false => BTreeSet::new(),
        }
    }

    #[test]
    fn agrees_with_the_plain_definition() {
        let choices: Vec<_> = (1..8).map(|count| ("read", json!(null), json!(count))).collect();
        agree(&Herd { lifetime_ns: 2_000_000_000 }, naive, &choices, [2, 20_000, 6]);
    }
}
