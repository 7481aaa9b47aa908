//! Checks that the service recovers: operations at the end of a history must succeed.
//!
//! **Operations.** `read` and `write`, with any values. Other functions may fail for good reasons and are ignored.
//!
//! **Failure.** `still-refused`: more than one in ten of the operations invoked in the last two seconds failed or were
//! never answered, although by then faults are healed and the load is light. This is the sign of a system that load or
//! a fault has brought down, and that stays down after the cause is gone (Bronson et al., *Metastable Failures in
//! Distributed Systems*, HotOS 2021). The check takes one pass.

use super::calls::{Calls, Stop, judged};
use super::findings::Findings;
use crate::entry::Order;
use crate::history::sentence::Mark::Detail;
use crate::{Budget, Checker, History, Verdict, sentence};

const NAME: &str = "answered";
const KIND: &str = "still-refused";

/// The length of the final period that is checked.
const END_NS: u64 = 2_000_000_000;

/// Checks that the last operations were answered: see the [module](super::answered).
///
/// ```
/// use squall_checkers::domain::Answered;
/// use squall_checkers::{Checker, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"read","value":[1,null],"time":1000000000}
/// {"process":0,"type":"fail","f":"read","value":[1,null],"time":1001000000,"error":"overloaded"}"#;
/// let verdict = Answered::new().check(&history::read(text.as_bytes(), "end.jsonl")?.history);
/// assert_eq!(
///     verdict.anomalies[0].sentence,
///     "read by process 0 at 1.001 s had no answer: 1 of the last 1 operations had no answer"
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Answered {}

impl Answered {
    /// Creates the checker.
    pub fn new() -> Answered {
        Answered::default()
    }
}

impl Checker for Answered {
    fn name(&self) -> &str {
        NAME
    }

    /// Stats: `last` (operations in the final period) and `still_refused` (how many of them did not succeed).
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judged(NAME, Order::RealTime, history, budget, judge)
    }
}

fn judge(calls: &Calls<'_>) -> Result<Verdict, Stop> {
    let from = calls.history.end_ns().saturating_sub(END_NS);
    let counts = |call: &super::calls::Call<'_>| {
        matches!(call.f(), "read" | "write") && call.invoke().time_ns() >= from
    };
    let last: Vec<_> = calls.iter().filter(counts).collect();
    let refused: Vec<u32> = last.iter().filter(|call| !call.is_ok()).map(|call| call.at()).collect();
    let mut found = Findings::new(NAME, &[KIND], calls);
    if refused.len() * 10 > last.len() {
        for &at in &refused {
            found.add(KIND, None, |calls| {
                let (did, none, all) = (calls.did(at), refused.len(), last.len());
                (
                    sentence!("{did} had no answer{Detail}{none} of the last {all} operations had no answer"),
                    vec![at],
                )
            });
        }
    }
    let summary = sentence!("{} of the last {} operations had no answer", refused.len(), last.len());
    let nothing = last.is_empty().then(|| sentence!("nothing was read or written at the end"));
    Ok(found.verdict(summary, nothing).stat("last", last.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Op, Process, Type, Valid};

    /// Checks a history with one read every 0.1 s, in which the reads with these indices fail.
    fn check(refused: &[std::ops::Range<u64>]) -> Verdict {
        let mut history = History::new();
        for at in 0..100 {
            let kind = if refused.iter().any(|range| range.contains(&at)) { Type::Fail } else { Type::Ok };
            let op = Op::new("read").process(Process::Client(0)).at(at * 100_000_000);
            history.push(&op.clone());
            history.push(&op.kind(kind));
        }
        Answered::new().check(&history)
    }

    #[test]
    fn only_the_end_of_the_run_counts_and_one_in_ten_operations_may_fail() {
        assert_eq!(check(&[0..75, 90..92]).valid, Valid::True);
        assert_eq!(check(&[0..75, 90..93]).valid, Valid::False);
        assert_eq!(Answered::new().check(&History::new()).valid, Valid::Unknown);
    }
}
