//! Leader election: no term has two leaders.
//!
//! **Operations.** `read` returns the leader according to one node, and its term: `{"term": 5, "leader": "n2"}`. Terms
//! are integers; epochs, views and fencing tokens are equivalent. Other functions are ignored. Jepsen has no such
//! checker.
//!
//! **Failure.** `two-leaders`: two acknowledged reads, at any times, name different leaders for the same term. A
//! deposed leader that has not yet noticed is not a failure, because its term is older. The check takes one pass.

use std::collections::HashMap;

use serde_json::Value;

use super::calls::{Call, Calls, Pass, Stop, judged};
use super::findings::Findings;
use crate::entry::Order;
use crate::history::Raw;
use crate::history::sentence::Mark::Detail;
use crate::intern::FastBuild;
use crate::{Budget, Checker, History, Verdict, sentence};

const NAME: &str = "election";

/// Checks that a term has one leader: see the [module](super::election).
///
/// ```
/// use squall_checkers::domain::Election;
/// use squall_checkers::{Checker, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"read"}
/// {"process":0,"type":"ok","f":"read","value":{"term":5,"leader":"n1"},"time":1000000000}
/// {"process":1,"type":"invoke","f":"read"}
/// {"process":1,"type":"ok","f":"read","value":{"term":5,"leader":"n2"},"time":2000000000}"#;
/// let verdict = Election::new().check(&history::read(text.as_bytes(), "leaders.jsonl")?.history);
/// assert_eq!(
///     verdict.anomalies[0].sentence,
///     r#"term 5 has two leaders: "n1", read by process 0 at 1.000 s, and "n2", read by process 1 at 2.000 s"#
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Election {}

impl Election {
    /// Creates the checker.
    pub fn new() -> Election {
        Election::default()
    }
}

impl Checker for Election {
    fn name(&self) -> &str {
        NAME
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    /// Stats: `terms` (terms in which a leader was seen) and `two_leaders` (reads that contradict a term's first
    /// leader).
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judged(NAME, Order::Any, history, budget, judge)
    }
}

fn judge(calls: &Calls<'_>) -> Result<Verdict, Stop> {
    let mut terms =
        Terms { leaders: HashMap::default(), found: Findings::new(NAME, &["two-leaders"], calls) };
    let _held = calls.run(&mut terms)?;
    let count = terms.leaders.len();
    let summary =
        sentence!("{count} terms with a leader, {} reads of a second one", terms.found.count("two-leaders"));
    let nothing = (count == 0).then(|| sentence!("no leader was seen"));
    Ok(terms.found.verdict(summary, nothing).stat("terms", count))
}

struct Terms<'a> {
    /// By term: the first leader that was seen, and the read that saw it.
    leaders: HashMap<i64, (Raw<'a>, u32), FastBuild>,
    found: Findings<'a>,
}

impl<'a> Pass<'a> for Terms<'a> {
    fn complete(&mut self, call: Call<'a>) -> Result<(), Stop> {
        let Some((told, event)) = call.output().filter(|_| call.f() == "read") else { return Ok(()) };
        let (Some(Raw::Int(term)), Some(leader)) = (told.entry("term"), told.entry("leader")) else {
            return Err(Stop::shape(event, "`read` returns {\"term\": 5, \"leader\": \"n2\"}"));
        };
        let (first, seen_by) = *self.leaders.entry(term).or_insert((leader, call.at()));
        let [first, leader]: [Value; 2] = [first.to_value(), leader.to_value()];
        if first != leader {
            self.found.add("two-leaders", None, |calls| {
                let seen = |at: u32| sentence!("read by {} at {}", calls.by(at), calls.end(at));
                let (before, now) = (seen(seen_by), seen(call.at()));
                let sentence =
                    sentence!("term {term} has two leaders{Detail}{first}, {before}, and {leader}, {now}");
                (sentence, vec![seen_by, call.at()])
            });
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.leaders.capacity() * size_of::<(i64, (Raw<'_>, u32))>()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use serde_json::json;

    use super::super::testing::{Whole, agree};
    use super::*;

    fn naive(ops: &[Whole]) -> BTreeSet<&'static str> {
        let mut leaders: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for op in ops.iter().filter(|op| op.ok()) {
            leaders.entry(op.told["term"].to_string()).or_default().insert(op.told["leader"].to_string());
        }
        match leaders.values().map(BTreeSet::len).max() {
            None => BTreeSet::from(["unknown"]),
            Some(1) => BTreeSet::new(),
            Some(_) => BTreeSet::from(["two-leaders"]),
        }
    }

    #[test]
    fn agrees_with_the_plain_definition() {
        let leaders = [(1, "a"), (1, "b"), (2, "a"), (3, "b")];
        let choices: Vec<_> = leaders
            .into_iter()
            .map(|(term, leader)| ("read", json!(null), json!({"term": term, "leader": leader})))
            .collect();
        agree(&Election::new(), naive, &choices, [2, 20_000, 6]);
    }
}
