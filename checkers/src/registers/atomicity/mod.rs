//! Measures how far registers are from atomic: in versions (k-atomicity) and in time (Δ-atomicity).
//!
//! A history is *k-atomic* (Aiyer, Alvisi and Bazzi, *On the availability of non-strict quorum systems*, DISC 2005) if
//! some order of its operations that respects real time lets each read return one of the last k values written. It is
//! *Δ-atomic* (Golab, Li and Shah, *Analyzing consistency properties for fun and profit*, PODC 2011) if it is
//! linearizable once each read is taken to have begun Δ earlier. With k = 1 or Δ = 0 it is linearizable. Keys are
//! checked separately.
//!
//! - **k = 1 and Δ**: zones (Gibbons and Korach 1997). A key's Δ is found by bisection, because a greater Δ only widens
//!   reads: O(n log n), plus O(n) for each of about 40 steps on keys that are not atomic.
//! - **k = 2**: the search from the end with limited backtracking of Golab, Hurwitz and Li, *On the
//!   k-atomicity-verification problem*, ICDCS 2013: O(n log n + c n log n), where c is the most writes under way at a
//!   time.
//! - **k > 2**: no polynomial algorithm is known. For a lower bound, k exceeds the number of writes that fall entirely
//!   between a read and the write that it saw. A heuristically chosen order gives an upper bound. If the bounds meet, k
//!   is exact; otherwise the verdict reports both.
//!
//! Only reads and writes are supported, and each value may be written to a key once. A write with an unknown outcome is
//! ignored if its value was never read.

mod cluster;
#[cfg(test)]
mod tests;
mod versions;

use std::mem::discriminant;
use std::time::Duration;

use cluster::{Conflict, Key, Times};

use crate::checker::{NO_TIMES, without_real_time};
use crate::entry::{CheckerEntry, Object, Order};
use crate::history::Quota;
use crate::history::sentence::Mark::Detail;
use crate::history::text::count;
use crate::registers::{self, Describer, Kv, NONE, Source, Stop};
use crate::shrink::minimal;
use crate::{Anomaly, Budget, Checker, Division, History, Properties, Sentence, Spent, Verdict, sentence};

/// The maximum number of anomalies that a verdict describes. Its counts include all of them.
const SHOWN: usize = 10;

/// The maximum size of a witness that is minimized operation by operation.
const TRIED: usize = 500;

/// The step limit of the exact search for k = 2, per operation on the key.
const STEPS: u64 = 1_000;

/// The built-in checkers of this family.
pub(crate) const CHECKERS: &[CheckerEntry] = &[
    CheckerEntry {
        name: "k-atomicity",
        about: "how stale reads of registers are, in versions",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(KAtomicity::default()),
    },
    CheckerEntry {
        name: "delta-atomicity",
        about: "how stale reads of registers are, in time",
        order: Order::RealTime,
        on: Object::Single,
        build: |_| Box::new(DeltaAtomicity::default()),
    },
];

/// Measures the least k for which a history is k-atomic, or checks a bound on it. See the [module](self).
///
/// Stats: `k_at_least` and `k_at_most`, which are equal where k is exact, and then also `k`.
///
/// ```
/// use squall_checkers::{Checker, History, KAtomicity, Op, Type, Valid};
///
/// let ops = [("write", 1), ("write", 2), ("read", 1)];
/// let both = |(f, value)| [Op::new(f).value(value), Op::new(f).value(value).kind(Type::Ok)];
/// let history: History = ops.into_iter().flat_map(both).collect();
/// let verdict = KAtomicity::default().check(&history);
/// assert_eq!((verdict.valid, verdict.stats["k"].as_u64()), (Valid::True, Some(2)));
/// assert_eq!(KAtomicity::at_most(1).check(&history).valid, Valid::False);
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct KAtomicity {
    bound: Option<u64>,
}

impl KAtomicity {
    /// A checker that calls a history invalid if it is not k-atomic for this k, which is at least 1.
    pub fn at_most(k: u64) -> KAtomicity {
        KAtomicity { bound: Some(k.max(1)) }
    }
}

/// Measures the least Δ for which a history is Δ-atomic, or checks a bound on it. See the [module](self).
///
/// Stats: `delta_ns`.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeltaAtomicity {
    bound: Option<Duration>,
}

impl DeltaAtomicity {
    /// A checker that calls a history invalid if it is not Δ-atomic for this Δ.
    pub fn at_most(delta: Duration) -> DeltaAtomicity {
        DeltaAtomicity { bound: Some(delta) }
    }
}

impl Checker for KAtomicity {
    fn name(&self) -> &str {
        "k-atomicity"
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Keys).spanning_parts(true)
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judge(self, history, budget, |kv| self.measure(kv, budget))
    }
}

