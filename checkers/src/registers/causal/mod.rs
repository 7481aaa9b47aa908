//! Causal consistency of key-value histories (CC, CCv and CM), and the weaker PRAM.
//!
//! Operations are `read`, `write` and `cas` (or `get`, `put` and `delete`), on independent keys (`[key, value]`) or on
//! one register. All keys start as null. A successful cas is a read of its old value and a write of its new one, at one
//! point.
//!
//! **Sessions.** Each process id is a session, which is a client thread. An operation with an unknown outcome ends its
//! session, because the thread's later operations need not take effect after it. The thread continues under a new
//! process id, as a new session. (If a history reuses the id, a new session starts anyway.)
//!
//! **Outcomes.** A write or cas with an unknown outcome counts if its value was read, and is ignored otherwise. Reads
//! with unknown outcomes and failed operations are dropped. A read of a value that only a failed operation wrote is an
//! anomaly.
//!
//! **Unique values.** The theory needs to know which write each read saw. If several writes of the same value to the
//! key are candidates, the read is ignored; the verdict is then invalid if the rest of the history is, and unknown
//! otherwise. Deletes cause this too, since a null may be the initial value or come from any delete. Such a history is
//! still valid if it is linearizable.
//!
//! The three models, and the bad patterns that decide them, are those of Bouajjani, Enea, Guerraoui and Hamza, *On
//! verifying causal consistency*, POPL 2017. The causal order is the transitive closure of session order and
//! reads-from. Under CC, each result follows from some order of the writes in the operation's causal past. Under CCv,
//! all results follow from one order of all writes, shared by all sessions. Under CM, all results of a session follow
//! from one order for that session. CCv and CM each imply CC; neither implies the other. PRAM (Lipton and
//! Sandberg 1988) is CM with session order instead of causal order, so CM implies it.

pub(crate) mod cc;
mod ccv;
pub(crate) mod clocks;
mod cm;
mod explain;
mod writers;

#[cfg(test)]
pub(crate) mod oracle;
#[cfg(test)]
pub(crate) mod tests;

use std::mem::discriminant;

use cc::{Keep, Pattern};
pub(crate) use writers::Writers;

use crate::entry::{CheckerEntry, Object, Order};
use crate::history::Quota;
use crate::history::text::count;
use crate::registers::{self, Kv, Sessions, Stop};
use crate::shrink::minimal;
use crate::{
    Anomaly, Budget, Checker, Count, Division, History, Properties, Sentence, Spent, Verdict, sentence,
};

/// The maximum number of anomalies that a verdict describes. Its counts include all of them.
const SHOWN: usize = 10;

/// The maximum size of a witness that is minimized operation by operation.
const TRIED: usize = 500;

/// The built-in checkers of this family.
pub(crate) const CHECKERS: &[CheckerEntry] = &[
    CheckerEntry {
        name: "causal",
        about: "registers are causally consistent (CC)",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(Causal::new(CausalModel::Cc)),
    },
    CheckerEntry {
        name: "causal-convergence",
        about: "registers are causally convergent (CCv)",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(Causal::new(CausalModel::Ccv)),
    },
    CheckerEntry {
        name: "causal-memory",
        about: "registers are a causal memory (CM)",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(Causal::new(CausalModel::Cm)),
    },
    CheckerEntry {
        name: "pram",
        about: "each process sees the writes of every other in the order in which it made them",
        order: Order::Sessions,
        on: Object::Single,
        build: |_| Box::new(Causal::new(CausalModel::Pram)),
    },
];

/// Which model to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CausalModel {
    /// Causal consistency.
    Cc,
    /// Causal convergence: all sessions agree on one order of conflicting writes.
    Ccv,
    /// Causal memory: all results of a session follow from one order of the writes, which may differ between sessions.
    Cm,
    /// Pipelined RAM: like causal memory, but a session's order need not respect what other sessions had read.
    Pram,
}

