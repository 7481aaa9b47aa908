//! Eventual consistency, as far as a finite history shows it (Vogels, *Eventually consistent*, CACM 52(1), 2009: if no
//! new updates are made, eventually all accesses return the last updated value).
//!
//! A key is *quiet* once the last acknowledged write to it has ended. Among the reads that begin after that, the last
//! of each session counts. These must all return the same value, which must be the initial value or one that was
//! written. A write with an unknown outcome may take effect even later, so a read of its value contradicts no other
//! read. The store may choose which write wins, because no order is promised. Earlier reads may be stale; the stat
//! `converged_after_ns` says for how long.
//!
//! The definition sets no deadline, so a test should end with a pause and final reads by several processes. A key that
//! fewer than two sessions read while it was quiet proves nothing; if that applies to all keys, the verdict is unknown.
//! So it is if a session read another value than the others, and its next attempts to read the key failed.
//! Strong eventual consistency (Shapiro, Preguiça, Baquero and Zawirski, SSS 2011) is a stronger model, but a client
//! can observe no more of it than is checked here. O(operations).

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;

use crate::checker::without_real_time;
use crate::entry::{CheckerEntry, Object, Order};
use crate::final_phase::{FinalPhase, may_be_stale};
use crate::history::Quota;
use crate::history::{Kind, split_input};
use crate::registers::{self, Describer, Kv, NONE, Source, Stop};
use crate::{Anomaly, Budget, Checker, Count, History, Type, Verdict, sentence};

/// The maximum number of anomalies that a verdict describes. Its counts include all of them.
const SHOWN: usize = 10;

/// The built-in checkers of this family.
pub(crate) const CHECKERS: &[CheckerEntry] = &[CheckerEntry {
    name: "eventual-consistency",
    about: "once writes have ended, the final reads of all processes agree on each key",
    order: Order::RealTime,
    on: Object::Single,
    build: |_| Box::new(EventualConsistency),
}];

/// Checks that registers converge once they are no longer written. See the [module](self) for the definition.
///
/// ```
/// use squall_checkers::{Checker, EventualConsistency, History, Op, Process, Type, Valid};
///
/// let by = |process, f, value| Op::new(f).process(Process::Client(process)).value(value);
/// let history: History = [
///     by(0, "write", 1),
///     by(0, "write", 1).kind(Type::Ok),
///     by(0, "read", 1),
///     by(0, "read", 1).kind(Type::Ok),
///     Op::new("read").process(Process::Client(1)),
///     Op::new("read").process(Process::Client(1)).kind(Type::Ok),
/// ]
/// .into_iter()
/// .collect();
/// assert_eq!(EventualConsistency.check(&history).valid, Valid::False);
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct EventualConsistency;

/// The reads of a key after it became quiet.
#[derive(Default)]
struct End {
    /// The event after which it was quiet.
    quiet: u32,
    /// The last read of each session after `quiet`.
    finals: BTreeMap<u32, u32>,
    /// The last reads that may be stale, because their process tried again and failed.
    retried: Vec<u32>,
    /// All reads after `quiet`.
    reads: Vec<u32>,
}

impl Checker for EventualConsistency {
    fn name(&self) -> &str {
        "eventual-consistency"
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        if let Some(unknown) = without_real_time(self.name(), history) {
            return unknown;
        }
        registers::judge(self, history, budget, |kv| {
            let _lease = budget.lease(kv.keys * size_of::<End>() + kv.ops.len() * size_of::<u64>())?;
            let phase = FinalPhase::of(kv.history);
            judge(self.name(), kv, &ends(kv, &phase), &phase)
        })
    }
}

/// Finds each key's final reads. Writes with unknown outcomes do not delay the quiet point, since they may take effect
/// at any later time. In a squall run, only reads after the last recovery and of the last round count, because earlier
/// ones need not have seen the last write.
fn ends(kv: &Kv, phase: &FinalPhase<'_>) -> Vec<End> {
    let recovered = phase.start().unwrap_or(0);
    let mut ends: Vec<End> = (0..kv.keys).map(|_| End { quiet: recovered, ..End::default() }).collect();
    for op in kv.ops.iter().filter(|op| op.is_write() && op.complete != NONE) {
        let end = &mut ends[op.key as usize];
        end.quiet = end.quiet.max(op.complete + 1);
    }
    for (id, op) in kv.ops.iter().enumerate().filter(|(_, op)| op.read != NONE && !op.is_write()) {
        let end = &mut ends[op.key as usize];
        if op.invoke >= end.quiet {
            end.finals.insert(op.session, id as u32);
            end.reads.push(id as u32);
        }
    }
    let (history, mut attempts) = (kv.history, HashMap::new());
    let is_read = |f: &str| Kind::of(f) == Some(Kind::Read);
    if !history.labels().any(|label| is_read(label.f) && matches!(label.kind, Type::Fail | Type::Info)) {
        return ends;
    }
    let reader = |at: usize| {
        let read = history.get(at);
        (read.process(), split_input(history.is_keyed(), read.f(), read.raw()).0)
    };
    let pairs = history.pairs();
    for end in history.iter().filter(|end| is_read(end.f()) && matches!(end.kind(), Type::Fail | Type::Info))
    {
        attempts.extend(pairs.of(end.index()).map(|invoke| (reader(invoke), invoke as u32)));
    }
    for End { finals, retried, .. } in &mut ends {
        finals.retain(|_, &mut id| {
            let read = &kv.ops[id as usize];
            let unanswered = attempts.get(&reader(read.invoke as usize)).copied();
            let is_final = phase.is_final(read.invoke, read.complete, unanswered) || is_invented(kv, id);
            retried.extend((!is_final).then_some(id));
            is_final
        });
    }
    ends
}