impl KAtomicity {
    fn measure(self, kv: &Kv, budget: &Budget) -> Result<Verdict, Stop> {
        let _lease = budget.lease(kv.ops.len() * cluster::BYTES)?;
        let (mut least, mut most, mut steps, mut over, mut doubtful) = (1, 1, 0, Vec::new(), 0);
        let keys = cluster::keys(kv);
        for key in &keys {
            let k = versions::bounds(key, budget)?;
            steps += k.steps;
            (least, most) = (k.least.max(least), k.most.max(most));
            if let Some(bound) = self.bound {
                doubtful += usize::from(k.least <= bound && k.most > bound);
                if k.least > bound {
                    over.push((key, k));
                }
            }
        }
        let size = count(keys.len(), "key");
        let reads = |k: u64| match k {
            1 => "every read returned the last value written".to_owned(),
            k => format!("every read returned one of the last {k} values written"),
        };
        let verdict = if let Some(bound) = self.bound.filter(|_| !over.is_empty()) {
            let found = over.len();
            over.sort_by_key(|(_, k)| std::cmp::Reverse(k.least));
            over.truncate(SHOWN);
            let explained = over.iter().map(|(key, k)| explain_k(kv, key, k, bound, budget));
            let anomalies = explained.collect::<Result<Vec<Anomaly>, Spent>>()?;
            let summary = format!("{found} of {} keys are not {bound}-atomic", keys.len());
            Verdict::invalid(self.name(), summary, anomalies)
        } else if doubtful > 0 {
            let reason = format!(
                "{doubtful} of {} keys could not be decided: k is between {least} and {most}, and for more than 2 \
                 no exact algorithm is known",
                keys.len()
            );
            Verdict::unknown(self.name(), reason)
        } else {
            Verdict::valid(self.name(), format!("{}: {size}", reads(most)))
        };
        let verdict = verdict.stat("k_at_least", least).stat("k_at_most", most).stat("steps", steps);
        Ok(if least == most { verdict.stat("k", least) } else { verdict })
    }
}

fn explain_k(
    kv: &Kv,
    key: &Key,
    k: &versions::Bounds,
    bound: u64,
    budget: &Budget,
) -> Result<Anomaly, Spent> {
    let describer = Describer { kv, within: None };
    let (mut ops, sentence);
    if let Some(proof) = k.proof.as_ref().filter(|proof| proof.between.len() as u64 >= bound) {
        let between = &proof.between[..bound as usize];
        sentence = sentence!(
            "{}, although {} had been written since, and before that read began",
            describer.did_read(proof.read),
            between.iter().map(|&(op, _)| describer.wrote(op)).collect::<Vec<_>>().join(", ")
        );
        ops = between.iter().flat_map(|&(op, end)| [op, end]).chain([proof.read]).collect::<Vec<u32>>();
        ops.extend((proof.saw != NONE).then_some(proof.saw));
    } else {
        sentence = sentence!(
            "no order of the operations{} that respects real time lets every read return {}",
            kv.registers.key_phrase("on", key.key),
            if bound == 1 { "the last value".to_owned() } else { format!("one of the last {bound} values") }
        );
        ops = match cluster::conflict(key, &Times::events(), 0).filter(|_| bound == 1) {
            Some(conflict) => conflict.ops(),
            None => key.ops.clone(),
        };
    }
    let fails = |ops: &[u32]| {
        let cut = kv.cut(&kv.with_sources(ops));
        cluster::keys(&cut).iter().flat_map(|key| versions::bounds(key, budget)).any(|k| k.least > bound)
    };
    ops = kv.with_sources(&ops);
    if ops.len() <= TRIED && fails(&ops) {
        ops = kv.with_sources(&minimal(&ops, fails));
    }
    let kind = if bound == 1 { "stale-read".to_owned() } else { format!("not-{bound}-atomic") };
    let first = ops.first().copied().unwrap_or(0);
    Ok(describer.anomaly(&kind, first, sentence, &ops))
}

impl Checker for DeltaAtomicity {
    fn name(&self) -> &str {
        "delta-atomicity"
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Keys).spanning_parts(true).measuring_time()
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judge(self, history, budget, |kv| self.measure(kv, budget))
    }
}