/// Checks a key-value history against a causal model or PRAM. See the [module](self) for what is expected of the
/// history.
///
/// For n operations in k sessions, CC takes O(n k) time and keeps only the vector clocks that are still needed. CCv
/// also stores the conflicts that reads reveal. CM takes O(n k) time and 4 n k bytes, and more time only if reads hide
/// concurrent writes. PRAM takes O(n k) time.
///
/// ```
/// use squall_checkers::{Causal, CausalModel, Checker, History, Op, Process, Type, Valid};
///
/// let by = |process, f, value| Op::new(f).process(Process::Client(process)).value(value);
/// let history: History = [
///     by(0, "write", 1),
///     by(0, "write", 1).kind(Type::Ok),
///     by(0, "write", 2),
///     by(0, "write", 2).kind(Type::Ok),
///     by(1, "read", 2),
///     by(1, "read", 2).kind(Type::Ok),
///     by(1, "read", 1),
///     by(1, "read", 1).kind(Type::Ok),
/// ]
/// .into_iter()
/// .collect();
/// let verdict = Causal::new(CausalModel::Cc).check(&history);
/// assert_eq!((verdict.valid, verdict.anomalies[0].kind.as_str()), (Valid::False, "write-co-read"));
/// ```
#[derive(Clone, Debug)]
pub struct Causal {
    model: CausalModel,
    work_cap: u64,
}

impl Causal {
    /// A checker of this model with a cap of 2·10⁹ steps.
    pub fn new(model: CausalModel) -> Causal {
        Causal { model, work_cap: 2_000_000_000 }
    }

    /// Limits the search for CM, PRAM or the shortest cycle to this many steps. For CM and PRAM, sessions are decided
    /// in order until their total work would exceed the limit.
    #[cfg(test)]
    pub(crate) fn work_cap(mut self, steps: u64) -> Causal {
        self.work_cap = steps;
        self
    }

