//! Checkers for recorded histories of Maelstrom's workloads `echo`, `g-counter` and `pn-counter`.

use std::collections::{HashMap, HashSet};

use super::Counter;
use super::by_key::ByKey;
use super::calls::{Calls, brief, judged};
use super::findings::Findings;
use crate::entry::{CheckerEntry, Object, Order};
use crate::final_phase::FinalPhase;
use crate::history::Raw;
use crate::{Anomaly, Budget, Checker, Count, History, Type, Valid, Value, Verdict, sentence};

pub(crate) const CHECKERS: &[CheckerEntry] = &[ECHO, PN_COUNTER];

const ECHO: CheckerEntry = CheckerEntry {
    name: "echo",
    about: "each echo returns what it was sent",
    order: Order::Any,
    on: Object::Single,
    build: |_| Box::new(Echo),
};

const PN_COUNTER: CheckerEntry = CheckerEntry {
    name: "pn-counter",
    about: "the final reads of a counter return the sum; earlier reads may be stale",
    order: Order::RealTime,
    on: Object::Counter,
    build: |_| Box::new(ByKey(FinalSum)),
};

struct Echo;

impl Checker for Echo {
    fn name(&self) -> &str {
        ECHO.name
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judged(ECHO.name, ECHO.order, history, budget, |calls| Ok(echoes(calls)))
    }
}

fn echoes(calls: &Calls<'_>) -> Verdict {
    let (mut found, mut ops) = (Findings::new(ECHO.name, &["wrong-echo"], calls), 0_usize);
    for call in calls.iter().filter(|call| call.f() == "echo") {
        let (sent, Some((back, event))) = (call.input(), call.output()) else { continue };
        ops += 1;
        // Maelstrom records the whole body of the reply.
        if back != sent && back.entry("echo") != Some(sent) {
            found.add("wrong-echo", None, |_| {
                (
                    sentence!("{} sent {} and got {} back", event.actor(), brief(sent), brief(back)),
                    vec![call.at()],
                )
            });
        }
    }
    let summary = sentence!("{} of {ops} echoes wrong", found.count("wrong-echo"));
    found.verdict(summary, None).count(Count::Ops, ops)
}

/// Checks that no committed offset is ahead of all requested commits: a consumer that resumed there would skip
/// messages. One that is behind only repeats messages, which is allowed.
pub(crate) struct Commits;

impl Checker for Commits {
    fn name(&self) -> &str {
        "committed-offsets"
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, _budget: &Budget) -> Verdict {
        const SHOWN_MAX: usize = 8;
        let mut wrong = Vec::new();
        for event in history.iter().filter(|event| event.f() == "assign" && event.kind() == Type::Ok) {
            let value = event.value();
            for (key, listed) in value["committed"].as_object().into_iter().flatten() {
                let requested = value["requested"][key].as_u64().unwrap_or(0);
                // A node may list the next offset to read, as Kafka does.
                if listed.as_u64().is_some_and(|listed| listed > requested.saturating_add(1)) {
                    let sentence = sentence!(
                        "{} got {listed} as the committed offset of log {key}, but no client had committed \
                         beyond {requested}",
                        event.actor()
                    );
                    wrong.push(Anomaly::new("uncommitted-offset", sentence, [event.index()]));
                }
            }
        }
        let wrongs = wrong.len();
        wrong.truncate(SHOWN_MAX);
        Verdict::of(self.name(), wrong).stat("uncommitted_offset", wrongs)
    }
}

/// Judges the last read of each process, if it began after the last add and in the final phase.
struct FinalSum;

impl Checker for FinalSum {
    fn name(&self) -> &str {
        PN_COUNTER.name
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        let name = PN_COUNTER.name;
        judged(name, PN_COUNTER.order, history, budget, |calls| {
            let _copy = budget.lease(history.memory_bytes())?;
            let quiet = history.iter().filter(|event| event.f() == "add").last().map_or(0, |add| add.index());
            let phase = FinalPhase::of(history);
            let quiet = quiet.max(phase.start().unwrap_or(0) as usize);
            let late = calls.iter().filter(|call| call.at() as usize >= quiet && call.f() == "read");
            let finals: HashMap<_, _> =
                late.map(|read| (read.invoke().process(), read.ok().map(|ok| ok.index()))).collect();
            if finals.values().all(Option::is_none) {
                return Ok(Verdict::unknown(name, "no final read was acknowledged after the last add"));
            }
            // Turn the other reads into failures instead of removing them, so that events keep their indices.
            let events = history.iter().map(|event| {
                let is_early = event.f() == "read"
                    && event.kind() == Type::Ok
                    && finals.get(&event.process()) != Some(&Some(event.index()));
                if is_early { event.to_op().kind(Type::Fail) } else { event.to_op() }
            });
            let mut rest: History = events.collect();
            rest.set_initial(history.initial().cloned());
            let bounds = Verdict { checker: name.to_owned(), ..Counter::new().check_within(&rest, budget) };
            let mut reads: Vec<usize> = finals.into_values().flatten().collect();
            reads.sort_unstable();
            Ok(if bounds.valid == Valid::True {
                let shortfall = || phase.shortfall().map(|why| Verdict::unknown(name, why));
                impossible_sums(calls, &reads).or_else(shortfall).unwrap_or(bounds)
            } else {
                bounds
            })
        })
    }
}

/// An invalid verdict if one of these reads returned a number that no subset of the indeterminate adds explains.
fn impossible_sums(calls: &Calls<'_>, reads: &[usize]) -> Option<Verdict> {
    /// The maximum number of possible sums that are tracked. Beyond that, only the bounds are checked.
    const SUMS_MAX: usize = 1 << 14;
    let number = |value: Raw<'_>| if let Raw::Int(n) = value { Some(i128::from(n)) } else { None };
    let adds = || calls.iter().filter(|call| call.f() == "add" && call.kind() != Type::Fail);
    let mut sure = calls.history.initial().and_then(Value::as_i64).map_or(0, i128::from);
    let mut sums = HashSet::from([0]);
    for add in adds() {
        let n = if add.invoke().raw() == Raw::Null { 1 } else { number(add.input())? };
        if add.is_ok() {
            sure += n;
        } else if sums.len() < SUMS_MAX && calls.budget.ask().is_ok() {
            sums = sums.iter().flat_map(|&sum| [sum, sum + n]).collect();
        } else {
            return None;
        }
    }
    let mut found = Findings::new(PN_COUNTER.name, &["impossible-sum"], calls);
    for read in calls.iter().filter(|call| reads.binary_search(&(call.acknowledged() as usize)).is_ok()) {
        let value = number(read.output()?.0)?;
        if !sums.contains(&(value - sure)) {
            found.add("impossible-sum", None, |calls| {
                let did = calls.did(read.at());
                let why = "and no subset of the adds of unknown outcome makes up the difference";
                let sentence =
                    sentence!("{did} returned {value}, but the acknowledged adds give {sure}, {why}");
                (sentence, adds().map(|add| add.at()).chain([read.at()]).collect())
            });
        }
    }
    let wrong = found.count("impossible-sum");
    (wrong > 0).then(|| found.verdict(sentence!("{wrong} of {} final reads impossible", reads.len()), None))
}