impl DeltaAtomicity {
    fn measure(self, kv: &Kv, budget: &Budget) -> Result<Verdict, Stop> {
        let _lease = budget.lease(kv.ops.len() * cluster::BYTES + kv.history.len() * 8)?;
        let times = Times::clock(kv.history);
        let keys = cluster::keys(kv);
        let (mut delta, mut steps, mut over) = (0, 0, Vec::new());
        let bound = self.bound.map(|bound| u64::try_from(bound.as_nanos()).unwrap_or(u64::MAX));
        for key in &keys {
            budget.ask()?;
            let (least, tried) = cluster::least_delta(key, &times);
            steps += tried * key.ops.len() as u64;
            delta = delta.max(least);
            if bound.is_some_and(|bound| least > bound) {
                over.push((key, least));
            }
        }
        over.sort_by_key(|&(_, least)| std::cmp::Reverse(least));
        let found = over.len();
        let explained = over.iter().take(SHOWN).filter_map(|&(key, least)| {
            let conflict = cluster::conflict(key, &times, bound.unwrap_or(0))?;
            Some(explain_delta(kv, &conflict, least))
        });
        let anomalies: Vec<Anomaly> = explained.collect();
        let verdict = if anomalies.is_empty() && delta > 0 && !kv.history.is_timed() {
            Verdict::unknown(self.name(), NO_TIMES)
        } else if anomalies.is_empty() {
            let how = match delta {
                0 => "no read is stale".to_owned(),
                delta => format!("reads are at most {} stale", millis(delta)),
            };
            Verdict::valid(self.name(), format!("{how}: {}", count(keys.len(), "key")))
        } else {
            let most = millis(bound.unwrap_or(0));
            let summary = format!("{found} of {} keys are more than {most} stale", keys.len());
            Verdict::invalid(self.name(), summary, anomalies)
        };
        Ok(verdict.stat("delta_ns", delta).stat("steps", steps))
    }
}

/// Runs `measure` on the history's registers, if the history meets the preconditions.
fn judge(
    checker: &dyn Checker,
    history: &History,
    budget: &Budget,
    measure: impl Fn(&Kv) -> Result<Verdict, Stop>,
) -> Verdict {
    without_real_time(checker.name(), history).unwrap_or_else(|| {
        registers::judge(checker, history, budget, |kv| match unreadable(checker.name(), kv)? {
            Some(verdict) => Ok(verdict),
            None => measure(kv),
        })
    })
}

fn millis(ns: u64) -> String {
    format!("{:.3} ms", ns as f64 / 1e6)
}

fn explain_delta(kv: &Kv, conflict: &Conflict, least: u64) -> Anomaly {
    let describer = Describer { kv, within: None };
    let ops = kv.with_sources(&conflict.ops());
    let names: Vec<Sentence> = ops.iter().map(|&op| describer.name(op)).collect();
    let sentence = sentence!(
        "reads are {} stale{}{Detail}no order that respects real time fits {}",
        millis(least),
        kv.registers.key_phrase("on", kv.ops[ops[0] as usize].key),
        Sentence::join(&names, "; ")
    );
    describer.anomaly("stale-read", ops[0], sentence, &ops)
}

/// Checks the preconditions of a measurement. Reads of values that were never written, or not yet, yield an invalid
/// verdict. Operations that the theory does not cover yield an error.
fn unreadable(name: &str, kv: &Kv) -> Result<Option<Verdict>, Stop> {
    let describer = Describer { kv, within: None };
    let (mut anomalies, mut quota) = (Vec::new(), Quota::new(SHOWN));
    for (id, op) in (0u32..).zip(&kv.ops) {
        let mut is_shown = || quota.admits(discriminant(&op.source));
        let did = || describer.did_read(id);
        match op.source {
            Source::ThinAir if is_shown() => {
                let sentence = sentence!("{}, a value that was never written", did());
                anomalies.push(describer.anomaly("thin-air-read", id, sentence, &[id]));
            }
            Source::Aborted(event) if is_shown() => {
                let sentence = sentence!("{}, which only a failed operation wrote", did());
                let mut anomaly = describer.anomaly("aborted-read", id, sentence, &[id]);
                anomaly.witness.insert(0, event as usize);
                anomalies.push(anomaly);
            }
            Source::Write(write) if kv.ops[write as usize].invoke > op.complete && is_shown() => {
                let sentence = sentence!("{}, before the {} had begun", did(), describer.name(write));
                anomalies.push(describer.anomaly("future-read", id, sentence, &kv.with_sources(&[id])));
            }
            _ => {}
        }
    }
    if let Some(first) = anomalies.first() {
        return Ok(Some(Verdict::invalid(name, first.sentence.clone(), anomalies)));
    }
    if let Some(cas) = kv.ops.iter().find(|op| op.is_write() && op.read != NONE) {
        return Err(Stop::Unfit(format!(
            "{}: staleness is defined for reads and writes, and this is a cas",
            kv.history.event_name(cas.event() as usize)
        )));
    }
    kv.ambiguous.as_ref().map_or(Ok(None), |reason| Err(Stop::Unfit(reason.as_str().to_owned())))
}