    fn title(&self) -> &'static str {
        match self.model {
            CausalModel::Cc => "causally consistent",
            CausalModel::Ccv => "causally convergent",
            CausalModel::Cm => "causal memory",
            CausalModel::Pram => "pipelined RAM",
        }
    }

    /// The bad patterns of these sessions.
    fn examine(&self, kv: &Sessions, budget: &Budget) -> Result<Findings, Spent> {
        let mut found = Findings::default();
        if self.model == CausalModel::Pram {
            self.by_session(kv, cm::Past::Pram, budget, &mut found);
            return Ok(found);
        }
        let keep = match self.model {
            CausalModel::Ccv => Keep::Conflicts,
            CausalModel::Cm => Keep::Clocks,
            _ => Keep::Nothing,
        };
        let mut causality = cc::causality(kv, keep, budget)?;
        (found.patterns, found.work) = (std::mem::take(&mut causality.patterns), causality.work);
        found.clock_bytes = causality.clocks.rows_most();
        // The bad patterns of CCv and CM are defined only for histories that satisfy CC.
        if !found.patterns.is_empty() {
            return Ok(found);
        }
        match self.model {
            CausalModel::Ccv => {
                let (patterns, work) = ccv::cycles(kv, &causality, self.work_cap, budget)?;
                (found.patterns, found.work) = (patterns, found.work + work);
            }
            CausalModel::Cm => {
                self.by_session(kv, cm::Past::Causal(&causality.clocks), budget, &mut found);
            }
            _ => {}
        }
        Ok(found)
    }

    fn by_session(&self, kv: &Sessions, past: cm::Past, budget: &Budget, found: &mut Findings) {
        let memory = cm::memory(kv, past, self.work_cap, budget);
        (found.patterns, found.work) = (memory.patterns, found.work + memory.work);
        if memory.decided < kv.sessions() {
            let why = match memory.spent {
                Some(spent) => spent.to_string(),
                None => format!("the cap of {} steps was reached: check CC or CCv", self.work_cap),
            };
            found.unfinished =
                Some(format!("{why}, with {} of {} sessions decided", memory.decided, kv.sessions()));
        }
    }

    fn verdict(&self, kv: &Kv, findings: Findings, budget: &Budget) -> Verdict {
        let size = format!("{} on {}", count(kv.sessions(), "session"), count(kv.keys, "key"));
        let verdict = if findings.patterns.is_empty() {
            match findings.unfinished.map(Sentence::from).or_else(|| kv.ambiguous.clone()) {
                Some(reason) => Verdict::unknown(self.name(), reason),
                None => Verdict::valid(self.name(), format!("{}: {size}", self.title())),
            }
        } else {
            let anomalies = self.explain_worst(kv, &findings.patterns, budget);
            let summary = sentence!("not {}: {}", self.title(), anomalies[0].sentence);
            Verdict::invalid(self.name(), summary, anomalies)
        };
        verdict
            .stat("operations", kv.ops.len())
            .stat("sessions", kv.sessions())
            .count(Count::Keys, kv.keys)
            .count(Count::Anomalies, findings.patterns.len())
            .stat("steps", findings.work)
            .stat("clock_bytes_max", findings.clock_bytes)
    }

    /// The first few patterns as anomalies, worst first.
    fn explain_worst(&self, kv: &Kv, patterns: &[Pattern], budget: &Budget) -> Vec<Anomaly> {
        let mut worst: Vec<&Pattern> = patterns.iter().collect();
        worst.sort_by_key(|pattern| match pattern {
            Pattern::ThinAirRead { .. } => 0,
            Pattern::AbortedRead { .. } => 1,
            Pattern::CyclicCo(circle) => 2 + circle.len(),
            _ => usize::MAX,
        });
        let mut quota = Quota::new(SHOWN);
        worst.retain(|&pattern| quota.admits(discriminant(pattern)));
        let explained = worst.into_iter().map(|pattern| {
            let mut anomaly = explain::explain(kv, pattern);
            let ops = match *pattern {
                // An operation with an unknown outcome counts only together with a read that proves it took effect.
                Pattern::ThinAirRead { read } | Pattern::AbortedRead { read, .. } => vec![read],
                _ => {
                    anomaly.witness.clear();
                    self.witness(kv, pattern, budget)
                }
            };
            let ops = kv.with_readers(&ops);
            anomaly.witness.extend(ops.iter().map(|&op| kv.ops[op as usize].event() as usize));
            anomaly.witness.sort_unstable();
            anomaly.witness.dedup();
            if !self.stands_alone(kv, &anomaly, budget) {
                anomaly.steps.push(sentence!(
                    "these operations alone do not show the anomaly: other operations are needed too"
                ));
            }
            anomaly
        });
        explained.collect()
    }

    /// Whether the witness of an anomaly is invalid when checked as a history by itself.
    fn stands_alone(&self, kv: &Kv, anomaly: &Anomaly, budget: &Budget) -> bool {
        let alone = kv.history.witness(&anomaly.witness);
        let found = registers::resolve(&alone, true, budget).and_then(|kv| Ok(self.examine(&kv, budget)?));
        found.is_ok_and(|found| !found.patterns.is_empty())
    }

    /// Builds a witness from a pattern: operations that are invalid by themselves and include the write of each read.
    fn witness(&self, kv: &Kv, pattern: &Pattern, budget: &Budget) -> Vec<u32> {
        let fails = |ops: &[u32]| {
            let cut = kv.cut(&kv.with_sources(ops));
            self.examine(&cut, budget).is_ok_and(|findings| !findings.patterns.is_empty())
        };
        let mut ops = kv.with_sources(&explain::ops(kv, pattern));
        if !fails(&ops) {
            // The order that a session must have seen may follow from reads that the cycle does not show.
            let session = explain::session(kv, pattern);
            ops = kv.with_sources(&explain::past(kv, session));
            if ops.len() > 20 * TRIED || !fails(&ops) {
                return ops;
            }
            return kv.with_sources(&minimal(&ops, fails));
        }
        if ops.len() > TRIED {
            return ops;
        }
        kv.with_sources(&minimal(&ops, fails))
    }
}

#[derive(Debug, Default)]
struct Findings {
    patterns: Vec<Pattern>,
    work: u64,
    clock_bytes: usize,
    /// Why the search ended early.
    unfinished: Option<String>,
}

impl Checker for Causal {
    fn name(&self) -> &str {
        match self.model {
            CausalModel::Cc => "causal",
            CausalModel::Ccv => "causal-convergence",
            CausalModel::Cm => "causal-memory",
            CausalModel::Pram => "pram",
        }
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Keys).spanning_parts(true)
    }

    fn judges_live_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        registers::judge(self, history, budget, |kv| {
            let findings = self.examine(kv, budget).map_err(Stop::from)?;
            Ok(registers::with_own_mismatch(self.verdict(kv, findings, budget), kv))
        })
    }
}