fn is_invented(kv: &Kv, read: u32) -> bool {
    matches!(kv.ops[read as usize].source, Source::ThinAir | Source::Aborted(_))
}

/// Whether a read returned a value that was settled when the last write ended, as opposed to one from a write with an
/// unknown outcome, which may have taken effect later.
fn is_settled(kv: &Kv, read: u32) -> bool {
    match kv.ops[read as usize].source {
        Source::Several => false,
        Source::Write(write) => kv.ops[write as usize].complete != NONE,
        _ => true,
    }
}

fn judge(name: &str, kv: &Kv, ends: &[End], phase: &FinalPhase<'_>) -> Result<Verdict, Stop> {
    let value = |read: &u32| kv.ops[*read as usize].read;
    let time = |event: u32| kv.history.get(event as usize).time_ns();
    let (mut anomalies, mut diverged, mut compared, mut slowest) = (Vec::new(), 0, 0, 0);
    let mut doubt = None;
    for end in ends {
        let differs = |read: &&u32| end.finals.values().any(|other| value(other) != value(read));
        doubt = doubt.or(end.retried.iter().find(differs));
        if let Some(&read) = end.finals.values().find(|&&read| is_invented(kv, read)) {
            diverged += 1;
            anomalies.push(unwritten(kv, read));
        }
        if end.finals.len() < 2 {
            continue;
        }
        let agree =
            end.finals.values().all(|read| Some(value(read)) == end.finals.values().next().map(value));
        let settled = || end.finals.values().copied().filter(|&read| agree || is_settled(kv, read));
        let last = settled().max_by_key(|&read| kv.ops[read as usize].complete);
        let Some(last) = last.filter(|_| settled().nth(1).is_some()) else { continue };
        compared += 1;
        match settled().find(|read| value(read) != value(&last)) {
            Some(other) => {
                diverged += 1;
                anomalies.push(disagreement(kv, other, last));
            }
            None => {
                let stale = end.reads.iter().filter(|read| value(read) != value(&last));
                let until = stale.map(|&read| kv.ops[read as usize].complete).max();
                if let Some(until) = until {
                    slowest = slowest.max(time(until).saturating_sub(time(end.quiet.saturating_sub(1))));
                }
            }
        }
    }
    let mut quota = Quota::new(SHOWN);
    anomalies.retain(|anomaly| quota.admits(anomaly.kind.clone()));
    let verdict = match anomalies.first() {
        Some(first) => Verdict::invalid(name, first.sentence.clone(), anomalies),
        None if compared == 0 => Verdict::unknown(
            name,
            "no key was read by two processes after its last write had ended: end the test with final reads",
        ),
        None => {
            let name_of = |&read: &u32| Describer { kv, within: None }.name(read);
            let doubt = doubt
                .map(|read| may_be_stale(&sentence!("the final reads differ from the {}", name_of(read))));
            match doubt.or_else(|| phase.shortfall()) {
                Some(reason) => Verdict::unknown(name, reason),
                None => {
                    Verdict::valid(name, format!("final reads agree on {compared} of {} keys", ends.len()))
                }
            }
        }
    };
    Ok(verdict
        .count(Count::Keys, ends.len())
        .stat("keys_compared", compared)
        .count(Count::Anomalies, diverged)
        .stat("steps", kv.ops.len())
        .stat("converged_after_ns", Value::from(slowest)))
}

fn unwritten(kv: &Kv, read: u32) -> Anomaly {
    let describer = Describer { kv, within: None };
    let (kind, who) = match kv.ops[read as usize].source {
        Source::Aborted(_) => ("aborted-read", "only a failed operation wrote"),
        _ => ("thin-air-read", "was never written"),
    };
    let sentence = sentence!("{} after all writes had ended, a value that {who}", describer.did_read(read));
    let mut anomaly = describer.anomaly(kind, read, sentence, &[read]);
    if let Source::Aborted(event) = kv.ops[read as usize].source {
        anomaly.witness.insert(0, event as usize);
    }
    anomaly
}

