//! Checks the isolation of register transactions when the version order is unknown.
//!
//! An operation is a transaction: its value is a list of `["w", key, value]` and `["r", key, value]`, where null is the
//! initial value. Each value is written to a key at most once, so every read identifies its writer. The order of two
//! writes is not recorded. A history is valid if and only if some order of the writes explains every read.
//!
//! **Models**, by the dependencies of Adya (ww, wr, rw) and session order (so), from Cerone and Gotsman, *Analysing
//! snapshot isolation*, JACM 2018, and Cerone, Gotsman and Yang, *Algebraic laws for weak consistency*, CONCUR 2017:
//!
//! | model | there is an order of versions with |
//! |---|---|
//! | serializable | so ∪ wr ∪ ww ∪ rw acyclic |
//! | strict serializable | the same with real time |
//! | snapshot isolation | (so ∪ wr ∪ ww) ; rw? acyclic |
//! | prefix consistency | ((so ∪ wr) ; rw?) ∪ ww acyclic |
//! | parallel snapshot isolation | (so ∪ wr ∪ ww)⁺ ; rw? irreflexive |
//!
//! All models are the strong-session variants: they respect the order of each process, unless that is [turned
//! off](Polygraph::without_sessions). If a transaction reads from a snapshot, its snapshot and its commit are two
//! events, and each model reduces to acyclicity of a graph of events (Zhang et al., *Viper*, EuroSys 2023).
//!
//! **Algorithm.** The graph of known dependencies is extended with every edge that it implies ([`known`]). The
//! remaining choices are searched, either with learning from cycles ([`solver`]) or over the frontiers of sessions
//! ([`frontier`]). In most histories few choices remain. For n transactions in k sessions the known graph takes O(n k)
//! memory. The problem is NP-complete, so on a hard instance the verdict is unknown after a limited number of steps.
//!
//! **Outcomes.** Failed transactions must leave no trace. A transaction with an unknown outcome counts as committed if
//! one of its writes was read, and is left out otherwise. Such a transaction ends its session.
//!
//! ```
//! use squall_checkers::{Checker, History, Op, Polygraph, PolygraphModel, Process, Type, Valid};
//! use serde_json::json;
//!
//! let txn = |process, mops| Op::new("txn").process(Process::Client(process)).value(mops);
//! let history: History = [
//!     (0, json!([["r", "x", null], ["w", "x", 1]])),
//!     (1, json!([["r", "x", null], ["w", "x", 2]])),
//! ]
//! .into_iter()
//! .flat_map(|(process, mops)| [txn(process, mops.clone()), txn(process, mops).kind(Type::Ok)])
//! .collect();
//!
//! let verdict = Polygraph::new(PolygraphModel::SnapshotIsolation).check(&history);
//! assert_eq!(verdict.valid, Valid::False);
//! assert_eq!(verdict.anomalies[0].kind, "lost-update");
//! assert_eq!(Polygraph::new(PolygraphModel::PrefixConsistency).check(&history).valid, Valid::True);
//! ```

mod core;
mod engine;
mod explain;
mod frontier;
mod known;
mod order;
mod problem;
mod reads;
mod solver;
mod timed;
mod witness;

#[cfg(test)]
pub(crate) mod oracle;
#[cfg(test)]
pub(crate) mod tests;

use std::mem::discriminant;

use engine::{Answer, Decision, decide};
use known::Layout;
use problem::Problem;
use reads::collect;

use crate::checker::without_real_time;
use crate::entry::{CheckerEntry, Object, Order};
use crate::history::Quota;
use crate::history::Relation;
use crate::transactions::frame;
use crate::transactions::txn::{BadRead, Describer, Txns};
use crate::{Anomaly, Budget, Checker, Count, Division, History, Properties, Spent, Verdict, sentence};

/// The maximum number of anomalies that a verdict describes. Its statistics count all of them.
const SHOWN: usize = 10;

/// The built-in checkers of this family.
pub(crate) const CHECKERS: &[CheckerEntry] = &[
    CheckerEntry {
        name: "txn-serializable",
        about: "register transactions are serializable in an order that keeps sessions, for some order of versions",
        order: Order::Sessions,
        on: Object::Registers,
        build: |_| Box::new(Polygraph::new(PolygraphModel::Serializable)),
    },
    CheckerEntry {
        name: "txn-strict-serializable",
        about: "register transactions are strictly serializable, for some order of versions",
        order: Order::RealTime,
        on: Object::Registers,
        build: |_| Box::new(Polygraph::new(PolygraphModel::StrictSerializable)),
    },
    CheckerEntry {
        name: "txn-snapshot-isolation",
        about: "register transactions keep snapshot isolation with sessions, for some order of versions",
        order: Order::Sessions,
        on: Object::Registers,
        build: |_| Box::new(Polygraph::new(PolygraphModel::SnapshotIsolation)),
    },
    CheckerEntry {
        name: "txn-parallel-snapshot-isolation",
        about: "register transactions keep parallel snapshot isolation with sessions, for some order of versions",
        order: Order::Sessions,
        on: Object::Registers,
        build: |_| Box::new(Polygraph::new(PolygraphModel::ParallelSnapshotIsolation)),
    },
    CheckerEntry {
        name: "txn-prefix",
        about: "register transactions are prefix consistent with sessions, for some order of versions",
        order: Order::Sessions,
        on: Object::Registers,
        build: |_| Box::new(Polygraph::new(PolygraphModel::PrefixConsistency)),
    },
];

/// Which model to check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolygraphModel {
    /// There is one serial order of all transactions, and it respects the order of each session.
    Serializable,
    /// Like `Serializable`, but the order also respects real time.
    StrictSerializable,
    /// Each transaction reads from a snapshot, and two concurrent writers of a key cannot both commit.
    SnapshotIsolation,
    /// Like snapshot isolation, but snapshots need not agree on the order of independent transactions.
    ParallelSnapshotIsolation,
    /// Each transaction reads from a snapshot that is a prefix of one order of all transactions.
    PrefixConsistency,
}

impl PolygraphModel {
    /// Whether the snapshot of a transaction and its commit are two events.
    fn split(self) -> bool {
        matches!(self, PolygraphModel::SnapshotIsolation | PolygraphModel::PrefixConsistency)
    }

    /// The event of a transaction that must follow the commits of the versions that the transaction overwrites.
    fn written(self, layout: Layout, txn: u32) -> u32 {
        if self == PolygraphModel::SnapshotIsolation { layout.begin(txn) } else { layout.commit(txn) }
    }
}

/// Checks transactions over registers without knowing the order of versions. See the [module](self) for what is
/// expected of the history.
#[derive(Clone, Debug)]
pub struct Polygraph {
    model: PolygraphModel,
    sessions: bool,
    real_time: bool,
    work_cap: u64,
}

/// The result of analysing a history.
struct Outcome {
    misreads: Vec<BadRead>,
    /// The committed transactions and whether they have a valid order. `None` if some reads are wrong in any order.
    decided: Option<(Problem, Decision)>,
}

impl Polygraph {
    /// A checker of this model with a cap of 2·10⁹ steps.
    pub fn new(model: PolygraphModel) -> Polygraph {
        let real_time = model == PolygraphModel::StrictSerializable;
        Polygraph { model, sessions: true, real_time, work_cap: 2_000_000_000 }
    }

    /// The same checker, which answers `unknown` after this many steps of search.
    #[cfg(test)]
    pub(crate) fn work_cap(mut self, steps: u64) -> Polygraph {
        self.work_cap = steps;
        self
    }

    /// Ignores the order of transactions within a process, except as far as real time implies it.
    pub(crate) fn without_sessions(mut self) -> Polygraph {
        self.sessions = false;
        self
    }

    /// Also requires each transaction to follow all transactions that had completed when it began.
    pub(crate) fn in_real_time(mut self) -> Polygraph {
        self.real_time = true;
        self
    }

    /// The verdict on transactions over registers.
    pub(crate) fn judge(&self, txns: &Txns, budget: &Budget) -> Verdict {
        match self.examine(txns, false, budget) {
            Ok(outcome) => self.verdict(txns, outcome, budget),
            Err(spent) => {
                let read = txns.list.len();
                Verdict::unknown(
                    self.name(),
                    format!("{read} transactions are read and not yet judged: {spent}"),
                )
            }
        }
    }