fn disagreement(kv: &Kv, one: u32, other: u32) -> Anomaly {
    let describer = Describer { kv, within: None };
    let sentence = sentence!(
        "{} and {} as their final reads, after all writes had ended",
        describer.did_read(one),
        describer.did_read(other)
    );
    let ops = kv.with_sources(&[one, other]);
    let mut anomaly = describer.anomaly("diverged", one, sentence, &ops);
    for read in [one, other] {
        if let Some(write) = kv.source(read) {
            describer.reads_from(&mut anomaly, write, read);
        }
    }
    anomaly
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::registers::tiny::{self, Timed};
    use crate::testing::Random;
    use crate::{Op, Process, Type, Valid};

    /// The verdict according to the definition, for one register and clients that keep their process id unless they
    /// crash.
    fn expected(ops: &[Timed], history: &History) -> Valid {
        let acknowledged = |op: &&Timed| op.write.is_some() && op.end != usize::MAX;
        let quiet = ops.iter().filter(acknowledged).map(|op| op.end).max();
        let finals: BTreeMap<String, u8> = ops
            .iter()
            .filter(|op| op.read.is_some() && quiet.is_none_or(|quiet| op.start > quiet))
            .map(|op| (history.get(op.start).process().to_string(), op.read.unwrap()))
            .collect();
        let mut values: Vec<u8> = finals.into_values().collect();
        let writes = |value: u8| ops.iter().filter(move |op| op.write == Some(value));
        if values.iter().any(|&value| value != 0 && writes(value).next().is_none()) {
            return Valid::False;
        }
        let differ = |values: &[u8]| values.iter().any(|value| *value != values[0]);
        if differ(&values) {
            values.retain(|&value| value == 0 || writes(value).any(|op| acknowledged(&op)));
        }
        match values.len() {
            0 | 1 => Valid::Unknown,
            _ if differ(&values) => Valid::False,
            _ => Valid::True,
        }
    }

    /// A client may read from a replica that lacks the last write and never read the key again. Before the last
    /// recovery, that is no violation.
    #[test]
    fn reads_before_the_last_recovery_may_be_old() {
        let ends = |recovers: bool| {
            let by = |process, f, value: Value| Op::new(f).process(Process::Client(process)).value(value);
            let recovered = json!({"took_s": 1.0, "nodes": {"n1": 1.0}});
            let mut ops = vec![by(0, "write", json!(1)), by(1, "read", json!(null))];
            if recovers {
                ops.push(Op::new("recover").process(Process::Nemesis).value(recovered));
            }
            ops.extend([by(0, "read", json!(1)), by(2, "read", json!(1))]);
            let ended = |op: Op| {
                let kind = if op.process == Process::Nemesis { Type::Info } else { Type::Ok };
                [op.clone(), op.kind(kind)]
            };
            EventualConsistency.check(&ops.into_iter().flat_map(ended).collect()).valid
        };
        assert_eq!((ends(true), ends(false)), (Valid::True, Valid::False));
    }

    #[test]
    fn random_histories_agree_with_the_definition() {
        let mut rng = Random::of(41);
        let mut seen = BTreeMap::new();
        for round in 0..100_000 {
            let (ops, history) = tiny::timed(&mut rng, 3 + round % 7);
            let verdict = EventualConsistency.check(&history);
            assert_eq!(verdict.valid, expected(&ops, &history), "{ops:?} {verdict:?}");
            for anomaly in &verdict.anomalies {
                let cut = tiny::cut(&history, &anomaly.witness);
                assert_eq!(EventualConsistency.check(&cut).valid, Valid::False, "{ops:?} {anomaly:?}");
            }
            *seen.entry(verdict.valid).or_insert(0) += 1;
        }
        println!("100000 random histories: {seen:?}");
        assert_eq!(seen.len(), 3);
    }

    #[test]
    fn disagreeing_final_reads_are_reported() {
        let by =
            |process, kind, f, value| Op::new(f).process(Process::Client(process)).kind(kind).value(value);
        let history: History = [
            by(0, Type::Invoke, "put", json!(["x", 1])),
            by(0, Type::Ok, "put", json!(["x", 1])),
            by(0, Type::Invoke, "get", json!(["x", null])),
            by(0, Type::Ok, "get", json!(["x", 1])),
            by(1, Type::Invoke, "get", json!(["x", null])),
            by(1, Type::Ok, "get", json!(["x", null])),
        ]
        .into_iter()
        .collect();
        let verdict = EventualConsistency.check(&history);
        assert_eq!(
            verdict.summary,
            "process 0 read 1 from key \"x\" at event 3 and process 1 read the initial value from key \"x\" \
             at event 5 as their final reads, after all writes had ended"
        );
        assert_eq!(verdict.anomalies[0].witness, [1, 3, 5]);
    }
}