    fn title(&self) -> &'static str {
        match self.model {
            PolygraphModel::Serializable => "serializable",
            PolygraphModel::StrictSerializable => "strict serializable",
            PolygraphModel::SnapshotIsolation => "snapshot isolation",
            PolygraphModel::ParallelSnapshotIsolation => "parallel snapshot isolation",
            PolygraphModel::PrefixConsistency => "prefix consistency",
        }
    }

    fn examine(&self, txns: &Txns, allow_failed: bool, budget: &Budget) -> Result<Outcome, Spent> {
        let mut reads = collect(txns, allow_failed, budget)?;
        let misreads = std::mem::take(&mut reads.misreads);
        if !misreads.is_empty() {
            return Ok(Outcome { misreads, decided: None });
        }
        reads.draft.real_time = self.real_time;
        let own = if self.real_time { reads.draft.merge_sessions() } else { Vec::new() };
        let _lease = budget.lease(Problem::bytes(&reads.draft) + own.len() * size_of::<u32>())?;
        let mut problem = Problem::new(&reads.draft, budget)?;
        drop(reads);
        let shortcut = match self.may_use_times(txns) {
            true => timed::decide_by_times(&mut problem, self.model, self.work_cap, budget)?,
            false => None,
        };
        let decision = shortcut.map_or_else(|| decide(&problem, self.model, self.work_cap, budget), Ok)?;
        let decided = match &decision.answer {
            Answer::Fails(core) if self.real_time => {
                let few = self.failing(problem.in_sessions(core, &own, budget), budget);
                few.unwrap_or((problem, decision))
            }
            Answer::Fails(core) if !self.sessions => self.free(&problem, core, budget)?,
            _ => (problem, decision),
        };
        Ok(Outcome { misreads, decided: Some(decided) })
    }

    /// Whether the shortcut in [`timed`], which assumes real-time order, is worth trying. It is not for parallel
    /// snapshot isolation, whose replicas lag by design.
    fn may_use_times(&self, txns: &Txns) -> bool {
        !self.real_time
            && self.model != PolygraphModel::ParallelSnapshotIsolation
            && txns.history.has_real_time()
            && txns.list.len() >= timed::TRANSACTIONS_MIN
    }

    /// Decides the problem without session order, after it has failed with session order. `core` is tried first: if
    /// these few transactions have no valid order even without sessions, the whole history has none.
    fn free(&self, problem: &Problem, core: &[u32], budget: &Budget) -> Result<(Problem, Decision), Spent> {
        let apart = |problem: &Problem, core: &[u32]| self.failing(problem.apart(core, budget), budget);
        if let Some(decided) = apart(problem, core) {
            return Ok(decided);
        }
        let _lease = budget.lease(problem.bytes_again())?;
        let whole = problem.chained(budget)?;
        let decision = decide(&whole, self.model, self.work_cap, budget)?;
        let few = match &decision.answer {
            // Check the core again without the artificial sessions, so that their edges are reported as the reads that
            // they stand for.
            Answer::Fails(core) => apart(&whole, core),
            _ => None,
        };
        Ok(few.unwrap_or((whole, decision)))
    }

    /// Returns the subproblem with its decision if its transactions have no valid order.
    fn failing(&self, few: Result<Problem, Spent>, budget: &Budget) -> Option<(Problem, Decision)> {
        let few = few.ok()?;
        let decision = decide(&few, self.model, self.work_cap, budget).ok()?;
        matches!(decision.answer, Answer::Fails(_)).then_some((few, decision))
    }

    fn verdict(&self, txns: &Txns, outcome: Outcome, budget: &Budget) -> Verdict {
        let sized = |verdict: Verdict| {
            verdict.count(Count::Transactions, txns.list.len()).count(Count::Keys, txns.keys.len())
        };
        let Some((problem, decision)) = outcome.decided else {
            let count = outcome.misreads.len();
            return sized(self.misread(txns, &outcome.misreads, budget)).count(Count::Anomalies, count);
        };
        let verdict = match decision.answer {
            Answer::Holds => self.holds(txns, &problem),
            Answer::Capped => Verdict::unknown(
                self.name(),
                format!(
                    "the known dependencies of {} transactions have no cycle, but with {} assumptions about \
                     the order of versions the cap of {} steps was reached",
                    problem.len() - 1,
                    decision.decisions,
                    self.work_cap
                ),
            ),
            Answer::Fails(core) => {
                let witness = witness::reduce(&problem, self.model, core, budget);
                let anomaly = explain::disorder(&Describer { txns }, &problem, self.model, &witness, budget);
                self.invalid(vec![anomaly])
            }
        };
        let anomalies = verdict.anomalies.len();
        sized(verdict)
            .stat("edges", decision.edges)
            .stat("decisions", decision.decisions)
            .count(Count::Anomalies, anomalies)
            .stat("steps", decision.steps)
    }

    /// The verdict when an order was found: valid, or unknown if a value was written twice, which can hide a violation.
    fn holds(&self, txns: &Txns, problem: &Problem) -> Verdict {
        if let Some(reason) = txns.written_twice() {
            return Verdict::unknown(self.name(), reason);
        }
        let size = format!("{} transactions on {} keys", problem.len() - 1, txns.keys.len());
        Verdict::valid(self.name(), format!("{}: {size}", self.title()))
    }

    fn misread(&self, txns: &Txns, misreads: &[BadRead], budget: &Budget) -> Verdict {
        let describer = Describer { txns };
        let mut worst: Vec<&BadRead> = misreads.iter().collect();
        worst.sort_by_key(|misread| match misread {
            BadRead::ThinAir { .. } => 0_u32,
            BadRead::Aborted { .. } => 1,
            _ => 2,
        });
        let mut quota = Quota::new(SHOWN);
        worst.retain(|&misread| quota.admits(discriminant(misread)));
        let mut anomalies: Vec<Anomaly> = worst.iter().map(|misread| describer.misread(misread)).collect();
        let aborted = |misread: &BadRead| matches!(misread, BadRead::Aborted { .. });
        let innocent = || {
            let outcome = self.examine(txns, true, budget);
            outcome.is_ok_and(|outcome| {
                outcome.decided.is_some_and(|(_, decision)| decision.answer == Answer::Holds)
            })
        };
        if misreads.iter().all(aborted) && innocent() {
            for anomaly in &mut anomalies {
                anomaly.steps.push(txns.history.blame(&anomaly.witness));
            }
        }
        self.invalid(anomalies)
    }

    fn invalid(&self, anomalies: Vec<Anomaly>) -> Verdict {
        let by_sessions = !self.real_time
            && anomalies[0].edges.iter().any(|edge| matches!(edge.relation(), Some((Relation::Session, _))));
        let order = if by_sessions { " in the order of sessions" } else { "" };
        let summary = sentence!("not {}{order}: {}", self.title(), anomalies[0].sentence);
        Verdict::invalid(self.name(), summary, anomalies)
    }
}

impl Checker for Polygraph {
    fn name(&self) -> &str {
        match self.model {
            PolygraphModel::Serializable => "txn-serializable",
            PolygraphModel::StrictSerializable => "txn-strict-serializable",
            PolygraphModel::SnapshotIsolation => "txn-snapshot-isolation",
            PolygraphModel::ParallelSnapshotIsolation => "txn-parallel-snapshot-isolation",
            PolygraphModel::PrefixConsistency => "txn-prefix",
        }
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Transactions).spanning_parts(true)
    }

    /// Without real-time order, a prefix of a valid history may be invalid: a read may return a value written later.
    fn judges_prefixes(&self) -> bool {
        self.real_time
    }

    fn judges_live_prefixes(&self) -> bool {
        true
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        if self.real_time
            && let Some(verdict) = without_real_time(self.name(), history)
        {
            return verdict;
        }
        let is_strict = self.model == PolygraphModel::StrictSerializable;
        frame::registers(self.name(), is_strict, history, budget, |txns| self.judge(txns, budget))
    }
}
